/**
 * Purges: where in a log the node let go of a key because others own it. That is no deletion, and
 * the key may come back under the version it had. So the version does not tell whether a record is
 * from before the purge or from after it, and its place has to: files have an order, and what
 * compaction copies comes behind all that was there when it looked. The version counts besides, for
 * of two threads that write a key at once the later one may come first in the log.
 *
 * Threads fill the table together, and only then ask it.
 *
 *   each purge   hash of the key u32, 0 = free | checksum of the key u32 | version u64 |
 *                file u32, as its place in the log | place in the file u32, in 8 bytes
 */
import { checksum } from '../format/checksum.js';
import type { RecordWalk } from '../format/record.js';
import { hashOf } from './survivors.js';

const WORDS = 6;
/** So many times more room than purges, that a search is short. */
const ROOM = 1.5;

/** Where a record lies: in which file of the log, counted from the oldest, and at which byte. */
export interface LogPlace {
  readonly file: number;
  readonly at: number;
}

/** The purges of a log; made from its buffer on each thread. */
export class Purges {
  readonly buffer: SharedArrayBuffer;
  readonly #words: Uint32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Uint32Array(buffer);
  }

  /** An empty table for so many. */
  static create(count: number): Purges {
    return new Purges(new SharedArrayBuffer((Math.ceil(count * ROOM) + 1) * WORDS * 4));
  }

  /** Notes the purge that `walk` is at in `bytes`, and that lies at a place of the log. */
  add(bytes: Uint8Array, walk: RecordWalk, { file, at }: LogPlace): void {
    const words = this.#words;
    const hash = nameOf(bytes, walk);
    let entry = this.#first(hash);
    while (Atomics.compareExchange(words, entry, 0, hash) !== 0) entry = this.#next(entry);
    const sum = sumOf(bytes, walk);
    words.set([sum, walk.versionLow(), walk.versionHigh(), file, at / 8], entry + 1);
  }

  /** Whether the record that `walk` is at, and that lies there, is from before such a purge. */
  hides(bytes: Uint8Array, walk: RecordWalk, place: LogPlace): boolean {
    const words = this.#words;
    const hash = nameOf(bytes, walk);
    for (let entry = this.#first(hash); words[entry] !== 0; entry = this.#next(entry)) {
      if (words[entry] !== hash || !this.#isAfter(entry, walk, place)) continue;
      if (words[entry + 1] === sumOf(bytes, walk)) return true;
    }
    return false;
  }

  #isAfter(entry: number, walk: RecordWalk, { file, at }: LogPlace): boolean {
    const [low = 0, high = 0, purgedIn = 0, purgedAt = 0] = this.#words.subarray(entry + 2);
    const [versionHigh, versionLow] = [walk.versionHigh(), walk.versionLow()];
    if (versionHigh > high || (versionHigh === high && versionLow > low)) return false;
    return purgedIn > file || (purgedIn === file && purgedAt > at / 8);
  }

  #first(hash: number): number {
    return (hash % (this.#words.length / WORDS)) * WORDS;
  }

  #next(entry: number): number {
    return (entry + WORDS) % this.#words.length;
  }
}

const nameOf = (bytes: Uint8Array, { keyAt, valueAt }: RecordWalk): number =>
  hashOf(bytes, keyAt, valueAt) >>> 0 || 1;

const sumOf = (bytes: Uint8Array, { keyAt, valueAt }: RecordWalk): number =>
  checksum(bytes.subarray(keyAt, valueAt));
