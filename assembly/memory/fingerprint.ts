/**
 * Value fingerprints distinguish different values of a key with the same version, which arise when
 * two nodes write it in the same millisecond, or touch the same version. Anti-entropy detects the
 * difference by the fingerprint, and MERGE picks the winner.
 *
 * A fingerprint covers the expiry, the kind, the length and the first bytes of the value; reading
 * whole values would dominate the cost of repair. A stub keeps the hash of those bytes. They are
 * left out for large collections, whose order changes when a tree is built.
 */
import { itemExpiryMs, itemInlineAt, itemKind } from "./item";
import { isAlive, isPaged, valueLength } from "./itemStatus";
import { isLargeCollection } from "./packed";
import { PAGE_LIST_HEADER } from "./pages";
import { isStub, stubLength, stubPrefixHash } from "./stub";

/** The length of the value prefix that is hashed; less than a page. */
export const FINGERPRINT_PREFIX_BYTES: u32 = 128;
const FACTOR: u64 = 0x9e3779b97f4a7c15;

@inline
export function mix(sum: u64, word: u64): u64 {
  const product = (sum ^ word) * FACTOR;
  return product ^ (product >> 32);
}

/** `length` must be a multiple of eight. */
@inline
export function mixWords(sum: u64, at: u32, length: u32): u64 {
  for (const end = at + length; at < end; at += 8) sum = mix(sum, load<u64>(at));
  return sum;
}

/** It loads up to eight bytes beyond the end, and ignores them. */
@inline
export function mixBytes(sum: u64, at: u32, length: u32): u64 {
  const rest = load<u64>(at + (length & ~7)) & ((u64(1) << (8 * (length & 7))) - 1);
  return mix(mixWords(sum, at, length & ~7), rest);
}

/** Hashes the first of the `length` bytes at `at`. */
export function hashPrefix(at: u32, length: u32): u32 {
  // Only the high half of a sum depends on all bits of its last word.
  return u32(mixBytes(0, at, min<u32>(length, FINGERPRINT_PREFIX_BYTES)) >> 32);
}

/** The hash of the first bytes of an item that is not a stub; 0 for a large collection. */
export function prefixHashOf(item: u32): u32 {
  const length = valueLength(item);
  if (isLargeCollection(itemKind(item), length)) return 0;
  const inlineAt = itemInlineAt(item);
  return hashPrefix(isPaged(item) ? load<u32>(inlineAt + PAGE_LIST_HEADER) : inlineAt, length);
}

/** The fingerprint of an item: 0 if and only if it is not visible to reads. */
export function valueFingerprint(item: u32): u32 {
  if (!isAlive(item)) return 0;
  const length = isStub(item) ? stubLength(item) : valueLength(item);
  const prefixHash = isStub(item) ? stubPrefixHash(item) : prefixHashOf(item);
  const sum = mix(mix(u64(length) << 8, u64(itemKind(item))), itemExpiryMs(item));
  return u32(mix(sum, u64(prefixHash)) >> 32) | 1;
}
