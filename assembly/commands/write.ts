/**
 * The write path shared by all commands: build the item, prepare its feed record, install it over
 * the existing entry or in a free one, then publish the record.
 */
import { databaseOf } from "../base/database";
import { itemsMax, valueBytesMax } from "../base/layout";
import {
  FIRST_QUOTA_STATUS, STATUS_NO_SPACE, STATUS_OK, STATUS_TOO_LARGE, TYPE_STREAM,
} from "../base/wire";
import { CURSOR_TOMBSTONE, chargeCursor, survivorReserve } from "../memory/allocator";
import {
  ITEM_LOCATED, ITEM_MERGED, ITEM_TOMBSTONE, itemBaseVersion, itemExpiryMs, itemFlags, itemKeyAt,
  itemKeyLength, itemKind,
} from "../memory/item";
import { isAlive, isCleared, isTombstone, valueLength } from "../memory/itemStatus";
import { isCollection } from "../memory/packed";
import {
  buildCopy, buildItem, discardPending, fitsArena, needSegments, releasePendingPages,
} from "../memory/pendingItem";
import {
  ITEM_CHARGE, countRefusal, exceedsQuota, isDurableItem, isPersistent, mayExceedQuota,
  newValueCharge, storedValueCharge, usesQuota, valueCharge,
} from "../memory/quota";
import { countDelete } from "../memory/recentDeletes";
import { digestOfItem } from "../memory/renewal";
import { inheritLocation, isStub, itemLocation, setLocation } from "../memory/stub";
import { isTree } from "../memory/treeNode";
import { readFloor, versionAfter, versionOfInsert, versionOfTouch } from "../memory/version";
import { isApplyingBatch } from "../table/consistentCut";
import { indexDeadline } from "../table/dueFields";
import { replaceEntry } from "../table/entry";
import { indexExpiry } from "../table/events";
import {
  dropRecord, fitsFeed, isRenewable, prepareEdit, prepareItem, prepareRenewal, publishRecord,
} from "../table/feed";
import {
  entryItem, findAtHint, findForWrite, foundAt, foundEntry, wasAbsent,
} from "../table/table";
import { signalStreamWaiters, signalWaiters } from "../table/waiters";
import {
  initialPolicyState, onWritten, policyStateAfter, poolAfter, poolAfterEdit,
  poolAfterTombstone, poolForNew, tombstoneState,
} from "../policy/policy";
import { poolOfRank, stateOfRank } from "../policy/usage";
import {
  buildHead, cursorOfHead, discardHead, openTree, swapHead, treeCount, treeLength, treeNodeBytes,
} from "../collection/tree";
import { abortUpdate, addedBytes, beginUpdate, openedSegments } from "../collection/treeUpdate";
import { enforceItemLimit } from "../eviction/itemLimit";
import { beginQuotaSweep, isQuotaSweepPaused, sweepForQuota } from "../eviction/sweep";
import { insertItem, wasChainFull } from "./insert";
import { scratchAt } from "./response";

export const WRITTEN: u32 = 0;
/** Another thread changed the key concurrently: retry. */
export const CONFLICT: u32 = 1;
/** No memory or no space in the feed; nothing was changed. */
export const NO_MEMORY: u32 = 2;
/** The quota of the key's database refuses the write. */
export const OVER_QUOTA: u32 = 3;
/** The status for the latest OVER_QUOTA. */
export let quotaStatus: u32 = 0;

/** The entry of the current key, as found by `lookUp`. */
export let entryAt: u32 = 0;
export let entryWord: u64 = 0;
/** The key's item, alive or not; 0 if there is no entry. */
export let present: u32 = 0;
/** The key's item if it is visible to reads, else 0. */
export let current: u32 = 0;
/** The item the last `write` or `rewrite` published. */
export let written: u32 = 0;
/** The pool chosen for a new key. Cached across retries, since a ghost lookup is destructive. */
let chosenPool: i32 = -1;
export let isQuotaChecked: bool = false;
let isTouching: bool = false;
let isSlackGranted: bool = false;

@inline
export function beginWrite(): void {
  chosenPool = -1;
}

