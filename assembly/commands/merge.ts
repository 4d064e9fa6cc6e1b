/**
 * MERGE: applies a versioned record from the data log, a peer or a backup. It is idempotent and
 * commutative (last writer wins): the highest version wins and ties have a total order, so all
 * replicas that see the same records converge, until the item expires (`itemStatus.ts`).
 *
 * The host joins siblings before it merges them. It passes the version of the item that it joined
 * with as CURSOR, 0 for none, and the merge fails if the key has changed since.
 */
import { COUNTER_MERGE_ERROR, COUNTER_MERGE_MISS, COUNTER_MERGE_OK } from "../base/counters";
import { databaseOf } from "../base/database";
import { H_UNDELIVERED_UNTIL, storedBytesMax, tierMinBytes } from "../base/layout";
import { PERMISSION_REMOTE, PERMISSION_STREAM } from "../base/permissions";
import {
  FLAG_BASE, FLAG_CURSOR, FLAG_DIGEST, FLAG_EDIT_RECORD, FLAG_LOCATION, FLAG_NO_VALUE, FLAG_RANK,
  FLAG_TOMBSTONE, FLAG_VERSION, STATUS_BAD_REQUEST, STATUS_BUSY, STATUS_EXISTS, STATUS_OK,
  STATUS_VERSION_MISMATCH,
} from "../base/wire";
import { isBeyondHorizon } from "../memory/expiryHorizon";
import {
  ITEM_LOCATED, ITEM_MERGED, ITEM_TOMBSTONE, expiryFrom, itemExpiryMs, itemFlags, itemKind,
  itemVersion, lifetimeFor,
} from "../memory/item";
import {
  compareValue, copyValue, isExpiredByClock, isExpiredForPeers, isLease, isWithheld,
  valueLength as lengthOf,
} from "../memory/itemStatus";
import { digestOf, isLargeCollection, isPart } from "../memory/packed";
import { fitsArena } from "../memory/pendingItem";
import { isDurable } from "../memory/quota";
import { digestOfValue } from "../memory/renewal";
import { LOCATION_NONE, isStub, itemLocation, setLocation, stubLength } from "../memory/stub";
import { noteDelete } from "../memory/tagKeys";
import { isTree } from "../memory/treeNode";
import { clearVersionOf, nowMs, recordIssued } from "../memory/version";
import { isApplyingBatch } from "../table/consistentCut";
import { evictionWatermark } from "../table/evictionWatermark";
import { RECORD_PURGE, prepareRemoval, publishRecord, setTiedVersion } from "../table/feed";
import { mergeEdit } from "./edit";
import { awaitValue } from "./pendingReads";
import {
  expiryMs, field, fieldOrZero, has, isOfRecord, keyAt, keyLength, kind, valueAt, valueLength,
} from "./request";
import { DEFERRED, finishWith, scratchAt } from "./response";
import { dropBuild } from "./stepwiseBuild";
import { writeStub } from "./tier";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, checkFits, current, lookUp, present, quotaStatus,
  write, written,
} from "./write";
import { writePart } from "./writePart";

/** Applies the request's record unless the stored item is at least as new. */
export function merge(hash: u64): u32 {
  if (has(FLAG_EDIT_RECORD)) return mergeEdit(hash);
  if (isPart(kind())) return writePart(hash);
  let fit = checkFits(keyLength, valueLength, storedBytesMax);
  if (fit == STATUS_OK && has(FLAG_BASE) && !has(FLAG_NO_VALUE)) fit = checkRenewed();
  if (fit != STATUS_OK) return finishWith(COUNTER_MERGE_ERROR, fit);
  const version = field(FLAG_VERSION);
  const tombstone: u32 = has(FLAG_TOMBSTONE) ? ITEM_TOMBSTONE : 0;
  if (tombstone != 0) noteDelete(hash, keyAt, keyLength);
  let mayHaveBuild = isLargeCollection(kind(), valueLength);
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (has(FLAG_CURSOR) && !isCurrentVersion(field(FLAG_CURSOR))) {
      return finishWith(COUNTER_MERGE_MISS, STATUS_VERSION_MISMATCH);
    }
    if (version <= clearVersionOf(databaseOf(keyAt, keyLength))) return respondSuperseded();
    if (present != 0 && isTieWithStub(version, tombstone, present)) {
      // A record with a disk location is the one that the stub already points at. A batch cannot
      // wait for the disk, and its master gives each version only one value.
      if (has(FLAG_LOCATION) || isApplyingBatch) return respondSuperseded();
      // The host reads the disk only for a request, as which the peer will send its record again.
      return isOfRecord() ? finishWith(COUNTER_MERGE_ERROR, STATUS_BUSY) : awaitValue(present);
    }
    if (present != 0 && !isNewer(version, tombstone, present)) return respondSuperseded();
    if (mayHaveBuild) {
      dropBuild(hash, keyAt, keyLength);
      mayHaveBuild = false;
      continue;
    }
    recordIssued(version);
    const result = writeMerged(hash, version, tombstone);
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return finishWith(COUNTER_MERGE_ERROR, quotaStatus);
    if (result != WRITTEN) continue;
    return finishWith(COUNTER_MERGE_OK, STATUS_OK);
  }
}

/**
 * Whether the sender of a record may not know of a write that this node has had. A remote cluster
 * that copies a hot key knows of all, unless this node has lately had writes on their way to it.
 */
@inline
export function mayBeLate(permissions: u32): bool {
  if (permissions & PERMISSION_STREAM) return true;
  return (permissions & PERMISSION_REMOTE) != 0 && nowMs < atomic.load<u64>(H_UNDELIVERED_UNTIL);
}

