/**
 * Segments: the fixed-size units of the arena's memory. A thread fills its own segments by bump
 * allocation. Items are never freed individually; a segment is reclaimed as a whole (Segcache,
 * NSDI'21).
 *
 *   header, 64 bytes
 *    0 word      u64  stamp (40 bits) | pool (8) | lane (8) | state (8)
 *    8 used      u32  bytes of complete items; 0 while ACTIVE
 *   12 deadBase  u32  the lanes' total dead-byte count when the segment was claimed
 *   16 expiresBy u64  the latest expiry of its items in Unix ms, or NEVER_EXPIRES; 0 while ACTIVE
 *   24 walked    u32  bytes that `window.ts` has walked
 *   32 emptied   u64  while KEPT: the epoch at which it lost its last live node
 *   56 published u32  while an update holds it (`treeUpdate.ts`): the bytes from before the update
 *   60 nextHeld  u32  and the header of the segment that the update held before it
 *
 *   state        stamp                 transitions
 *   FREE         0                     any lane: to ACTIVE, OVERFLOW, PAGES
 *   ACTIVE       age                   its lane, or `recoverLane`: to SEALED
 *   SEALED       age                   any lane: to CLEANING
 *   CLEANING     age                   its lane: to RETIRED or KEPT, or back to SEALED
 *   KEPT         age                   any lane, once no snapshot needs its nodes: to RETIRED
 *   RETIRED      epoch at retirement   any lane, once the epoch is safe: as FREE
 *   OVERFLOW     0, or 1 if obsolete   `shrink.ts`: to RETIRED; holds overflow or ghost buckets
 *   RELEASED     0                     `resize.ts`: from FREE or RETIRED, and to FREE
 *   PAGES        0                     any lane: to CLEANING, when all its pages are free
 *
 * The stamp is part of the compare-and-swapped word, which prevents most ABA cases: a thread that
 * stalls between choosing and claiming a segment rarely claims a later use of it. Two uses can
 * share a stamp, because compaction preserves ages and PAGES have none. That is harmless: such a
 * segment is equally valid to claim, and its contents are read only afterwards.
 */
import { COUNTER_SEGMENTS_RECLAIMED, count } from "../base/counters";
import { shouldInjectFault } from "../base/faultInjection";
import {
  H_EPOCH, H_FREE_EXTRA, H_FREE_HINT, H_PRESSURE, H_SEGMENT_SEQUENCE, SEGMENT_HEADER_BYTES,
  allSegments, deadAt, lane, lanes, segmentBytes, segmentShift, segmentsAt, segmentsMax, storeAt,
  usableSegments,
} from "../base/layout";
import { advanceEpoch, safeEpoch } from "./epoch";
import { SNAPSHOT_IDLE_MS, closeIdleSnapshots, isInSnapshot } from "./snapshot";

export const SEGMENT_WORD: u32 = 0;
export const SEGMENT_USED: u32 = 8;
export const SEGMENT_DEAD_BASE: u32 = 12;
export const SEGMENT_EXPIRES_BY: u32 = 16;
export const SEGMENT_WALKED: u32 = 24;
const SEGMENT_EMPTIED: u32 = 32;
export const SEGMENT_PUBLISHED: u32 = 56;
export const SEGMENT_NEXT_HELD: u32 = 60;

export const SEGMENT_FREE: u32 = 0;
export const SEGMENT_ACTIVE: u32 = 1;
export const SEGMENT_SEALED: u32 = 2;
export const SEGMENT_CLEANING: u32 = 3;
export const SEGMENT_RETIRED: u32 = 4;
export const SEGMENT_OVERFLOW: u32 = 5;
export const SEGMENT_PAGES: u32 = 6;
export const SEGMENT_KEPT: u32 = 7;
export const SEGMENT_RELEASED: u32 = 8;

export const POOL_SMALL: u32 = 0;
export const POOL_MAIN: u32 = 1;
/** Stubs of the disk tier. */
export const POOL_STUB: u32 = 2;
export const POOL_TOMBSTONE: u32 = 3;
/** Nodes of trees. */
export const POOL_LEAF: u32 = 4;
export const POOL_BRANCH: u32 = 5;
export const NEVER_EXPIRES: u64 = u64.MAX_VALUE;

