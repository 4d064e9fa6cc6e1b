/**
 * A write that finds its key absent may have missed a value that was evicted here, and that the
 * data log or a peer still has. That value must not return after a restart or a failover, so the
 * write deletes the key. No command does this itself: `dispatch.ts` applies the rule to all native
 * requests, and `redis/keyspace.ts` to all Redis commands.
 */
import { databaseOf } from "../base/database";
import {
  FLAG_IF_PRESENT, FLAG_VERSION, OP_INCR, OP_SET, OP_TOUCH, TYPE_SIBLINGS,
} from "../base/wire";
import { itemExpiryMs, itemKeyAt, itemKeyLength, itemVersion } from "../memory/item";
import { TOMBSTONE_GRACE_MS, isLease, isTombstone, isWithheld } from "../memory/itemStatus";
import { nowMs } from "../memory/version";
import { evictionWatermark } from "../table/evictionWatermark";
import { isIncomplete } from "../table/incompleteDatabases";
import { removeKey } from "./delete";
import { has, keyAt, keyLength, kind } from "./request";
import { CONFLICT, NO_MEMORY, beginWrite, lookUp, present } from "./write";

/** Recovery leaves a short-lived tombstone, which is in no log, for a value that it cannot load. */
const SHORT_LIFE_MS: u64 = TOMBSTONE_GRACE_MS / 24;

/** After `lookUp` in an incomplete database: whether the key is absent, with no record of that. */
export function mayHideValue(): bool {
  if (present == 0 || isWithheld(present)) return true;
  if (!isTombstone(present) || isLease(present)) return false;
  // A tombstone may have been merged after the eviction of a later value.
  const watermark = evictionWatermark(0, itemKeyAt(present), itemKeyLength(present));
  return itemVersion(present) < watermark || itemExpiryMs(present) < nowMs + SHORT_LIFE_MS;
}

/**
 * Whether the request is a write that does nothing to an absent key, in an incomplete database. The
 * host repeats a write of siblings that has missed.
 */
@inline
export function mayMiss(op: u32): bool {
  if (op - OP_SET > OP_INCR - OP_SET) return false;
  return (op == OP_TOUCH || has(FLAG_IF_PRESENT | FLAG_VERSION)) && kind() != TYPE_SIBLINGS
    && isIncomplete(databaseOf(keyAt, keyLength));
}

/** Deletes the request's key if it may hide a value. Returns false if the request has to wait. */
export function removeIfMissed(hash: u64): bool {
  let result = CONFLICT;
  beginWrite();
  while (result == CONFLICT) {
    lookUp(hash, keyAt, keyLength);
    if (!mayHideValue()) return true;
    result = removeKey(hash, keyAt, keyLength);
  }
  return result != NO_MEMORY;
}
