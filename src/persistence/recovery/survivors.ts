/**
 * Keys that are worth more than the age of their values says: those that compaction found in memory
 * although more than the memory holds had been written since. The policy lets what nobody uses go
 * before that, so they were in use. When a log holds more than memory does, recovery loads them
 * beside what is newest.
 *
 * Only hashes are kept, two bits for each key, so a few other keys are taken for survivors. That
 * costs room and nothing else, because it is true of all records of such a key: if only the old
 * ones were loaded, a value would come back that was overwritten or deleted.
 */

/** With two bits set of so many for each key, one of seventy others is taken for a survivor. */
const BITS_PER_KEY = 16;
const BITS_MIN = 1 << 10;
const BITS_MAX = 2 ** 30;
const FNV_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/** A set of keys that threads fill and ask together. */
export class Survivors {
  readonly buffer: SharedArrayBuffer;
  /** The share of the keys that are kept, as the lowest hash that is not; then the bits. */
  readonly #words: Uint32Array<SharedArrayBuffer>;
  readonly #mask: number;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Uint32Array(buffer);
    this.#mask = (buffer.byteLength - 4) * 8 - 1;
  }

  /** An empty set that keeps a share, from 0 to 1, of the `keys` that it is told of. */
  static create(keys: number, share: number): Survivors {
    let bits = BITS_MIN;
    while (bits < keys * share * BITS_PER_KEY && bits < BITS_MAX) bits *= 2;
    const survivors = new Survivors(new SharedArrayBuffer(4 + bits / 8));
    survivors.#words[0] = Math.floor(share * 0xffff_ffff);
    return survivors;
  }

  /** Adds the key that lies in `bytes` from `at` to `end`, if it belongs to the share. */
  add(bytes: Uint8Array, at: number, end: number): void {
    const hash = hashOf(bytes, at, end);
    if (!this.#keeps(hash)) return;
    this.#set(hash & this.#mask);
    this.#set(second(hash) & this.#mask);
  }

  /** Whether the key that lies in `bytes` from `at` to `end` was added, or looks like one. */
  has(bytes: Uint8Array, at: number, end: number): boolean {
    const hash = hashOf(bytes, at, end);
    return (
      this.#keeps(hash) && this.#isSet(hash & this.#mask) && this.#isSet(second(hash) & this.#mask)
    );
  }

  #keeps(hash: number): boolean {
    return mixed(hash, 0x2c1b3c6d) >>> 0 <= (this.#words[0] ?? 0);
  }

  #set(bit: number): void {
    Atomics.or(this.#words, 1 + (bit >>> 5), 1 << (bit & 31));
  }

  #isSet(bit: number): boolean {
    return ((this.#words[1 + (bit >>> 5)] ?? 0) & (1 << (bit & 31))) !== 0;
  }
}

/** The hash of a key: FNV-1a, mixed once more, for its lower bits depend on little. */
export function hashOf(bytes: Uint8Array, at: number, end: number): number {
  let hash = FNV_BASIS;
  for (let n = at; n < end; n++) hash = Math.imul(hash ^ (bytes[n] ?? 0), FNV_PRIME);
  return mixed(hash, 0x85ebca6b);
}

const second = (hash: number): number => mixed(hash, 0xc2b2ae35);

function mixed(hash: number, factor: number): number {
  const product = Math.imul(hash ^ (hash >>> 16), factor);
  return product ^ (product >>> 15);
}
