/**
 * The segment cleaner, as in log-structured file systems and RAMCloud. It claims one segment at a
 * time and walks its items in write order. Each item still in the table is either relocated or
 * evicted. Then the segment is retired. `victimSelection.ts` chooses the segments.
 *
 * Every writing thread cleans incrementally, in proportion to its allocations, so no single request
 * pays for a whole segment. Overwritten and deleted items are flagged and skipped. The rest are
 * processed in batches like requests: hash, prefetch, then decide. Cleaning can be interrupted and
 * restarted, even by another lane, because relocated items are no longer referenced.
 *
 * Popular items tend to cluster, so a policy may keep nearly everything in several consecutive
 * segments. Steps then grow, to get past them before the free segments run out. If they do run out
 * and a write is waiting, the segment after an almost fully kept one may keep at most half of its
 * bytes, which bounds the cost of an eviction.
 *
 * An item that a quota protects is never evicted. If it cannot be relocated, cleaning stops at it,
 * and resumes when a segment is free. It also stops at an item whose stub has no room yet.
 *
 * Segments of tree nodes are claimed and retired here, and walked by `nodeCleaner.ts`.
 *
 *   cleaner state (per lane)   0 segment header u32, 0 = none | 4 next item u32 | 8 mode u32
 *                              12 bytes kept u32
 */
import {
  COUNTER_COMPACTED, COUNTER_EVICTED_FORCED, COUNTER_EVICTED_POLICY, COUNTER_ITEMS_REMOVED,
  COUNTER_TIER_DROPPED, count,
} from "../base/counters";
import {
  L_CLEANING, L_COUNTERS, L_SCRATCH, PAGES_PER_SEGMENT, allSegments, itemsMax, lane, laneAt,
  laneBlock, segmentBytes, usableSegments,
} from "../base/layout";
import { usesSampling } from "../base/policyKind";
import {
  CURSOR_COMPACT_MAIN, CURSOR_COMPACT_SMALL, CURSOR_COMPACT_STUB, CURSOR_LEAF, CURSOR_MAIN,
  CURSOR_TOMBSTONE, hasTrees, minFreeSegments, pagedBytesMax, sealCursor, sealFull, sealLane,
  stubReserve, survivorReserve, takeAllocated,
} from "../memory/allocator";
import { pin } from "../memory/epoch";
import {
  STATE_DEAD, STATE_PENDING, decideItem, isUnlinked, itemBytes, itemPolicyState, itemState,
  itemVersion,
} from "../memory/item";
import { isExpiryTombstone, isRemovable, itemFootprint } from "../memory/itemStatus";
import { closeIdlePageSegments, freePages } from "../memory/pages";
import { nodeSegmentsNeeded, pagesNeeded } from "../memory/pendingItem";
import { isProtectedByQuota, refreshQuotas } from "../memory/quota";
import { freeRemovedTrees, hasRemovedTrees } from "../memory/removedTrees";
import {
  POOL_SMALL, POOL_STUB, POOL_TOMBSTONE, SEGMENT_CLEANING, SEGMENT_SEALED, freeHint,
  isNodePool, retireSegment, revokeSnapshots, sealSegment, segmentBase, segmentDead, segmentHeader,
  segmentUsed, segmentWord, swapWord, takeWouldGrow, wordOf, wordPool, wordStamp, wordState,
} from "../memory/segment";
import { countResident, tierIsFull, tierTrimBytes } from "../memory/stub";
import { isTree } from "../memory/treeNode";
import { removeDead, removeEntry } from "../table/entry";
import { relocateItem } from "../table/relocate";
import {
  findItem, findItemWithHint, foundAt, foundEntry, isTentative, resolveTentative,
} from "../table/table";
import { flushGhost, ghostAdd, resizeGhost } from "../policy/ghost";
import { onEvicted, policyStateIfKept, poolAfter, shouldKeep, usesGhost } from "../policy/policy";
import { hasOpenedSegment, resetOpenedSegment } from "../collection/treeUpdate";
import { evictBySampling } from "./admission";
import {
  CLEANER_BATCH_SIZE, CLEANER_SLOT_BYTES, CLEANER_SLOT_ENTRY, CLEANER_SLOT_HASH,
  prefetchCleanerBatch, writeSlot,
} from "./cleanerBatch";
import { evictOrStub, wasStubDeferred } from "./evictOrStub";
import { NODES_ANY, NODES_DUE, NODES_FRAGMENTED, cleanNodes, findNodeVictim } from "./nodeCleaner";
import { sweepIncrementally } from "./sweep";
import { countExcess, isExcess, onTombstoneEvicted } from "./tombstones";
import {
  MODE_COMPACT, MODE_POLICY, MODE_TRIM, deadBytesNeeded, hasManyDeadSegments, isNextVictimDead,
  nextVictim, recordEvicted, selectNodes, victimMode,
} from "./victimSelection";

