/**
 * Drops the keys that this node no longer owns once a migration is committed, like Cassandra's
 * `nodetool cleanup`. They waste memory, and would reappear with stale values if the node became
 * their owner again.
 *
 *   walk the keys that are not owned ─▶ owner has this version or newer? ─▶ drop it
 *                                         └ no, and did not evict it ─▶ hand it over first
 *
 * A previous owner that was down during the migration may hold the only copy of a write, so a key
 * is dropped only after an owner has it. If no owner is reachable, the key is kept for the next
 * pass.
 *
 * Cleanup starts after a delay, because other nodes may still use an older topology. A *hand-over
 * pass* drops nothing, and so starts at once. It runs before the node leaves.
 */

import { ALL_DATABASES } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import { all, attempt, interrupt, pause, runTask, type Task } from '../../base/task.js';
import { OFFERS, walk } from '../../pipeline/walk.js';
import { STATUS } from '../../protocol/status.js';
import type { Member } from '../../topology/topology.js';
import {
  execute,
  hasOffered,
  keyOf,
  OFFER,
  offerFrame,
  purgeFrame,
  requestSenderOf,
  requestsOf,
  type SendBatch,
} from '../repair/batches.js';
import { isAmong, selectByOwners } from '../repair/keySelection.js';
import type { RepairClient } from '../repair/repairClient.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { copyItem } from '../replication/partCopy.js';
import { peekRequest, readReplica } from '../replication/replicaRequests.js';

export interface CleanupDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'sendLocal'> {
  readonly sendLocalBatch: SendBatch;
  readonly client: Pick<RepairClient, 'storeOf'>;
  readonly lane: { changeCount(): number };
  /** Called before keys are dropped. If it returns false, the pass is put off. */
  readonly beforePass: () => boolean;
  /** Delay after a topology change. Defaults to one minute. */
  readonly delayMs?: number | undefined;
}

const DEFAULT_DELAY_MS = 60_000;
const REPEAT_MS = 600_000;
/** Nothing waits for a cleanup pass, so it pauses after each page. */
const PAGE_PAUSE_MS = 4;
/** An owner rarely lacks a key, so such keys are sent singly: this many, and then a pause. */
const HAND_OVER_KEYS = 64;
const HAND_OVER_PAUSE_MS = 10;
/** The most hand-over passes. An owner may refuse a key for good, for example under a quota. */
const HAND_OVER_PASSES = 8;
const HAND_OVER_RETRY_MS = 1_000;
/**
 * The delay after a pass in which an owner did not answer. It is longer, because that owner may be
 * down for a long time, and each pass scans all keys.
 */
const UNANSWERED_RETRY_MS = 5_000;

/** Schedules and runs the cleanup passes of one node. */
export class Cleanup {
  readonly #deps: CleanupDeps;
  readonly #delayMs: number;
  /** Counters since the node started. */
  readonly stats = {
    /** Items and tombstones dropped. */
    dropped: 0,
    /** Items that an owner lacked, and was sent. */
    handedOver: 0,
    /** Items kept because no owner confirmed that it has them. */
    kept: 0,
  };
  /** The topology version of the current or next pass. */
  #version = -1;
  #dueMs = 0;
  /** The store's change count before the last complete pass under this topology. */
  #cleanCount: number | undefined;
  #needsHandOver = false;
  /** The hand-over passes under the current topology. */
  #handOverState = { passes: 0, dueMs: 0, isDone: false };
  /** The owner to ask for each partition, in the current pass. */
  readonly #owners = new Map<number, Member>();
  /** Whether the current pass has met a key about which no owner has answered. */
  #hasUnansweredKey = false;
  #running: 'cleanup' | 'hand-over' | undefined;
  #stopped = false;

  constructor(deps: CleanupDeps) {
    this.#deps = deps;
    this.#delayMs = deps.delayMs ?? DEFAULT_DELAY_MS;
  }

