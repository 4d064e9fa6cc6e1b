/**
 * Decides where a request runs, by the rules of `cacheRouting.ts` or `durableRouting.ts`.
 *
 * The fast paths have no rules of their own. They read `routeTable.ts`, which caches these
 * decisions. `route.ci.test.ts` checks in generated cluster states that no entry is outdated.
 */
import {
  type Route,
  type RouteDeps,
  type RouteRequest,
  routeMultiMaster,
  routePrimary,
} from './cacheRouting.js';
import { routeDurable } from './durableRouting.js';

/**
 * The caller says whether the key's database is durable, because the route table lets one key stand
 * for its whole partition, in either kind of database.
 */
export function route(deps: RouteDeps, request: RouteRequest, isDurable: boolean): Route {
  if (isDurable) return routeDurable(deps, request);
  const { view, progress } = deps;
  return view.hasPrimaries
    ? routePrimary(view, progress, request)
    : routeMultiMaster(deps, request);
}
