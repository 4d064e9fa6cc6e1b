/**
 * Lets a Redis command, such as COPY or SUNIONSTORE, give a key a new collection that is larger
 * than `--max-value`. No feed record can hold such a value, so it is written in parts to the key's
 * *draft*, a tree that no command sees (`commands/draft.ts`).
 *
 * That takes too long for one attempt of the transaction. So each attempt adds some parts, ends
 * without another effect, and the next continues where it has stopped. The attempt that finds the
 * draft complete commits it together with its other writes.
 *
 * The source may change between two attempts. A draft is therefore labeled with a *series*, a hash
 * of the elements that it is to get, and is continued only while the source still has that hash.
 */
import { packedBytesMax, valueBytesMax } from "../base/layout";
import { STATUS_BUSY, STATUS_NO_SPACE } from "../base/wire";
import { spent } from "../base/workBudget";
import { mix } from "../memory/fingerprint";
import { itemInlineAt, itemKind, itemVersion } from "../memory/item";
import { statedCount } from "../memory/itemStatus";
import { valueCharge } from "../memory/quota";
import { releaseTemporary } from "../memory/stagingArea";
import { HEAD_COUNT, HEAD_DIGEST, HEAD_LENGTH } from "../memory/treeNode";
import { fitsFeed } from "../table/feed";
import { fitsAsTree } from "../collection/build";
import { treeCount } from "../collection/tree";
import { REFUSED } from "../commands/collectionAccess";
import {
  PART_START, beginDraft, chargeOfCurrent, commitDraft, draft, dropDraft, endCommit, extendDraft,
  findDraft, isDraftDetached, isDraftOf, versionOfPart,
} from "../commands/draft";
import { buildPartOfTree } from "../commands/readPart";
import { scratchAt } from "../commands/response";
import { CONFLICT, NO_MEMORY, WRITTEN, checkQuota, lookUp, written } from "../commands/write";
import {
  charge, database, hasMode, interrupt, liftBudget, refuseWithStatus, temporary,
} from "./context";
import { waitIfLocked } from "./editLocks";
import { OUTCOME_BUILDING, OUTCOME_NEW_DRAFT } from "./outcome";
import { Entry, checkResult, findOwnDraft, pause, resume, useDraft } from "./transaction";
import { MODE_DRAFTS, WORK_SLICE } from "./workspace";

/**
 * The work after which an attempt stops copying a tree that the transaction has computed. It is far
 * more than for a step of RENAME, whose source is stored, because each attempt has to compute this
 * tree again before it can continue.
 */
const STAGED_STEP_WORK: u32 = 64 * WORK_SLICE;

/**
 * The series of a draft for the tree whose head item has its value at `fields`. It takes that
 * address and not the item, because the tree may be in another arena.
 */
function seriesOf(type: u32, fields: u32): u64 {
  const contents = mix(load<u64>(fields, HEAD_DIGEST), load<u32>(fields, HEAD_LENGTH));
  return mix(mix(contents, type), valueBytesMax);
}

/** Looks up the entry's key and its draft, and returns the version of the next part. */
function lookUpWithDraft(entry: Entry): u64 {
  findDraft(entry.hash, entry.keyAt, entry.keyLength);
  lookUp(entry.hash, entry.keyAt, entry.keyLength);
  return versionOfPart();
}

/**
 * Finds or begins the key's draft for the tree with these `fields`, and returns how many elements
 * it has so far. A draft of another series is dropped. A complete one becomes the entry's value.
 *
 * After beginning a draft, this ends the attempt, so that the host locks the transaction's keys and
 * repeats it with MODE_DRAFTS.
 */
export function openDraft(entry: Entry, type: u32, fields: u32): u32 {
  const series = seriesOf(type, fields);
  waitIfLocked(entry.hash);
  resume();
  let version = lookUpWithDraft(entry);
  const isNew = !isDraftOf(series, type);
  for (; !isDraftOf(series, type); version = lookUpWithDraft(entry)) {
    if (draft != 0) dropDraft();
    let result = checkRoom(entry, type, fields);
    if (result == WRITTEN) result = beginDraft(series, type, version);
    if (result != CONFLICT) checkResult(result);
  }
  if (isNew || !hasMode(MODE_DRAFTS)) interrupt(OUTCOME_NEW_DRAFT);
  if (statedCount(draft) == load<u32>(fields, HEAD_COUNT)) useDraft(entry, series);
  else if (statedCount(draft) > load<u32>(fields, HEAD_COUNT)) refuseWithStatus(STATUS_BUSY);
  return statedCount(draft);
}

