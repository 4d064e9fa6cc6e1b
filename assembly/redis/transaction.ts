/**
 * A transaction: the keys that its commands have used, each with the version that it had and the
 * item that it has now. A written item is in the staging area, in the normal format. A staged edit
 * of a tree puts only the changed nodes there, and keeps its operations for the commit.
 *
 * The lane may be unpinned between commands. Items of the store are then looked up again.
 */
import { copyVectors } from "../base/bytes";
import { packedBytesMax, valueBytesMax } from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import { STATUS_CORRUPT, STATUS_NO_SPACE, STATUS_OK, STATUS_TOO_LARGE } from "../base/wire";
import { chargeBudget, spent } from "../base/workBudget";
import { sealFull } from "../memory/allocator";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import {
  ITEM_SHORT_VALUE_MAX, ITEM_TREE, STATE_LIVE, itemBytes, itemBytesFor, itemExpiryMs, itemInlineAt,
  itemInlineLength, itemKind, itemVersion, writeItemHeader,
} from "../memory/item";
import { statedCount } from "../memory/itemStatus";
import { clearBlockedEpoch } from "../memory/pendingItem";
import { followQuotas } from "../memory/quota";
import { allocateBlock, blockBytes, freeBlock, isInStagingArea } from "../memory/stagingArea";
import { isStub } from "../memory/stub";
import { HEAD_BYTES, isTree } from "../memory/treeNode";
import { floorVersion, readClearVersion } from "../memory/version";
import { readFeedConsumers } from "../table/feed";
import { awaitUnlocked, endKeyWrite, isLocking, lockOf } from "../table/keyLocks";
import { setLookupHint } from "../table/table";
import { beginBatch, endBatch } from "../policy/policy";
import { buildCost, buildTree, prepareBuild } from "../collection/build";
import {
  elementCount, isTreeOpen, openCollection, openValue, packInScratch, packedLength, useBuiltTree,
} from "../collection/collection";
import {
  applyOperation, hasOperation, isChanged, operationCount, operationsAt, operationsEnd,
  readOperations, rewindOperations,
} from "../collection/operations";
import { packedAt, packedEnd, passCost } from "../collection/packedCollection";
import { writeHead } from "../collection/tree";
import {
  UPDATE_OK, beginStagedUpdate, freeReplacedNodes, updateResult,
} from "../collection/treeUpdate";
import { cleanIncrementally } from "../eviction/cleaner";
import { clearQuotaSweepPause } from "../eviction/sweep";
import { exceedsShare, fitsEditRecord, recordedBytesMax } from "../commands/change";
import { REFUSED, openCurrent, scratchEnd, statusOfResult } from "../commands/collectionAccess";
import { draft, findDraft, isDraftOf } from "../commands/draft";
import { scratchAt } from "../commands/response";
import { BUILDING, openInSteps } from "../commands/stepwiseBuild";
import { CONFLICT, NO_MEMORY, WRITTEN, current, entryAt, lookUp, present } from "../commands/write";
import {
  allocated, charge, chargeBytes, clearStagingArea, interrupt, refuseWithStatus, requireBudget,
  setWord,
} from "./context";
import {
  findOrAdd, findRecord, firstRecord, newDictionary, nextRecord, recordHash, recordKeyAt,
  recordKeyLength,
} from "./dictionary";
import { editBytesLimit, valueBytesLimit } from "./limits";
import {
  OUTCOME_BUILDING, OUTCOME_CLEANED, OUTCOME_CONFLICT, OUTCOME_STAGING_FULL, OUTCOME_WAIT,
} from "./outcome";
import { fail, failWithNumber } from "./reply";
import { W_HAS_BUILT } from "./workspace";

export const CORRUPT = "ERR the stored collection is corrupt";
const SECOND_DRAFT = "ERR a call can replace a key only once by a collection of more than ";

/** The transaction depends on the entry's version. */
export const IS_READ: u32 = 1;
export const IS_WRITTEN: u32 = 2;
/** The entry's item, or its absence, does not refer to the store. */
export const IS_WHOLE: u32 = 4;
/** A command that only reads has used it since its last change, or before that change. */
export const IS_REVEALED: u32 = 8;
export const WAS_REVEALED: u32 = 16;
/** The commit has stored its change. */
export const IS_STORED: u32 = 32;
/** Its only change removes expired fields, and gets the version of a touch. */
export const IS_TOUCH: u32 = 64;
/** Even as the only key, it gets the slack of the quota unless a command grows. */
export const USES_SLACK: u32 = 128;
/** A command that only reads has used a tagged entry, which can vanish without any write of it. */
export const HAD_TAGS: u32 = 256;
/** A result like those of `write.ts`: another lane keeps the key's lock. */
export const KEY_LOCKED: u32 = 5;
/** The higher bits count the passes that commands may have made over its packed value. */
const PASSES_SHIFT: u32 = 9;
const ENTRY_FIELD_BYTES: u32 = (offsetof<Entry>() + 15) & ~15;

