/**
 * Bump allocation from segments owned by one lane. A lane fills up to four segments at once: for
 * each pool, one for new items and one for items relocated by compaction. With a disk tier it fills
 * two more for stubs, and with trees two more for their nodes. Tombstones take one more.
 *
 *   cursor, 32 bytes   0 next free byte u32 | 4 end u32 | 8 segment header u32
 *                      12 bytes of pages referenced by its items u32
 *                      16 committed: end of the last complete item u32
 *                      20 start of the update u32, for nodes
 *                      24 latest expiry of its items u64
 *
 * The committed offset is stored after the item is written, so a walk over the segment sees only
 * complete items, even if the lane has died. It is copied to the segment header only on sealing:
 * every overwrite reads segment headers, so updating one per item would bounce its cache line
 * between cores.
 */
import {
  H_HAS_TREES, H_LANES_ATTACHED, L_CURSORS, L_FILLED, enforcedQuotas, lane, laneAt, laneBlock,
  segmentBytes, segmentShift, tierMinBytes, usableSegments,
} from "../base/layout";
import {
  NEVER_EXPIRES, POOL_BRANCH, POOL_LEAF, POOL_MAIN, POOL_SMALL, POOL_STUB, POOL_TOMBSTONE,
  SEGMENT_ACTIVE, SEGMENT_EXPIRES_BY, SEGMENT_USED, claimSegment, extraFree, freeHint, isFilledBy,
  nextAge, sealSegment, segmentBase, segmentUsed, segmentWord, wordLane, wordState,
} from "./segment";

export const CURSOR_SMALL: u32 = 0;
export const CURSOR_MAIN: u32 = 1;
export const CURSOR_COMPACT_SMALL: u32 = 2;
export const CURSOR_COMPACT_MAIN: u32 = 3;
export const CURSOR_STUB: u32 = 4;
export const CURSOR_COMPACT_STUB: u32 = 5;
export const CURSOR_TOMBSTONE: u32 = 6;
export const CURSOR_LEAF: u32 = 7;
export const CURSOR_BRANCH: u32 = 8;
export const CURSORS: u32 = 9;
export const CURSOR_BYTES: u32 = 32;
export const CURSOR_NEXT: u32 = 0;
export const CURSOR_END: u32 = 4;
export const CURSOR_SEGMENT: u32 = 8;
export const CURSOR_PAGED: u32 = 12;
export const CURSOR_COMMITTED: u32 = 16;
export const CURSOR_UPDATE: u32 = 20;
export const CURSOR_EXPIRES_BY: u32 = 24;

/** Moving a node may open a segment each for the leaf, its branches and the head. */
export const MOVE_SEGMENTS: u32 = 3;

/**
 * A segment counts as full once its items reference this many bytes of pages or nodes. Otherwise
 * evicting it would free too much at once.
 */
@inline
export function pagedBytesMax(): u32 {
  return max<u32>(2, min<u32>(32, usableSegments() / 32)) << segmentShift;
}

/** Whether paged values have filled a segment since the last `sealFull`. */
let hasFullSegment: bool = false;
/** Bytes allocated since the last `takeAllocated`. */
let allocated: u32 = 0;

/** Returns the bytes this lane allocated since the previous call. */
export function takeAllocated(): u32 {
  const bytes = allocated;
  allocated = 0;
  return bytes;
}

@inline
export function cursorAt(cursor: u32): u32 {
  return laneAt + L_CURSORS + cursor * CURSOR_BYTES;
}

@inline
function poolOfCursor(cursor: u32): u32 {
  if (cursor >= CURSOR_LEAF) return cursor == CURSOR_LEAF ? POOL_LEAF : POOL_BRANCH;
  if (cursor >= CURSOR_STUB) return cursor == CURSOR_TOMBSTONE ? POOL_TOMBSTONE : POOL_STUB;
  return cursor & 1 ? POOL_MAIN : POOL_SMALL;
}

@inline
export function attachedLanes(): u32 {
  return atomic.load<u32>(H_LANES_ATTACHED);
}

@inline
export function hasTrees(): bool {
  return atomic.load<u32>(H_HAS_TREES) != 0;
}

/** Free segments that relocated items must leave for the stubs of evicted ones. */
@inline
export function stubReserve(): u32 {
  return u32(tierMinBytes != 0);
}

