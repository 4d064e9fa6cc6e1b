/**
 * Ends a transaction. Its commands have run without any lock, so their reads are checked first
 * (Kung and Robinson, "On optimistic methods for concurrency control", 1981).
 *
 *   one key        write it if its version is unchanged
 *   several reads  look them up again: the double collect of Afek et al., "Atomic snapshots", 1993
 *   several keys   lock them (`keyLocks.ts`) ─▶ check the versions and the room ─▶ write ─▶ unlock
 *
 * These are the steps in one arena, which `arenaCommit.ts` takes in all of them.
 */
import {
  COUNTER_DELETE_MISS, COUNTER_DELETE_OK, COUNTER_SET_OK, COUNTER_TOUCH_OK, count,
} from "../base/counters";
import {
  L_DECIDED, RECORD_HEADER_BYTES, lane, laneAt, leafBytesMax, packedBytesMax, storedBytesMax,
  segmentShift, tierMinBytes,
} from "../base/layout";
import { readOnlyStatus } from "../base/readOnly";
import { PART_HEADER_BYTES, STATUS_NO_SPACE, STATUS_OK, TYPE_STREAM } from "../base/wire";
import { survivorReserve } from "../memory/allocator";
import { pin, safeEpoch } from "../memory/epoch";
import { closeGate, haveLanesLeft, openGate } from "../memory/exclusiveSection";
import { ITEM_LOCATED, itemHasKey, itemInlineAt, itemKind, itemVersion } from "../memory/item";
import { copyValue, statedCount, valueLength } from "../memory/itemStatus";
import { sampleWrite } from "../memory/keySample";
import { blockedEpoch, clearBlockedEpoch } from "../memory/pendingItem";
import {
  ITEM_CHARGE, canQuotaRefuse, followQuotas, isDurable, isPersistent, valueCharge,
} from "../memory/quota";
import { hasRemovedTrees } from "../memory/removedTrees";
import { freeHint, growFreeReserve, hasFreeSegments } from "../memory/segment";
import { isInStagingArea, releaseTemporary } from "../memory/stagingArea";
import { isStub } from "../memory/stub";
import { isOversized, isTree } from "../memory/treeNode";
import { readClearVersion, versionOfTouch } from "../memory/version";
import { markCommit, unmarkCommit } from "../table/consistentCut";
import { EDIT_HEADER_BYTES, checkCommitFits, recordedLength } from "../table/feed";
import {
  awaitUnlocked, awaitWriters, beginKeyWrite, beginLocking, endKeyWrite, endLocking, isLocking,
  lockOf, tryLock, unlock,
} from "../table/keyLocks";
import { openCollection, packedLength } from "../collection/collection";
import {
  operationCount, operationsAt, operationsEnd, readOperations,
} from "../collection/operations";
import { cleanOnDemand } from "../eviction/cleaner";
import { isQuotaSweepPaused } from "../eviction/sweep";
import { change, edited, mayChangeTree } from "../commands/change";
import { REFUSED, statusOfResult } from "../commands/collectionAccess";
import { removalVersion, removeKey } from "../commands/delete";
import { draft } from "../commands/draft";
import { abortInserts } from "../commands/insert";
import {
  CONFLICT, NO_MEMORY, WRITTEN, beginWrite, checkFits, checkQuota, current, grantSlack, nextVersion,
  present, rewrite, setQuotaChecked, setTouching, write, written,
} from "../commands/write";
import { database, hasMode, liftBudget, setWord } from "./context";
import { sizeOf } from "./dictionary";
import { draftStagedTree, storeDraft } from "./drafts";
import {
  HAS_KEYS, HAS_REMOVALS, HAS_SEVERAL_KEYS, HAS_WRITES, OUTCOME_CLEANED, OUTCOME_CONFLICT,
  OUTCOME_DONE, OUTCOME_STATUS, OUTCOME_WAIT,
} from "./outcome";
import {
  Entry, GATE_SPINS, IS_READ, IS_STORED, IS_TOUCH, IS_WHOLE, IS_WRITTEN, KEY_LOCKED, USES_SLACK,
  adoptTransaction, currentWitness, entries, findOwnDraft, firstEntry, isCurrent, isEntry, isPinned,
  newStagedItem, nextEntry, openStored, readEntry, resume, setItem, tryResume,
} from "./transaction";
import { MODE_EXCLUSIVE, W_STATUS } from "./workspace";

