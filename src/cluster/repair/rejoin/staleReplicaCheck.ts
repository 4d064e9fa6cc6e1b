/**
 * Prevents deleted keys from being resurrected by a node that was offline for longer than the
 * tombstone grace period (Cassandra's `gc_grace_seconds` problem). The tombstones are gone, so
 * repair would treat the node's old keys as missing elsewhere and copy them back.
 *
 *   in contact (reaches half the members) ─▶ record the time, on disk every ten minutes
 *   in contact again after 24 h or more ─▶ ask the peers for their deletion horizons
 *      ├ a majority responds, none is 24 h ahead ─▶ all were offline; nothing was missed
 *      └ some are ─▶ scan local keys ─▶ older than 24 h and on none of those owners ─▶ drop
 *
 * Dropping everything would be simpler, but would lose data that only this node has: keys whose
 * owners were all offline, and writes from the last 24 hours. Newer versions arrive through normal
 * repair. Until the check completes, which needs a majority, the node rejects repair sessions from
 * peers and is excluded from quorum reads.
 *
 * A single-node cluster cannot miss deletions.
 *
 * The horizon of a node that started empty, or was itself offline, does not advance for a day. So
 * when a whole cluster restarts after a weekend, no node drops keys that the others have not
 * received yet.
 */
import { messageOf } from '../../../base/errors.js';
import { all, attempt, interrupt, runTask, type Task } from '../../../base/task.js';
import { LEVEL_ALL } from '../../../protocol/wire.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { quorumPeekRequest, readReplica } from '../../replication/replicaRequests.js';
import { TOMBSTONE_GRACE_MS } from '../../replication/replicatedWrite.js';
import type { ReplicaState } from '../../shared/replicaState.js';
import { hasOffered, keyOf, offerFrame, purgeFrame, selectByStatus } from '../batches.js';
import type { Doubts } from '../doubt.js';
import { type MemberGroups, selectByOwners } from '../keySelection.js';
import type { RepairClient } from '../repairClient.js';

/** When a node was last in contact with its cluster, in Unix milliseconds. */
export interface LastContact {
  /** The last contact at which the node had missed no deletions. */
  readonly contactMs: number;
  /** The time up to which the node knows of all deletions; 0 if it never did. */
  readonly deletionHorizonMs: number;
}

/** Persists `LastContact` across restarts. */
export interface LastContactStore {
  /** Returns undefined if the node never was in a cluster, and zeros if the times are unknown. */
  readonly load: () => LastContact | undefined;
  /** Throws on an I/O error. */
  readonly save: (contact: LastContact) => void;
}

export interface StaleReplicaCheckDeps extends Pick<NodeContext, 'clock' | 'log' | 'view'> {
  readonly doubts: Pick<Doubts, 'resolve'>;
  readonly replicaState: ReplicaState;
  /** Whether the node started empty, in which case it holds no deleted keys. */
  readonly isEmpty: boolean;
  /** Absent without a data directory, where a restarted node has no old keys anyway. */
  readonly lastContact?: LastContactStore | undefined;
  readonly client: Pick<RepairClient, 'isConnected' | 'requestDeletionHorizon' | 'storeOf'>;
}

const SAVE_INTERVAL_MS = 600_000;
const CHECK_INTERVAL_MS = 1_000;
/** Delay after an incomplete attempt. */
const RETRY_MS = 5_000;
/** The keys that an owner lacks are verified one by one, this many at once. */
const CONCURRENT_KEYS = 256;

/** Only established owners are asked, because a migration target may not have the key yet. */
const askedAmong = ([holders = []]: MemberGroups, others: readonly string[]): string[] =>
  holders.map(({ id }) => id).filter((id) => others.includes(id));

export class StaleReplicaCheck {
  readonly #deps: StaleReplicaCheckDeps;
  /** The last contact at which this node had missed no deletions, Unix ms. */
  #contactMs: number;
  /** When this node started or returned from its last long outage. */
  #returnedMs: number;
  /** The deletion horizon before that. */
  #previousHorizonMs: number;
  #savedMs: number;
  #alone = false;
  #busy = false;
  #dueMs = 0;
  #stopped = false;
  #saveErrorLogged = false;

