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
  entriesOf,
  type Page,
  type SendRequest,
  scanPages,
  type VersionedKey,
} from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { mapConcurrently, needsVersion } from '../repair/streaming.js';
import {
  decodeReplicaResponse,
  dropRequest,
  isMerged,
  mergeRequest,
  peekRequest,
} from '../replication/replicaRequests.js';
import type { Member } from '../topology/topology.js';
import type { ClusterView } from '../topology/view.js';

export interface CleanupDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Logger;
  /** Sends a request to the local store. */
  readonly requestLocal: SendRequest;
  /** Sends a request to a member. The callback runs once, asynchronously. */
  readonly request: (member: Member, frame: Uint8Array, callback: ResponseCallback) => void;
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
const PAGE_KEYS = 256;
/** These pauses limit a pass to about 25,000 keys scanned, or a few thousand dropped, a second. */
const SCAN_PAUSE_MS = 10;
const DROP_PAUSE_MS = 50;

type KeyOutcome = 'dropped' | 'handedOver' | 'kept' | 'skipped';

/** Schedules and runs the cleanup passes of one node. */
export class Cleanup {
  readonly #deps: CleanupDeps;
  readonly #delayMs: number;
  #stats = { dropped: 0, handedOver: 0, kept: 0 };
  /** The topology version of the current or next pass. */
  #version = -1;
  #dueMs = 0;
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
    const isOwned = this.#ownership();
    if (isOwned === undefined) return;
    this.#running = true;
    scanPages({
      timers,
      send: requestLocal,
      cursor: 0n,
      pageKeys: PAGE_KEYS,
      shouldContinue: () => this.#mayRun(),
      onPage: (page, next) => this.#cleanPage(page, isOwned, next),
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

  /** A predicate for the keys that this node owns; undefined if it owns every slot. */
  #ownership(): ((key: Uint8Array) => boolean) | undefined {
    const { view } = this.#deps;
    if (view.topology?.partitioner === 'range') return (key) => view.owns(key);
    const owned = slotMask((slot) =>
      view.groupsOfSlot(slot).some((group) => group.some(({ id }) => id === view.self)),
    );
    return owned.includes(0) ? (key) => owned[slotOf(key)] === 1 : undefined;
  }

  #cleanPage(
    page: Page,
    isOwned: (key: Uint8Array) => boolean,
    next: (pauseMs: number) => void,
  ): void {
    const unowned = entriesOf(page).filter(({ key }) => !isOwned(key));
    const cleanOne = (item: VersionedKey, callback: (outcome: KeyOutcome) => void): void => {
      if (this.#mayRun()) this.#cleanKey(item, callback);
      else callback('skipped');
    };
    mapConcurrently(unowned, cleanOne, (outcomes) => {
      const count = (...kinds: KeyOutcome[]): number =>
        outcomes.filter((item) => kinds.includes(item)).length;
      const { dropped, handedOver, kept } = this.#stats;
      this.#stats = {
        dropped: dropped + count('dropped', 'handedOver'),
        handedOver: handedOver + count('handedOver'),
        kept: kept + count('kept'),
      };
      next(unowned.length > 0 ? DROP_PAUSE_MS : SCAN_PAUSE_MS);
    });
  }

  #cleanKey({ key, version }: VersionedKey, callback: (outcome: KeyOutcome) => void): void {
    const { view, request } = this.#deps;
    const [owner] = view.candidatesFor('write', key);
    if (owner === undefined || owner.id === view.self || !view.isAlive(owner.id)) callback('kept');
    else {
      request(owner, peekRequest(key, false), (response) => {
        const replica = response && decodeReplicaResponse('', response);
        if (replica === undefined) callback('kept');
        else if (needsVersion(replica, version, false))
          this.#handOver(owner, { key, version }, callback);
        else this.#drop({ key, version }, 'dropped', callback);
      });
    }
  }

  #handOver(owner: Member, listed: VersionedKey, callback: (outcome: KeyOutcome) => void): void {
    const { view, request, replicate, requestLocal, clock } = this.#deps;
    requestLocal(peekRequest(listed.key, true), (response) => {
      const replica = response && decodeReplicaResponse('', response);
      if (replica?.version === undefined) {
        callback('skipped');
        return;
      }
      const { version } = replica;
      const change = mergeRequest(listed.key, replica, clock.nowMs());
      if (view.hasPrimaries) {
        if (!view.isDemoted) replicate(owner, change);
        callback('kept');
        return;
      }
      request(owner, change, (merged) => {
        if (isMerged(merged)) this.#drop({ key: listed.key, version }, 'handedOver', callback);
        else callback('kept');
      });
    });
  }

  #drop(
    { key, version }: VersionedKey,
    outcome: KeyOutcome,
    callback: (outcome: KeyOutcome) => void,
  ): void {
    // This node may have become an owner again while it waited for the response.
    if (!this.#mayRun()) {
      callback('skipped');
      return;
    }
    this.#deps.requestLocal(dropRequest(key, version), (result) => {
      callback(result?.status === STATUS.OK ? outcome : 'skipped');
    });
  }

  stop(): void {
    this.#stopped = true;
  }
}
