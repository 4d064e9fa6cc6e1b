/**
 * Replaces, removes and moves table entries. Each is one compare-and-swap, and the thread that wins
 * it does the accounting for the old item.
 */
import {
  COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED, COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED,
  COUNTER_EXPIRED, COUNTER_ITEMS_ADDED, COUNTER_ITEMS_REMOVED, COUNTER_TOMBSTONES_ADDED,
  COUNTER_TOMBSTONES_REMOVED, count, countBy,
} from "../base/counters";
import {
  L_COMMITTED_DRAFT, L_REMOVING, alignUp, laneAt, laneBlock, lanes, packedBytesMax,
} from "../base/layout";
import { hasRegions } from "../base/policyKind";
import { isLanePinned } from "../memory/epoch";
import { draftHash, hashOfItem } from "../memory/hash";
import {
  ITEM_ALIGN, ITEM_HEADER_BYTES, ITEM_POLICY_STATE, ITEM_SPECIAL_FLAGS, STATE_LIVE, itemBytes,
  itemExpiryMs, itemFlags, itemInlineAt, itemInlineLength, itemKeyAt, itemKeyLength, itemLength,
  itemState, itemVersion, markUnlinked, segmentOfItem, shortKeyLength, shortValueLength,
} from "../memory/item";
import {
  indirectBytes, isAlive, isCleared, isExpired, isExpiryTombstone, isIndirect, isPaged, isTombstone,
} from "../memory/itemStatus";
import { chargePool, listSamePages, ownPages, pagedLength, retirePages } from "../memory/pages";
import { chargeDatabase, chargeOverwrite, chargeSpecial } from "../memory/quota";
import { retireTree } from "../memory/removedTrees";
import { POOL_MAIN, addDead, segmentWord, wordPool } from "../memory/segment";
import { accountStubInsert, accountStubRemove, isStub } from "../memory/stub";
import { headNodeBytes, isBuildDraft, isTree, markSeen } from "../memory/treeNode";
import { raiseFloor } from "../memory/version";
import { beginRevival, endRevival } from "./chainDatabases";
import { ENTRY_STAMP, newStamp } from "./changeStamp";
import { EVENTS_EXPIRED, hasEvents, notifyRemoval } from "./events";
import { raiseWatermark } from "./evictionWatermark";
import { noteEviction } from "./incompleteDatabases";
import { countInSlot } from "./keyCounts";
import { noteLostBuild } from "./lostBuilds";
import { joinRegion, leaveRegion } from "./regionCounts";
import { bucketOf, entryItem, entryOf, find, foundEntry, swapEntry } from "./table";

/** The pool charged for an item. Always main under W-TinyLFU, whose segments change pool. */
@inline
export function poolOfItem(item: u32): u32 {
  if (hasRegions()) return POOL_MAIN;
  return wordPool(segmentWord(segmentOfItem(item)));
}

/** The bytes of a tree's nodes, or the length of a paged value minus that of its page list. */
@inline
function extraBytes(item: u32): u64 {
  return isTree(item) ? u64(headNodeBytes(item)) : u64(pagedLength(item)) - itemInlineLength(item);
}

/** Counts the removal of an item that has expired, unless it was also cleared. */
@inline
function countIfExpired(item: u32): void {
  if (!isCleared(item) && isExpired(item)) countBy(COUNTER_EXPIRED, u64(!isTombstone(item)));
}

/** Counts a tombstone under `all`, and also under `deleted` if a delete left it. */
function countTombstone(item: u32, all: u32, deleted: u32): void {
  count(all);
  if (!isExpiryTombstone(item)) count(deleted);
}

/**
 * Accounts for an item that entered the table. `policyState` is its initial value, since other
 * threads may already have changed it. `samePages` means it shares the previous item's pages.
 */
@inline
export function accountInsert(item: u32, policyState: u32, samePages: bool): void {
  countInsert(itemLength(item), policyState);
  if (itemFlags(item) & ITEM_SPECIAL_FLAGS) accountSpecialInsert(item, samePages);
  else chargeDatabase(item, itemBytes(item), 1);
}

@inline
function countInsert(length: u32, policyState: u32): void {
  countBy(COUNTER_BYTES_ADDED, length);
  count(COUNTER_ITEMS_ADDED);
  if (hasRegions()) joinRegion(policyState);
}

