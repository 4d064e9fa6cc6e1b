/**
 * Tombstones of deletes, in a full arena. A peer that was away may still have the value, and learns
 * by comparison that it is gone, as long as somebody has the tombstone. So they stay when it is
 * their turn, but only while they are few: of many that stay, nothing would be left for items, and
 * cleaners would do nothing but move them. Beyond that the policy treats them like items.
 */
import {
  COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED, countItems, countLeft,
} from "../base/counters";
import { ITEM_TOMBSTONE, itemFlags } from "../memory/item";
import { isLapsed } from "../memory/status";

/** They are few while they are less than one in so many of all items. */
const FEW_ONE_IN: u64 = 8;

/** Whether they were few at the last look. */
let few: bool = true;

/** Looks how many there are; to be called before something is evicted. */
export function countTombstones(): void {
  few = countLeft(COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED) * FEW_ONE_IN < countItems();
}

/** Whether an item stays although it is its turn. */
@inline
export function isSpared(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0 && few && !isLapsed(item);
}
