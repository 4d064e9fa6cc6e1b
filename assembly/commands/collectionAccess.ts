/**
 * The parts that ELEMENTS and EDIT share: opening the key's collection, and their responses.
 *
 * SET and MERGE store packed values. The first of these commands on a large one builds its tree,
 * and swaps in the head with the same version and no feed record.
 *
 *   response body   0 count u32 | 4 packed length u32 | 8 result u64 | 16 form u32
 *                   20 the returned elements, as a packed value
 */
import { copyVectors } from "../base/bytes";
import { COUNTER_TREES_BUILT, count } from "../base/counters";
import { H_HAS_TREES, outboxAt_, outboxBytes_, packedBytesMax, segmentShift } from "../base/layout";
import {
  COLLECTION_HEADER_BYTES, FLAG_WITH_META, FORM_PACKED, FORM_TREE, STATUS_CORRUPT,
} from "../base/wire";
import { chargeCursor, hasTrees, survivorReserve } from "../memory/allocator";
import { itemKeyLength, itemKind, itemVersion } from "../memory/item";
import { PACKED_HEADER_BYTES, stringsOf } from "../memory/packed";
import { needSegments } from "../memory/pendingItem";
import { freeHint } from "../memory/segment";
import { copyRanks, estimateTreeBytes } from "../memory/treeNode";
import { buildTree, elementBytesMax, fitsAsTree, prepareBuild } from "../collection/build";
import { elementCount, isTreeOpen, openCollection, packedLength } from "../collection/collection";
import {
  UPDATE_OK, UPDATE_TOO_LARGE, REPLACED_BYTES_MAX, abortUpdate, beginUpdate, openedSegments,
  updateResult,
} from "../collection/treeUpdate";
import {
  largestElement, packedAt, packedCount, packedElement, packedEnd, skipElements,
} from "../collection/packedCollection";
import { buildSameHead, cursorOfHead, swapHead, treeNodeBytes } from "../collection/tree";
import { has, kind } from "./request";
import { respondBody, scratchAt } from "./response";
import { CONFLICT, NO_MEMORY, WRITTEN, current, entryAt, entryWord } from "./write";

/** Besides the results of `write.ts`: this plus the status with which the request ends. */
export const REFUSED: u32 = 0x100;
export const OPENED: u32 = WRITTEN;

const BODY_LENGTH: u32 = 4;
const BODY_RESULT: u32 = 8;
const BODY_FORM: u32 = 16;

/** The fields of the next response. */
let responseCount: u32 = 0;
let responseLength: u32 = 0;
let responseForm: u32 = 0;
let responseItem: u32 = 0;

/** Scratch space has room for the largest value, and more than 100 KiB besides. */
@inline
export function scratchEnd(): u32 {
  return outboxAt_ + outboxBytes_ - REPLACED_BYTES_MAX;
}

/**
 * Opens `current`, which must be resident. Returns OPENED, or CONFLICT if the key has to be looked
 * up again, as after building its tree. A quota has charged for that already.
 */
export function openCurrent(hash: u64): u32 {
  if (!openCollection(current, scratchAt())) return REFUSED | STATUS_CORRUPT;
  if (isTreeOpen || packedLength() <= packedBytesMax || !mayBuild()) return OPENED;
  const bytes = estimateTreeBytes(itemKind(current), packedLength(), packedCount);
  // One more each for the rounding of leaves and branches, and for the head.
  const needed = u32(bytes >> u64(segmentShift)) + 3;
  if (!hasTrees()) atomic.store<u32>(H_HAS_TREES, 1);
  if (freeHint() < survivorReserve() + needed) {
    needSegments(needed);
    return NO_MEMORY;
  }
  beginUpdate(hash, survivorReserve());
  const result = build(hash);
  if (result != WRITTEN) abortUpdate();
  return updateResult == UPDATE_TOO_LARGE ? OPENED : result == WRITTEN ? CONFLICT : result;
}

/** A collection that cannot be a tree stays packed, and each request then reads all of it. */
function mayBuild(): bool {
  const type = itemKind(current);
  if (largestElement > elementBytesMax()) return false;
  if (!fitsAsTree(type, itemKeyLength(current), packedLength(), packedCount)) return false;
  return prepareBuild(type, packedAt == scratchAt() ? packedEnd : scratchAt(), scratchEnd());
}

function build(hash: u64): u32 {
  const isBuilt = buildTree(itemVersion(current));
  if (!isBuilt && updateResult == UPDATE_OK) return REFUSED | STATUS_CORRUPT;
  const head = isBuilt ? buildSameHead(current, 0) : 0;
  if (head == 0) return deferUpdate();
  if (!swapHead(entryAt(), entryWord(), hash, head)) return CONFLICT;
  chargeCursor(cursorOfHead(), treeNodeBytes());
  count(COUNTER_TREES_BUILT);
  return WRITTEN;
}

/** Asks for more segments than the update got. Freeing only one would make it fail forever. */
export function deferUpdate(): u32 {
  needSegments(openedSegments + (openedSegments >> 2) + 2);
  return NO_MEMORY;
}

/** The next response describes `item`, which may be 0 if the key no longer exists. */
export function describe(item: u32, count: u32, length: u32, form: u32): void {
  responseItem = item;
  responseCount = count;
  responseLength = length;
  responseForm = form;
}

/** Like `describe`, with the properties of the open collection. */
export function describeOpen(item: u32): void {
  const length = item == 0 ? 0 : packedLength();
  describe(item, elementCount(), length, isTreeOpen ? FORM_TREE : FORM_PACKED);
}

/** Writes a response except for its last `bytes`, and returns their offset. */
export function respondDescribed(encoding: u32, result: u64, bytes: u32): u32 {
  const subject = has(FLAG_WITH_META) ? responseItem : 0;
  const at = respondBody(subject, encoding, COLLECTION_HEADER_BYTES + bytes);
  store<u32>(at, responseCount);
  store<u32>(at, responseLength, BODY_LENGTH);
  store<u64>(at, result, BODY_RESULT);
  store<u32>(at, responseForm, BODY_FORM);
  return at + COLLECTION_HEADER_BYTES;
}

/** Writes a response except for its `count` elements of `bytes`, and returns their offset. */
export function respondElements(result: u64, count: u32, bytes: u32): u32 {
  const at = respondDescribed(kind(), result, PACKED_HEADER_BYTES + bytes);
  store<u32>(at, stringsOf(kind(), count));
  return at + PACKED_HEADER_BYTES;
}

/** Responds with adjacent elements, which may be in scratch space. */
export function respondRun(result: u64, count: u32, from: u32, bytes: u32): void {
  const to = respondElements(result, count, bytes);
  if (from - to < bytes) memory.copy(to, from, bytes);
  else copyVectors(to, from, bytes);
}

/** Responds with `count` elements of the open collection. In a tree, ranks are those of `root`. */
export function respondRanks(result: u64, root: u32, rank: u32, count: u32): void {
  if (count == 0) {
    respondElements(result, 0, 0);
  } else if (isTreeOpen) {
    const bytes = copyRanks(root, rank, rank + count, 0);
    copyRanks(root, rank, rank + count, respondElements(result, count, bytes));
  } else {
    const from = packedElement(rank);
    respondRun(result, count, from, skipElements(from, count) - from);
  }
}
