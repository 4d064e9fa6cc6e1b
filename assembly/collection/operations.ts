/**
 * The operations of an edit: checks them, and applies them to the open collection. Each is a code
 * of `wire.ts` and its operands, with elements and members in packed form.
 */
import {
  EDIT_DROP_LEFT, EDIT_DROP_RIGHT, EDIT_INSERT, EDIT_PUSH_LEFT, EDIT_PUSH_RIGHT, EDIT_PUT,
  EDIT_REMOVE, EDIT_REMOVE_RANGE, EDIT_SET, STATUS_BEHIND, STATUS_OK, STATUS_TOO_LARGE, TYPE_LIST,
  TYPE_SET, TYPE_SORTED_SET, TYPE_STREAM,
} from "../base/wire";
import { elementBytesOf, isLargeElement, scoreOf } from "../memory/largeElement";
import {
  SCORE_BYTES, hasScores, memberAt, memberLength, parseElement, parseString, parsedScore,
  readElement, stringAt,
} from "../memory/packed";
import {
  elementCount, findMember, isTreeOpen, packedLength, putAtRank, removeAtRank, replaceFound,
} from "./collection";
import { packedElement } from "./packedCollection";
import { UPDATE_OK, freeReplacedNodes, updateResult, useFreeLists } from "./treeUpdate";

/** The size of a count or an index. */
const NUMBER_BYTES: u32 = 4;
/** So few operations leave too little garbage for the free lists of an update to pay off. */
const FEW_OPERATIONS: u32 = 32;

/** The operations that `readOperations` has checked. */
export let operationsAt: u32 = 0;
export let operationsEnd: u32 = 0;
export let operationCount: u32 = 0;
/** The total size of the large elements that they store. */
export let largeOperandBytes: u32 = 0;
/** The size of the largest element that they store. */
export let largestOperand: u32 = 0;
/** The packed length beyond which they may not make the collection grow. */
export let lengthLimit: u32 = 0;
let type: u32 = 0;
let nextOperation: u32 = 0;

/** The outcome of `applyOperations`. */
export let added: u32 = 0;
export let removed: u32 = 0;
export let isChanged: bool = false;

/** Returns false unless the bytes are valid operations on a collection of the type `kind`. */
export function readOperations(kind: u32, at: u32, end: u32): bool {
  type = kind;
  lengthLimit = u32.MAX_VALUE;
  operationsAt = at;
  operationsEnd = end;
  operationCount = largeOperandBytes = largestOperand = 0;
  while (at != end) {
    at = readOperands(u32(load<u8>(at)), at + 1, end);
    if (at == 0) return false;
    operationCount++;
  }
  return true;
}

export function limitLength(bytes: u32): void {
  lengthLimit = bytes;
}

/** Returns the end of the operands, or 0. */
function readOperands(code: u32, at: u32, end: u32): u32 {
  if (code == EDIT_REMOVE_RANGE) return readRange(at, end);
  if (type == TYPE_LIST) {
    if (code == EDIT_PUSH_LEFT || code == EDIT_PUSH_RIGHT) return readOperand(at, end);
    if (end - at < NUMBER_BYTES) return 0;
    if (hasIndex(code)) return readOperand(at + NUMBER_BYTES, end);
    return code == EDIT_DROP_LEFT || code == EDIT_DROP_RIGHT ? at + NUMBER_BYTES : 0;
  }
  if (code == EDIT_REMOVE) return parseString(at, end);
  return code == EDIT_PUT ? readOperand(at, end) : 0;
}

@inline
function hasIndex(code: u32): bool {
  return code == EDIT_SET || code == EDIT_INSERT;
}

/** A range is a rank and a count. Hashes and sets have no order on which all nodes agree. */
function readRange(at: u32, end: u32): u32 {
  const hasOrder = type == TYPE_LIST || hasScores(type) || type == TYPE_STREAM;
  return hasOrder && end - at >= 2 * NUMBER_BYTES ? at + 2 * NUMBER_BYTES : 0;
}

function readOperand(at: u32, end: u32): u32 {
  const next = parseElement(type, at, end);
  if (next == 0) return 0;
  if (isLargeElement(next - at)) largeOperandBytes += next - at;
  largestOperand = max<u32>(largestOperand, next - at);
  // Like Redis, store a score of -0 as 0.
  if (type == TYPE_SORTED_SET && parsedScore() == 0) store<u64>(memberAt - SCORE_BYTES, 0);
  return next;
}

