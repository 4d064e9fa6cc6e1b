/**
 * Builds the tree of a very large packed value in steps, between which the thread serves others.
 * Each request that needs the tree extends the key's draft (`draft.ts`), and is then repeated. All
 * progress is in the draft's head, so any lane can take the next step. No step has a feed record.
 *
 * Members in random order would each copy another leaf. So the build makes several passes over the
 * value, and each inserts one range of hashes.
 *
 * A draft is lost if it is evicted, or its key is overwritten. That could happen every time, so the
 * key's next tree is built at once. The same build decides whether a value is damaged.
 */
import { COUNTER_TREES_BUILT, count } from "../base/counters";
import { L_EDITED, laneAt, packedBytesMax } from "../base/layout";
import { chargeBudget, spent } from "../base/workBudget";
import { chargeCursor, survivorReserve } from "../memory/allocator";
import { draftHash } from "../memory/hash";
import {
  itemBaseVersion, itemInlineAt, itemInlineLength, itemKeyAt, itemKeyLength, itemKind, itemVersion,
} from "../memory/item";
import { isPaged, statedCount, valueLength } from "../memory/itemStatus";
import {
  PACKED_HEADER_BYTES, fixedHash, memberAt, memberLength, parseElement,
} from "../memory/packed";
import { readPageRange } from "../memory/pages";
import { DRAFT_OFFSET, DRAFT_PASS, DRAFT_SERIES, isBuildDraft, isTree } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import { forgetLostBuild, hasLostBuild, noteLostBuild } from "../table/lostBuilds";
import { onHit, onWritten } from "../policy/policy";
import { buildCost, fitsAsTree, isSequential } from "../collection/build";
import {
  addRoots, appendToTree, buildSameHead, cursorOfHead, discardHead, openTree, setBaseVersion,
  swapHead, treeCount, treeNodeBytes,
} from "../collection/tree";
import {
  UPDATE_NO_MEMORY, UPDATE_OK, abortUpdate, beginUpdate, freeReplacedNodes, updateResult,
  useFreeLists,
} from "../collection/treeUpdate";
import { deferUpdate, openCurrent } from "./collectionAccess";
import {
  buildDraftHead, draft, dropDraft, endCommit, findDraft, finishCommit, hasDraftOfParts,
  hasLiveDraft, insertDraft, swapDraft, takeDraft,
} from "./draft";
import { scratchAt } from "./response";
import { CONFLICT, NO_MEMORY, current, entryAt, entryWord } from "./write";

/** Besides the results of `write.ts`: a step has been taken, and the request must be repeated. */
export const BUILDING: u32 = 4;

/** A draft expires so long after its last step. */
const BUILD_TTL_MS: u64 = 10_000;
const PASSES_MAX: u32 = 16;
const INSERT_COST: u32 = 4;
/** A paged value is copied to scratch space in windows of this size, or that of an element. */
const WINDOW_BYTES: u32 = 64 << 10;

/** The position of the running step in the packed value. */
let pass: u32 = 0;
let offset: u32 = 0;

/** By default WORK_BUDGET. Like the next, it shrinks with the trees of a test. */
@inline
function stepWork(): u32 {
  return 4 * packedBytesMax;
}

/** The highest `buildCost` of a tree that is built at once, and the elements of a pass. */
@inline
function shortBuildMax(): u32 {
  return 8 * packedBytesMax;
}

/** Like `openCurrent`, but may return BUILDING. */
export function openInSteps(hash: u64): u32 {
  if (isTree(current) || !needsSteps()) return openCurrent(hash);
  findDraft(hash, itemKeyAt(current), itemKeyLength(current));
  if (draft == 0) return beginBuild(hash);
  // The parts that are arriving must not be disturbed.
  if (hasDraftOfParts()) return openCurrent(hash);
  if (!hasLiveDraft() || !isDraftOfCurrent()) return abandonBuild();
  pass = load<u32>(itemInlineAt(draft), DRAFT_PASS);
  offset = load<u32>(itemInlineAt(draft), DRAFT_OFFSET);
  return pass == passCount() ? finishBuild(hash) : takeStep(hash);
}

/** Call before storing a value that may have the version and the pages of an earlier one. */
export function dropBuild(hash: u64, keyAt: u32, keyLength: u32): void {
  findDraft(hash, keyAt, keyLength);
  for (; draft != 0 && isBuildDraft(draft); findDraft(hash, keyAt, keyLength)) dropDraft();
}

function needsSteps(): bool {
  const length = valueLength(current);
  return buildCost(length, statedCount(current)) > shortBuildMax()
    && fitsAsTree(itemKind(current), itemKeyLength(current), length, statedCount(current));
}

