/**
 * Decides a node's phase, what it waits for, and which change of its roles it proposes. These
 * functions have no timers, messages or state. `Failover` and `MasterHandover` supply the facts and
 * act on the results.
 *
 *   takingOver ◀──▶ serving ──▶ steppingDown ──▶ catchingUp ──▶ awaitingRestoration ──▶ takingOver
 *
 * The controller can also demote a node in any phase (`reconcile.ts`). Some facts are functions
 * with side effects, such as sending queued writes, so the order of the checks matters.
 */
import { lastInSync } from '../../topology/roles.js';
import { isMoreThanHalfIn, type Member, memberOf, type Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { NodeContext } from '../replication/nodeContext.js';

export type Phase =
  | 'serving'
  | 'takingOver'
  | 'steppingDown'
  | 'catchingUp'
  | 'awaitingRestoration';

/** The reasons for a wait, in the words of the status. PEER stands for `Wait.peer`. */
export const WAIT_REASONS = {
  admission: 'its admission to the cluster',
  threads: 'its threads to use the latest topology',
  repair: 'a repair from PEER',
  comparison: 'the comparison of its old keys with those of the other owners',
  writes: 'PEER to use the latest topology and deliver its writes',
  grants: 'the end of the leases that PEER has granted to demoted members',
  lease: 'a lease from PEER',
  delivery: 'PEER to receive its writes',
  consensus: 'a majority to agree on the change of roles',
  link: 'its link to PEER to work',
  connection: 'PEER to use the latest topology and connect to it',
  durable: 'the masters of the durable databases to bring it up to date',
  clock: 'its clock to be corrected',
  disk: 'its disk to take writes',
  shutdown: 'its shutdown',
} as const;

/** The first condition that is not met. */
export interface Wait {
  readonly waitsFor: keyof typeof WAIT_REASONS;
  readonly peer?: string;
}

export interface Step {
  readonly phase: Phase;
  readonly wait?: Wait | undefined;
  /** The demotion or restoration to propose. */
  readonly proposal?: { readonly id: string; readonly demoted: boolean };
}

export interface RoleFacts extends Pick<NodeContext, 'view' | 'progress'> {
  readonly isStopping: boolean;
  /** This and the next two are `mayActAlone`, `actsAlone` and `wait` of `MasterLease`. */
  readonly mayActAlone: boolean;
  readonly actsAlone: boolean;
  readonly leaseWait: Wait | undefined;
  /** `MasterLease.absentee`, once that member has returned and reported its state. */
  readonly absentee: string | undefined;
  /** The latest result of `confirmationWait`. */
  readonly confirmationWait: Wait | undefined;
  /** Whether this node has caught up at least once since it started. */
  readonly hasEverCaughtUp: boolean;
  /** For each repair in `RepairRecord.formerMasterMs`, how long it has been needed. */
  readonly missedMs: ReadonlyMap<string, number>;
  hasRepairedFrom(id: string): boolean;
  /** Whether this node may have lost acknowledged writes that node `id` still has. */
  mayBeMissingWritesFrom(id: string): boolean;
  /** Whether a peer could take over keys now. */
  canSucceed(id: string): boolean;
  /** Whether a peer has this node's earlier writes and knows its state. Asking sends them. */
  hasHandedOverTo(id: string): boolean;
  /** Whether a peer has this node's topology, and is connected to it. */
  isReachedBy(id: string): boolean;
  /** This and `isBroken` are the state of the TCP links between members, from `LinkMonitor`. */
  reaches(id: string): boolean;
  isBroken(from: string, to: string): boolean;
  /** Whether the durable masters consent to a restoration (`MasterConsent.hasCaughtUp`). */
  hasDurableWrites(): boolean;
}

export interface ConfirmationFacts {
  readonly view: ClusterView;
  /** The time since the view last changed. */
  readonly ageMs: number;
  readonly actsAlone: boolean;
  /** Whether all threads of this node route by the current view. */
  readonly isApplied: boolean;
  /** The live members that were demoted without stepping down, and may yet deliver writes. */
  readonly deposed: readonly string[];
  /** The result of `ownDataWait`. */
  ownDataWait(): Wait | undefined;
  /** Whether a member agrees with the view, and has delivered its earlier writes. */
  hasWritesOf(id: string): boolean;
  /** Whether a member agrees with the view, but its link to this node is broken. */
  cannotDeliver(id: string): boolean;
  /** Whether the leases that a member, or this node, has granted to demoted members have ended. */
  haveGrantsEnded(id: string): boolean;
}

/**
 * The longest that either side of a hand-over waits for the delivery of a leaving master's writes.
 * It is limited because the requests for that master's keys wait meanwhile.
 */
export const DELIVERY_TIMEOUT_MS = 10_000;

/**
 * A node steps down if it takes longer than this to fetch a former master's writes from the other
 * owners. Its keys have no master meanwhile, and one of those owners can serve them at once.
 */
const SLOW_REPAIR_MS = 2_000;

/** A wait for the first of `ids` for which `isUnmet` holds. */
function waitForFirst(
  waitsFor: Wait['waitsFor'],
  ids: readonly string[],
  isUnmet: (id: string) => boolean,
): Wait | undefined {
  const peer = ids.find(isUnmet);
  return peer === undefined ? undefined : { waitsFor, peer };
}

/** Why a node may not take up the roles that it has gained; undefined if it may. */
export function confirmationWait(facts: ConfirmationFacts): Wait | undefined {
  const { view, hasWritesOf, haveGrantsEnded } = facts;
  if (!facts.isApplied) return { waitsFor: 'threads' };
  const ownWait = facts.ownDataWait();
  if (ownWait !== undefined) return ownWait;
  if (!haveGrantsEnded(view.self)) return { waitsFor: 'grants', peer: view.self };
  // Both ends of a broken link can stay in sync (`unreachable.ts`), and then cannot deliver to each
  // other. This node does without such a peer's writes if it gains keys only from demoted members,
  // because the peer was not the master of those keys.
  const isExcused = (id: string): boolean =>
    facts.cannotDeliver(id) && view.isInSync(id) && view.gainsOnlyFromDemoted;
  const stopping =
    facts.ageMs < DELIVERY_TIMEOUT_MS ? view.livePeerIds.filter((id) => view.isStopping(id)) : [];
  const wait = waitForFirst(
    'writes',
    [...view.inSyncPeerIds, ...stopping, ...facts.deposed],
    (id) => !hasWritesOf(id) && !isExcused(id),
  );
  if (wait !== undefined) return wait;
  const hasNoGrants = (id: string): boolean => id === view.self || haveGrantsEnded(id);
  if (facts.actsAlone || view.isMajority(hasNoGrants)) return undefined;
  return waitForFirst('grants', [...view.livePeerIds, ...view.peerIds], (id) => !hasNoGrants(id));
}

/** Why this node's own data does not allow it to take up roles; undefined if it does. */
export function ownDataWait(facts: RoleFacts): Wait | undefined {
  if (!facts.view.isMember) return { waitsFor: 'admission' };
  if (facts.view.isDemoted) return undefined;
  return waitForFirst('repair', [...facts.missedMs.keys()], () => true) ?? lostWrites(facts);
}

/**
 * Whether this node lacks writes although the topology has it in sync, and fetching them takes too
 * long to let the requests for its keys wait. It should then step down.
 */
function lacksWrites(facts: RoleFacts): boolean {
  const isSlow = ([id, forMs]: readonly [string, number]): boolean =>
    facts.view.isInSync(id) && forMs >= SLOW_REPAIR_MS;
  return [...facts.missedMs].some(isSlow) || lostWrites(facts) !== undefined;
}

/** The repair that this node needs after its start, before it may be a master; if any. */
function lostWrites(facts: RoleFacts): Wait | undefined {
  const { view, progress, hasRepairedFrom, mayBeMissingWritesFrom } = facts;
  // A node that restarts before it is declared dead is still in sync in the topology, whatever it
  // has lost. So it checks for itself, until it has been confirmed or has caught up once.
  if (view.hasRejoined || facts.hasEverCaughtUp) return undefined;
  const mayBeBypassed =
    facts.mayActAlone && !view.hasPrimaries && progress.replicaState.awaitsFirstRepair;
  const isNeeded = (id: string): boolean =>
    mayBeMissingWritesFrom(id) || (mayBeBypassed && !hasRepairedFrom(id));
  const mayHelp = (id: string): boolean =>
    !facts.isBroken(view.self, id) || view.sharesKeysWith(id);
  return waitForFirst('repair', view.inSyncPeerIds, (id) => isNeeded(id) && mayHelp(id));
}

/** Whether this node is unfit for its roles, and others can take them all. */
export function shouldStepDown(facts: RoleFacts): boolean {
  const { view, progress, isStopping, canSucceed } = facts;
  if (!view.isMember || view.isDemoted) return false;
  if (!isStopping && !progress.clocks.isSkewExceeded && !lacksWrites(facts)) return false;
  const canVote = (id: string): boolean => view.isAlive(id) && !progress.isReadOnly(id, view.self);
  if (view.isIsolated || !canVote(view.self) || !view.isMajority(canVote)) return false;
  // If a majority is stopping or gone, the successors could get no lease. A demotion would then
  // gain nothing, and this node would have to catch up after its restart.
  const isGone = (id: string): boolean =>
    id === view.self || !view.isAlive(id) || view.isStopping(id);
  if (isStopping && isMoreThanHalfIn(view.topology, isGone)) return false;
  // The other of two members may be unable to demote this one later, and needs that to go on.
  if (isStopping && view.peerIds.length === 1) return view.peerIds.every(canSucceed);
  return view.ownGroups.every((owners) => owners.some(({ id }) => canSucceed(id)));
}

/**
 * Whether a stopping node may go on writing as a master while its demotion is being decided, so
 * that no request waits for consensus. That is safe because the successors wait for its last
 * writes. But with primaries and in durable databases, no write of a demoted node is acknowledged,
 * so it has to stop writing first.
 */
export function servesUntilDemoted(facts: RoleFacts): boolean {
  const { view, progress } = facts;
  if (view.hasPrimaries || view.durable !== 0 || progress.clocks.isSkewExceeded) return false;
  return !lacksWrites(facts);
}

/**
 * Decides the node's phase, its wait and its proposal. `steppingDownMs` is the time for which
 * `shouldStepDown` has held, or undefined if it does not hold.
 */
export function nextStep(facts: RoleFacts, steppingDownMs: number | undefined): Step {
  const { view } = facts;
  const [behind = facts.absentee] = view.bypassed;
  if (behind !== undefined && !facts.actsAlone)
    return { ...inSyncStep(facts), proposal: { id: behind, demoted: true } };
  if (steppingDownMs !== undefined) return stepDown(facts, steppingDownMs);
  if (!view.isDemoted) return inSyncStep(facts);
  return view.isMember ? rejoin(facts) : { phase: 'catchingUp', wait: { waitsFor: 'admission' } };
}

function inSyncStep({ view, confirmationWait, leaseWait }: RoleFacts): Step {
  if (view.hasConfirmedRoles) return { phase: 'serving', wait: leaseWait };
  return { phase: 'takingOver', wait: confirmationWait };
}

/**
 * Proposes this node's demotion once its successors have its writes so far and know whether it is
 * stopping, or after `DELIVERY_TIMEOUT_MS`.
 */
function stepDown({ view, hasHandedOverTo }: RoleFacts, forMs: number): Step {
  const phase = 'steppingDown';
  const successors = forMs < DELIVERY_TIMEOUT_MS ? view.inSyncPeerIds : [];
  // Asking about a successor also starts the delivery to it. So this uses `filter`, which asks
  // about all of them, and not `find`.
  const [peer] = successors.filter((id) => view.isAlive(id) && !hasHandedOverTo(id));
  if (peer !== undefined) return { phase, wait: { waitsFor: 'delivery', peer } };
  return { phase, wait: { waitsFor: 'consensus' }, proposal: { id: view.self, demoted: true } };
}

/**
 * The members to which a demoted node needs working links before it is restored: normally all that
 * are in sync. But some of its keys may have no other master, as with one copy, and are unavailable
 * until it is restored. Then only the members with which it shares keys count.
 */
function neededPeers({ view }: RoleFacts): string[] {
  const isNeeded = view.ownGroups.some((owners) => owners.every(({ demoted }) => demoted));
  return view.inSyncPeerIds.filter((id) => !isNeeded || view.sharesKeysWith(id));
}

/** Why a demoted node cannot even begin to catch up; undefined if it can. */
function waitBeforeCatchUp(facts: RoleFacts): Wait | undefined {
  const { view, isStopping, progress, isBroken } = facts;
  if (isStopping) return { waitsFor: 'shutdown' };
  if (progress.clocks.isSkewExceeded) return { waitsFor: 'clock' };
  if (progress.replicaState.isReadOnly) return { waitsFor: 'disk' };
  const peers = neededPeers(facts);
  return (
    waitForFirst('link', peers, (id) => isBroken(view.self, id)) ??
    waitForFirst('connection', peers, (id) => isBroken(id, view.self))
  );
}

function rejoin(facts: RoleFacts): Step {
  const { view } = facts;
  const wait = waitBeforeCatchUp(facts) ?? repairWait(facts);
  if (wait !== undefined) return { phase: 'catchingUp', wait };
  const phase = 'awaitingRestoration';
  // The node must be connected to these peers in both directions first. Otherwise it could not
  // confirm its view after the restoration, and its keys would have no master.
  const peers = neededPeers(facts);
  const unconnected =
    waitForFirst('connection', peers, (id) => !facts.isReachedBy(id)) ??
    waitForFirst('link', peers, (id) => !facts.reaches(id));
  if (unconnected !== undefined) return { phase, wait: unconnected };
  if (!facts.hasDurableWrites()) return { phase, wait: { waitsFor: 'durable' } };
  return { phase, wait: { waitsFor: 'consensus' }, proposal: { id: view.self, demoted: false } };
}

/**
 * The owner from which a demoted node has yet to repair, if any. It needs each live owner that it
 * can reach. It also needs the owners that were in sync last, even if they are down, because they
 * may have the only copy of a write; but not those that have been removed.
 */
function repairWait(facts: RoleFacts): Wait | undefined {
  const { view, progress, hasRepairedFrom, isBroken } = facts;
  if (progress.replicaState.isGraceExceeded) return { waitsFor: 'comparison' };
  const { target } = view.topology as Topology;
  const isAwaited = ({ id }: Member): boolean =>
    id !== view.self &&
    !hasRepairedFrom(id) &&
    (view.isAlive(id) || memberOf(target, id) !== undefined);
  for (const owners of view.ownGroups) {
    const source =
      lastInSync(owners).find(isAwaited) ??
      owners.find((it) => view.isAlive(it.id) && !isBroken(view.self, it.id) && isAwaited(it));
    if (source !== undefined) return { waitsFor: 'repair', peer: source.id };
  }
  return undefined;
}
