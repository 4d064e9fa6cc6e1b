/**
 * Drafts: collections that are arriving in parts. A draft is a tree like any other, so it is
 * cleaned, evicted and charged to its quota, but the table has it under `draftHash`, where no
 * command sees it. The last part has no elements, and makes the draft the value of its key.
 *
 *   part   0 series u64 | 8 number of elements in the earlier parts u32 | 12 a packed value
 *
 * A key has one draft, which takes the parts of one series in their order. While no parts are
 * arriving, `stepwiseBuild.ts` may use it.
 */
import {
  H_HAS_TREES, L_COMMITTED_DRAFT, L_TEXT, laneAt, packedBytesMax, storedBytesMax,
} from "../base/layout";
import {
  PART_HEADER_BYTES, STATUS_BAD_REQUEST, STATUS_NO_SPACE, STATUS_TOO_LARGE,
} from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { chargeCursor, survivorReserve } from "../memory/allocator";
import { draftHash } from "../memory/hash";
import {
  ITEM_MERGED, ITEM_TREE, itemDatabase, itemExpiryMs, itemInlineAt, itemKind, markUnlinked,
} from "../memory/item";
import { isAlive, statedCount, valueLength } from "../memory/itemStatus";
import { PACKED_HEADER_BYTES, parseElement, statedCountAt } from "../memory/packed";
import { buildItem, discardPending } from "../memory/pendingItem";
import { isPersistent, storedValueCharge, usesQuota, valueCharge } from "../memory/quota";
import { retireTree } from "../memory/removedTrees";
import {
  DRAFT_BYTES, DRAFT_OFFSET, DRAFT_SERIES, HEAD_BASE_VERSION, HEAD_BYTES, HEAD_LENGTH, HEAD_SEEN,
  headNodeBytes, isBuildDraft,
} from "../memory/treeNode";
import { nowMs, versionAfter } from "../memory/version";
import { isApplyingBatch } from "../table/consistentCut";
import { detachDraft, dropEntry } from "../table/entry";
import { dropRecord, preparePart, publishRecord } from "../table/feed";
import { entryItem, findForWrite, foundAt, foundEntry, setLookupHint } from "../table/table";
import { initialPolicyState, policyStateAfter, poolAfterEdit, poolForNew } from "../policy/policy";
import { fitsAsTree } from "../collection/build";
import {
  addRoots, appendToTree, buildHead, cursorOfHead, discardHead, openTree, swapHead, treeCount,
  treeLength, treeNodeBytes,
} from "../collection/tree";
import {
  UPDATE_NO_MEMORY, UPDATE_OK, abortUpdate, addedBytes, beginUpdate, freeReplacedNodes,
  updateResult, useFreeLists,
} from "../collection/treeUpdate";
import { REFUSED, deferUpdate } from "./collectionAccess";
import { insertItem, wasChainFull } from "./insert";
import {
  CONFLICT, NO_MEMORY, WRITTEN, abortWrite, checkQuota, current, entryAt, entryWord, finishWrite,
  install, isQuotaChecked, nextVersion, present,
} from "./write";

export const PART_START: u32 = 8;
/** A part has at most so many elements, which bounds the work of its request. */
export const PART_ELEMENTS: u32 = 1024;
/** A draft expires so long after its last part. */
const DRAFT_TTL_MS: u64 = 300_000;
/** After so long without a part, its sender has probably failed. */
const DRAFT_IDLE_MS: u64 = 5000;

/** The key's draft, alive or not, as `findDraft` found it; or 0. */
export let draft: u32 = 0;
let draftAt: u32 = 0;
let draftEntry: u64 = 0;
let hash: u64 = 0;
let keyAt: u32 = 0;
let keyLength: u32 = 0;

/** Selects the key for the functions below. Those that write also need its `lookUp`. */
export function findDraft(keyHash: u64, at: u32, length: u32): void {
  hash = keyHash;
  keyAt = at;
  keyLength = length;
  setLookupHint(0, 0);
  draft = findForWrite(draftHash(hash), at, length) ? entryItem(foundEntry) : 0;
  draftAt = foundAt;
  draftEntry = foundEntry;
}

@inline
export function hasLiveDraft(): bool {
  return draft != 0 && isAlive(draft);
}

export function hasDraftOfParts(): bool {
  return hasLiveDraft() && !isBuildDraft(draft);
}

export function isDraftInUse(): bool {
  return hasDraftOfParts() && itemExpiryMs(draft) + DRAFT_IDLE_MS > nowMs + DRAFT_TTL_MS;
}

