/**
 * The rules by which `route.ts` routes the requests for keys that are not durable.
 *
 * Multi-master: read-modify-writes, calls and the requests with `routesToMaster` run on one owner,
 * the master (`topology/masters.ts`), and any owner may execute the others. No other owner stands
 * in for the master, because two nodes would update the key concurrently. Only if there is no live
 * master with a lease do reads and blind writes run on any owner, and the latter already when no
 * link reaches the master. They use an owner that is behind only on a node that is cut off.
 *
 * Primary-replica and chain: the request runs on a node with the required role. A write at the head
 * of a chain is acknowledged once every node down to the tail has it, whatever its consistency
 * level. A read that might miss the client's own writes goes to the primary.
 *
 * A node with a wrong clock leaves writes to the other owners. A read-only node, whose disk is full
 * or has failed, misses all writes, so it leaves them its reads too. If no other owner can take
 * over, its store serves the reads and rejects the writes with their cause.
 */

import type { Pipeline } from '../../../pipeline/pipeline.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import { isRead, isReadModifyWrite, isRoutedWrite } from '../../../protocol/commands.js';
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import type { Member } from '../../../topology/topology.js';
import type { ClusterView } from '../../../topology/view.js';
import { isLevelMet, type OwnerGroups } from '../../replication/consistencyLevel.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import type { ReplicationProgress } from '../../shared/replicationProgress.js';

export interface RoutedRequest {
  readonly session: Pick<Session, 'isPeer' | 'routesToMaster' | 'choosesOwners' | 'tokenState'>;
  readonly opcode: number;
  readonly key: Uint8Array;
  /** True for a READ_CALL, and if the client's session asks for it, here or on a peer. */
  readonly routesToMaster: boolean;
}

export interface RouteRequest extends RoutedRequest {
  readonly level: ConsistencyLevel;
  readonly flags: number;
  /** The whole request, by which a call is found to be plain. */
  readonly bytes?: Uint8Array;
}

export type Route =
  | { readonly kind: 'local' | 'unavailable' }
  /** The key has no master now. A client's request waits, and a peer's gets NOT_MASTER. */
  | { readonly kind: 'handover' }
  /** This node is about to serve a durable key. A peer's request waits too. */
  | { readonly kind: 'takeover' }
  /** Execute locally and hold the response until a quorum has the durable write. */
  | { readonly kind: 'durable' }
  /** Execute locally and apply the request's consistency level. */
  | { readonly kind: 'localWithLevel' }
  /** Execute locally and hold the response until all these owners have the write. */
  | { readonly kind: 'chain'; readonly owners: () => OwnerGroups }
  | { readonly kind: 'forward'; readonly targets: readonly Member[] };

export interface RouteDeps extends Pick<NodeContext, 'view' | 'progress'> {
  readonly calls?: Pick<Pipeline['calls'], 'isPlain' | 'isBlind'>;
  /** Whether no link reaches a member that gossip may still report alive (`peerHealth.ts`). */
  readonly isDown?: (member: Member) => boolean;
  /** Filters out the owners that cannot be reached. */
  readonly reachable: (owners: readonly Member[]) => Member[];
}

export const LOCAL_WITH_LEVEL: Route = { kind: 'localWithLevel' };
const UNAVAILABLE: Route = { kind: 'unavailable' };
export const HANDOVER: Route = { kind: 'handover' };

/** Whether this node reaches no majority, and does not go on without one. */
export function isCutOff(view: ClusterView): boolean {
  return view.isIsolated && view.bypassed.length === 0;
}

/** Whether this node, which is the master of a key, has its lease and has taken the key over. */
export function mayActAsMaster(
  view: ClusterView,
  progress: ReplicationProgress,
  key: Uint8Array,
): boolean {
  return progress.replicaState.isLeaseValid && view.hasTakenOver(key);
}

