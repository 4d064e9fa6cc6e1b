/**
 * Bloom filter of keys that recovery collects in one pass, and loads regardless of age in another.
 *
 * A false positive only costs memory, because it applies to every record of that key. Loading only
 * its old records would resurrect an overwritten or deleted value.
 */

/** With two hash functions, this gives a false positive rate of about 1 in 70. */
const BITS_PER_KEY = 16;
const MIN_BITS = 1 << 10;
const MAX_BITS = 2 ** 30;
const FNV_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;
/** The factor for a second hash of a key. */
export const SECOND_MULTIPLIER = 0x9e3779b1;

/** Shared by the loader threads. Each constructs its own view over the buffer. */
export class KeyFilter {
  readonly buffer: SharedArrayBuffer;
  /** Word 0 is the sampling threshold for key hashes. The bit array follows. */
  readonly #words: Uint32Array<SharedArrayBuffer>;
  readonly #mask: number;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Uint32Array(buffer);
    this.#mask = (buffer.byteLength - 4) * 8 - 1;
  }

  /** Allocates an empty filter that samples a `share` (0 to 1) of `keys` keys. */
  static create(keys: number, share: number): KeyFilter {
    let bits = MIN_BITS;
    while (bits < keys * share * BITS_PER_KEY && bits < MAX_BITS) bits *= 2;
    const filter = new KeyFilter(new SharedArrayBuffer(4 + bits / 8));
    filter.#words[0] = Math.floor(share * 0xffff_ffff);
    return filter;
  }

  /** Adds the key in `bytes[at, end)` if it is in the sample. */
  add(bytes: Uint8Array, at: number, end: number): void {
    const hash = hashKey(bytes, at, end);
    if (!this.#isSampled(hash)) return;
    this.#set(hash & this.#mask);
    this.#set(secondHash(hash) & this.#mask);
  }

  /** Whether the key in `bytes[at, end)` was added, or is a false positive. */
  has(bytes: Uint8Array, at: number, end: number): boolean {
    const hash = hashKey(bytes, at, end);
    return (
      this.#isSampled(hash) &&
      this.#isSet(hash & this.#mask) &&
      this.#isSet(secondHash(hash) & this.#mask)
    );
  }

  #isSampled(hash: number): boolean {
    return mix(hash, 0x2c1b3c6d) >>> 0 <= (this.#words[0] ?? 0);
  }

  #set(bit: number): void {
    Atomics.or(this.#words, 1 + (bit >>> 5), 1 << (bit & 31));
  }

  #isSet(bit: number): boolean {
    return ((this.#words[1 + (bit >>> 5)] ?? 0) & (1 << (bit & 31))) !== 0;
  }
}

/** FNV-1a with a final mix, because its low bits are poorly distributed. */
export function hashKey(bytes: Uint8Array, at: number, end: number, factor = FNV_PRIME): number {
  let hash = FNV_BASIS;
  for (let n = at; n < end; n++) hash = Math.imul(hash ^ (bytes[n] ?? 0), factor);
  return mix(hash, 0x85ebca6b);
}

const secondHash = (hash: number): number => mix(hash, 0xc2b2ae35);

function mix(hash: number, factor: number): number {
  const product = Math.imul(hash ^ (hash >>> 16), factor);
  return product ^ (product >>> 15);
}
