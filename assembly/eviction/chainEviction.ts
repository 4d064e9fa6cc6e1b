/**
 * Handles a full bucket chain. Without memory pressure the chain gets another overflow bucket. In a
 * full arena that growth would never stop: every chain is long at some point and keeps its buckets,
 * so the table would end up half empty, take memory from items and double the buckets searched per
 * key.
 *
 * Under pressure a chain therefore grows only while the table's overall load is high. Otherwise it
 * evicts its own next victim. A chain holds items of all ages, so its oldest item is close to the
 * oldest overall, and the hit ratio barely changes. With a disk tier a chain always grows, because
 * its victim could leave no stub.
 */
import { COUNTER_EVICTED_CHAIN, count, countItems } from "../base/counters";
import { isRehashing, tableBuckets, tierMinBytes, usableSegments } from "../base/layout";
import { hashOfItem } from "../memory/hash";
import { itemPolicyState, itemVersion, segmentOfItem } from "../memory/item";
import { isAlive, isExpiryTombstone, isRemovable, isTombstone } from "../memory/itemStatus";
import { countEviction, isProtectedByQuota, refreshQuotas } from "../memory/quota";
import {
  POOL_STUB, POOL_TOMBSTONE, isUnderPressure, openedSince, segmentWord, wordPool, wordStamp,
} from "../memory/segment";
import { removeEntry } from "../table/entry";
import { overflowCount } from "../table/overflow";
import {
  BUCKET_LINK, ENTRIES_PER_BUCKET, ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf,
  resolveTentative,
} from "../table/table";
import { evictionScore, onEvicted, usesGhost } from "../policy/policy";
import { SMALL_SHARE_PERCENT } from "../policy/s3fifo";
import { countExcess, isExcess } from "./tombstones";

/**
 * Table load, in percent, from which a chain in a full arena may get its first overflow bucket, and
 * further ones.
 */
const LOAD_FIRST_PERCENT: u64 = 40;
const LOAD_FURTHER_PERCENT: u64 = 67;
/** A segment is young until 1/n of all segments were opened after it: half the small pool. */
const YOUNG_SHARE: u32 = 2 * 100 / SMALL_SHARE_PERCENT;
const ORDER_NEVER: u64 = u64.MAX_VALUE;
const ORDER_LAST: u64 = ORDER_NEVER - 1;
const ORDER_SCORE_SHIFT: u64 = 48;
const ORDER_QUEUE_SHIFT: u64 = 40;

/** Whether any tombstones were excess when the current eviction began. */
let hasExcess: bool = false;

/** Whether the chain starting at bucket `home` may get another overflow bucket. */
export function mayGrow(home: u32): bool {
  if (!isUnderPressure() || tierMinBytes != 0 || isRehashing()) return true;
  const entries = (u64(tableBuckets()) + overflowCount()) * ENTRIES_PER_BUCKET;
  const percent = overflowOf(home) == 0 ? LOAD_FIRST_PERCENT : LOAD_FURTHER_PERCENT;
  return countItems() * 100 >= entries * percent;
}

/** Eviction order, lowest first: dead items, then by eviction score, then by `queueOrder`. */
function evictionOrder(item: u32): u64 {
  if (isRemovable(item) || isExpiryTombstone(item)) return 0;
  if (isProtectedByQuota(item)) return ORDER_NEVER;
  if (isTombstone(item)) return isExcess(item) ? queueOrder(item) : ORDER_LAST;
  return (u64(evictionScore(item)) << ORDER_SCORE_SHIFT) + queueOrder(item);
}

/**
 * The eviction order of an item's segment: stubs, then the small pool of S3-FIFO, then the rest,
 * each by age. Items in the main pool have proved useful, and their space would stay dead for long.
 * But a chain has few small-pool items and its oldest may be very recent, so only the older half of
 * that pool gets priority. Tombstones come first if any are excess, and otherwise last. Does not
 * read the item itself.
 */
@inline
function queueOrder(item: u32): u64 {
  const word = segmentWord(segmentOfItem(item));
  const pool = wordPool(word);
  const isDue = usesGhost(pool) && openedSince(word) > u64(usableSegments() / YOUNG_SHARE);
  const ofValue = select<u32>(1, 3 - u32(isDue), pool == POOL_STUB);
  const queue = select<u32>(hasExcess ? 0 : 4, ofValue, pool == POOL_TOMBSTONE);
  return (u64(queue) << ORDER_QUEUE_SHIFT) + wordStamp(word);
}

/** The entry to evict and its offset; none if `victimAt` is 0. */
let victim: u64 = 0;
let victimAt: u32 = 0;

/**
 * Chooses a victim in the chain: by `queueOrder`, which reads only segment headers, or by the full
 * `evictionOrder`, which reads every item.
 */
function chooseVictim(home: u32, useFullOrder: bool): void {
  let lowest: u64 = 0;
  victimAt = 0;
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      let entry = loadEntry(at);
      if (entry != 0 && isTentative(entry)) entry = resolveTentative(at, entry);
      if (entry == 0 || isTentative(entry)) continue;
      const order = useFullOrder ? evictionOrder(entryItem(entry)) : queueOrder(entryItem(entry));
      if (victimAt != 0 && order >= lowest) continue;
      victimAt = at;
      victim = entry;
      lowest = order;
    }
  }
}

/** Frees one entry of the chain at bucket `home`. Returns false if quotas protect all. */
export function evictFromChain(home: u32): bool {
  refreshQuotas();
  hasExcess = countExcess();
  chooseVictim(home, false);
  const first = victimAt != 0 ? evictionOrder(entryItem(victim)) : 0;
  if (first >> ORDER_SCORE_SHIFT != 0) chooseVictim(home, true);
  if (victimAt == 0) return true;
  const item = entryItem(victim);
  if (evictionOrder(item) == ORDER_NEVER) return false;
  const hash = hashOfItem(item);
  const pool = wordPool(segmentWord(segmentOfItem(item)));
  const alive = isAlive(item);
  const policyState = itemPolicyState(item);
  if (!removeEntry(victimAt, victim, hash, itemVersion(item))) return true;
  count(COUNTER_EVICTED_CHAIN);
  if (!alive) return true;
  countEviction(item);
  onEvicted(hash, pool, policyState);
  return true;
}
