/**
 * The databases of which the data log or a peer may have values that this arena lacks: those that
 * have lost a value to eviction, and those that recovery has not loaded completely.
 *
 * H_UNSAVED_EVICTIONS has those of which the saved resident set may have such a key. The host moves
 * their bits to its upper half when it begins a save, and clears that half when it has succeeded.
 */
import {
  FEED_LOG, FEED_PEERS, H_FEED_CONSUMERS, H_INCOMPLETE_DATABASES, H_UNSAVED_EVICTIONS,
} from "../base/layout";
import { itemDatabase } from "../memory/item";
import { isAlive } from "../memory/itemStatus";

@inline
export function isIncomplete(database: u32): bool {
  return ((atomic.load<u32>(H_INCOMPLETE_DATABASES) >> database) & 1) != 0
    && (atomic.load<u32>(H_FEED_CONSUMERS) & (FEED_LOG | FEED_PEERS)) != 0;
}

export function hasUnsavedEvictions(database: u32): bool {
  return ((atomic.load<u32>(H_UNSAVED_EVICTIONS) >> database) & 0x10001) != 0;
}

/** Must precede the removal of an item that no record reports. */
@inline
export function noteEviction(item: u32): void {
  const bit: u32 = 1 << itemDatabase(item);
  if ((atomic.load<u32>(H_UNSAVED_EVICTIONS) & bit) != 0 || !isAlive(item)) return;
  atomic.or<u32>(H_INCOMPLETE_DATABASES, bit);
  atomic.or<u32>(H_UNSAVED_EVICTIONS, bit);
}