export function isDraftOf(series: u64, type: u32): bool {
  if (!hasDraftOfParts() || itemKind(draft) != type) return false;
  return load<u64>(itemInlineAt(draft), DRAFT_SERIES) == series;
}

export function dropDraft(): void {
  if (dropEntry(draftAt, draftEntry, draftHash(hash), 0)) markUnlinked(draft);
}

/** Replaces any draft with an empty one. Returns NO_MEMORY, or CONFLICT to look it up again. */
export function beginDraft(series: u64, type: u32, version: u64): u32 {
  // The insert takes the free entry that the last lookup has seen.
  findDraft(hash, keyAt, keyLength);
  if (draft != 0) {
    if (!isDraftOf(series, type)) dropDraft();
    return CONFLICT;
  }
  if (!fitsAsTree(type, keyLength, 0, 0)) return REFUSED | STATUS_NO_SPACE;
  return insertDraft(series, type, version, nowMs + DRAFT_TTL_MS, 0);
}

/** Like `beginDraft`, if the last lookup was a `findDraft` that found none. */
export function insertDraft(series: u64, type: u32, version: u64, expiryMs: u64, offset: u32): u32 {
  atomic.store<u32>(H_HAS_TREES, 1);
  const at = laneAt + L_TEXT;
  memory.fill(at, 0, DRAFT_BYTES);
  store<u32>(at, PACKED_HEADER_BYTES, HEAD_LENGTH);
  store<u64>(at, series, DRAFT_SERIES);
  store<u32>(at, offset, DRAFT_OFFSET);
  const head = buildItem(
    poolForNew(draftHash(hash)), version, expiryMs, ITEM_TREE | ITEM_MERGED, true,
    keyAt, keyLength, at, DRAFT_BYTES, type, initialPolicyState(),
  );
  if (head == 0) return NO_MEMORY;
  return insertItem(draftHash(hash), head) || !wasChainFull ? CONFLICT : NO_MEMORY;
}

/** Adds the elements of the draft's next part. Returns a result like `change`. */
export function extendDraft(partAt: u32, partBytes: u32, version: u64, isMerge: bool): u32 {
  beginUpdate(hash, survivorReserve());
  useFreeLists();
  openTree(draft);
  let result = appendElements(partAt + PART_HEADER_BYTES, partAt + partBytes);
  if (result == WRITTEN) result = checkGrowth(isMerge);
  if (result == WRITTEN) result = publishDraft(partAt, partBytes, version);
  if (result != WRITTEN) abortUpdate();
  return result;
}

function appendElements(packed: u32, end: u32): u32 {
  const type = itemKind(draft);
  const elements: u32 = end - packed < PACKED_HEADER_BYTES ? 0 : statedCountAt(type, packed);
  if (elements - 1 >= PART_ELEMENTS) return REFUSED | STATUS_BAD_REQUEST;
  if (treeCount == 0) addRoots();
  chargeBudget(4 * elements);
  let at = packed + PACKED_HEADER_BYTES;
  for (let n: u32 = 0; n < elements && updateResult == UPDATE_OK; n++) {
    const next = parseElement(type, at, end);
    if (next == 0) return REFUSED | STATUS_BAD_REQUEST;
    if (PACKED_HEADER_BYTES + next - at > storedBytesMax) return REFUSED | STATUS_TOO_LARGE;
    if (!appendToTree(at, next - at)) return REFUSED | STATUS_BAD_REQUEST;
    freeReplacedNodes(false);
    at = next;
  }
  if (updateResult == UPDATE_NO_MEMORY) return deferUpdate();
  if (updateResult != UPDATE_OK) return REFUSED | STATUS_NO_SPACE;
  return at == end ? WRITTEN : REFUSED | STATUS_BAD_REQUEST;
}

export function chargeOfCurrent(): i64 {
  return current != 0 && usesQuota(current) ? storedValueCharge(current) : 0;
}

/** A quota need not have room for both the draft and the value that it will replace. */
function checkGrowth(isMerge: bool): u32 {
  const type = itemKind(draft);
  if (!fitsAsTree(type, keyLength, treeLength, treeCount)) return REFUSED | STATUS_NO_SPACE;
  if (isApplyingBatch) return WRITTEN;
  const charge = valueCharge(type, treeLength, treeCount, treeNodeBytes());
  const bytes = charge - storedValueCharge(draft);
  return checkQuota(itemDatabase(draft), bytes, 0, isMerge, chargeOfCurrent());
}