/** At most 1/n of the segments is kept free as extra reserve. */
const EXTRA_FREE_SHARE: u32 = 32;
/** The extra reserve shrinks by one after this many claims by a lane without a wait. */
const CLAIMS_PER_SHRINK: u32 = 64;
/** Less untouched memory than this is not worth saving. */
const UNTOUCHED_BYTES_MIN: u64 = 4 << 20;
/** Once less than 1/n of the segments is free, snapshots may keep only 1/m of them. */
const LOW_FREE_SHARE: u32 = 16;
const KEPT_SHARE: u32 = 4;
const POISON: u8 = 0xfe;

@inline
export function wordOf(state: u32, owner: u32, pool: u32, stamp: u64): u64 {
  return u64(state) | (u64(owner) << 8) | (u64(pool) << 16) | (stamp << 24);
}

@inline
export function wordState(word: u64): u32 {
  return u32(word) & 0xff;
}

@inline
export function wordLane(word: u64): u32 {
  return (u32(word) >> 8) & 0xff;
}

@inline
export function wordPool(word: u64): u32 {
  return (u32(word) >> 16) & 0xff;
}

@inline
export function wordStamp(word: u64): u64 {
  return word >> 24;
}

@inline
export function isNodePool(pool: u32): bool {
  return pool >= POOL_LEAF;
}

@inline
export function segmentHeader(n: u32): u32 {
  return segmentsAt + n * SEGMENT_HEADER_BYTES;
}

@inline
export function segmentNumber(header: u32): u32 {
  return (header - segmentsAt) / SEGMENT_HEADER_BYTES;
}

@inline
export function segmentBase(header: u32): u32 {
  return storeAt + (segmentNumber(header) << segmentShift);
}

@inline
export function segmentWord(header: u32): u64 {
  return atomic.load<u64>(header, SEGMENT_WORD);
}

/** Whether lane `n` is filling the segment with items. */
@inline
export function isFilledBy(word: u64, n: u32): bool {
  return wordState(word) == SEGMENT_ACTIVE && wordLane(word) == n;
}

@inline
export function swapWord(header: u32, from: u64, to: u64): bool {
  return atomic.cmpxchg<u64>(header, from, to, SEGMENT_WORD) == from;
}

@inline
export function segmentUsed(header: u32): u32 {
  return load<u32>(header, SEGMENT_USED);
}

/** The offset of lane `n`'s count of bytes that it unlinked from a segment. */
@inline
function deadCount(n: u32, header: u32): u32 {
  return deadAt + ((n * segmentsMax + segmentNumber(header)) << 2);
}

/**
 * A segment's dead bytes over all lanes since the arena was formatted. Counts are per lane, because
 * a shared word would bounce between cores on every overwrite.
 */
function deadTotal(header: u32): u32 {
  let bytes: u32 = 0;
  for (let n: u32 = 0; n < lanes; n++) bytes += atomic.load<u32>(deadCount(n, header));
  return bytes;
}

/** Bytes of items the table no longer points at. */
@inline
export function segmentDead(header: u32): u32 {
  return deadTotal(header) - load<u32>(header, SEGMENT_DEAD_BASE);
}

@inline
export function addDead(header: u32, bytes: u32): void {
  const at = deadCount(lane, header);
  store<u32>(at, load<u32>(at) + bytes);
}

/** The next age; ages order the segments of a pool. */
@inline
export function nextAge(): u64 {
  return atomic.add<u64>(H_SEGMENT_SEQUENCE, 1);
}

/** The number of segments opened since the one with this word. */
@inline
export function openedSince(word: u64): u64 {
  return atomic.load<u64>(H_SEGMENT_SEQUENCE) - wordStamp(word);
}

@inline
export function isFree(word: u64, safe: u64): bool {
  const state = wordState(word);
  return state == SEGMENT_FREE || (state == SEGMENT_RETIRED && wordStamp(word) < safe);
}

/** The safe epoch and the reserve of the last claim, if it failed; otherwise `failedAt` is 0. */
let failedAt: u64 = 0;
let failedReserve: u32 = 0;

/** Claims since the free reserve was last changed. */
let claims: u32 = 0;

let wouldGrow: bool = false;