/** The fields of a record of `dictionary.ts`, whose string is the stored key. */
@unmanaged
export class Entry {
  /** The version of the live item that was read, or 0; after the commit, of the written item. */
  version: u64;
  /**
   * Changes with every write of the key, even one that leaves it absent again. After the commit of
   * a write, its version, which a removal has too.
   */
  witness: u64;
  expiryMs: u64;
  /** The complete draft that the commit stores before the key's other changes: `drafts.ts`. */
  draftSeries: u64;
  draftCount: u32;
  item: u32;
  state: u32;
  /** The `pins` when `item` was found. */
  pins: u32;
  /** The edits of the stored tree. */
  operationsAt: u32;
  operationBytes: u32;
  operationCount: u32;
  /** The offset of the key's entry in the table when `item` was found, or 0. */
  tableAt: u32;

  @inline get hasDraft(): bool {
    return this.draftCount != 0;
  }

  @inline get record(): u32 {
    return changetype<u32>(this) + ENTRY_FIELD_BYTES;
  }

  @inline get hash(): u64 {
    return recordHash(this.record);
  }

  @inline get keyAt(): u32 {
    return recordKeyAt(this.record);
  }

  @inline get keyLength(): u32 {
    return recordKeyLength(this.record);
  }
}

/** A few microseconds, which is how long another lane takes for a short call. */
export const GATE_SPINS: u32 = 4000;
/** With more operations on a large packed value, building a tree costs less than their passes. */
export const PACKED_OPERATIONS_MAX: u32 = 32;
/** The same for a tree that may never be edited. Opening and copying a value count as many. */
export const PASSES_MAX: u32 = 256;
const PASSES_PER_COMMAND: u32 = 32;

/** The dictionary of entries; 0 while no command has used the staging area. */
export let entries: u32 = 0;
export let isPinned: bool = false;
let pins: u32 = 0;
/** Since the lane was pinned. */
let lookups: u32 = 0;
/** The work of the edits that would be repeated after a `pause`. */
let stagedWork: u32 = 0;

@inline
export function beginTransaction(): void {
  clearStagingArea();
  entries = stagedWork = 0;
}

/** Pins the lane. Returns false if another lane stays in the exclusive section. */
export function tryResume(): bool {
  if (isPinned) return true;
  for (let spins: u32 = 0; spins < GATE_SPINS && isGateClosed(); spins++);
  pin();
  if (isGateClosed()) {
    unpin();
    return false;
  }
  beginPinned();
  return true;
}

/** Continues the transaction of the lane's dead thread, whose locks keep the gate's holder out. */
export function adoptTransaction(dictionary: u32): void {
  entries = dictionary;
  for (let entry = firstEntry(); isEntry(entry); entry = nextEntry(entry)) entry.tableAt = 0;
  pin();
  beginPinned();
}

function beginPinned(): void {
  isPinned = true;
  pins++;
  readClearVersion();
  readFeedConsumers();
  refreshReadOnlyStatus();
  followQuotas();
  clearBlockedEpoch();
  clearQuotaSweepPause();
  setLookupHint(0, 0);
  beginBatch();
}

@inline
export function resume(): void {
  if (!isPinned && !tryResume()) interrupt(OUTCOME_WAIT);
}

/** Unpins the lane, so that others need not wait. Returns the work that this may repeat. */
export function pause(): u32 {
  // The lane holds locks here only after a trap in its commit, which lane recovery continues.
  if (!isPinned || isLocking) return stagedWork;
  endKeyWrite();
  isPinned = false;
  endBatch(lookups);
  lookups = 0;
  pin();
  cleanIncrementally();
  sealFull();
  unpin();
  return stagedWork;
}

/** `lookUp` for a command, which the policies count as a request. */
@inline
export function lookUpKey(hash: u64, keyAt: u32, keyLength: u32): void {
  assert(isPinned);
  if (!awaitUnlocked(lockOf(hash))) interrupt(OUTCOME_WAIT);
  lookups++;
  inline.always(lookUp(hash, keyAt, keyLength));
}

@inline
export function currentVersion(): u64 {
  return current == 0 ? 0 : itemVersion(current);
}

/**
 * A key's versions only grow. An absent key is represented by its version floor: an insert takes a
 * version above the floor, and the removal that would hide the insert raises the floor to that.
 */
