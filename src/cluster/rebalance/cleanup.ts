/**
 * Drops the keys that this node no longer owns once a migration is committed, like Cassandra's
 * `nodetool cleanup`. They waste memory, and would reappear with stale values if the node became
 * their owner again.
 *
 *   scan local keys ─▶ not owned ─▶ owner has this version or newer? ─▶ drop it
 *                                     └ no, and did not evict it ─▶ hand it over first
 *
 * A previous owner that was down during the migration may hold the only copy of a write, so a key
 * is dropped only after an owner has it. If no owner is reachable, the key is kept for the next
 * pass. Strategies with primaries accept only epoch-fenced writes, so there the key goes through
 * the replication stream and is dropped in a later pass.
 *
 * Cleanup starts after a delay, because other nodes may still use an older topology. A *hand-over
 * pass* drops nothing, and so starts at once. It runs before the node leaves.
 */

import { invariant } from '../../base/invariant.js';
import { routingSlotOf, slotMask } from '../../base/slot.js';
import {
  type KeyFilter,
  keyOfEntry,
  type Page,
  scanPages,
  selectEntries,
} from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_VERSION, OP_PURGE } from '../../protocol/wire.js';
import { ownedBy } from '../../topology/placement.js';
import type { Member } from '../../topology/topology.js';
import { frameFor, type SendBatch } from '../repair/batches.js';
import type { RepairClient } from '../repair/repairClient.js';
import { mapConcurrently } from '../repair/streaming.js';
import { compareVersions } from '../repair/versionComparison.js';
import type { NodeContext } from '../replication/nodeContext.js';
import {
  decodeReplicaResponse,
  isMerged,
  mergeRequest,
  peekRequest,
} from '../replication/replicaRequests.js';

export interface CleanupDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'sendLocal'> {
  readonly sendLocalBatch: SendBatch;
  readonly client: Pick<RepairClient, 'sendToPeer' | 'sendBatchToPeer'>;
  /** Appends a write to the replication stream of a member. */
  readonly replicate: (member: Member, change: Uint8Array) => void;
  readonly lane: { changeCount(): number };
  /** Delay after a topology change. Defaults to one minute. */
  readonly delayMs?: number | undefined;
}

