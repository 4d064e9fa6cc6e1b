/**
 * Changes the size of an arena that is in use. `format` has left room for the largest table and the
 * most segments, which takes only address space. The ghost and the size of a segment stay.
 *
 *   growing     the new segments are free at once, and then the table grows (`rehash.ts`)
 *   shrinking   free segments are released, which makes the cleaner evict by the policy as if they
 *               had been filled, and then the table shrinks
 *
 * Any segment can be released. But the host's huge pages span several, so the items of the highest
 * segments are moved down, and the remaining memory stays nearly contiguous.
 *
 * The steps run in the exclusive section, or they would take the free segments that a commit has
 * counted on. They cannot be recovered, so only a node's main thread may call these functions.
 */
import {
  H_FIRST_BUCKETS, H_FIRST_STORE_BYTES, H_PRESSURE, H_SEGMENTS, H_SHRINK_CHAINS, H_STORE_BYTES,
  H_USABLE_SEGMENTS, H_WANTED_BUCKETS, H_WANTED_SEGMENTS, allSegments, lane, lanes, segmentShift,
  usableSegments,
} from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import { minFreeSegments } from "../memory/allocator";
import { advanceEpoch, pin, safeEpoch, unpin } from "../memory/epoch";
import { isGateHeldBy } from "../memory/exclusiveSection";
import { refreshQuotas } from "../memory/quota";
import {
  SEGMENT_RELEASED, SEGMENT_SEALED, extraFree, freeHint, hasFreeSegments, isFree, segmentBase,
  segmentHeader, segmentWord, setExtraFree, setFreeHint, wordOf, wordState,
} from "../memory/segment";
import { readClearVersion, setClock } from "../memory/version";
import { readFeedConsumers } from "../table/feed";
import { minSegmentsForTrees } from "../collection/build";
import { beginCompaction, cleanAhead, isCleaning } from "../eviction/cleaner";
import { compactPages } from "../eviction/pageCompaction";
import { bucketsAtSize, segmentsBeside } from "./initArena";
import { needsRehash, rehash } from "./rehash";
import { shrink } from "./shrink";

/** The results of `resizeStep`, unless it has released a segment. */
export const RESIZE_STUCK: u32 = 0;
export const RESIZE_PROGRESSED: u32 = 1;

/** The bytes that a step cleans for each unit of its work. */
const BYTES_PER_WORK: u32 = 128;

/** Whether a segment has been emptied to take the place of a lower one, since the last release. */
let hasMovedDown: bool = false;

/** The segments that the arena would have with `storeBytes`; 0 if that is too little. */
export function segmentsAtSize(storeBytes: u32): u32 {
  const segments = segmentsBeside(storeBytes, bucketsAtSize(storeBytes));
  const first = segmentsBeside(load<u32>(H_FIRST_STORE_BYTES), load<u32>(H_FIRST_BUCKETS));
  return segments < min(first, minSegmentsForTrees()) ? 0 : segments;
}

/** Sets the size, which `resizeStep` then approaches. It must be one that the arena can have. */
export function resize(storeBytes: u32): void {
  const wanted = segmentsAtSize(storeBytes);
  assert(wanted > lanes);
  store<u32>(H_STORE_BYTES, storeBytes);
  store<u32>(H_WANTED_SEGMENTS, wanted);
  store<u32>(H_WANTED_BUCKETS, bucketsAtSize(storeBytes));
  if (wanted <= usableSegments()) return;
  const added = wanted - usableSegments();
  let missing = added;
  for (let n: u32 = 0; n < allSegments() && missing != 0; n++) {
    if (!isReleased(n)) continue;
    atomic.store<u64>(segmentHeader(n), 0);
    missing--;
  }
  atomic.add<u32>(H_SEGMENTS, missing);
  atomic.store<u32>(H_USABLE_SEGMENTS, wanted);
  setFreeHint(freeHint() + added);
  atomic.store<u32>(H_PRESSURE, 0);
  // A lane whose claim has failed tries again only in another epoch.
  advanceEpoch();
}

@inline
function isReleased(n: u32): bool {
  return wordState(segmentWord(segmentHeader(n))) == SEGMENT_RELEASED;
}

/** The size of the segments in front of the first released one. */
export function contiguousBytes(): u32 {
  let n: u32 = 0;
  while (n < allSegments() && !isReleased(n)) n++;
  return n << segmentShift;
}

@inline
function hasExcessSegments(): bool {
  return usableSegments() > load<u32>(H_WANTED_SEGMENTS);
}

export function isResizing(): bool {
  return hasExcessSegments() || needsRehash();
}

/**
 * Does about `work` (see `shrink`) at time `now`. Returns the offset of a segment that it has
 * released, whose memory the host may discard, or else a RESIZE result.
 */
export function resizeStep(now: f64, work: u32): u32 {
  assert(isGateHeldBy(lane));
  setClock(u64(now));
  pin();
  readClearVersion();
  readFeedConsumers();
  refreshReadOnlyStatus();
  refreshQuotas();
  const result = takeStep(work);
  unpin();
  return result;
}

function takeStep(work: u32): u32 {
  if (isCleaning() || !hasFreeSegments(minFreeSegments())) {
    const hasProgressed = (!isCleaning() && compactPages()) || cleanAhead(work * BYTES_PER_WORK);
    return hasProgressed ? RESIZE_PROGRESSED : RESIZE_STUCK;
  }
  if (hasExcessSegments()) return releaseOrMoveDown();
  if (atomic.load<u32>(H_SHRINK_CHAINS) != 0) shrink(work);
  else if (needsRehash()) rehash(work);
  return RESIZE_PROGRESSED;
}

function releaseOrMoveDown(): u32 {
  const safe = safeEpoch();
  const wanted = load<u32>(H_WANTED_SEGMENTS);
  let sealed: u32 = 0;
  let n = allSegments() - 1;
  for (; !isFree(segmentWord(segmentHeader(n)), safe); n--) {
    assert(n != 0);
    const isSealed = wordState(segmentWord(segmentHeader(n))) == SEGMENT_SEALED;
    if (isSealed && sealed == 0 && n >= wanted) sealed = segmentHeader(n);
  }
  // Each move is followed by a release, so that writers cannot keep this from ending.
  hasMovedDown = n < wanted && sealed != 0 && !hasMovedDown && beginCompaction(sealed);
  if (hasMovedDown) return RESIZE_PROGRESSED;
  atomic.store<u64>(segmentHeader(n), wordOf(SEGMENT_RELEASED, 0, 0, 0));
  atomic.sub<u32>(H_USABLE_SEGMENTS, 1);
  setFreeHint(max<u32>(freeHint(), 1) - 1);
  setExtraFree(extraFree());
  // Lanes remember their count of free segments for as long as the epoch lasts.
  advanceEpoch();
  return segmentBase(segmentHeader(n));
}
