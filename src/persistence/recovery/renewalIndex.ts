/**
 * The newest renewal of each put in a log (`assembly/memory/renewal.ts`). Recovery loads such a put
 * with the renewal's version and expiry. So a value is stored once however often it was renewed,
 * and the expiry of the put itself never counts. A renewal whose put is missing restores nothing.
 *
 * The index is a chained hash table. Its entries are dense, so that only those in use take memory.
 * Loaders fill it concurrently in a separate pass, before any lookup.
 *
 *   index   entries in use u32 | the first entry of each chain, u32 each | entries
 *   entry   next entry u32, 0 = none | two hashes of the key, u32 each | base version u64
 *           version u64 | expiry u64 | digest u32
 */
import { u32At } from '../../protocol/bytes.js';
import { RENEWAL_BASE_AT, RENEWAL_DIGEST_AT, type RecordCursor } from '../format/record.js';
import { hashKey, SECOND_MULTIPLIER } from './keyFilter.js';

const ENTRY_WORDS = 10;
const HASHES = 1;
const BASE = 3;
const VERSION = 5;
const EXPIRY = 7;
const DIGEST = 9;
/** In place of a chain's first entry, while a loader changes that chain. */
const LOCKED = 0xffff_ffff;
const TWO_32 = 2 ** 32;

export interface Renewal {
  readonly versionLow: number;
  readonly versionHigh: number;
  /** Unix milliseconds, 0 for never. */
  readonly expiryMs: number;
  /** The version of the put. */
  readonly base: bigint;
  readonly digest: number;
}

/** Each thread constructs its own view over the shared buffer. */
export class RenewalIndex {
  readonly buffer: SharedArrayBuffer;
  readonly #words: Uint32Array<SharedArrayBuffer>;
  readonly #capacity: number;
  /** The hashes and the base version that are being looked for. */
  readonly #name = new Uint32Array(VERSION - HASHES);

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Uint32Array(buffer);
    this.#capacity = (this.#words.length - 1) / (1 + ENTRY_WORDS);
  }

  /** Allocates an empty index for the renewals of `capacity` puts. */
  static create(capacity: number): RenewalIndex {
    return new RenewalIndex(new SharedArrayBuffer(4 * (1 + capacity * (1 + ENTRY_WORDS))));
  }

  /** Whether a renewal was left out, so that a larger index must be built. */
  get hasOverflowed(): boolean {
    return Atomics.load(this.#words, 0) > this.#capacity;
  }

  /** Adds the cursor's current record, which must be a renewal. */
  add(bytes: Uint8Array, cursor: RecordCursor): void {
    const words = this.#words;
    const baseAt = cursor.valueAt + RENEWAL_BASE_AT;
    const chain = this.#chainOf(bytes, cursor, u32At(bytes, baseAt), u32At(bytes, baseAt + 4));
    let first = LOCKED;
    while (first === LOCKED) first = Atomics.exchange(words, chain, LOCKED);
    let entry = this.#search(first);
    if (entry === 0 && !this.hasOverflowed) {
      const number = Atomics.add(words, 0, 1);
      if (number < this.#capacity) {
        entry = 1 + this.#capacity + number * ENTRY_WORDS;
        words[entry] = first;
        words.set(this.#name, entry + HASHES);
        first = entry;
      }
    }
    if (entry !== 0 && this.#isNewer(cursor, entry)) {
      words[entry + VERSION] = cursor.versionLow();
      words[entry + VERSION + 1] = cursor.versionHigh();
      words[entry + EXPIRY] = cursor.expiryMs % TWO_32;
      words[entry + EXPIRY + 1] = cursor.expiryMs / TWO_32;
      words[entry + DIGEST] = u32At(bytes, cursor.valueAt + RENEWAL_DIGEST_AT);
    }
    Atomics.store(words, chain, first);
  }

  /** The newest renewal of the cursor's current record, which must be a put. */
  find(bytes: Uint8Array, cursor: RecordCursor): Renewal | undefined {
    const chain = this.#chainOf(bytes, cursor, cursor.versionLow(), cursor.versionHigh());
    const entry = this.#search(this.#word(chain));
    if (entry === 0) return undefined;
    return {
      versionLow: this.#word(entry + VERSION),
      versionHigh: this.#word(entry + VERSION + 1),
      expiryMs: this.#expiryMs(entry),
      base: cursor.version(),
      digest: this.#word(entry + DIGEST),
    };
  }

  /** Also sets the name for `#search`. */
  #chainOf(bytes: Uint8Array, cursor: RecordCursor, baseLow: number, baseHigh: number): number {
    const name = this.#name;
    const hash = hashKey(bytes, cursor.keyAt, cursor.valueAt);
    name[0] = hash;
    name[1] = hashKey(bytes, cursor.keyAt, cursor.valueAt, SECOND_MULTIPLIER);
    name[BASE - HASHES] = baseLow;
    name[BASE - HASHES + 1] = baseHigh;
    // The versions of a key may differ only in a few high bits of their low half.
    const mixed = Math.imul(hash ^ baseLow ^ (baseLow >>> 16) ^ baseHigh, SECOND_MULTIPLIER);
    return 1 + Math.floor(((mixed >>> 0) / TWO_32) * this.#capacity);
  }

  #search(first: number): number {
    for (let entry = first; entry !== 0; entry = this.#word(entry)) {
      let n = 0;
      while (n < this.#name.length && this.#word(entry + HASHES + n) === this.#name[n]) n++;
      if (n === this.#name.length) return entry;
    }
    return 0;
  }

  /** As in a merge, the later expiry wins a tie. */
  #isNewer(cursor: RecordCursor, entry: number): boolean {
    const order =
      cursor.versionHigh() - this.#word(entry + VERSION + 1) ||
      cursor.versionLow() - this.#word(entry + VERSION);
    if (order !== 0) return order > 0;
    const never = Number.POSITIVE_INFINITY;
    return (cursor.expiryMs || never) > (this.#expiryMs(entry) || never);
  }

  #expiryMs(entry: number): number {
    return this.#word(entry + EXPIRY) + this.#word(entry + EXPIRY + 1) * TWO_32;
  }

  #word(index: number): number {
    return this.#words[index] ?? 0;
  }
}
