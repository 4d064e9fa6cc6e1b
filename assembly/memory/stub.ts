/**
 * Stubs: the in-memory remainder of an item whose value is only in the data log.
 *
 * With a disk tier, an item whose value has at least `tierMinBytes` reserves a location after the
 * value: the position in the data log of the record with its base version (`renewal.ts`). The log
 * thread fills it in after writing the record. Evicting such an item leaves a stub:
 *
 *   item   | header, LOCATED | key | value                                 | location u64 |
 *   stub   | header, LOCATED | key | length of value u32 | prefix hash u32 | location u64 |
 *
 * The prefix hash is for the value's fingerprint. The stub of an expiring hash has its first
 * deadline, a u64, after it.
 *
 * A stub is an ordinary item with the original's key, version, expiry and kind, installed by the
 * same compare-and-swap. Existence, version and expiry are therefore known without disk access, and
 * writes, deletes, expiry and clears treat stubs like any item. Only requests that need the value
 * wait (`pendingReads.ts`); the host reads it and promotes it if the stub is still there
 * (`tier.ts`). A smaller index would have to omit keys and versions, and could then not order
 * overwrites, list keys in a scan, or detect a stale record.
 *
 *   location   63              32 31             0
 *              +-----------------+----------------+
 *              | log file        | block >> 3     |   0: not known
 *              +-----------------+----------------+
 *
 * An item may be evicted while its record is still in a feed. Its stub then gets the location
 * later, and a request for the value waits for that.
 *
 * Locations are accessed non-atomically while other threads may copy the item. A torn location only
 * causes a miss, because the record read is checked against key and version.
 *
 * Stubs have their own pool of segments. The oldest are evicted when stubs exceed their share of
 * the arena or the tier's disk limit.
 */
import {
  COUNTER_STUBS_ADDED, COUNTER_STUBS_REMOVED, COUNTER_STUB_BYTES_ADDED, COUNTER_STUB_BYTES_REMOVED,
  count, countBy, countNet, countNonTombstones,
} from "../base/counters";
import {
  H_EXPECTS_LOCATIONS, RECORD_HEADER_BYTES, alignUp, tierMib, tierMinBytes,
} from "../base/layout";
import { TYPE_EXPIRING_HASH } from "../base/wire";
import { CURSOR_STUB, allocate, commitItem, sealCursor } from "./allocator";
import {
  ITEM_ALIGN, ITEM_LOCATED, ITEM_PAGED, STATE_LIVE, STATE_PENDING, expiryFrom, itemBaseVersion,
  itemBytesFor, itemFlags, itemInlineAt, itemInlineLength, itemKeyAt, itemKeyLength, itemKind,
  itemLength, writeItemHeader,
} from "./item";

export const LOCATION_BYTES: u32 = 8;
/** A stub stores the value's length and prefix hash in place of the value. */
export const STUB_INLINE_BYTES: u32 = 8;
const STUB_PREFIX_HASH: u32 = 4;
export const LOCATION_NONE: u64 = 0;
export const LOCATION_FILE_SHIFT: u64 = 32;
export const LOCATION_BLOCK_SHIFT: u64 = 3;
/** Stubs may take this share of all segments. */
export const STUB_SHARE_PERCENT: u32 = 60;
/** A full tier drops at most about 1/n of its bytes at once. */
const TRIM_SHARE: u64 = 16;

/** The disk bytes for which this lane has built stubs since it last sealed them early. */
let builtBytes: u64 = 0;

@inline
function stubInlineBytes(kind: u32): u32 {
  return STUB_INLINE_BYTES + (kind == TYPE_EXPIRING_HASH ? 8 : 0);
}

@inline
export function isStub(item: u32): bool {
  return tierMinBytes != 0 && (itemFlags(item) & (ITEM_LOCATED | ITEM_PAGED)) == ITEM_LOCATED
    && itemInlineLength(item) == stubInlineBytes(itemKind(item));
}

/** The offset of the location field of an item with ITEM_LOCATED. */
@inline
function locationAt(item: u32): u32 {
  return item + alignUp(itemLength(item), ITEM_ALIGN);
}

/** The disk location of an item's value, or LOCATION_NONE if unknown. */
@inline
export function itemLocation(item: u32): u64 {
  return itemFlags(item) & ITEM_LOCATED ? load<u64>(locationAt(item)) : LOCATION_NONE;
}

/** Whether the item has a location field that the log thread has not filled in yet. */
export function awaitsDisk(item: u32): bool {
  return tierMinBytes != 0 && (itemFlags(item) & ITEM_LOCATED) != 0
    && load<u64>(locationAt(item)) == LOCATION_NONE;
}

/** Sets the disk location. The item must have ITEM_LOCATED. */
@inline
export function setLocation(item: u32, location: u64): void {
  store<u64>(locationAt(item), location);
}

