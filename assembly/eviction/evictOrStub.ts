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
import { freeHint } from "../memory/segment";
import { buildStub, inheritLocation, isBackedByDisk, isStub, itemLocation } from "../memory/stub";
import { removeEntry, replaceEntry } from "../table/entry";

/** Whether the last `evictOrStub` kept its item, because the stub has to wait for a segment. */
export let wasStubDeferred: bool = false;

/** Builds the stub of an item; returns 0 if there is no memory. */
function buildStubOf(item: u32): u32 {
  return buildStub(
    itemVersion(item), load<u32>(item, ITEM_LIFETIME), itemFlags(item) & ITEM_MERGED, false,
    itemKeyAt(item), itemKeyLength(item), itemKind(item), valueLength(item), prefixHashOf(item),
    firstDeadline(item), itemLocation(item), renewedBase(item), renewedDigest(item),
  );
}

/**
 * Replaces an item with a stub if its value is on disk, and removes its entry otherwise. Returns
 * false if the entry has changed, or with `wasStubDeferred`.
 */
@inline
export function evictOrStub(at: u32, entry: u64, hash: u64, item: u32): bool {
  const needsStub = tierMinBytes != 0 && isBackedByDisk(item) && !isStub(item);
  const stub = needsStub ? buildStubOf(item) : 0;
  // Retired segments become free once other threads unpin. Without any, waiting could deadlock.
  wasStubDeferred = needsStub && stub == 0 && freeHint() != 0;
  if (wasStubDeferred) return false;
  if (stub == 0) {
    if (!removeEntry(at, entry, hash, itemVersion(item))) return false;
  } else if (replaceEntry(at, entry, hash, stub, false)) {
    inheritLocation(stub, item);
    count(COUNTER_TIER_DEMOTED);
  } else {
    undoAllocation(CURSOR_STUB, stub);
    return false;
  }
  countEviction(item);
  return true;
}
