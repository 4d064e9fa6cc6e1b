/**
 * Frees a segment of pages by moving them to free pages elsewhere, for an arena that shrinks.
 * Evictions leave holes all over those segments, and a value that is kept would pin its own.
 *
 * It changes the page list of a published item, so it requires the exclusive section.
 */
import {
  L_SCRATCH, PAGES_PER_SEGMENT, allSegments, lane, laneAt, pageBytes, pageShift,
} from "../base/layout";
import { itemInlineAt } from "../memory/item";
import { isPaged } from "../memory/itemStatus";
import {
  PAGE_LIST_HEADER, PAGE_OWNED, PAGE_STATE_SHIFT, closeIdlePageSegments, freePages, freePagesIn,
  pagedLength, pagesFor, takeFrom, wordOfPage, wordsOf,
} from "../memory/pages";
import {
  POOL_MAIN, SEGMENT_CLEANING, SEGMENT_PAGES, segmentBase, segmentHeader, segmentWord, wordOf,
  wordState,
} from "../memory/segment";
import {
  BUCKET_LINK, ENTRY_BYTES, bucketOf, entryItem, isCommitted, loadEntry, overflowOf,
} from "../table/table";

/** Returns whether it has freed a segment. */
export function compactPages(): bool {
  if (freePages() < PAGES_PER_SEGMENT) return false;
  const segment = emptiestSegment();
  const header = segmentHeader(segment);
  const word = segmentWord(header);
  // No page is taken from it in this state.
  atomic.store<u64>(header, wordOf(SEGMENT_CLEANING, lane, POOL_MAIN, 0));
  for (let n: u32 = 0; n < PAGES_PER_SEGMENT; n++) {
    const pageWord = atomic.load<u64>(wordsOf(segment) + n * 8);
    if (pageWord >> PAGE_STATE_SHIFT != PAGE_OWNED) continue;
    movePage(segmentBase(header) + (n << pageShift), pageWord);
  }
  atomic.store<u64>(header, word);
  return closeIdlePageSegments() != 0;
}

function emptiestSegment(): u32 {
  let emptiest: u32 = 0;
  let most: u32 = 0;
  for (let n: u32 = 0; n < allSegments(); n++) {
    if (wordState(segmentWord(segmentHeader(n))) != SEGMENT_PAGES) continue;
    if (freePagesIn(n) < most) continue;
    emptiest = n;
    most = freePagesIn(n);
  }
  return emptiest;
}

function movePage(page: u32, pageWord: u64): void {
  const listedAt = findListing(page, bucketOf(pageWord << 32));
  const takenAt = laneAt + L_SCRATCH;
  if (listedAt == 0 || takeFrom(0, takenAt, 1) == 0) return;
  const fresh = load<u32>(takenAt);
  memory.copy(fresh, page, pageBytes);
  store<u32>(listedAt, fresh);
  atomic.store<u64>(wordOfPage(fresh), pageWord);
  atomic.store<u64>(wordOfPage(page), 0);
}

/** The place of `page` in the page list of an item of the chain at `home`, or 0. */
function findListing(page: u32, home: u32): u32 {
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const item = entryItem(loadEntry(at));
      if (!isCommitted(loadEntry(at)) || !isPaged(item)) continue;
      const first = itemInlineAt(item) + PAGE_LIST_HEADER;
      const end = first + (pagesFor(pagedLength(item)) << 2);
      for (let listed = first; listed < end; listed += 4) {
        if (load<u32>(listed) == page) return listed;
      }
    }
  }
  return 0;
}
