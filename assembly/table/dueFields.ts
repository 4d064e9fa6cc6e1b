/**
 * For each range of the table (`events.ts`), a time before which no field of its hashes expires.
 * Only a node has these times. They are inverted, so that none is due in a new arena.
 *
 * A writer lowers the time after it has published its hash, and `eviction/dueHashes.ts` resets it
 * before it looks at the items, so one of the two sees the other.
 */
import { H_DUE_FIELDS_AT, chainOf } from "../base/layout";
import { TYPE_EXPIRING_HASH } from "../base/wire";
import { firstDeadline } from "../memory/deadlines";
import { itemKind } from "../memory/item";
import { nowMs, raise } from "../memory/version";
import { EXPIRY_RANGES, bucketsPerRange } from "./events";

@inline
function dueAt(range: u32): u32 {
  return load<u32>(H_DUE_FIELDS_AT) + (range << 3);
}

export function fieldsDue(range: u32): u64 {
  return ~atomic.load<u64>(dueAt(range));
}

export function makeAllFieldsDue(): void {
  memory.fill(dueAt(0), 0xff, EXPIRY_RANGES << 3);
}

export function lowerFieldsDue(range: u32, timeMs: u64): void {
  raise(dueAt(range), ~timeMs);
}

/** Returns whether a range is due, and then resets its time. */
@inline
export function takeDueRange(range: u32): bool {
  if (fieldsDue(range) > nowMs) return false;
  atomic.store<u64>(dueAt(range), 0);
  return true;
}

/** Must follow the publication of a collection. */
@inline
export function indexDeadline(hash: u64, item: u32): void {
  if (itemKind(item) != TYPE_EXPIRING_HASH || load<u32>(H_DUE_FIELDS_AT) == 0) return;
  lowerFieldsDue(chainOf(hash >> 32) / bucketsPerRange(), firstDeadline(item));
}