/**
 * Applies the operations, and returns a status. A packed value has room for `capacity` bytes. In a
 * tree, the update may have failed instead.
 */
export function applyOperations(capacity: u32): u32 {
  let status = STATUS_OK;
  rewindOperations();
  const reusesNodes = isTreeOpen && operationCount > FEW_OPERATIONS;
  if (reusesNodes) useFreeLists();
  while (status == STATUS_OK && hasOperation()) {
    status = applyOperation(capacity);
    if (reusesNodes) freeReplacedNodes(false);
  }
  return status;
}

export function rewindOperations(): void {
  added = removed = 0;
  isChanged = false;
  nextOperation = operationsAt;
}

@inline
export function hasOperation(): bool {
  return nextOperation != operationsEnd && (!isTreeOpen || updateResult == UPDATE_OK);
}

/** Like `applyOperations`, for the next one. */
export function applyOperation(capacity: u32): u32 {
  const code = u32(load<u8>(nextOperation));
  const at = nextOperation + 1;
  if (code == EDIT_REMOVE) {
    nextOperation = removeMember(at);
  } else if (code == EDIT_DROP_LEFT || code == EDIT_DROP_RIGHT) {
    const count = min<u32>(load<u32>(at), elementCount());
    nextOperation = at + NUMBER_BYTES;
    return removeRange(code == EDIT_DROP_LEFT ? 0 : elementCount() - count, count);
  } else if (code == EDIT_REMOVE_RANGE) {
    nextOperation = at + 2 * NUMBER_BYTES;
    return removeRange(load<u32>(at), load<u32>(at, NUMBER_BYTES));
  } else {
    const element = hasIndex(code) ? at + NUMBER_BYTES : at;
    const bytes = readElement(type, element);
    nextOperation = element + bytes;
    if (code == EDIT_PUT) return put(element, bytes, capacity);
    return putInList(code, at, element, bytes, capacity);
  }
  return STATUS_OK;
}

/** The element must have been parsed last. */
function put(element: u32, bytes: u32, capacity: u32): u32 {
  const score: f64 = type == TYPE_SORTED_SET ? parsedScore() : 0;
  const old = findMember(memberAt, memberLength);
  const oldBytes: u32 = old == 0 ? 0 : elementBytesOf(type, old);
  if (old == 0) added++;
  else if (type == TYPE_SET || (type == TYPE_SORTED_SET && scoreOf(old) == score)) {
    return STATUS_OK;
  }
  if (packedLength() - oldBytes + bytes > capacity) return STATUS_TOO_LARGE;
  isChanged = true;
  replaceFound(old, element, bytes);
  return STATUS_OK;
}

function removeMember(at: u32): u32 {
  const next = parseString(at, operationsEnd);
  const old = findMember(stringAt, next - stringAt);
  if (old == 0) return next;
  removed++;
  isChanged = true;
  replaceFound(old, 0, 0);
  return next;
}

function putInList(code: u32, operandsAt: u32, element: u32, bytes: u32, capacity: u32): u32 {
  let rank: u32 = code == EDIT_PUSH_LEFT ? 0 : elementCount();
  const replaced = u32(code == EDIT_SET);
  if (hasIndex(code)) rank = load<u32>(operandsAt);
  if (!hasRange(rank, replaced)) return STATUS_BEHIND;
  const oldBytes: u32 = replaced == 0 || isTreeOpen ? 0 : readElement(type, packedElement(rank));
  if (packedLength() - oldBytes + bytes > capacity) return STATUS_TOO_LARGE;
  added += 1 - replaced;
  isChanged = true;
  putAtRank(rank, replaced, element, bytes);
  return STATUS_OK;
}

/** A command checks its ranks, so only a record for another value can lack them. */
@inline
function hasRange(rank: u32, count: u32): bool {
  return u64(rank) + count <= elementCount();
}

function removeRange(rank: u32, count: u32): u32 {
  if (!hasRange(rank, count)) return STATUS_BEHIND;
  if (count == 0) return STATUS_OK;
  removed += count;
  isChanged = true;
  removeAtRank(rank, count);
  return STATUS_OK;
}
