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
 * Cleanup starts after a delay, because other nodes may still use an older topology.
 */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import { slotMask, slotOf } from '../../base/slot.js';
import type { Timers } from '../../base/timers.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import {
  type KeyFilter,
  keyEndOf,
  type Page,
  type SendRequest,
  scanPages,
  selectEntries,
} from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_PEEK, FLAG_VERSION, OP_DELETE } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import { type Batch, frameFor, type SendBatch } from '../repair/batches.js';
import { mapConcurrently } from '../repair/streaming.js';
import { compareVersions } from '../repair/versionComparison.js';
import {
  decodeReplicaResponse,
  isMerged,
  mergeRequest,
  peekRequest,
} from '../replication/replicaRequests.js';

export interface CleanupDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Logger;
  /** Sends a request to the local store. */
  readonly requestLocal: SendRequest;
  /** Sends a request to a member. The callback runs once, asynchronously. */
  readonly request: (member: Member, frame: Uint8Array, callback: ResponseCallback) => void;
  readonly sendLocalBatch: SendBatch;
  readonly sendBatch: (member: Member, batch: Batch) => void;
  /** Appends a write to the replication stream of a member. */
  readonly replicate: (member: Member, change: Uint8Array) => void;
  /** Delay after a topology change. Defaults to one minute. */
  readonly delayMs?: number | undefined;
}

/** Cleanup counters since the node started. */
export interface CleanupStats {
  /** Items and tombstones dropped. */
  readonly dropped: number;
  /** Dropped items that first had to be sent to an owner. */
  readonly handedOver: number;
  /** Items kept because no owner confirmed that it has them. */
  readonly kept: number;
}

const DEFAULT_DELAY_MS = 60_000;
const REPEAT_MS = 600_000;
const PAGE_KEYS = 4096;
/** The pause after a page limits a pass to about 400,000 keys a second. */
const PAGE_PAUSE_MS = 10;
/** Keys are handed over one by one, which is rare: at most this many at once, then a pause. */
const HAND_OVER_KEYS = 64;
const HAND_OVER_PAUSE_MS = 10;

function keyOf({ body }: Page, entry: number): Uint8Array {
  return body.subarray(entry, keyEndOf(body, entry));
}

/** Schedules and runs the cleanup passes of one node. */
export class Cleanup {
  readonly #deps: CleanupDeps;
  readonly #delayMs: number;
  #stats = { dropped: 0, handedOver: 0, kept: 0 };
  /** The topology version of the current or next pass. */
  #version = -1;
  #dueMs = 0;
  /** The owner to ask for each partition, in the current pass. */
  readonly #owners = new Map<number, Member>();
  #running = false;
  #stopped = false;

  constructor(deps: CleanupDeps) {
    this.#deps = deps;
    this.#delayMs = deps.delayMs ?? DEFAULT_DELAY_MS;
  }

  get stats(): CleanupStats {
    return this.#stats;
  }

  /** Starts a pass if one is due. */
  tick(nowMs: number): void {
    const { topology } = this.#deps.view;
    if (this.#running || this.#stopped || topology === undefined) return;
    if (topology.version !== this.#version) {
      this.#version = topology.version;
      this.#dueMs = nowMs + this.#delayMs;
    }
    if (nowMs < this.#dueMs || !this.#mayRun()) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#runPass();
  }

  /** Whether the topology is unchanged, has no migration, and includes this node. */
  #mayRun(): boolean {
    const { topology, selfIndex } = this.#deps.view;
    const isStable = topology?.version === this.#version && topology.previous === undefined;
    return isStable && selfIndex >= 0 && !this.#stopped;
  }

  #runPass(): void {
    const { timers, requestLocal, clock, log } = this.#deps;
    const before = this.#stats;
    const isUnowned = this.#unownedFilter();
    if (isUnowned === undefined) return;
    this.#owners.clear();
    this.#running = true;
    scanPages({
      timers,
      send: requestLocal,
      cursor: 0n,
      pageKeys: PAGE_KEYS,
      shouldContinue: () => this.#mayRun(),
      onPage: (page, next) =>
        this.#cleanPage(page, selectEntries(page, isUnowned), () => next(PAGE_PAUSE_MS)),
      done: (complete) => {
        this.#running = false;
        const { dropped, kept } = this.#stats;
        const needsRetry = !complete || kept > before.kept;
        // Always repeat: a node with an older topology may have sent more keys in the meantime.
        this.#dueMs = clock.monotonicMs() + (needsRetry ? this.#delayMs : REPEAT_MS);
        const count = dropped - before.dropped;
        if (count > 0) log.info({ items: count, complete: !needsRetry }, 'cleanup finished');
      },
    });
  }

