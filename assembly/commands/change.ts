/**
 * Applies operations to a collection and stores the result atomically.
 *
 * A packed collection is changed in scratch space and written whole. A tree publishes an edit
 * record, which names the exact state that it applies to. Peers and recovery apply such a record
 * with the same code.
 */
import { PAGES_PER_SEGMENT, packedBytesMax, storedBytesMax, valueBytesMax } from "../base/layout";
import { STATUS_BEHIND, STATUS_NO_SPACE, STATUS_OK, STATUS_TOO_LARGE } from "../base/wire";
import { WORK_BUDGET, chargeBudget } from "../base/workBudget";
import { survivorReserve } from "../memory/allocator";
import { ITEM_LOCATED, ITEM_MERGED, itemExpiryMs } from "../memory/item";
import { valueLength } from "../memory/itemStatus";
import { PACKED_HEADER_BYTES } from "../memory/packed";
import { needSegments, pagesNeeded } from "../memory/pendingItem";
import { isTree } from "../memory/treeNode";
import { recordIssued } from "../memory/version";
import { EDIT_HEADER_BYTES, fitsFeed, isFeedEnabled } from "../table/feed";
import { fitsAsTree } from "../collection/build";
import {
  elementCount, isTreeOpen, openCollection, packInScratch, packedLength,
} from "../collection/collection";
import {
  applyOperations, isChanged, largeOperandBytes, largestOperand, lengthLimit, operationCount,
  operationsAt, operationsEnd,
} from "../collection/operations";
import { packedAt, passCost } from "../collection/packedCollection";
import {
  UPDATE_NO_MEMORY, UPDATE_TOO_LARGE, abortUpdate, beginUpdate, openedSegments, updateResult,
} from "../collection/treeUpdate";
import { REFUSED, deferUpdate, scratchEnd } from "./collectionAccess";
import { removeKey } from "./delete";
import { scratchAt } from "./response";
import {
  NO_MEMORY, WRITTEN, checkFits, current, nextVersion, write, writeTree, written,
} from "./write";

/** Each operation on a packed value is a pass over it. A record's may cost at most this. */
const PACKED_COST_MAX: u64 = 64 * WORK_BUDGET;
/** So many bytes of operations fit in a frame, however small the largest value is. */
const OPERATION_BYTES_MIN: u32 = 512 << 10;

/** The key's item after the edit, or 0. */
export let edited: u32 = 0;
/** The parameters of the running change. */
let keyAt: u32 = 0;
let keyLength: u32 = 0;
let type: u32 = 0;
let expiryMs: u64 = 0;
let recordVersion: u64 = 0;

/**
 * Applies the operations of `readOperations` to the open collection, which is that of the key
 * passed to `lookUp`. `version` is that of an edit record, or 0. Returns a result of `write.ts`,
 * or REFUSED plus a status.
 */
export function change(hash: u64, at: u32, length: u32, kind: u32, expiry: u64, version: u64): u32 {
  keyAt = at;
  keyLength = length;
  type = kind;
  expiryMs = expiry;
  recordVersion = version;
  edited = current;
  if (!isTreeOpen || !mayChangeTree(kind, length, isRecord())) return changePacked(hash);
  beginUpdate(hash, survivorReserve());
  const status = applyOperations(u32.MAX_VALUE);
  chargeBudget(operationCount * 4);
  if (updateResult == UPDATE_TOO_LARGE) {
    abortUpdate();
    openCollection(current, scratchAt());
    return afterAbortedUpdate(changePacked(hash));
  }
  if (updateResult == UPDATE_NO_MEMORY) return abortWith(deferUpdate());
  if (status != STATUS_OK) return abortWith(REFUSED | status);
  if (packedLength() > packedBytesMax) return storeTree(hash);
  packInScratch(scratchAt());
  abortUpdate();
  return afterAbortedUpdate(storePacked(hash));
}

/**
 * The segments of an aborted update are free only after this attempt, and the next one takes them
 * again. So a write that lacks memory must ask for its own on top of them, or it fails forever.
 */
function afterAbortedUpdate(result: u32): u32 {
  if (result == NO_MEMORY && openedSegments != 0) {
    needSegments(openedSegments + pagesNeeded / PAGES_PER_SEGMENT + 2);
  }
  return result;
}

function abortWith(result: u32): u32 {
  abortUpdate();
  return result;
}

/**
 * The longest value or edit that the operations may put into one record. The limit of clients does
 * not apply to a peer's record, or to an element that a node with a higher limit has taken.
 */