const DEFAULT_DELAY_MS = 60_000;
const REPEAT_MS = 600_000;
const PAGE_KEYS = 4096;
/** The pause after a page limits a pass to about 400,000 keys a second. */
const PAGE_PAUSE_MS = 10;
/** Keys are handed over one by one, which is rare: at most this many at once, then a pause. */
const HAND_OVER_KEYS = 64;
const HAND_OVER_PAUSE_MS = 10;
/** Limited, because an owner may refuse a key for good, for example under a quota. */
const HAND_OVER_PASSES = 8;
const HAND_OVER_RETRY_MS = 1_000;
/** Longer, because an owner may be down for a long time, and each pass scans all keys. */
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
    if (this.#needsHandOver && nowMs >= this.#handOverState.dueMs) this.#runHandOver();
    else if (nowMs >= this.#dueMs) this.#runCleanup();
  }

  #runCleanup(): void {
    const { clock, log } = this.#deps;
    const before = this.stats.dropped;
    const changeCount = this.#deps.lane.changeCount();
    this.#dueMs = clock.monotonicMs() + REPEAT_MS;
    if (changeCount === this.#cleanCount) return;
    this.#runPass('cleanup', (complete) => {
      if (complete) this.#cleanCount = changeCount;
      // Repeat: a node with an older topology may have sent more keys in the meantime.
      this.#dueMs = clock.monotonicMs() + (complete ? REPEAT_MS : this.#delayMs);
      const items = this.stats.dropped - before;
      if (items > 0) log.info({ items, complete }, 'cleanup finished');
    });
  }

  #runHandOver(): void {
    const { clock, log } = this.#deps;
    const before = this.stats.kept;
    this.#runPass('hand-over', (complete) => {
      if (!this.#mayRun()) return;
      // Such a pass does not count: this node may have the only copy, and the owner may return.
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
    });
  }

  /** Whether the topology is unchanged, has no migration, and includes this node. */
  #mayRun(): boolean {
    const { topology, selfIndex } = this.#deps.view;
    const isStable = topology?.version === this.#version && topology.previous === undefined;
    return isStable && selfIndex >= 0 && !this.#stopped;
  }

  /** `complete`: every key was scanned, and an owner has each of those that are not owned. */
  #runPass(kind: 'cleanup' | 'hand-over', done: (complete: boolean) => void): void {
    const { timers, sendLocal } = this.#deps;
    const before = this.stats.kept;
    const isUnowned = this.#unownedFilter();
    if (isUnowned === undefined) {
      done(true);
      return;
    }
    this.#owners.clear();
    this.#hasUnansweredKey = false;
    invariant(this.#running === undefined, 'one cleanup pass runs at a time');
    this.#running = kind;
    scanPages({
      timers,
      send: sendLocal,
      pageKeys: PAGE_KEYS,
      shouldContinue: () => this.#mayRun(),
      onPage: (page, next) =>
        this.#cleanPage(page, selectEntries(page, isUnowned), () => next(PAGE_PAUSE_MS)),
      done: (complete) => {
        this.#running = undefined;
        done(complete && this.stats.kept === before);
      },
    });
  }

  /** Selects the keys that this node does not own; undefined if it owns every slot. */
  #unownedFilter(): KeyFilter | undefined {
    const { view } = this.#deps;
    if (view.topology?.partitioner === 'range')
      return (bytes, start, end) => !view.owns(bytes.subarray(start, end));
    const owned = view.placement && slotMask(ownedBy(view.placement, view.self));
    if (!owned?.includes(0)) return undefined;
    return (bytes, start, end) => owned[routingSlotOf(view.unsharded, bytes, start, end)] === 0;
  }

  #keepUnanswered(keys: number): void {
    this.stats.kept += keys;
    if (keys > 0) this.#hasUnansweredKey = true;
  }

  /** Asks the owners about the `unowned` entries, with one batch for each owner. */
  #cleanPage(page: Page, unowned: readonly number[], done: () => void): void {
    const byOwner = new Map<Member, number[]>();
    // Their masters have consented to the end of the migration, so the owners have these.
    const durable: number[] = [];
    for (const entry of this.#mayRun() ? unowned : []) {
      const key = keyOfEntry(page, entry);
      const owner = this.#liveOwnerOf(key);
      if (this.#deps.view.isDurable(key)) durable.push(entry);
      else if (owner === undefined) this.#keepUnanswered(1);
      else if (byOwner.has(owner)) byOwner.get(owner)?.push(entry);
      else byOwner.set(owner, [entry]);
    }
    const clean = ([owner, entries]: [Member, number[]], callback: (_: null) => void): void => {
      const send: SendBatch = (batch) => this.#deps.client.sendBatchToPeer(owner.id, batch);
      compareVersions(send, page, entries, false, ({ missing, known }) => {
        this.#keepUnanswered(entries.length - missing.length - known.length);
        this.#drop(page, known, () => this.#handOver(owner, page, missing, () => callback(null)));
      });
    };
    this.#drop(page, durable, () => mapConcurrently([...byOwner], clean, done));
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

  /** Sends the entries' items to their owner, and drops those that it has accepted. */
  #handOver(owner: Member, page: Page, entries: readonly number[], done: () => void): void {
    if (entries.length === 0 || !this.#mayRun()) {
      done();
      return;
    }
    const group = entries.slice(0, HAND_OVER_KEYS);
    const send = (entry: number, callback: (isAccepted: boolean) => void): void =>
      this.#sendItem(owner, keyOfEntry(page, entry), callback);
    const next = (): void => this.#handOver(owner, page, entries.slice(group.length), done);
    mapConcurrently(group, send, (isAccepted) => {
      const accepted = group.filter((_, n) => isAccepted[n]);
      this.stats.handedOver += accepted.length;
      this.#drop(page, accepted, () => this.#deps.timers.after(HAND_OVER_PAUSE_MS, next));
    });
  }

  #sendItem(owner: Member, key: Uint8Array, callback: (isAccepted: boolean) => void): void {
    const { view, client, replicate, sendLocal, clock } = this.#deps;
    const finish = (isAccepted: boolean): void => {
      if (!isAccepted) this.stats.kept += 1;
      callback(isAccepted);
    };
    sendLocal(peekRequest(key, true), (response) => {
      const replica = response && decodeReplicaResponse('', response);
      if (replica?.version === undefined) {
        callback(false);
        return;
      }
      const change = mergeRequest(key, replica, clock.nowMs());
      // An owner passes no merge on, and the others would otherwise wait for the next repair.
      const owners = view.route(key).filter(({ id }) => id !== view.self && view.isAlive(id));
      if (view.hasPrimaries) {
        if (!view.mayHaveDiverged) for (const member of owners) replicate(member, change);
        finish(false);
        return;
      }
      for (const { id } of owners) if (id !== owner.id) client.sendToPeer(id, change, () => {});
      client.sendToPeer(owner.id, change, (merged) => finish(isMerged(merged)));
    });
  }

  /** Drops the listed versions. A key that has been written since the scan stays. */
  #drop(page: Page, entries: readonly number[], done: () => void): void {
    // This node may have become an owner again while it waited for the response.
    if (entries.length === 0 || !this.#mayRun() || this.#running === 'hand-over') {
      done();
      return;
    }
    invariant(this.#running === 'cleanup', 'keys are dropped only during a cleanup pass');
    this.#deps.sendLocalBatch({
      frame: frameFor(page, entries, OP_PURGE, FLAG_VERSION),
      onResponse: (_, { status }) => {
        if (status === STATUS.OK) this.stats.dropped++;
      },
      done,
    });
  }

  stop(): void {
    this.#stopped = true;
  }
}
