/**
 * Tells the newest tombstones of durable databases, which are never evicted. After a failover, an
 * owner that has missed a delete learns of it only from its tombstone.
 *
 * They are counted in generations of a fixed size, and the last two are recent. That bounds their
 * memory at any rate of deletes. A tombstone's expiry stands for the time of its delete.
 */
import {
  H_DELETES_BYTES, H_DELETES_GENERATION, H_DELETES_HORIZON, segmentBytes, usableSegments,
} from "../base/layout";
import { itemBytes, itemExpiryMs, itemKind } from "./item";
import { isTombstone } from "./itemStatus";

/** A generation takes 1/n of the segments. */
const GENERATION_SHARE: u32 = 64;

/** Leases and expiry tombstones have other kinds. */
@inline
function isDelete(item: u32): bool {
  return isTombstone(item) && itemKind(item) == 0;
}

@inline
function generationBytes(): u64 {
  return u64(segmentBytes / GENERATION_SHARE) * usableSegments();
}

/** An upper bound of the bytes of the recent tombstones, if their expiries are in order. */
export function recentDeleteBytesMax(): u64 {
  return min(atomic.load<u64>(H_DELETES_BYTES), 2 * generationBytes());
}

/** Counts a new tombstone of a durable database. */
export function countDelete(item: u32): void {
  if (!isDelete(item) || itemExpiryMs(item) == 0) return;
  atomic.cmpxchg<u64>(H_DELETES_HORIZON, 0, itemExpiryMs(item) - 1);
  const before = atomic.add<u64>(H_DELETES_BYTES, itemBytes(item));
  if (before % generationBytes() + itemBytes(item) < generationBytes()) return;
  const horizon = atomic.xchg<u64>(H_DELETES_GENERATION, itemExpiryMs(item));
  if (horizon > atomic.load<u64>(H_DELETES_HORIZON)) atomic.store<u64>(H_DELETES_HORIZON, horizon);
}

/** For an item of a durable database. */
export function isRecentDelete(item: u32): bool {
  const horizon = atomic.load<u64>(H_DELETES_HORIZON);
  return isDelete(item) && horizon != 0 && itemExpiryMs(item) > horizon;
}
