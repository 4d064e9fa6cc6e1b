/**
 * Routes the requests for durable databases, alike under all strategies. They run on the agreed
 * master, which no node bypasses. Without one, only reads at level `one` go on: on a master that
 * has completed its takeover, and on any owner that is cut off from the majority.
 */
import { CLEAR_ALL } from '../../../base/databases.js';
import { isRead } from '../../../protocol/commands.js';
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { durablePartitionOf, hasQuorum, replicaSetsOf } from '../../../topology/replicaSets.js';
import type { Topology } from '../../../topology/topology.js';
import type { ClusterView } from '../../../topology/view.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { PHASE, SERVES } from '../../shared/durableState.js';
import {
  HANDOVER,
  lacksMaster,
  mayActAsMaster,
  type Route,
  type RoutedRequest,
  routeAroundDisk,
  routeSkewedWrite,
} from './cacheRouting.js';

type Deps = Pick<NodeContext, 'view' | 'progress'>;

const LOCAL: Route = { kind: 'local' };
const DURABLE: Route = { kind: 'durable' };
const TAKEOVER: Route = { kind: 'takeover' };

/** One of two members goes on if the other has been demoted. */
function lacksDurableMajority(view: ClusterView): boolean {
  return view.isIsolated && view.topology?.target.members.length !== 2;
}

export function routeDurable(
  deps: Deps,
  request: RoutedRequest & { readonly level: ConsistencyLevel },
): Route {
  const { view, progress } = deps;
  const { session, opcode, key, level } = request;
  const master = lacksDurableMajority(view) ? undefined : view.chainOf(key)[0];
  const mayBeStale = isRead(opcode) && level === 'one' && !session.tokenState?.unmet.length;
  if (master?.id === view.self) {
    const route = routeAtMaster(deps, request);
    if (route !== HANDOVER || !mayBeStale) return route;
    // Before its takeover has ended, this node's copy may lack acknowledged writes.
    if (servesOf(deps, key) === SERVES.nothing) return HANDOVER;
    const isStalled = progress.durable.phase === PHASE.stalled || lacksMaster(view, progress, key);
    return isStalled ? LOCAL : HANDOVER;
  }
  if (master !== undefined && view.isAlive(master.id))
    return session.isPeer ? HANDOVER : { kind: 'forward', targets: [master] };
  if (!mayBeStale || (master !== undefined && !view.isIsolated)) return HANDOVER;
  if (view.holds(key)) return LOCAL;
  return session.isPeer ? HANDOVER : { kind: 'forward', targets: view.groupsOf(key)[0] ?? [] };
}

function servesOf({ view, progress }: Deps, key: Uint8Array): number {
  return progress.durable.serves(durablePartitionOf(view.topology as Topology, key));
}

function routeAtMaster(deps: Deps, request: RoutedRequest): Route {
  const { view, progress } = deps;
  const { opcode, key } = request;
  const { durable, replicaState } = progress;
  const rerouted = replicaState.isReadOnly ? routeAroundDisk(view, progress, request) : undefined;
  if (rerouted !== undefined) return rerouted;
  const isWrite = !isRead(opcode);
  if (isWrite && progress.clocks.isSkewExceeded) return routeSkewedWrite(view, key);
  if (!mayActAsMaster(view, progress, key)) return HANDOVER;
  const serves = servesOf(deps, key);
  if (serves >= (isWrite ? SERVES.writes : SERVES.reads)) return isWrite ? DURABLE : LOCAL;
  return durable.phase === PHASE.stalled ? HANDOVER : TAKEOVER;
}

/**
 * Any owner serves the reads of a key that has no live master, but in a durable database they can
 * have another route. They wait for the successor of a master that is down. Under multi-master, if
 * all holders are demoted during a migration, they go to a new owner.
 */
function mayReadWithoutMaster(view: ClusterView): boolean {
  if (view.isInSyncMemberDown || view.isFailingOver) return true;
  return !view.hasPrimaries && view.previousPlacement !== undefined && view.isDemoted;
}

/** Whether this node runs the same slots of a Redis client in durable and in other databases. */
export function hasCommonRoutes({ view, progress }: Deps): boolean {
  const { durable, replicaState } = progress;
  if (view.isIsolated || view.bypassed.length > 0 || replicaState.isReadOnly) return false;
  if (mayReadWithoutMaster(view)) return false;
  return durable.phase === PHASE.steady && view.rules.reads !== 'tail';
}

export function hasDurableKey(view: ClusterView, frame: Uint8Array): boolean {
  if (view.durable === 0) return false;
  for (const reader = new RequestReader(frame); reader.next(); )
    if (view.isDurable(frame, reader.keyAt, reader.valueAt)) return true;
  return false;
}

/** Whether the members that `respond` include a master and a quorum for all that a clear covers. */
export function mayClear(view: ClusterView, target: number, responds: (id: string) => boolean) {
  const databases = target === CLEAR_ALL ? view.durable : view.durable & (1 << (target - 1));
  if (databases === 0) return true;
  const sets = new Set(replicaSetsOf(view.topology as Topology, databases).values());
  return (
    !lacksDurableMajority(view) &&
    [...sets].every((it) => responds(it.master) && hasQuorum(it, responds))
  );
}
