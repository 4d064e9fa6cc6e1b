/**
 * The keys of tags (`src/protocol/taggedEntry.ts`). A loader may name a tag only after it has read
 * its source, and must then know whether the tag was invalidated meanwhile. Neither an absent token
 * nor a new one shows that, so each delete of such a key raises the version floor of its hash to
 * the present. Keys share floors, so a tag may seem to be invalidated more recently than it was.
 */
import { prefixLength } from "../base/database";
import { VERSION_COUNTER_BITS } from "../base/layout";
import { itemVersion } from "./item";
import { floorVersion, nowMs, raiseFloor } from "./version";

/** `orlop:tag:`, in little-endian words. */
const PREFIX_HEAD: u64 = 0x61743a706f6c726f;
const PREFIX_TAIL: u32 = 0x3a67;
const PREFIX_BYTES: u32 = 10;

export function isTagKey(keyAt: u32, keyLength: u32): bool {
  if (keyLength <= PREFIX_BYTES) return false;
  const skipped = prefixLength(keyAt, keyLength);
  return keyLength - skipped > PREFIX_BYTES && load<u64>(keyAt + skipped) == PREFIX_HEAD
    && u32(load<u16>(keyAt + skipped, 8)) == PREFIX_TAIL;
}

/** Call it before any key is deleted, also if the key is absent. */
export function noteDelete(hash: u64, keyAt: u32, keyLength: u32): void {
  if (isTagKey(keyAt, keyLength)) raiseFloor(hash, nowMs << VERSION_COUNTER_BITS);
}

/** For how many milliseconds the tag whose token is `item` has surely not been invalidated. */
export function intactMs(hash: u64, item: u32): u64 {
  const sinceMs = min<u64>(floorVersion(hash), itemVersion(item)) >> VERSION_COUNTER_BITS;
  return nowMs - min<u64>(sinceMs, nowMs);
}