function passCount(): u32 {
  if (isSequential(itemKind(current))) return 1;
  return min<u32>(statedCount(current) / shortBuildMax() + 1, PASSES_MAX);
}

/** Two values can have one version. This hashes the value or its page list, wherever they move. */
function seriesOfCurrent(): u64 {
  return fixedHash(itemInlineAt(current), itemInlineLength(current));
}

function isDraftOfCurrent(): bool {
  return itemVersion(draft) == itemVersion(current) && itemKind(draft) == itemKind(current)
    && load<u64>(itemInlineAt(draft), DRAFT_SERIES) == seriesOfCurrent();
}

function beginBuild(hash: u64): u32 {
  if (hasLostBuild(hash)) {
    const result = openCurrent(hash);
    if (result != NO_MEMORY) forgetLostBuild(hash);
    return result;
  }
  return insertDraft(
    seriesOfCurrent(), itemKind(current), itemVersion(current), nowMs + BUILD_TTL_MS,
    PACKED_HEADER_BYTES,
  );
}

function abandonBuild(): u32 {
  dropDraft();
  return CONFLICT;
}

function takeStep(hash: u64): u32 {
  // The memory for the tree should come from other keys.
  onHit(hash, current);
  onWritten(draftHash(hash), false);
  beginUpdate(hash, survivorReserve());
  useFreeLists();
  openTree(draft);
  if (!addElements(spent + stepWork())) {
    abortUpdate();
    return updateResult == UPDATE_NO_MEMORY ? deferUpdate() : abandonBuild();
  }
  const head = buildDraftHead(itemVersion(current), nowMs + BUILD_TTL_MS);
  if (head != 0) {
    store<u32>(itemInlineAt(head), pass, DRAFT_PASS);
    store<u32>(itemInlineAt(head), offset, DRAFT_OFFSET);
  }
  if (head == 0 || !swapDraft(head)) abortUpdate();
  return head == 0 ? deferUpdate() : BUILDING;
}

/** Continues the pass until `spentMax`. False if the value is damaged or the update has failed. */
function addElements(spentMax: u32): bool {
  const length = valueLength(current);
  let windowBytes = WINDOW_BYTES;
  while (offset < length) {
    const start = offset;
    const bytes = min<u32>(windowBytes, length - start);
    const at = isPaged(current) ? scratchAt() : itemInlineAt(current) + start;
    if (isPaged(current)) readPageRange(itemInlineAt(current), start, bytes, at);
    chargeBudget(bytes >> 10);
    if (!addWindow(at, at + bytes, spentMax)) return false;
    if (offset == start && start + bytes == length) return false;
    if (offset != start && spent >= spentMax) return true;
    windowBytes = offset == start ? 2 * bytes : WINDOW_BYTES;
  }
  pass++;
  offset = PACKED_HEADER_BYTES;
  return true;
}

/** Like `addElements`, for those that lie wholly before `end`. */
function addWindow(at: u32, end: u32, spentMax: u32): bool {
  const type = itemKind(current);
  const passes = passCount();
  for (let n: u32 = 0; n == 0 || spent < spentMax; n++) {
    const next = parseElement(type, at, end);
    if (next == 0) break;
    if ((n & 7) == 0) chargeBudget(1);
    if (passes == 1 || passOfMember(passes) == pass) {
      if (treeCount == 0) addRoots();
      if (updateResult != UPDATE_OK || !appendToTree(at, next - at)) return false;
      if (updateResult != UPDATE_OK) return false;
      freeReplacedNodes(false);
      chargeBudget(INSERT_COST);
    }
    offset += next - at;
    at = next;
  }
  return true;
}

@inline
function passOfMember(passes: u32): u32 {
  return u32(((fixedHash(memberAt, memberLength) >> 32) * passes) >> 32);
}

/** Gives the draft's nodes to a head with the version of the packed value, like `commitDraft`. */
function finishBuild(hash: u64): u32 {
  if (statedCount(draft) != statedCount(current)) return abandonBuild();
  beginUpdate(hash, survivorReserve());
  openTree(draft);
  setBaseVersion(itemBaseVersion(current));
  const head = buildSameHead(current, 0);
  if (head == 0) return deferUpdate();
  // Lane recovery reads the head of a lane that has taken a draft.
  store<u32>(laneAt, head, L_EDITED);
  if (!takeDraft()) {
    discardHead(head);
  } else if (swapHead(entryAt, entryWord, hash, head)) {
    finishCommit();
    chargeCursor(cursorOfHead, treeNodeBytes());
    count(COUNTER_TREES_BUILT);
  } else {
    noteLostBuild(hash);
    endCommit();
  }
  return CONFLICT;
}
