/** The MERGE of an edit record of `change.ts`, from a peer or in recovery. */
import { COUNTER_MERGE_ERROR, COUNTER_MERGE_MISS, COUNTER_MERGE_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import { valueBytesMax } from "../base/layout";
import {
  FIELD_BYTES, FLAG_VERSION, RESPONSE_VERSION, STATUS_BAD_REQUEST, STATUS_BEHIND, STATUS_CORRUPT,
  STATUS_EXISTS, STATUS_OK, STATUS_TOO_LARGE,
} from "../base/wire";
import { expiryFrom, itemExpiryMs, itemKind, itemVersion, lifetimeFor } from "../memory/item";
import { PACKED_HEADER_BYTES } from "../memory/packed";
import { openOwnStagingArea } from "../memory/stagingArea";
import { isStub } from "../memory/stub";
import { clearVersionOf } from "../memory/version";
import {
  EDIT_HEADER_BYTES, EDIT_NEW_DIGEST, EDIT_PREVIOUS_DIGEST, EDIT_PREVIOUS_VERSION, isFeedEnabled,
  recordedDigest,
} from "../table/feed";
import { collectionDigest, openCollection } from "../collection/collection";
import { largestOperand, readOperations } from "../collection/operations";
import { change } from "./change";
import { OPENED, REFUSED, openCurrent, statusOfResult } from "./collectionAccess";
import { expiryMs, field, keyAt, keyLength, kind, valueAt, valueLength } from "./request";
import { DEFERRED, DONE, UNFINISHED, finishWith, respond, scratchAt } from "./response";
import { BUILDING, openInSteps } from "./stepwiseBuild";
import { CONFLICT, NO_MEMORY, WRITTEN, beginWrite, current, lookUp, present } from "./write";

/** Applies an edit record, if the key is in the state that it names. */
export function mergeEdit(hash: u64): u32 {
  if (!readOperations(kind(), valueAt + EDIT_HEADER_BYTES, valueAt + valueLength)) {
    return finishWith(COUNTER_MERGE_ERROR, STATUS_BAD_REQUEST);
  }
  if (PACKED_HEADER_BYTES + largestOperand > valueBytesMax) {
    return finishWith(COUNTER_MERGE_ERROR, STATUS_TOO_LARGE);
  }
  const version = field(FLAG_VERSION);
  beginWrite();
  openOwnStagingArea();
  let result = CONFLICT;
  while (result == CONFLICT) {
    lookUp(hash, keyAt, keyLength);
    const stored = present == 0 ? 0 : itemVersion(present);
    if (version == stored && current != 0 && !isStub(current) && !isRecordResult(version)) {
      return respondBehind(version);
    }
    if (version <= max<u64>(stored, clearVersionOf(databaseOf(keyAt, keyLength)))) {
      return finishWith(COUNTER_MERGE_MISS, STATUS_EXISTS);
    }
    const isPrevious = current != 0 && stored == load<u64>(valueAt, EDIT_PREVIOUS_VERSION)
      && itemKind(current) == kind() && !isStub(current);
    result = isPrevious ? openPrevious(hash) : REFUSED | STATUS_BEHIND;
    if (result == OPENED) result = applyRecord(hash, version);
  }
  if (result == WRITTEN) return finishWith(COUNTER_MERGE_OK, STATUS_OK);
  if (result == NO_MEMORY) return DEFERRED;
  if (result == BUILDING) return UNFINISHED;
  const status = statusOfResult(result);
  // The whole value repairs both.
  if (status == STATUS_BEHIND || status == STATUS_CORRUPT) return respondBehind(version);
  return finishWith(COUNTER_MERGE_ERROR, status);
}

/** Steps take longer, and no client is served during recovery, which has no feed. */
function openPrevious(hash: u64): u32 {
  return isFeedEnabled ? openInSteps(hash) : openCurrent(hash);
}

function applyRecord(hash: u64, version: u64): u32 {
  if (!hasPreviousDigest()) return REFUSED | STATUS_BEHIND;
  return change(hash, keyAt, keyLength, kind(), expiryMs(), version);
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
export function respondBehind(version: u64): u32 {
  count(COUNTER_MERGE_MISS);
  const at = respond(STATUS_BEHIND, RESPONSE_VERSION, 0, keyLength);
  store<u64>(at, version);
  memory.copy(at + FIELD_BYTES, keyAt, keyLength);
  return DONE;
}