/**
 * Applies a record that `mayBeLate`. If the key is absent, a later write may have been evicted, and
 * a hint or a renewal would bring back the value that it replaced. So as in a repair, a value
 * enters only above the eviction watermark. An older one in the log must not return either.
 */
export function mergeLate(hash: u64): u32 {
  const version = field(FLAG_VERSION);
  if (version == 0 || version > evictionWatermark(hash, keyAt, keyLength)) return merge(hash);
  if (has(FLAG_TOMBSTONE) || isDurable(databaseOf(keyAt, keyLength))) return merge(hash);
  lookUp(hash, keyAt, keyLength);
  if (current != 0 || (present != 0 && itemVersion(present) >= version)) return merge(hash);
  if (!prepareRemoval(keyAt, keyLength, version - 1, RECORD_PURGE)) return DEFERRED;
  publishRecord();
  return respondSuperseded();
}

/** The log may have two values of the base version, of which only one has been renewed. */
function checkRenewed(): u32 {
  const isRenewed = digestOfValue(kind(), valueAt, valueLength) == u32(fieldOrZero(FLAG_DIGEST));
  return isRenewed ? fitsArena(keyLength, valueLength, true) : STATUS_BAD_REQUEST;
}

/** A host that has read the key for a client has found a retained or withheld item absent. */
function isCurrentVersion(version: u64): bool {
  if (current == 0) return version == 0;
  if (version != 0) return version == itemVersion(current);
  return isExpiredByClock(current) || isWithheld(current);
}

/**
 * Publishes the request's record. If it replaces an item of the same version it gets no disk
 * location, because the data log then has two indistinguishable records of that version. Its
 * record is marked, so that recovery passes LOCATION_NONE for both.
 */
function writeMerged(hash: u64, version: u64, tombstone: u32): u32 {
  if (has(FLAG_NO_VALUE)) return writeStub(hash, version);
  const isTie = present != 0 && itemVersion(present) == version;
  const isUnique = !isTie && !(has(FLAG_LOCATION) && field(FLAG_LOCATION) == LOCATION_NONE);
  const flags = tombstone | ITEM_MERGED | (isUnique ? ITEM_LOCATED : 0);
  if (isTie && tombstone == 0 && isLargeEnoughForTier(present)) setTiedVersion(version);
  const result = write(
    hash, keyAt, keyLength, valueAt, valueLength, kind(), flags, version, expiryMs(),
    has(FLAG_RANK) ? i32(field(FLAG_RANK) & 0xff) : -1, fieldOrZero(FLAG_BASE),
    u32(fieldOrZero(FLAG_DIGEST)),
  );
  setTiedVersion(0);
  if (result == WRITTEN && has(FLAG_LOCATION) && itemFlags(written) & ITEM_LOCATED) {
    setLocation(written, field(FLAG_LOCATION));
  }
  return result;
}

function isLargeEnoughForTier(item: u32): bool {
  return tierMinBytes != 0 && (isStub(item) || lengthOf(item) >= tierMinBytes);
}

/** Whether the record and a stub tie on everything but the value's bytes. */
function isTieWithStub(version: u64, tombstone: u32, item: u32): bool {
  if (tombstone != 0 || has(FLAG_NO_VALUE) || !isStub(item)) return false;
  if (itemVersion(item) != version || isExpiredForPeers(item)) return false;
  const expiry = expiryFrom(version, lifetimeFor(version, expiryMs()));
  return expiry == itemExpiryMs(item) && kind() == itemKind(item)
    && valueLength == stubLength(item);
}

function respondSuperseded(): u32 {
  return finishWith(COUNTER_MERGE_MISS, STATUS_EXISTS);
}

function isRecordAlive(): bool {
  const expiry = expiryMs();
  return expiry == 0 || expiry > nowMs || isBeyondHorizon(databaseOf(keyAt, keyLength), expiry);
}

/** Whether the request's record wins over `item`. */
function isNewer(version: u64, tombstone: u32, item: u32): bool {
  const storedVersion = itemVersion(item);
  if (version != storedVersion) return version > storedVersion;
  // Recovery cannot compare stubs. A version can return with another value after its eviction, and
  // the node then had the one that it logged later.
  if (has(FLAG_NO_VALUE)) return isStub(item) && field(FLAG_LOCATION) > itemLocation(item);
  // Peers hold a lease as an ordinary tombstone, and repair may send that copy back.
  if (isLease(item)) return false;
  // A peer whose clock is behind may still send a value that has expired here. One that is alive
  // was touched on two nodes at once, or expired here by a clock that has since been set back.
  if (isExpiredForPeers(item)) return tombstone != 0 || isRecordAlive();
  const storedTombstone = itemFlags(item) & ITEM_TOMBSTONE;
  if (tombstone != storedTombstone) return tombstone != 0;
  const expiry = expiryFrom(version, lifetimeFor(version, expiryMs()));
  const storedExpiry = itemExpiryMs(item);
  // An expiry of 0 (never) wraps around to the maximum.
  if (expiry != storedExpiry) return expiry - 1 > storedExpiry - 1;
  if (kind() != itemKind(item)) return kind() > itemKind(item);
  const length = isStub(item) ? stubLength(item) : lengthOf(item);
  if (valueLength != length) return valueLength > length;
  const order = compareValue(valueAt, item, length);
  if (order == 0 || isTree(item) || !isLargeCollection(kind(), length)) return order > 0;
  // Another replica may hold either value as a tree, and must choose the same one.
  copyValue(scratchAt(), item, length);
  return digestOf(kind(), valueAt, length) > digestOf(kind(), scratchAt(), length);
}
