/**
 * The window of W-TinyLFU, in arrival order. New items go to the small pool, whose segments in age
 * order form the queue, so the oldest item is found by walking the oldest segment. An item leaving
 * the window is not copied; only its policy state changes (`regions.ts`). A fully walked segment
 * moves to the main pool. All lanes walk the same segment and keep the position in its header; two
 * lanes that reach the same item race on its policy state.
 *
 * A segment may hold more items than the window. So when no sealed segment is left, active segments
 * are walked up to the fill level that their lanes have published:
 *
 *   filled   63        44 43        24 23              0
 *            +-----------+------------+-----------------+
 *            | age       | segment    | bytes / 2       |   updated after publishing an item
 *            +-----------+------------+-----------------+
 *
 * Caffeine's window is an LRU list. Here an item that was hit is instead copied to the window's
 * tail (CLOCK), which is equivalent within the noise of the hill climber.
 */
import {
  H_SEGMENT_SEQUENCE, L_FILLED, allSegments, laneAt, laneBlock, lanes,
} from "../base/layout";
import {
  CURSOR_COMPACT_SMALL, CURSOR_SMALL, cursorCommitted, cursorSegment, survivorReserve,
} from "../memory/allocator";
import { hashOfItem } from "../memory/hash";
import { ITEM_POLICY_STATE, STATE_LIVE, isUnlinked, itemBytes, itemState } from "../memory/item";
import { isRemovable, itemFootprint } from "../memory/itemStatus";
import {
  POOL_MAIN, POOL_SMALL, SEGMENT_SEALED, SEGMENT_WALKED, isFilledBy, segmentBase, segmentHeader,
  segmentNumber, segmentUsed, segmentWord, swapWord, wordLane, wordOf, wordPool, wordStamp,
  wordState,
} from "../memory/segment";
import { removeDead } from "../table/entry";
import { regionOf } from "../table/regionCounts";
import { relocateItem } from "../table/relocate";
import { findItem, foundAt, foundEntry, isTentative } from "../table/table";
import { REGION_WINDOW, WINDOW_NEW, probationState, swapPolicyState } from "./regions";

/** The most items that one search for the oldest moves to the window's tail. */
const RENEWALS_MAX: u32 = 64;
/** The most items that one search skips because they have already left the window. */
const SKIPPED_MAX: u32 = 1024;
/** Searches of only active segments before sealed segments are scanned for again. */
const RESCAN_AFTER: u32 = 64;

const FILLED_AGE_SHIFT: u64 = 44;
const FILLED_AGE_MASK: u64 = 0xfffff;
const FILLED_SEGMENT_SHIFT: u64 = 24;
const FILLED_SEGMENT_MASK: u32 = 0xfffff;
const FILLED_BYTES_MASK: u32 = 0xffffff;
const FILLED_BYTES_SHIFT: u32 = 1;

/** The segment this lane is walking (0 = none), its word, and the end of its items. */
let walked: u32 = 0;
let walkedWord: u64 = 0;
let walkedEnd: u32 = 0;
/** The segment sequence when no sealed segment was found, and the searches since then. */
let emptySequence: u64 = 0;
let searches: u32 = 0;
/** Bytes of the dead item removed by the last `leaveWindow`, or 0. */
export let reclaimedBytes: u32 = 0;

/** Discards the walk position and fill level left by the lane's previous thread. */
export function resetWindow(): void {
  walked = 0;
  emptySequence = 0;
  atomic.store<u64>(laneAt + L_FILLED, 0);
}

/**
 * Moves the window's oldest item to probation and returns it. Returns 0 if there is none, or if a
 * dead item was removed instead, which sets `reclaimedBytes`.
 */
export function leaveWindow(): u32 {
  let renewals: u32 = 0;
  reclaimedBytes = 0;
  for (let item = nextInWindow(); item != 0; item = nextInWindow()) {
    if (isRemovable(item)) {
      if (removeDeadItem(item)) return 0;
      continue;
    }
    const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
    if (policyState != WINDOW_NEW && renewals < RENEWALS_MAX && renew(item)) renewals++;
    else if (
      regionOf(policyState) == REGION_WINDOW && swapPolicyState(item, policyState, probationState())
    ) return item;
  }
  return 0;
}

/** Advances past the next item that is in the window and returns it, or 0. */
function nextInWindow(): u32 {
  let skipped: u32 = 0;
  while (skipped < SKIPPED_MAX && chooseSegment()) {
    const base = segmentBase(walked);
    let item = base + load<u32>(walked, SEGMENT_WALKED);
    let found: u32 = 0;
    while (item < walkedEnd && found == 0 && skipped < SKIPPED_MAX) {
      if (isInWindow(item)) found = item;
      else skipped++;
      item += itemBytes(item);
    }
    store<u32>(walked, item - base, SEGMENT_WALKED);
    if (found != 0) return found;
    if (item >= walkedEnd) leaveSegment();
  }
  return 0;
}

