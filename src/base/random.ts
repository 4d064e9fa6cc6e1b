/** Random number source. Injected wherever randomness matters, so that a seed replays a run. */

export interface Random {
  /** A number in [0, 1). */
  fraction(): number;
  /** An integer in [0, `limit`), where `limit` is 1..2^32. */
  below(limit: number): number;
  bytes(length: number): Uint8Array<ArrayBuffer>;
}

/** The most bytes `getRandomValues` fills in one call. */
const QUOTA_BYTES = 65_536;
/** Ids and tokens are this short, and come from the pool of words. */
const MAX_POOLED_BYTES = 16;
const TWO_32 = 2 ** 32;

function secureBytes(length: number): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(length);
  if (length <= MAX_POOLED_BYTES) {
    for (let at = 0, word = 0; at < length; at++, word >>>= 8) {
      if (at % 4 === 0) word = secureWord();
      bytes[at] = word;
    }
    return bytes;
  }
  for (let at = 0; at < length; at += QUOTA_BYTES) {
    globalThis.crypto.getRandomValues(bytes.subarray(at, at + QUOTA_BYTES));
  }
  return bytes;
}

/** A call of `getRandomValues` costs about the same for one word as for these. */
const wordPool = new Uint32Array(256);
let unusedWords = 0;

function secureWord(): number {
  if (unusedWords === 0) unusedWords = globalThis.crypto.getRandomValues(wordPool).length;
  return wordPool[--unusedWords] ?? 0;
}

/** Cryptographically secure: suitable for keys and tokens, but slower than `seededRandom`. */
export const systemRandom: Random = {
  fraction: () => secureWord() / TWO_32,
  below: (limit) => Math.floor((secureWord() / TWO_32) * limit),
  bytes: secureBytes,
};

/** A deterministic generator for a 32-bit `seed`. Never use it for keys or tokens. */
export function seededRandom(seed: number): Random {
  let state = seed | 0;
  // One step of the mulberry32 PRNG, which gives 32 random bits.
  const word = (): number => {
    state = (state + 0x6d2b79f5) | 0;
    let bits = Math.imul(state ^ (state >>> 15), 1 | state);
    bits = (bits + Math.imul(bits ^ (bits >>> 7), 61 | bits)) ^ bits;
    return (bits ^ (bits >>> 14)) >>> 0;
  };
  return {
    fraction: () => word() / TWO_32,
    below: (limit) => Math.floor((word() / TWO_32) * limit),
    bytes: (length) => Uint8Array.from({ length }, () => word() & 0xff),
  };
}
