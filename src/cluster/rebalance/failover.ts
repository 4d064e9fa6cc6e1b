/**
 * How a node gives up its roles, and how it gets back in sync. It proposes both changes itself; the
 * controller demotes only the members that cannot (`reconcile.ts`).
 *
 *   stopping, or unfit ─▶ run no more writes as a master ─▶ deliver the others ─▶ demoted
 *   stopping, under multi-master ─▶ tell the others ─▶ demoted ─▶ deliver its writes
 *   demoted ─▶ catch up ─▶ restored, unless the topology has changed ─▶ hand-over
 *
 * Under multi-master, catching up is a repair from the other owners, and the last write wins. With
 * primaries, a node streams from the in-sync owners, and rolls back the writes that they lack.
 *
 * Nodes that rejoin concurrently do not restart each other's catch-up: a member that is back in
 * sync also replicates to those that are still demoted, so their progress stays valid.
 *
 * No state here needs to survive a crash: a restarted node polls, streams and rolls back again.
 */

import { attempt, interrupt, runTask, type Task } from '../../base/task.js';
import type { Timer } from '../../base/timers.js';
import { type Change, ownershipKey } from '../../topology/change.js';
import { lastInSync } from '../../topology/roles.js';
import { type Member, memberOf, membersOf, type Topology } from '../../topology/topology.js';
import type { RepairOperations } from '../repair/operations.js';
import type { CatchUpGate } from '../repair/rejoin/catchUpGate.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { MasterHandover } from './masterHandover.js';
import type { MasterLease } from './masterLease.js';

export interface FailoverDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'progress'> {
  /** Polls the other members. */
  readonly handover: Pick<
    MasterHandover,
    'hasDeliveredTo' | 'knowsState' | 'canSucceed' | 'isReachedByAll' | 'setOwnState'
  >;
  readonly lease: Pick<MasterLease, 'mayActAlone' | 'actsAlone'>;
  /** See `DurableReplication.hasCaughtUp`. */
  readonly hasDurableWrites?: () => boolean;
  readonly propose: (change: Change) => void;
  /** The lowest topology version in use by any thread of this node. */
  readonly minThreadVersion: () => number;
  /** Whether this node may have lost acknowledged writes that node `id` still has. */
  readonly mayBeMissingWritesFrom: (id: string) => boolean;
  readonly catchUpGate: Pick<CatchUpGate, 'hasRepairedFrom' | 'hasMissedFailedMember'>;
  readonly operations: Pick<RepairOperations, 'catchUp' | 'rollBack'>;
}

const TICK_MS = { steppingDown: 10, rejoining: 50, idle: 500 };
/** The pause between catch-up attempts. */
const RETRY_DELAY_MS = 1_000;
/** A node that steps down waits no longer for its writes to arrive, since its keys wait too. */
const DELIVERY_TIMEOUT_MS = 10_000;
/** In a slower hand-over the successors are behind, and further writes would keep them so. */
const SERVING_MS = 300;

export const NO_HANDOVER_MESSAGE =
  'keys changed their master without a hand-over; recent writes at level one may be lost';
const HANDOVER_TIMEOUT_MESSAGE =
  'the hand-over exceeded --drain-timeout; requests may fail until the failover';

/** Whether catch-up progress stays valid: the change at most put other members back in sync. */
function preservesCatchUp(before: Topology | undefined, after: Topology | undefined): boolean {
  if (before === undefined || before.cluster !== after?.cluster) return false;
  if (before.epoch === after.epoch) return true;
  const isDemoted = ({ target }: Topology, id: string): boolean =>
    memberOf(target, id)?.demoted === true;
  return (
    after.version === before.version + 1 &&
    (before.previous === undefined) === (after.previous === undefined) &&
    ownershipKey(before.target) === ownershipKey(after.target) &&
    after.target.members.every(({ id }) => !isDemoted(after, id) || isDemoted(before, id))
  );
}