const CLEANER_NEXT: u32 = 4;
const CLEANER_MODE: u32 = 8;
const CLEANER_KEPT: u32 = 12;

/** The minimum bytes per step, and the maximum per batch (reached when most items are dead). */
const STEP_BYTES_MIN: u32 = 4096;
const STEP_BYTES_MAX: u32 = 65536;
/** The minimum charged for a batch, even if it walked nothing. */
const BATCH_COST_MIN: u32 = 1024;
/** While almost all items are kept, a step grows by this multiple of the bytes allocated. */
const BOOST_PER_ALLOCATED: u32 = 64;
const BOOST_BYTES_MAX: u32 = 1 << 20;
/** Compaction walks this many times more bytes, because it frees only a fraction of them. */
const COMPACTED_PER_FREED: u32 = 4;
/** With an item limit, the most items the policy may keep between two evictions. */
const KEPT_IN_ROW_MAX: u32 = 128;
/** With an item limit, a batch walks at most 1/n of that limit. */
const ITEMS_PER_STEP: u32 = 512;

/** While fully dead segments are plentiful, 1/n of all segments is kept free. */
const DEAD_FREE_SHARE: u32 = 16;

/** Whether the last segment cleaned by the policy kept almost everything. */
let keptAlmostAll: bool = false;
/** Whether a write is waiting for the current step. */
let isWriteWaiting: bool = false;
/** Items kept since the last eviction. */
let keptInRow: u32 = 0;
/** Whether the last batch stopped at an item that it could neither relocate nor evict. */
let isStuck: bool = false;
/** The footprint of the trees evicted from the current segment, plus 1 for each other item. */
let evictedBytes: u32 = 0;

@inline
function cleanerState(): u32 {
  return laneAt + L_CLEANING;
}

/**
 * The target number of free segments. It is higher while fully dead segments are plentiful: freeing
 * them costs nothing, and the reserve lasts longer if a pinned thread is descheduled.
 */
@inline
function targetFreeSegments(): u32 {
  return minFreeSegments() + (hasManyDeadSegments ? usableSegments() / DEAD_FREE_SHARE : 0);
}

/** Runs after each batch. If free segments are low, cleans in proportion to the allocations. */
export function cleanIncrementally(): void {
  freeRemovedTrees();
  const allocated = takeAllocated();
  if (allocated == 0 || hasRemovedTrees()) return;
  if (hasOpenedSegment) compactNodes(allocated * COMPACTED_PER_FREED);
  if (takeWouldGrow()) retireDeadSegments();
  const free = freeHint();
  if (free >= targetFreeSegments() && (itemsMax != 0 || !isCleaningItems())) return;
  const minFree = minFreeSegments();
  const deficit = free < minFree ? minFree - free : 0;
  sweepIncrementally(allocated);
  if (usesSampling() && deficit > 0 && !evictForCompaction(allocated * (1 + deficit))) return;
  const boost = min<u32>(allocated, BOOST_BYTES_MAX / BOOST_PER_ALLOCATED) * BOOST_PER_ALLOCATED;
  clean(allocated * (2 + 2 * deficit) + (keptAlmostAll ? boost : 0) + STEP_BYTES_MIN, false);
}

/**
 * Frees the segments whose items have all been overwritten or deleted, although memory is not low.
 * Otherwise a few hot keys would make the whole arena resident, at a page fault for each page.
 */
function retireDeadSegments(): void {
  for (let n: u32 = 0; n < allSegments() && load<u32>(cleanerState()) == 0; n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (wordState(word) != SEGMENT_SEALED || isNodePool(wordPool(word))) continue;
    // If it is reused before the claim, its new items are kept.
    if (segmentDead(header) >= segmentUsed(header) && claim(header, word, MODE_COMPACT)) {
      cleanBatch(CLEANER_BATCH_SIZE);
    }
  }
}