/** Looks the key up for a write. */
export function lookUp(hash: u64, keyAt: u32, keyLength: u32): void {
  present = 0;
  current = 0;
  if (!findAtHint(keyAt, keyLength) && !findForWrite(hash, keyAt, keyLength)) return;
  entryAt = foundAt;
  entryWord = foundEntry;
  present = entryItem(entryWord);
  readFloor(present, hash);
  if (isAlive(present)) current = present;
}

/**
 * Like `lookUp`, for a blind write: skips the lookup if prefetching found the key absent. If the
 * key was added since, the insert loses the conflict. With an item limit the lookup always runs,
 * because an insert evicts another item.
 */
@inline
export function lookUpForBlindWrite(hash: u64, keyAt: u32, keyLength: u32): void {
  if (itemsMax != 0 || !wasAbsent()) {
    lookUp(hash, keyAt, keyLength);
    return;
  }
  present = 0;
  current = 0;
}

/**
 * After `lookUp`: lets a value that has expired, and is still in the table, count as current. A
 * tree does not, because compaction may have dropped its records.
 */
export function reviveExpired(): void {
  if (present == 0 || isTombstone(present) || isCleared(present) || isTree(present)) return;
  current = present;
}

/** After `lookUp`: lets the value count as absent, like one that has expired. */
export function hideCurrent(): void {
  current = 0;
}

/** Returns STATUS_OK if such an item can ever fit the arena and its feed. */
export function checkFits(keyLength: u32, length: u32, lengthMax: u32 = valueBytesMax): u32 {
  if (length > lengthMax) return STATUS_TOO_LARGE;
  const fit = fitsArena(keyLength, length);
  return fit == STATUS_OK && !fitsFeed(keyLength, length) ? STATUS_NO_SPACE : fit;
}

/** The version for the next write of the current key. */
@inline
export function nextVersion(hash: u64): u64 {
  if (isTouching && current != 0) return versionOfTouch(current, false);
  return present != 0 ? versionAfter(present) : versionOfInsert(hash);
}

/**
 * Gives the following writes the version of a touch, so that they lose to concurrent ones. Even a
 * durable database has those, from other regions.
 */
export function setTouching(touches: bool): void {
  isTouching = touches;
}

@inline
function poolFor(hash: u64, policyState: u32): u32 {
  if (present != 0 && isTombstone(present)) return poolAfterTombstone(hash, present);
  if (present != 0 && !isStub(present)) return poolAfter(present, policyState);
  if (chosenPool < 0) chosenPool = i32(poolForNew(hash));
  return u32(chosenPool);
}

/**
 * Returns WRITTEN if the quota has room for a change by `bytes`, of which `persistentBytes` have no
 * TTL. Expired and cleared items use the quota until they are swept, so it sweeps before refusing.
 */
export function checkQuota(
  database: u32, bytes: i64, persistentBytes: i64, hasSlack: bool, credit: i64 = 0,
): u32 {
  if (!exceedsQuota(database, bytes, persistentBytes, hasSlack, credit)) return WRITTEN;
  if (!beginQuotaSweep(database)) {
    countRefusal(database);
    quotaStatus = FIRST_QUOTA_STATUS + database;
    return OVER_QUOTA;
  }
  while (sweepForQuota()) {
    // The sweep may have removed the key's own item.
    if (!exceedsQuota(database, bytes, persistentBytes, hasSlack, credit)) return CONFLICT;
  }
  return isQuotaSweepPaused ? NO_MEMORY : CONFLICT;
}

/** Exempts the following writes from quotas, because they have been checked together. */
export function setQuotaChecked(isChecked: bool): void {
  isQuotaChecked = isChecked;
}

/** Gives the following writes the slack of their quota. */
@inline
export function grantSlack(isGranted: bool): void {
  isSlackGranted = isGranted;
}

/** `checkQuota` for replacing `present`. A merge has slack: replicas are not equally full. */
function checkWrite(keyAt: u32, keyLength: u32, charge: i64, expiryMs: u64, isMerge: bool): u32 {
  if (isQuotaChecked || isApplyingBatch) return WRITTEN;
  const overhead = keyLength + ITEM_CHARGE;
  const added = charge + overhead;
  let removed = present != 0 && usesQuota(present) ? storedValueCharge(present) + overhead : 0;
  // Replacing an expired or cleared item is growth, which a database above its quota may not have.
  if (current == 0) removed = min<i64>(removed, added - 1);
  const persistent = (expiryMs == 0 ? added : 0) - (removed && isPersistent(present) ? removed : 0);
  const database = databaseOf(keyAt, keyLength);
  return checkQuota(database, added - removed, persistent, isMerge || isSlackGranted);
}