  constructor(deps: StaleReplicaCheckDeps) {
    this.#deps = deps;
    const nowMs = deps.clock.nowMs();
    const saved = deps.lastContact?.load();
    this.#savedMs = saved?.contactMs ?? 0;
    this.#contactMs = deps.isEmpty || saved === undefined ? nowMs : saved.contactMs;
    this.#returnedMs = nowMs;
    this.#previousHorizonMs = deps.isEmpty ? 0 : (saved?.deletionHorizonMs ?? 0);
    deps.replicaState.setGraceExceeded(this.#isContactOverdue);
    deps.view.onTopology(() => this.#onTopologyChange());
    this.#onTopologyChange();
  }

  /**
   * The Unix time in milliseconds up to which this node knows of all deletions. It advances only
   * one grace period after the node returns. Until then tombstones cover new deletions, and
   * claiming a recent horizon would make peers that were offline too drop keys that only they have.
   */
  get deletionHorizonMs(): number {
    const isGraceElapsed = this.#contactMs - this.#returnedMs > TOMBSTONE_GRACE_MS;
    return isGraceElapsed ? this.#contactMs : this.#previousHorizonMs;
  }

  /** Checks for contact once a second. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    if (nowMs < this.#dueMs || this.#busy || this.#stopped) return;
    this.#dueMs = nowMs + CHECK_INTERVAL_MS;
    const isOverdue = this.#isContactOverdue;
    // Set the flag before any peer connects, so that none trusts this node's data.
    if (isOverdue) this.#deps.replicaState.setGraceExceeded(true);
    if (!this.#isInContact()) return;
    if (isOverdue) runTask(attempt(this.#check()), (complete) => this.#finish(complete));
    else this.#recordContact();
  }

  /** Aborts a running check and saves the last contact. */
  stop(): void {
    if (!this.#deps.replicaState.isGraceExceeded && !this.#stopped) this.#save();
    this.#stopped = true;
  }

  /** Also records contact when the first peer joins, because `tick` does not run on a lone node. */
  #onTopologyChange(): void {
    const wasAlone = this.#alone;
    this.#alone = this.#deps.view.selfIndex >= 0 && this.#deps.view.peerIds.length === 0;
    if ((wasAlone || this.#alone) && !this.#stopped) this.#recordContact();
  }

  /** Whether tombstones written since the last contact may have expired. */
  get #isContactOverdue(): boolean {
    return this.#deps.clock.nowMs() - this.#contactMs > TOMBSTONE_GRACE_MS;
  }

  /** Whether `count` peers and this node form a majority. */
  #isMajority(count: number): boolean {
    return 2 * (count + 1) > this.#deps.view.peerIds.length + 1;
  }

  #isInContact(): boolean {
    const { view, client } = this.#deps;
    const others = view.peerIds;
    const reached = others.filter((id) => client.isConnected(id)).length;
    // Half is enough, so that the survivor of a two-node cluster stays in contact.
    return view.selfIndex >= 0 && 2 * (reached + 1) >= others.length + 1;
  }

  /** Records that no deletions have been missed up to now. */
  #recordContact(): void {
    this.#deps.replicaState.setGraceExceeded(false);
    this.#contactMs = this.#deps.clock.nowMs();
    // The absolute value also covers a clock that jumped back.
    if (Math.abs(this.#contactMs - this.#savedMs) >= SAVE_INTERVAL_MS) this.#save();
  }

  #save(): void {
    const { lastContact, log } = this.#deps;
    this.#savedMs = this.#contactMs;
    try {
      lastContact?.save({ contactMs: this.#contactMs, deletionHorizonMs: this.deletionHorizonMs });
    } catch (error) {
      if (!this.#saveErrorLogged)
        log.warn({ reason: messageOf(error) }, 'failed to save the time of last cluster contact');
      this.#saveErrorLogged = true;
    }
  }

  /** Finds the peers that know of deletions made while this node was out of contact. */
  *#check(): Task {
    this.#busy = true;
    const { view, client } = this.#deps;
    const others = view.peerIds;
    const times = yield* all(others.map((id) => client.requestDeletionHorizon(id)));
    const responded = times.filter((time) => time !== undefined).length;
    const later = others.filter((_, n) => (times[n] ?? 0) - this.#contactMs > TOMBSTONE_GRACE_MS);
    if (this.#stopped || !this.#isMajority(responded)) interrupt();
    if (later.length > 0) yield* this.#dropStaleKeys(later);
  }

  #finish(complete: boolean): void {
    this.#busy = false;
    if (this.#stopped) return;
    if (!complete) {
      this.#dueMs = this.#deps.clock.monotonicMs() + RETRY_MS;
      return;
    }
    this.#previousHorizonMs = this.deletionHorizonMs;
    this.#returnedMs = this.#deps.clock.nowMs();
    this.#recordContact();
  }

  /**
   * Drops old keys that none of the owners in `others`, which stayed in contact, still has. That
   * leaves no tombstone, because it is not certain that they were deleted.
   */
  *#dropStaleKeys(others: readonly string[]): Task {
    const { view, clock, doubts } = this.#deps;
    const untilMs = clock.nowMs() - TOMBSTONE_GRACE_MS - 1;
    for (const peer of others) {
      const selection = selectByOwners(view, (groups) => askedAmong(groups, others)[0] === peer);
      const findUnconfirmed = (offers: Uint8Array[]) => this.#findAbsent(peer, offers, others);
      const doubt = { peer, selection, untilMs, findUnconfirmed, removalOf: purgeFrame };
      yield* doubts.resolve({ cause: 'absence', ...doubt });
    }
  }

  *#findAbsent(peer: string, offers: Uint8Array[], others: readonly string[]): Task<Uint8Array[]> {
    const { sendBatch } = this.#deps.client.storeOf(peer);
    const lacking = yield* selectByStatus(sendBatch, offerFrame(offers), (it) => !hasOffered(it));
    const absent: Uint8Array[] = [];
    do {
      if (this.#stopped || !this.#isInContact()) interrupt();
      const some = lacking.splice(0, CONCURRENT_KEYS);
      const results = yield* all(some.map((offer) => this.#isAbsent(keyOf(offer), others)));
      absent.push(...some.filter((_, n) => results[n]));
    } while (lacking.length > 0);
    return absent;
  }

  *#isAbsent(key: Uint8Array, others: readonly string[]): Task<boolean> {
    const { view, client } = this.#deps;
    const owners = askedAmong(view.groupsOf(key), others);
    const request = quorumPeekRequest(key, LEVEL_ALL, view.topology?.version ?? 0, false);
    const replicas = yield* all(owners.map((id) => readReplica(client.storeOf(id).send, request)));
    if (owners.length === 0 || replicas.some((it) => it?.version !== undefined)) return false;
    return !replicas.includes(undefined) || interrupt();
  }
}
