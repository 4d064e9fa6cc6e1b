/** The open collection: one interface to the open tree and the open packed collection. */
import { flattenRoot } from "../memory/flatten";
import { itemInlineAt, itemKind } from "../memory/item";
import { copyValue, isPaged, valueLength } from "../memory/itemStatus";
import { chunkRoot } from "../memory/largeElement";
import { PACKED_HEADER_BYTES, digestOf } from "../memory/packed";
import { isTree } from "../memory/treeNode";
import {
  findInPacked, movePacked, openPacked, packedAt, packedCount, packedElement, packedEnd, packedRank,
  replaceInPacked, seekPacked, seekPackedMember, splicePacked,
} from "./packedCollection";
import { streamSortKey } from "./streamLayout";
import {
  countBefore, findInTree, openBuiltTree, openTree, putInTree, rankInTree, rankRoot, removeFromTree,
  replaceInTree, treeCount, treeDigest, treeLength,
} from "./tree";

export let isTreeOpen: bool = false;
let type: u32 = 0;

/** Opens a resident item, and copies a paged value to `scratchAt`. False if it is damaged. */
export function openCollection(item: u32, scratchAt: u32): bool {
  type = itemKind(item);
  isTreeOpen = isTree(item);
  if (isTreeOpen) {
    openTree(item);
    return true;
  }
  if (!isPaged(item)) return openPacked(type, itemInlineAt(item), valueLength(item));
  copyValue(scratchAt, item, valueLength(item));
  return openPacked(type, scratchAt, valueLength(item));
}

/** Opens a packed value. False if it is damaged. */
export function openValue(kind: u32, at: u32, length: u32): bool {
  type = kind;
  isTreeOpen = false;
  return openPacked(kind, at, length);
}

export function openEmpty(kind: u32, scratchAt: u32): void {
  store<u32>(scratchAt, 0);
  openValue(kind, scratchAt, PACKED_HEADER_BYTES);
}

/** Continues with the tree that `buildTree` has made of the packed collection. */
export function useBuiltTree(): void {
  isTreeOpen = true;
}

/** Opens a tree whose nodes are elsewhere, so that only its size may be used. */
export function openSizeOfTree(kind: u32, length: u32, count: u32): void {
  isTreeOpen = true;
  openBuiltTree(kind, 0, length, count, 0, 0, 0);
}

/** Continues with a packed copy at `scratchAt`, which can be changed. */
export function packInScratch(scratchAt: u32): void {
  if (!isTreeOpen) {
    movePacked(scratchAt);
    return;
  }
  isTreeOpen = false;
  flattenRoot(type, rankRoot(), chunkRoot, treeCount, scratchAt);
  openPacked(type, scratchAt, treeLength);
}

@inline
export function elementCount(): u32 {
  return isTreeOpen ? treeCount : packedCount;
}

@inline
export function packedLength(): u32 {
  return isTreeOpen ? treeLength : packedEnd - packedAt;
}

export function collectionDigest(): u64 {
  return isTreeOpen ? treeDigest : digestOf(type, packedAt, packedEnd - packedAt);
}

/** Returns the element of a member or a reference to it, or 0. */
@inline
export function findMember(at: u32, length: u32): u32 {
  return isTreeOpen ? findInTree(at, length) : findInPacked(at, length);
}

/** The rank of the element that `findMember` has just returned. */
export function rankOfFound(element: u32): u32 {
  return isTreeOpen ? rankInTree(element) : packedRank;
}

/** In a sorted set: the number of elements before this sort key and member. */
export function rankOfScore(key: u64, at: u32, length: u32): u32 {
  if (isTreeOpen) return countBefore(rankRoot(), key, at, length);
  seekPacked(key, at, length);
  return packedRank;
}

/** In a stream: the number of elements before this member. */
export function rankOfMember(at: u32, length: u32): u32 {
  if (isTreeOpen) return countBefore(rankRoot(), streamSortKey(at, length), at, length);
  seekPackedMember(at, length);
  return packedRank;
}

/** See `replaceInTree`. */
export function replaceFound(old: u32, element: u32, bytes: u32): void {
  if (isTreeOpen) replaceInTree(old, element, bytes);
  else replaceInPacked(old, element, bytes);
}

/** See `putInTree`. */
export function putAtRank(rank: u32, removed: u32, element: u32, bytes: u32): void {
  if (isTreeOpen) putInTree(rank, removed, element, bytes);
  else splicePacked(packedElement(rank), removed, element, bytes);
}

/** See `removeFromTree`. */
export function removeAtRank(rank: u32, count: u32): void {
  if (isTreeOpen) removeFromTree(rank, count);
  else splicePacked(packedElement(rank), count, 0, 0);
}
