/**
 * How each feed is shared between its own thread, which sends its writes to the peers
 * (`directStream.ts`), and the main thread, which sends the rest (`fanOut.ts`).
 *
 *   0 is open i32 | 4 reads all i32 | 64 a cache line for each feed
 *   feed   0 confirmed u64 | 8 left i32 | 12 taken i32 | 16 sent i32
 *
 * Positions are those of the feed, modulo 2^32. `confirmed` has a topology version above its
 * position, and is 0 once the main thread has read it, so that no position outlasts a wrap-around.
 */
import type { Wakeups } from './wakeups.js';

const LINE_BYTES = 64;
const LINE_WORDS = LINE_BYTES / 4;
const LEFT = 2;
const TAKEN = 3;
const SENT = 4;

export const feedSharesBytes = (feeds: number): number => (1 + feeds) * LINE_BYTES;

/** Whether `position` has reached `target`. Positions wrap, and no feed holds 2^31 bytes. */
export const hasReached = (position: number, target: number): boolean =>
  ((position - target) | 0) >= 0;

export class FeedShares {
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  readonly #wakeups: Wakeups;

  constructor(buffer: SharedArrayBuffer, at: number, wakeups: Wakeups) {
    this.#wakeups = wakeups;
    this.#words = new Int32Array(buffer, at);
    this.#longs = new BigUint64Array(buffer, at);
  }

  /** Whether the main thread reads the feeds. Otherwise their tails for peers mean nothing. */
  get isOpen(): boolean {
    return Atomics.load(this.#words, 0) !== 0;
  }

  set isOpen(isOpen: boolean) {
    Atomics.store(this.#words, 0, Number(isOpen));
  }

  /** Whether it needs confirmed writes too, and soon, as it does for remote clusters. */
  get readsAll(): boolean {
    return Atomics.load(this.#words, 1) !== 0;
  }

  set readsAll(readsAll: boolean) {
    Atomics.store(this.#words, 1, Number(readsAll));
  }

  /** All owners have applied the records from `takenOf` to `position`, routed by that version. */
  confirm(feedIndex: number, position: number, topologyVersion: number): void {
    const word = (BigInt(topologyVersion) << 32n) | BigInt(position);
    Atomics.store(this.#longs, ((1 + feedIndex) * LINE_BYTES) / 8, word);
  }

  /** The position of the latest `confirm` since the last call, if it has this version. */
  takeConfirmed(feedIndex: number, topologyVersion: number): number | undefined {
    const word = Atomics.exchange(this.#longs, ((1 + feedIndex) * LINE_BYTES) / 8, 0n);
    if (word === 0n || Number(word >> 32n) !== topologyVersion) return undefined;
    return Number(BigInt.asUintN(32, word));
  }

  /** The feed's thread will confirm nothing more up to `position`. */
  leave(feedIndex: number, position: number): void {
    Atomics.store(this.#words, (1 + feedIndex) * LINE_WORDS + LEFT, position);
  }

  leftOf(feedIndex: number): number {
    return Atomics.load(this.#words, (1 + feedIndex) * LINE_WORDS + LEFT) >>> 0;
  }

  /** The main thread has sent, queued or skipped the records up to `position`. */
  take(feedIndex: number, position: number): void {
    Atomics.store(this.#words, (1 + feedIndex) * LINE_WORDS + TAKEN, position);
  }

  takenOf(feedIndex: number): number {
    return Atomics.load(this.#words, (1 + feedIndex) * LINE_WORDS + TAKEN) >>> 0;
  }

  /** The records up to `position` have left the process, for every owner that keeps up. */
  markSent(feedIndex: number, position: number): void {
    if (this.sentOf(feedIndex) === position) return;
    Atomics.store(this.#words, (1 + feedIndex) * LINE_WORDS + SENT, position);
    this.#wakeups.notifyAck();
  }

  sentOf(feedIndex: number): number {
    return Atomics.load(this.#words, (1 + feedIndex) * LINE_WORDS + SENT) >>> 0;
  }
}
