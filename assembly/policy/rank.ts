/**
 * An item's rank: what the policy knows of it, in a byte that does not depend on the arena's
 * clocks, so that a restart can restore it. The lowest rank is evicted first.
 */
import { policy } from "../base/layout";
import { POLICY_LFU, POLICY_LRU, POLICY_S3FIFO, POLICY_TINYLFU } from "../base/policyKind";
import { itemPolicyState } from "../memory/item";
import { POOL_MAIN } from "../memory/segment";
import { poolOfItem } from "../table/entry";
import { AGE_MAX, clampAge, stampOfAge } from "./recency";
import { S3FIFO_FREQUENCY_MAX } from "./s3fifo";
import { tinylfuScore, tinylfuStateOfScore } from "./tinylfu";

export function rankOf(item: u32): u32 {
  if (policy == POLICY_S3FIFO) return (itemPolicyState(item) << 1) | (poolOfItem(item) & 1);
  if (policy == POLICY_LRU) return AGE_MAX - clampAge(item);
  return policy == POLICY_TINYLFU ? tinylfuScore(item) : itemPolicyState(item);
}

/** The inverse of `rankOf`. The result is a valid policy state for any byte. */
export function stateOfRank(rank: u32): u32 {
  if (policy == POLICY_S3FIFO) return min<u32>(rank >> 1, S3FIFO_FREQUENCY_MAX);
  if (policy == POLICY_LRU) return stampOfAge(AGE_MAX - min<u32>(rank, AGE_MAX));
  if (policy == POLICY_TINYLFU) return tinylfuStateOfScore(rank);
  return policy == POLICY_LFU ? rank : u32(rank != 0);
}

export function poolOfRank(rank: u32): u32 {
  return policy == POLICY_S3FIFO ? rank & 1 : POOL_MAIN;
}
