/**
 * Item predicates (alive, expired, cleared), value access, and the rules for expiry tombstones.
 *
 * With replication, an expired item is replaced by an expiry tombstone. Otherwise a peer that
 * missed an overwrite could serve the old value forever once the new one has expired everywhere:
 * only the slot's eviction watermark would remain, and it says nothing about a specific key.
 *
 * Each replica detects expiry by its own clock, so that one fast clock cannot expire items across
 * the cluster. Peers therefore see an expired item as a tombstone just below its version
 * (`replicatedVersion`), which supersedes older values but not the item itself.
 *
 * Most cache items expire, so expiry tombstones can far outnumber those of deletes. They are kept
 * only while memory allows: they never use the cleaners' reserve, and they are evicted first, which
 * raises the eviction watermark like any eviction.
 *
 * An expiry tombstone is marked by KIND_EXPIRED. The copy sent to a peer has an ordinary kind.
 */
import { copyBytes } from "../base/bytes";
import { FEED_PEERS, H_FEED_CONSUMERS, pageBytes, pageShift } from "../base/layout";
import { hasExpiryHorizon, isBeyondHorizon, seesRetained } from "./expiryHorizon";
import { flatten } from "./flatten";
import {
  ITEM_PAGED, ITEM_TOMBSTONE, ITEM_TREE, itemBytes, itemDatabase, itemExpiryMs, itemFlags,
  itemInlineAt, itemInlineLength, itemKind, itemVersion,
} from "./item";
import { PACKED_HEADER_BYTES, digestOf, isCollection, statedCountAt } from "./packed";
import { PAGE_LIST_HEADER, pagedLength, pagesFor, readPages } from "./pages";
import { HEAD_COUNT, headDigest, headNodeBytes, isDraft, isTree } from "./treeNode";
import { clearVersion, clearVersionOf, hiddenVersion, nowMs } from "./version";
import { isWithheldIn, withheldVersion } from "./withholding";

/** The tombstone grace period in milliseconds, longer than any wait for an absent peer. */
export const TOMBSTONE_GRACE_MS: u64 = 24 * 3600 * 1000;

/** The kind of an expiry tombstone; never used by a value. */
export const KIND_EXPIRED: u32 = 0xff;
/** The kind of a tombstone that is a lease (`commands/lease.ts`); never used by a value. */
export const KIND_LEASE: u32 = 0xfe;

@inline
export function isPaged(item: u32): bool {
  return (itemFlags(item) & ITEM_PAGED) != 0;
}

/** Whether the value is in pages or in the nodes of a tree. */
@inline
export function isIndirect(item: u32): bool {
  return (itemFlags(item) & (ITEM_PAGED | ITEM_TREE)) != 0;
}

/** The length of an item's value. A page list and a head both start with it. */
@inline
export function valueLength(item: u32): u32 {
  return isIndirect(item) ? load<u32>(itemInlineAt(item)) : itemInlineLength(item);
}

/** The count of a collection, which is not checked against its elements; otherwise 0. */
export function statedCount(item: u32): u32 {
  const at = itemInlineAt(item);
  if (isTree(item)) return load<u32>(at, HEAD_COUNT);
  if (!isCollection(itemKind(item)) || valueLength(item) < PACKED_HEADER_BYTES) return 0;
  return statedCountAt(itemKind(item), isPaged(item) ? load<u32>(at, PAGE_LIST_HEADER) : at);
}

/**
 * Compares `length` bytes at `at` with an item's value of the same length, like memcmp. A tree is
 * compared by its digest.
 */
export function compareValue(at: u32, item: u32, length: u32): i32 {
  if (isTree(item)) {
    const digest = digestOf(itemKind(item), at, length);
    return i32(digest > headDigest(item)) - i32(digest < headDigest(item));
  }
  if (!isPaged(item)) return memory.compare(at, itemInlineAt(item), length);
  let page = itemInlineAt(item) + PAGE_LIST_HEADER;
  for (let done: u32 = 0; done < length; done += pageBytes) {
    const part = min<u32>(pageBytes, length - done);
    const order = memory.compare(at + done, load<u32>(page), part);
    if (order != 0) return order;
    page += 4;
  }
  return 0;
}

