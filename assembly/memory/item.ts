/**
 * The item format: header, key, value. An item is written completely, published by one
 * compare-and-swap, and immutable afterwards except for its state byte, policy state and disk
 * location.
 *
 *    0        8         12      13       14     15       16       18
 *    +--------+---------+-------+--------+------+--------+--------+-----+-------+
 *    | version| lifetime| state | policy | kind | key    | value  | key | value |
 *    | u64    | u32     | flags | state  | u8   | length | length |     |       |
 *    |        |         | u8    | u8     |      | u8     | u16    |     |       |
 *    +--------+---------+-------+--------+------+--------+--------+-----+-------+
 *
 * Keys over 255 bytes and values of 64 KiB or more use the long header. It is marked by a key
 * length of 0, which no key has, and is four bytes longer:
 *
 *   16 value length, low half u16 | 18 key length u16 | 20 value length, high half u16 | 22 key
 *
 * A renewed item (`renewal.ts`) has the long header, marked by the top bit of the value length, and
 * 14 more bytes before its key:
 *
 *   22 base version u64 | 30 digest u32 | 34 seen u8 | 35 zero | 36 key
 *
 *   state    bits 0-1: 0 pending, 1 live, 2 dead (`insert.ts`)
 *   flags    bit 2 tombstone
 *            bit 3 paged: the value is a page list (`pages.ts`)
 *            bit 4 tree: the value is the head of a tree (`treeNode.ts`)
 *            bit 5 located: a disk location follows the value (`stub.ts`)
 *            bit 6 merged: written by MERGE
 *            bit 7 unlinked: no longer in the table, so the cleaner can skip it
 *   policy   owned by the eviction policy: a saturating counter or an access stamp
 *   kind     the protocol's encoding byte: low nibble encoding, high nibble type
 *   lifetime the expiry, relative to the version's timestamp so that it fits 32 bits (0 = none):
 *              bit 31 clear  signed 31-bit milliseconds after the version's millisecond
 *              bit 31 set    signed 31-bit seconds after the version's whole second
 *            The second form rounds the expiry up to a whole second, so it carries over to later
 *            versions without drift. Since 0 means none, an offset of 0 ms is stored as 1 ms.
 *
 * Items are aligned to two bytes. Only the state is read with atomic loads.
 */
import { sameBytes } from "../base/bytes";
import { databaseOf } from "../base/database";
import {
  SEGMENT_HEADER_BYTES, VERSION_COUNTER_BITS, alignUp, segmentShift, segmentsAt, storeAt,
} from "../base/layout";
import { TYPE_MASK } from "../base/wire";

export const ITEM_HEADER_BYTES: u32 = 18;
export const ITEM_LONG_HEADER_BYTES: u32 = 22;
export const ITEM_RENEWED_HEADER_BYTES: u32 = 36;
export const ITEM_ALIGN: u32 = 2;
/** Longer keys and values need the long header. */
export const ITEM_SHORT_KEY_MAX: u32 = 0xff;
export const ITEM_SHORT_VALUE_MAX: u32 = 0xffff;

export const STATE_MASK: u32 = 3;
export const STATE_PENDING: u32 = 0;
export const STATE_LIVE: u32 = 1;
export const STATE_DEAD: u32 = 2;
export const ITEM_TOMBSTONE: u32 = 1 << 2;
export const ITEM_PAGED: u32 = 1 << 3;
export const ITEM_TREE: u32 = 1 << 4;
export const ITEM_LOCATED: u32 = 1 << 5;
const LOCATED_SHIFT: u32 = 2;
export const ITEM_MERGED: u32 = 1 << 6;
export const ITEM_UNLINKED: u32 = 1 << 7;
/** An item with none of these flags is simple: just a key and an inline value. */
export const ITEM_SPECIAL_FLAGS: u32 = ITEM_TOMBSTONE | ITEM_PAGED | ITEM_TREE | ITEM_LOCATED;

export const ITEM_VERSION: u32 = 0;
export const ITEM_LIFETIME: u32 = 8;
export const ITEM_STATE: u32 = 12;
export const ITEM_POLICY_STATE: u32 = 13;
export const ITEM_KIND: u32 = 14;
export const ITEM_KEY_LENGTH: u32 = 15;
export const ITEM_VALUE_LENGTH: u32 = 16;
export const ITEM_LONG_KEY_LENGTH: u32 = 18;
export const ITEM_LONG_VALUE_LENGTH: u32 = 20;
export const ITEM_RENEWED: u32 = 0x8000;
const ITEM_BASE_VERSION: u32 = 22;
const ITEM_DIGEST: u32 = 30;
export const ITEM_SEEN: u32 = 34;

export const LIFETIME_NONE: u32 = 0;
export const LIFETIME_SECONDS: u32 = 1 << 31;
/** An expiry further than this from the version's timestamp is stored in whole seconds. */
export const LIFETIME_MS_MAX: i64 = (1 << 30) - 1;
/** The longest lifetime: about 34 years. */
export const LIFETIME_S_MAX: i64 = (1 << 30) - 1;

