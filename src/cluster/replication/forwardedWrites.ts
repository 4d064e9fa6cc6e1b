/**
 * When this node last forwarded a write to each routing slot, in memory shared by all its threads.
 * `coordinator/localReads.ts` compares that with how far a copy is known to be.
 *
 *   0 the current interval i32 | 4 whether one has ended i32
 *   64 for each slot, the interval of its last write i32
 *
 * Intervals are compared modulo 2^32. A very old one therefore looks like a future one for a
 * while, which only sends reads to the master.
 */
import { SLOTS } from '../../base/slot.js';

const INTERVAL = 0;
const HAS_ENDED = 1;
const FIRST_SLOT = 16;

export const FORWARDED_WRITES_BYTES = 4 * (FIRST_SLOT + SLOTS);

export class ForwardedWrites {
  readonly #words: Int32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer, at: number) {
    this.#words = new Int32Array(buffer, at, FORWARDED_WRITES_BYTES / 4);
  }

  /** False until the first local read. Until then, `record` would change nothing. */
  get isInUse(): boolean {
    return Atomics.load(this.#words, HAS_ENDED) === 1;
  }

  /** Must be called after the peer has responded to a write, and before the client learns that. */
  record(slot: number): void {
    const words = this.#words;
    const interval = Atomics.load(words, INTERVAL);
    for (let last = Atomics.load(words, FIRST_SLOT + slot); ((interval - last) | 0) > 0; ) {
      const found = Atomics.compareExchange(words, FIRST_SLOT + slot, last, interval);
      last = found === last ? interval : found;
    }
  }

  /** Returns the interval that ends. Peers have executed all writes that were recorded in it. */
  endInterval(): number {
    Atomics.store(this.#words, HAS_ENDED, 1);
    return Atomics.add(this.#words, INTERVAL, 1);
  }

  hasWriteAfter(slot: number, interval: number): boolean {
    return ((Atomics.load(this.#words, FIRST_SLOT + slot) - interval) | 0) > 0;
  }
}
