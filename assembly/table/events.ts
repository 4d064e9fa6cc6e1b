/**
 * Keyspace events (docs/internals/store.md#keyspace-events). The host queues them
 * in the order of the calls, for all threads and arenas. A merge raises none: it is a copy.
 *
 * Nothing else indexes expiry times. So while `expired` events are on, each range of the table has
 * a time before which none of its items expires, and the host sweeps only the ranges that are due.
 * A writer lowers that time after it has published its item, and a sweep resets it before it looks
 * at the items, so one of the two sees the other.
 */
import { databaseOf, prefixLength } from "../base/database";
import { H_EVENT_CLASSES, H_WORKSPACES_AT, chainOf, tableBuckets } from "../base/layout";
import { itemExpiryMs, itemKeyAt, itemKeyLength } from "../memory/item";
import { isCleared, isExpired, isTombstone } from "../memory/itemStatus";
import { isDraft } from "../memory/treeNode";
import { nowMs } from "../memory/version";

/** A staged event waits for `commitEvents`. `removedMs` is 0 for the event of a write. */
@external("env", "addEvent")
export declare function addEvent(
  name: string, database: u32, nameAt: u32, nameLength: u32, removedMs: f64, isStaged: bool,
): void;

/** The bits of H_EVENT_CLASSES, in the order of `src/config/keyspaceEvents.ts`. */
export const EVENTS_GENERIC: u32 = 1;
export const EVENTS_STRING: u32 = 2;
export const EVENTS_LIST: u32 = 4;
export const EVENTS_SET: u32 = 8;
export const EVENTS_HASH: u32 = 16;
export const EVENTS_SORTED_SET: u32 = 32;
export const EVENTS_EXPIRED: u32 = 64;
const EVENTS_EVICTED: u32 = 128;
export const EVENTS_STREAM: u32 = 256;
export const EVENTS_ALL: u32 = 511;
export const EVENTS_OF_WRITES: u32 = EVENTS_ALL & ~(EVENTS_EXPIRED | EVENTS_EVICTED);

/** A u64 each, in front of the workspaces. */
export const EXPIRY_RANGES: u32 = 1 << 15;

@inline
export function hasEvents(classes: u32): bool {
  return (atomic.load<u32>(H_EVENT_CLASSES) & classes) != 0;
}

function raise(name: string, keyAt: u32, keyLength: u32, removedMs: u64): void {
  const prefix = prefixLength(keyAt, keyLength);
  const database = databaseOf(keyAt, keyLength);
  addEvent(name, database, keyAt + prefix, keyLength - prefix, f64(removedMs), false);
}

/** Reports a native write that has taken effect. */
@inline
export function notifyWrite(eventClass: u32, name: string, keyAt: u32, keyLength: u32): void {
  if (hasEvents(eventClass)) raise(name, keyAt, keyLength, 0);
}

/** Reports an item that has left the store because it has expired, or else has been evicted. */
@inline
export function notifyRemoval(item: u32): void {
  if (hasEvents(EVENTS_EXPIRED | EVENTS_EVICTED)) raiseRemoval(item);
}

function raiseRemoval(item: u32): void {
  if (isTombstone(item) || isCleared(item) || isDraft(item)) return;
  if (!isExpired(item)) {
    if (hasEvents(EVENTS_EVICTED)) raise("evicted", itemKeyAt(item), itemKeyLength(item), nowMs);
  } else if (hasEvents(EVENTS_EXPIRED)) {
    raise("expired", itemKeyAt(item), itemKeyLength(item), itemExpiryMs(item));
  }
}

export function bucketsPerRange(): u32 {
  return (tableBuckets() + EXPIRY_RANGES - 1) / EXPIRY_RANGES;
}

/** The offset of the Unix ms at which a range is due. */
export function dueTimeAt(range: u32): u32 {
  return load<u32>(H_WORKSPACES_AT) - ((EXPIRY_RANGES - range) << 3);
}

export function makeAllDue(): void {
  memory.fill(dueTimeAt(0), 0, EXPIRY_RANGES << 3);
}

export function lowerDueTime(range: u32, timeMs: u64): void {
  const at = dueTimeAt(range);
  for (let old = atomic.load<u64>(at); old > timeMs; old = atomic.load<u64>(at)) {
    atomic.cmpxchg<u64>(at, old, timeMs);
  }
}

/** Must follow the publication of an item. */
@inline
export function indexExpiry(hash: u64, item: u32): void {
  if (!hasEvents(EVENTS_EXPIRED) || itemExpiryMs(item) == 0) return;
  lowerDueTime(chainOf(hash >> 32) / bucketsPerRange(), itemExpiryMs(item));
}