@inline
function isInWindow(item: u32): bool {
  return regionOf(u32(load<u8>(item, ITEM_POLICY_STATE))) == REGION_WINDOW && !isUnlinked(item)
    && itemState(item) == STATE_LIVE;
}

/** Chooses a segment to walk, using an active one only as a last resort. */
function chooseSegment(): bool {
  if (walked != 0 && wordState(walkedWord) == SEGMENT_SEALED && segmentWord(walked) == walkedWord) {
    // Compaction can reuse a segment with the same word but a different length.
    walkedEnd = segmentBase(walked) + segmentUsed(walked);
    return true;
  }
  const sequence = atomic.load<u64>(H_SEGMENT_SEQUENCE);
  if (sequence != emptySequence || ++searches > RESCAN_AFTER) {
    if (chooseSealed()) return true;
    emptySequence = sequence;
    searches = 0;
  }
  return chooseCompacted() || chooseActive();
}

/** Chooses the oldest sealed segment of the small pool. */
function chooseSealed(): bool {
  let oldest = u64.MAX_VALUE;
  for (let n: u32 = 0; n < allSegments(); n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (wordState(word) != SEGMENT_SEALED || wordPool(word) != POOL_SMALL) continue;
    if (wordStamp(word) >= oldest) continue;
    oldest = wordStamp(word);
    walked = header;
    walkedWord = word;
  }
  if (oldest == u64.MAX_VALUE) return false;
  walkedEnd = segmentBase(walked) + segmentUsed(walked);
  return true;
}

/** Chooses this lane's active compaction segment, if it has unwalked items. */
function chooseCompacted(): bool {
  const header = cursorSegment(CURSOR_COMPACT_SMALL);
  if (header == 0) return false;
  walkedEnd = cursorCommitted(CURSOR_COMPACT_SMALL);
  if (segmentBase(header) + load<u32>(header, SEGMENT_WALKED) >= walkedEnd) return false;
  walked = header;
  walkedWord = segmentWord(header);
  return true;
}

/** Publishes the fill level of the segment for new items, so that other lanes can walk it. */
export function publishFillLevel(): void {
  const header = cursorSegment(CURSOR_SMALL);
  if (header == 0) return;
  const bytes = u64((cursorCommitted(CURSOR_SMALL) - segmentBase(header)) >> FILLED_BYTES_SHIFT);
  const segment = u64(segmentNumber(header)) << FILLED_SEGMENT_SHIFT;
  const age = wordStamp(segmentWord(header)) << FILLED_AGE_SHIFT;
  atomic.store<u64>(laneAt + L_FILLED, age | segment | bytes);
}

/** Chooses the active segment with the most unwalked bytes. */
function chooseActive(): bool {
  let maxBytes: u32 = 0;
  for (let n: u32 = 0; n < lanes; n++) {
    const filled = atomic.load<u64>(laneBlock(n) + L_FILLED);
    if (filled == 0) continue;
    const header = segmentHeader(u32(filled >> FILLED_SEGMENT_SHIFT) & FILLED_SEGMENT_MASK);
    const word = segmentWord(header);
    if (!isFilledBy(word, n) || wordPool(word) != POOL_SMALL) continue;
    if ((wordStamp(word) ^ (filled >> FILLED_AGE_SHIFT)) & FILLED_AGE_MASK) continue;
    const bytes = (u32(filled) & FILLED_BYTES_MASK) << FILLED_BYTES_SHIFT;
    const before = load<u32>(header, SEGMENT_WALKED);
    if (bytes <= before + maxBytes) continue;
    maxBytes = bytes - before;
    walked = header;
    walkedWord = word;
    walkedEnd = segmentBase(header) + bytes;
  }
  return maxBytes > 0;
}

/** Moves a fully walked, sealed segment to the main pool. */
function leaveSegment(): void {
  if (wordState(walkedWord) == SEGMENT_SEALED) {
    const main = wordOf(SEGMENT_SEALED, wordLane(walkedWord), POOL_MAIN, wordStamp(walkedWord));
    swapWord(walked, walkedWord, main);
  }
  walked = 0;
}

/** Copies an item to the window's tail; false if there is no memory for it. */
function renew(item: u32): bool {
  const hash = hashOfItem(item);
  if (!findItem(hash, item) || isTentative(foundEntry)) return true;
  const reserve = survivorReserve();
  const policyState = u8(WINDOW_NEW);
  if (!relocateItem(item, hash, foundAt, foundEntry, CURSOR_SMALL, reserve, 0, policyState)) {
    return false;
  }
  publishFillLevel();
  return true;
}

/** Removes an expired or cleared item; returns whether this thread removed it. */
function removeDeadItem(item: u32): bool {
  const hash = hashOfItem(item);
  if (!findItem(hash, item) || isTentative(foundEntry)) return false;
  reclaimedBytes = itemFootprint(item);
  if (removeDead(foundAt, foundEntry, hash)) return true;
  reclaimedBytes = 0;
  return false;
}