/** So many operations make an edit record in any case. */
const FEW_OPERATIONS: u32 = 256;
/** More of them write the whole value, if that is at most so many times their size. */
const WHOLE_VALUE_RATIO: u32 = 4;
/** After so many attempts to take all locks, the transaction is repeated later. */
const LOCK_ATTEMPTS: u32 = 16;
/** The cleanings for one write, before the commit pauses. One that fails counts as many. */
const CLEANINGS_MAX: i32 = 100_000;
const FAILED_CLEANING: i32 = 100;
/** Outcomes of `commit` after its first write: it needs memory, or cannot go on. */
export const COMMIT_PAUSED: u32 = 0x100;
export const COMMIT_FAILED: u32 = 0x101;
/** An outcome of `prepareCommit`: other lanes could keep this commit from being completed. */
export const NEEDS_SECTION: u32 = 0x102;
/** The record that commits a draft, without its key. */
const LAST_PART_BYTES: u32 = RECORD_HEADER_BYTES + 7 + PART_HEADER_BYTES;

/** The epoch that last kept this lane from getting memory. */
let lastBlockedEpoch: u64 = 0;
/** The item that the last `store…` has published, or 0. */
let stored: u32 = 0;
let cleaningsLeft: i32 = 0;
/** Whether `enterSection` has been called since the last `release`. */
let hasEntered: bool = false;
/** Counts the writes. */
export let stores: u32 = 0;

function assertLookedUp(keyAt: u32, keyLength: u32): void {
  assert(isPinned && (present == 0 || itemHasKey(present, keyAt, keyLength)));
}

/** A commit that ends between the lookup and this makes the write's compare-and-swap fail. */
@inline
function mayStore(hash: u64): bool {
  return isLocking || beginKeyWrite(lockOf(hash));
}

/**
 * These four follow a `lookUp` of the key, and return a result like `change`, or KEY_LOCKED. After
 * a write outside a commit, `endKeyWrite` must follow the publication of its events.
 */
export function storeValue(
  hash: u64, keyAt: u32, keyLength: u32, kind: u32, at: u32, length: u32, expiryMs: u64,
): u32 {
  if (!ASC_NO_ASSERT) assertLookedUp(keyAt, keyLength);
  const fit = checkFits(keyLength, length, storedBytesMax);
  if (fit != STATUS_OK) return REFUSED | fit;
  if (!mayStore(hash)) return KEY_LOCKED;
  const version = nextVersion(hash);
  if (!ASC_NO_ASSERT) assert(present == 0 || version > itemVersion(present));
  const result = write(hash, keyAt, keyLength, at, length, kind, ITEM_LOCATED, version, expiryMs);
  return counted(result, COUNTER_SET_OK, hash, keyAt, keyLength, written);
}

export function storeExpiry(hash: u64, keyAt: u32, keyLength: u32, expiryMs: u64): u32 {
  if (!ASC_NO_ASSERT) assertLookedUp(keyAt, keyLength);
  if (!mayStore(hash)) return KEY_LOCKED;
  const result = rewrite(hash, versionOfTouch(current, isDurable(database())), expiryMs);
  return counted(result, COUNTER_TOUCH_OK, hash, keyAt, keyLength, written);
}

export function storeEdit(hash: u64, keyAt: u32, keyLength: u32, type: u32, expiryMs: u64): u32 {
  if (!ASC_NO_ASSERT) assertLookedUp(keyAt, keyLength);
  if (!mayStore(hash)) return KEY_LOCKED;
  const result = change(hash, keyAt, keyLength, type, expiryMs, 0);
  return counted(result, COUNTER_SET_OK, hash, keyAt, keyLength, edited);
}

export function storeRemoval(hash: u64, keyAt: u32, keyLength: u32): u32 {
  if (!ASC_NO_ASSERT) assertLookedUp(keyAt, keyLength);
  if (!mayStore(hash)) return KEY_LOCKED;
  const counter = current == 0 ? COUNTER_DELETE_MISS : COUNTER_DELETE_OK;
  return counted(removeKey(hash, keyAt, keyLength), counter, hash, keyAt, keyLength, 0);
}

