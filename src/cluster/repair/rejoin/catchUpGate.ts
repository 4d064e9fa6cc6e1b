/**
 * Tracks whether a node may have missed writes. It is catching up after startup, a process pause,
 * a time in a minority, a demotion, and while its disk makes it read-only, until it has repaired
 * from every live member. A demoted member is restored after that.
 *
 * A node also needs a repair when a master has lost its roles without delivering its writes here:
 * because of a broken link, or by failing after one. It repairs from that member if it can, and
 * otherwise from those that the writes have reached.
 */

import { FAILURE_TIMEOUT_MS } from '../../../config/config.js';
import { membersOf } from '../../../topology/topology.js';
import type { LinkMonitor } from '../../membership/linkMonitor.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import type { ReplicaState } from '../../shared/replicaState.js';
import type { RepairRecord } from './repairRecord.js';

export interface CatchUpGateDeps extends Pick<NodeContext, 'clock' | 'view' | 'progress'> {
  readonly record: RepairRecord;
  /** Whether the store currently rejects writes, in which case repair could apply nothing. */
  readonly isReadOnly: () => boolean;
  readonly links: Pick<LinkMonitor, 'reaches' | 'isBroken' | 'isCutFrom'>;
  readonly failureTimeoutMs?: number | undefined;
  /** Whether the disk had no space for the latest topology. */
  readonly hasUnsavedTopology?: (() => boolean) | undefined;
}

/** For this long after a start or a pause, gossip may not have found the live members yet. */
const STARTUP_MS = 3_000;
/** After a crash, the link is down for less than this many failure timeouts until gossip agrees. */
const BROKEN_LINK_TIMEOUTS = 3;
/** Keys wait no longer for a repair from a demoted master, which all its successors need. */
const DEPOSED_REPAIR_MS = 3_000;

export class CatchUpGate {
  /** When the link to each live member without one was first found down. */
  #unlinkedSinceMs = new Map<string, number>();
  /** The live in-sync members whose link to or from this node was broken at the last check. */
  #cutFrom: readonly string[] = [];
  readonly #deps: CatchUpGateDeps;
  readonly #state: ReplicaState;
  readonly #record: RepairRecord;
  readonly #startMs: number;
  #resumedMs = Number.NEGATIVE_INFINITY;
  #tickMs = Number.POSITIVE_INFINITY;

  constructor(deps: CatchUpGateDeps) {
    this.#deps = deps;
    this.#state = deps.progress.replicaState;
    this.#startMs = deps.clock.monotonicMs();
    this.#record = deps.record;
    this.#record.absenceMs = this.#startMs;
    this.#state.markStarting();
    let wasDemoted = false;
    let inSyncIds: readonly string[] = [];
    deps.view.onTopology(() => {
      const { view } = deps;
      // A chain promises that a member in sync has every acknowledged write. A master that is
      // demoted may have acknowledged some since this node's repair, without delivering them here.
      const mayLackWrites =
        view.rules.acks === 'allInSync' && inSyncIds.some((id) => !view.isInSync(id));
      if (view.isDemoted && (!wasDemoted || mayLackWrites)) this.#restart(deps.clock.monotonicMs());
      wasDemoted = view.isDemoted;
      inSyncIds = view.inSyncPeerIds;
      this.#checkLinks(deps.clock.monotonicMs());
      this.#checkSingleNode();
    });
    deps.view.onLiveness(() => {
      // The gossip that has queued up during a pause may be handled before the next tick.
      this.#checkPause(deps.clock.monotonicMs());
      this.#checkLinks(deps.clock.monotonicMs());
    });
    this.#checkSingleNode();
  }

