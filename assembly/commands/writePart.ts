/** The SET or MERGE of a part of a collection (`draft.ts`). */
import { COUNTER_MERGE_OK, COUNTER_SET_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import { H_RECEIPTS } from "../base/layout";
import {
  FLAG_IF_ABSENT, FLAG_VERSION, FLAG_WITH_META, OP_MERGE, PART_HEADER_BYTES, STATUS_BUSY,
  STATUS_EXISTS, STATUS_NOT_FOUND, STATUS_NO_SPACE, STATUS_OK, TYPE_MASK,
} from "../base/wire";
import { mix } from "../memory/fingerprint";
import {
  ITEM_MERGED, expiryFrom, itemExpiryMs, itemKind, itemVersion, lifetimeFor,
} from "../memory/item";
import { statedCount, valueLength as lengthOf } from "../memory/itemStatus";
import { isStub, stubLength } from "../memory/stub";
import { headBaseVersion, headDigest, isOversized, isTree } from "../memory/treeNode";
import { clearVersionOf, recordIssued } from "../memory/version";
import { isApplyingBatch } from "../table/consistentCut";
import { fitsFeed, isFeedEnabled, isReplicating } from "../table/feed";
import { REFUSED, statusOfResult } from "./collectionAccess";
import {
  PART_START, beginDraft, commitDraft, draft, dropDraft, endCommit, extendDraft, findDraft,
  isDraftDetached, isDraftInUse, isDraftOf, versionOfPart,
} from "./draft";
import { respondBehind } from "./edit";
import { seriesOf } from "./readPart";
import {
  expiryMs, field, has, keyAt, keyLength, kind, opcode, valueAt, valueLength,
} from "./request";
import { DEFERRED, respondStatus, respondWrite } from "./response";
import { CONFLICT, NO_MEMORY, WRITTEN, current, lookUp, present, written } from "./write";

const RECEIPTS: u32 = 16;

export function writePart(hash: u64): u32 {
  let result = fitsFeed(keyLength, valueLength) ? CONFLICT : REFUSED | STATUS_NO_SPACE;
  while (result == CONFLICT) {
    if (!isDraftDetached()) findDraft(hash, keyAt, keyLength);
    lookUp(hash, keyAt, keyLength);
    result = applyPart();
  }
  endCommit();
  if (result == NO_MEMORY) return DEFERRED;
  if (result == WRITTEN) {
    if (!isLast()) return respondStatus(STATUS_OK);
    atomic.store<u64>(receiptAt(hash), receiptOf(hash, written));
    count(isMerge() ? COUNTER_MERGE_OK : COUNTER_SET_OK);
    return respondWrite(STATUS_OK, written, has(FLAG_WITH_META), 0);
  }
  const status = statusOfResult(result);
  if (status == STATUS_NOT_FOUND) {
    // A client sends a SET again if it has lost the response.
    if (isLast() && !isMerge() && isResultOfSeries(hash)) {
      return respondWrite(STATUS_OK, current, has(FLAG_WITH_META), 0);
    }
    // The missing parts may yet be sent again. After the last, a replica needs the whole value.
    return isMerge() && isLast() ? respondBehind(field(FLAG_VERSION)) : respondStatus(status);
  }
  if (isDraftOf(load<u64>(valueAt), partType())) dropDraft();
  return respondStatus(status);
}

@inline
function receiptAt(hash: u64): u32 {
  return H_RECEIPTS + ((u32(hash) % RECEIPTS) << 3);
}

function receiptOf(hash: u64, head: u32): u64 {
  return mix(mix(hash, load<u64>(valueAt)), itemVersion(head));
}

function isResultOfSeries(hash: u64): bool {
  return current != 0 && atomic.load<u64>(receiptAt(hash)) == receiptOf(hash, current);
}

@inline
function isMerge(): bool {
  return opcode() == OP_MERGE;
}

@inline
function isLast(): bool {
  return valueLength == PART_HEADER_BYTES;
}

@inline
function partType(): u32 {
  return kind() & TYPE_MASK;
}

function applyPart(): u32 {
  const version = isMerge() ? field(FLAG_VERSION) : versionOfPart();
  const isRefused = isMerge() ? isSuperseded(version) : has(FLAG_IF_ABSENT) && current != 0;
  if (isRefused) return REFUSED | STATUS_EXISTS;
  recordIssued(version);
  const series = load<u64>(valueAt);
  const start = load<u32>(valueAt, PART_START);
  if (!isDraftOf(series, partType())) {
    if (start != 0 || isLast()) return REFUSED | STATUS_NOT_FOUND;
    // Two peers that replaced each other's drafts would never finish.
    if (isMerge() && isReplicating && !isApplyingBatch && isDraftInUse()) {
      return REFUSED | STATUS_BUSY;
    }
    return beginDraft(series, partType(), version);
  }
  if (start < statedCount(draft) && !isLast()) return WRITTEN;
  if (start != statedCount(draft)) return REFUSED | STATUS_NOT_FOUND;
  if (!isLast()) return extendDraft(valueAt, valueLength, version, isMerge());
  if (isMerge() && losesTie(version)) return REFUSED | STATUS_EXISTS;
  return commitDraft(version, expiryMs(), isMerge() ? ITEM_MERGED : 0);
}

/** Whether the rest of the series is not needed. A snapshot's series identifies its contents. */
function isSuperseded(version: u64): bool {
  if (version <= clearVersionOf(databaseOf(keyAt, keyLength))) return true;
  if (present == 0 || version > itemVersion(present)) return false;
  if (version < itemVersion(present) || current == 0) return true;
  // Recovery, which has no feed, may replay the series that it has chosen more than once.
  if (isOversized(current) && !isFeedEnabled && headBaseVersion(current) == version) return true;
  return isTree(current) && seriesOf(current) == load<u64>(valueAt);
}

/** Has the order of `isNewer` in `merge.ts`. */
function losesTie(version: u64): bool {
  if (current == 0 || version != itemVersion(current)) return false;
  const expiry = expiryFrom(version, lifetimeFor(version, expiryMs()));
  if (expiry != itemExpiryMs(current)) return expiry - 1 < itemExpiryMs(current) - 1;
  if (partType() != itemKind(current)) return partType() < itemKind(current);
  const length = isStub(current) ? stubLength(current) : lengthOf(current);
  if (lengthOf(draft) != length) return lengthOf(draft) < length;
  return !isTree(current) || headDigest(draft) <= headDigest(current);
}
