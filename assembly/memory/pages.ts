/**
 * Storage for large values. A value over a quarter of a segment would waste too much segment space,
 * so it is split into pages of a sixteenth of a segment. Its item holds the page list instead of
 * the value, and is relocated and evicted like any other small item.
 *
 *   page list   0 length of the value u32 | 4 offset of each page u32 ...
 *
 *   page word, 64 bits                            segments of pages have 16 words each
 *   63 62 61                                  0
 *   +-----+------------------------------------+
 *   | 0 0 | free                               |
 *   | 0 1 | lane (8) at 32 | header item >> 1  |  taken: the lane is writing the value
 *   | 1 0 | upper half of the item's hash      |  owned: listed by the item in the table
 *   | 1 1 | epoch                              |  retired: free once the epoch is safe
 *   +-----+------------------------------------+
 *
 * The thread that removes the item, or replaces it with one that has other pages, retires the
 * pages. Pages taken by a lane that died become owned if their item reached the table, and are
 * retired otherwise (`recoverPages`).
 */
import { shouldInjectFault } from "../base/faultInjection";
import {
  H_PAGE_BYTES_MAIN, H_PAGE_BYTES_SMALL, PAGES_PER_SEGMENT, allSegments, lane, pageBytes, pageShift,
  pageWordsAt,
} from "../base/layout";
import { survivorReserve } from "./allocator";
import { advanceEpoch, safeEpoch } from "./epoch";
import { hashOfItem } from "./hash";
import { itemInlineAt, itemInlineLength } from "./item";
import {
  POOL_MAIN, POOL_SMALL, SEGMENT_CLEANING, SEGMENT_PAGES, claimSegment, retireSegment, segmentBase,
  segmentHeader, segmentWord, swapWord, wordOf, wordState,
} from "./segment";

export const PAGE_LIST_HEADER: u32 = 4;
export const PAGE_STATE_SHIFT: u64 = 62;
export const PAGE_TAKEN: u64 = 1;
export const PAGE_OWNED: u64 = 2;
export const PAGE_RETIRED: u64 = 3;
const PAGE_EPOCH_MASK: u64 = (1 << 62) - 1;

/** The segment at which the next search for free pages starts. */
let hint: u32 = 0;

@inline
export function pagesFor(length: u32): u32 {
  return (length + pageBytes - 1) >> pageShift;
}

/** The size of the page list for a value of `length` bytes. */
@inline
export function pageListBytes(length: u32): u32 {
  return PAGE_LIST_HEADER + (pagesFor(length) << 2);
}

@inline
export function wordsOf(segment: u32): u32 {
  return pageWordsAt + segment * PAGES_PER_SEGMENT * 8;
}

@inline
function isFreePage(word: u64, safe: u64): bool {
  return word == 0
    || (word >> PAGE_STATE_SHIFT == PAGE_RETIRED && (word & PAGE_EPOCH_MASK) < safe);
}

@inline
function takenWord(item: u32): u64 {
  return (PAGE_TAKEN << PAGE_STATE_SHIFT) | (u64(lane) << 32) | u64(item >> 1);
}

/** The hash leads `pageCompaction.ts` from a page to its item. */
export function ownedWord(item: u32): u64 {
  return (PAGE_OWNED << PAGE_STATE_SHIFT) | (hashOfItem(item) >> 32);
}

/** The word of the page at offset `page`. */
@inline
export function wordOfPage(page: u32): u32 {
  return pageWordsAt + ((page - segmentBase(segmentHeader(0))) >> pageShift) * 8;
}

/**
 * Takes the pages for a value of `length` bytes and writes their list to `listAt`. On failure it
 * takes none and returns false.
 */
export function takePages(item: u32, listAt: u32, length: u32): bool {
  const wanted = pagesFor(length);
  store<u32>(listAt, length);
  if (shouldInjectFault()) return false;
  let taken = takeFrom(item, listAt + PAGE_LIST_HEADER, wanted);
  while (taken < wanted) {
    const header = claimSegment(SEGMENT_PAGES, POOL_MAIN, 0, survivorReserve());
    if (header == 0) {
      releasePages(listAt, taken);
      return false;
    }
    taken += takeFrom(item, listAt + PAGE_LIST_HEADER + (taken << 2), wanted - taken);
  }
  return true;
}