/** Runs one node's part of failover and catch-up. */
export class Failover {
  readonly #deps: FailoverDeps;
  /** With primaries: whether this node has exactly the writes of the in-sync owners. */
  #caughtUp = false;
  /** Whether it has caught up at least once since it started. */
  #hasEverCaughtUp = false;
  #catchingUp = false;
  /** Incremented when the catch-up in progress becomes invalid. */
  #generation = 0;
  #retryAtMs = 0;
  #steppingDownSinceMs: number | undefined;
  /** The topology in which this node has last proposed a change. */
  #proposedIn: Topology | undefined;
  #groups: readonly (readonly Member[])[] | undefined;
  #isStopping = false;
  /** Called when a stopping node has handed its keys over, or cannot. */
  #onSteppedDown: (() => void) | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(deps: FailoverDeps) {
    this.#deps = deps;
    let before = deps.view.topology;
    deps.view.onTopology(() => {
      const { topology } = deps.view;
      if (!preservesCatchUp(before, topology)) this.#invalidateCatchUp();
      // These members were demoted because they are down, and not at their own request.
      const failed = membersOf(before).filter(
        ({ id, demoted }) => !demoted && deps.view.memberOf(id)?.demoted && !deps.view.isAlive(id),
      );
      const previous = failed.map(({ id }) => id);
      if (previous.length > 0) deps.log.warn({ previous }, NO_HANDOVER_MESSAGE);
      before = topology;
      this.#groups = undefined;
      this.#schedule(TICK_MS.steppingDown);
    });
  }

  #invalidateCatchUp(): void {
    this.#caughtUp = false;
    this.#generation++;
  }

  start(): void {
    this.#schedule(TICK_MS.rejoining);
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /**
   * Hands this node's keys over before it stops. Calls `done` once the other members serve them,
   * if they can, or after `timeoutMs`.
   */
  stepDown(timeoutMs: number, done: () => void): void {
    const timeout = this.#deps.timers.after(timeoutMs, () => {
      this.#deps.log.warn({ timeoutMs }, HANDOVER_TIMEOUT_MESSAGE);
      this.#onSteppedDown?.();
    });
    this.#isStopping = true;
    this.#onSteppedDown = () => {
      timeout.cancel();
      this.#onSteppedDown = undefined;
      done();
    };
    if (this.#deps.view.livePeerIds.length === 0) this.#onSteppedDown();
    else this.#tick();
  }

  /** Whether this node's own data allows it to take up its roles. */
  get mayConfirm(): boolean {
    const { view } = this.#deps;
    return view.isMember && (view.isDemoted || !this.#lacksWrites);
  }

  get #lacksWrites(): boolean {
    const { view, lease, progress, mayBeMissingWritesFrom, catchUpGate } = this.#deps;
    if (catchUpGate.hasMissedFailedMember)
      return view.inSyncPeerIds.some((id) => view.isAlive(id) && !catchUpGate.hasRepairedFrom(id));
    // A node that restarts before it is declared dead is still in sync, whatever it has lost.
    if (view.hasRejoined || this.#hasEverCaughtUp) return false;
    const mayBeBypassed =
      lease.mayActAlone && !view.hasPrimaries && progress.replicaState.awaitsFirstRepair;
    return view.inSyncPeerIds.some(
      (id) => mayBeMissingWritesFrom(id) || (mayBeBypassed && !catchUpGate.hasRepairedFrom(id)),
    );
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#stopped) this.#timer = this.#deps.timers.after(delayMs, () => this.#tick()).unref();
  }

  #tick(): void {
    const { view, handover, lease, clock } = this.#deps;
    const { topology, isDemoted, bypassed } = view;
    const stepsDown = view.isMember && !isDemoted && this.#shouldStepDown();
    const nowMs = clock.monotonicMs();
    this.#steppingDownSinceMs = stepsDown ? (this.#steppingDownSinceMs ?? nowMs) : undefined;
    const isSlow = nowMs - (this.#steppingDownSinceMs ?? nowMs) >= SERVING_MS;
    handover.setOwnState(this.#isStopping, stepsDown && (isSlow || !this.#servesUntilDemoted));
    if (stepsDown || this.#onSteppedDown) this.#schedule(TICK_MS.steppingDown);
    else if (view.hasPeers || isDemoted)
      this.#schedule(isDemoted || !view.hasRejoined ? TICK_MS.rejoining : TICK_MS.idle);
    if (bypassed[0] !== undefined && !lease.actsAlone) this.#setDemoted(bypassed[0], true);
    else if (stepsDown && this.#mayBeDemoted(nowMs)) this.#setDemoted(view.self, true);
    else if (isDemoted && view.isMember && topology) this.#rejoin(topology);
    if (!stepsDown && view.isSettled) this.#onSteppedDown?.();
  }

  #setDemoted(id: string, demoted: boolean): void {
    const { view, propose } = this.#deps;
    const { topology } = view;
    // A proposal is retried for as long as it takes, and its reason may have passed by then.
    if (topology === undefined || topology === this.#proposedIn || view.isIsolated) return;
    if (view.isInSync(id) !== demoted) return;
    this.#proposedIn = topology;
    propose({ kind: 'setDemoted', id, demoted, version: topology.version });
  }

  /**
   * Successors wait for the writes of a stopping member, so its keys need not wait for consensus.
   * But with primaries and in durable databases, they reject those of a demoted one.
   */
  get #servesUntilDemoted(): boolean {
    const { view, progress } = this.#deps;
    return !(
      view.hasPrimaries ||
      view.durable !== 0 ||
      progress.isSkewExceeded ||
      this.#lacksWrites
    );
  }

  #shouldStepDown(): boolean {
    const { view, progress, handover } = this.#deps;
    const isUnfit = this.#isStopping || progress.isSkewExceeded || this.#lacksWrites;
    if (!isUnfit) return false;
    const canVote = (id: string): boolean =>
      view.isAlive(id) && !progress.isReadOnly(id, view.self);
    if (view.isIsolated || !canVote(view.self) || !view.isMajority(canVote)) return false;
    // The successors would lose their majority at once, and this node is best left in sync.
    const isGone = (id: string): boolean =>
      id === view.self || !view.isAlive(id) || view.isStopping(id);
    if (this.#isStopping && view.isMajority(isGone)) return false;
    return this.#ownGroups().every((owners) => owners.some(({ id }) => handover.canSucceed(id)));
  }

  /** The distinct lists of owners that include this node. */
  #ownGroups(): readonly (readonly Member[])[] {
    const { view } = this.#deps;
    this.#groups ??= view.distinctHolders().filter((it) => it.some(({ id }) => id === view.self));
    return this.#groups;
  }

  /** The successors must have this node's writes so far, and know whether it is stopping. */
  #mayBeDemoted(nowMs: number): boolean {
    const { view, handover } = this.#deps;
    if (nowMs - (this.#steppingDownSinceMs ?? nowMs) >= DELIVERY_TIMEOUT_MS) return true;
    const lagging = view.inSyncPeerIds.filter(
      (id) => view.isAlive(id) && !(handover.hasDeliveredTo(id) && handover.knowsState(id)),
    );
    return lagging.length === 0;
  }

  #rejoin(topology: Topology): void {
    const { view, progress, handover, hasDurableWrites } = this.#deps;
    if (this.#isStopping || progress.cannotWrite) {
      this.#invalidateCatchUp();
      return;
    }
    if (view.hasPrimaries) this.#startCatchUp(topology);
    const hasCaughtUp = view.hasPrimaries ? this.#caughtUp : this.#hasRepaired();
    this.#hasEverCaughtUp ||= hasCaughtUp;
    if (hasCaughtUp) this.#deps.catchUpGate.hasMissedFailedMember = false;
    // Otherwise its keys would have no master: it could not confirm its view.
    if (!handover.isReachedByAll) return;
    if (hasCaughtUp && hasDurableWrites?.() !== false) this.#setDemoted(view.self, false);
  }

  /** Keys without an in-sync owner wait for their last master, unless that has been removed. */
  #hasRepaired(): boolean {
    const { view, progress, catchUpGate } = this.#deps;
    const { target } = view.topology as Topology;
    const isAwaited = ({ id }: Member): boolean =>
      id !== view.self &&
      !catchUpGate.hasRepairedFrom(id) &&
      (view.isAlive(id) || memberOf(target, id) !== undefined);
    if (progress.replicaState.isGraceExceeded) return false;
    return !this.#ownGroups().some(
      (owners) =>
        lastInSync(owners).some(isAwaited) ||
        owners.some((owner) => view.isAlive(owner.id) && isAwaited(owner)),
    );
  }

  /** Starts a catch-up attempt if possible. */
  #startCatchUp({ version }: Topology): void {
    if (this.#catchingUp || this.#caughtUp || this.#deps.clock.monotonicMs() < this.#retryAtMs)
      return;
    // A thread on an older topology could still accept writes behind the rollback scan.
    if (this.#deps.minThreadVersion() < version) return;
    const sources = this.#sources();
    if (sources === undefined) return;
    this.#catchingUp = true;
    this.#deps.log.info({ version, rolledBack: 0 }, 'catching up');
    runTask(attempt(this.#catchUp(sources)), () => {
      this.#catchingUp = false;
      this.#retryAtMs = this.#deps.clock.monotonicMs() + RETRY_DELAY_MS;
    });
  }

  /** The members to stream from, or undefined while any of them is down. */
  #sources(): Member[] | undefined {
    const { view } = this.#deps;
    const isSelf = ({ id }: Member): boolean => id === view.self;
    const sources = new Map(view.inSyncMembers.map((member) => [member.id, member]));
    for (const owners of this.#ownGroups()) {
      if (owners.some((member) => !member.demoted)) continue;
      // These keys have no in-sync owner, so the newest version among all owners wins.
      for (const owner of owners) if (!isSelf(owner)) sources.set(owner.id, owner);
    }
    const all = [...sources.values()];
    return all.every(({ id }) => view.isAlive(id)) ? all : undefined;
  }

  *#catchUp(sources: readonly Member[]): Task {
    const { view, operations, log } = this.#deps;
    const generation = this.#generation;
    const isCurrent = (): boolean => !this.#stopped && this.#generation === generation;
    for (const { id } of sources) yield* operations.catchUp(id, isCurrent);
    const rolledBack = yield* operations.rollBack(isCurrent);
    if (!isCurrent()) interrupt();
    this.#caughtUp = true;
    log.info({ version: view.topology?.version ?? 0, rolledBack }, 'caught up');
  }
}