function isCleaningItems(): bool {
  const header = load<u32>(cleanerState());
  return header != 0 && !isNodePool(wordPool(segmentWord(header)));
}

/** Walks about `budget` bytes of the node segments that are due, even if memory is not low. */
function compactNodes(budget: u32): void {
  isStuck = false;
  for (let walked: u32 = 0; walked < budget && !isStuck && !isCleaningItems();) {
    if (load<u32>(cleanerState()) == 0) {
      pin();
      const header = findNodeVictim(NODES_DUE);
      if (header == 0) resetOpenedSegment();
      if (header == 0 || !claimNodes(header)) break;
    }
    walked += cleanBatch(CLEANER_BATCH_SIZE);
  }
  // The moves must not raise the next budget.
  takeAllocated();
}

function claimNodes(header: u32): bool {
  const word = segmentWord(header);
  return isNodePool(wordPool(word)) && claim(header, word, MODE_COMPACT);
}

/**
 * Evicts about `bytes` by sampling while there are too few dead bytes for compaction. Returns
 * whether there are now enough.
 */
function evictForCompaction(bytes: u32): bool {
  while (bytes > 0 && deadBytesNeeded > 0) {
    const evicted = evictBySampling();
    if (evicted == 0) break;
    recordEvicted(evicted);
    bytes -= min<u32>(bytes, evicted);
  }
  return deadBytesNeeded == 0;
}

/**
 * Cleans until a deferred write can be allocated, or frees a part of a removed tree. Returns false
 * if there is nothing left to clean, or if other threads still pin the cleaned segments.
 */
export function cleanOnDemand(): bool {
  for (let n: u32 = 0; n < usableSegments() * 2; n++) {
    const hasFreed = freeRemovedTrees();
    if (hasRemovedTrees()) return hasFreed;
    if (canAllocateDeferred()) return true;
    if (!clean(STEP_BYTES_MIN, true) && !makeVictims()) break;
    pin();
  }
  if (hasTrees() && !canAllocateDeferred()) revokeSnapshots();
  return false;
}

/**
 * For a waiting write that has no segment to clean: evicts by sampling, or else turns to the nodes
 * of trees, whose heads may all be in active segments. Returns whether to try again.
 */
function makeVictims(): bool {
  const needed = usesSampling() ? deadBytesNeeded : 0;
  if (needed != 0 && evictsBySampling(segmentBytes)) return true;
  return (!isStuck && (selectNodes(NODES_FRAGMENTED) || selectNodes(NODES_ANY))) || needed != 0;
}

export function isCleaning(): bool {
  return load<u32>(cleanerState()) != 0;
}

/** Makes a sealed segment the one that `cleanAhead` empties, without an eviction. */
export function beginCompaction(header: u32): bool {
  return claim(header, segmentWord(header), MODE_COMPACT);
}

/**
 * Cleans about `bytes` of one segment, or evicts as much by sampling, although no write waits.
 * Returns false if there is nothing to clean. It stops after one segment, because its few items may
 * have freed many pages.
 */
export function cleanAhead(bytes: u32): bool {
  if (freeRemovedTrees() || hasRemovedTrees()) return true;
  isWriteWaiting = isStuck = false;
  if (!isCleaning()) {
    if (closeIdlePageSegments() != 0) return true;
    if (usesSampling() && evictsBySampling(bytes)) return true;
    if (!claimVictim(false)) {
      if (usesSampling() && evictsBySampling(bytes)) return true;
      return selectNodes(NODES_FRAGMENTED) || selectNodes(NODES_ANY);
    }
  }
  for (let walked: u32 = 0; walked < bytes && isCleaning() && !isStuck && !hasRemovedTrees();) {
    walked += cleanBatch(CLEANER_BATCH_SIZE);
  }
  takeAllocated();
  sealFull();
  return !isStuck;
}

function evictsBySampling(bytes: u32): bool {
  const needed = deadBytesNeeded;
  evictForCompaction(bytes);
  return deadBytesNeeded != needed;
}

/** Whether the deferred write would now find enough memory. */
function canAllocateDeferred(): bool {
  const spare = i64(freeHint()) - i64(survivorReserve()) - 1;
  if (nodeSegmentsNeeded != 0) return spare + 1 >= i64(nodeSegmentsNeeded);
  if (pagesNeeded == 0) return spare >= 0;
  const pages = max<i64>(spare, 0) * PAGES_PER_SEGMENT + freePages();
  return pages >= i64(pagesNeeded);
}