@inline
export function itemVersion(item: u32): u64 {
  return load<u64>(item, ITEM_VERSION);
}

@inline
export function itemState(item: u32): u32 {
  return u32(atomic.load<u8>(item, ITEM_STATE)) & STATE_MASK;
}

@inline
export function itemFlags(item: u32): u32 {
  return u32(load<u8>(item, ITEM_STATE)) & ~STATE_MASK;
}

/** The key length in a short header; 0 if the header is long. */
@inline
export function shortKeyLength(item: u32): u32 {
  return u32(load<u8>(item, ITEM_KEY_LENGTH));
}

/** The value length in a short header. */
@inline
export function shortValueLength(item: u32): u32 {
  return u32(load<u16>(item, ITEM_VALUE_LENGTH));
}

@inline
export function itemKeyLength(item: u32): u32 {
  const length = shortKeyLength(item);
  return length != 0 ? length : u32(load<u16>(item, ITEM_LONG_KEY_LENGTH));
}

@inline
function longHeaderBytes(item: u32): u32 {
  return load<u16>(item, ITEM_LONG_VALUE_LENGTH) & ITEM_RENEWED
    ? ITEM_RENEWED_HEADER_BYTES : ITEM_LONG_HEADER_BYTES;
}

@inline
export function itemHeaderBytes(item: u32): u32 {
  return shortKeyLength(item) != 0 ? ITEM_HEADER_BYTES : longHeaderBytes(item);
}

@inline
export function isRenewed(item: u32): bool {
  return itemHeaderBytes(item) == ITEM_RENEWED_HEADER_BYTES;
}

/** The base version of a renewed item, or 0 for any other. */
@inline
export function renewedBase(item: u32): u64 {
  return isRenewed(item) ? load<u64>(item, ITEM_BASE_VERSION) : 0;
}

/** The digest of a renewed item's value, or 0 for any other item. */
@inline
export function renewedDigest(item: u32): u32 {
  return isRenewed(item) ? load<u32>(item, ITEM_DIGEST) : 0;
}

/** The version of the record that has the item's value, unless the item is an edited tree. */
export function itemBaseVersion(item: u32): u64 {
  return isRenewed(item) ? load<u64>(item, ITEM_BASE_VERSION) : itemVersion(item);
}

/** Flags a formerly live item as unlinked. Call only after its entry was removed or replaced. */
@inline
export function markUnlinked(item: u32): void {
  store<u8>(item, load<u8>(item, ITEM_STATE) | u8(ITEM_UNLINKED), ITEM_STATE);
}

/** Whether an item is known to be out of the table. May return false for one that is. */
@inline
export function isUnlinked(item: u32): bool {
  const state = u32(load<u8>(item, ITEM_STATE));
  return (state & ITEM_UNLINKED) != 0 || (state & STATE_MASK) == STATE_DEAD;
}

/** The bytes of the value stored in the segment: for a paged item, those of its page list. */
@inline
export function itemInlineLength(item: u32): u32 {
  const low = shortValueLength(item);
  if (shortKeyLength(item) != 0) return low;
  return low | ((u32(load<u16>(item, ITEM_LONG_VALUE_LENGTH)) & ~ITEM_RENEWED) << 16);
}

@inline
export function itemKind(item: u32): u32 {
  return u32(load<u8>(item, ITEM_KIND));
}

@inline
export function itemPolicyState(item: u32): u32 {
  return u32(load<u8>(item, ITEM_POLICY_STATE));
}

/** The type nibble of the kind, not shifted; 0 for a plain value. */
@inline
export function itemType(item: u32): u32 {
  return itemKind(item) & TYPE_MASK;
}

/** How the value is encoded: the low nibble of its kind. */
@inline
export function itemEncoding(item: u32): u32 {
  return itemKind(item) & 0x0f;
}

@inline
export function itemKeyAt(item: u32): u32 {
  return item + itemHeaderBytes(item);
}

@inline
export function itemDatabase(item: u32): u32 {
  return databaseOf(itemKeyAt(item), itemKeyLength(item));
}

@inline
export function itemInlineAt(item: u32): u32 {
  const length = shortKeyLength(item);
  return length != 0
    ? item + ITEM_HEADER_BYTES + length
    : item + longHeaderBytes(item) + u32(load<u16>(item, ITEM_LONG_KEY_LENGTH));
}

@inline
function isLong(keyLength: u32, inlineLength: u32): bool {
  return ((keyLength & ~ITEM_SHORT_KEY_MAX) | (inlineLength & ~ITEM_SHORT_VALUE_MAX)) != 0;
}

/** Bytes an item of this shape takes in its segment. */
@inline
export function itemBytesFor(keyLength: u32, inlineLength: u32, renewed: bool = false): u32 {
  const header = renewed ? ITEM_RENEWED_HEADER_BYTES
    : isLong(keyLength, inlineLength) ? ITEM_LONG_HEADER_BYTES : ITEM_HEADER_BYTES;
  return (header + keyLength + inlineLength + ITEM_ALIGN - 1) & ~(ITEM_ALIGN - 1);
}

