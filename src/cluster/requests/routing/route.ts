/**
 * The entry to routing, which chooses among the rules of `routing.ts` and `durableRouting.ts`.
 *
 * The shortcuts in `fastPath.ts` and `Coordinator.directAccess` restate some of those rules for
 * speed. A shortcut may decline any request, but what it runs on this node, `route` must run here
 * too. `route.test.ts` checks that in generated states of a cluster.
 */
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { routeDurable } from './durableRouting.js';
import {
  type MultiMasterDeps,
  type MultiMasterRequest,
  type Route,
  routeMultiMaster,
  routePrimary,
} from './routing.js';

export type RouteDeps = MultiMasterDeps;

export interface RouteRequest extends MultiMasterRequest {
  readonly level: ConsistencyLevel;
}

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
