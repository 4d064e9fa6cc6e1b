/**
 * S3-FIFO (Yang, Zhang, Qiu, Yue, Vinayak: "FIFO queues are all you need for cache eviction",
 * SOSP'23). New items enter a small pool (10%). Items hit there, or reinserted soon after eviction
 * (`ghost.ts`), move to the main pool, where each hit earns one more round.
 *
 * Each pool's segments in age order form its queue, so the queues take no memory.
 */
import { promotion } from "../base/layout";
import { ITEM_POLICY_STATE } from "../memory/item";
import { POOL_MAIN, POOL_SMALL } from "../memory/segment";
import { ghostTake } from "./ghost";

/** The small pool's share of the store, in percent. */
export const SMALL_SHARE_PERCENT: u32 = 10;
export const S3FIFO_FREQUENCY_MAX: u32 = 3;

/** The pool for a new key. */
@inline
export function s3fifoPool(hash: u64): u32 {
  return ghostTake(hash) ? POOL_MAIN : POOL_SMALL;
}

/** Counts a hit. The counter saturates, so hits on popular items cause no writes. */
@inline
export function s3fifoHit(item: u32): void {
  const frequency = u32(load<u8>(item, ITEM_POLICY_STATE));
  if (frequency < S3FIFO_FREQUENCY_MAX) store<u8>(item, u8(frequency + 1), ITEM_POLICY_STATE);
}

@inline
export function s3fifoShouldKeep(frequency: u32, pool: u32): bool {
  return frequency >= (pool == POOL_SMALL ? promotion : 1);
}

@inline
export function s3fifoFrequencyIfKept(frequency: u32, pool: u32): u32 {
  return pool == POOL_SMALL ? 0 : frequency - 1;
}
