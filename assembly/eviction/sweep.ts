/**
 * Active expiry: sweeps the table for expired and cleared items, so that they do not occupy memory
 * until eviction. The host sweeps one pass every few seconds, unless nothing can have expired. When
 * memory is low, lanes also sweep in proportion to their allocations, and faster while they find
 * expired items. A sample precedes evictions, so that a burst of expiries is noticed at once.
 * With replication the host's sweep leaves expiry tombstones (`itemStatus.ts`); the low-memory
 * sweep does not. With a disk tier it also checkpoints idle trees (`checkpoint.ts`).
 *
 * A write that its quota would refuse sweeps until it has room, in slices between which other
 * connections are served. It is refused when the lane has used up its allowance for that work.
 */
import {
  COUNTER_DELETED_ADDED, COUNTER_ITEMS_ADDED, COUNTER_TOMBSTONES_ADDED, countItems, countTotal,
} from "../base/counters";
import {
  BUCKET_BYTES, H_CLEAR_COUNT, H_CLEAR_VERSION, H_SWEEP_CURSOR, H_SWEPT_CLEARS, LINES_PER_BUCKET,
  segmentBytes, tableAt, tableBuckets, usableSegments,
} from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import { TYPE_EXPIRING_HASH } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { CURSOR_TOMBSTONE, sealFull, undoAllocation } from "../memory/allocator";
import { pin, unpin } from "../memory/epoch";
import { holdsGate } from "../memory/exclusiveSection";
import { hashOfItem } from "../memory/hash";
import { ITEM_MERGED, ITEM_TOMBSTONE, itemExpiryMs, itemFlags, itemKind } from "../memory/item";
import {
  KIND_EXPIRED, TOMBSTONE_GRACE_MS, isCleared, isRemovable, itemFootprint, needsExpiryTombstone,
} from "../memory/itemStatus";
import { buildTombstone } from "../memory/pendingItem";
import { canExpiryMakeRoom } from "../memory/quota";
import { freeRemovedTrees } from "../memory/removedTrees";
import { releaseKeptSegments } from "../memory/segment";
import { SNAPSHOT_IDLE_MS, closeIdleSnapshots } from "../memory/snapshot";
import { isTree } from "../memory/treeNode";
import { clearVersion, clearVersionOf, nowMs, readClearVersion, setClock } from "../memory/version";
import { pruneDatabases } from "../table/chainDatabases";
import { indexDeadline } from "../table/dueFields";
import { removeDead, replaceEntry } from "../table/entry";
import { bucketsPerRange, dueTimeAt, lowerDueTime } from "../table/events";
import { readFeedConsumers } from "../table/feed";
import {
  BUCKET_LINK, ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf,
} from "../table/table";
import { tombstoneState } from "../policy/policy";
import { canCheckpoint, checkpoint } from "./checkpoint";

/** Buckets whose items are prefetched together. */
const BLOCK_BUCKETS: u32 = 8;

/** The most blocks swept by one `sweepIncrementally`. */
const BLOCKS_MAX: u32 = 32;
/** Table passes per arena's worth of allocation, in eighths. */
const PASSES_EAGER: u64 = 40;
const PASSES_LAZY: u64 = 2;
const PASS_EIGHTHS: u64 = 8;
/** A lane sweeps eagerly while it finds more than one expired item per this many buckets. */
const EAGER_BUCKETS: u32 = 16;

/** A sample covers about this many items, or BLOCKS_MAX blocks. */
const SAMPLE_ITEMS: u64 = 64;

/**
 * The buckets and items that a lane may visit for full quotas per millisecond, which takes about an
 * eighth of it. Unused work is saved up for QUOTA_SAVED_MS, and the work of QUOTA_SLICE_MS is done
 * without a break.
 */
const QUOTA_WORK_PER_MS: u64 = 8192;
const QUOTA_SAVED_MS: u64 = 2000;
const QUOTA_SLICE_MS: u32 = 32;
/** The blocks that a write sweeps before it checks its quota again. */
const QUOTA_BLOCKS: u32 = 16;

