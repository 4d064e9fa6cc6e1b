/**
 * The databases of which the data log or a peer may have values that this arena lacks: those that
 * have lost a value to eviction, and those that recovery has not loaded completely.
 */
import { FEED_LOG, FEED_PEERS, H_FEED_CONSUMERS, H_INCOMPLETE_DATABASES } from "../base/layout";
import { itemDatabase } from "../memory/item";
import { isAlive } from "../memory/itemStatus";

@inline
export function isIncomplete(database: u32): bool {
  return ((atomic.load<u32>(H_INCOMPLETE_DATABASES) >> database) & 1) != 0
    && (atomic.load<u32>(H_FEED_CONSUMERS) & (FEED_LOG | FEED_PEERS)) != 0;
}

/** Must precede the removal of an item that no record reports. */
@inline
export function noteEviction(item: u32): void {
  const bit: u32 = 1 << itemDatabase(item);
  if ((atomic.load<u32>(H_INCOMPLETE_DATABASES) & bit) != 0 || !isAlive(item)) return;
  atomic.or<u32>(H_INCOMPLETE_DATABASES, bit);
}
