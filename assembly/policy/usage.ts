/**
 * A policy's record of an item's reads, in the form in which the owners of a key exchange it:
 *
 *   usage   8      7          0
 *           +------+-----------+
 *           | main | frequency |    main: in the main pool of S3-FIFO
 *           +------+-----------+
 *
 * Any policy can apply the usage of any other. It only raises the item's state to the sender's, so
 * a notice that is repeated, or comes from several owners, does not add up.
 */
import { policy } from "../base/layout";
import { POLICY_LFU, POLICY_LRU, POLICY_S3FIFO, POLICY_TINYLFU } from "../base/policyKind";
import { CURSOR_MAIN, survivorReserve } from "../memory/allocator";
import { ITEM_POLICY_STATE, ITEM_SPECIAL_FLAGS, itemFlags, itemPolicyState } from "../memory/item";
import { POOL_MAIN } from "../memory/segment";
import { isStub } from "../memory/stub";
import { poolOfItem } from "../table/entry";
import { regionOf } from "../table/regionCounts";
import { relocateItem } from "../table/relocate";
import { entryItem, isTentative } from "../table/table";
import { lfuFrequency, lfuRaise } from "./lfu";
import { lruHit } from "./lru";
import { addNotice, takeCredit } from "./readNotices";
import { AGE_MAX, AGE_TARGET, ageOfStamp, clampAge, stampOfAge } from "./recency";
import { REGION_PROTECTED, REGION_WINDOW } from "./regions";
import { S3FIFO_FREQUENCY_MAX, s3fifoFrequency } from "./s3fifo";
import { sketchAdd, sketchFrequency } from "./sketch";
import { tinylfuAccess, tinylfuScore, tinylfuStateOfScore } from "./tinylfu";

const USAGE_FREQUENCY: u32 = 0xff;
const USAGE_MAIN: u32 = 1 << 8;
/** Stamps that differ only below these bits, a seventh of an item's stay, are not reported. */
const LRU_STAMP_SHIFT: u32 = 4;
const TINYLFU_STAMP_SHIFT: u32 = 3;

export function usageOf(hash: u64, item: u32): u32 {
  if (policy == POLICY_LFU) return lfuFrequency(itemPolicyState(item));
  if (policy == POLICY_TINYLFU) return sketchFrequency(hash);
  if (policy != POLICY_S3FIFO) return 1;
  return s3fifoFrequency(item) | (poolOfItem(item) == POOL_MAIN ? USAGE_MAIN : 0);
}

/** Whether the policy would keep a live item in preference to one that was only written. */
export function isInUse(item: u32): bool {
  const state = itemPolicyState(item);
  if (isStub(item)) return false;
  if (policy == POLICY_LRU) return u64(ageOfStamp(state)) < AGE_TARGET / 2;
  if (policy == POLICY_LFU) return lfuFrequency(state) != 0;
  if (policy == POLICY_TINYLFU) return regionOf(state) == REGION_PROTECTED;
  return policy == POLICY_S3FIFO && (s3fifoFrequency(item) != 0 || poolOfItem(item) == POOL_MAIN);
}

/** Reports a hit that has changed the policy state from `before`, unless the change is slight. */
export function reportChange(hash: u64, item: u32, before: u32): void {
  const changed = before ^ itemPolicyState(item);
  if (policy == POLICY_S3FIFO && s3fifoFrequency(item) == 0) return;
  if (policy == POLICY_LRU && changed >> LRU_STAMP_SHIFT == 0) return;
  if (policy == POLICY_TINYLFU && regionOf(before) != REGION_WINDOW) {
    if (changed >> TINYLFU_STAMP_SHIFT == 0) return;
  }
  if ((policy == POLICY_LRU || policy == POLICY_LFU) && !takeCredit()) return;
  addNotice(item, usageOf(hash, item));
}

/** Applies another owner's usage to the live item of `entry`, which is at `at`. */
export function applyUsage(hash: u64, at: u32, entry: u64, usage: u32): void {
  const item = entryItem(entry);
  const frequency = usage & USAGE_FREQUENCY;
  if (policy == POLICY_S3FIFO) applyToS3fifo(hash, at, entry, usage);
  else if (policy == POLICY_LRU) lruHit(item);
  else if (policy == POLICY_LFU) lfuRaise(item, frequency);
  else if (policy == POLICY_TINYLFU) {
    for (let n = sketchFrequency(hash); n < frequency; n++) sketchAdd(hash);
    tinylfuAccess(item);
  }
}

/**
 * Promotes the item at once if the sender has. The cleaner would do so later and forget its hits,
 * which the sender does not repeat. In a node that has been refilled, it would also have to get
 * past nearly all of the memory before it could free any.
 */
function applyToS3fifo(hash: u64, at: u32, entry: u64, usage: u32): void {
  const item = entryItem(entry);
  const sent = min<u32>(usage & USAGE_FREQUENCY, S3FIFO_FREQUENCY_MAX);
  let frequency = max<u32>(s3fifoFrequency(item), sent);
  if ((usage & USAGE_MAIN) != 0 && poolOfItem(item) != POOL_MAIN) {
    const isSimple = (itemFlags(item) & ITEM_SPECIAL_FLAGS) == 0 && !isTentative(entry);
    const reserve = survivorReserve();
    if (isSimple && relocateItem(item, hash, at, entry, CURSOR_MAIN, reserve, 0, u8(sent))) return;
    frequency = max<u32>(frequency, 1);
  }
  if (frequency != 0) store<u8>(item, u8(frequency), ITEM_POLICY_STATE);
}

/**
 * An item's rank: what the policy knows of it, in a byte that does not depend on the arena's
 * clocks, so that a restart can restore it. The lowest rank is evicted first.
 */
export function rankOf(item: u32): u32 {
  if (policy == POLICY_S3FIFO) return (s3fifoFrequency(item) << 1) | (poolOfItem(item) & 1);
  if (policy == POLICY_LRU) return AGE_MAX - clampAge(item);
  return policy == POLICY_TINYLFU ? tinylfuScore(item) : itemPolicyState(item);
}

/** The inverse of `rankOf`. The result is a valid policy state for any byte. */
export function stateOfRank(rank: u32): u32 {
  if (policy == POLICY_S3FIFO) return min<u32>(rank >> 1, S3FIFO_FREQUENCY_MAX);
  if (policy == POLICY_LRU) return stampOfAge(AGE_MAX - min<u32>(rank, AGE_MAX));
  if (policy == POLICY_TINYLFU) return tinylfuStateOfScore(rank);
  return policy == POLICY_LFU ? rank : 0;
}

export function poolOfRank(rank: u32): u32 {
  return policy == POLICY_S3FIFO ? rank & 1 : POOL_MAIN;
}
