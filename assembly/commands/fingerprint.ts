/**
 * Value fingerprints distinguish different values of a key with the same version, which arise when
 * two nodes write it in the same millisecond, or touch the same version. Anti-entropy detects the
 * difference by the fingerprint, and MERGE picks the winner.
 *
 * A fingerprint covers the expiry, the kind, the length and the first bytes of the value; reading
 * whole values would dominate the cost of repair. The bytes are left out for values that may be
 * only on disk, and for large collections, whose order changes when a tree is built.
 *
 * Nodes can differ in their disk tiers, so the low bits never depend on the bytes:
 *
 *   31                 14 13                    2      1          0
 *   | all that is covered | expiry, kind, length | HAS_BYTES | IS_ALIVE |
 */
import { tierMinBytes } from "../base/layout";
import { itemExpiryMs, itemInlineAt, itemKind } from "../memory/item";
import { isAlive, isPaged, valueLength } from "../memory/itemStatus";
import { isLargeCollection } from "../memory/packed";
import { PAGE_LIST_HEADER } from "../memory/pages";
import { isStub, stubLength } from "../memory/stub";

/** The length of the value prefix that is hashed; less than a page. */
const PREFIX_BYTES: u32 = 128;
const IS_ALIVE: u32 = 1;
const HAS_BYTES: u32 = 2;
const LOW_BITS: u32 = (1 << 14) - 1;
const FACTOR: u64 = 0x9e3779b97f4a7c15;

@inline
export function mix(sum: u64, word: u64): u64 {
  const product = (sum ^ word) * FACTOR;
  return product ^ (product >> 32);
}

/** It loads up to eight bytes beyond the end, and ignores them. */
@inline
export function mixBytes(sum: u64, at: u32, length: u32): u64 {
  const end = at + length;
  for (; at + 8 <= end; at += 8) sum = mix(sum, load<u64>(at));
  return mix(sum, load<u64>(at) & ((u64(1) << (8 * (end - at))) - 1));
}

/** The fingerprint of an item: 0 if and only if it is not visible to reads. */
export function valueFingerprint(item: u32): u32 {
  if (!isAlive(item)) return 0;
  const length = isStub(item) ? stubLength(item) : valueLength(item);
  const sum = mix(mix(u64(length) << 8, u64(itemKind(item))), itemExpiryMs(item));
  // Only the high half of a sum depends on all bits of its last word.
  const attributes = (u32(sum >> 32) & ~HAS_BYTES) | IS_ALIVE;
  if ((tierMinBytes != 0 && length >= tierMinBytes) || isLargeCollection(itemKind(item), length)) {
    return attributes;
  }
  const inlineAt = itemInlineAt(item);
  const at = isPaged(item) ? load<u32>(inlineAt + PAGE_LIST_HEADER) : inlineAt;
  const contents = u32(mixBytes(sum, at, min<u32>(length, PREFIX_BYTES)) >> 32);
  return (contents & ~LOW_BITS) | (attributes & LOW_BITS) | HAS_BYTES;
}

/** Whether two fingerprints agree in what both of them cover. */
export function fingerprintsMatch(a: u32, b: u32): bool {
  const difference = a ^ b;
  return (difference & HAS_BYTES ? difference & LOW_BITS & ~HAS_BYTES : difference) == 0;
}