/** Whether another free segment is needed, or can be had at no cost. */
function needsFreeSegment(): bool {
  if (freeHint() < minFreeSegments()) closeIdlePageSegments();
  const free = freeHint();
  return free < minFreeSegments() || (free < targetFreeSegments() && isNextVictimDead());
}

/**
 * Walks about `budget` bytes. Claims a new segment only if one is needed or `always` is set.
 * Returns false if there was none to claim, or if it is stuck.
 */
function clean(budget: u32, always: bool): bool {
  let walked: u32 = 0;
  isWriteWaiting = always;
  isStuck = false;
  while (walked < budget) {
    if (load<u32>(cleanerState()) == 0) {
      if (always) closeIdlePageSegments();
      else if (!needsFreeSegment()) return true;
      // Re-pin, or this thread would block reuse of the segments it has just retired.
      pin();
      if (!claimVictim(false)) return false;
    }
    const compacts = load<u32>(cleanerState(), CLEANER_MODE) == MODE_COMPACT;
    const bytes = cleanBatch(CLEANER_BATCH_SIZE);
    if (isStuck) return false;
    freeRemovedTrees();
    if (hasRemovedTrees()) break;
    walked += compacts ? bytes / COMPACTED_PER_FREED : bytes;
  }
  return true;
}

/**
 * Cleans in policy order until an item is removed, regardless of free memory. Returns false if
 * there was no segment to claim, or if it is stuck.
 */
export function evictNext(): bool {
  const removed = load<u64>(laneAt + (COUNTER_ITEMS_REMOVED << 3), L_COUNTERS);
  const limit = max<u32>(1, min<u32>(CLEANER_BATCH_SIZE / 4, itemsMax / ITEMS_PER_STEP));
  while (load<u64>(laneAt + (COUNTER_ITEMS_REMOVED << 3), L_COUNTERS) == removed) {
    if (load<u32>(cleanerState()) == 0 && !claimVictim(true)) return false;
    cleanBatch(limit);
    if (isStuck) return false;
  }
  return true;
}

/** Claims the next victim segment for this lane. Returns false if there is none. */
function claimVictim(evicting: bool): bool {
  for (let tries: u32 = 0; tries < allSegments(); tries++) {
    let header = nextVictim(evicting);
    if (header == 0 && !usesSampling()) {
      // A few paged items, all in active segments, can fill the whole arena. A segment of nodes
      // stays open, or it would be compacted into the next one again and again.
      sealLane(lane, CURSOR_LEAF);
      header = nextVictim(evicting);
    }
    if (header == 0) return false;
    const word = segmentWord(header);
    if (!claim(header, word, victimMode)) continue;
    resizeGhost(u32(countResident()));
    return true;
  }
  return false;
}

/** Makes a segment the current one, unless it is not sealed or its word has changed. */
function claim(header: u32, word: u64, mode: u32): bool {
  const claimed = wordOf(SEGMENT_CLEANING, lane, wordPool(word), wordStamp(word));
  if (wordState(word) != SEGMENT_SEALED || !swapWord(header, word, claimed)) return false;
  store<u32>(cleanerState(), mode, CLEANER_MODE);
  const used = segmentUsed(header);
  // A fully dead segment needs no walk.
  const from = segmentDead(header) >= used ? used : 0;
  store<u32>(cleanerState(), segmentBase(header) + from, CLEANER_NEXT);
  store<u32>(cleanerState(), 0, CLEANER_KEPT);
  store<u32>(cleanerState(), header);
  evictedBytes = 0;
  return true;
}

/** Like `cleanBatch`. Without memory for a move it puts the segment back, to clean others first. */
function cleanNodeBatch(header: u32, from: u32, end: u32): u32 {
  const evicts = load<u32>(cleanerState(), CLEANER_MODE) == MODE_POLICY;
  const next = cleanNodes(from, min<u32>(end, from + STEP_BYTES_MAX), evicts);
  isStuck = next == 0;
  store<u32>(cleanerState(), next, CLEANER_NEXT);
  if (isStuck || next >= end) store<u32>(cleanerState(), 0);
  if (isStuck) sealSegment(header);
  else if (next >= end) retireSegment(header);
  return isStuck ? 0 : max<u32>(next - from, BATCH_COST_MIN);
}