function counted(result: u32, counter: u32, hash: u64, keyAt: u32, keyLength: u32, item: u32): u32 {
  if (result != WRITTEN) {
    endKeyWrite();
    return result;
  }
  liftBudget();
  stored = item;
  stores++;
  count(counter);
  sampleWrite(hash, keyAt, keyLength, item);
  return WRITTEN;
}

/** Whether to edit the open tree. Operations on most of it take less memory as a whole value. */
export function isWorthEditing(type: u32, keyLength: u32): bool {
  if (!mayChangeTree(type, keyLength)) return false;
  const bytes = operationsEnd - operationsAt;
  return operationCount <= FEW_OPERATIONS || packedLength() / WHOLE_VALUE_RATIO > bytes
    || checkFits(keyLength, packedLength() + bytes) != STATUS_OK;
}

function noteBlocked(epoch: u64): void {
  if (epoch != lastBlockedEpoch) growFreeReserve();
  lastBlockedEpoch = epoch;
}

/** Cleans after a write that found no memory. Returns false if it has to wait instead. */
export function makeRoom(): bool {
  pin();
  const isBlocked = blockedEpoch != 0 && safeEpoch() == blockedEpoch && !hasRemovedTrees();
  if (isBlocked) noteBlocked(blockedEpoch);
  const isCleaned = !isBlocked && !isQuotaSweepPaused && cleanOnDemand();
  clearBlockedEpoch();
  return isCleaned;
}

@inline
function isEdit(entry: Entry): bool {
  return (entry.state & IS_WHOLE) == 0 && entry.operationCount != 0;
}

function readEdits(entry: Entry): void {
  const at = entry.operationsAt;
  readOperations(itemKind(entry.item), at, at + entry.operationBytes);
}

/**
 * The last step that may be interrupted: packs the staged trees that are to be written whole.
 * An oversized one becomes a draft. Returns the `HAS_…` bits.
 */
export function seal(): u32 {
  let bits: u32 = entries == 0 ? 0 : sizeOf(entries) > 1 ? HAS_KEYS | HAS_SEVERAL_KEYS : HAS_KEYS;
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    if ((entry.state & IS_WRITTEN) == 0) continue;
    bits |= entry.item == 0 ? HAS_WRITES | HAS_REMOVALS : HAS_WRITES;
    const hasNewValue = (entry.state & IS_WHOLE) != 0 && entry.item != 0;
    if (hasNewValue && isOversized(entry.item)) draftStagedTree(entry);
    // A draft and the later changes of its key are two writes.
    if (entry.hasDraft) bits |= HAS_SEVERAL_KEYS;
    // Only `prepareCommit` grants the slack.
    if (entry.state & USES_SLACK) bits |= HAS_SEVERAL_KEYS;
    if (isEdit(entry)) {
      readEdits(entry);
      openCollection(entry.item, 0);
      if (isOversized(entry.item)) continue;
      if (isWorthEditing(itemKind(entry.item), entry.keyLength)) continue;
      resume();
      readEntry(entry);
    } else if ((entry.state & IS_WHOLE) == 0 || entry.item == 0 || !isTree(entry.item)) continue;
    releaseTemporary();
    const packed = newStagedItem(itemKind(entry.item), valueLength(entry.item));
    copyValue(itemInlineAt(packed), entry.item, valueLength(entry.item));
    setItem(entry, packed, IS_WHOLE);
  }
  return bits;
}

/** For a transaction without writes: whether there was an instant at which all it read held. */
export function validate(): u32 {
  if (!tryResume()) return OUTCOME_WAIT;
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    if ((entry.state & IS_READ) == 0) continue;
    // A commit that has written another of the keys has now written this one too.
    if (!awaitUnlocked(lockOf(entry.hash))) return OUTCOME_WAIT;
    if (!isCurrent(entry) || currentWitness(entry.hash) != entry.witness) return OUTCOME_CONFLICT;
  }
  return OUTCOME_DONE;
}

function endWith(status: u32): u32 {
  setWord(W_STATUS, status);
  return OUTCOME_STATUS;
}

/** A write that refers to the stored value cannot be made once that has moved to disk. */
function canWrite(entry: Entry): bool {
  if (!isCurrent(entry)) return false;
  if (entry.hasDraft) return findOwnDraft(entry);
  return (entry.state & (IS_WRITTEN | IS_WHOLE)) != IS_WRITTEN || !isStub(current);
}