/** A token bucket of the blocks that writes may sweep, its rate, and when it was refilled. */
let quotaTokens: u32 = 0;
let quotaBlocksPerMs: u32 = 0;
let quotaRefilledMs: u64 = 0;
/** The clears that a write last knew of, and the blocks left of their pass. */
let quotaSweptVersion: u64 = 0;
let clearedBlocksLeft: u32 = 0;
let sliceBlocksLeft: u32 = 0;
/** Whether the last `sweepForQuota` has ended a slice, and its write should wait for the next. */
export let isQuotaSweepPaused: bool = false;

let sink: u64 = 0;
/** Blocks this lane is behind, multiplied by the arena's bytes. */
let debt: u64 = 0;
let eager: bool = false;
/** The bytes of the expired and cleared items that the current sample has found. */
let sweptBytes: u64 = 0;
/** The time of the last sample that found too few. */
let sampledMs: u64 = 0;
/** The earliest expiry seen by the last `sweep`, minus 1, so that 0 (never) is the maximum. */
let earliestExpiry: u64 = 0;
/** Set only during the host's sweep: the others may run in the middle of a write. */
let checkpoints: bool = false;
/** The `clears` at the start of the host's latest pass for them, and the blocks left of it. */
let passClears: u64 = 0;
let passBlocksLeft: u32 = 0;

/** Rises with every clear, also with one that was restored or is older than another's. */
function clears(): u64 {
  return atomic.load<u64>(H_CLEAR_VERSION) + atomic.load<u32>(H_CLEAR_COUNT);
}

/** Whether the table, and so the counts of keys, may still include cleared items. */
export function hasUnsweptClear(): bool {
  return atomic.load<u64>(H_SWEPT_CLEARS) != clears();
}

/**
 * Sweeps the next `lines` cache lines of the base table and their chains, at host time `now` (Unix
 * ms); returns the number of items removed. The cursor is shared, so any lane can continue.
 */
export function sweep(now: f64, lines: u32): u32 {
  setClock(u64(now));
  earliestExpiry = u64.MAX_VALUE;
  const blocks = tableBlocks();
  let removed: u32 = 0;
  checkpoints = canCheckpoint();
  if (closeIdleSnapshots(SNAPSHOT_IDLE_MS)) releaseKeptSegments();
  for (let done: u32 = 0; done < lines; done += BLOCK_BUCKETS * LINES_PER_BUCKET) {
    if (clears() != passClears) {
      passClears = clears();
      passBlocksLeft = blocks;
    }
    pin();
    readClearVersion();
    if (checkpoints) {
      readFeedConsumers();
      refreshReadOnlyStatus();
    }
    removed += sweepBlock(blocks, true);
    if (passBlocksLeft != 0 && --passBlocksLeft == 0) atomic.store<u64>(H_SWEPT_CLEARS, passClears);
  }
  if (checkpoints) sealFull();
  checkpoints = false;
  freeRemovedTrees();
  unpin();
  return removed;
}

/** Sweeps those of `count` ranges from `first` on that are due (`events.ts`), at time `now`. */
export function sweepDue(now: f64, first: u32, count: u32): void {
  setClock(u64(now));
  for (let range = first; range < first + count; range++) {
    if (atomic.load<u64>(dueTimeAt(range)) > nowMs) continue;
    atomic.store<u64>(dueTimeAt(range), u64.MAX_VALUE);
    earliestExpiry = u64.MAX_VALUE;
    pin();
    readClearVersion();
    const from = min<u32>(range * bucketsPerRange(), tableBuckets());
    sweepBuckets(from, min<u32>(from + bucketsPerRange(), tableBuckets()), true);
    // This includes the removed items, so one that another thread has just moved is not missed.
    if (earliestExpiry != u64.MAX_VALUE) lowerDueTime(range, earliestExpiry + 1);
  }
  unpin();
}

/**
 * Sweeps the next of `blocks` blocks; returns the number of items removed or replaced by
 * tombstones.
 */