function accountSpecialInsert(item: u32, samePages: bool): void {
  chargeSpecial(item, 1);
  if (isTombstone(item)) countTombstone(item, COUNTER_TOMBSTONES_ADDED, COUNTER_DELETED_ADDED);
  if (isStub(item)) accountStubInsert(item);
  if (!isIndirect(item)) return;
  countBy(COUNTER_BYTES_ADDED, extraBytes(item));
  if (!samePages || isTree(item)) chargePool(poolOfItem(item), i64(indirectBytes(item)));
  if (isPaged(item)) ownPages(item);
}

/**
 * Records the item being removed (0 = done), so that lane recovery can retire its pages or nodes if
 * this thread dies midway.
 */
@inline
export function setRemoving(item: u32): void {
  store<u32>(laneAt, item, L_REMOVING);
}

/** Accounts for an item that left the table, and retires its pages or nodes unless `keepPages`. */
@inline
function accountRemove(item: u32, keepPages: bool): void {
  if (itemFlags(item) & ITEM_SPECIAL_FLAGS) accountSpecialRemove(item, keepPages);
  else chargeDatabase(item, itemBytes(item), -1);
  countRemove(item, itemLength(item), itemBytes(item));
}

@inline
function countRemove(item: u32, length: u32, bytes: u32): void {
  countBy(COUNTER_BYTES_REMOVED, length);
  count(COUNTER_ITEMS_REMOVED);
  if (hasRegions()) leaveRegion(item);
  addDead(segmentOfItem(item), bytes);
}

/** Fast-path accounting for a live, simple item overwritten by a simple one of `length` bytes. */
@inline
export function accountSimpleReplace(old: u32, item: u32, length: u32, policyState: u32): void {
  const oldLength = ITEM_HEADER_BYTES + shortKeyLength(old) + shortValueLength(old);
  countInsert(length, policyState);
  countRemove(old, oldLength, alignUp(oldLength, ITEM_ALIGN));
  chargeOverwrite(old, alignUp(oldLength, ITEM_ALIGN), item, alignUp(length, ITEM_ALIGN));
  markUnlinked(old);
}

function accountSpecialRemove(item: u32, keepPages: bool): void {
  chargeSpecial(item, -1);
  if (isTombstone(item)) countTombstone(item, COUNTER_TOMBSTONES_REMOVED, COUNTER_DELETED_REMOVED);
  if (isStub(item)) accountStubRemove(item);
  if (!isIndirect(item)) return;
  countBy(COUNTER_BYTES_REMOVED, extraBytes(item));
  if (isTree(item)) chargePool(poolOfItem(item), -i64(headNodeBytes(item)));
  if (keepPages) return;
  if (isTree(item)) retireTree(item);
  else retirePages(itemInlineAt(item), poolOfItem(item));
}

/** Whether `accountSimpleReplace` is enough for an item. */
@inline
function isSimple(item: u32): bool {
  if ((itemFlags(item) & ITEM_SPECIAL_FLAGS) != 0 || shortKeyLength(item) == 0) return false;
  return shortValueLength(item) <= packedBytesMax;
}

/** Whether `item` is only `old` after its expiry, or after a move to or from the disk. */
@inline
function isOtherForm(old: u32, item: u32): bool {
  if (itemVersion(item) != itemVersion(old)) return false;
  if (isStub(item) || isExpiryTombstone(item)) return true;
  return isStub(old) && !isTombstone(item) && itemExpiryMs(item) == itemExpiryMs(old);
}

/** Replaces `entry` with `item`. Pass `samePages` if the items share their pages or nodes. */
export function replaceEntry(at: u32, entry: u64, hash: u64, item: u32, samePages: bool): bool {
  if (!ASC_NO_ASSERT) assert(isLanePinned() && itemState(item) == STATE_LIVE);
  const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
  const old = entryItem(entry);
  const retires = !samePages && isIndirect(old);
  markSeen(old);
  if (retires) setRemoving(old);
  const stamp = isOtherForm(old, item) ? entry & ENTRY_STAMP : newStamp(item);
  const revives = isTombstone(old) && !isTombstone(item);
  if (revives) beginRevival(bucketOf(hash), item);
  const isSwapped = swapEntry(at, entry, entryOf(hash, item) | stamp);
  if (revives) endRevival();
  if (!isSwapped) {
    if (retires) setRemoving(0);
    return false;
  }
  countIfExpired(old);
  // An item that only changes its form, such as to a stub, is still there.
  if (hasEvents(EVENTS_EXPIRED) && isExpired(old)) {
    if (isTombstone(item) || itemVersion(item) != itemVersion(old)) notifyRemoval(old);
  }
  if (isSimple(old) && isSimple(item)) {
    accountSimpleReplace(old, item, itemLength(item), policyState);
    return true;
  }
  accountInsert(item, policyState, samePages);
  accountRemove(old, samePages);
  countInSlot(old, item);
  if (retires) setRemoving(0);
  markUnlinked(old);
  return true;
}

