/**
 * Decides where a request for a key is executed.
 *
 * Multi-master: any owner may execute it, except that counters and conditional writes run on one
 * owner, the counter leader: the first that is alive and not catching up. If gossip reports it
 * alive but this node cannot reach it, the request fails with UNAVAILABLE. Failing over would let
 * two nodes update the key concurrently.
 *
 * Primary-replica and chain: the request runs on a node with the required role. A write at the head
 * of a chain is acknowledged once every node down to the tail has it, whatever its consistency
 * level. A read that might miss the client's own writes goes to the primary.
 *
 * A node with a wrong clock leaves writes to the other owners. So does a read-only node, whose disk
 * is full or has failed, and since it misses those writes, it leaves them the reads too. If no
 * other owner can take over, its store serves the reads and rejects the writes with their cause.
 */

import type { Session } from '../../pipeline/session.js';
import { isRead, isReadModifyWrite, isRoutedWrite } from '../../protocol/commands.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { OwnerGroups } from '../replication/consistencyLevel.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';

export interface RoutedRequest {
  readonly session: Session;
  readonly opcode: number;
  readonly key: Uint8Array;
}

export type Route =
  | { readonly kind: 'local' | 'unavailable' }
  /** Execute locally and apply the request's consistency level. */
  | { readonly kind: 'localWithLevel' }
  /** Execute locally and hold the response until all these owners have the write. */
  | { readonly kind: 'chain'; readonly owners: () => OwnerGroups }
  | { readonly kind: 'forward'; readonly targets: readonly Member[] };

export interface MultiMasterDeps {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress;
  /** Filters out the owners that cannot be reached. */
  readonly reachable: (owners: readonly Member[]) => Member[];
}

export const LOCAL_WITH_LEVEL: Route = { kind: 'localWithLevel' };
const UNAVAILABLE: Route = { kind: 'unavailable' };

export function routeMultiMaster(
  deps: MultiMasterDeps,
  request: RoutedRequest & { flags: number },
): Route {
  const { view, progress } = deps;
  const { session, opcode, flags, key } = request;
  // Peers reject the versions of a node whose clock skew exceeds the limit.
  const isSkewedWrite = isRoutedWrite(opcode) && progress.isSkewExceeded;
  const isReadOnly = (id: string): boolean => progress.isReadOnly(id, view.self);
  const hasWritableOwner = (): boolean =>
    deps.reachable(view.candidatesFor('read', key)).some(({ id }) => !isReadOnly(id));
  const isEligible = ({ id }: Pick<Member, 'id'>): boolean =>
    !(isSkewedWrite && id === view.self) && !(isReadOnly(id) && hasWritableOwner());
  const mayRunHere = isEligible({ id: view.self });
  if (!mayRunHere && session.isPeer) return UNAVAILABLE;
  if (session.routesToLeader || isReadModifyWrite(opcode, flags)) {
    return routeToCounterLeader(
      deps,
      session.isPeer,
      view.candidatesFor('read', key).filter(isEligible),
    );
  }
  if (session.isPeer || (mayRunHere && view.holds(key))) return LOCAL_WITH_LEVEL;
  const role = isRead(opcode) ? 'read' : 'write';
  return { kind: 'forward', targets: view.candidatesFor(role, key).filter(isEligible) };
}

/** The owner to which `routeMultiMaster` sends a plain read, if any is reachable. */
export function readingOwner(
  { view, progress, reachable }: MultiMasterDeps,
  key: Uint8Array,
): Member | undefined {
  const owners = reachable(view.candidatesFor('read', key));
  const writable = owners.filter(({ id }) => !progress.isReadOnly(id, view.self));
  const eligible = writable.length > 0 ? writable : owners;
  return eligible.find(({ id }) => id === view.self) ?? eligible[0];
}