function sweepBlock(blocks: u32, leaveTombstones: bool): u32 {
  const from = atomic.add<u32>(H_SWEEP_CURSOR, 1) % blocks * BLOCK_BUCKETS;
  return sweepBuckets(from, min<u32>(from + BLOCK_BUCKETS, tableBuckets()), leaveTombstones);
}

function sweepBuckets(from: u32, to: u32, leaveTombstones: bool): u32 {
  let removed: u32 = 0;
  prefetchItems(from, to);
  for (let n = from; n < to; n++) {
    removed += sweepChain(tableAt + n * BUCKET_BYTES, leaveTombstones);
  }
  return removed;
}

/** Sweeps in proportion to the bytes allocated. The caller must be pinned. */
export function sweepIncrementally(allocated: u32): void {
  const blocks = tableBlocks();
  const blockCost = u64(usableSegments()) * segmentBytes * PASS_EIGHTHS;
  debt += u64(allocated) * blocks * (eager ? PASSES_EAGER : PASSES_LAZY);
  if (debt < blockCost) return;
  let swept: u32 = 0;
  let removed: u32 = 0;
  for (; debt >= blockCost && swept < BLOCKS_MAX; swept++) {
    debt -= blockCost;
    removed += sweepBlock(blocks, false);
  }
  eager = removed * EAGER_BUCKETS > swept * BLOCK_BUCKETS;
  debt = min<u64>(debt, blockCost);
}

/**
 * Sweeps a sample of the table before an eviction. Returns whether it suggests that the arena has
 * more than `bytes` of expired and cleared items. If not, there is no further sample within the
 * millisecond. The caller must be pinned.
 */
export function sweepSample(bytes: u64): bool {
  if (sampledMs == nowMs) return false;
  const blocks = tableBlocks();
  const sampled = min<u64>(SAMPLE_ITEMS * blocks / (countItems() + 1) + 1, min(blocks, BLOCKS_MAX));
  sweptBytes = 0;
  for (let n: u64 = 0; n < sampled; n++) sweepBlock(blocks, false);
  if (sweptBytes * blocks > bytes * sampled) return true;
  sampledMs = nowMs;
  return false;
}

/**
 * Begins a slice of sweeping for a database whose quota is full. Returns false if the write is to
 * be refused instead. Nothing indexes the expired items, so only a whole pass shows that there are
 * none. A token bucket of one pass keeps a quota that is really full from taking all of the lane's
 * time. The pass after a clear needs no tokens.
 */
export function beginQuotaSweep(database: u32): bool {
  const blocks = tableBlocks();
  if (clearVersionOf(database) > quotaSweptVersion) {
    quotaSweptVersion = clearVersion;
    clearedBlocksLeft = blocks;
  }
  if (nowMs != quotaRefilledMs) {
    quotaBlocksPerMs = u32(QUOTA_WORK_PER_MS * blocks / (countItems() + tableBuckets())) + 1;
    const added = min<u64>(nowMs - quotaRefilledMs, QUOTA_SAVED_MS) * quotaBlocksPerMs;
    const capacity = min<u64>(QUOTA_SAVED_MS * quotaBlocksPerMs, blocks);
    quotaTokens = u32(min<u64>(added + quotaTokens, capacity));
    quotaRefilledMs = nowMs;
  }
  // A long call would start again after each slice, and earn the tokens for the next meanwhile.
  sliceBlocksLeft = holdsGate() ? blocks : QUOTA_SLICE_MS * quotaBlocksPerMs;
  return clearedBlocksLeft != 0 || (quotaTokens != 0 && canExpiryMakeRoom(database));
}

/** Sweeps a little of the slice. Returns false if it is over. The caller must be pinned. */
export function sweepForQuota(): bool {
  const left = clearedBlocksLeft != 0 ? clearedBlocksLeft : quotaTokens;
  const step = min(min(left, sliceBlocksLeft), QUOTA_BLOCKS);
  for (let n: u32 = 0; n < step; n++) sweepBlock(tableBlocks(), true);
  // The budget of a call is about one slice.
  chargeBudget(u32(step * QUOTA_WORK_PER_MS / quotaBlocksPerMs) >> 4);
  if (clearedBlocksLeft != 0) clearedBlocksLeft -= step;
  else quotaTokens -= step;
  sliceBlocksLeft -= step;
  isQuotaSweepPaused = step == 0 && left != 0;
  return step != 0;
}

