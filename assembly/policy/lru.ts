/**
 * Approximate LRU. Items carry a stamp of their last access (`recency.ts`), and the oldest of a
 * sample and of the candidate pool is evicted (`sample.ts`). This is the approach of Redis, with a
 * finer clock and a larger sample, which brings it very close to exact LRU.
 */
import { ITEM_POLICY_STATE } from "../memory/item";
import {
  AGE_MAX, ageOfStamp, checkWraparound, clampAge, recordEvictedAge, stampAccess,
} from "./recency";

export const LRU_SAMPLE: u32 = 24;

@inline
export function lruHit(item: u32): void {
  const stamp = stampAccess();
  if (u32(load<u8>(item, ITEM_POLICY_STATE)) != stamp) {
    store<u8>(item, u8(stamp), ITEM_POLICY_STATE);
  }
}

/** The eviction score: older items score lower. */
@inline
export function lruScore(item: u32): u32 {
  const age = clampAge(item);
  checkWraparound(age);
  return AGE_MAX - age;
}

@inline
export function lruEvicted(policyState: u32): void {
  recordEvictedAge(ageOfStamp(policyState));
}