/**
 * Checks that the whole collection will fit, before the first part is written. Parts are replicated
 * at once, so a draft that is refused halfway would stay on the replicas until it expires.
 */
function checkRoom(entry: Entry, type: u32, fields: u32): u32 {
  const length = load<u32>(fields, HEAD_LENGTH);
  const count = load<u32>(fields, HEAD_COUNT);
  if (length <= packedBytesMax || !fitsAsTree(type, entry.keyLength, length, count)) {
    return REFUSED | STATUS_NO_SPACE;
  }
  const bytes = valueCharge(type, length, count, 0);
  // The quota is checked twice. Until the commit, the old and the new value must fit together,
  // within the quota's slack, beyond which a follower may refuse batches. After the commit, the new
  // value must fit without the slack, but the old one no longer counts.
  const room = checkQuota(database(), bytes, 0, true);
  return room == WRITTEN ? checkQuota(database(), bytes, 0, false, chargeOfCurrent()) : room;
}

/** Writes the part of a tree that starts at a rank to scratch space, and returns its size. */
export function buildPart(head: u32, start: u32): u32 {
  return buildPartOfTree(head, seriesOf(itemKind(head), itemInlineAt(head)), start, scratchAt());
}

/**
 * Adds the part in scratch space to the key's draft, and returns the draft's number of elements. It
 * then unpins the lane for a moment, so that the tree nodes which the part has replaced can be
 * reused.
 *
 * If memory is short, only the attempt's first part (`isFirst`) reports a wait, which has a time
 * limit. After that the attempt has made progress, and ends as an ordinary step.
 */
export function addPart(entry: Entry, type: u32, bytes: u32, isFirst: bool): u32 {
  releaseTemporary();
  const at = temporary(bytes);
  memory.copy(at, scratchAt(), bytes);
  charge(bytes >> 6);
  let result = CONFLICT;
  while (result == CONFLICT) {
    const version = lookUpWithDraft(entry);
    if (!isDraftOf(load<u64>(at), type) || statedCount(draft) != load<u32>(at, PART_START)) {
      interrupt(OUTCOME_BUILDING);
    }
    result = fitsFeed(entry.keyLength, bytes) ? extendDraft(at, bytes, version, true)
      : REFUSED | STATUS_NO_SPACE;
  }
  if (result == NO_MEMORY && !isFirst) interrupt(OUTCOME_BUILDING);
  if (result != WRITTEN && result != NO_MEMORY) dropDraft();
  checkResult(result);
  const count = treeCount;
  pause();
  resume();
  return count;
}

/**
 * Copies a tree that the transaction has computed in its staging area to the key's draft, which
 * then is the entry's value. After `STAGED_STEP_WORK` it ends the attempt, and the next continues.
 */
export function draftStagedTree(entry: Entry): void {
  const head = entry.item;
  const type = itemKind(head);
  const end = spent + STAGED_STEP_WORK;
  liftBudget();
  while (!entry.hasDraft) {
    const first = openDraft(entry, type, itemInlineAt(head));
    for (let rank = first; !entry.hasDraft && rank < statedCount(head);) {
      if (spent > end) interrupt(OUTCOME_BUILDING);
      rank = addPart(entry, type, buildPart(head, rank), rank == first);
    }
  }
}

/** Makes the entry's draft the value of its key, and returns a result like `change`. */
export function storeDraft(entry: Entry): u32 {
  let result = CONFLICT;
  while (result == CONFLICT) {
    // An earlier write of the transaction may have evicted the draft.
    if (!isDraftDetached() && !findOwnDraft(entry)) return REFUSED | STATUS_BUSY;
    lookUp(entry.hash, entry.keyAt, entry.keyLength);
    result = commitDraft(versionOfPart(), entry.expiryMs, 0);
  }
  endCommit();
  if (result != WRITTEN) return result;
  entry.version = entry.witness = itemVersion(written);
  entry.draftCount = 0;
  return WRITTEN;
}
