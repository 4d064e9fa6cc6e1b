/**
 * What a dead thread leaves is taken over by another, once the host has seen it exit: nothing it
 * held is locked, so there is only memory to give back. Its epoch is withdrawn; the pages it had
 * taken and the record it had prepared are settled by what the table shows; the segments it was
 * filling are sealed and the one it was cleaning is put back.
 */
import {
  H_LANES_ATTACHED, L_ATTACHED, PAGES_PER_SEGMENT, laneBlock, pageShift, segments,
} from "../base/layout";
import { sealLane } from "../memory/allocator";
import { advance, pin, unpin, unpinLane } from "../memory/epoch";
import { hashOfItem } from "../memory/hash";
import {
  ITEM_PAGED, STATE_DEAD, STATE_PENDING, itemFlags, itemInlineAt, itemKeyAt, itemKeyLength,
  itemState, settle,
} from "../memory/item";
import {
  PAGE_LIST_HEADER, PAGE_OWNED, PAGE_RETIRED, PAGE_STATE_SHIFT, PAGE_TAKEN, pagedLength, pagesFor,
  wordsOf,
} from "../memory/pages";
import {
  SEGMENT_CLEANING, SEGMENT_PAGES, SEGMENT_SEALED, isFilledBy, segmentBase, segmentHeader,
  segmentWord, wordLane, wordOf, wordPool, wordStamp, wordState,
} from "../memory/segment";
import { readClearVersion, setClock } from "../memory/version";
import { recoverLeaving } from "../table/entry";
import { recoverFeed } from "../table/feed";
import {
  entryItem, find, findItem, foundAt, foundEntry, isTentative, settledEntry,
} from "../table/table";
import { abandonCleaning } from "../eviction/cleaner";

/** Takes over from the dead thread that held lane `n`; the lane can then be attached anew. */
export function takeOver(n: u32, now: f64): void {
  setClock(u64(now));
  pin();
  readClearVersion();
  recoverPages(n);
  recoverLeaving(n);
  recoverFeed(n);
  sealLane(n);
  abandonCleaning(n);
  for (let s: u32 = 0; s < segments; s++) putBack(segmentHeader(s), n);
  unpinLane(n);
  if (atomic.xchg<u32>(laneBlock(n), 0, L_ATTACHED) != 0) atomic.sub<u32>(H_LANES_ATTACHED, 1);
  unpin();
}

/**
 * Puts a segment that lane `n` was cleaning or claiming back. One without an age was on its way to
 * or from pages, and is closed from there once it is idle. One that it had claimed and not begun to
 * fill has no items.
 */
function putBack(header: u32, n: u32): void {
  const word = segmentWord(header);
  const isCleaned = wordState(word) == SEGMENT_CLEANING && wordLane(word) == n;
  if (!isCleaned && !isFilledBy(word, n)) return;
  const age = wordStamp(word);
  const state = age == 0 ? SEGMENT_PAGES : SEGMENT_SEALED;
  atomic.store<u64>(header, wordOf(state, 0, wordPool(word), age));
}

/**
 * Whether the table lists a page that a dead lane took for `item`: by that item, or by a copy that
 * others have made of it since. One that is still pending never will be.
 */
function isListed(page: u32, item: u32): bool {
  const hash = hashOfItem(item);
  if (findItem(hash, item) && isTentative(foundEntry)) {
    if (itemState(item) == STATE_PENDING) settle(item, STATE_DEAD);
    settledEntry(foundAt, foundEntry);
  }
  if (!find(hash, itemKeyAt(item), itemKeyLength(item))) return false;
  const there = entryItem(foundEntry);
  if ((itemFlags(there) & ITEM_PAGED) == 0) return false;
  const first = itemInlineAt(there) + PAGE_LIST_HEADER;
  const end = first + (pagesFor(pagedLength(there)) << 2);
  for (let at = first; at < end; at += 4) if (load<u32>(at) == page) return true;
  return false;
}

/**
 * Settles the pages that lane `n`, now dead, had taken. What is not listed is retired, not free:
 * the item may have been in the table, and others may read it or be about to retire its pages.
 */
export function recoverPages(n: u32): void {
  for (let segment: u32 = 0; segment < segments; segment++) {
    const words = wordsOf(segment);
    for (let page: u32 = 0; page < PAGES_PER_SEGMENT; page++) {
      const at = words + page * 8;
      const word = atomic.load<u64>(at);
      if (word >> PAGE_STATE_SHIFT != PAGE_TAKEN || (u32(word >> 32) & 0xff) != n) continue;
      const item = u32(word & 0x7fffffff) << 1;
      const offset = segmentBase(segmentHeader(segment)) + (page << pageShift);
      const settled = isListed(offset, item) ? PAGE_OWNED << PAGE_STATE_SHIFT
        : (PAGE_RETIRED << PAGE_STATE_SHIFT) | advance();
      atomic.cmpxchg<u64>(at, word, settled);
    }
  }
}
