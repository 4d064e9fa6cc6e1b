/**
 * Change stamps let a peer ask for the keys that have changed since a checkpoint. A walk finds them
 * in the table's entries, without loading any other item.
 *
 * The *change time* counts units of 1024 ms since 1970, never goes back, and advances when the host
 * takes a checkpoint. An entry has the low 15 bits of the change time at which it was written. That
 * is the time of arrival, so it also holds for touches and merges, whose versions may be old. A
 * stamp recurs after nine hours, which only makes a key look changed.
 *
 * The data log is loaded before the first checkpoint. Its items are stamped by their versions.
 */
import { H_CHANGE_TIME, VERSION_COUNTER_BITS } from "../base/layout";
import { advanceEpoch, safeEpoch } from "../memory/epoch";
import { itemVersion } from "../memory/item";
import { clockVersion, mayBeTouched } from "../memory/version";

const STAMP_SHIFT: u64 = 33;
const STAMP_MAX: u32 = 0x7fff;
export const ENTRY_STAMP: u64 = u64(STAMP_MAX) << STAMP_SHIFT;
const TIME_SHIFT: u64 = VERSION_COUNTER_BITS + 10;

/** No lane can still write a stamp below `settledTime`. The last advance ended `advancedEpoch`. */
let settledTime: u32 = 0;
let advancedEpoch: u64 = 0;

/** The bits to set in the entry of a new item. */
@inline
export function newStamp(item: u32): u64 {
  let time = u64(atomic.load<u32>(H_CHANGE_TIME));
  if (time == 0) {
    const version = itemVersion(item);
    time = (mayBeTouched(version) ? clockVersion : min<u64>(version, clockVersion)) >> TIME_SHIFT;
  }
  return (time << STAMP_SHIFT) & ENTRY_STAMP;
}

/** Whether an entry may have been written at or after the change time `since`. */
@inline
export function hasChangedSince(entry: u64, since: u32): bool {
  // This is loaded after the entry, and so is not below its stamp.
  const now = atomic.load<u32>(H_CHANGE_TIME);
  return ((now - u32(entry >> STAMP_SHIFT)) & STAMP_MAX) <= now - since;
}

/**
 * Advances the change time, and returns a checkpoint: every write that is not in the table yet will
 * count as changed since then. Only one instance may call it.
 */
export function takeCheckpoint(time: u32): u32 {
  if (settle() && time > settledTime) {
    atomic.store<u32>(H_CHANGE_TIME, time);
    advancedEpoch = advanceEpoch();
    settle();
  }
  return settledTime;
}

/** A lane that was in a batch during the last advance may have read the time before it. */
function settle(): bool {
  if (safeEpoch() <= advancedEpoch) return false;
  settledTime = atomic.load<u32>(H_CHANGE_TIME);
  return true;
}