@inline
export function currentWitness(hash: u64): u64 {
  return present != 0 ? itemVersion(present) : ~floorVersion(hash);
}

/** Looks an entry's key up again, and returns whether it still has the version that was read. */
export function isCurrent(entry: Entry): bool {
  assert(isPinned);
  // The table may have shrunk while the lane was unpinned.
  setLookupHint(entry.pins == pins ? entry.tableAt : 0, 0);
  lookUp(entry.hash, entry.keyAt, entry.keyLength);
  setLookupHint(0, 0);
  return (entry.state & IS_READ) == 0 || currentVersion() == entry.version;
}

@inline
function entryOfRecord(record: u32): Entry {
  return changetype<Entry>(record == 0 ? 0 : record - ENTRY_FIELD_BYTES);
}

@inline
export function isEntry(entry: Entry): bool {
  return changetype<u32>(entry) != 0;
}

/** After the last entry, these two return one for which `isEntry` is false. */
export function firstEntry(): Entry {
  return entryOfRecord(entries == 0 ? 0 : firstRecord(entries));
}

export function nextEntry(entry: Entry): Entry {
  return entryOfRecord(nextRecord(entry.record));
}

export function hasEntry(hash: u64, keyAt: u32, keyLength: u32): bool {
  return entries != 0 && findRecord(entries, hash, keyAt, keyLength) != 0;
}

/** The entry of a key, which has not been read if it is new. */
export function entryOf(hash: u64, keyAt: u32, keyLength: u32): Entry {
  charge(4);
  if (entries == 0) entries = newDictionary(ENTRY_FIELD_BYTES, false);
  return entryOfRecord(findOrAdd(entries, hash, keyAt, keyLength));
}

/** Makes the entry's item usable. With `isLookedUp`, the last `lookUp` was for its key. */
export function readEntry(entry: Entry, isLookedUp: bool = false): void {
  if (entry.state & IS_WHOLE) return;
  if ((entry.state & IS_READ) != 0 || entry.hasDraft) {
    if (entry.pins != pins) refresh(entry);
    return;
  }
  if (!isLookedUp) lookUpKey(entry.hash, entry.keyAt, entry.keyLength);
  const witness = currentWitness(entry.hash);
  // The floor counts only if it was read before the lookup.
  if (present == 0) lookUp(entry.hash, entry.keyAt, entry.keyLength);
  adoptCurrent(entry);
  entry.witness = witness;
}

/** Gives a new entry the result of the last `lookUp`. */
export function adoptCurrent(entry: Entry): void {
  if (!ASC_NO_ASSERT) assert(entry.state == 0);
  entry.state |= IS_READ;
  entry.version = currentVersion();
  entry.item = current;
  entry.expiryMs = current == 0 ? 0 : itemExpiryMs(current);
  entry.pins = pins;
  entry.tableAt = present == 0 ? 0 : entryAt;
}

/** Makes the draft that `findDraft` has found the entry's value. */
export function useDraft(entry: Entry, series: u64): void {
  markChanged(entry);
  entry.state &= ~IS_WHOLE;
  entry.draftSeries = series;
  entry.draftCount = statedCount(draft);
  entry.item = draft;
  entry.pins = pins;
  entry.tableAt = entry.operationBytes = entry.operationCount = 0;
}

/** `findDraft` for an entry that has one. Returns whether that is still there. */
export function findOwnDraft(entry: Entry): bool {
  findDraft(entry.hash, entry.keyAt, entry.keyLength);
  return draft != 0 && isDraftOf(entry.draftSeries, itemKind(draft))
    && statedCount(draft) == entry.draftCount;
}

/** The cleaner may have moved the item, or the nodes that a staged tree shares with it. */
function refresh(entry: Entry): void {
  if (!isCurrent(entry) || (entry.hasDraft && !findOwnDraft(entry))) interrupt(OUTCOME_CONFLICT);
  entry.pins = pins;
  entry.tableAt = 0;
  entry.item = entry.hasDraft ? draft : current;
  if (entry.operationCount == 0) return;
  const type = itemKind(entry.item);
  if (entry.hasDraft) openCollection(draft, 0);
  else checkResult(openStored(entry.hash, entry.keyAt, entry.keyLength));
  readOperations(type, entry.operationsAt, entry.operationsAt + entry.operationBytes);
  if (!isTreeOpen) entry.state |= IS_WHOLE;
  applyStaged(type, true);
  entry.item = stageCollection(type);
}

/**
 * Opens the collection that `lookUp` has found, and makes it a tree if it is large. Returns a
 * result like `change`. The host repeats a transaction that has built a tree and then exceeds its
 * budget, or a user with a small budget could never read the collection.
 */
