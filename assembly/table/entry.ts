/**
 * What happens to an entry: it is replaced, removed or moved, each by one compare-and-swap, and
 * whoever wins settles the accounts of the item that left.
 */
import {
  COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED, COUNTER_CLEARED, COUNTER_DELETED_ADDED,
  COUNTER_DELETED_REMOVED, COUNTER_EXPIRED, COUNTER_ITEMS_ADDED, COUNTER_ITEMS_REMOVED,
  COUNTER_TOMBSTONES_ADDED, COUNTER_TOMBSTONES_REMOVED, count, countBy,
} from "../base/counters";
import { L_LEAVING, alignUp, laneAt, laneBlock } from "../base/layout";
import { hasRegions } from "../base/policyKind";
import { hashOfItem } from "../memory/hash";
import {
  ITEM_ALIGN, ITEM_HEADER_BYTES, ITEM_RANK, ITEM_UNUSUAL, itemBytes, itemFlags, itemInlineAt,
  itemInlineLength, itemKeyAt, itemKeyLength, itemLength, itemVersion, markGone, segmentOfItem,
  shortKeyLength, shortValueLength,
} from "../memory/item";
import { listSamePages, ownPages, pagedLength, retirePages, weighPages } from "../memory/pages";
import { POOL_MAIN, addDead, segmentWord, wordPool } from "../memory/segment";
import { isCleared, isExpired, isLapsed, isPaged, isTombstone } from "../memory/status";
import { isStub, stubEntered, stubLeft } from "../memory/stub";
import { raiseFloor } from "../memory/version";
import { forget } from "./forgotten";
import { joinRegion, quitRegion } from "./regionCounts";
import { entryItem, entryOf, find, foundEntry, swapEntry } from "./table";

/** The pool an item is weighed with: always one where segments go from pool to pool. */
@inline
export function poolOfItem(item: u32): u32 {
  if (hasRegions()) return POOL_MAIN;
  return wordPool(segmentWord(segmentOfItem(item)));
}

/** Bytes that a value in pages has more than its list. */
@inline
function bytesBeyond(item: u32): u64 {
  return u64(pagedLength(item)) - itemInlineLength(item);
}

/** Counts why an item that readers no longer found has left. */
@inline
function countEnd(item: u32): void {
  if (isCleared(item)) count(COUNTER_CLEARED);
  else if (isExpired(item)) countBy(COUNTER_EXPIRED, u64(!isTombstone(item)));
}

/** Counts a tombstone under `all`, and one of a delete also under `deleted`. */
function countTombstone(item: u32, all: u32, deleted: u32): void {
  count(all);
  if (!isLapsed(item)) count(deleted);
}

/**
 * Settles the accounts of an item that entered the table with `rank`, which others may change, and
 * with the `samePages` as the item before or its own.
 */
@inline
export function entered(item: u32, rank: u32, samePages: bool): void {
  countEntered(itemLength(item), rank);
  if (itemFlags(item) & ITEM_UNUSUAL) unusualEntered(item, samePages);
}

@inline
function countEntered(length: u32, rank: u32): void {
  countBy(COUNTER_BYTES_ADDED, length);
  count(COUNTER_ITEMS_ADDED);
  if (hasRegions()) joinRegion(rank);
}

function unusualEntered(item: u32, samePages: bool): void {
  if (isTombstone(item)) countTombstone(item, COUNTER_TOMBSTONES_ADDED, COUNTER_DELETED_ADDED);
  if (isStub(item)) stubEntered(item);
  if (!isPaged(item)) return;
  countBy(COUNTER_BYTES_ADDED, bytesBeyond(item));
  if (!samePages) weighPages(itemInlineAt(item), poolOfItem(item));
  ownPages(itemInlineAt(item));
}

/**
 * Notes that the pages of an item are about to go with it, or that they are gone (0): if this
 * thread dies in between, nobody else knows of them.
 */
@inline
function noteLeaving(item: u32): void {
  store<u32>(laneAt, item, L_LEAVING);
}

/** Settles the accounts of an item that left the table; its pages stay when `keepPages`. */
@inline
function left(item: u32, keepPages: bool): void {
  if (itemFlags(item) & ITEM_UNUSUAL) unusualLeft(item, keepPages);
  countLeaving(item, itemLength(item), itemBytes(item));
}

