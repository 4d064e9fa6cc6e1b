/**
 * In-memory hints for hinted handoff. Only the newest write per key is stored, because replicas
 * merge by version and older writes would have no effect. The buffer is bounded by size and age; a
 * node whose hints were evicted is flagged as needing repair. A hint never counts towards a
 * consistency level. An optional journal (`hintFile.ts`) persists the hints.
 */

import { invariant } from '../../../base/invariant.js';
import { entryBytesOf, type Hint } from './hintEntry.js';

export interface HintLimits {
  readonly bytes: number;
  readonly ageMs: number;
  /** The limit on the memory that the hints take, which for small ones is far above their size. */
  readonly memoryBytes?: number | undefined;
}

/** Memory per hint beyond its entry: its objects, its typed array and its place in the map. */
const HINT_OVERHEAD_BYTES = 512;

export interface StoredHint extends Hint {
  /** When the hint was stored, on the monotonic clock. */
  readonly sinceMs: number;
}

/** Receives every addition and removal in order to persist it. */
export interface HintJournal {
  add(id: string, hint: Hint, sinceMs: number): void;
  remove(id: string, hint: Hint): void;
}

/** The hints for one node by key, oldest first. */
class HintQueue extends Map<string, StoredHint> {
  /** The size of their records. */
  bytes = 0;
  #iterator = this.values();
  #oldest: StoredHint | undefined;
  #sets = 0;

  /** An idle Map iterator retains every table the map has had since, so renew it regularly. */
  override set(key: string, hint: StoredHint): this {
    if (++this.#sets > this.size) {
      this.#sets = 0;
      this.#iterator = this.values();
      this.#oldest = undefined;
    }
    return super.set(key, hint);
  }

  /**
   * Uses a persistent iterator. A fresh one would have to skip all deleted entries each time, and
   * there can be as many of those as live ones.
   */
  get oldest(): StoredHint | undefined {
    while (this.#oldest === undefined || this.get(this.#oldest.key) !== this.#oldest) {
      const { done, value } = this.#iterator.next();
      this.#oldest = value;
      if (done !== true) continue;
      this.#iterator = this.values();
      return undefined;
    }
    return this.#oldest;
  }
}

/** The hints that this node holds for all its peers. */
export class HintBuffer {
  readonly #limits: HintLimits;
  /** By target node id. */
  readonly #queues = new Map<string, HintQueue>();
  readonly #needsRepair = new Set<string>();
  #bytes = 0;
  #entryBytes = 0;
  #count = 0;
  readonly #journal: HintJournal | undefined;

  constructor(limits: HintLimits, journal?: HintJournal | undefined) {
    this.#limits = limits;
    this.#journal = journal;
  }