  /**
   * Whether the owners under the current topology have been offered every key that this node has
   * and does not own. If not, it starts to offer them.
   */
  hasHandedOver(): boolean {
    const isCurrent = this.#deps.view.topology?.version === this.#version;
    this.#needsHandOver = !(isCurrent && this.#handOverState.isDone);
    return !this.#needsHandOver;
  }

  /** Starts a pass if one is due. */
  tick(nowMs: number): void {
    const { topology } = this.#deps.view;
    if (this.#running !== undefined || this.#stopped || topology === undefined) return;
    if (topology.version !== this.#version) {
      this.#version = topology.version;
      this.#dueMs = nowMs + this.#delayMs;
      this.#cleanCount = undefined;
      this.#handOverState = { passes: 0, dueMs: nowMs, isDone: false };
    }
    if (!this.#mayRun()) return;
    if (this.#needsHandOver && nowMs >= this.#handOverState.dueMs) runTask(this.#runHandOver());
    else if (nowMs >= this.#dueMs) runTask(this.#runCleanup());
  }

  *#runCleanup(): Task {
    const { clock, log } = this.#deps;
    const before = this.stats.dropped;
    const changeCount = this.#deps.lane.changeCount();
    this.#dueMs = clock.monotonicMs() + REPEAT_MS;
    if (changeCount === this.#cleanCount) return;
    if (!this.#deps.beforePass()) {
      this.#dueMs = clock.monotonicMs() + this.#delayMs;
      return;
    }
    const complete = yield* this.#runPass('cleanup');
    if (complete) this.#cleanCount = changeCount;
    // Even a complete pass is repeated, because a node with an older topology may send more keys.
    this.#dueMs = clock.monotonicMs() + (complete ? REPEAT_MS : this.#delayMs);
    const items = this.stats.dropped - before;
    if (items > 0) log.info({ items, complete }, 'cleanup finished');
  }

  *#runHandOver(): Task {
    const { clock, log } = this.#deps;
    const before = this.stats.kept;
    const complete = yield* this.#runPass('hand-over');
    if (!this.#mayRun()) return;
    // A pass in which no owner answered about a key does not count towards `HAND_OVER_PASSES`: this
    // node may have the only copy, and the owner may return.
    if (!complete && this.#hasUnansweredKey) {
      this.#handOverState.dueMs = clock.monotonicMs() + UNANSWERED_RETRY_MS;
      return;
    }
    const passes = this.#handOverState.passes + 1;
    const isDone = complete || passes >= HAND_OVER_PASSES;
    this.#handOverState = { passes, dueMs: clock.monotonicMs() + HAND_OVER_RETRY_MS, isDone };
    this.#needsHandOver = !isDone;
    if (isDone && !complete)
      log.warn({ items: this.stats.kept - before }, 'no owner has confirmed some of the keys');
  }

  /** Whether the topology is unchanged, has no migration, and includes this node. */
  #mayRun(): boolean {
    const { topology, selfIndex } = this.#deps.view;
    const isStable = topology?.version === this.#version && topology.previous === undefined;
    return isStable && selfIndex >= 0 && !this.#stopped;
  }

  /** Returns whether an owner has each of the keys that this node does not own. */
  *#runPass(kind: 'cleanup' | 'hand-over'): Task<boolean> {
    const { view, sendLocal } = this.#deps;
    const before = this.stats.kept;
    const unowned = selectByOwners(view, ([owners]) => !isAmong(owners, view.self));
    const selection = { ...unowned, databases: ALL_DATABASES };
    this.#owners.clear();
    this.#hasUnansweredKey = false;
    invariant(this.#running === undefined, 'one cleanup pass runs at a time');
    this.#running = kind;
    const complete = yield* attempt(
      walk(sendLocal, selection, OFFERS, ({ frame }) => this.#cleanPage(frame)),
    );
    this.#running = undefined;
    return complete && this.stats.kept === before;
  }

  #keepUnanswered(keys: number): void {
    this.stats.kept += keys;
    if (keys > 0) this.#hasUnansweredKey = true;
  }

  /** Offers the keys of one page of the walk to their owners, with one batch for each owner. */
  *#cleanPage(frame: Uint8Array): Task {
    if (!this.#mayRun()) interrupt();
    const byOwner = new Map<Member, Uint8Array[]>();
    // Durable keys are dropped without an offer. Their masters consented to the end of the
    // migration only once the new owners had them.
    const durable: Uint8Array[] = [];
    for (const offer of requestsOf(frame)) {
      const key = keyOf(offer);
      const owner = this.#liveOwnerOf(key);
      if (this.#deps.view.isDurable(key)) durable.push(offer);
      else if (owner === undefined) this.#keepUnanswered(1);
      else if (byOwner.has(owner)) byOwner.get(owner)?.push(offer);
      else byOwner.set(owner, [offer]);
    }
    yield* this.#drop(durable);
    yield* all([...byOwner].map(([owner, offers]) => this.#offer(owner, offers)));
    if (this.#running === 'cleanup') yield* pause(this.#deps.timers, PAGE_PAUSE_MS);
  }

  #liveOwnerOf(key: Uint8Array): Member | undefined {
    const { view } = this.#deps;
    const partition = view.partitionOf(key);
    const known = this.#owners.get(partition);
    if (known !== undefined && view.isAlive(known.id)) return known;
    const [owner] = view.candidatesFor('write', key);
    if (owner === undefined || owner.id === view.self || !view.isAlive(owner.id)) return undefined;
    this.#owners.set(partition, owner);
    return owner;
  }

  /** Sends an owner the items that it lacks, and drops those that it has, or has evicted. */
  *#offer(owner: Member, offers: readonly Uint8Array[]): Task {
    const { client, timers } = this.#deps;
    const statuses = yield* execute(client.storeOf(owner.id).sendBatch, offerFrame(offers));
    const known = offers.filter(
      (_, n) => hasOffered(statuses[n] as number) || statuses[n] === OFFER.evicted,
    );
    const missing = offers.filter((_, n) => statuses[n] === OFFER.missing);
    this.#keepUnanswered(offers.length - missing.length - known.length);
    yield* this.#drop(known);
    while (missing.length > 0 && this.#mayRun()) {
      const group = missing.splice(0, HAND_OVER_KEYS);
      const isAccepted = yield* all(group.map((offer) => this.#sendItem(owner, keyOf(offer))));
      const accepted = group.filter((_, n) => isAccepted[n]);
      this.stats.handedOver += accepted.length;
      yield* this.#drop(accepted);
      yield* pause(timers, HAND_OVER_PAUSE_MS);
    }
  }

  /** Returns whether the owner has accepted the item. */
  *#sendItem(owner: Member, key: Uint8Array): Task<boolean> {
    const { view, client, sendLocal, clock } = this.#deps;
    const replica = yield* readReplica(sendLocal, peekRequest(key, true));
    if (replica?.version === undefined) return false;
    // The item goes to all live owners, because an owner does not replicate a merge that it
    // receives. The others would lack the item until the next repair.
    const owners = view.route(key).filter(({ id }) => id !== view.self && view.isAlive(id));
    const copy = { key, item: replica, source: sendLocal, nowMs: clock.nowMs() };
    const copyTo = (id: string): Task<boolean> => {
      const target = requestSenderOf(client.storeOf(id).sendBatch);
      return copyItem({ ...copy, target });
    };
    for (const { id } of owners) if (id !== owner.id) runTask(copyTo(id));
    if (yield* copyTo(owner.id)) return true;
    this.stats.kept++;
    return false;
  }

  *#drop(offers: readonly Uint8Array[]): Task {
    // This node may have become an owner again while it waited for the response.
    if (!this.#mayRun() || this.#running === 'hand-over') return;
    invariant(this.#running === 'cleanup', 'keys are dropped only during a cleanup pass');
    const statuses = yield* execute(this.#deps.sendLocalBatch, purgeFrame(offers));
    this.stats.dropped += statuses.filter((status) => status === STATUS.OK).length;
  }

  stop(): void {
    this.#stopped = true;
  }
}
