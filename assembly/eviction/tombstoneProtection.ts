/**
 * Protects delete tombstones from eviction. A peer that was down may still hold the value, and
 * anti-entropy can delete it only while some replica has the tombstone. Protection applies only
 * while such tombstones are few; otherwise they would crowd out items and keep the cleaners busy
 * relocating them. Beyond that limit the policy treats them like items.
 */
import {
  COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED, countItems, countNet,
} from "../base/counters";
import { ITEM_TOMBSTONE, itemFlags } from "../memory/item";
import { isExpiryTombstone } from "../memory/itemStatus";

/** Delete tombstones are protected while they are fewer than 1/n of all items. */
const PROTECTED_SHARE: u64 = 8;

let isWithinLimit: bool = true;

/** Re-evaluates the limit. Call before evicting. */
export function refreshTombstoneProtection(): void {
  isWithinLimit =
    countNet(COUNTER_DELETED_ADDED, COUNTER_DELETED_REMOVED) * PROTECTED_SHARE < countItems();
}

@inline
export function isProtected(item: u32): bool {
  return (itemFlags(item) & ITEM_TOMBSTONE) != 0 && isWithinLimit && !isExpiryTombstone(item);
}
