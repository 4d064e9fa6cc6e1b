/**
 * A *scanned prefix* names the keys that a client's scan has asked for: those of one database that
 * begin with certain bytes. It is a hash, so it fits an atomic word and reveals no key. The core
 * computes the same word (`assembly/commands/unlistedKeys.ts`).
 *
 *   bits 31-6 FNV-1a of the database and the bytes | 5 always set | 4-0 the number of bytes
 *
 * A longer prefix is cut off, and hashes can collide. Both only make it name more keys.
 */
import { databaseOf } from './databases.js';

/** In place of more prefixes than there is room for. It names all keys of all databases. */
export const ANY_PREFIX = 1;

const FNV_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;
const LENGTH_MAX = 31;

const step = (hash: number, byte: number): number => Math.imul(hash ^ byte, FNV_PRIME);

/** The word for the first `length` bytes of the stored key `bytes[at, end)`. */
export function prefixWordOf(bytes: Uint8Array, at: number, end: number, length = end - at) {
  let hash = step(FNV_BASIS, databaseOf(bytes, at, end));
  for (let n = 0; n < length; n++) hash = step(hash, bytes[at + n] as number);
  return ((hash << 6) | (LENGTH_MAX + 1) | length) >>> 0;
}

/** The bit of a word in a mask of lengths. */
export const lengthBitOf = (word: number): number => 1 << (word & LENGTH_MAX);

/** Whether `test` accepts the word of any prefix of a stored key whose length is in the mask. */
export function somePrefix(
  bytes: Uint8Array,
  at: number,
  end: number,
  lengths: number,
  test: (word: number) => boolean,
): boolean {
  for (let rest = lengths; rest !== 0; rest &= rest - 1) {
    const length = LENGTH_MAX - Math.clz32(rest & -rest);
    if (length <= end - at && test(prefixWordOf(bytes, at, end, length))) return true;
  }
  return false;
}

/** Returns the test of whether any of the words names a stored key. */
export function matcherOf(words: readonly number[]): (key: Uint8Array) => boolean {
  const set = new Set(words);
  const lengths = words.reduce((mask, word) => mask | lengthBitOf(word), 0);
  return (key) =>
    set.has(ANY_PREFIX) || somePrefix(key, 0, key.length, lengths, (it) => set.has(it));
}

/** Removes repeated words, and replaces more than `limit` by `ANY_PREFIX`. */
export function mergePrefixes(words: readonly number[], limit: number): number[] {
  const set = new Set(words);
  return set.size > limit || set.has(ANY_PREFIX) ? [ANY_PREFIX] : [...set];
}