/** Copies an item's value to `at`. */
export function copyValue(at: u32, item: u32, length: u32): void {
  if (!isIndirect(item)) copyBytes(at, itemInlineAt(item), length);
  else if (isTree(item)) flatten(item, at);
  else readPages(itemInlineAt(item), at);
}

/** Bytes of the pages or nodes of an item that `isIndirect`. */
export function indirectBytes(item: u32): u32 {
  return isTree(item) ? headNodeBytes(item) : pagesFor(pagedLength(item)) << pageShift;
}

/** Bytes that an item occupies in its segment, and in pages or nodes. */
@inline
export function itemFootprint(item: u32): u32 {
  return itemBytes(item) + (isIndirect(item) ? indirectBytes(item) : 0);
}

/** Whether the item has expired for clients, which is by this node's clock. */
@inline
export function isExpiredByClock(item: u32): bool {
  // An expiry of 0 (never) wraps around to the maximum.
  return itemExpiryMs(item) - 1 < nowMs;
}

/** For an item that `isExpiredByClock`: see `expiryHorizon.ts`. */
function isRetained(item: u32): bool {
  return isBeyondHorizon(itemDatabase(item), itemExpiryMs(item));
}

/** Whether the item has expired for the running request. */
@inline
export function isExpired(item: u32): bool {
  return isExpiredByClock(item) && !(seesRetained && isRetained(item));
}

/** Whether the item is expired or cleared, and may leave the table. */
@inline
export function isRemovable(item: u32): bool {
  return (isExpiredByClock(item) && !(hasExpiryHorizon() && isRetained(item))) || isCleared(item);
}

@inline
export function isCleared(item: u32): bool {
  return itemVersion(item) <= clearVersion && isClearedInDatabase(item);
}

function isClearedInDatabase(item: u32): bool {
  return itemVersion(item) <= clearVersionOf(itemDatabase(item));
}

/** See `withholding.ts`. */
export function isWithheld(item: u32): bool {
  return itemVersion(item) <= withheldVersion && isWithheldIn(itemDatabase(item))
    && !isTombstone(item);
}

/** Whether the item is cleared, or withheld from the running request. */
@inline
export function isHidden(item: u32): bool {
  return itemVersion(item) <= hiddenVersion && isHiddenInDatabase(item);
}

function isHiddenInDatabase(item: u32): bool {
  return isCleared(item) || (!seesRetained && isWithheld(item));
}

/** Whether the item is visible to reads: not expired, not hidden and not a tombstone. */
@inline
export function isAlive(item: u32): bool {
  return !isHidden(item) && !isTombstone(item) && !isExpired(item);
}

/** Whether peers see the item, as a value or as a tombstone. */
@inline
export function isVisibleToPeers(item: u32): bool {
  return !isCleared(item) && (!isExpired(item) || needsExpiryTombstone(item));
}

@inline
export function isTombstone(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0;
}

@inline
export function isExpiryTombstone(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0 && itemKind(item) == KIND_EXPIRED;
}

/** Whether the item is a lease that no clear has voided. It may have ended. */
@inline
export function isLease(item: u32): bool {
  return isTombstone(item) && itemKind(item) == KIND_LEASE && !isCleared(item);
}

/**
 * Whether an expired item should leave a tombstone: replication is on, the item is not itself a
 * tombstone, and the grace period has not passed.
 */
export function needsExpiryTombstone(item: u32): bool {
  if ((atomic.load<u32>(H_FEED_CONSUMERS) & FEED_PEERS) == 0 || isDraft(item)) return false;
  return (itemFlags(item) & ITEM_TOMBSTONE) == 0 && itemExpiryMs(item) + TOMBSTONE_GRACE_MS > nowMs;
}

/** Whether an item is an expiry tombstone, or has expired and is due to become one. */
export function isExpiredForPeers(item: u32): bool {
  return isExpiryTombstone(item) || (isExpired(item) && needsExpiryTombstone(item));
}

/** The version of an item as reported to peers. */
export function replicatedVersion(item: u32): u64 {
  return itemVersion(item) - u64(isExpiredForPeers(item));
}
