/**
 * Decides which tombstones are evicted. A peer that was down may still hold a deleted value, and
 * anti-entropy can delete it only while some replica has the tombstone. So delete tombstones are
 * protected, up to a share of all items. Those beyond it, and all expiry tombstones, are *excess*
 * and are evicted before any value.
 *
 * Tombstones have their own pool of segments, which is cleaned in age order. Evicting them thus
 * moves no value, and takes the oldest first. The eviction policy does not order them.
 */
import {
  COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED, countItems, countNet, countTombstones,
} from "../base/counters";
import { segmentBytes } from "../base/layout";
import { isExpiryTombstone } from "../memory/itemStatus";
import { durableDatabases } from "../memory/quota";
import { recentDeleteBytesMax } from "../memory/recentDeletes";

/** Delete tombstones are protected up to 1/n of all items. */
const PROTECTED_SHARE: u64 = 8;
/** Protected tombstones are moved only if 1/n of the pool is excess, which bounds that work. */
const EXCESS_SHARE_MIN: u64 = 4;

/** As of the last `countExcess`: all tombstones, the excess ones, and the deletes among those. */
let tombstones: u64 = 0;
let excess: u64 = 0;
let excessDeletes: u64 = 0;
/** The segments of the pool that this lane has selected since it last evicted a tombstone. */
let fruitlessSegments: u32 = 0;

/** Counts the excess tombstones, and returns whether there are any. Call before evicting. */
export function countExcess(): bool {
  tombstones = countTombstones();
  excess = excessDeletes = 0;
  if (tombstones == 0) return false;
  const deletes = min(tombstones, countNet(COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED));
  const others = max(countItems(), deletes) - deletes;
  excessDeletes = deletes - min(deletes, others / (PROTECTED_SHARE - 1));
  excess = tombstones - deletes + excessDeletes;
  return excess != 0;
}

/** Whether a tombstone goes before any value, unless a quota protects it. */
@inline
export function isExcess(tombstone: u32): bool {
  return excessDeletes != 0 || isExpiryTombstone(tombstone);
}

/** Counts the eviction of a tombstone. */
export function onTombstoneEvicted(tombstone: u32): void {
  fruitlessSegments = 0;
  if (excessDeletes != 0 && !isExpiryTombstone(tombstone)) excessDeletes--;
}

/** Whether to clean the pool next, given the number of its sealed segments and their live bytes. */
export function shouldCleanTombstones(sealed: u32, bytes: u64): bool {
  if (sealed == 0 || !countExcess()) return false;
  const evictable = bytes - (durableDatabases != 0 ? min(bytes, recentDeleteBytesMax()) : 0);
  const excessBytes = min(evictable, bytes * excess / tombstones);
  const deleteBytes = min(evictable, bytes * excessDeletes / tombstones);
  const isMostlyKept = excessBytes < max<u64>(segmentBytes / 2, bytes / EXCESS_SHARE_MIN);
  if (isMostlyKept && deleteBytes < segmentBytes) return false;
  // That is an estimate. After a whole round without an eviction, values get every second turn.
  const isFruitless = fruitlessSegments > sealed;
  fruitlessSegments = isFruitless ? sealed : fruitlessSegments + 1;
  return !isFruitless;
}