/** `buildHead` for the draft. */
export function buildDraftHead(version: u64, expiryMs: u64): u32 {
  const policyState = policyStateAfter(draft);
  return buildHead(draft, poolAfterEdit(policyState), version, expiryMs, ITEM_MERGED, policyState);
}

/** `swapHead` for the draft. */
export function swapDraft(head: u32): bool {
  if (!swapHead(draftAt, draftEntry, draftHash(hash), head)) return false;
  chargeCursor(cursorOfHead, u32(max<i32>(addedBytes, 0)));
  return true;
}

function publishDraft(partAt: u32, partBytes: u32, version: u64): u32 {
  const head = buildDraftHead(version, nowMs + DRAFT_TTL_MS);
  if (head == 0) return deferUpdate();
  if (!preparePart(head, partAt, partBytes)) {
    discardHead(head);
    return NO_MEMORY;
  }
  if (!swapDraft(head)) {
    dropRecord();
    return CONFLICT;
  }
  publishRecord();
  return WRITTEN;
}

/** The version of a local write's next part. A durable database orders its records by version. */
export function versionOfPart(): u64 {
  return max<u64>(nextVersion(hash), hasLiveDraft() ? versionAfter(draft) : 0);
}

/** Whether `commitDraft` has taken the draft out of the table, so that it cannot be found again. */
@inline
export function isDraftDetached(): bool {
  return load<u32>(laneAt, L_COMMITTED_DRAFT) != 0;
}

/**
 * Makes the draft the key's value, and returns a result like `change`. It may be repeated after a
 * CONFLICT, and `endCommit` must follow. No two heads may share nodes, because a cleaner moves them
 * for one. So the draft leaves the table first, and cleaners leave its nodes alone meanwhile.
 */
export function commitDraft(version: u64, expiryMs: u64, flags: u32): u32 {
  if (valueLength(draft) <= packedBytesMax) return REFUSED | STATUS_BAD_REQUEST;
  const room = expiryMs == 0 ? checkPersistence(flags != 0) : WRITTEN;
  if (room != WRITTEN) return room;
  const policyState = policyStateAfter(draft);
  const pool = poolAfterEdit(policyState);
  const head = buildItem(
    pool, version, expiryMs, ITEM_TREE | flags, present == 0,
    keyAt, keyLength, itemInlineAt(draft), HEAD_BYTES, itemKind(draft), policyState,
  );
  if (head == 0) return NO_MEMORY;
  store<u64>(itemInlineAt(head), version, HEAD_BASE_VERSION);
  store<u32>(itemInlineAt(head), 0, HEAD_SEEN);
  const result = publishHead(head);
  if (result != WRITTEN) return result;
  finishCommit();
  chargeCursor(pool, headNodeBytes(head));
  finishWrite(hash, head, itemKind(head));
  return WRITTEN;
}

/** A draft has a TTL, so a quota in the mode volatile has not refused it yet. */
function checkPersistence(isMerge: bool): u32 {
  if (isApplyingBatch || isQuotaChecked) return WRITTEN;
  const removed = current != 0 && isPersistent(current) ? chargeOfCurrent() : 0;
  return checkQuota(itemDatabase(draft), 0, storedValueCharge(draft) - removed, isMerge);
}

function publishHead(head: u32): u32 {
  const partAt = laneAt + L_TEXT;
  store<u64>(partAt, load<u64>(itemInlineAt(draft), DRAFT_SERIES));
  store<u32>(partAt, statedCount(draft), PART_START);
  if (!preparePart(head, partAt, PART_HEADER_BYTES)) {
    discardPending(head, true);
    return NO_MEMORY;
  }
  if (!isDraftDetached() && !takeDraft()) {
    abortWrite(head);
    return CONFLICT;
  }
  return install(hash, head, present == 0 ? 0 : entryAt, entryWord);
}

/** Takes the draft out of the table for a commit. Returns false if its entry has changed. */
export function takeDraft(): bool {
  atomic.store<u32>(laneAt, draft, L_COMMITTED_DRAFT);
  if (detachDraft(draftAt, draftEntry)) return true;
  finishCommit();
  return false;
}

/** Lets cleaners decide about the draft's nodes again. */
export function finishCommit(): void {
  atomic.store<u32>(laneAt, 0, L_COMMITTED_DRAFT);
}

/** Frees a draft that has left the table and has not become the key's value. */
export function endCommit(): void {
  if (!isDraftDetached()) return;
  retireTree(draft);
  finishCommit();
}