function chargeOf(item: u32, keyLength: u32): i64 {
  if (item == 0 || isStub(item)) return 0;
  const charge = valueCharge(itemKind(item), valueLength(item), statedCount(item), 0);
  return charge + keyLength + ITEM_CHARGE;
}

/** Waits for a lock only while it holds none in this arena, so no lanes wait in a cycle. */
function lockEntries(): bool {
  beginLocking(entries);
  for (let attempts: u32 = 0; attempts < LOCK_ATTEMPTS; attempts++) {
    let entry = firstEntry();
    while (isEntry(entry) && tryLock(lockOf(entry.hash))) entry = nextEntry(entry);
    if (!isEntry(entry)) return awaitWriters();
    unlockEntries();
    if (!awaitUnlocked(lockOf(entry.hash))) break;
  }
  return false;
}

function unlockEntries(): void {
  for (let it = firstEntry(); isEntry(it); it = nextEntry(it)) unlock(lockOf(it.hash));
}

/** Lets other lanes use the transaction's keys again. */
export function release(): void {
  endKeyWrite();
  if (isLocking) {
    unlockEntries();
    endLocking();
  }
  if (hasEntered) openGate(lane);
  hasEntered = false;
}

/**
 * Enters the exclusive section until `release`. The lane must be unpinned in all arenas. After some
 * conflicts the host enters it before the transaction, and waits for it in a fair way.
 */
export function enterSection(): u32 {
  hasEntered = true;
  for (let spins: u32 = 0; spins < GATE_SPINS; spins++) {
    if (closeGate() && haveLanesLeft()) return OUTCOME_DONE;
  }
  return OUTCOME_CONFLICT;
}

function abortInsertsOf(entry: Entry): void {
  abortInserts(entry.hash, entry.keyAt, entry.keyLength);
}

/** Cleaners ignore the locks, and may take a draft, or move a value that is needed to the disk. */
@inline
function needsSection(entry: Entry): bool {
  return entry.hasDraft
    || (tierMinBytes != 0 && (entry.state & IS_WHOLE) == 0 && !isDurable(database()));
}

/** A commit that has begun cannot give up, so it should not have to wait for other lanes. */
function checkMemory(bytes: u64): u32 {
  const needed = survivorReserve() + u32(bytes >> segmentShift) + 1;
  if (hasFreeSegments(needed)) return OUTCOME_DONE;
  if (freeHint() < needed) return NEEDS_SECTION;
  // The rest are retired. This lane may be the only one that still pins them.
  pin();
  if (hasFreeSegments(needed)) return OUTCOME_DONE;
  noteBlocked(safeEpoch());
  return OUTCOME_WAIT;
}

/**
 * Locks the keys until `release`. Then checks the versions, and that the arena, its feed and the
 * quota can take all writes. Commands that Redis allows when it is full get the slack of the quota.
 */
