/** Adds and removes the chunks of the open tree's large elements (`memory/largeElement.ts`). */
import { L_REFERENCE, laneAt } from "../base/layout";
import { chargeBudget } from "../base/workBudget";
import {
  REFERENCE_BYTES, chunkBytes, chunkRoot, findChunk, firstChunkKey, isLargeElement, referredBytes,
  setChunkRoot, writeReference,
} from "../memory/largeElement";
import {
  NODE_OF_CHUNKS, childCount, childKey, childNode, firstKey, nodeEntries, nodeLevel,
} from "../memory/treeNode";
import { extendPath, removeEntries, seekRank } from "./path";
import { newLeafOfOne } from "./splice";
import { UPDATE_OK, replaceNode, updateResult } from "./treeUpdate";

/** The size of the entry for an element of `bytes`. */
@inline
export function entryBytesFor(bytes: u32): u32 {
  return isLargeElement(bytes) ? REFERENCE_BYTES : bytes;
}

/** A reference, valid until the next one, to chunks that start with the sort key `key`. */
export function referenceTo(type: u32, element: u32, key: u64): u32 {
  writeReference(laneAt + L_REFERENCE, type, element, key);
  return laneAt + L_REFERENCE;
}

/** The entry for a new element. If that is a reference, `addChunks` must follow. */
@inline
export function entryFor(type: u32, element: u32, bytes: u32): u32 {
  return isLargeElement(bytes) ? referenceTo(type, element, nextChunkKey()) : element;
}

function nextChunkKey(): u64 {
  return chunkRoot == 0 ? 0 : firstKey(findChunk(chunkRoot, u64.MAX_VALUE)) + 1;
}

/** Overwrites the path. */
export function addChunks(reference: u32, element: u32): void {
  const end = element + referredBytes(reference);
  let key = firstChunkKey(reference);
  for (let at = element; at < end && updateResult == UPDATE_OK; at += chunkBytes(), key++) {
    const bytes = min<u32>(chunkBytes(), end - at);
    if (chunkRoot == 0) {
      setChunkRoot(newLeafOfOne(NODE_OF_CHUNKS, key, at, bytes, 0));
    } else {
      seekRank(chunkRoot, u32.MAX_VALUE);
      setChunkRoot(extendPath(key, at, bytes));
    }
    chargeBudget(4);
  }
}

/** Overwrites the path. */
export function removeChunks(reference: u32): void {
  if (updateResult != UPDATE_OK) return;
  const count = (referredBytes(reference) - 1) / chunkBytes() + 1;
  const root = removeEntries(chunkRoot, rankOfChunk(firstChunkKey(reference)), count);
  const isEmpty = root != 0 && nodeEntries(root) == 0;
  if (isEmpty) replaceNode(root);
  setChunkRoot(isEmpty ? 0 : root);
  chargeBudget(4);
}

function rankOfChunk(key: u64): u32 {
  let rank: u32 = 0;
  for (let node = chunkRoot; nodeLevel(node) != 0;) {
    const last = nodeEntries(node) - 1;
    let index: u32 = 0;
    while (index < last && childKey(node, index + 1) <= key) rank += childCount(node, index++);
    node = childNode(node, index);
  }
  return rank;
}
