/** The user's permissions. They only disable controls; the node decides each request. */
import { createContext, useContext } from 'react';
import type { WhoAmI } from '../../protocol/http/diagnostics.js';
import { type HttpRoute, routesAt } from '../../protocol/http/httpRoutes.js';

export const UserContext = createContext<WhoAmI | undefined>(undefined);

/** Says why the user may not use a route, or returns undefined if they may. */
export type Denial = (method: HttpRoute['method'], path: string) => string | undefined;

export function useDenial(): Denial {
  const user = useContext(UserContext);
  return (method, path) => {
    const route = routesAt(path).find((candidate) => candidate.method === method);
    if (route === undefined || user?.operations.includes(route.name)) return undefined;
    return `This needs the ${route.category} permission, which your account lacks.`;
  };
}
