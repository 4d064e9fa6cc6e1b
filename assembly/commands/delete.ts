import { COUNTER_DELETE_MISS, COUNTER_DELETE_OK, count } from "../base/counters";
import {
  FLAG_RETURN_OLD, FLAG_WITH_META, STATUS_NOT_FOUND, STATUS_OK, STATUS_VERSION_MISMATCH,
} from "../base/wire";
import { ITEM_TOMBSTONE, itemFlags, markGone } from "../memory/item";
import { TOMBSTONE_MS } from "../memory/status";
import { isStub } from "../memory/stub";
import { nowMs, raiseFloor, versionAfter, versionOfInsert } from "../memory/version";
import { removeEntry } from "../table/entry";
import { dropRecord, isFeeding, isPeering, prepareRemoval, publishRecord } from "../table/feed";
import { answerStatus, answerWrite } from "./answer";
import { awaitValue } from "./await";
import { checkConditions } from "./condition";
import { abortInserts } from "./insert";
import { DEFERRED, DONE } from "./outcome";
import { has, keyAt, keyLength } from "./request";
import {
  NO_MEMORY, WROTE, beginWrite, current, entryAt, entryWord, lookUp, nextVersion, present, write,
} from "./write";

/** Somebody else changed the key in between: look again. */
const CHANGED: u32 = 2;

/**
 * Removes a key. The removal has a version of its own, which the floor remembers; where there are
 * peers, a tombstone does, so that what a peer tells of the key later is known to be older.
 */
export function remove(hash: u64): u32 {
  if (isPeering()) return removeAmongPeers(hash);
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const old = current;
    if (old == 0) {
      const told = isFeeding() ? tellOfAbsence(hash) : DONE;
      if (told == DEFERRED) return DEFERRED;
      if (told == CHANGED) continue;
      count(COUNTER_DELETE_MISS);
      answerStatus(STATUS_NOT_FOUND);
      return DONE;
    }
    if (has(FLAG_RETURN_OLD) && isStub(old)) return awaitValue(old);
    if (checkConditions(old) != STATUS_OK) {
      count(COUNTER_DELETE_MISS);
      answerWrite(STATUS_VERSION_MISMATCH, old, true, has(FLAG_RETURN_OLD) ? old : 0);
      return DONE;
    }
    const removed = removePresent(hash);
    if (removed == DEFERRED) return DEFERRED;
    if (removed == CHANGED) continue;
    count(COUNTER_DELETE_OK);
    answerWrite(STATUS_OK, old, has(FLAG_WITH_META), has(FLAG_RETURN_OLD) ? old : 0);
    return DONE;
  }
}

/** Removes the entry of the key looked up, and tells the feed. */
function removePresent(hash: u64): u32 {
  const old = present;
  const version = versionAfter(old);
  if (!prepareRemoval(keyAt, keyLength, version)) return DEFERRED;
  if (!removeEntry(entryAt(), entryWord(), hash, version)) {
    dropRecord();
    return CHANGED;
  }
  markGone(old);
  publishRecord();
  return DONE;
}

/** Puts a tombstone in the place of the key, also of one that is not there: a peer may have it. */
function removeAmongPeers(hash: u64): u32 {
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    const old = current;
    if (old != 0 && has(FLAG_RETURN_OLD) && isStub(old)) return awaitValue(old);
    const status = checkConditions(old);
    if (status != STATUS_OK) {
      count(COUNTER_DELETE_MISS);
      if (old == 0) answerStatus(status);
      else answerWrite(status, old, true, has(FLAG_RETURN_OLD) ? old : 0);
      return DONE;
    }
    const until = nowMs + TOMBSTONE_MS;
    const wrote = write(
      hash, keyAt, keyLength, 0, 0, 0, ITEM_TOMBSTONE, nextVersion(hash), until,
    );
    if (wrote == NO_MEMORY) return DEFERRED;
    if (wrote != WROTE) continue;
    count(old == 0 ? COUNTER_DELETE_MISS : COUNTER_DELETE_OK);
    if (old == 0) answerStatus(STATUS_NOT_FOUND);
    else answerWrite(STATUS_OK, old, has(FLAG_WITH_META), has(FLAG_RETURN_OLD) ? old : 0);
    return DONE;
  }
}

/**
 * Tells the feed that a key is gone which is not there. It may have been evicted, or a start may
 * have left a tombstone for a value without room: the log and others still have it, and would bring
 * back what somebody was told is gone. Without an entry the floor is raised first, so that whoever
 * inserts the key from now on comes after the removal. Whoever was faster is found by looking
 * again, and whoever is in the middle of it has to begin anew.
 */
function tellOfAbsence(hash: u64): u32 {
  if (present != 0) {
    return (itemFlags(present) & ITEM_TOMBSTONE) != 0 ? removePresent(hash) : DONE;
  }
  const version = versionOfInsert(hash);
  if (!prepareRemoval(keyAt, keyLength, version)) return DEFERRED;
  raiseFloor(hash, version);
  abortInserts(hash, keyAt, keyLength);
  lookUp(hash, keyAt, keyLength);
  if (present != 0) {
    dropRecord();
    return CHANGED;
  }
  publishRecord();
  return DONE;
}