export function openStored(hash: u64, keyAt: u32, keyLength: u32, inSteps: bool = false): u32 {
  const version = currentVersion();
  while (current != 0 && itemVersion(current) == version && !isStub(current)) {
    const result = inSteps ? openInSteps(hash) : openCurrent(hash);
    if (result != CONFLICT) return result;
    lookUp(hash, keyAt, keyLength);
    if (current != 0 && isTree(current)) setWord(W_HAS_BUILT, 1);
  }
  return CONFLICT;
}

export function failTooLarge(): void {
  failWithNumber("ERR the value exceeds the size limit of ", valueBytesLimit(), " bytes");
}

/** Ends the command unless a result of `write.ts` or of `change` is a success. */
export function checkResult(result: u32): void {
  if (result == WRITTEN) return;
  if (result == CONFLICT) interrupt(OUTCOME_CONFLICT);
  if (result == NO_MEMORY) interrupt(OUTCOME_CLEANED);
  if (result == KEY_LOCKED) interrupt(OUTCOME_WAIT);
  if (result == BUILDING) interrupt(OUTCOME_BUILDING);
  if (result == (REFUSED | STATUS_CORRUPT)) fail(CORRUPT);
  if (result == (REFUSED | STATUS_TOO_LARGE)) failTooLarge();
  refuseWithStatus(statusOfResult(result));
}

/**
 * A staged item, whose value the caller writes. Its entry has the key and the expiry.
 */
export function newStagedItem(kind: u32, length: u32, flags: u32 = 0): u32 {
  chargeBytes(length);
  const item = allocated(allocateBlock(itemBytesFor(1, length)));
  writeItemHeader(item, 0, 0, STATE_LIVE | flags, 1, length, kind, 0);
  return item;
}

export function stageValue(kind: u32, at: u32, length: u32): u32 {
  const item = newStagedItem(kind, length);
  copyVectors(itemInlineAt(item), at, length);
  return item;
}

@inline
export function markChanged(entry: Entry): void {
  if (entry.state & IS_REVEALED) entry.state = (entry.state & ~IS_REVEALED) | WAS_REVEALED;
  entry.state = (entry.state & ~IS_TOUCH) | IS_WRITTEN;
}

/** Replaces an entry's item, and adds `state` to its state. An item of 0 removes the key. */
export function setItem(entry: Entry, item: u32, state: u32): void {
  if (!ASC_NO_ASSERT) assert(item == 0 || isInStagingArea(item));
  if (isInStagingArea(entry.item)) freeBlock(entry.item, itemBytes(entry.item));
  if ((state & IS_WRITTEN) != 0 && (entry.item | item) != 0) markChanged(entry);
  entry.item = item;
  entry.state |= state;
  if (item == 0) entry.expiryMs = 0;
}

/** Whether a staged item keeps its block and the form of its header with a value of `length`. */
export function fitsStagedItem(item: u32, length: u32): bool {
  const isLong = itemInlineLength(item) > ITEM_SHORT_VALUE_MAX;
  return isLong == (length > ITEM_SHORT_VALUE_MAX)
    && blockBytes(itemBytesFor(1, length)) == blockBytes(itemBytes(item));
}

/** Overwrites or extends the entry's staged value at `offset`. The result `fitsStagedItem`. */
export function patchEntry(entry: Entry, offset: u32, at: u32, bytes: u32): void {
  const item = entry.item;
  const length = max<u32>(itemInlineLength(item), offset + bytes);
  if (!ASC_NO_ASSERT) assert(offset <= itemInlineLength(item) && fitsStagedItem(item, length));
  writeItemHeader(item, 0, 0, STATE_LIVE, 1, length, itemKind(item), 0);
  memory.copy(itemInlineAt(item) + offset, at, bytes);
  markChanged(entry);
}

function stageCollection(type: u32): u32 {
  if (elementCount() == 0) return 0;
  if (!isTreeOpen) return stageValue(type, packedAt, packedLength());
  const head = newStagedItem(type, HEAD_BYTES, ITEM_TREE);
  writeHead(itemInlineAt(head));
  return head;
}

/**
 * Counts the passes that a command may make over the entry's open collection, which is large and
 * packed. After too many, the transaction continues with a tree of its own.
 */
export function countPasses(entry: Entry, type: u32, passes: u32): void {
  const total = min<u32>((entry.state >> PASSES_SHIFT) + PASSES_PER_COMMAND + passes, PASSES_MAX);
  entry.state = (entry.state & ((1 << PASSES_SHIFT) - 1)) | (total << PASSES_SHIFT);
  if (total < PASSES_MAX) return;
  chargeBytes(packedLength());
  packInScratch(scratchAt());
  beginStagedUpdate();
  if (buildStaged(type)) setItem(entry, stageCollection(type), IS_WHOLE);
}