  /** A single-node cluster cannot fall behind. */
  #checkSingleNode(): void {
    const { view } = this.#deps;
    const members = membersOf(view.topology);
    if (members.length === 1 && members[0]?.id === view.self) this.#state.setCatchingUp(false);
  }

  /** Records that a live member has been demoted, and that its last writes have not arrived. */
  onMissedWritesOf(id: string): void {
    const { links, clock } = this.#deps;
    if (links.reaches(id)) this.#record.formerMasterMs.set(id, clock.monotonicMs());
    else this.#awaitReplicasOf(id, clock.monotonicMs());
  }

  #awaitReplicasOf(master: string, nowMs: number): void {
    const { view, links } = this.#deps;
    for (const id of view.inSyncPeerIds)
      if (view.isAlive(id) && !links.isBroken(master, id))
        this.#record.formerMasterMs.set(id, nowMs);
  }

  #forgetMissed(nowMs: number): void {
    const { view } = this.#deps;
    for (const [id, sinceMs] of this.#record.formerMasterMs) {
      const isAwaited = view.isInSync(id) || nowMs - sinceMs < DEPOSED_REPAIR_MS;
      if (!isAwaited || !view.isAlive(id)) this.#record.formerMasterMs.delete(id);
    }
  }

  /** Whether a repair from this peer is still needed. */
  needsRepairFrom(id: string): boolean {
    const { view } = this.#deps;
    if (this.#record.formerMasterMs.has(id)) return true;
    return this.#state.mayBeStale && !view.isInMinority && !this.#record.hasRepairedFrom(id);
  }

  /** Must be called continually, because a gap counts as a pause. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    this.#checkPause(nowMs);
    this.#tickMs = nowMs;
    if (this.#state.isReadOnly || this.#deps.view.isInMinority) this.#restart(nowMs);
    this.#checkLinks(nowMs);
    this.#checkDisk();
    this.#forgetMissed(nowMs);
    if (this.#state.mayBeStale || this.#state.isStarting) this.#evaluate(nowMs);
  }

  /**
   * A node that is cut off serves its own copies. After a pause it must not conclude that it is
   * until gossip has had the time to find the members again.
   */
  #checkPause(nowMs: number): void {
    if (nowMs - this.#tickMs <= FAILURE_TIMEOUT_MS) return;
    this.#tickMs = nowMs;
    this.#resumedMs = nowMs;
    this.#state.markResuming();
    this.#restart(nowMs);
  }

  /** Starts catching up, whatever was repaired before the monotonic time `nowMs`. */
  #restart(nowMs: number): void {
    this.#record.absenceMs = nowMs;
    this.#state.setCatchingUp(true);
  }

  #checkLinks(nowMs: number): void {
    const { view, progress, links, failureTimeoutMs = FAILURE_TIMEOUT_MS } = this.#deps;
    const before = this.#unlinkedSinceMs;
    const isMaster = (id: string): boolean => view.isAlive(id) && view.isInSync(id);
    const wasCut = this.#cutFrom;
    this.#cutFrom = view.peerIds.filter((id) => isMaster(id) && links.isCutFrom(id));
    const isLong = (sinceMs: number): boolean =>
      nowMs - sinceMs >= BROKEN_LINK_TIMEOUTS * failureTimeoutMs;
    const longUnlinked = [...before].flatMap(([id, sinceMs]) => (isLong(sinceMs) ? id : []));
    const failed = [...wasCut, ...longUnlinked].filter((id) => !view.isAlive(id));
    for (const id of failed) this.#awaitReplicasOf(id, nowMs);
    // A repair that this node made during the cut has not brought the master's later writes.
    const hasCutEnded = view.isDemoted && wasCut.some((id) => !this.#cutFrom.includes(id));
    if (failed.length > 0 || hasCutEnded) this.#restart(nowMs);
    const unlinked = view.peerIds.filter(
      (id) => !progress.peers.canAcknowledge(id) && isMaster(id),
    );
    this.#unlinkedSinceMs = new Map(unlinked.map((id) => [id, before.get(id) ?? nowMs]));
  }

  /** Runs after CATCHING_UP is set, so that no thread finds both flags clear in between. */
  #checkDisk(): void {
    const { isReadOnly, hasUnsavedTopology } = this.#deps;
    const isOld = hasUnsavedTopology?.() ?? false;
    this.#state.setOldTopology(isOld);
    this.#state.setReadOnly(isOld || isReadOnly());
  }

  #evaluate(nowMs: number): void {
    const { view, links } = this.#deps;
    const hasFoundMembers = view.hasMajority || nowMs - this.#startMs > STARTUP_MS;
    if (hasFoundMembers && nowMs - this.#resumedMs > STARTUP_MS) this.#state.markStarted();
    if (this.#record.hasCaughtUp(view, links, nowMs)) this.#state.setCatchingUp(false);
  }
}
