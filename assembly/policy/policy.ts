/**
 * Dispatches to the configured eviction policy. Segments and the table are the same for all
 * policies. A policy chooses the pool of a new item, is notified of hits and chooses victims:
 *
 *   queue-based   fifo, s3fifo: segments in age order form the queue. The cleaner walks
 *                 the next segment and asks the policy whether to keep each item.
 *   sampling      lru, lfu: the item with the lowest eviction score in a sample is evicted,
 *                 wherever it is. The cleaner only compacts.
 *   hybrid        tinylfu: sampling finds victims, and a segment walk finds the oldest item in
 *                 the window. The cleaner only compacts.
 *
 * Each policy's file names its source.
 */
import { policy } from "../base/layout";
import { POLICY_LFU, POLICY_LRU, POLICY_S3FIFO, POLICY_TINYLFU } from "../base/policyKind";
import { itemPolicyState } from "../memory/item";
import { isTombstone } from "../memory/itemStatus";
import { POOL_MAIN, POOL_SMALL } from "../memory/segment";
import { isStub } from "../memory/stub";
import { poolOfItem } from "../table/entry";
import { ghostAdd } from "./ghost";
import { LFU_INITIAL, LFU_SAMPLE, lfuAfterHit, lfuAge, lfuCounter, lfuHit } from "./lfu";
import { LRU_SAMPLE, lruEvicted, lruHit, lruScore } from "./lru";
import { addNotice, isSampledHit, noticeBuffer, refreshNoticeBuffer } from "./readNotices";
import { readRecency, stampAccess } from "./recency";
import {
  S3FIFO_FREQUENCY_MAX, s3fifoFrequency, s3fifoFrequencyIfKept, s3fifoHit, s3fifoIgnoresHit,
  s3fifoPool, s3fifoShouldKeep,
} from "./s3fifo";
import {
  TINYLFU_NEW, TINYLFU_SAMPLE, tinylfuBegin, tinylfuCandidatePool, tinylfuEnd, tinylfuHit,
  tinylfuPool, tinylfuScore, tinylfuStateAfter, tinylfuWritten,
} from "./tinylfu";
import { reportChange, usageOf } from "./usage";

/** The candidate pool (`candidates.ts`) for a sampled item, or NO_POOL. */
@inline
export function candidatePool(item: u32): u32 {
  return policy == POLICY_TINYLFU ? tinylfuCandidatePool(item) : 0;
}

/** Items sampled per eviction. */
@inline
export function sampleSize(): u32 {
  if (policy == POLICY_LFU) return LFU_SAMPLE;
  return policy == POLICY_TINYLFU ? TINYLFU_SAMPLE : LRU_SAMPLE;
}

/** The pool for a new key. */
@inline
export function poolForNew(hash: u64): u32 {
  if (policy == POLICY_S3FIFO) return s3fifoPool(hash);
  return policy == POLICY_TINYLFU ? POOL_SMALL : POOL_MAIN;
}

/** The pool for the item that replaces `item` and has `policyState`. */
@inline
export function poolAfter(item: u32, policyState: u32): u32 {
  return policy == POLICY_TINYLFU ? tinylfuPool(policyState) : poolOfItem(item) & 1;
}

/**
 * The policy state of a tombstone that replaces `item`, which may be 0. It only keeps the key's
 * pool of S3-FIFO, so that a popular key stays in the main pool when it is deleted and refilled.
 */
export function tombstoneState(hash: u64, item: u32): u32 {
  if (policy != POLICY_S3FIFO) return 0;
  if (item == 0 || isStub(item)) return s3fifoPool(hash);
  return isTombstone(item) ? itemPolicyState(item) : poolOfItem(item) & 1;
}

/** The pool for the value that replaces a tombstone. */
export function poolAfterTombstone(hash: u64, tombstone: u32): u32 {
  return policy == POLICY_S3FIFO ? itemPolicyState(tombstone) & 1 : poolForNew(hash);
}