@inline
function countLeaving(item: u32, length: u32, bytes: u32): void {
  countBy(COUNTER_BYTES_REMOVED, length);
  count(COUNTER_ITEMS_REMOVED);
  if (hasRegions()) quitRegion(item);
  addDead(segmentOfItem(item), bytes);
}

/** Settles the accounts of a living, plain item that gave way to a plain one of `length`. */
@inline
export function replacedPlainly(old: u32, length: u32, rank: u32): void {
  const oldLength = ITEM_HEADER_BYTES + shortKeyLength(old) + shortValueLength(old);
  countEntered(length, rank);
  countLeaving(old, oldLength, alignUp(oldLength, ITEM_ALIGN));
  markGone(old);
}

function unusualLeft(item: u32, keepPages: bool): void {
  if (isTombstone(item)) countTombstone(item, COUNTER_TOMBSTONES_REMOVED, COUNTER_DELETED_REMOVED);
  if (isStub(item)) stubLeft(item);
  if (!isPaged(item)) return;
  countBy(COUNTER_BYTES_REMOVED, bytesBeyond(item));
  if (!keepPages) retirePages(itemInlineAt(item), poolOfItem(item));
}

/**
 * Puts `item` in the place of `entry`. When it lists the same pages as the item before, say so.
 */
export function replaceEntry(at: u32, entry: u64, hash: u64, item: u32, samePages: bool): bool {
  const rank = u32(load<u8>(item, ITEM_RANK));
  const old = entryItem(entry);
  const retires = !samePages && isPaged(old);
  if (retires) noteLeaving(old);
  if (!swapEntry(at, entry, entryOf(hash, item))) {
    if (retires) noteLeaving(0);
    return false;
  }
  countEnd(old);
  entered(item, rank, samePages);
  left(old, samePages);
  if (retires) noteLeaving(0);
  markGone(old);
  return true;
}

/**
 * Removes an entry, raising the floor to `version` first. The item is not marked as gone: a
 * cleaner, which removes most, is about to leave its segment, and a mark would be written back.
 */
@inline
export function removeEntry(at: u32, entry: u64, hash: u64, version: u64): bool {
  forget(entryItem(entry));
  return dropEntry(at, entry, hash, version);
}

/** The same for what is not forgotten, but somebody else's. */
export function dropEntry(at: u32, entry: u64, hash: u64, version: u64): bool {
  raiseFloor(hash, version);
  const item = entryItem(entry);
  const retires = isPaged(item);
  if (retires) noteLeaving(item);
  const removed = swapEntry(at, entry, 0);
  if (removed) left(item, false);
  if (retires) noteLeaving(0);
  return removed;
}

/** Removes the entry of an item that readers no longer find. */
export function removeEnded(at: u32, entry: u64, hash: u64): bool {
  const item = entryItem(entry);
  if (!removeEntry(at, entry, hash, itemVersion(item))) return false;
  countEnd(item);
  return true;
}

/** Points an entry at a copy of its item elsewhere. */
export function moveEntry(at: u32, entry: u64, hash: u64, copy: u32): bool {
  const rank = u32(load<u8>(copy, ITEM_RANK));
  if (!swapEntry(at, entry, entryOf(hash, copy))) return false;
  const old = entryItem(entry);
  if (hasRegions()) {
    joinRegion(rank);
    quitRegion(old);
  }
  if (isPaged(copy)) ownPages(itemInlineAt(copy));
  addDead(segmentOfItem(old), itemBytes(old));
  return true;
}

/**
 * Retires the pages of an item that lane `n`, now dead, took out of the table; unless it did not,
 * or the item in its place lists them too.
 */
export function recoverLeaving(n: u32): void {
  const item = load<u32>(laneBlock(n), L_LEAVING);
  if (item == 0) return;
  store<u32>(laneBlock(n), 0, L_LEAVING);
  if (find(hashOfItem(item), itemKeyAt(item), itemKeyLength(item))) {
    const there = entryItem(foundEntry);
    if (isPaged(there) && listSamePages(itemInlineAt(there), itemInlineAt(item))) return;
  }
  retirePages(itemInlineAt(item), poolOfItem(item));
}
