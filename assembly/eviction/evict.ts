/** Evicts an item from memory, leaving a stub if the disk tier has its value. */
import { COUNTER_TIER_LEFT, count } from "../base/counters";
import { tierLeast } from "../base/layout";
import { CURSOR_STUB, takeBack } from "../memory/allocator";
import {
  ITEM_LIFETIME, ITEM_MERGED, itemFlags, itemKeyAt, itemKeyLength, itemKind, itemVersion,
} from "../memory/item";
import { valueLength } from "../memory/status";
import { LOCATION_NONE, draftStub, isStub, itemLocation } from "../memory/stub";
import { removeEntry, replaceEntry } from "../table/entry";

/** Builds the stub of an item; 0 when its value is not on disk, or there is no memory. */
function draftStubOf(item: u32): u32 {
  const location = itemLocation(item);
  if (location == LOCATION_NONE || isStub(item)) return 0;
  return draftStub(
    itemVersion(item), load<u32>(item, ITEM_LIFETIME), itemFlags(item) & ITEM_MERGED, false,
    itemKeyAt(item), itemKeyLength(item), itemKind(item), valueLength(item), location,
  );
}

/**
 * Takes an item out of memory: leaves a stub if its value is on disk, and else removes the entry.
 * False when the entry has changed.
 */
@inline
export function letGo(at: u32, entry: u64, hash: u64, item: u32): bool {
  const stub = tierLeast != 0 ? draftStubOf(item) : 0;
  if (stub == 0) return removeEntry(at, entry, hash, itemVersion(item));
  if (!replaceEntry(at, entry, hash, stub, false)) {
    takeBack(CURSOR_STUB, stub);
    return false;
  }
  count(COUNTER_TIER_LEFT);
  return true;
}