/** Routes a read-modify-write to the first live owner that is not catching up. */
function routeToCounterLeader(
  { view, progress, reachable }: MultiMasterDeps,
  isPeer: boolean,
  owners: readonly Member[],
): Route {
  const { self } = view;
  const alive = owners.filter(({ id }) => id === self || view.isAlive(id));
  const caughtUp = alive.filter(({ id }) =>
    id === self ? !progress.replicaState.isCatchingUp : !progress.isPeerCatchingUp(id),
  );
  if (caughtUp.length === 0 && progress.replicaState.isStarting) return UNAVAILABLE;
  // The forwarding peer chose this node, but may not know yet that it is catching up.
  if (isPeer) {
    const mustDefer = progress.replicaState.isCatchingUp && caughtUp.length > 0;
    return mustDefer ? UNAVAILABLE : LOCAL_WITH_LEVEL;
  }
  const candidates = caughtUp.length > 0 ? caughtUp : alive;
  const [first] = candidates;
  if (first === undefined || reachable([first]).length === 0) return UNAVAILABLE;
  return first.id === self ? LOCAL_WITH_LEVEL : { kind: 'forward', targets: candidates };
}

export function routePrimary(
  view: ClusterView,
  progress: ReplicationProgress,
  request: RoutedRequest,
): Route {
  const { session, opcode, key } = request;
  const role = isRead(opcode) ? 'read' : 'write';
  const { isReadOnly, hasOldTopology } = progress.replicaState;
  // This node is about to be demoted, or has been and could not save that topology. Either way it
  // does not know its successor, so it tries each owner; those without the role refuse.
  if (role === 'write' ? isReadOnly : hasOldTopology) {
    const targets = view
      .chainOf(key)
      .filter(({ id }) => view.isAlive(id) && !progress.isReadOnly(id, view.self));
    if (targets.length > 0) return session.isPeer ? UNAVAILABLE : { kind: 'forward', targets };
  }
  const isChain = view.topology?.strategy === 'chain';
  const { token, unmet = [] } = session.tokenState ?? {};
  // The tail of a chain has every acknowledged write, but another replica may not.
  if (session.routesToLeader && !isChain && !view.canServe('write', key))
    return forwardTo(view, 'write', request);
  if (!view.canServe(role, key)) {
    const hasWritten = token !== undefined && token.watermarks.length > 0;
    return forwardTo(view, hasWritten && !isChain ? 'write' : role, request);
  }
  // Replicas reject the versions of a primary whose clock skew exceeds the limit.
  if (role === 'write' && progress.isSkewExceeded) return UNAVAILABLE;
  if (role === 'write') return isChain ? routeChainWrite(view, progress, key) : LOCAL_WITH_LEVEL;
  if (isChain) return { kind: 'local' };
  return unmet.length > 0 && !view.canServe('write', key)
    ? forwardTo(view, 'write', request)
    : LOCAL_WITH_LEVEL;
}

function forwardTo(
  view: ClusterView,
  role: 'read' | 'write',
  { session, key }: RoutedRequest,
): Route {
  // Never forward twice: nodes with different topologies could bounce the request forever.
  if (session.isPeer) return UNAVAILABLE;
  return {
    kind: 'forward',
    targets: view.candidatesFor(role, key).filter(({ id }) => id !== view.self),
  };
}

function routeChainWrite(view: ClusterView, progress: ReplicationProgress, key: Uint8Array): Route {
  // Evaluated lazily, so that a node demoted in the meantime is not waited for.
  const owners = (): OwnerGroups => [view.chainOf(key).map(({ id }) => id)];
  const canAcknowledge = (id: string): boolean => id === view.self || progress.canAcknowledge(id);
  const isIntact = owners().flat().every(canAcknowledge);
  return isIntact ? { kind: 'chain', owners } : UNAVAILABLE;
}

/** Takes a demoted owner's place: it keeps the group's size but never acknowledges. */
const DEMOTED = '';

/** The ids of the owners that count towards a consistency level. */
export function countedOwners(
  view: ClusterView,
  groups: readonly (readonly Member[])[],
): OwnerGroups {
  const counts = (id: string): boolean => !view.hasPrimaries || view.isInSync(id);
  return groups.map((group) => group.map(({ id }) => (counts(id) ? id : DEMOTED)));
}
