/** Relocates an item: copies it to another segment and points its entry at the copy. */
import { COUNTER_RELOCATED, count } from "../base/counters";
import { tierMinBytes } from "../base/layout";
import { allocate, chargeCursor, commitItem, undoAllocation } from "../memory/allocator";
import { ITEM_POLICY_STATE, itemBytes, itemExpiryMs } from "../memory/item";
import { indirectBytes, isIndirect } from "../memory/itemStatus";
import { moveCharge } from "../memory/pages";
import { inheritLocation } from "../memory/stub";
import { moveEntry, poolOfItem } from "./entry";

/**
 * Copies an item to `cursor` and updates its entry, unless the entry has changed. Returns false if
 * no segment is free beyond `reserve`. A newly opened segment gets `age` (0 = the next).
 */
export function relocateItem(
  item: u32, hash: u64, at: u32, entry: u64, cursor: u32, reserve: u32, age: u64, policyState: u8,
): bool {
  const bytes = itemBytes(item);
  const copy = allocate(cursor, bytes, reserve, age);
  if (copy == 0) return false;
  memory.copy(copy, item, bytes);
  store<u8>(copy, policyState, ITEM_POLICY_STATE);
  commitItem(cursor, itemExpiryMs(copy));
  if (isIndirect(copy)) chargeCursor(cursor, indirectBytes(copy));
  if (!moveEntry(at, entry, hash, copy)) {
    undoAllocation(cursor, copy);
    return true;
  }
  if (tierMinBytes != 0) inheritLocation(copy, item);
  count(COUNTER_RELOCATED);
  if (isIndirect(copy)) moveCharge(indirectBytes(copy), poolOfItem(item), poolOfItem(copy));
  return true;
}