/** Cleans up to `limit` items of the current segment; returns the bytes walked. */
function cleanBatch(limit: u32): u32 {
  const header = load<u32>(cleanerState());
  const end = segmentBase(header) + segmentUsed(header);
  const from = load<u32>(cleanerState(), CLEANER_NEXT);
  const pool = wordPool(segmentWord(header));
  if (isNodePool(pool)) return cleanNodeBatch(header, from, end);
  const hasGhost = usesGhost(pool);
  const first = laneAt + L_SCRATCH;
  let slot = first;
  let item = from;
  const stop = min<u32>(end, from + STEP_BYTES_MAX);
  while (item < stop && slot < first + limit * CLEANER_SLOT_BYTES) {
    if (!isUnlinked(item)) {
      writeSlot(slot, item, hasGhost);
      slot += CLEANER_SLOT_BYTES;
    }
    item += itemBytes(item);
  }
  prefetchCleanerBatch(first, slot);
  refreshQuotas();
  if (pool == POOL_TOMBSTONE) countExcess();
  isStuck = false;
  for (let at = first; at < slot; at += CLEANER_SLOT_BYTES) {
    const hash = load<u64>(at, CLEANER_SLOT_HASH);
    if (findItemWithHint(load<u32>(at, CLEANER_SLOT_ENTRY), hash, load<u32>(at))) {
      cleanItem(load<u32>(at), hash, pool);
    }
    if (!isStuck) continue;
    item = load<u32>(at);
    break;
  }
  flushGhost();
  store<u32>(cleanerState(), item, CLEANER_NEXT);
  if (item >= end) finishSegment(header);
  return max<u32>(item - from, BATCH_COST_MIN);
}

function finishSegment(header: u32): void {
  const mode = load<u32>(cleanerState(), CLEANER_MODE);
  const kept = load<u32>(cleanerState(), CLEANER_KEPT);
  const holdsValues = wordPool(segmentWord(header)) != POOL_TOMBSTONE;
  if (mode == MODE_TRIM) {
    // The kept stubs are the oldest, so the next trim of any lane must find them.
    if (kept != 0) sealCursor(CURSOR_COMPACT_STUB);
  } else if (mode != MODE_COMPACT && holdsValues) {
    keptAlmostAll = kept > segmentBytes / 8 * 7;
  }
  // Quotas may protect every item, and leave only the dead space between nodes.
  if (mode == MODE_POLICY && holdsValues && isWriteWaiting && evictedBytes == 0 && itemsMax == 0) {
    selectNodes(NODES_FRAGMENTED);
  }
  store<u32>(cleanerState(), 0);
  retireSegment(header);
}

/** Relocates or removes an item of the current segment that was just found in the table. */
@inline
function cleanItem(item: u32, hash: u64, pool: u32): void {
  const at = foundAt;
  let entry = foundEntry;
  if (isTentative(entry)) {
    // Only a dead lane leaves an item pending, and that write was never acknowledged.
    if (itemState(item) == STATE_PENDING) decideItem(item, STATE_DEAD);
    entry = resolveTentative(at, entry);
    if (entry == 0 || !findItem(hash, item)) return;
  }
  if (isRemovable(item)) {
    removeDead(at, entry, hash);
    return;
  }
  const mode = load<u32>(cleanerState(), CLEANER_MODE);
  const isKeptStub = mode == MODE_TRIM && !tierIsFull(tierTrimBytes());
  if (isKeptStub) {
    const kept = load<u32>(cleanerState(), CLEANER_KEPT) + itemBytes(item);
    store<u32>(cleanerState(), kept, CLEANER_KEPT);
  }
  if (pool == POOL_TOMBSTONE) cleanTombstone(item, hash, at, entry, mode != MODE_COMPACT);
  else if (mode == MODE_COMPACT || isKeptStub) compactItem(item, hash, at, entry, pool);
  else cleanByPolicy(item, hash, at, entry, pool);
}

