/**
 * Eviction watermarks: for each key slot, the highest version evicted from it. A peer's copy of a
 * locally absent key is accepted only above the watermark, so deleted, expired and evicted values
 * are not resurrected.
 *
 * Version floors cannot serve this purpose. A restart also raises them, to the highest version in
 * the data log, and so does the cleanup of keys owned by other nodes. Writes missed during downtime
 * lie below the floors and would never be repaired.
 *
 * The host places the table after the lane buffers, in arenas that have feeds. It is updated only
 * while replication consumes the feed.
 *
 *   H_WATERMARKS_AT + 8 * slot   version u64
 *
 * A database with a quota also has a watermark of its own, and the lower of the two applies.
 * Otherwise the evictions of other databases would keep its missed writes from being repaired.
 */
import { databaseOf } from "../base/database";
import {
  FEED_PEERS, H_DATABASE_WATERMARKS, H_FEED_CONSUMERS, H_WATERMARKS_AT, enforcedQuotas,
} from "../base/layout";
import { SLOTS, slotOf } from "../base/slot";
import { itemDatabase, itemKeyAt, itemKeyLength, itemVersion } from "../memory/item";
import { isCleared } from "../memory/itemStatus";
import { isDraft } from "../memory/treeNode";
import { floorVersion, raise } from "../memory/version";

export const WATERMARK_SLOTS: u32 = SLOTS;

/** Raises the watermark for an item that is about to be removed. */
@inline
export function raiseWatermark(item: u32): void {
  if (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_PEERS) raiseSlotWatermark(item);
}

function raiseSlotWatermark(item: u32): void {
  const table = load<u32>(H_WATERMARKS_AT);
  // The clear version covers a cleared item, and unlike the slot's watermark only in its database.
  if (table == 0 || isCleared(item) || isDraft(item)) return;
  const slot = slotOf(itemKeyAt(item), itemKeyLength(item));
  raise(table + (slot << 3), itemVersion(item));
  const database = itemDatabase(item);
  if (((enforcedQuotas() >> database) & 1) == 0) return;
  raise(H_DATABASE_WATERMARKS + (database << 3), itemVersion(item));
}

/** The eviction watermark of a key's slot, or its version floor if there is no table. */
export function evictionWatermark(hash: u64, keyAt: u32, keyLength: u32): u64 {
  const table = load<u32>(H_WATERMARKS_AT);
  if (table == 0) return floorVersion(hash);
  const watermark = atomic.load<u64>(table + (slotOf(keyAt, keyLength) << 3));
  const database = databaseOf(keyAt, keyLength);
  if (((enforcedQuotas() >> database) & 1) == 0) return watermark;
  return min<u64>(watermark, atomic.load<u64>(H_DATABASE_WATERMARKS + (database << 3)));
}