/** Takes up to `wanted` free pages from existing page segments. */
export function takeFrom(item: u32, listAt: u32, wanted: u32): u32 {
  const safe = safeEpoch();
  let taken: u32 = 0;
  for (let i: u32 = 0; i < allSegments() && taken < wanted; i++) {
    const segment = (hint + i) % allSegments();
    if (wordState(segmentWord(segmentHeader(segment))) != SEGMENT_PAGES) continue;
    taken += takeInSegment(segment, item, listAt + (taken << 2), wanted - taken, safe);
    if (taken == wanted) hint = segment;
  }
  return taken;
}

function takeInSegment(segment: u32, item: u32, listAt: u32, wanted: u32, safe: u64): u32 {
  const header = segmentHeader(segment);
  const words = wordsOf(segment);
  let taken: u32 = 0;
  for (let page: u32 = 0; page < PAGES_PER_SEGMENT && taken < wanted; page++) {
    const at = words + page * 8;
    const word = atomic.load<u64>(at);
    if (!isFreePage(word, safe)) continue;
    if (atomic.cmpxchg<u64>(at, word, takenWord(item)) != word) continue;
    if (wordState(segmentWord(header)) != SEGMENT_PAGES) {
      atomic.store<u64>(at, 0); // the segment was closed concurrently
      break;
    }
    store<u32>(listAt + (taken << 2), segmentBase(header) + (page << pageShift));
    taken++;
  }
  return taken;
}

/** Frees the first `pages` pages of an unpublished list. */
export function releasePages(listAt: u32, pages: u32): void {
  for (let i: u32 = 0; i < pages; i++) {
    atomic.store<u64>(wordOfPage(load<u32>(listAt + PAGE_LIST_HEADER + (i << 2))), 0);
  }
}

@inline
function pageGauge(pool: u32): u32 {
  return pool == POOL_SMALL ? H_PAGE_BYTES_SMALL : H_PAGE_BYTES_MAIN;
}

/** Adds to the bytes of pages and nodes that the items of `pool` reference. */
@inline
export function chargePool(pool: u32, bytes: i64): void {
  atomic.add<i64>(pageGauge(pool), bytes);
}

/**
 * Transfers the pages of an item in the table from the lane that took them. Called after
 * publishing the item or a copy with the same list. Pages retired in the meantime stay retired.
 */
export function ownPages(item: u32): void {
  const listAt = itemInlineAt(item);
  const owned = ownedWord(item);
  const pages = pagesFor(load<u32>(listAt));
  for (let i: u32 = 0; i < pages; i++) {
    const at = wordOfPage(load<u32>(listAt + PAGE_LIST_HEADER + (i << 2)));
    const word = atomic.load<u64>(at);
    if (word >> PAGE_STATE_SHIFT != PAGE_TAKEN) continue;
    atomic.cmpxchg<u64>(at, word, owned);
  }
}

/**
 * Retires the pages of an item that left the table. Lane recovery may do the same concurrently;
 * each page is counted once.
 */
export function retirePages(listAt: u32, pool: u32): void {
  const word = (PAGE_RETIRED << PAGE_STATE_SHIFT) | advanceEpoch();
  const pages = pagesFor(load<u32>(listAt));
  let retired: u32 = 0;
  for (let i: u32 = 0; i < pages; i++) {
    const at = wordOfPage(load<u32>(listAt + PAGE_LIST_HEADER + (i << 2)));
    if (atomic.xchg<u64>(at, word) >> PAGE_STATE_SHIFT != PAGE_RETIRED) retired++;
  }
  atomic.sub<u64>(pageGauge(pool), u64(retired) << pageShift);
}

/** Whether two lists are equal. A page is in only one list and its copies, so the first decides. */
@inline
export function listSamePages(listAt: u32, otherAt: u32): bool {
  return load<u32>(listAt + PAGE_LIST_HEADER) == load<u32>(otherAt + PAGE_LIST_HEADER);
}