/**
 * Passes on a location that `old` got while it was being copied. Call it after `copy` has replaced
 * `old` in the table: a later `locate` finds the copy. A newer file has a higher number.
 */
export function inheritLocation(copy: u32, old: u32): void {
  if ((itemFlags(copy) & ITEM_LOCATED) == 0) return;
  const location = itemLocation(old);
  if (location > itemLocation(copy) && itemBaseVersion(old) == itemBaseVersion(copy)) {
    setLocation(copy, location);
  }
}

/** Tells whether the data log will report the locations that are still unknown. */
export function expectLocations(isExpected: bool): void {
  atomic.store<u32>(H_EXPECTS_LOCATIONS, u32(isExpected));
}

/** Whether the item's value is on disk, or on its way there. */
export function isBackedByDisk(item: u32): bool {
  if (awaitsDisk(item)) return atomic.load<u32>(H_EXPECTS_LOCATIONS) != 0;
  return (itemFlags(item) & ITEM_LOCATED) != 0;
}

/** The length of the stub's value on disk. */
@inline
export function stubLength(stub: u32): u32 {
  return load<u32>(itemInlineAt(stub));
}

@inline
export function stubPrefixHash(stub: u32): u32 {
  return load<u32>(itemInlineAt(stub), STUB_PREFIX_HASH);
}

@inline
export function stubDeadline(stub: u32): u64 {
  return load<u64>(itemInlineAt(stub), STUB_INLINE_BYTES);
}

/** The bytes of the record on disk. */
@inline
function stubRecordBytes(stub: u32): u64 {
  return u64((RECORD_HEADER_BYTES + itemKeyLength(stub) + stubLength(stub) + 7) & ~7);
}

export function accountStubInsert(stub: u32): void {
  count(COUNTER_STUBS_ADDED);
  countBy(COUNTER_STUB_BYTES_ADDED, stubRecordBytes(stub));
}

export function accountStubRemove(stub: u32): void {
  count(COUNTER_STUBS_REMOVED);
  countBy(COUNTER_STUB_BYTES_REMOVED, stubRecordBytes(stub));
}

/** The approximate number of stubs. */
export function countStubs(): u64 {
  return countNet(COUNTER_STUBS_ADDED, COUNTER_STUBS_REMOVED);
}

/** The approximate number of items that the policy orders: neither stubs nor tombstones. */
export function countResident(): u64 {
  const items = countNonTombstones();
  return tierMinBytes == 0 ? items : items - min<u64>(items, countStubs());
}

/** Whether stubs reference more disk data than the tier's limit, less `margin` bytes. */
export function tierIsFull(margin: u64 = 0): bool {
  if (tierMib == 0) return false;
  const bytes = countNet(COUNTER_STUB_BYTES_ADDED, COUNTER_STUB_BYTES_REMOVED);
  return bytes + margin > u64(tierMib) << 20;
}

/** A full tier is trimmed to at most this many bytes below its limit. */
@inline
export function tierTrimBytes(): u64 {
  return (u64(tierMib) << 20) / TRIM_SHARE;
}

/**
 * Seals this lane's segment of stubs once it has built stubs for a trim's worth of values. The lane
 * may become idle, and other lanes cannot drop stubs from an active segment.
 */
export function sealStubsEarly(): void {
  if (tierMib == 0 || builtBytes < tierTrimBytes()) return;
  builtBytes = 0;
  sealCursor(CURSOR_STUB);
}

/** Builds a stub; returns 0 if no memory is available now. Pass `pending` for `insertItem`. */
export function buildStub(
  version: u64, lifetime: u32, merged: u32, pending: bool, keyAt: u32, keyLength: u32, kind: u32,
  length: u32, prefixHash: u32, deadlineMs: u64, location: u64, base: u64, digest: u32,
): u32 {
  const inlineLength = stubInlineBytes(kind);
  const bytes = itemBytesFor(keyLength, inlineLength, base != 0) + LOCATION_BYTES;
  const stub = allocate(CURSOR_STUB, bytes, 0, 0);
  if (stub == 0) return 0;
  const state = (pending ? STATE_PENDING : STATE_LIVE) | ITEM_LOCATED | merged;
  writeItemHeader(stub, version, lifetime, state, keyLength, inlineLength, kind, 0, base, digest);
  memory.copy(itemKeyAt(stub), keyAt, keyLength);
  store<u32>(itemInlineAt(stub), length);
  store<u32>(itemInlineAt(stub), prefixHash, STUB_PREFIX_HASH);
  if (kind == TYPE_EXPIRING_HASH) store<u64>(itemInlineAt(stub), deadlineMs, STUB_INLINE_BYTES);
  setLocation(stub, location);
  commitItem(CURSOR_STUB, expiryFrom(version, lifetime));
  builtBytes += stubRecordBytes(stub);
  return stub;
}
