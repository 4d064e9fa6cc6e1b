/**
 * Recovers the lane of a thread that has exited. The lane is unpinned, its taken pages, nodes and
 * prepared feed record are resolved against the table, its active segments are sealed, the segment
 * it was cleaning is put back, its locks and the gate are released, and its waiters are forgotten.
 */
import { DATABASES } from "../base/database";
import {
  H_LANES_ATTACHED, L_ATTACHED, L_COMMITTED_DRAFT, L_DECIDED, L_EDITED, L_EPOCH, L_INSERTING,
  PAGES_PER_SEGMENT, allSegments, lane, laneBlock, pageShift,
} from "../base/layout";
import { isAtCursor, resumeCursors, sealLane } from "../memory/allocator";
import { UNPINNED, advanceEpoch, isLanePinned, pin, unpin, unpinLane } from "../memory/epoch";
import { isGateClosed, isGateHeldBy, openGate } from "../memory/exclusiveSection";
import { hashOfItem } from "../memory/hash";
import {
  ITEM_PAGED, STATE_DEAD, STATE_PENDING, decideItem, itemFlags, itemInlineAt, itemKeyAt,
  itemKeyLength, itemState,
} from "../memory/item";
import {
  PAGE_LIST_HEADER, PAGE_RETIRED, PAGE_STATE_SHIFT, PAGE_TAKEN, ownedWord, pagedLength, pagesFor,
  wordsOf,
} from "../memory/pages";
import { endFreeingStep } from "../memory/removedTrees";
import {
  SEGMENT_CLEANING, SEGMENT_PAGES, SEGMENT_SEALED, isFilledBy, segmentBase, segmentHeader,
  segmentWord, wordLane, wordOf, wordPool, wordStamp, wordState,
} from "../memory/segment";
import { abandonSnapshot } from "../memory/snapshot";
import { clearVersionOf, readClearVersion, setClock } from "../memory/version";
import { recoverCutWord, unmarkCacheCommit } from "../table/consistentCut";
import { recoverRemoval } from "../table/entry";
import { recoverFeed } from "../table/feed";
import { recoverLocks } from "../table/keyLocks";
import {
  entryItem, find, findItem, foundAt, foundEntry, isTentative, resolveTentative,
} from "../table/table";
import { recoverWaiters } from "../table/waiters";
import { abandonCleaning } from "../eviction/cleaner";
import { recoverNodes } from "../eviction/nodeCleaner";
import { recoverMove } from "./shrink";

/** The database of the commit that lane `n` has begun to write, or -1. One arena has that. */
export function decidedDatabase(n: u32): i32 {
  return load<i32>(laneBlock(n), L_DECIDED) - 1;
}

/** Whether other lanes may have to wait for lane `n`. */
export function isHoldingUp(n: u32): bool {
  return atomic.load<u64>(laneBlock(n), L_EPOCH) != UNPINNED || isGateHeldBy(n);
}

/**
 * Recovers this lane from the instance that used it before, on any thread. Returns false while
 * another lane holds the gate. If it is interrupted, it can be repeated. `keepsSegments` is for a
 * lane that will be used again at once.
 */
export function recoverOwnLane(now: f64, keepsSegments: bool): bool {
  // The earlier pin protects the items that the lane's words point at, so it must stay.
  const wasPinned = isLanePinned();
  if (!wasPinned) pin();
  if (!isGateClosed()) return recover(lane, now, false, keepsSegments);
  if (!wasPinned) unpin();
  return false;
}

/**
 * Recovers lane `n`, whose thread must have exited. The lane can then be attached again, unless
 * the result is false: see `recoverCutWord`. With `keepsCommit`, the lane keeps its locks and the
 * gate for `redoCommit`, and must be recovered again after that.
 */
export function recoverLane(n: u32, now: f64, keepsCommit: bool): bool {
  return recover(n, now, keepsCommit, false);
}