/** Whether a claim since the last call has left the next one only untouched memory. */
@inline
export function takeWouldGrow(): bool {
  const result = wouldGrow;
  wouldGrow = false;
  return result;
}

/** Discards the state left by the lane's previous thread. */
export function resetClaims(): void {
  failedAt = 0;
  claims = 0;
}

/**
 * After a failed claim: the safe epoch that blocks it, or 0 if it failed for lack of free segments
 * rather than because other threads pin them.
 */
@inline
export function blockingEpoch(reserve: u32): u64 {
  return freeHint() > reserve ? failedAt : 0;
}

/**
 * Claims a free segment as `state`, leaving at least `reserve` others; returns its header, or 0.
 * Prefers the most recently retired segment, which is probably still cached, and uses untouched
 * memory last. Refreshes `freeHint` as a side effect.
 *
 * Newly retired segments are stamped at or above the safe epoch, so a failed claim would fail again
 * until that epoch advances.
 */
export function claimSegment(state: u32, pool: u32, stamp: u64, reserve: u32): u32 {
  const safe = safeEpoch();
  if (safe == failedAt && reserve >= failedReserve) return 0;
  failedAt = 0;
  if (shouldInjectFault()) return 0;
  let free: u32 = 0;
  let retired: u32 = 0;
  let untouched: u32 = 0;
  let last: u32 = 0;
  let lastWord: u64 = 0;
  for (let n: u32 = 0; n < allSegments(); n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (isFree(word, safe)) {
      untouched += u32(wordState(word) == SEGMENT_FREE);
      if (free++ == 0 || word > lastWord) {
        last = header;
        lastWord = word;
      }
    } else if (wordState(word) == SEGMENT_RETIRED) retired++;
  }
  setFreeHint(free + retired);
  if (free <= reserve) {
    failedAt = safe;
    failedReserve = reserve;
    return 0;
  }
  wouldGrow = free - untouched <= 1 && (u64(untouched) << segmentShift) >= UNTOUCHED_BYTES_MIN;
  if (++claims == CLAIMS_PER_SHRINK) shrinkFreeReserve();
  if (claim(last, lastWord, state, pool, stamp)) return last;
  return claimAny(state, pool, stamp, safe);
}

/** Claims any free segment, after losing the race for the preferred one. */
function claimAny(state: u32, pool: u32, stamp: u64, safe: u64): u32 {
  for (let n: u32 = 0; n < allSegments(); n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (isFree(word, safe) && claim(header, word, state, pool, stamp)) return header;
  }
  return 0;
}

function claim(header: u32, word: u64, state: u32, pool: u32, stamp: u64): bool {
  if (!swapWord(header, word, wordOf(SEGMENT_CLEANING, lane, pool, stamp))) return false;
  // The debug build poisons freed nodes, so that any use of one fails.
  if (!ASC_NO_ASSERT && isNodePool(wordPool(word))) {
    memory.fill(segmentBase(header), POISON, segmentBytes);
  }
  store<u64>(header, 0, SEGMENT_EXPIRES_BY);
  store<u32>(header, 0, SEGMENT_WALKED);
  store<u32>(header, deadTotal(header), SEGMENT_DEAD_BASE);
  atomic.store<u64>(header, wordOf(state, lane, pool, stamp), SEGMENT_WORD);
  setFreeHint(freeHint() - 1);
  return true;
}

/** The last count of `hasFreeSegments`, and the epoch and the hint at the time. */
let foundFree: u32 = 0;
let foundFreeAt: u64 = 0;

/**
 * Whether so many segments can be claimed now. It looks again after any is claimed or retired. If
 * there are fewer, it refreshes `freeHint`.
 */
export function hasFreeSegments(count: u32): bool {
  const state = (atomic.load<u64>(H_EPOCH) << 32) | freeHint();
  if (state == foundFreeAt && count <= foundFree) return true;
  const safe = safeEpoch();
  foundFreeAt = state;
  foundFree = 0;
  let retired: u32 = 0;
  for (let n: u32 = 0; n < allSegments() && foundFree < count; n++) {
    const word = segmentWord(segmentHeader(n));
    if (isFree(word, safe)) foundFree++;
    else if (wordState(word) == SEGMENT_RETIRED) retired++;
  }
  if (foundFree < count) setFreeHint(foundFree + retired);
  return foundFree == count;
}