  /** All hints with their target node ids. */
  *all(): Iterable<readonly [id: string, kept: StoredHint]> {
    for (const [id, queue] of this.#queues) for (const stored of queue.values()) yield [id, stored];
  }

  /** Adds a hint from the previous run without journaling it. Call in order of age. */
  restore(id: string, stored: StoredHint, nowMs: number): void {
    this.#put(id, stored, nowMs);
  }

  /** Records that an unknown set of hints for a node was lost. */
  markNeedsRepair(id: string): void {
    this.#needsRepair.add(id);
  }

  /** Total size of the stored records. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Total size of the hints as journal entries. */
  get entryBytes(): number {
    return this.#entryBytes;
  }

  countFor(id: string): number {
    return this.#queues.get(id)?.size ?? 0;
  }

  /** Whether a node has a hint with a version below `minFutureVersion`. */
  hasBelow(id: string, minFutureVersion: bigint): boolean {
    for (const { version } of this.#queues.get(id)?.values() ?? [])
      if (version < minFutureVersion) return true;
    return false;
  }

  bytesFor(id: string): number {
    return this.#queues.get(id)?.bytes ?? 0;
  }

  /** Age of a node's oldest hint in milliseconds; 0 if it has none. */
  ageMs(id: string, nowMs: number): number {
    const oldest = this.#queues.get(id)?.oldest;
    return oldest === undefined ? 0 : Math.max(0, nowMs - oldest.sinceMs);
  }

  /** Whether hints for a node were lost, so that it must run a repair when it returns. */
  needsRepair(id: string): boolean {
    return this.#needsRepair.has(id);
  }

  /** Called once the node has been asked to run a repair. */
  clearNeedsRepair(id: string): void {
    this.#needsRepair.delete(id);
  }

  /** Stores a hint unless the same or a newer version of its key is already stored. */
  add(id: string, hint: Hint, nowMs: number): void {
    // A spread would give each hint a hidden class of its own.
    const { key, version, record } = hint;
    if (!this.#put(id, { key, version, record, sinceMs: nowMs }, nowMs)) return;
    this.#journal?.add(id, hint, nowMs);
  }

  #put(id: string, hint: StoredHint, nowMs: number): boolean {
    const queue = this.#queues.get(id) ?? new HintQueue();
    this.#queues.set(id, queue);
    const existing = queue.get(hint.key);
    if (existing !== undefined && existing.version >= hint.version) return false;
    if (existing !== undefined) this.#remove(id, existing);
    queue.set(hint.key, hint);
    queue.bytes += hint.record.length;
    this.#count++;
    this.#bytes += hint.record.length;
    this.#entryBytes += entryBytesOf(id, hint);
    this.#evict(nowMs);
    return queue.get(hint.key) === hint;
  }

  /** Removes a hint, and journals that. */
  #discard(id: string, hint: StoredHint): void {
    this.#journal?.remove(id, hint);
    this.#remove(id, hint);
  }

  #remove(id: string, existing: StoredHint): void {
    const queue = this.#queues.get(id) as HintQueue;
    queue.delete(existing.key);
    queue.bytes -= existing.record.length;
    this.#count--;
    this.#bytes -= existing.record.length;
    this.#entryBytes -= entryBytesOf(id, existing);
    invariant(this.#count > 0 || this.#bytes === 0, 'an empty hint buffer counts no bytes');
  }

  /** Evicts the oldest hints until the size and age limits are met. */
  #evict(nowMs: number): void {
    const { ageMs, bytes, memoryBytes = Number.POSITIVE_INFINITY } = this.#limits;
    for (;;) {
      const first = this.#findOldest();
      if (first === undefined) return;
      const { id, oldest } = first;
      const fits = this.#entryBytes + this.#count * HINT_OVERHEAD_BYTES <= memoryBytes;
      if (fits && this.#bytes <= bytes && nowMs - oldest.sinceMs < ageMs) return;
      this.#discard(id, oldest);
      this.#needsRepair.add(id);
    }
  }

  /** The oldest hint over all nodes. */
  #findOldest(): { id: string; oldest: StoredHint } | undefined {
    let first: { id: string; oldest: StoredHint } | undefined;
    for (const [id, { oldest }] of this.#queues) {
      if (oldest === undefined || (first && first.oldest.sinceMs <= oldest.sinceMs)) continue;
      first = { id, oldest };
    }
    return first;
  }

  /**
   * Returns a node's oldest hints with versions below `minFutureVersion`: up to `maxBytes`, but at
   * least one if any qualifies.
   */
  nextBatch(id: string, maxBytes: number, nowMs: number, minFutureVersion: bigint): Hint[] {
    this.#evict(nowMs);
    const batch: Hint[] = [];
    let bytes = 0;
    for (const hint of this.#queues.get(id)?.values() ?? []) {
      if (hint.version >= minFutureVersion) continue;
      bytes += hint.record.length;
      if (batch.length > 0 && bytes > maxBytes) break;
      batch.push(hint);
    }
    return batch;
  }

  /** Removes hints that a node has applied. A newer hint for the same key stays. */
  markDelivered(id: string, hints: readonly Hint[]): void {
    const queue = this.#queues.get(id);
    if (queue === undefined) return;
    for (const { key, version } of hints) {
      const existing = queue.get(key);
      if (existing?.version === version) this.#discard(id, existing);
    }
    if (queue.size === 0) this.#queues.delete(id);
  }

  /** Removes all hints for a node, and its repair flag. */
  discardFor(id: string): void {
    for (const hint of this.#queues.get(id)?.values() ?? []) this.#discard(id, hint);
    this.#queues.delete(id);
    this.#needsRepair.delete(id);
  }
}