@inline
export function clearQuotaSweepPause(): void {
  isQuotaSweepPaused = false;
}

@inline
function tableBlocks(): u32 {
  return (tableBuckets() + BLOCK_BUCKETS - 1) / BLOCK_BUCKETS;
}

export function prefetchItems(from: u32, to: u32): void {
  const end = tableAt + to * BUCKET_BYTES;
  let loaded: u64 = 0;
  for (let at = tableAt + from * BUCKET_BYTES; at < end; at += ENTRY_BYTES) {
    // Prefetch overflow buckets as well as items.
    const entry = loadEntry(at);
    const isLink = (at & (BUCKET_BYTES - 1)) == BUCKET_LINK;
    if (entry != 0) loaded += load<u64>(isLink ? u32(entry) : entryItem(entry));
  }
  sink = loaded;
}

function sweepChain(home: u32, leaveTombstones: bool): u32 {
  let removed: u32 = 0;
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0 || isTentative(entry)) continue;
      const item = entryItem(entry);
      if (leaveTombstones) earliestExpiry = min<u64>(earliestExpiry, itemExpiryMs(item) - 1);
      if (!isRemovable(item)) {
        // Recovery does not index its stubs, and a writer may die before it has indexed its hash.
        if (itemKind(item) == TYPE_EXPIRING_HASH) indexDeadline(hashOfItem(item), item);
        if (checkpoints && isTree(item)) {
          earliestExpiry = min<u64>(earliestExpiry, checkpoint(at, entry, item) - 1);
        }
        continue;
      }
      sweptBytes += itemFootprint(item);
      const hash = hashOfItem(item);
      const replaced = leaveTombstones && !isCleared(item)
        && expireToTombstone(at, entry, hash, item);
      if (replaced || removeDead(at, entry, hash)) removed++;
    }
  }
  pruneDatabases(home);
  return removed;
}

/**
 * The earliest expiry (Unix ms) of the items that the last `sweep` saw, removed or not, or the time
 * of the next checkpoint among them.
 */
export function sweptExpiry(): f64 {
  return earliestExpiry == u64.MAX_VALUE ? Infinity : f64(earliestExpiry + 1);
}

/**
 * A number that changes with every clear and after every item stored, which may create work for the
 * sweep. Expiry tombstones are left out, because the sweep makes them itself.
 */
export function changeCount(): u32 {
  const expiryTombstones = countTotal(COUNTER_TOMBSTONES_ADDED) - countTotal(COUNTER_DELETED_ADDED);
  const cleared = atomic.load<u64>(H_CLEAR_VERSION);
  return u32(countTotal(COUNTER_ITEMS_ADDED) - expiryTombstones + cleared + (cleared >> 32));
}

/** The number of cache lines in the base table: one full pass of `sweep`. */
export function sweepLines(): u32 {
  return tableBuckets() * LINES_PER_BUCKET;
}

/**
 * Replaces an expired, uncleared item with an expiry tombstone. Returns false if none is needed or
 * there is no memory; the caller then removes the item. Also returns true if another thread changed
 * the entry first.
 */
export function expireToTombstone(at: u32, entry: u64, hash: u64, item: u32): bool {
  if (!needsExpiryTombstone(item)) return false;
  const flags = ITEM_TOMBSTONE | (itemFlags(item) & ITEM_MERGED);
  const expiryMs = itemExpiryMs(item) + TOMBSTONE_GRACE_MS;
  const tombstone = buildTombstone(item, flags, expiryMs, KIND_EXPIRED, tombstoneState(hash, item));
  if (tombstone == 0) return false;
  if (!replaceEntry(at, entry, hash, tombstone, false)) undoAllocation(CURSOR_TOMBSTONE, tombstone);
  return true;
}
