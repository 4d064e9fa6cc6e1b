/**
 * Lapse: what is left of an item whose time is up, where peers are told of changes.
 *
 * A peer that missed the overwrite of a value may serve that value for good once the new one has
 * expired and nobody has it any more: all that is left is the version up to which the slot has
 * forgotten keys, and that says nothing of this key. So a tombstone takes the item's place.
 *
 * Every owner sees by itself that the time is up, and none must take another's word for it: one
 * clock that is ahead would end items everywhere. So to peers an expired item is a tombstone just
 * below its version (`toldVersion`), which hides what is older and leaves the item itself alone.
 *
 * In a cache most of what there is expires, so these tombstones may be many times as many as those
 * of deleted items. They are kept only while there is room: a lane makes none out of the segments
 * it needs for cleaning, and they are the first to go when somebody has to. Then the slot's
 * forgotten version rises, as it does when an item is evicted.
 *
 * Such a tombstone says what it is by a kind of its own; what a peer was sent of it has another.
 */
import { copyBytes } from "../base/bytes";
import { FEED_PEERS, H_FEED_ON, pageBytes, pageShift } from "../base/layout";
import {
  ITEM_PAGED, ITEM_TOMBSTONE, itemBytes, itemExpiryMs, itemFlags, itemInlineAt, itemInlineLength,
  itemKind, itemVersion,
} from "./item";
import { PAGE_LIST_HEADER, pagedLength, pagesFor, readPages } from "./pages";
import { clearVersion, nowMs } from "./version";

/** So long a tombstone is kept, in milliseconds: longer than any peer is waited for. */
export const TOMBSTONE_MS: u64 = 24 * 3600 * 1000;

/** The kind of a tombstone that took the place of an expired item; no value has it. */
export const KIND_LAPSED: u32 = 0xff;

@inline
export function isPaged(item: u32): bool {
  return (itemFlags(item) & ITEM_PAGED) != 0;
}

/** The length of an item's value, wherever it lies. */
@inline
export function valueLength(item: u32): u32 {
  return isPaged(item) ? pagedLength(item) : itemInlineLength(item);
}

/** The order of the `length` bytes at `at` and an item's value of that length, as memcmp's. */
export function compareValue(at: u32, item: u32, length: u32): i32 {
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
  if (isPaged(item)) readPages(itemInlineAt(item), at);
  else copyBytes(at, itemInlineAt(item), length);
}

/** Bytes that an item occupies in its segment and in pages. */
@inline
export function bytesHeld(item: u32): u32 {
  return itemBytes(item) + (isPaged(item) ? pagesFor(pagedLength(item)) << pageShift : 0);
}

@inline
export function isExpired(item: u32): bool {
  // Never, which is 0, wraps round to the end of time.
  return itemExpiryMs(item) - 1 < nowMs;
}

@inline
export function isCleared(item: u32): bool {
  return itemVersion(item) <= clearVersion;
}

/** Whether a reader finds the item: neither expired, nor cleared, nor a tombstone. */
@inline
export function isAlive(item: u32): bool {
  return !isCleared(item) && !isTombstone(item) && !isExpired(item);
}

/** Whether the item counts towards what a node has: for readers, or as a tombstone from now on. */
@inline
export function isRemembered(item: u32): bool {
  return !isCleared(item) && (!isExpired(item) || hasLapsed(item));
}

@inline
export function isTombstone(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0;
}

/** Whether an item is the tombstone of one that has expired. */
@inline
export function isLapsed(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0 && itemKind(item) == KIND_LAPSED;
}

/**
 * Whether an item that has expired is to be remembered: there are peers, it is no tombstone, and a
 * tombstone of it would not have ended as well.
 */
export function hasLapsed(item: u32): bool {
  if ((atomic.load<u32>(H_FEED_ON) & FEED_PEERS) == 0) return false;
  return (itemFlags(item) & ITEM_TOMBSTONE) == 0 && itemExpiryMs(item) + TOMBSTONE_MS > nowMs;
}

/** Whether an item is remembered for having expired, be it buried or not yet. */
export function isOver(item: u32): bool {
  return isLapsed(item) || (isExpired(item) && hasLapsed(item));
}

/** Whether an item was buried before its time, by a clock that has been set back since. */
@inline
export function isBuriedEarly(item: u32): bool {
  return isLapsed(item) && itemExpiryMs(item) > nowMs + TOMBSTONE_MS;
}

/** The version under which peers know an item. */
export function toldVersion(item: u32): u64 {
  return itemVersion(item) - u64(isOver(item));
}
