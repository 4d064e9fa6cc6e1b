/** The MERGE of an edit record of `change.ts`, or of a renewal (`renewal.ts`). */
import { COUNTER_MERGE_ERROR, COUNTER_MERGE_MISS, COUNTER_MERGE_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import { storedBytesMax } from "../base/layout";
import {
  FIELD_BYTES, FLAG_NO_VALUE, FLAG_VERSION, RESPONSE_VERSION, STATUS_BAD_REQUEST, STATUS_BEHIND,
  STATUS_CORRUPT, STATUS_EXISTS, STATUS_OK, STATUS_TOO_LARGE,
} from "../base/wire";
import {
  ITEM_MERGED, expiryFrom, itemExpiryMs, itemKind, itemVersion, lifetimeFor,
} from "../memory/item";
import { PACKED_HEADER_BYTES } from "../memory/packed";
import { digestOfItem, recordedDigest } from "../memory/renewal";
import { openOwnStagingArea } from "../memory/stagingArea";
import { isStub } from "../memory/stub";
import { clearVersionOf, recordIssued } from "../memory/version";
import {
  EDIT_HEADER_BYTES, EDIT_NEW_DIGEST, EDIT_PREVIOUS_DIGEST, EDIT_PREVIOUS_VERSION, RENEWAL_BYTES,
  isFeedEnabled,
} from "../table/feed";
import { collectionDigest, openCollection } from "../collection/collection";
import { largestOperand, readOperations } from "../collection/operations";
import { change } from "./change";
import { OPENED, REFUSED, openCurrent, statusOfResult } from "./collectionAccess";
import { expiryMs, field, has, keyAt, keyLength, kind, valueAt, valueLength } from "./request";
import { DEFERRED, DONE, UNFINISHED, finishWith, respond, scratchAt } from "./response";
import { BUILDING, openInSteps } from "./stepwiseBuild";
import {
  CONFLICT, NO_MEMORY, WRITTEN, beginWrite, current, lookUp, present, reviveExpired, rewrite,
} from "./write";

/**
 * Applies an edit record, if the key is in the state that it names. A renewal with NO_VALUE is a
 * probe: it gets the same response, and changes nothing.
 */
export function mergeEdit(hash: u64): u32 {
  const validity = isRenewal() ? STATUS_OK : checkOperations();
  if (validity != STATUS_OK) return finishWith(COUNTER_MERGE_ERROR, validity);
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
    if (isRenewal()) reviveExpired();
    if (current == 0 || itemKind(current) != kind() || isStub(current)) {
      return respondBehind(version);
    }
    result = isRenewal() ? applyRenewal(hash, version) : applyEdit(hash, version);
  }
  if (result == WRITTEN) return finishWith(COUNTER_MERGE_OK, STATUS_OK);
  if (result == NO_MEMORY) return DEFERRED;
  if (result == BUILDING) return UNFINISHED;
  const status = statusOfResult(result);
  // The whole value repairs both.
  if (status == STATUS_BEHIND || status == STATUS_CORRUPT) return respondBehind(version);
  return finishWith(COUNTER_MERGE_ERROR, status);
}

@inline
function isRenewal(): bool {
  return valueLength == RENEWAL_BYTES;
}

function checkOperations(): u32 {
  const isValid = readOperations(kind(), valueAt + EDIT_HEADER_BYTES, valueAt + valueLength);
  if (!isValid) return STATUS_BAD_REQUEST;
  return PACKED_HEADER_BYTES + largestOperand > storedBytesMax ? STATUS_TOO_LARGE : STATUS_OK;
}

function applyRenewal(hash: u64, version: u64): u32 {
  if (itemVersion(current) < load<u64>(valueAt, EDIT_PREVIOUS_VERSION) || !hasRenewedValue()) {
    return REFUSED | STATUS_BEHIND;
  }
  if (has(FLAG_NO_VALUE)) return WRITTEN;
  return rewrite(hash, recordIssued(version), expiryMs(), ITEM_MERGED);
}

function hasRenewedValue(): bool {
  return digestOfItem(current, scratchAt()) == load<u32>(valueAt, EDIT_PREVIOUS_DIGEST);
}

function applyEdit(hash: u64, version: u64): u32 {
  if (itemVersion(current) != load<u64>(valueAt, EDIT_PREVIOUS_VERSION)) {
    return REFUSED | STATUS_BEHIND;
  }
  // Steps take longer, and no client is served during recovery, which has no feed.
  const result = isFeedEnabled ? openInSteps(hash) : openCurrent(hash);
  if (result != OPENED) return result;
  if (!hasPreviousDigest()) return REFUSED | STATUS_BEHIND;
  return change(hash, keyAt, keyLength, kind(), expiryMs(), version);
}

/** Two nodes can give different values the same version, so the digest must match too. */
function hasPreviousDigest(): bool {
  return recordedDigest(collectionDigest()) == load<u32>(valueAt, EDIT_PREVIOUS_DIGEST);
}

/** Whether `current`, which has the record's version, is its result. If not, a merge decides. */
function isRecordResult(version: u64): bool {
  const expiry = expiryFrom(version, lifetimeFor(version, expiryMs()));
  if (itemKind(current) != kind() || itemExpiryMs(current) != expiry) return false;
  if (isRenewal()) return hasRenewedValue();
  return openCollection(current, scratchAt())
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