/**
 * Publishes a value for the key passed to `lookUp`. A `rank` (`usage.ts`) of -1 is none. Only
 * recovery passes the `base` and `digest` of a renewed item.
 */
export function write(
  hash: u64, keyAt: u32, keyLength: u32, valueAt: u32, length: u32, kind: u32, flags: u32,
  version: u64, expiryMs: u64, rank: i32 = -1, base: u64 = 0, digest: u32 = 0,
): u32 {
  const charge = newValueCharge(kind, valueAt, length);
  const isValue = (flags & ITEM_TOMBSTONE) == 0;
  if (isValue && mayExceedQuota(keyAt, keyLength, charge)) {
    const room = checkWrite(keyAt, keyLength, charge, expiryMs, (flags & ITEM_MERGED) != 0);
    if (room != WRITTEN) return room;
  }
  const pending = present == 0;
  const isHit = current != 0 && !isStub(current);
  const policyState = !isValue ? tombstoneState(hash, present) : rank >= 0 ? stateOfRank(rank)
    : isHit ? policyStateAfter(current) : initialPolicyState();
  if (itemsMax != 0 && isValue && (pending || isTombstone(present))) enforceItemLimit();
  const cursor = !isValue ? CURSOR_TOMBSTONE
    : rank >= 0 ? poolOfRank(rank) : poolFor(hash, policyState);
  const item = buildItem(
    cursor, version, expiryMs, flags, pending, keyAt, keyLength, valueAt, length, kind, policyState,
    base, digest,
  );
  if (item == 0) return NO_MEMORY;
  const outcome = publish(hash, item, pending ? 0 : entryAt, entryWord);
  if (outcome != WRITTEN) return outcome;
  if (!isValue && isDurableItem(item)) countDelete(item);
  finishWrite(hash, item, kind);
  return WRITTEN;
}

/** Follows the publication of a new value for the key passed to `lookUp`. */
@inline
export function finishWrite(hash: u64, item: u32, kind: u32): void {
  written = item;
  indexExpiry(hash, item);
  onWritten(hash, current == 0);
  if (kind == TYPE_STREAM || wasStream()) signalStreamWaiters(hash);
  if (kind == TYPE_STREAM || !isCollection(kind)) return;
  indexDeadline(hash, item);
  if (!hadType(kind)) signalWaiters(hash, kind);
}

@inline
export function wasStream(): bool {
  return current != 0 && itemKind(current) == TYPE_STREAM;
}

/** Whether all threads have found the key with this type. Their clocks may differ on an expiry. */
@inline
function hadType(kind: u32): bool {
  return current != 0 && itemKind(current) == kind && itemExpiryMs(current) == 0;
}

/** Publishes a pending item and its record: replaces `entry` at `at`, or inserts if `at` is 0. */
@inline
export function publish(hash: u64, item: u32, at: u32, entry: u64): u32 {
  return prepare(item) ? install(hash, item, at, entry) : NO_MEMORY;
}

/** Like `publish`, for an item whose record has been prepared. */
@inline
export function install(hash: u64, item: u32, at: u32, entry: u64): u32 {
  if (at == 0) {
    if (!insertItem(hash, item)) {
      releasePendingPages(item);
      dropRecord();
      return wasChainFull ? NO_MEMORY : CONFLICT;
    }
  } else if (!replaceEntry(at, entry, hash, item, false)) {
    abortWrite(item);
    return CONFLICT;
  }
  publishRecord();
  return WRITTEN;
}

/** Prepares the pending item's feed record. Discards the item if the feed is full. */
@inline
export function prepare(item: u32): bool {
  if (prepareItem(item)) return true;
  discardPending(item, true);
  return false;
}

/** Discards an unpublished item and its feed record. */
export function abortWrite(item: u32): void {
  discardPending(item, true);
  dropRecord();
}

