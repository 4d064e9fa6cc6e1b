/**
 * EDIT changes elements of a collection atomically, and is counted as SET; see `elements.ts`. A
 * MERGE applies the edit records of `change.ts`, for peers and in recovery.
 */
import {
  COUNTER_MERGE_ERROR, COUNTER_MERGE_MISS, COUNTER_MERGE_OK, COUNTER_SET_ERROR, COUNTER_SET_MISS,
  COUNTER_SET_OK, count,
} from "../base/counters";
import { databaseOf } from "../base/database";
import {
  EDIT_DROP_LEFT, EDIT_DROP_RIGHT, EDIT_INCREMENT, EDIT_OPERATIONS_MAX, EDIT_PUT, FIELD_BYTES,
  FLAG_KEEP_TTL, FLAG_RETURN_OLD, FLAG_VERSION, OP_MERGE, RESPONSE_VERSION, STATUS_BAD_REQUEST,
  STATUS_BEHIND, STATUS_CORRUPT, STATUS_EXISTS, STATUS_NOT_A_NUMBER, STATUS_NOT_FOUND,
  STATUS_NO_SPACE, STATUS_OK, STATUS_OUT_OF_RANGE, STATUS_VERSION_MISMATCH, TYPE_SORTED_SET,
} from "../base/wire";
import { expiryFrom, itemExpiryMs, itemKind, itemVersion, lifetimeFor } from "../memory/item";
import { SCORE_BYTES, memberAt, memberLength, parsedScore, readElement } from "../memory/packed";
import { isStub } from "../memory/stub";
import { clearVersionOf } from "../memory/version";
import {
  EDIT_HEADER_BYTES, EDIT_NEW_DIGEST, EDIT_PREVIOUS_DIGEST, EDIT_PREVIOUS_VERSION, recordedDigest,
} from "../table/feed";
import {
  collectionDigest, elementCount, findMember, openCollection, openEmpty,
} from "../collection/collection";
import {
  added, hasIncrement, operationCount, operationsAt, operationsEnd, readOperations, removed,
} from "../collection/operations";
import { rankRoot } from "../collection/tree";
import { change, edited } from "./change";
import {
  OPENED, REFUSED, describeOpen, openCurrent, respondElements, respondRanks,
} from "./collectionAccess";
import { checkConditions, rejectWith, rejectWrongType } from "./condition";
import { DEFERRED, DONE } from "./outcome";
import { awaitValue } from "./pendingReads";
import {
  expiryMs, field, has, keyAt, keyLength, kind, opcode, valueAt, valueLength,
} from "./request";
import { respond, respondWrite, scratchAt } from "./response";
import {
  CONFLICT, NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, current, lookUp, present,
} from "./write";

/** The result of an increment. */
let score: f64 = 0;

@inline
function isRecord(): bool {
  return opcode() == OP_MERGE;
}

export function edit(hash: u64): u32 {
  if (!readOperations(kind(), valueAt, valueAt + valueLength) || !isReturnValid()) {
    return rejectWith(COUNTER_SET_ERROR, STATUS_BAD_REQUEST);
  }
  beginWrite();
  let result = CONFLICT;
  while (result == CONFLICT) {
    lookUp(hash, keyAt, keyLength);
    const status = checkConditions(current);
    if (status != STATUS_OK) {
      count(COUNTER_SET_MISS);
      respondWrite(status, current, status == STATUS_VERSION_MISMATCH, 0);
      return DONE;
    }
    if (current != 0 && itemKind(current) != kind()) return rejectWrongType(COUNTER_SET_ERROR);
    if (current != 0 && isStub(current)) return awaitValue(current);
    if (current == 0) openEmpty(kind(), scratchAt());
    result = current == 0 ? OPENED : openCurrent(hash);
    if (result == OPENED) result = hasIncrement ? increment(hash) : changeAsRequested(hash);
  }
  if (result != WRITTEN) return fail(result, COUNTER_SET_ERROR);
  if (current == 0 && edited == 0) return rejectWith(COUNTER_SET_MISS, STATUS_NOT_FOUND);
  count(COUNTER_SET_OK);
  respondEdited();
  return DONE;
}

/**
 * An edit returns elements only with RETURN_OLD, for which a role needs the permission to read. It
 * must then be one drop or one increment.
 */
function isReturnValid(): bool {
  if (!has(FLAG_RETURN_OLD)) return !hasIncrement;
  if (operationCount != 1) return false;
  const code = u32(load<u8>(operationsAt));
  return hasIncrement || code == EDIT_DROP_LEFT || code == EDIT_DROP_RIGHT;
}

function fail(result: u32, counter: u32): u32 {
  if (result == NO_MEMORY) return DEFERRED;
  return rejectWith(counter, result == OVER_QUOTA ? STATUS_NO_SPACE : result - REFUSED);
}

