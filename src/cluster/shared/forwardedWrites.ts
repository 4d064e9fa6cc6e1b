/**
 * When this node last forwarded a write to each routing slot and to each key, in memory shared by
 * all its threads. `localReads.ts` and `recentWrites.ts` compare that with
 * how far a copy is known to be.
 *
 *   0 the number of intervals that have ended i32 | 4 whether slots are recorded i32
 *   8 the interval of the last write to all slots i32 | 12 the start of the last check i32, ms
 *   64 for each peer's row, the last interval whose writes all its replicas have i32
 *   then for each slot, and for each cell of the key tables, the interval of its last write i32
 *
 * A key has two cells, as in a Bloom filter. Intervals count from 1, and are compared modulo 2^32.
 * A very old one therefore looks like a future one for a while, which only sends reads to the
 * master. So does a collision in both cells.
 */
import { SLOTS } from '../../base/slot.js';

export const ROWS_MAX = 256;
/** Peers have separate tables, which the writes to the others do not fill while one has failed. */
const KEY_TABLES = 8;
const CELL_BITS = 15;
const CELLS = 1 << CELL_BITS;
const ENDED = 0;
const HAS_SLOTS = 1;
const ALL_SLOTS = 2;
const CHECKED_MS = 3;
const FIRST_ROW = 16;
const FIRST_SLOT = FIRST_ROW + ROWS_MAX;
const FIRST_CELL = FIRST_SLOT + SLOTS;

export const FORWARDED_WRITES_BYTES = 4 * (FIRST_CELL + KEY_TABLES * CELLS);

/** Whether one interval is later than another. */
export const isAfter = (interval: number, other: number): boolean => ((interval - other) | 0) > 0;

const cellOf = (row: number, bits: number): number =>
  FIRST_CELL + (row % KEY_TABLES) * CELLS + (bits & (CELLS - 1));

export class ForwardedWrites {
  readonly #words: Int32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at, FORWARDED_WRITES_BYTES / 4);
  }

  /** Read it after the peer has responded to a write, and record that before the client learns. */
  get interval(): number {
    return (Atomics.load(this.#words, ENDED) + 1) | 0;
  }

  /** False until the first local read. Read `interval` first, which orders this read too. */
  get hasSlots(): boolean {
    return this.#words[HAS_SLOTS] === 1;
  }

  recordSlot(slot: number, interval: number): void {
    this.#raise(FIRST_SLOT + slot, interval);
  }

  /** Counts as a write to every slot, which peers have executed by now. */
  recordAllSlots(): void {
    this.#raise(ALL_SLOTS, this.interval);
  }

  /** For a write that the peer with this row has executed. `hash` has 30 bits. */
  recordKey(row: number, hash: number, interval: number): void {
    this.#raise(cellOf(row, hash), interval);
    this.#raise(cellOf(row, hash >> CELL_BITS), interval);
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

  /** Like `endInterval`, for a check of a caller of `hasWriteAfter`. `nowMs` is monotonic. */
  endIntervalOfSlots(nowMs: number): number {
    Atomics.store(this.#words, CHECKED_MS, nowMs);
    Atomics.store(this.#words, HAS_SLOTS, 1);
    return this.endInterval();
  }

  /** Whether any thread has started such a check in the last `ms`. Times wrap like intervals. */
  isCheckedWithin(ms: number, nowMs: number): boolean {
    return Math.abs((nowMs - Atomics.load(this.#words, CHECKED_MS)) | 0) < ms;
  }

  hasWriteAfter(slot: number, interval: number): boolean {
    const last = Atomics.load(this.#words, FIRST_SLOT + slot);
    // That load orders the plain one too.
    return isAfter(last, interval) || isAfter(this.#words[ALL_SLOTS] as number, interval);
  }

  /** Whether the replicas of the peer with this row may lack a write that `recordKey` was given. */
  mayBeUnreplicated(row: number, hash: number): boolean {
    const interval = this.replicatedInterval(row);
    const isRecent = (bits: number): boolean =>
      isAfter(Atomics.load(this.#words, cellOf(row, bits)), interval);
    return isRecent(hash) && isRecent(hash >> CELL_BITS);
  }

  /** The last interval whose writes the peer with this row has delivered to all its replicas. */
  replicatedInterval(row: number): number {
    return Atomics.load(this.#words, FIRST_ROW + row);
  }

  raiseReplicatedInterval(row: number, interval: number): void {
    this.#raise(FIRST_ROW + row, interval);
  }
}