/** Applies the operations to the open collection. With `mayBuild`, a large one becomes a tree. */
function applyStaged(type: u32, mayBuild: bool): void {
  if (!isTreeOpen) {
    chargeBytes(packedLength());
    packInScratch(scratchAt());
  }
  beginStagedUpdate();
  for (rewindOperations(); hasOperation(); freeReplacedNodes(false)) {
    if (mayBuild && !isTreeOpen && packedLength() > packedBytesMax) mayBuild = buildStaged(type);
    charge(isTreeOpen ? 4 : 1 + passCost());
    const status = applyOperation(isTreeOpen ? u32.MAX_VALUE : scratchEnd() - packedAt);
    if (status != STATUS_OK) checkResult(REFUSED | status);
  }
  if (updateResult != UPDATE_OK) interrupt(OUTCOME_STAGING_FULL);
}

/**
 * Returns false if there is too little scratch space, or if members are repeated or out of order.
 * The value then stays packed: an error could come after the command has written another key.
 */
function buildStaged(type: u32): bool {
  const freeAt = isInStagingArea(packedAt) ? scratchAt() : packedEnd;
  if (!prepareBuild(type, freeAt, scratchEnd())) return false;
  requireBudget(buildCost(packedLength(), elementCount()));
  if (buildTree(0)) useBuiltTree();
  else if (updateResult != UPDATE_OK) interrupt(OUTCOME_STAGING_FULL);
  return isTreeOpen;
}

/** A key has only one draft. */
export function checkDraftUnused(entry: Entry): void {
  if (entry.hasDraft) failWithNumber(SECOND_DRAFT, valueBytesMax, " bytes");
}

/** Like `stageValue`, for a collection above the largest value, which must be a tree. */
export function stageOversized(entry: Entry, type: u32, at: u32, length: u32): u32 {
  checkDraftUnused(entry);
  beginStagedUpdate();
  if (!openValue(type, at, length) || !buildStaged(type)) failTooLarge();
  return stageCollection(type);
}

/** Applies the operations to the entry's collection, which is open. */
export function editEntry(entry: Entry, type: u32): void {
  const lengthBefore = packedLength();
  const wasTree = isTreeOpen;
  const spentBefore = spent;
  applyStaged(type, operationCount > PACKED_OPERATIONS_MAX);
  if (!isChanged) return;
  if (packedLength() > max<u32>(editBytesLimit(type), lengthBefore)) failTooLarge();
  const isEdit = wasTree && isTreeOpen && elementCount() != 0 && (entry.state & IS_WHOLE) == 0;
  // Only an edit record or a draft can describe a longer value.
  if (packedLength() > valueBytesMax) {
    const bytes = entry.operationBytes + operationsEnd - operationsAt;
    const fitsWhole = packedLength() <= max<u32>(recordedBytesMax(), wasTree ? 0 : lengthBefore);
    if (isEdit ? !fitsEditRecord(entry.keyLength, bytes) : !isTreeOpen && !fitsWhole) {
      failTooLarge();
    }
    if (!isEdit) checkDraftUnused(entry);
    if (exceedsShare(type, entry.keyLength, lengthBefore)) refuseWithStatus(STATUS_NO_SPACE);
  }
  const item = stageCollection(type);
  if (isEdit) {
    keepOperations(entry);
    stagedWork += spent - spentBefore;
    // The commit applies the operations again, and cannot be interrupted.
    chargeBudget(spent - spentBefore);
  }
  setItem(entry, item, IS_WRITTEN | (isEdit ? 0 : IS_WHOLE));
  freeReplacedNodes(true);
}

function keepOperations(entry: Entry): void {
  if (!ASC_NO_ASSERT) assert((entry.state & IS_READ) != 0 || entry.hasDraft);
  if (!ASC_NO_ASSERT) assert(entry.pins == pins);
  const kept = entry.operationBytes;
  const bytes = kept + operationsEnd - operationsAt;
  if (kept == 0 || bytes > blockBytes(kept)) {
    const block = allocated(allocateBlock(bytes));
    memory.copy(block, entry.operationsAt, kept);
    if (kept != 0) freeBlock(entry.operationsAt, kept);
    entry.operationsAt = block;
  }
  copyVectors(entry.operationsAt + kept, operationsAt, bytes - kept);
  entry.operationBytes = bytes;
  entry.operationCount += operationCount;
}
