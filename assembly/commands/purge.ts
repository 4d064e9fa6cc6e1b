/** PURGE: drops this node's copy of a key, for example because it no longer owns the key. */
import { databaseOf } from "../base/database";
import { VERSION_COUNTER_BITS } from "../base/layout";
import {
  FLAG_EDIT_RECORD, FLAG_EVICT, FLAG_IF_ABSENT, FLAG_VERSION, STATUS_NOT_FOUND, STATUS_OK,
} from "../base/wire";
import { itemVersion, markUnlinked } from "../memory/item";
import { TOMBSTONE_GRACE_MS, replicatedVersion } from "../memory/itemStatus";
import { isPart } from "../memory/packed";
import { isDurable } from "../memory/quota";
import { floorVersion, nowMs, versionOfInsert } from "../memory/version";
import { isApplyingBatch } from "../table/consistentCut";
import { dropEntry } from "../table/entry";
import { raiseWatermark } from "../table/evictionWatermark";
import {
  RECORD_PURGE, dropRecord, isFeedEnabled, prepareRemoval, publishRecord,
} from "../table/feed";
import { findDraft, hasDraftOfParts, isDraftDetached } from "./draft";
import { field, has, keyAt, keyLength, kind } from "./request";
import { DEFERRED, respondStatus } from "./response";
import { current, entryAt, entryWord, lookUp, present } from "./write";

/**
 * Drops the key if its version is at most the request's. Leaves no tombstone, since the key is not
 * deleted. Only with EVICT does it raise the eviction watermark, which keeps repair from bringing
 * the key back. The removal is logged but not replicated.
 */
export function purge(hash: u64): u32 {
  if (has(FLAG_IF_ABSENT)) return purgeHistory(hash);
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const item = present;
    if (item == 0 || replicatedVersion(item) > field(FLAG_VERSION)) {
      return respondStatus(STATUS_NOT_FOUND);
    }
    const version = itemVersion(item);
    if (!prepareRemoval(keyAt, keyLength, version, RECORD_PURGE)) return DEFERRED;
    if (has(FLAG_EVICT)) raiseWatermark(item);
    if (!dropEntry(entryAt, entryWord, hash, version)) {
      dropRecord();
      continue;
    }
    markUnlinked(item);
    publishRecord();
    return respondStatus(STATUS_OK);
  }
}

/**
 * Logs a purge of all that an absent key has ever been. A restore then merges an old version,
 * which in a recovery would otherwise lose to the delete that the store has forgotten.
 */
function purgeHistory(hash: u64): u32 {
  lookUp(hash, keyAt, keyLength);
  if (present != 0) return respondStatus(STATUS_NOT_FOUND);
  if (!prepareRemoval(keyAt, keyLength, versionOfInsert(hash) - 1, RECORD_PURGE)) return DEFERRED;
  publishRecord();
  return respondStatus(STATUS_OK);
}

/**
 * Precedes each merge. In a durable database it does the work of `purgeHistory` on every owner,
 * whether a restored key arrives in the stream or in a catch-up. Returns false if the feed is full.
 *
 * The master decides that a delete is forgotten. A follower may still have its tombstone, which a
 * restart prolongs. It drops one that is past its grace period, or else their keys would differ.
 */
export function purgeBeforeMerge(hash: u64): bool {
  if (!isFeedEnabled || has(FLAG_EDIT_RECORD)) return true;
  if (!isDurable(databaseOf(keyAt, keyLength))) return true;
  const version = field(FLAG_VERSION);
  if (version > floorVersion(hash) && !isPastGrace(version)) return true;
  if (isPart(kind())) {
    // A purge would also cover the parts that are in the log already.
    if (isDraftDetached()) return true;
    findDraft(hash, keyAt, keyLength);
    if (hasDraftOfParts()) return true;
  }
  lookUp(hash, keyAt, keyLength);
  while (isApplyingBatch && present != 0 && current == 0) {
    const item = present;
    const deleted = itemVersion(item);
    if (deleted <= version || !isPastGrace(deleted)) break;
    if (dropEntry(entryAt, entryWord, hash, deleted)) markUnlinked(item);
    lookUp(hash, keyAt, keyLength);
  }
  const floor = floorVersion(hash);
  if (present != 0 || version > floor) return true;
  if (!prepareRemoval(keyAt, keyLength, floor, RECORD_PURGE)) return false;
  publishRecord();
  return true;
}

@inline
function isPastGrace(version: u64): bool {
  return (version >> VERSION_COUNTER_BITS) + TOMBSTONE_GRACE_MS <= nowMs;
}
