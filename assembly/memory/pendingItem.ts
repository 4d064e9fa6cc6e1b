/**
 * Builds pending items. A write builds its item completely in the lane's own segment, then either
 * publishes it or discards it.
 */
import { copyBytes } from "../base/bytes";
import {
  PAGES_PER_SEGMENT, alignUp, pageBytes, pageShift, segmentBytes, tierMinBytes, usableSegments,
} from "../base/layout";
import { STATUS_NO_SPACE, STATUS_OK, STATUS_TOO_LARGE } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import {
  CURSOR_TOMBSTONE, allocate, bump, chargeCursor, commitItem, hasSpace, survivorReserve,
  undoAllocation,
} from "./allocator";
import {
  ITEM_ALIGN, ITEM_HEADER_BYTES, ITEM_LOCATED, ITEM_PAGED, ITEM_SHORT_VALUE_MAX, ITEM_UNLINKED,
  STATE_LIVE, STATE_PENDING, expiryFrom, itemBytesFor, itemFlags, itemInlineAt, itemInlineLength,
  itemKeyAt, itemKeyLength, itemKind, itemVersion, lifetimeFor, locationBytes, writeItemHeader,
} from "./item";
import { fillPages, pageListBytes, pagesFor, releasePages, takePages } from "./pages";
import { blockingEpoch } from "./segment";

/** The cursor of the pending item, needed to discard it. */
let pendingCursor: u32 = 0;
/** After a failed allocation, the epoch that must pass before it can succeed; 0 = not blocked. */
export let blockedEpoch: u64 = 0;
/** After a failed allocation, the pages it needed; 0 if it needed a segment. */
export let pagesNeeded: u32 = 0;
/** The segments that the deferred request needs at once for the nodes of a tree, or 0. */
export let nodeSegmentsNeeded: u32 = 0;

/** Whether a value of this length is stored in pages. */
@inline
function goesToPages(keyLength: u32, length: u32): bool {
  return length > pageBytes && itemBytesFor(keyLength, length) > segmentBytes >> 2;
}

/** STATUS_OK if such an item can ever fit. One value may take at most half of the arena. */
export function fitsArena(keyLength: u32, length: u32, renewed: bool = false): u32 {
  if (!goesToPages(keyLength, length)) {
    return itemBytesFor(keyLength, length, renewed) + locationBytesFor(length) <= segmentBytes
      ? STATUS_OK : STATUS_TOO_LARGE;
  }
  if (pagesFor(length) > (usableSegments() / 2) * PAGES_PER_SEGMENT) return STATUS_NO_SPACE;
  const bytes = itemBytesFor(keyLength, pageListBytes(length), renewed) + locationBytesFor(length);
  return bytes <= segmentBytes ? STATUS_OK : STATUS_NO_SPACE;
}

/** Bytes reserved for the disk location of a value of this length. */
@inline
function locationBytesFor(length: u32): u32 {
  return tierMinBytes != 0 && length >= tierMinBytes ? locationBytes(ITEM_LOCATED) : 0;
}

/** Allocates an item in `pool`; returns 0 on failure. */
@inline
function reserve(pool: u32, bytes: u32): u32 {
  pendingCursor = pool;
  pagesNeeded = 0;
  blockedEpoch = 0;
  return hasSpace(pool, bytes) ? bump(pool, bytes) : reserveInNewSegment(pool, bytes);
}

function reserveInNewSegment(pool: u32, bytes: u32): u32 {
  const item = allocate(pool, bytes, survivorReserve(), 0);
  if (item == 0) blockedEpoch = blockingEpoch(survivorReserve());
  return item;
}

@inline
export function clearBlockedEpoch(): void {
  blockedEpoch = 0;
  nodeSegmentsNeeded = 0;
}

/** Records that the current request is deferred until `count` segments are free for it. */
export function needSegments(count: u32): void {
  nodeSegmentsNeeded = count;
  blockedEpoch = blockingEpoch(survivorReserve());
}

/**
 * Builds an item; returns 0 if no memory is available now. ITEM_LOCATED in `flags` reserves a disk
 * location if there is a tier and the value is long enough. Pass `pending` for `insertItem`;
 * otherwise the item starts live, for `replaceEntry`. It is renewed unless `base` is 0.
 */
