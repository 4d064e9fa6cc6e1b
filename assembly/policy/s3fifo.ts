/**
 * S3-FIFO (Yang, Zhang, Qiu, Yue, Vinayak: "FIFO queues are all you need for cache eviction",
 * SOSP'23). New items enter a small pool (10%). Items hit there, or reinserted soon after eviction
 * (`ghost.ts`), move to the main pool, where each hit earns one more round.
 *
 * Each pool's segments in age order form its queue, so the queues take no memory.
 *
 * Hits that closely follow an insert belong to the same burst and do not predict reuse, so those in
 * the newest quarter of the small pool are ignored: the correlated reference period of LRU-K
 * (O'Neil, O'Neil and Weikum, SIGMOD'93) and 2Q. With few writes an item stays there for hours, so
 * the period also ends after a second, or after more hits than a burst has.
 *
 *   policy state   7            2 1         0
 *                 +--------------+-----------+
 *                 | ignored hits | frequency |
 *                 +--------------+-----------+
 */
import { H_CORRELATED_SEGMENTS, VERSION_COUNTER_BITS, promotion } from "../base/layout";
import { ITEM_POLICY_STATE, itemPolicyState, itemVersion, segmentOfItem } from "../memory/item";
import { POOL_MAIN, POOL_SMALL, openedSince, segmentWord, wordPool } from "../memory/segment";
import { nowMs } from "../memory/version";
import { ghostTake } from "./ghost";

/** The small pool's share of the store, in percent. */
export const SMALL_SHARE_PERCENT: u32 = 10;
export const S3FIFO_FREQUENCY_MAX: u32 = 3;
/** The correlated reference period covers 1/n of the small pool. */
const CORRELATED_SHARE: u32 = 4;
/** The most time and the most hits that the period covers. */
const CORRELATED_MS: u64 = 1000;
const CORRELATED_HITS: u32 = 11;
const IGNORED_HIT: u32 = S3FIFO_FREQUENCY_MAX + 1;

@inline
export function s3fifoFrequency(item: u32): u32 {
  return itemPolicyState(item) & S3FIFO_FREQUENCY_MAX;
}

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

/** Whether the item is in its correlated reference period. */
@inline
export function s3fifoIgnoresHit(item: u32): bool {
  if (s3fifoFrequency(item) != 0 || itemPolicyState(item) >= CORRELATED_HITS * IGNORED_HIT) {
    return false;
  }
  if (nowMs >= (itemVersion(item) >> VERSION_COUNTER_BITS) + CORRELATED_MS) return false;
  const word = segmentWord(segmentOfItem(item));
  return openedSince(word) <= u64(load<u32>(H_CORRELATED_SEGMENTS)) && wordPool(word) == POOL_SMALL;
}

/** Counts a hit. The counter saturates, so hits on popular items cause no writes. */
@inline
export function s3fifoHit(item: u32): void {
  const frequency = s3fifoFrequency(item);
  if (frequency == S3FIFO_FREQUENCY_MAX) return;
  const after = s3fifoIgnoresHit(item) ? itemPolicyState(item) + IGNORED_HIT : frequency + 1;
  store<u8>(item, u8(after), ITEM_POLICY_STATE);
}

@inline
export function s3fifoShouldKeep(frequency: u32, pool: u32): bool {
  return frequency >= (pool == POOL_SMALL ? promotion : 1);
}

@inline
export function s3fifoFrequencyIfKept(frequency: u32, pool: u32): u32 {
  return pool == POOL_SMALL ? 0 : frequency - 1;
}
