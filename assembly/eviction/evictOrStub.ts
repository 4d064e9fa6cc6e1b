/** Evicts an item from memory, leaving a stub if the disk tier has its value. */
import { COUNTER_TIER_DEMOTED, count } from "../base/counters";
import { tierMinBytes } from "../base/layout";
import { CURSOR_STUB, undoAllocation } from "../memory/allocator";
import { firstDeadline } from "../memory/deadlines";
import { prefixHashOf } from "../memory/fingerprint";
import {
  ITEM_LIFETIME, ITEM_MERGED, itemFlags, itemKeyAt, itemKeyLength, itemKind, itemVersion,
  renewedBase, renewedDigest,
} from "../memory/item";
import { valueLength } from "../memory/itemStatus";
import { countEviction } from "../memory/quota";
import { LOCATION_NONE, buildStub, isStub, itemLocation } from "../memory/stub";
import { removeEntry, replaceEntry } from "../table/entry";

/** Builds the stub of an item; returns 0 if its value is not on disk or there is no memory. */
function buildStubOf(item: u32): u32 {
  const location = itemLocation(item);
  if (location == LOCATION_NONE || isStub(item)) return 0;
  return buildStub(
    itemVersion(item), load<u32>(item, ITEM_LIFETIME), itemFlags(item) & ITEM_MERGED, false,
    itemKeyAt(item), itemKeyLength(item), itemKind(item), valueLength(item), prefixHashOf(item),
    firstDeadline(item), location, renewedBase(item), renewedDigest(item),
  );
}

/**
 * Replaces an item with a stub if its value is on disk, and removes its entry otherwise. Returns
 * false if the entry has changed.
 */
@inline
export function evictOrStub(at: u32, entry: u64, hash: u64, item: u32): bool {
  const stub = tierMinBytes != 0 ? buildStubOf(item) : 0;
  if (stub == 0) {
    if (!removeEntry(at, entry, hash, itemVersion(item))) return false;
  } else if (replaceEntry(at, entry, hash, stub, false)) {
    count(COUNTER_TIER_DEMOTED);
  } else {
    undoAllocation(CURSOR_STUB, stub);
    return false;
  }
  countEviction(item);
  return true;
}