/** Whether a key has no master with a lease, for a reason that lasts longer than a hand-over. */
export function lacksMaster(
  view: ClusterView,
  progress: ReplicationProgress,
  key: Uint8Array,
): boolean {
  const master = view.masterOf(key);
  if (master?.id !== view.self) return master === undefined || isCutOff(view);
  if (mayActAsMaster(view, progress, key)) return false;
  return isCutOff(view) || (view.masterState.isStalled && !progress.replicaState.isReadOnly);
}

/** Whether a request that is meant for its master may run on any owner now. */
function mayRunAnywhere(deps: RouteDeps, request: RouteRequest): boolean {
  const { view, progress, calls, isDown } = deps;
  const { opcode, flags, key } = request;
  const master = view.masterOf(key);
  if (master && !view.hasLostMaster(key) && !lacksMaster(view, progress, key))
    return isDown?.(master) === true && !!request.bytes && calls?.isBlind(request.bytes) === true;
  // The route table has no bytes, and asks only about native commands.
  return request.bytes ? calls?.isPlain(request.bytes) === true : !isReadModifyWrite(opcode, flags);
}

export function routeMultiMaster(deps: RouteDeps, request: RouteRequest): Route {
  const { view, progress } = deps;
  const { session, opcode, flags, key } = request;
  // Peers reject the versions of a node whose clock skew exceeds the limit.
  const isSkewedWrite = isRoutedWrite(opcode) && progress.clocks.isSkewExceeded;
  const isForMaster = request.routesToMaster || isReadModifyWrite(opcode, flags);
  if (isForMaster && !mayRunAnywhere(deps, request)) return routeToMaster(deps, request);
  // An owner that is behind must not stand in for the master. One that has just returned even takes
  // the master for down until it has heard of it.
  const needsCurrentOwner = isForMaster && !isCutOff(view);
  if (needsCurrentOwner) {
    const owners = view.candidatesFor('read', key);
    if (!deps.reachable(owners).some(({ id }) => isCurrent(deps, id)))
      return owners.some(({ id }) => view.isAlive(id)) ? HANDOVER : UNAVAILABLE;
  }
  const isReadOnly = (id: string): boolean => progress.isReadOnly(id, view.self);
  const writableOwners = (): Member[] =>
    deps.reachable(view.candidatesFor('read', key)).filter(({ id }) => !isReadOnly(id));
  // A demoted node may lack any number of the writes that a client has made on the master.
  const isBehind =
    request.routesToMaster &&
    !session.isPeer &&
    view.isDemoted &&
    writableOwners().some(({ id }) => view.isInSync(id));
  const isEligible = ({ id }: Pick<Member, 'id'>): boolean =>
    !((isSkewedWrite || isBehind) && id === view.self) &&
    !(isReadOnly(id) && writableOwners().length > 0) &&
    (!needsCurrentOwner || isCurrent(deps, id));
  const mayRunHere = isEligible({ id: view.self });
  if (!mayRunHere && session.isPeer) return UNAVAILABLE;
  if (session.isPeer || (mayRunHere && view.holds(key))) return LOCAL_WITH_LEVEL;
  const role = isRead(opcode) ? 'read' : 'write';
  // A request in transit to a node that stops would get no response.
  const isStopping = ({ id }: Member): number => Number(view.isStopping(id));
  const targets = view.candidatesFor(role, key).filter(isEligible);
  return { kind: 'forward', targets: targets.sort((a, b) => isStopping(a) - isStopping(b)) };
}

/** Whether a member is not known to have missed writes. */
function isCurrent({ view, progress }: RouteDeps, id: string): boolean {
  return !progress.mayBeStale(id, view.self) && view.isInSync(id);
}

/** The owner to which `routeMultiMaster` sends a plain read, if any is reachable. */
export function readingOwner(
  { view, progress, reachable }: RouteDeps,
  key: Uint8Array,
): Member | undefined {
  const owners = reachable(view.candidatesFor('read', key));
  const writable = owners.filter(({ id }) => !progress.isReadOnly(id, view.self));
  const eligible = writable.length > 0 ? writable : owners;
  return eligible.find(({ id }) => id === view.self) ?? eligible[0];
}