  /** Selects the keys that this node does not own; undefined if it owns every slot. */
  #unownedFilter(): KeyFilter | undefined {
    const { view } = this.#deps;
    if (view.topology?.partitioner === 'range')
      return (bytes, start, end) => !view.owns(bytes.subarray(start, end));
    const owned = slotMask((slot) =>
      view.groupsOfSlot(slot).some((group) => group.some(({ id }) => id === view.self)),
    );
    if (!owned.includes(0)) return undefined;
    return (bytes, start, end) => owned[slotOf(bytes, start, end)] === 0;
  }

  #count(name: keyof CleanupStats, keys: number): void {
    this.#stats = { ...this.#stats, [name]: this.#stats[name] + keys };
  }

  /** Asks the owners about the `unowned` entries, with one batch for each owner. */
  #cleanPage(page: Page, unowned: readonly number[], done: () => void): void {
    const byOwner = new Map<Member, number[]>();
    for (const entry of this.#mayRun() ? unowned : []) {
      const owner = this.#liveOwnerOf(keyOf(page, entry));
      if (owner === undefined) this.#count('kept', 1);
      else if (byOwner.has(owner)) byOwner.get(owner)?.push(entry);
      else byOwner.set(owner, [entry]);
    }
    const clean = ([owner, entries]: [Member, number[]], callback: (_: null) => void): void => {
      const send: SendBatch = (batch) => this.#deps.sendBatch(owner, batch);
      compareVersions(send, page, entries, false, ({ missing, known }) => {
        this.#count('kept', entries.length - missing.length - known.length);
        this.#drop(page, known, () => this.#handOver(owner, page, missing, () => callback(null)));
      });
    };
    mapConcurrently([...byOwner], clean, done);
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
      this.#sendItem(owner, keyOf(page, entry), callback);
    const next = (): void => this.#handOver(owner, page, entries.slice(group.length), done);
    mapConcurrently(group, send, (isAccepted) => {
      const accepted = group.filter((_, n) => isAccepted[n]);
      this.#drop(page, accepted, (dropped) => {
        this.#count('handedOver', dropped);
        this.#deps.timers.after(HAND_OVER_PAUSE_MS, next);
      });
    });
  }

  #sendItem(owner: Member, key: Uint8Array, callback: (isAccepted: boolean) => void): void {
    const { view, request, replicate, requestLocal, clock } = this.#deps;
    const finish = (isAccepted: boolean): void => {
      if (!isAccepted) this.#count('kept', 1);
      callback(isAccepted);
    };
    requestLocal(peekRequest(key, true), (response) => {
      const replica = response && decodeReplicaResponse('', response);
      if (replica?.version === undefined) {
        callback(false);
        return;
      }
      const change = mergeRequest(key, replica, clock.nowMs());
      if (view.hasPrimaries) {
        if (!view.isDemoted) replicate(owner, change);
        finish(false);
      } else request(owner, change, (merged) => finish(isMerged(merged)));
    });
  }

  /** Drops the listed versions. A key that has been written since the scan stays. */
  #drop(page: Page, entries: readonly number[], done: (dropped: number) => void): void {
    // This node may have become an owner again while it waited for the response.
    if (entries.length === 0 || !this.#mayRun()) {
      done(0);
      return;
    }
    let dropped = 0;
    this.#deps.sendLocalBatch({
      frame: frameFor(page, entries, OP_DELETE, FLAG_PEEK | FLAG_VERSION),
      onResponse: (_, { status }) => {
        if (status === STATUS.OK) dropped++;
      },
      done: () => {
        this.#count('dropped', dropped);
        done(dropped);
      },
    });
  }

  stop(): void {
    this.#stopped = true;
  }
}