/** Bytes of header, key and inline value, without padding or disk location. */
@inline
export function itemLength(item: u32): u32 {
  const keyLength = shortKeyLength(item);
  return keyLength != 0 ? ITEM_HEADER_BYTES + keyLength + shortValueLength(item)
    : longHeaderBytes(item) + itemKeyLength(item) + itemInlineLength(item);
}

@inline
export function itemBytes(item: u32): u32 {
  return alignUp(itemLength(item), ITEM_ALIGN) + locationBytes(itemFlags(item));
}

/** Bytes of the disk location of an item with these flags: 8 or 0. */
@inline
export function locationBytes(flags: u32): u32 {
  return (flags & ITEM_LOCATED) >> LOCATED_SHIFT;
}

/** The header of the segment that holds `item`. */
@inline
export function segmentOfItem(item: u32): u32 {
  return segmentsAt + ((item - storeAt) >> segmentShift) * SEGMENT_HEADER_BYTES;
}

/** Commits or aborts a pending item. Exactly one caller gets true. */
@inline
export function decideItem(item: u32, state: u32): bool {
  const flags = itemFlags(item);
  const previous =
    atomic.cmpxchg<u8>(item, u8(flags | STATE_PENDING), u8(flags | state), ITEM_STATE);
  return (u32(previous) & STATE_MASK) == STATE_PENDING;
}

/** Writes an item header, a renewed one unless `base` is 0. The caller writes the key and value. */
@inline
export function writeItemHeader(
  item: u32, version: u64, lifetime: u32, flags: u32, keyLength: u32, inlineLength: u32, kind: u32,
  policyState: u32, base: u64 = 0, digest: u32 = 0,
): void {
  store<u64>(item, version, ITEM_VERSION);
  store<u32>(item, lifetime, ITEM_LIFETIME);
  const packed = flags | (policyState << 8) | (kind << 16);
  if (base != 0 || isLong(keyLength, inlineLength)) {
    store<u32>(item, packed, ITEM_STATE);
    store<u16>(item, u16(inlineLength), ITEM_VALUE_LENGTH);
    store<u16>(item, u16(keyLength), ITEM_LONG_KEY_LENGTH);
    store<u16>(item, (inlineLength >> 16) | (base != 0 ? ITEM_RENEWED : 0), ITEM_LONG_VALUE_LENGTH);
    if (base == 0) return;
    store<u64>(item, base, ITEM_BASE_VERSION);
    store<u32>(item, digest, ITEM_DIGEST);
    store<u16>(item, 0, ITEM_SEEN);
  } else {
    store<u32>(item, packed | (keyLength << 24), ITEM_STATE);
    store<u16>(item, u16(inlineLength), ITEM_VALUE_LENGTH);
  }
}

@inline
function versionMs(version: u64): i64 {
  return i64(version >> VERSION_COUNTER_BITS);
}

/** The lifetime that makes an item of `version` expire at `expiryMs` (Unix ms; 0 = never). */
@inline
export function lifetimeFor(version: u64, expiryMs: u64): u32 {
  if (expiryMs == 0) return LIFETIME_NONE;
  const startMs = versionMs(version);
  const offsetMs = i64(expiryMs) - startMs;
  if (abs(offsetMs) > LIFETIME_MS_MAX) return inSeconds(startMs, expiryMs);
  return offsetMs == 0 ? 1 : u32(offsetMs) & ~LIFETIME_SECONDS;
}

function inSeconds(startMs: i64, expiryMs: u64): u32 {
  const offsetS = (i64(expiryMs) + 999) / 1000 - startMs / 1000;
  const clamped = min<i64>(max<i64>(offsetS, -LIFETIME_S_MAX), LIFETIME_S_MAX);
  return (u32(clamped) & ~LIFETIME_SECONDS) | LIFETIME_SECONDS;
}

/** When an item of `version` and `lifetime` expires, Unix ms; 0 = never. */
@inline
export function expiryFrom(version: u64, lifetime: u32): u64 {
  if (lifetime == LIFETIME_NONE) return 0;
  const offset = i64(i32(lifetime << 1) >> 1);
  return lifetime & LIFETIME_SECONDS
    ? u64((versionMs(version) / 1000 + offset) * 1000)
    : u64(versionMs(version) + offset);
}

@inline
export function itemExpiryMs(item: u32): u64 {
  return expiryFrom(itemVersion(item), load<u32>(item, ITEM_LIFETIME));
}

@inline
export function itemHasKey(item: u32, keyAt: u32, keyLength: u32): bool {
  if (shortKeyLength(item) != keyLength) return hasLongKey(item, keyAt, keyLength);
  return sameBytes(item + ITEM_HEADER_BYTES, keyAt, keyLength);
}

function hasLongKey(item: u32, keyAt: u32, keyLength: u32): bool {
  return itemKeyLength(item) == keyLength && sameBytes(itemKeyAt(item), keyAt, keyLength);
}
