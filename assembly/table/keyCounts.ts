/**
 * The number of keys in each slot, of which a node sums those that it leads. Like the count of each
 * database (`quota.ts`), it omits tombstones, and includes expired and cleared items until they are
 * removed. Only nodes that may be asked for it have the table, which the host places.
 *
 *   H_SLOT_KEYS_AT + 4 * (16384 * database + slot)   keys i32
 */
import { H_SLOT_KEYS_AT } from "../base/layout";
import { SLOTS, slotOf } from "../base/slot";
import { itemDatabase, itemKeyAt, itemKeyLength } from "../memory/item";
import { isTombstone } from "../memory/itemStatus";
import { isDraft } from "../memory/treeNode";

/** Counts the change of an entry from `old` to `item`, either of which may be 0. */
@inline
export function countInSlot(old: u32, item: u32): void {
  if (load<u32>(H_SLOT_KEYS_AT) != 0) addToSlot(item ? item : old, keysIn(item) - keysIn(old));
}

export function keysIn(item: u32): i32 {
  return i32(item != 0 && !isTombstone(item) && !isDraft(item));
}

function addToSlot(item: u32, keys: i32): void {
  if (keys == 0) return;
  const n = itemDatabase(item) * SLOTS + slotOf(itemKeyAt(item), itemKeyLength(item));
  atomic.add<i32>(load<u32>(H_SLOT_KEYS_AT) + (n << 2), keys);
}