function respondEdited(): void {
  const result = u64(added) | (u64(removed) << 32);
  describeOpen(edited);
  if (hasIncrement) {
    const bytes = operationsEnd - operationsAt - 1;
    const element = respondElements(result, 1, bytes);
    memory.copy(element, operationsAt + 1, bytes);
    readElement(TYPE_SORTED_SET, element);
    store<f64>(memberAt - SCORE_BYTES, score);
  } else if (has(FLAG_RETURN_OLD)) {
    // The replaced item stays readable while this lane is pinned.
    openCollection(current, scratchAt());
    const rank = u32(load<u8>(operationsAt)) == EDIT_DROP_LEFT ? 0 : elementCount() - removed;
    respondRanks(result, rankRoot(), rank, removed);
  } else {
    respondElements(result, 0, 0);
  }
}

/** Applies an edit record, if the key is in the state that it names. */
export function mergeEdit(hash: u64): u32 {
  if (!readOperations(kind(), valueAt + EDIT_HEADER_BYTES, valueAt + valueLength) || hasIncrement) {
    return rejectWith(COUNTER_MERGE_ERROR, STATUS_BAD_REQUEST);
  }
  const version = field(FLAG_VERSION);
  beginWrite();
  let result = CONFLICT;
  while (result == CONFLICT) {
    lookUp(hash, keyAt, keyLength);
    const stored = present == 0 ? 0 : itemVersion(present);
    if (version == stored && current != 0 && !isStub(current) && !isRecordResult(version)) {
      return respondBehind(version);
    }
    if (version <= max<u64>(stored, clearVersionOf(databaseOf(keyAt, keyLength)))) {
      return rejectWith(COUNTER_MERGE_MISS, STATUS_EXISTS);
    }
    const isPrevious = current != 0 && stored == load<u64>(valueAt, EDIT_PREVIOUS_VERSION)
      && itemKind(current) == kind() && !isStub(current);
    result = isPrevious ? openCurrent(hash) : REFUSED | STATUS_BEHIND;
    if (result == OPENED) {
      result = hasPreviousDigest() ? changeAsRequested(hash) : REFUSED | STATUS_BEHIND;
    }
  }
  if (result == WRITTEN) return rejectWith(COUNTER_MERGE_OK, STATUS_OK);
  const status = result - REFUSED;
  // The whole value repairs each of these.
  if (status == STATUS_BEHIND || status == STATUS_CORRUPT || status == STATUS_OUT_OF_RANGE) {
    return respondBehind(version);
  }
  return fail(result, COUNTER_MERGE_ERROR);
}

/** Two nodes can give different values the same version, so the digest must match too. */
function hasPreviousDigest(): bool {
  return recordedDigest(collectionDigest()) == load<u32>(valueAt, EDIT_PREVIOUS_DIGEST);
}

/** Whether `current`, which has the record's version, is its result. If not, a merge decides. */
function isRecordResult(version: u64): bool {
  return itemKind(current) == kind()
    && itemExpiryMs(current) == expiryFrom(version, lifetimeFor(version, expiryMs()))
    && openCollection(current, scratchAt())
    && recordedDigest(collectionDigest()) == load<u32>(valueAt, EDIT_NEW_DIGEST);
}

/** Names the record, because all requests of a replication frame have the same id. */
function respondBehind(version: u64): u32 {
  count(COUNTER_MERGE_MISS);
  const at = respond(STATUS_BEHIND, RESPONSE_VERSION, 0, keyLength);
  store<u64>(at, version);
  memory.copy(at + FIELD_BYTES, keyAt, keyLength);
  return DONE;
}

/** Runs as a put of the sum, so that the record has the result. A retry needs the request back. */
function increment(hash: u64): u32 {
  readElement(TYPE_SORTED_SET, operationsAt + 1);
  const scoreAt = memberAt - SCORE_BYTES;
  const delta = parsedScore();
  const old = findMember(memberAt, memberLength);
  if (old != 0) readElement(TYPE_SORTED_SET, old);
  score = old == 0 ? delta : parsedScore() + delta;
  if (isNaN<f64>(score)) return REFUSED | STATUS_NOT_A_NUMBER;
  store<u8>(operationsAt, u8(EDIT_PUT));
  store<f64>(scoreAt, score);
  const result = changeAsRequested(hash);
  store<u8>(operationsAt, u8(EDIT_INCREMENT));
  store<f64>(scoreAt, delta);
  return result;
}

function changeAsRequested(hash: u64): u32 {
  if (operationCount > EDIT_OPERATIONS_MAX) return REFUSED | STATUS_BAD_REQUEST;
  const expiry = has(FLAG_KEEP_TTL) && current != 0 ? itemExpiryMs(current) : expiryMs();
  return change(hash, keyAt, keyLength, kind(), expiry, isRecord() ? field(FLAG_VERSION) : 0);
}