export function recordedBytesMax(isRecord: bool = false): u32 {
  const isStored = isRecord || PACKED_HEADER_BYTES + largestOperand > valueBytesMax;
  return isStored ? storedBytesMax : valueBytesMax;
}

/** Whether so many bytes of operations fit in one record, in the feed and in a peer's frame. */
export function fitsEditRecord(keyBytes: u32, bytes: u32, isRecord: bool = false): bool {
  return bytes <= operationBytesMax(recordedBytesMax(isRecord))
    && fitsFeed(keyBytes, EDIT_HEADER_BYTES + bytes);
}

/** Has room for the largest element with its code and its index. */
export function operationBytesMax(elementBytesMax: u32 = valueBytesMax): u32 {
  return max<u32>(elementBytesMax + 1, OPERATION_BYTES_MIN);
}

/** Whether the record fits, and the tree either fits in the arena or may have no packed form. */
export function mayChangeTree(kind: u32, keyBytes: u32, isRecord: bool = false): bool {
  const bytes = operationsEnd - operationsAt;
  if (!fitsEditRecord(keyBytes, bytes, isRecord)) return false;
  return packedLength() + bytes > valueBytesMax
    || fitsAsTree(kind, keyBytes, packedLength() + largeOperandBytes, elementCount());
}

/** Whether the open tree, which had `lengthBefore`, has grown beyond its share of the arena. */
export function exceedsShare(kind: u32, keyBytes: u32, lengthBefore: u32): bool {
  const length = packedLength();
  if (length <= lengthBefore || checkFits(keyBytes, length) == STATUS_OK) return false;
  return !fitsAsTree(kind, keyBytes, length, elementCount());
}

@inline
function isRecord(): bool {
  return recordVersion != 0;
}

/** A packed value that has come from a node with a higher limit may stay as long as it is. */
function packedLengthMax(): u32 {
  const stored: u32 = current == 0 || isTree(current) ? 0 : valueLength(current);
  return max<u32>(recordedBytesMax(isRecord()), stored);
}

function changePacked(hash: u64): u32 {
  if (packedLength() > packedLengthMax()) return REFUSED | STATUS_TOO_LARGE;
  packInScratch(scratchAt());
  const cost = u64(operationCount) * passCost();
  if (isRecord() && operationCount > 1 && cost > PACKED_COST_MAX) return REFUSED | STATUS_BEHIND;
  chargeBudget(u32(cost) + operationCount);
  const status = applyOperations(scratchEnd() - packedAt);
  return status == STATUS_OK ? storePacked(hash) : REFUSED | status;
}

function needsWrite(): bool {
  return isChanged || isRecord() || (current != 0 && expiryMs != itemExpiryMs(current));
}

/** The status with which a value of the open collection's length is refused, or STATUS_OK. */
function checkLength(): u32 {
  const length = packedLength();
  const lengthBefore: u32 = current == 0 ? 0 : valueLength(current);
  if (length > max<u32>(lengthLimit, lengthBefore)) return STATUS_TOO_LARGE;
  if (!isTreeOpen) return checkFits(keyLength, length, packedLengthMax());
  return exceedsShare(type, keyLength, lengthBefore) ? STATUS_NO_SPACE : STATUS_OK;
}

function newVersion(hash: u64): u64 {
  return isRecord() ? recordIssued(recordVersion) : nextVersion(hash);
}

function storeTree(hash: u64): u32 {
  if (!needsWrite()) return abortWith(WRITTEN);
  const status = checkLength();
  if (status != STATUS_OK) return abortWith(REFUSED | status);
  const result = writeTree(
    hash, isRecord() ? ITEM_MERGED : 0, newVersion(hash), expiryMs, operationsAt,
    operationsEnd - operationsAt, isRecord(),
  );
  edited = written;
  return result;
}

function storePacked(hash: u64): u32 {
  if (!needsWrite()) return WRITTEN;
  // Recovery has no feed, so the value would lack the whole record that compaction expects.
  if (isRecord() && !isFeedEnabled) return REFUSED | STATUS_BEHIND;
  if (elementCount() == 0) {
    edited = 0;
    // The last element is removed with a record of its own.
    if (isRecord()) return REFUSED | STATUS_BEHIND;
    return current == 0 ? WRITTEN : removeKey(hash, keyAt, keyLength);
  }
  const status = checkLength();
  if (status != STATUS_OK) return REFUSED | status;
  const result = write(
    hash, keyAt, keyLength, packedAt, packedLength(), type,
    ITEM_LOCATED | (isRecord() ? ITEM_MERGED : 0), newVersion(hash), expiryMs,
  );
  edited = written;
  return result;
}