/**
 * Republishes the current value, which must be in memory, with a new expiry. `merged` is
 * ITEM_MERGED for a peer's renewal.
 */
export function rewrite(hash: u64, version: u64, expiryMs: u64, merged: u32 = 0): u32 {
  assert(current != 0);
  if (isTree(current)) {
    beginUpdate(hash, survivorReserve());
    openTree(current);
    const flags = (itemFlags(current) & ITEM_MERGED) | merged;
    return writeTree(hash, flags, version, expiryMs, 0, 0, merged != 0);
  }
  const keyAt = itemKeyAt(current);
  const keyLength = itemKeyLength(current);
  const charge = storedValueCharge(current);
  if (mayExceedQuota(keyAt, keyLength, charge)) {
    const room = checkWrite(keyAt, keyLength, charge, expiryMs, merged != 0);
    if (room != WRITTEN) return room;
  }
  const policyState = policyStateAfter(current);
  const base = isRenewable(current) ? itemBaseVersion(current) : 0;
  const digest = base == 0 ? 0 : digestOfItem(current, scratchAt());
  const item = buildCopy(
    current, poolFor(hash, policyState), version, expiryMs, merged, policyState, base, digest,
  );
  if (item == 0) return NO_MEMORY;
  if (base != 0 && itemFlags(item) & ITEM_LOCATED) setLocation(item, itemLocation(current));
  if (!(base == 0 ? prepareItem(item) : prepareRenewal(item))) {
    discardPending(item, false);
    return NO_MEMORY;
  }
  if (!replaceEntry(entryAt, entryWord, hash, item, true)) {
    discardPending(item, false);
    dropRecord();
    return CONFLICT;
  }
  publishRecord();
  if (base != 0) inheritLocation(item, current);
  written = item;
  indexExpiry(hash, item);
  onWritten(hash, false);
  return WRITTEN;
}

/**
 * Publishes the open tree in place of `current`, its last head, with a record of the operations
 * that have changed it. Ends the update in any case.
 */
export function writeTree(
  hash: u64, flags: u32, version: u64, expiryMs: u64, operationsAt: u32, operationBytes: u32,
  isMerge: bool,
): u32 {
  let result = checkTreeQuota(expiryMs, isMerge);
  if (result == WRITTEN) {
    const policyState = policyStateAfter(current);
    const head = buildHead(
      current, poolAfterEdit(policyState), version, expiryMs, flags, policyState,
    );
    result = publishHead(hash, head, operationsAt, operationBytes);
  }
  if (result != WRITTEN) abortUpdate();
  return result;
}

function checkTreeQuota(expiryMs: u64, isMerge: bool): u32 {
  const keyAt = itemKeyAt(current);
  const keyLength = itemKeyLength(current);
  // An edit that adds nothing may still split a node, and must not be refused for that.
  const isLonger = treeLength > valueLength(current);
  const bytes = treeNodeBytes() - (isLonger ? 0 : u32(max<i32>(addedBytes, 0)));
  const charge = valueCharge(itemKind(current), treeLength, treeCount, bytes);
  const growth = max<i64>(charge - storedValueCharge(current), 0);
  if (!mayExceedQuota(keyAt, keyLength, growth)) return WRITTEN;
  return checkWrite(keyAt, keyLength, charge, expiryMs, isMerge);
}

function publishHead(hash: u64, head: u32, operationsAt: u32, operationBytes: u32): u32 {
  if (head == 0) {
    needSegments(openedSegments + 1);
    return NO_MEMORY;
  }
  if (!prepareEdit(current, head, operationsAt, operationBytes)) {
    discardHead(head);
    return NO_MEMORY;
  }
  if (!swapHead(entryAt, entryWord, hash, head)) {
    dropRecord();
    return CONFLICT;
  }
  publishRecord();
  // Charging the whole tree would seal a segment every few edits.
  chargeCursor(cursorOfHead, u32(max<i32>(addedBytes, 0)));
  written = head;
  indexExpiry(hash, head);
  indexDeadline(hash, head);
  onWritten(hash, false);
  if (wasStream()) signalStreamWaiters(hash);
  return WRITTEN;
}