/**
 * The pool for the head of an edited tree. A busy head is always in an active segment, where it is
 * never promoted, and its nodes would take the whole share of the small pool.
 */
@inline
export function poolAfterEdit(policyState: u32): u32 {
  return policy == POLICY_TINYLFU ? tinylfuPool(policyState) : POOL_MAIN;
}

@inline
export function initialPolicyState(): u32 {
  if (policy == POLICY_LRU) return stampAccess();
  if (policy == POLICY_TINYLFU) return TINYLFU_NEW;
  return policy == POLICY_LFU ? LFU_INITIAL : 0;
}

/** Whether `onHit` might do otherwise with a later clock. */
@inline
export function hitNeedsClock(item: u32): bool {
  return policy == POLICY_S3FIFO && s3fifoIgnoresHit(item);
}

/** Called on a read hit. */
@inline
export function onHit(hash: u64, item: u32): void {
  const before = itemPolicyState(item);
  if (policy == POLICY_S3FIFO) s3fifoHit(item);
  else if (policy == POLICY_LRU) lruHit(item);
  else if (policy == POLICY_LFU) lfuHit(item);
  else if (policy == POLICY_TINYLFU) tinylfuHit(hash, item);
  if (noticeBuffer == 0) return;
  if (isSampledHit()) addNotice(item, usageOf(hash, item));
  else if (itemPolicyState(item) != before) reportChange(hash, item, before);
}

/** Called after a write. `isNew` means that the key had no visible value. */
@inline
export function onWritten(hash: u64, isNew: bool): void {
  if (policy == POLICY_TINYLFU) tinylfuWritten(hash, isNew);
}

/** The policy state for the item that replaces `item`. An overwrite counts as a hit. */
@inline
export function policyStateAfter(item: u32): u32 {
  if (policy == POLICY_S3FIFO) return min<u32>(s3fifoFrequency(item) + 1, S3FIFO_FREQUENCY_MAX);
  if (policy == POLICY_LRU) return stampAccess();
  if (policy == POLICY_LFU) return isStub(item) ? LFU_INITIAL : lfuAfterHit(itemPolicyState(item));
  return policy == POLICY_TINYLFU ? tinylfuStateAfter(itemPolicyState(item)) : 0;
}

@inline
export function beginBatch(): void {
  refreshNoticeBuffer();
  if (policy == POLICY_LRU) readRecency();
  else if (policy == POLICY_TINYLFU) tinylfuBegin();
}

@inline
export function endBatch(requests: u32): void {
  if (policy == POLICY_LFU) lfuAge(requests);
  else if (policy == POLICY_TINYLFU) tinylfuEnd(requests);
}

/** The eviction score, 0 to 255. The lowest is evicted first. */
export function evictionScore(item: u32): u32 {
  if (isStub(item)) return 0;
  if (policy == POLICY_LRU) return lruScore(item);
  if (policy == POLICY_TINYLFU) return tinylfuScore(item);
  return policy == POLICY_LFU ? lfuCounter(itemPolicyState(item)) : s3fifoFrequency(item);
}

/** Whether the cleaner keeps an item that it finds in `pool`. */
@inline
export function shouldKeep(item: u32, pool: u32): bool {
  return policy == POLICY_S3FIFO && s3fifoShouldKeep(s3fifoFrequency(item), pool);
}

/** The policy state of an item after the cleaner has kept it. */
@inline
export function policyStateIfKept(item: u32, pool: u32): u32 {
  return policy == POLICY_S3FIFO ? s3fifoFrequencyIfKept(s3fifoFrequency(item), pool) : 0;
}

/** Whether evictions from `pool` are recorded in the ghost. */
@inline
export function usesGhost(pool: u32): bool {
  return policy == POLICY_S3FIFO && pool == POOL_SMALL;
}

/** Called for each item evicted from `pool`. */
@inline
export function onEvicted(hash: u64, pool: u32, policyState: u32): void {
  if (usesGhost(pool)) ghostAdd(hash);
  else if (policy == POLICY_LRU) lruEvicted(policyState);
}
