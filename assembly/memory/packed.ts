/**
 * The packed form of a collection, which is its value whether or not a node holds it as a tree.
 *
 *   value     number of strings u32 | elements
 *   string    length, an unsigned LEB128 varint | bytes
 *   element   hash: two strings, the member (a field) and its value
 *             stream: the same, in the order of the members (`collection/streamLayout.ts`)
 *             list, set: one string
 *             sorted set: one string of a score f64 and a member, in that order of sorting
 *             expiring hash: a sorted set's string, with the deadline as its score, and the value
 *
 * A backup or a peer can supply any bytes, so parsing checks each length against the end.
 *
 * The digest identifies the contents whatever their order in memory, and an edit can update it. It
 * is the sum of the elements' hashes. In a list, where order matters, the hash of element n is
 * multiplied by DIGEST_BASE to the power of n.
 */
import { commonPrefix } from "../base/bytes";
import { packedBytesMax } from "../base/layout";
import { sipHash13 } from "../base/siphash";
import {
  ENCODING_PART, TYPE_EXPIRING_HASH, TYPE_HASH, TYPE_LIST, TYPE_MASK, TYPE_SORTED_SET, TYPE_STREAM,
} from "../base/wire";
import { chargeBudget } from "../base/workBudget";

export const PACKED_HEADER_BYTES: u32 = 4;
export const SCORE_BYTES: u32 = 8;
const VARINT_BITS_MAX: u32 = 35;

export const DIGEST_BASE: u64 = 0x9e3779b97f4a7c15;
/** The inverse of DIGEST_BASE modulo 2^64. */
export const DIGEST_INVERSE: u64 = 0xf1de83e19937733d;

/** The bytes of the string that was parsed last. */
export let stringAt: u32 = 0;
/** The member of the element that was parsed last. A score precedes it. */
export let memberAt: u32 = 0;
export let memberLength: u32 = 0;

@inline
export function isCollection(kind: u32): bool {
  return ((kind & ~TYPE_MASK) == 0 && kind - TYPE_HASH <= TYPE_SORTED_SET - TYPE_HASH)
    || kind == TYPE_STREAM || kind == TYPE_EXPIRING_HASH;
}

@inline
export function isHash(type: u32): bool {
  return type == TYPE_HASH || type == TYPE_EXPIRING_HASH;
}

/** Whether a value follows each member. */
@inline
export function hasValues(type: u32): bool {
  return isHash(type) || type == TYPE_STREAM;
}

/** Whether the elements are ordered by a score, and a tree has a second root for that order. */
@inline
export function hasScores(type: u32): bool {
  return type == TYPE_SORTED_SET || type == TYPE_EXPIRING_HASH;
}

@inline
export function isPart(kind: u32): bool {
  return isCollection(kind ^ ENCODING_PART);
}

/** Whether some nodes may hold such a value as a tree, and so in another order. */
@inline
export function isLargeCollection(kind: u32, length: u32): bool {
  return length > packedBytesMax && isCollection(kind);
}

/** The number in the header of a value of `count` elements. */
@inline
export function stringsOf(type: u32, count: u32): u32 {
  return count << u32(hasValues(type));
}

/** The number of elements that the header of the value at `at` states. */
@inline
export function statedCountAt(type: u32, at: u32): u32 {
  return load<u32>(at) >> u32(hasValues(type));
}

/** Returns the end of the string at `at`, or 0 unless all of it lies before `end`. */
@inline
export function parseString(at: u32, end: u32): u32 {
  if (at >= end) return 0;
  const length = u32(load<u8>(at));
  if (length >= 0x80) return parseLongString(at, end);
  stringAt = at + 1;
  return length < end - at ? at + 1 + length : 0;
}

/** `parseString` for a length of more than one byte. */
export function parseLongString(at: u32, end: u32): u32 {
  let length: u64 = 0;
  for (let shift: u32 = 0; shift < VARINT_BITS_MAX && at < end; shift += 7) {
    const byte = u32(load<u8>(at++));
    length |= u64(byte & 0x7f) << u64(shift);
    if (byte >= 0x80) continue;
    stringAt = at;
    return length <= u64(end - at) ? at + u32(length) : 0;
  }
  return 0;
}

/** Returns the end of the element at `at`, or 0 unless a valid one lies before `end`. */
export function parseElement(type: u32, at: u32, end: u32): u32 {
  const next = parseString(at, end);
  if (next == 0) return 0;
  const first = stringAt;
  if (hasScores(type)) {
    if (next - first < SCORE_BYTES || isNaN<f64>(load<f64>(first))) return 0;
    memberAt = first + SCORE_BYTES;
    memberLength = next - first - SCORE_BYTES;
    return type == TYPE_SORTED_SET ? next : parseString(next, end);
  }
  memberAt = first;
  memberLength = next - first;
  return hasValues(type) ? parseString(next, end) : next;
}

/** Parses an element that is known to be valid, and returns its size. */
@inline
export function readElement(type: u32, at: u32): u32 {
  return parseElement(type, at, u32.MAX_VALUE) - at;
}

/** The score of the element that was parsed last. */
@inline
export function parsedScore(): f64 {
  return load<f64>(memberAt - SCORE_BYTES);
}

/** An integer with the order of the score. Adding zero turns -0 into 0. */
@inline
export function scoreKey(score: f64): u64 {
  const bits = reinterpret<i64>(score + 0.0);
  return u64(bits ^ ((bits >> 63) | i64.MIN_VALUE));
}

/** Like memcmp. */
export function compareBytes(a: u32, b: u32, length: u32): i32 {
  const same = commonPrefix(a, b, length);
  chargeBudget(same >> 10);
  return same == length ? 0 : i32(load<u8>(a + same)) - i32(load<u8>(b + same));
}

/** Compares the member that was parsed last with the one at `at`, like memcmp. */
export function compareMember(at: u32, length: u32): i32 {
  const order = compareBytes(memberAt, at, min<u32>(memberLength, length));
  return order != 0 ? order : i32(memberLength - length);
}

/** Its key is fixed, so that all nodes agree on digests and on scan cursors. */
export function fixedHash(at: u32, length: u32): u64 {
  chargeBudget(length >> 8);
  return sipHash13(at, length, 0, 0);
}

export function power(base: u64, exponent: u32): u64 {
  let product: u64 = 1;
  for (; exponent != 0; exponent >>= 1) {
    product *= select<u64>(base, 1, exponent & 1);
    base *= base;
  }
  return product;
}

/** The digest of the elements between `at` and `end`, or 0 if they are damaged. */
export function digestOfElements(type: u32, at: u32, end: u32): u64 {
  const base: u64 = type == TYPE_LIST ? DIGEST_BASE : 1;
  let digest: u64 = 0;
  let factor: u64 = 1;
  let count: u32 = 0;
  for (; at < end; count++) {
    const next = parseElement(type, at, end);
    if (next == 0) return 0;
    digest += fixedHash(at, next - at) * factor;
    factor *= base;
    at = next;
  }
  chargeBudget(count >> 3);
  return digest;
}

export function digestOf(type: u32, valueAt: u32, length: u32): u64 {
  return digestOfElements(type, valueAt + PACKED_HEADER_BYTES, valueAt + length);
}