/**
 * A Redis client's reads use a copy until the successor of a dead master is known to serve. An edit
 * that ran there sooner would be missing from them.
 */
function awaitsSuccessor(view: ClusterView, { session, key }: RoutedRequest): boolean {
  if (!session.routesToMaster || !view.isFailingOver) return false;
  return view.isAlive(view.masterOf(key)?.id ?? view.self) && view.hasLostMaster(key);
}

function routeToMaster({ view, progress }: RouteDeps, request: RoutedRequest): Route {
  const { session, opcode, key } = request;
  const master = view.masterOf(key);
  if (awaitsSuccessor(view, request)) return HANDOVER;
  if (master?.id !== view.self) {
    if (session.isPeer) return HANDOVER;
    if (master && view.isAlive(master.id) && !isCutOff(view))
      return { kind: 'forward', targets: [master] };
    return view.candidatesFor('read', key).some(({ id }) => view.isAlive(id))
      ? HANDOVER
      : UNAVAILABLE;
  }
  if (progress.replicaState.isReadOnly)
    return routeAroundDisk(view, progress, request) ?? LOCAL_WITH_LEVEL;
  if (isRoutedWrite(opcode) && progress.clocks.isSkewExceeded) return routeSkewedWrite(view, key);
  return mayActAsMaster(view, progress, key) ? LOCAL_WITH_LEVEL : HANDOVER;
}

/**
 * A read-only node is about to be demoted, or was and could not save that topology. Either way it
 * does not know its successor, so it tries each owner; those without the role refuse. If its lease
 * is still renewed after some seconds, it keeps its roles.
 */
export function routeAroundDisk(
  view: ClusterView,
  progress: ReplicationProgress,
  { session, opcode, key }: RoutedRequest,
): Route | undefined {
  if (view.masterState.isStalled && progress.replicaState.isLeaseValid) return undefined;
  const targets = view
    .chainOf(key)
    .filter(({ id }) => view.isAlive(id) && !progress.isReadOnly(id, view.self));
  if (targets.length === 0) return undefined;
  if (isRead(opcode) && view.rules.reads === 'tail') targets.reverse();
  return session.isPeer ? HANDOVER : { kind: 'forward', targets };
}

/** A master whose clock is wrong steps down, if another owner can take over. */
export function routeSkewedWrite(view: ClusterView, key: Uint8Array): Route {
  return view.chainOf(key).length > 1 ? HANDOVER : UNAVAILABLE;
}

export function routePrimary(
  view: ClusterView,
  progress: ReplicationProgress,
  request: RoutedRequest,
): Route {
  const { session, opcode, key } = request;
  const role = isRead(opcode) ? 'read' : 'write';
  const { isReadOnly, hasOldTopology, isLeaseValid } = progress.replicaState;
  const avoidsDisk = role === 'write' ? isReadOnly : hasOldTopology;
  const rerouted = avoidsDisk ? routeAroundDisk(view, progress, request) : undefined;
  if (rerouted !== undefined) return rerouted;
  const isChain = view.rules.reads === 'tail';
  const { token, unmet = [] } = session.tokenState ?? {};
  const mayReadAnyCopy = role === 'read' && !isChain && unmet.length === 0;
  // A node that has just returned takes the master for down until it has heard of it.
  const mayStandIn = !view.isDemoted && (!progress.replicaState.mayBeStale || isCutOff(view));
  if (mayReadAnyCopy && mayStandIn && view.holds(key)) {
    if (view.hasLostMaster(key) || lacksMaster(view, progress, key)) return LOCAL_WITH_LEVEL;
  } else if (mayReadAnyCopy && token === undefined && view.hasLostMaster(key))
    return forwardTo(view, 'read', request);
  if (!isChain && awaitsSuccessor(view, request)) return HANDOVER;
  const isPrimary = isLeaseValid && view.canServe('write', key);
  // The tail of a chain has every acknowledged write, but another replica may not.
  if (request.routesToMaster && !isChain && !isPrimary) return forwardTo(view, 'write', request);
  if (!view.canServe(role, key) || (!isLeaseValid && (role === 'write' || isChain))) {
    const hasWritten = token !== undefined && token.watermarks.length > 0;
    return forwardTo(view, hasWritten && !isChain ? 'write' : role, request);
  }
  // Replicas reject the versions of a primary whose clock skew exceeds the limit.
  if (role === 'write' && progress.clocks.isSkewExceeded) return routeSkewedWrite(view, key);
  if (role === 'write')
    return view.rules.acks === 'allInSync'
      ? routeChainWrite(view, progress, key)
      : LOCAL_WITH_LEVEL;
  if (isChain) return { kind: 'local' };
  return unmet.length > 0 && !isPrimary ? forwardTo(view, 'write', request) : LOCAL_WITH_LEVEL;
}

