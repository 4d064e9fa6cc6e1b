/**
 * The table entries that a lone command has read, if it has several keys and writes none. The lane
 * stays pinned meanwhile, so an entry that is unchanged afterwards has been so throughout. That
 * takes neither a copy of the key nor a second lookup, as the staging area does. But a key that is
 * opened twice may differ, so only a command whose row has OPENS_ONCE gets a read set.
 *
 *   read   0 offset of the entry u32 | 4 its item u32 | 8 the key's lock u32
 */
import { packedBytesMax } from "../base/layout";
import { ITEM_SPECIAL_FLAGS, itemFlags, itemInlineLength } from "../memory/item";
import { isCleared } from "../memory/itemStatus";
import { readClearVersion } from "../memory/version";
import { awaitUnlocked, lockOf } from "../table/keyLocks";
import { entryItem, loadEntry } from "../table/table";
import { current, entryAt } from "../commands/write";
import { charge, temporary } from "./context";

const READ_BYTES: u32 = 12;

let start: u32 = 0;
let next: u32 = 0;
let end: u32 = 0;

/** Starts with room for so many reads. */
@inline
export function openReadSet(capacity: u32): void {
  start = next = temporary(capacity, READ_BYTES);
  end = start + capacity * READ_BYTES;
}

/** Further reads use the staging area. */
@inline
export function closeReadSet(): void {
  end = next;
}

@inline
export function hasRoomInReadSet(): bool {
  return next != end;
}

/** Adds what `lookUp` has found, unless it is absent or may be fetched or become a tree. */
@inline
export function addToReadSet(hash: u64): bool {
  assert(next < end);
  if (current == 0 || (itemFlags(current) & ITEM_SPECIAL_FLAGS) != 0) return false;
  if (itemInlineLength(current) > packedBytesMax) return false;
  charge(4);
  store<u64>(next, (u64(current) << 32) | entryAt);
  store<u32>(next, lockOf(hash), 8);
  next += READ_BYTES;
  return true;
}

export function isReadSetCurrent(): bool {
  readClearVersion();
  for (let at = start; at != next; at += READ_BYTES) {
    const item = load<u32>(at, 4);
    if (!awaitUnlocked(load<u32>(at, 8))) return false;
    if (entryItem(loadEntry(load<u32>(at))) != item || isCleared(item)) return false;
  }
  return true;
}