/**
 * Removes an entry, first raising the eviction watermark, and the floor to `version`. The item is
 * not flagged as unlinked: most removals come from a cleaner about to retire the segment, and the
 * store would dirty a cache line for nothing.
 */
@inline
export function removeEntry(at: u32, entry: u64, hash: u64, version: u64): bool {
  const item = entryItem(entry);
  // Only a delete has a version of its own, and its command reports it.
  const isDelete = version != itemVersion(item);
  raiseWatermark(item);
  if (!isDelete) noteEviction(item);
  if (!dropEntry(at, entry, hash, version)) return false;
  if (!isDelete) notifyRemoval(item);
  return true;
}

/** Like `removeEntry`, without raising the eviction watermark. */
export function dropEntry(at: u32, entry: u64, hash: u64, version: u64): bool {
  raiseFloor(hash, version);
  const item = entryItem(entry);
  const retires = isIndirect(item);
  markSeen(item);
  if (retires) setRemoving(item);
  const removed = swapEntry(at, entry, 0);
  if (removed) {
    accountRemove(item, false);
    countInSlot(item, 0);
    if (retires && isBuildDraft(item) && isAlive(item)) noteLostBuild(draftHash(hash));
  }
  if (retires) setRemoving(0);
  return removed;
}

/** Removes the entry of a draft, whose nodes stay for another head. */
export function detachDraft(at: u32, entry: u64): bool {
  const draft = entryItem(entry);
  markSeen(draft);
  if (!swapEntry(at, entry, 0)) return false;
  accountRemove(draft, true);
  markUnlinked(draft);
  return true;
}

/** Whether a lane may have detached the draft of the key with `hash`, and not yet published it. */
export function isCommittingDraft(hash: u64): bool {
  for (let n: u32 = 0; n < lanes; n++) {
    const draft = atomic.load<u32>(laneBlock(n), L_COMMITTED_DRAFT);
    if (draft != 0 && hashOfItem(draft) == draftHash(hash)) return true;
  }
  return false;
}

/** Removes the entry of an expired or cleared item. */
export function removeDead(at: u32, entry: u64, hash: u64): bool {
  const item = entryItem(entry);
  if (!removeEntry(at, entry, hash, itemVersion(item))) return false;
  countIfExpired(item);
  return true;
}

/** Points an entry at a relocated copy of its item. */
export function moveEntry(at: u32, entry: u64, hash: u64, copy: u32): bool {
  const policyState = u32(load<u8>(copy, ITEM_POLICY_STATE));
  const old = entryItem(entry);
  markSeen(old);
  if (!swapEntry(at, entry, entryOf(hash, copy) | (entry & ENTRY_STAMP))) return false;
  if (hasRegions()) {
    joinRegion(policyState);
    leaveRegion(old);
  }
  if (isPaged(copy)) ownPages(copy);
  addDead(segmentOfItem(old), itemBytes(old));
  return true;
}

/**
 * Retires the pages of the item that dead lane `n` was removing, unless the item in the table still
 * references them.
 */
export function recoverRemoval(n: u32): void {
  const item = load<u32>(laneBlock(n), L_REMOVING);
  if (item != 0 && isPaged(item) && !arePagesStored(item)) {
    retirePages(itemInlineAt(item), poolOfItem(item));
  }
  // This comes last, because recovery may be interrupted and repeated.
  store<u32>(laneBlock(n), 0, L_REMOVING);
}

function arePagesStored(item: u32): bool {
  if (!find(hashOfItem(item), itemKeyAt(item), itemKeyLength(item))) return false;
  const stored = entryItem(foundEntry);
  return isPaged(stored) && listSamePages(itemInlineAt(stored), itemInlineAt(item));
}
