/**
 * S3-FIFO (Yang, Zhang, Qiu, Yue, Vinayak: "FIFO queues are all you need for cache eviction",
 * SOSP'23). New items enter a small pool (10%). Items hit there, or reinserted soon after eviction
 * (`ghost.ts`), move to the main pool, where each hit earns one more round.
 *
 * Each pool's segments in age order form its queue, so the queues take no memory.
 *
 * Hits that closely follow an insert belong to the same burst and do not predict reuse, so those in
 * the newest quarter of the small pool are ignored: the correlated reference period of LRU-K
 * (O'Neil, O'Neil and Weikum, SIGMOD'93) and 2Q.
 */
import { H_CORRELATED_SEGMENTS, promotion } from "../base/layout";
import { ITEM_POLICY_STATE, segmentOfItem } from "../memory/item";
import { POOL_MAIN, POOL_SMALL, openedSince, segmentWord, wordPool } from "../memory/segment";
import { ghostTake } from "./ghost";

/** The small pool's share of the store, in percent. */
export const SMALL_SHARE_PERCENT: u32 = 10;
export const S3FIFO_FREQUENCY_MAX: u32 = 3;
/** The correlated reference period covers 1/n of the small pool. */
const CORRELATED_SHARE: u32 = 4;

/** The pool for a new key. */
@inline
export function s3fifoPool(hash: u64): u32 {
  return ghostTake(hash) ? POOL_MAIN : POOL_SMALL;
}

/**
 * Sets the correlated reference period from the number of segments in each pool. Their total can be
 * far below that of the arena: with an item limit, large values or a disk tier.
 */
export function setCorrelatedPeriod(small: u32, main: u32): void {
  const share = min<u32>(small, (small + main) * SMALL_SHARE_PERCENT / 100);
  const period = (share + 1) / CORRELATED_SHARE;
  if (load<u32>(H_CORRELATED_SEGMENTS) != period) store<u32>(H_CORRELATED_SEGMENTS, period);
}

@inline
function isInCorrelatedPeriod(item: u32): bool {
  const word = segmentWord(segmentOfItem(item));
  return openedSince(word) <= u64(load<u32>(H_CORRELATED_SEGMENTS)) && wordPool(word) == POOL_SMALL;
}

/** Counts a hit. The counter saturates, so hits on popular items cause no writes. */
@inline
export function s3fifoHit(item: u32): void {
  const frequency = u32(load<u8>(item, ITEM_POLICY_STATE));
  if (frequency >= S3FIFO_FREQUENCY_MAX || (frequency == 0 && isInCorrelatedPeriod(item))) return;
  store<u8>(item, u8(frequency + 1), ITEM_POLICY_STATE);
}

@inline
export function s3fifoShouldKeep(frequency: u32, pool: u32): bool {
  return frequency >= (pool == POOL_SMALL ? promotion : 1);
}

@inline
export function s3fifoFrequencyIfKept(frequency: u32, pool: u32): u32 {
  return pool == POOL_SMALL ? 0 : frequency - 1;
}