function recover(n: u32, now: f64, keepsCommit: bool, keepsSegments: bool): bool {
  setClock(u64(now));
  if (n != lane) pin();
  readClearVersion();
  // A clear that has raised only its own word would later remove newer writes.
  for (let database: u32 = 0; database < DATABASES; database++) clearVersionOf(database);
  recoverMove(n);
  recoverInsert(n);
  recoverPages(n);
  if (load<u32>(laneBlock(n), L_COMMITTED_DRAFT)) decideInsert(load<u32>(laneBlock(n), L_EDITED));
  abandonSnapshot(n);
  recoverNodes(n);
  endFreeingStep(n);
  recoverRemoval(n);
  recoverFeed(n);
  if (keepsSegments) resumeCursors();
  else sealLane(n);
  abandonCleaning(n);
  for (let s: u32 = 0; s < allSegments(); s++) releaseSegment(segmentHeader(s), n);
  unpinLane(n);
  recoverWaiters(n);
  if (atomic.xchg<u32>(laneBlock(n), 0, L_ATTACHED) != 0) atomic.sub<u32>(H_LANES_ATTACHED, 1);
  unpin();
  const isWhole = recoverCutWord(n);
  if (keepsCommit) return isWhole;
  if (isWhole) store<u32>(laneBlock(n), 0, L_DECIDED);
  unmarkCacheCommit(laneBlock(n));
  recoverLocks(n);
  openGate(n);
  return isWhole;
}

/**
 * Releases a segment that lane `n` was cleaning or claiming. A segment without an age was entering
 * or leaving state PAGES; it returns there and is closed once idle. A segment that was claimed but
 * never filled has no items.
 */
function releaseSegment(header: u32, n: u32): void {
  const word = segmentWord(header);
  const isCleaned = wordState(word) == SEGMENT_CLEANING && wordLane(word) == n;
  if (!isCleaned && (!isFilledBy(word, n) || isAtCursor(header, n))) return;
  const age = wordStamp(word);
  const state = age == 0 ? SEGMENT_PAGES : SEGMENT_SEALED;
  atomic.store<u64>(header, wordOf(state, 0, wordPool(word), age));
}

/** A later insert of the key would otherwise complete the one that lane `n` has begun. */
function recoverInsert(n: u32): void {
  const item = load<u32>(laneBlock(n), L_INSERTING);
  if (item != 0) decideInsert(item);
  store<u32>(laneBlock(n), 0, L_INSERTING);
}

/** Aborts a dead lane's insert if it is still pending, and otherwise finishes it. */
function decideInsert(item: u32): void {
  if (!findItem(hashOfItem(item), item) || !isTentative(foundEntry)) return;
  if (itemState(item) == STATE_PENDING) decideItem(item, STATE_DEAD);
  resolveTentative(foundAt, foundEntry);
}

/**
 * Whether the table references a page that a dead lane took for `item`, through that item or a
 * later copy. Aborts the item if it is still pending.
 */
function isPageReferenced(page: u32, item: u32): bool {
  decideInsert(item);
  if (!find(hashOfItem(item), itemKeyAt(item), itemKeyLength(item))) return false;
  const stored = entryItem(foundEntry);
  if ((itemFlags(stored) & ITEM_PAGED) == 0) return false;
  const first = itemInlineAt(stored) + PAGE_LIST_HEADER;
  const end = first + (pagesFor(pagedLength(stored)) << 2);
  for (let at = first; at < end; at += 4) if (load<u32>(at) == page) return true;
  return false;
}

/**
 * Recovers the pages taken by dead lane `n`. Unreferenced pages are retired rather than freed: the
 * item may have been in the table, so other threads may be reading or retiring them.
 */
export function recoverPages(n: u32): void {
  for (let segment: u32 = 0; segment < allSegments(); segment++) {
    const words = wordsOf(segment);
    for (let page: u32 = 0; page < PAGES_PER_SEGMENT; page++) {
      const at = words + page * 8;
      const word = atomic.load<u64>(at);
      if (word >> PAGE_STATE_SHIFT != PAGE_TAKEN || (u32(word >> 32) & 0xff) != n) continue;
      const item = u32(word & 0x7fffffff) << 1;
      const offset = segmentBase(segmentHeader(segment)) + (page << pageShift);
      const resolved = isPageReferenced(offset, item) ? ownedWord(item)
        : (PAGE_RETIRED << PAGE_STATE_SHIFT) | advanceEpoch();
      atomic.cmpxchg<u64>(at, word, resolved);
    }
  }
}