/**
 * Free segments that writes must leave for items relocated by the cleaners. With quotas a cleaner
 * cannot evict what it fails to relocate, so it must be able to open a segment in both pools.
 */
@inline
export function survivorReserve(): u32 {
  const forItems = (attachedLanes() + 1) << u32(enforcedQuotas() != 0);
  return forItems + stubReserve() + (hasTrees() ? MOVE_SEGMENTS - 1 : 0);
}

/** Whether there is a disk tier, and the cleaners have taken segments from that reserve. */
export function isShortOfStubSpace(): bool {
  return tierMinBytes != 0 && freeHint() < survivorReserve();
}

/** The minimum number of free segments for all attached lanes together. */
@inline
export function minFreeSegments(): u32 {
  return survivorReserve() + attachedLanes() + 1 + extraFree();
}

export function isMemoryLow(): bool {
  return freeHint() <= 2 * minFreeSegments();
}

@inline
export function hasSpace(cursor: u32, bytes: u32): bool {
  const at = cursorAt(cursor);
  return load<u32>(at, CURSOR_NEXT) + bytes <= load<u32>(at, CURSOR_END);
}

/** Allocates without a check; the caller has tested `hasSpace`. */
@inline
export function bump(cursor: u32, bytes: u32): u32 {
  const at = cursorAt(cursor);
  const item = load<u32>(at, CURSOR_NEXT);
  store<u32>(at, item + bytes, CURSOR_NEXT);
  allocated += bytes;
  return item;
}

/**
 * Allocates `bytes` under `cursor`. Returns 0 if no segment is free beyond `reserve`. A newly
 * opened segment gets `age`, or the next age if that is 0.
 */
export function allocate(cursor: u32, bytes: u32, reserve: u32, age: u64): u32 {
  assert(bytes <= segmentBytes);
  return hasSpace(cursor, bytes) || openSegment(cursor, reserve, age) ? bump(cursor, bytes) : 0;
}

/** Seals the cursor's segment and opens a fresh one. */
export function openSegment(cursor: u32, reserve: u32, age: u64): bool {
  const pool = poolOfCursor(cursor);
  const header = claimSegment(SEGMENT_ACTIVE, pool, age == 0 ? nextAge() : age, reserve);
  if (header == 0) return false;
  const at = cursorAt(cursor);
  sealAt(at);
  const base = segmentBase(header);
  store<u32>(at, base, CURSOR_NEXT);
  store<u32>(at, base + segmentBytes, CURSOR_END);
  store<u32>(at, 0, CURSOR_PAGED);
  store<u32>(at, base, CURSOR_COMMITTED);
  store<u64>(at, 0, CURSOR_EXPIRES_BY);
  // Stored last: lane recovery trusts the other fields once the cursor names a segment.
  store<u32>(at, header, CURSOR_SEGMENT);
  return true;
}

/** Records that the item last allocated under `cursor` references `bytes` of pages or nodes. */
export function chargeCursor(cursor: u32, bytes: u32): void {
  const at = cursorAt(cursor);
  const paged = load<u32>(at, CURSOR_PAGED) + bytes;
  store<u32>(at, paged, CURSOR_PAGED);
  if (paged <= pagedBytesMax()) return;
  store<u32>(at, load<u32>(at, CURSOR_NEXT), CURSOR_END);
  hasFullSegment = true;
}

/**
 * Seals segments filled by paged values, once those values are in the table. This lane may not
 * write again for a long time, and other lanes cannot evict from an active segment.
 */
export function sealFull(): void {
  if (!hasFullSegment) return;
  hasFullSegment = false;
  for (let cursor: u32 = 0; cursor < CURSORS; cursor++) {
    const at = cursorAt(cursor);
    if (load<u32>(at, CURSOR_NEXT) == load<u32>(at, CURSOR_END)) sealAt(at);
  }
  // The segment published in L_FILLED may have just been sealed.
  atomic.store<u64>(laneAt + L_FILLED, 0);
}

/** The header of the active segment of `cursor`, or 0. */
@inline
export function cursorSegment(cursor: u32): u32 {
  return load<u32>(cursorAt(cursor), CURSOR_SEGMENT);
}

/** The end of the last complete item in the active segment of `cursor`. */
@inline
export function cursorCommitted(cursor: u32): u32 {
  return load<u32>(cursorAt(cursor), CURSOR_COMMITTED);
}