/** The approximate number of segments that are free, or will be once the epoch advances. */
@inline
export function freeHint(): u32 {
  return atomic.load<u32>(H_FREE_HINT);
}

@inline
export function setFreeHint(n: u32): void {
  atomic.store<u32>(H_FREE_HINT, n);
}

/** Whether new items require evicting live ones, as of the last victim selection. */
@inline
export function isUnderPressure(): bool {
  return atomic.load<u32>(H_PRESSURE) != 0;
}

/** Segments to keep free beyond the minimum. */
@inline
export function extraFree(): u32 {
  return atomic.load<u32>(H_FREE_EXTRA);
}

/**
 * Called when a thread waits for memory pinned by others. One of them was probably descheduled, and
 * the free segments have to last until it runs again.
 */
export function growFreeReserve(): void {
  claims = 0;
  setExtraFree(extraFree() * 2 + lanes);
}

/** Keeps the reserve within its share of the arena. */
export function setExtraFree(segments: u32): void {
  atomic.store<u32>(H_FREE_EXTRA, min<u32>(segments, usableSegments() / EXTRA_FREE_SHARE));
}

function shrinkFreeReserve(): void {
  claims = 0;
  const extra = extraFree();
  if (extra != 0) atomic.store<u32>(H_FREE_EXTRA, extra - 1);
}

export function setPressure(underPressure: bool): void {
  if (isUnderPressure() != underPressure) atomic.store<u32>(H_PRESSURE, u32(underPressure));
}

/** Hands an active segment, whose `used` is set, over to the cleaners. */
export function sealSegment(header: u32): void {
  const word = segmentWord(header);
  atomic.store<u64>(header, wordOf(SEGMENT_SEALED, lane, wordPool(word), wordStamp(word)));
}

/**
 * Retires an unreferenced segment. Its word keeps the pool, because the threads that removed its
 * last items may still be doing their accounting.
 */
export function retireSegment(header: u32): void {
  const word = segmentWord(header);
  const pool = wordPool(word);
  // If the next lane to claim it dies at once, its stale nodes or items must not be walked.
  store<u32>(header, 0, SEGMENT_USED);
  const stamp = advanceEpoch();
  count(COUNTER_SEGMENTS_RECLAIMED);
  if (isNodePool(pool) && isInSnapshot(wordStamp(word), stamp)) {
    keepSegment(header, word, stamp);
    return;
  }
  // The reader of a snapshot that has just been closed may have pinned a later epoch.
  const epoch = isNodePool(pool) ? advanceEpoch() : stamp;
  atomic.store<u64>(header, wordOf(SEGMENT_RETIRED, 0, pool, epoch), SEGMENT_WORD);
  setFreeHint(freeHint() + 1);
}

function keepSegment(header: u32, word: u64, epoch: u64): void {
  store<u64>(header, epoch, SEGMENT_EMPTIED);
  atomic.store<u64>(header, wordOf(SEGMENT_KEPT, 0, wordPool(word), wordStamp(word)));
  closeIdleSnapshots(SNAPSHOT_IDLE_MS);
  // Otherwise a cache of trees would evict them all without getting any memory.
  const isTooMuch = releaseKeptSegments() > usableSegments() / KEPT_SHARE;
  if (isTooMuch && freeHint() < usableSegments() / LOW_FREE_SHARE) revokeSnapshots();
}

/** Retires the segments that no snapshot needs any more. Returns the number of the others. */
export function releaseKeptSegments(): u32 {
  let kept: u32 = 0;
  for (let n: u32 = 0; n < allSegments(); n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (wordState(word) != SEGMENT_KEPT) continue;
    if (isInSnapshot(wordStamp(word), load<u64>(header, SEGMENT_EMPTIED))) {
      kept++;
    } else if (swapWord(header, word, wordOf(SEGMENT_RETIRED, 0, wordPool(word), advanceEpoch()))) {
      setFreeHint(freeHint() + 1);
    }
  }
  return kept;
}

/** Closes all snapshots if they keep any memory. Their readers have to start again. */
export function revokeSnapshots(): void {
  if (releaseKeptSegments() != 0 && closeIdleSnapshots(0)) releaseKeptSegments();
}