function forwardTo(
  view: ClusterView,
  role: 'read' | 'write',
  { session, key }: RoutedRequest,
): Route {
  if (role === 'write' && isCutOff(view)) return HANDOVER;
  const candidates = view.candidatesFor(role, key);
  const targets = candidates.filter(({ id }) => id !== view.self);
  // Without a majority to demote those that are down, this node's role may never be confirmed.
  const awaitsRole = targets.length < candidates.length;
  const unserved = awaitsRole && !view.hasMajority ? UNAVAILABLE : HANDOVER;
  // Never forward twice: nodes with different topologies could bounce the request forever.
  if (session.isPeer || (awaitsRole && !targets.some(({ id }) => view.isAlive(id))))
    return unserved;
  return { kind: 'forward', targets };
}

/** Whether the controller is about to give a key's roles to other owners, because one is down. */
export function awaitsDemotion(view: ClusterView, key: Uint8Array): boolean {
  if (!view.hasPrimaries || !view.hasMajority) return false;
  const areAlive = view.chainOf(key).map(({ id }) => view.isAlive(id));
  return areAlive.includes(false) && areAlive.includes(true);
}

/** Whether the reachable owners of a migrating key meet a level only together with the new ones. */
export function needsNewOwners(
  view: ClusterView,
  { key, level }: { readonly key: Uint8Array; readonly level: ConsistencyLevel },
  reachable: (members: readonly Member[]) => Member[],
): boolean {
  const groups = view.groupsOf(key);
  const [previous = [], target = []] = groups;
  const added = target.filter(({ id }) => !previous.some((owner) => owner.id === id));
  const isMetBy = (owners: readonly Member[]): boolean =>
    isLevelMet(countedOwners(view, groups), level, (id) => owners.some((it) => it.id === id));
  const present = reachable(previous);
  return !isMetBy(present) && isMetBy([...present, ...added]);
}

function routeChainWrite(view: ClusterView, progress: ReplicationProgress, key: Uint8Array): Route {
  const chain = (): string[] => view.chainOf(key).map(({ id }) => id);
  const routed = chain();
  // Evaluated lazily, so that a node demoted in the meantime is not waited for. A new node fetches
  // this write before it serves the key, so it is awaited only if this node has lost its role.
  const owners = (ids = chain()): OwnerGroups => [
    ids.includes(view.self) ? ids.filter((id) => routed.includes(id)) : ids,
  ];
  const canAcknowledge = (id: string): boolean =>
    id === view.self || progress.peers.canAcknowledge(id);
  if (routed.every(canAcknowledge)) return { kind: 'chain', owners };
  // An owner cannot acknowledge yet: its link is still connecting, or it is about to be demoted.
  return view.hasMajority ? HANDOVER : UNAVAILABLE;
}

/** Takes a demoted owner's place: it keeps the group's size but never acknowledges. */
const DEMOTED = '';

/** The ids of the owners that count towards a consistency level. */
export function countedOwners(
  view: ClusterView,
  groups: readonly (readonly Member[])[],
): OwnerGroups {
  return groups.map((group) => group.map(({ id }) => (view.countsCopyOf(id) ? id : DEMOTED)));
}