/** Moves a charge between pools. */
export function moveCharge(bytes: u32, from: u32, to: u32): void {
  if (from == to) return;
  chargePool(from, -i64(bytes));
  chargePool(to, i64(bytes));
}

/** Bytes of pages and nodes referenced by the items of `pool`. A dead thread may have left less. */
@inline
export function pooledPageBytes(pool: u32): u64 {
  return u64(max<i64>(atomic.load<i64>(pageGauge(pool)), 0));
}

/** Copies a value of `length` bytes from `from` into the listed pages. */
export function fillPages(listAt: u32, from: u32, length: u32): void {
  let page = listAt + PAGE_LIST_HEADER;
  for (let done: u32 = 0; done < length; done += pageBytes) {
    memory.copy(load<u32>(page), from + done, min<u32>(pageBytes, length - done));
    page += 4;
  }
}

/** Copies the value of the list at `listAt` to `to`. */
export function readPages(listAt: u32, to: u32): void {
  readPageRange(listAt, 0, load<u32>(listAt), to);
}

/** Like `readPages`, for `bytes` from `offset` on. */
export function readPageRange(listAt: u32, offset: u32, bytes: u32, to: u32): void {
  for (const end = offset + bytes; offset < end;) {
    const page = load<u32>(listAt + ((offset >> pageShift) << 2), PAGE_LIST_HEADER);
    const inPage = offset & (pageBytes - 1);
    const part = min<u32>(pageBytes - inPage, end - offset);
    memory.copy(to, page + inPage, part);
    to += part;
    offset += part;
  }
}

/**
 * Retires page segments whose pages are all free; returns how many. This races with threads taking
 * pages: the segment first leaves state PAGES, then each page is swapped to free, and finding a
 * taken page restores the state.
 */
export function closeIdlePageSegments(): u32 {
  const safe = safeEpoch();
  let closed: u32 = 0;
  for (let segment: u32 = 0; segment < allSegments(); segment++) {
    const header = segmentHeader(segment);
    const word = segmentWord(header);
    if (wordState(word) == SEGMENT_PAGES && isIdle(segment, safe)) {
      if (closePages(segment, header, word, safe)) closed++;
    }
  }
  return closed;
}

/** The number of pages that are free, or will be once the epoch advances. */
export function freePages(): u32 {
  let free: u32 = 0;
  for (let segment: u32 = 0; segment < allSegments(); segment++) {
    if (wordState(segmentWord(segmentHeader(segment))) != SEGMENT_PAGES) continue;
    free += freePagesIn(segment);
  }
  return free;
}

export function freePagesIn(segment: u32): u32 {
  const words = wordsOf(segment);
  let free: u32 = 0;
  for (let page: u32 = 0; page < PAGES_PER_SEGMENT; page++) {
    const word = atomic.load<u64>(words + page * 8);
    if (word == 0 || word >> PAGE_STATE_SHIFT == PAGE_RETIRED) free++;
  }
  return free;
}

function isIdle(segment: u32, safe: u64): bool {
  const words = wordsOf(segment);
  for (let page: u32 = 0; page < PAGES_PER_SEGMENT; page++) {
    if (!isFreePage(atomic.load<u64>(words + page * 8), safe)) return false;
  }
  return true;
}

function closePages(segment: u32, header: u32, word: u64, safe: u64): bool {
  if (!swapWord(header, word, wordOf(SEGMENT_CLEANING, lane, POOL_MAIN, 0))) return false;
  const words = wordsOf(segment);
  for (let page: u32 = 0; page < PAGES_PER_SEGMENT; page++) {
    const at = words + page * 8;
    const previous = atomic.load<u64>(at);
    if (!isFreePage(previous, safe) || atomic.cmpxchg<u64>(at, previous, 0) != previous) {
      atomic.store<u64>(header, word);
      return false;
    }
  }
  retireSegment(header);
  return true;
}

@inline
export function pagedLength(item: u32): u32 {
  assert(itemInlineLength(item) >= PAGE_LIST_HEADER);
  return load<u32>(itemInlineAt(item));
}