/** Seals the active segment of `cursor`. Returns false if there is none or it is empty. */
export function sealCursor(cursor: u32): bool {
  const at = cursorAt(cursor);
  const header = load<u32>(at, CURSOR_SEGMENT);
  if (header == 0 || load<u32>(at, CURSOR_COMMITTED) == segmentBase(header)) return false;
  sealAt(at);
  return true;
}

/** Hands the segment of the cursor at `at` over to the cleaners. */
function sealAt(at: u32): void {
  const header = load<u32>(at, CURSOR_SEGMENT);
  if (header == 0) return;
  store<u32>(header, load<u32>(at, CURSOR_COMMITTED) - segmentBase(header), SEGMENT_USED);
  store<u64>(header, load<u64>(at, CURSOR_EXPIRES_BY), SEGMENT_EXPIRES_BY);
  sealSegment(header);
  resetCursor(at);
}

export function resetCursor(at: u32): void {
  store<u32>(at, 0, CURSOR_NEXT);
  store<u32>(at, 0, CURSOR_END);
  store<u32>(at, 0, CURSOR_SEGMENT);
}

/**
 * Seals the segments of the first `cursors` of lane `n`. If the lane died while sealing, its cursor
 * still names a segment that may have been cleaned since. If it died while opening one, the cursor
 * does not name that segment yet.
 */
export function sealLane(n: u32, cursors: u32 = CURSORS): void {
  for (let cursor: u32 = 0; cursor < cursors; cursor++) {
    const at = laneBlock(n) + L_CURSORS + cursor * CURSOR_BYTES;
    const header = load<u32>(at, CURSOR_SEGMENT);
    if (header != 0 && isFilledBy(segmentWord(header), n)) sealAt(at);
    else resetCursor(at);
  }
}

/**
 * Like `sealLane` for this lane, but keeps its segments of items active, without an incomplete last
 * item. Frequent sealing would fill the arena with segments that are almost empty.
 */
export function resumeCursors(): void {
  for (let cursor: u32 = 0; cursor < CURSORS; cursor++) {
    const at = cursorAt(cursor);
    const header = load<u32>(at, CURSOR_SEGMENT);
    if (header == 0 || !isFilledBy(segmentWord(header), lane)) resetCursor(at);
    else if (cursor >= CURSOR_LEAF) sealAt(at);
    else store<u32>(at, load<u32>(at, CURSOR_COMMITTED), CURSOR_NEXT);
  }
}

export function isAtCursor(header: u32, n: u32): bool {
  for (let cursor: u32 = 0; cursor < CURSORS; cursor++) {
    if (load<u32>(laneBlock(n) + cursor * CURSOR_BYTES, L_CURSORS + CURSOR_SEGMENT) == header) {
      return true;
    }
  }
  return false;
}

/** Commits the item last allocated under `cursor`, which expires at `expiryMs`. */
@inline
export function commitItem(cursor: u32, expiryMs: u64): void {
  const at = cursorAt(cursor);
  store<u32>(at, load<u32>(at, CURSOR_NEXT), CURSOR_COMMITTED);
  const last = expiryMs == 0 ? NEVER_EXPIRES : expiryMs;
  if (last > load<u64>(at, CURSOR_EXPIRES_BY)) store<u64>(at, last, CURSOR_EXPIRES_BY);
}

/** Undoes the last allocation under `cursor`. The item must not have been published. */
export function undoAllocation(cursor: u32, item: u32): void {
  const at = cursorAt(cursor);
  store<u32>(at, item, CURSOR_COMMITTED);
  store<u32>(at, item, CURSOR_NEXT);
}

/** Bytes of complete items in a segment of any lane, whose word was read as `word`. */
export function filledBytes(header: u32, word: u64): u32 {
  if (wordState(word) != SEGMENT_ACTIVE) return segmentUsed(header);
  for (let cursor: u32 = 0; cursor < CURSORS; cursor++) {
    const at = laneBlock(wordLane(word)) + L_CURSORS + cursor * CURSOR_BYTES;
    const bytes = load<u32>(at, CURSOR_COMMITTED) - segmentBase(header);
    // The lane may be moving the cursor to another segment.
    if (load<u32>(at, CURSOR_SEGMENT) == header && bytes <= segmentBytes) return bytes;
  }
  return segmentUsed(header);
}