export function prepareCommit(hasSlack: bool): u32 {
  if (!tryResume() || !lockEntries()) return OUTCOME_WAIT;
  // Another lane may have cleared since this one was pinned.
  readClearVersion();
  cleaningsLeft = CLEANINGS_MAX;
  const isExclusive = hasEntered || hasMode(MODE_EXCLUSIVE);
  let newBytes: u64 = 0;
  let recordBytes: u64 = 0;
  let largestRecord: u32 = 0;
  let bytes: i64 = 0;
  let persistentBytes: i64 = 0;
  const hasQuota = canQuotaRefuse(database());
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    const isChecked = hasQuota || (entry.state & IS_READ) != 0 || entry.hasDraft;
    if (isChecked && !canWrite(entry)) return OUTCOME_CONFLICT;
    if ((entry.state & IS_WRITTEN) == 0) continue;
    if (!isExclusive && needsSection(entry)) return NEEDS_SECTION;
    // The write could otherwise help a dead thread's insert, after the key was read as absent.
    if ((entry.state & IS_READ) != 0 && present == 0) abortInsertsOf(entry);
    const base = entry.hasDraft ? draft : current;
    const item = (entry.state & IS_WHOLE) != 0 || isEdit(entry) ? entry.item : base;
    const length: u32 = item == 0 ? 0 : valueLength(item);
    if (readOnlyStatus != STATUS_OK) return endWith(readOnlyStatus);
    const fit = item != 0 && isOversized(item) ? STATUS_OK
      : checkFits(entry.keyLength, length, storedBytesMax);
    if (fit != STATUS_OK) return endWith(fit);
    // A tree that has become small is recorded whole.
    const hasEditRecord = (entry.state & IS_WHOLE) == 0 && isTree(item) && length > packedBytesMax;
    const record = RECORD_HEADER_BYTES + 7 + entry.keyLength + EDIT_HEADER_BYTES
      + recordedLength(hasEditRecord ? entry.operationBytes : length);
    recordBytes += record;
    newBytes += RECORD_HEADER_BYTES + entry.keyLength + (hasEditRecord ? leafBytesMax : length);
    if (entry.hasDraft) recordBytes += LAST_PART_BYTES + entry.keyLength;
    largestRecord = max<u32>(largestRecord, record);
    if (!hasQuota) continue;
    const added = chargeOf(item, entry.keyLength);
    const removed = chargeOf(current, entry.keyLength);
    bytes += added - removed - (entry.hasDraft ? chargeOf(draft, entry.keyLength) : 0);
    if (entry.expiryMs == 0) persistentBytes += added;
    if (removed != 0 && isPersistent(current)) persistentBytes -= removed;
    // No quota has refused the key while it had a TTL, so PERSIST is the write that adds it.
    else if (entry.expiryMs == 0 && (entry.state & IS_WHOLE) == 0 && !entry.hasDraft) {
      hasSlack = false;
    }
  }
  const feedStatus = checkCommitFits(recordBytes, largestRecord);
  if (feedStatus == STATUS_NO_SPACE) return endWith(feedStatus);
  if (feedStatus != STATUS_OK) return OUTCOME_WAIT;
  const room = isExclusive || newBytes == 0 ? OUTCOME_DONE : checkMemory(newBytes);
  if (room != OUTCOME_DONE) return room;
  let result = CONFLICT;
  while (result == CONFLICT) result = checkQuota(database(), bytes, persistentBytes, hasSlack);
  if (result == WRITTEN) return OUTCOME_DONE;
  return result == NO_MEMORY ? OUTCOME_WAIT : endWith(statusOfResult(result));
}

/** Writes an entry whose key has just been looked up, or only its draft if it has one. */
function storeEntry(entry: Entry): u32 {
  if (!ASC_NO_ASSERT) assert(entry.state & IS_WRITTEN);
  const hash = entry.hash;
  const keyAt = entry.keyAt;
  const keyLength = entry.keyLength;
  const item = entry.item;
  const isWhole = (entry.state & IS_WHOLE) != 0;
  let result = WRITTEN;
  if (entry.hasDraft) {
    result = storeDraft(entry);
    return counted(result, COUNTER_SET_OK, hash, keyAt, keyLength, written);
  }
  setTouching((entry.state & IS_TOUCH) != 0);
  // If an earlier write has evicted the value, the log and the replicas must not keep it unchanged.
  if (isWhole ? item == 0 : current == 0 || isStub(current)) {
    result = storeRemoval(hash, keyAt, keyLength);
  } else if (isWhole) {
    // `seal` has packed the value.
    if (!ASC_NO_ASSERT) assert(isInStagingArea(item) && !isTree(item));
    result = storeValue(
      hash, keyAt, keyLength, itemKind(item), itemInlineAt(item), valueLength(item), entry.expiryMs,
    );
  } else if (!isEdit(entry)) {
    result = storeExpiry(hash, keyAt, keyLength, entry.expiryMs);
  } else if ((result = openStored(hash, keyAt, keyLength)) == WRITTEN) {
    readEdits(entry);
    result = storeEdit(hash, keyAt, keyLength, itemKind(item), entry.expiryMs);
  }
  setTouching(false);
  if (result != WRITTEN) return result;
  entry.state |= IS_STORED;
  entry.version = stored == 0 ? 0 : itemVersion(stored);
  entry.witness = stored == 0 ? removalVersion : entry.version;
  return result;
}