/** Moves a tombstone to the end of its pool, or with `evicts` removes it if it is excess. */
function cleanTombstone(item: u32, hash: u64, at: u32, entry: u64, evicts: bool): void {
  const keeps = !evicts || !isExcess(item) || isProtectedByQuota(item);
  const policyState = u8(itemPolicyState(item));
  if (keeps && relocateItem(item, hash, at, entry, CURSOR_TOMBSTONE, 0, 0, policyState)) return;
  isStuck = isProtectedByQuota(item);
  if (isStuck || !removeEntry(at, entry, hash, itemVersion(item))) return;
  onTombstoneEvicted(item);
  if (isExpiryTombstone(item)) return;
  count(keeps ? COUNTER_EVICTED_FORCED : COUNTER_EVICTED_POLICY);
  // An invalidated key is likely to be refilled, so the ghost remembers it.
  if (usesGhost(POOL_SMALL)) ghostAdd(hash);
}

@inline
function compactItem(item: u32, hash: u64, at: u32, entry: u64, pool: u32): void {
  const age = wordStamp(segmentWord(load<u32>(cleanerState())));
  const policyState = itemPolicyState(item);
  const small = poolAfter(item, policyState) == POOL_SMALL;
  const cursor = pool == POOL_STUB ? CURSOR_COMPACT_STUB
    : small ? CURSOR_COMPACT_SMALL : CURSOR_COMPACT_MAIN;
  const reserve = pool == POOL_STUB ? 0 : stubReserve();
  if (relocateItem(item, hash, at, entry, cursor, reserve, age, u8(policyState))) {
    count(COUNTER_COMPACTED);
  } else if (pool == POOL_STUB && freeHint() != 0) {
    // A retired segment becomes free once other threads unpin.
    isStuck = true;
  } else {
    evictWhenFull(item, hash, at, entry, pool);
  }
}

/**
 * Handles compaction running out of free segments. Queue-based policies switch the rest of the
 * segment to eviction. With a sampling policy, or for stubs, the current item is evicted.
 */
function evictWhenFull(item: u32, hash: u64, at: u32, entry: u64, pool: u32): void {
  if (usesSampling() || pool == POOL_STUB) {
    evict(item, hash, at, entry, pool, COUNTER_EVICTED_FORCED);
    return;
  }
  store<u32>(cleanerState(), MODE_POLICY, CLEANER_MODE);
  cleanByPolicy(item, hash, at, entry, pool);
}

/** Edits gather the heads of any number of trees in one segment, which must not all go at once. */
@inline
function isSpared(item: u32): bool {
  return isTree(item) && evictedBytes > pagedBytesMax();
}

@inline
function cleanByPolicy(item: u32, hash: u64, at: u32, entry: u64, pool: u32): void {
  const mustKeep = isProtectedByQuota(item) || isSpared(item);
  if (pool == POOL_STUB || !(mustKeep || shouldKeep(item, pool))) {
    evict(item, hash, at, entry, pool, COUNTER_EVICTED_POLICY);
    return;
  }
  const kept = load<u32>(cleanerState(), CLEANER_KEPT) + itemBytes(item);
  const isOverLimit = isWriteWaiting && keptAlmostAll && kept > segmentBytes / 2;
  const policyState = mustKeep ? u8(0) : u8(policyStateIfKept(item, pool));
  const mayKeep = itemsMax != 0 ? keptInRow < KEPT_IN_ROW_MAX : mustKeep || !isOverLimit;
  const reserve = stubReserve();
  if (!mayKeep || !relocateItem(item, hash, at, entry, CURSOR_MAIN, reserve, 0, policyState)) {
    evict(item, hash, at, entry, pool, COUNTER_EVICTED_FORCED);
    return;
  }
  keptInRow++;
  store<u32>(cleanerState(), kept, CLEANER_KEPT);
}

function evict(item: u32, hash: u64, at: u32, entry: u64, pool: u32, cause: u32): void {
  isStuck = isProtectedByQuota(item);
  if (isStuck) return;
  const policyState = itemPolicyState(item);
  if (!evictOrStub(at, entry, hash, item)) {
    isStuck = wasStubDeferred;
    return;
  }
  keptInRow = 0;
  evictedBytes += isTree(item) ? itemFootprint(item) : 1;
  count(pool == POOL_STUB ? COUNTER_TIER_DROPPED : cause);
  if (pool != POOL_STUB) onEvicted(hash, pool, policyState);
}

/** Clears the cleaner state of dead lane `n`. Another lane restarts its segment. */
export function abandonCleaning(n: u32): void {
  store<u32>(laneBlock(n) + L_CLEANING, 0);
}
