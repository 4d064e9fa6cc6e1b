/**
 * Opens a key's collection. Whole values are stored packed. The first use of a large one builds its
 * tree, and swaps in the head with the same version and no feed record.
 *
 * A collection stays packed, and each request reads all of it, if its tree would take more than a
 * quarter of the arena, or if the arena has too few segments for the pools of nodes. The build is
 * charged afterwards. An attempt that has built a tree and exceeds its budget is repeated, so any
 * budget can read any collection.
 */
import { COUNTER_TREES_BUILT, count } from "../base/counters";
import { H_HAS_TREES, outboxAt_, outboxBytes_, packedBytesMax, segmentShift } from "../base/layout";
import { STATUS_CORRUPT } from "../base/wire";
import { chargeCursor, hasTrees, survivorReserve } from "../memory/allocator";
import { itemBaseVersion, itemKeyLength, itemKind } from "../memory/item";
import { needSegments } from "../memory/pendingItem";
import { freeHint } from "../memory/segment";
import { blocksEnd, temporaryAt } from "../memory/stagingArea";
import { estimateTreeBytes } from "../memory/treeNode";
import { buildTree, fitsAsTree, prepareBuild } from "../collection/build";
import { isTreeOpen, openCollection, packedLength } from "../collection/collection";
import { packedAt, packedCount, packedEnd } from "../collection/packedCollection";
import { buildSameHead, cursorOfHead, swapHead, treeNodeBytes } from "../collection/tree";
import {
  REPLACED_BYTES_MAX, UPDATE_OK, UPDATE_TOO_LARGE, abortUpdate, beginUpdate, openedSegments,
  updateResult,
} from "../collection/treeUpdate";
import { scratchAt } from "./response";
import {
  CONFLICT, NO_MEMORY, OVER_QUOTA, WRITTEN, current, entryAt, entryWord, quotaStatus,
} from "./write";

/** Besides the results of `write.ts`: this plus the status with which the request ends. */
export const REFUSED: u32 = 0x100;
export const OPENED: u32 = WRITTEN;

@inline
export function statusOfResult(result: u32): u32 {
  return result == OVER_QUOTA ? quotaStatus : result - REFUSED;
}

/** Scratch space has room for the largest value, and more than 100 KiB besides. */
@inline
export function scratchEnd(): u32 {
  return outboxAt_ + outboxBytes_ - REPLACED_BYTES_MAX;
}

/**
 * Opens `current`, which must be resident. Returns OPENED, or CONFLICT if the key has to be looked
 * up again, as after building its tree. A quota has charged for that already. The caller must own
 * the open staging area.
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
  if (!fitsAsTree(type, itemKeyLength(current), packedLength(), packedCount)) return false;
  const unusedAt = packedAt == scratchAt() ? packedEnd : scratchAt();
  // A value near the maximum size fills the scratch space.
  const usesStagingArea = temporaryAt - blocksEnd > scratchEnd() - unusedAt;
  return usesStagingArea ? prepareBuild(type, blocksEnd, temporaryAt)
    : prepareBuild(type, unusedAt, scratchEnd());
}

function build(hash: u64): u32 {
  const isBuilt = buildTree(itemBaseVersion(current));
  if (!isBuilt && updateResult == UPDATE_OK) return REFUSED | STATUS_CORRUPT;
  const head = isBuilt ? buildSameHead(current, 0) : 0;
  if (head == 0) return deferUpdate();
  if (!swapHead(entryAt, entryWord, hash, head)) return CONFLICT;
  chargeCursor(cursorOfHead, treeNodeBytes());
  count(COUNTER_TREES_BUILT);
  return WRITTEN;
}

/** Asks for more segments than the update got. Freeing only one would make it fail forever. */
export function deferUpdate(): u32 {
  needSegments(openedSegments + (openedSegments >> 2) + 2);
  return NO_MEMORY;
}
