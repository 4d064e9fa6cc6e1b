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
import { ENTRIES_MASK } from "./tagMatch";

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
  let time = u64(changeTime());
  if (time == 0) {
    const version = itemVersion(item);
    time = (mayBeTouched(version) ? clockVersion : min<u64>(version, clockVersion)) >> TIME_SHIFT;
  }
  return (time << STAMP_SHIFT) & ENTRY_STAMP;
}

@inline
export function changeTime(): u32 {
  return atomic.load<u32>(H_CHANGE_TIME);
}

/**
 * A bit for each entry of a bucket that is in use, and at most `age` older than the change time
 * `now`. These are plain loads, as in `tagMatch.ts`.
 */
@inline
export function changedIn(bucket: u32, now: u32, age: u32): u32 {
  const nows = i32x4.splat(now);
  const maxAges = i32x4.splat(min<u32>(age, STAMP_MAX));
  let skipped: u32 = 0;
  for (let entry: u32 = 0; entry < 16; entry += 4) {
    const a = v128.load(bucket + 8 * entry);
    const b = v128.load(bucket + 8 * entry, 16);
    const stamps = i32x4.shr_u(i32x4.shuffle(a, b, 1, 3, 5, 7), i32(STAMP_SHIFT) - 32);
    const isOld = i32x4.gt_s(v128.and(i32x4.sub(nows, stamps), i32x4.splat(STAMP_MAX)), maxAges);
    const isEmpty = i32x4.eq(i32x4.shuffle(a, b, 0, 2, 4, 6), i32x4.splat(0));
    skipped |= i32x4.bitmask(v128.or(isOld, isEmpty)) << entry;
  }
  return ~skipped & ENTRIES_MASK;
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
  settledTime = changeTime();
  return true;
}
