/** DELETE: removes a key's entry or, with replication, replaces it with a tombstone. */
import {
  COUNTER_DELETE_ERROR, COUNTER_DELETE_MISS, COUNTER_DELETE_OK, count,
} from "../base/counters";
import {
  FLAG_IF_PRESENT, FLAG_RETURN_OLD, FLAG_WITH_META, STATUS_NOT_FOUND, STATUS_OK, STATUS_WRONG_TYPE,
} from "../base/wire";
import { ITEM_TOMBSTONE, itemFlags, itemKeyAt, itemKeyLength, markUnlinked } from "../memory/item";
import { TOMBSTONE_GRACE_MS, isAlive, isLease } from "../memory/itemStatus";
import { isStub } from "../memory/stub";
import { noteDelete } from "../memory/tagKeys";
import { nowMs, raiseFloor, versionAfter, versionOfInsert } from "../memory/version";
import { removeEntry } from "../table/entry";
import { EVENTS_GENERIC, notifyWrite } from "../table/events";
import {
  dropRecord, isFeedEnabled, isReplicating, prepareRemoval, publishRecord,
} from "../table/feed";
import { signalStreamWaiters } from "../table/waiters";
import { checkConditions, returnsWrongType } from "./condition";
import { abortInserts } from "./insert";
import { awaitValue } from "./pendingReads";
import { has, keyAt, keyLength } from "./request";
import { DEFERRED, finishWith, respondWrite } from "./response";
import { checkTags, pendingOutcome } from "./tagCheck";
import {
  CONFLICT, NO_MEMORY, WRITTEN, beginWrite, current, entryAt, entryWord, lookUp, nextVersion,
  present, wasStream, write,
} from "./write";

/** Of the delete that `removeKey` has last published. */
export let removalVersion: u64 = 0;

/**
 * Deletes a key. The delete has its own version, which is kept in the version floor or, with
 * replication, in a tombstone, so that older writes arriving from peers lose.
 */
export function remove(hash: u64): u32 {
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (!checkTags(hash, COUNTER_DELETE_ERROR)) return pendingOutcome;
    const old = current;
    if (returnsWrongType(old)) return finishWith(COUNTER_DELETE_ERROR, STATUS_WRONG_TYPE);
    if (old != 0 && has(FLAG_RETURN_OLD) && isStub(old)) return awaitValue(old);
    // Without peers, a delete that names a version also ends a lease, and a logged value.
    const isAbsent = old == 0 && !isReplicating && !has(FLAG_IF_PRESENT);
    const status = isAbsent ? STATUS_OK : checkConditions(old);
    if (status != STATUS_OK) {
      count(COUNTER_DELETE_MISS);
      return respondWrite(status, old, true, has(FLAG_RETURN_OLD) ? old : 0);
    }
    const result = removeKey(hash, keyAt, keyLength);
    if (result == NO_MEMORY) return DEFERRED;
    if (result != WRITTEN) continue;
    if (old == 0) return finishWith(COUNTER_DELETE_MISS, STATUS_NOT_FOUND);
    count(COUNTER_DELETE_OK);
    notifyWrite(EVENTS_GENERIC, "del", keyAt, keyLength);
    return respondWrite(STATUS_OK, old, has(FLAG_WITH_META), has(FLAG_RETURN_OLD) ? old : 0);
  }
}

/**
 * Deletes the key passed to `lookUp`, and returns a result of `write.ts`. With replication it
 * writes a tombstone, even for an absent key, since a peer may still have it.
 */
export function removeKey(hash: u64, keyAt: u32, keyLength: u32): u32 {
  noteDelete(hash, keyAt, keyLength);
  removalVersion = isReplicating ? nextVersion(hash) : 0;
  if (removalVersion != 0) {
    const expiryMs = nowMs + TOMBSTONE_GRACE_MS;
    return write(hash, keyAt, keyLength, 0, 0, 0, ITEM_TOMBSTONE, removalVersion, expiryMs);
  }
  // An invalidated entry is alive, but not current.
  const isRemoved = current != 0 || (present != 0 && (isLease(present) || isAlive(present)));
  if (isRemoved) return removePresent(hash);
  return isFeedEnabled ? publishAbsentDelete(hash, keyAt, keyLength) : WRITTEN;
}

/** Removes the entry found by `lookUp` and publishes the removal to the feed. */
function removePresent(hash: u64): u32 {
  const old = present;
  const version = versionAfter(old);
  if (!prepareRemoval(itemKeyAt(old), itemKeyLength(old), version)) return NO_MEMORY;
  if (!removeEntry(entryAt, entryWord, hash, version)) {
    dropRecord();
    return CONFLICT;
  }
  markUnlinked(old);
  publishRecord();
  if (wasStream()) signalStreamWaiters(hash);
  removalVersion = version;
  return WRITTEN;
}

/**
 * Publishes the delete of an absent key. The key may have been evicted, or recovery may have left a
 * tombstone for a value that did not fit. The data log still has the value and would resurrect it.
 * Without an entry the floor is raised first, so that later inserts are ordered after the delete.
 * Inserts in progress are aborted, and a second lookup detects completed ones.
 */
function publishAbsentDelete(hash: u64, keyAt: u32, keyLength: u32): u32 {
  if (present != 0) {
    return (itemFlags(present) & ITEM_TOMBSTONE) != 0 ? removePresent(hash) : WRITTEN;
  }
  const version = versionOfInsert(hash);
  if (!prepareRemoval(keyAt, keyLength, version)) return NO_MEMORY;
  raiseFloor(hash, version);
  abortInserts(hash, keyAt, keyLength);
  lookUp(hash, keyAt, keyLength);
  if (present != 0) {
    dropRecord();
    return CONFLICT;
  }
  publishRecord();
  removalVersion = version;
  return WRITTEN;
}
