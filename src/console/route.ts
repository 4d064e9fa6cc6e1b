/** The route is in the URL's fragment, such as `#/keys?key=a`, so keys stay out of proxy logs. */
import { Store } from './store.js';

export interface Route {
  readonly page: string;
  readonly tab: string;
  readonly key: string | null;
  readonly database: number;
}

function currentRoute(): Route {
  const [, page = '', tab = '', query] = /^#\/(\w*)\/?(\w*)(\?.*)?$/.exec(location.hash) ?? [];
  const parameters = new URLSearchParams(query);
  return { page, tab, key: parameters.get('key'), database: Number(parameters.get('database')) };
}

export const route = new Store(currentRoute());

addEventListener('hashchange', () => route.set(currentRoute()));

/** The link to a key, or without one to the list of the database's keys. */
export function keyLink(key: string | undefined, database = 0): string {
  const query = new URLSearchParams();
  if (database !== 0) query.set('database', `${database}`);
  if (key !== undefined) query.set('key', key);
  return query.size === 0 ? '#/keys' : `#/keys?${query}`;
}
