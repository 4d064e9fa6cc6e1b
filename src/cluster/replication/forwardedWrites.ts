/**
 * When this node last forwarded a write to each routing slot and to each key, in memory shared by
 * all its threads. `coordinator/localReads.ts` and `coordinator/recentWrites.ts` compare that with
 * how far a copy is known to be.
 *
 *   0 the number of intervals that have ended i32
 *   64 for each peer's row, the last interval whose writes all its replicas have i32
 *   then for each slot, and in each key table for each hash, the interval of its last write i32
 *
 * Intervals count from 1, and are compared modulo 2^32. A very old one therefore looks like a
 * future one for a while, which only sends reads to the master. So does a collision of hashes.
 */
import { SLOTS } from '../../base/slot.js';

export const ROWS_MAX = 256;
/** Peers have separate tables, which the writes to the others do not fill while one has failed. */
const KEY_TABLES = 8;
const KEY_HASHES = 65_536;
const ENDED = 0;
const FIRST_ROW = 16;
const FIRST_SLOT = FIRST_ROW + ROWS_MAX;
const FIRST_KEY = FIRST_SLOT + SLOTS;

export const FORWARDED_WRITES_BYTES = 4 * (FIRST_KEY + KEY_TABLES * KEY_HASHES);

const keyWordOf = (row: number, hash: number): number =>
  FIRST_KEY + (row % KEY_TABLES) * KEY_HASHES + (hash % KEY_HASHES);

/** Whether one interval is later than another. */
export const isAfter = (interval: number, other: number): boolean => ((interval - other) | 0) > 0;

export class ForwardedWrites {
  readonly #words: Int32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at, FORWARDED_WRITES_BYTES / 4);
  }

  /**
   * Must be called after the peer has responded to a write, and before the client learns that.
   * Returns the current interval.
   */
  record(slot: number): number {
    const interval = (Atomics.load(this.#words, ENDED) + 1) | 0;
    this.#raise(FIRST_SLOT + slot, interval);
    return interval;
  }

  /** Like `record`. `keyHash` is the slot itself if the write may have changed any of its keys. */
  recordKey(row: number, slot: number, keyHash: number): number {
    const interval = this.record(slot);
    this.#raise(keyWordOf(row, keyHash), interval);
    return interval;
  }

  #raise(at: number, interval: number): void {
    const words = this.#words;
    // A word never decreases, so a plain read can at worst cause one exchange too many.
    for (let last = words[at] as number; isAfter(interval, last); ) {
      const found = Atomics.compareExchange(words, at, last, interval);
      last = found === last ? interval : found;
    }
  }

  /** Returns the interval that ends. Peers have executed all writes that were recorded in it. */
  endInterval(): number {
    return (Atomics.add(this.#words, ENDED, 1) + 1) | 0;
  }

  hasWriteAfter(slot: number, interval: number): boolean {
    return isAfter(Atomics.load(this.#words, FIRST_SLOT + slot), interval);
  }

  /** Whether the replicas of the peer with this row may lack a write that `recordKey` was given. */
  mayBeUnreplicated(row: number, slot: number, keyHash: number): boolean {
    const interval = this.replicatedInterval(row);
    const has = (hash: number): boolean =>
      isAfter(Atomics.load(this.#words, keyWordOf(row, hash)), interval);
    return this.hasWriteAfter(slot, interval) && (has(keyHash) || has(slot));
  }

  /** The last interval whose writes the peer with this row has delivered to all its replicas. */
  replicatedInterval(row: number): number {
    return Atomics.load(this.#words, FIRST_ROW + row);
  }

  raiseReplicatedInterval(row: number, interval: number): void {
    this.#raise(FIRST_ROW + row, interval);
  }
}
