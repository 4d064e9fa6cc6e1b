/**
 * MurmurHash3 (x86, 32-bit), used for ring positions and topology digests. It is not cryptographic.
 * It was chosen because it is available in every language and needs only 32-bit arithmetic.
 */
const BLOCK_BYTES = 4;

function scramble(word: number): number {
  const product = Math.imul(word, 0xcc9e2d51);
  return Math.imul((product << 15) | (product >>> 17), 0x1b873593);
}

/** The MurmurHash3 32-bit finalizer. The result is signed. */
export function mix32(hash: number): number {
  let h = hash;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}

/** Reads up to four bytes at `at` as a little-endian integer. */
function wordAt(bytes: Uint8Array, at: number): number {
  const end = Math.min(at + BLOCK_BYTES, bytes.length);
  let word = 0;
  for (let i = end - 1; i >= at; i--) word = (word << 8) | (bytes[i] as number);
  return word;
}

/** MurmurHash3_x86_32 of `bytes` with a 32-bit `seed`, as an unsigned integer. */
export function murmur3(bytes: Uint8Array, seed: number): number {
  const blocksEnd = bytes.length - (bytes.length % BLOCK_BYTES);
  let hash = seed | 0;
  for (let at = 0; at < blocksEnd; at += BLOCK_BYTES) {
    hash ^= scramble(wordAt(bytes, at));
    hash = (Math.imul((hash << 13) | (hash >>> 19), 5) + 0xe6546b64) | 0;
  }
  if (blocksEnd < bytes.length) hash ^= scramble(wordAt(bytes, blocksEnd));
  return mix32(hash ^ bytes.length) >>> 0;
}

function hex32(word: number): string {
  return word.toString(16).padStart(8, '0');
}

/** A 64-bit digest as 16 hex digits: the hashes with seeds 0 and 1, concatenated. */
export function digestOf(bytes: Uint8Array): string {
  return hex32(murmur3(bytes, 0)) + hex32(murmur3(bytes, 1));
}