export function buildItem(
  pool: u32, version: u64, expiryMs: u64, flags: u32, pending: bool, keyAt: u32, keyLength: u32,
  valueAt: u32, length: u32, kind: u32, policyState: u32, base: u64 = 0, digest: u32 = 0,
): u32 {
  const paged = goesToPages(keyLength, length);
  const inlineLength = paged ? pageListBytes(length) : length;
  if (locationBytesFor(length) == 0) flags &= ~ITEM_LOCATED;
  const inlineBytes = itemBytesFor(keyLength, inlineLength, base != 0);
  const item = reserve(pool, inlineBytes + locationBytes(flags));
  if (item == 0) return 0;
  const lifetime = lifetimeFor(version, expiryMs);
  const state = (pending ? STATE_PENDING : STATE_LIVE) | flags | (paged ? ITEM_PAGED : 0);
  writeItemHeader(
    item, version, lifetime, state, keyLength, inlineLength, kind, policyState, base, digest,
  );
  if (flags & ITEM_LOCATED) store<u64>(item + inlineBytes, 0);
  copyBytes(itemKeyAt(item), keyAt, keyLength);
  if (paged) {
    if (!takePages(item, itemInlineAt(item), length)) {
      pagesNeeded = pagesFor(length);
      undoAllocation(pool, item);
      return 0;
    }
    fillPages(itemInlineAt(item), valueAt, length);
    chargeCursor(pool, pagesFor(length) << pageShift);
  } else {
    copyBytes(itemInlineAt(item), valueAt, length);
  }
  commitItem(pool, expiryFrom(version, lifetime));
  return item;
}

/** The longest value that is stored inline, with a short header and without a disk location. */
@inline
export function simpleLengthMax(): u32 {
  return min<u32>(min<u32>(pageBytes, ITEM_SHORT_VALUE_MAX), tierMinBytes - 1);
}

/** Fast path of `buildItem`, for a short key directly followed by such a value. */
@inline
export function buildSimpleItem(
  pool: u32, version: u64, expiryMs: u64, state: u32, keyAt: u32, keyLength: u32, length: u32,
  kind: u32, policyState: u32,
): u32 {
  const item = reserve(pool, alignUp(ITEM_HEADER_BYTES + keyLength + length, ITEM_ALIGN));
  if (item == 0) return 0;
  const lifetime = lifetimeFor(version, expiryMs);
  writeItemHeader(item, version, lifetime, state, keyLength, length, kind, policyState);
  copyBytes(item + ITEM_HEADER_BYTES, keyAt, keyLength + length);
  commitItem(pool, expiryFrom(version, lifetime));
  return item;
}

/**
 * Builds a live copy of `old` with a new version and expiry, and no disk location yet. The copy
 * shares its pages. It keeps ITEM_MERGED, because the version of a touch can still be below the
 * floor. It is renewed unless `base` is 0.
 */
export function buildCopy(
  old: u32, pool: u32, version: u64, expiryMs: u64, merged: u32, policyState: u32, base: u64,
  digest: u32,
): u32 {
  const keyLength = itemKeyLength(old);
  const inlineLength = itemInlineLength(old);
  const flags = (itemFlags(old) & ~ITEM_UNLINKED) | merged | STATE_LIVE;
  const inlineBytes = itemBytesFor(keyLength, inlineLength, base != 0);
  const item = reserve(pool, inlineBytes + locationBytes(flags));
  if (item == 0) return 0;
  const lifetime = lifetimeFor(version, expiryMs);
  if (flags & ITEM_LOCATED) store<u64>(item + inlineBytes, 0);
  writeItemHeader(
    item, version, lifetime, flags, keyLength, inlineLength, itemKind(old), policyState, base,
    digest,
  );
  memory.copy(itemKeyAt(item), itemKeyAt(old), keyLength + inlineLength);
  // Unlike a write, the request is far smaller than the copy.
  chargeBudget(inlineBytes >> 10);
  commitItem(pool, expiryFrom(version, lifetime));
  return item;
}

/**
 * Builds a live tombstone with the key and version of `old`. Returns 0 rather than use a segment
 * that the cleaners need. Does not affect the state of the pending item.
 */
export function buildTombstone(
  old: u32, flags: u32, expiryMs: u64, kind: u32, policyState: u32,
): u32 {
  const keyLength = itemKeyLength(old);
  const item = allocate(CURSOR_TOMBSTONE, itemBytesFor(keyLength, 0), 2 * survivorReserve(), 0);
  if (item == 0) return 0;
  const version = itemVersion(old);
  const lifetime = lifetimeFor(version, expiryMs);
  writeItemHeader(item, version, lifetime, flags | STATE_LIVE, keyLength, 0, kind, policyState);
  memory.copy(itemKeyAt(item), itemKeyAt(old), keyLength);
  commitItem(CURSOR_TOMBSTONE, expiryFrom(version, lifetime));
  return item;
}

/** Frees the pages of an unpublished item. */
@inline
export function releasePendingPages(item: u32): void {
  if ((itemFlags(item) & ITEM_PAGED) == 0) return;
  releasePages(itemInlineAt(item), pagesFor(load<u32>(itemInlineAt(item))));
}

export function discardPending(item: u32, ownsPages: bool): void {
  if (ownsPages) releasePendingPages(item);
  undoAllocation(pendingCursor, item);
}