/** The outcome of a write that has stored nothing. */
function outcomeOfResult(result: u32): u32 {
  if (result == KEY_LOCKED) return OUTCOME_WAIT;
  if (result == NO_MEMORY) return makeRoom() ? OUTCOME_CLEANED : OUTCOME_WAIT;
  return endWith(statusOfResult(result));
}

/** Commits the only key of a transaction. Only the consumers of a stream need `hasSlack` here. */
export function commitOne(hasSlack: bool): u32 {
  if (!ASC_NO_ASSERT) assert(sizeOf(entries) == 1);
  const entry = firstEntry();
  if (!tryResume() || !awaitUnlocked(lockOf(entry.hash))) return OUTCOME_WAIT;
  beginWrite();
  let result = CONFLICT;
  while (result == CONFLICT) {
    if (!canWrite(entry)) return OUTCOME_CONFLICT;
    const hasElements = (entry.state & IS_WHOLE) != 0 ? entry.item != 0 : isEdit(entry);
    grantSlack(hasSlack && hasElements && itemKind(entry.item) == TYPE_STREAM);
    result = storeEntry(entry);
    grantSlack(false);
  }
  return result == WRITTEN ? OUTCOME_DONE : outcomeOfResult(result);
}

/** Decides the commit in all arenas: if the thread dies now, lane recovery finishes it. */
export function beginStoring(): void {
  // This instance may have had no key of the transaction.
  followQuotas();
  markCommit(isDurable(database()));
  store<u32>(laneAt, database() + 1, L_DECIDED);
}

export function endStoring(): void {
  store<u32>(laneAt, 0, L_DECIDED);
  unmarkCommit();
}

/**
 * Stores the writes that remain after `prepareCommit`. Edits come first, before other writes can
 * evict their trees. Removals come last, so that a RENAME which is cut short leaves a copy rather
 * than nothing. With `isFirst`, nothing is stored yet, so the first write may still give up.
 */
export function commit(isFirst: bool): u32 {
  assert(isPinned && isLocking);
  let result = WRITTEN;
  setQuotaChecked(true);
  for (let turn: u32 = 0; turn < 3; turn++) {
    for (let entry = firstEntry(); isEntry(entry) && result == WRITTEN; entry = nextEntry(entry)) {
      const own: u32 = (entry.state & IS_WHOLE) == 0 ? 0 : entry.item != 0 ? 1 : 2;
      if (entry.hasDraft) {
        result = storeLocked(entry, isFirst);
        if (result != WRITTEN) break;
        isFirst = false;
        if (own == 0 && !isEdit(entry)) entry.state |= IS_STORED;
      }
      if ((entry.state & (IS_WRITTEN | IS_STORED)) != IS_WRITTEN || own != turn) continue;
      result = storeLocked(entry, isFirst);
      if (result == WRITTEN) isFirst = false;
    }
  }
  setQuotaChecked(false);
  if (result == WRITTEN) return OUTCOME_DONE;
  return isFirst ? outcomeOfResult(result) : result == NO_MEMORY ? COMMIT_PAUSED : COMMIT_FAILED;
}

/** A write after the first cleans, because giving up would leave a part of the transaction. */
function storeLocked(entry: Entry, isFirst: bool): u32 {
  beginWrite();
  let hasCleaned = false;
  while (true) {
    isCurrent(entry);
    const result = storeEntry(entry);
    if (result == CONFLICT) continue;
    if (result == WRITTEN) cleaningsLeft = CLEANINGS_MAX;
    if (result != NO_MEMORY || isFirst || (hasCleaned && cleaningsLeft <= 0)) return result;
    cleaningsLeft -= makeRoom() ? 1 : FAILED_CLEANING;
    hasCleaned = true;
  }
}

/**
 * Takes the place of `prepareCommit` on the lane of a thread that has died in `commit`. Its last
 * write may lack IS_STORED. Repeating that is harmless unless it is an edit, which has changed the
 * version of a key that was read.
 */
export function adoptCommit(dictionary: u32): void {
  adoptTransaction(dictionary);
  beginLocking(dictionary);
  cleaningsLeft = CLEANINGS_MAX;
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) {
    abortInsertsOf(entry);
    if (!isEdit(entry) || entry.hasDraft) continue;
    isCurrent(entry);
    if (current != 0 && itemVersion(current) != entry.version) entry.state |= IS_STORED;
  }
}
