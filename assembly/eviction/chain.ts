/**
 * A chain without room. While nothing living has to go it grows by an overflow bucket. In a full
 * arena that would never end: every chain is long at some time, buckets stay, and the table would
 * eat the store at half its load, with twice as many buckets to search for each key. So there a
 * chain grows only while the table as a whole is well used, and else gives up the item that would
 * have gone next: as a chain holds items of all ages, its oldest is nearly the oldest of all, and
 * hardly any request notices.
 */
import { COUNTER_EVICTED_CHAIN, count, countItems } from "../base/counters";
import { segments, tableBuckets } from "../base/layout";
import { hashOfItem } from "../memory/hash";
import { itemRank, itemVersion, segmentOfItem } from "../memory/item";
import {
  POOL_STUB, isPressed, openedSince, segmentWord, wordPool, wordStamp,
} from "../memory/segment";
import { isAlive, isCleared, isExpired, isLapsed } from "../memory/status";
import { removeEntry } from "../table/entry";
import { overflows } from "../table/overflow";
import {
  BUCKET_LINK, ENTRIES_PER_BUCKET, ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf,
  settledEntry,
} from "../table/table";
import { isHaunted, onEvicted, standing } from "../policy/policy";
import { SMALL_SHARE_PERCENT } from "../policy/s3fifo";
import { isSpared } from "./tombstone";

/**
 * In a full arena a chain gets its first overflow bucket while so many percent of all entries are
 * in use, and further ones while so many are.
 */
const LOAD_FIRST_PERCENT: u64 = 40;
const LOAD_FURTHER_PERCENT: u64 = 67;
/** A segment is young until so small a part of all was opened after it: half the small pool. */
const YOUNG_SHARE: u32 = 2 * 100 / SMALL_SHARE_PERCENT;
const ORDER_SPARED: u64 = u64.MAX_VALUE;
const ORDER_RANK_SHIFT: u64 = 48;
const ORDER_QUEUE_SHIFT: u64 = 40;

/** Whether the chain that begins at the bucket `home` may get another one. */
export function mayGrow(home: u32): bool {
  if (!isPressed()) return true;
  const entries = (u64(tableBuckets) + overflows()) * ENTRIES_PER_BUCKET;
  const percent = overflowOf(home) == 0 ? LOAD_FIRST_PERCENT : LOAD_FURTHER_PERCENT;
  return countItems() * 100 >= entries * percent;
}

/** Where an item stands among those to give up, lowest first: ended, then by rank, then in turn. */
function orderOf(item: u32): u64 {
  if (isExpired(item) || isCleared(item) || isLapsed(item)) return 0;
  if (isSpared(item)) return ORDER_SPARED;
  return (u64(standing(item)) << ORDER_RANK_SHIFT) + turnOf(item);
}

/**
 * When it is the turn of the segment an item lies in: by its age, and stubs before the small pool
 * of S3-FIFO before all else. What left the main pool instead would be what has proved its worth,
 * and its place would stay dead for long. But a chain has few items of the small pool, and the
 * oldest of them may have been written a moment ago: only its older part goes first. The item
 * itself is not touched.
 */
@inline
function turnOf(item: u32): u64 {
  const word = segmentWord(segmentOfItem(item));
  const pool = wordPool(word);
  const isDue = isHaunted(pool) && openedSince(word) > u64(segments / YOUNG_SHARE);
  const queue = select<u32>(0, 2 - u32(isDue), pool == POOL_STUB);
  return (u64(queue) << ORDER_QUEUE_SHIFT) + wordStamp(word);
}

/** The entry to give up, and where it stands; none when `victimAt` is 0. */
let victim: u64 = 0;
let victimAt: u32 = 0;

/**
 * Chooses an entry of the chain: the next in turn, by the segments alone, or the lowest in full
 * order, which touches every item.
 */
function chooseVictim(home: u32, fully: bool): void {
  let bucket = home;
  let least: u64 = 0;
  victimAt = 0;
  do {
    const end = bucket + BUCKET_LINK;
    for (let at = bucket; at < end; at += ENTRY_BYTES) {
      let entry = loadEntry(at);
      if (entry != 0 && isTentative(entry)) entry = settledEntry(at, entry);
      if (entry == 0 || isTentative(entry)) continue;
      const order = fully ? orderOf(entryItem(entry)) : turnOf(entryItem(entry));
      if (victimAt != 0 && order >= least) continue;
      victimAt = at;
      victim = entry;
      least = order;
    }
    bucket = overflowOf(bucket);
  } while (bucket);
}

/** Empties an entry of the chain that begins at the bucket `home`. */
export function evictFromChain(home: u32): void {
  chooseVictim(home, false);
  const first = victimAt != 0 ? orderOf(entryItem(victim)) : 0;
  if (first >> ORDER_RANK_SHIFT != 0) chooseVictim(home, true);
  if (victimAt == 0) return;
  const item = entryItem(victim);
  const hash = hashOfItem(item);
  const pool = wordPool(segmentWord(segmentOfItem(item)));
  const alive = isAlive(item);
  const rank = itemRank(item);
  if (!removeEntry(victimAt, victim, hash, itemVersion(item))) return;
  count(COUNTER_EVICTED_CHAIN);
  if (alive) onEvicted(hash, pool, rank);
}
