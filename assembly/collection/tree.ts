/**
 * The open tree: this instance's copy of a head's fields. Changes go to the update and update the
 * copy, from which `buildHead` makes the next head. It is valid only while the lane stays pinned.
 */
import { copyBytes } from "../base/bytes";
import { leafBytesMax } from "../base/layout";
import { TYPE_LIST, TYPE_STREAM } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { allocate, commitItem, undoAllocation } from "../memory/allocator";
import {
  ITEM_LOCATED, ITEM_MERGED, ITEM_TREE, STATE_LIVE, expiryFrom, isRenewed, itemBytesFor,
  itemExpiryMs, itemFlags, itemInlineAt, itemKeyAt, itemKeyLength, itemKind, itemPolicyState,
  itemVersion, lifetimeFor, locationBytes, writeItemHeader,
} from "../memory/item";
import {
  chunkRoot, elementBytesOf, elementHashOf, isReference, scoreOf, setChunkRoot,
} from "../memory/largeElement";
import { fixedHash, hasScores, memberAt, memberLength, scoreKey } from "../memory/packed";
import { LOCATION_NONE, inheritLocation, itemLocation, setLocation } from "../memory/stub";
import {
  DRAFT_BYTES, HEAD_BASE_VERSION, HEAD_BYTES, HEAD_CHUNK_ROOT, HEAD_COUNT, HEAD_DIGEST, HEAD_LENGTH,
  HEAD_NODE_BYTES, HEAD_ROOT, HEAD_SCORE_ROOT, HEAD_SEEN, LEAF_ENTRY_BYTES, NODE_BY_SCORE,
  NODE_OF_CHUNKS, NODE_OF_LIST, isDraft, isTree, leafElement, leafKey, nodeBytes, nodeEntries,
  nodeOrder,
} from "../memory/treeNode";
import { replaceEntry, setRemoving } from "../table/entry";
import { entryItem } from "../table/table";
import { poolAfter } from "../policy/policy";
import { addChunks, entryBytesFor, entryFor, removeChunks } from "./chunks";
import { digestAfterSplice, forgetKnownSum } from "./listDigest";
import { beginScoreRange, removeByMember } from "./scoreRange";
import {
  UPDATE_OK, commitUpdate, addedBytes, updateReserve, updateResult, finishUpdate,
} from "./treeUpdate";
import {
  extendPath, pathElement, pathIndex, pathNode, pathRank, removeEntries, rewritePath, seek,
  seekNode, seekRank, splicePath,
} from "./path";
import { FIRST_LABEL, copyNode, newLeaf } from "./splice";
import { streamSortKey } from "./streamLayout";

export let treeLength: u32 = 0;
export let treeCount: u32 = 0;
export let treeDigest: u64 = 0;
let type: u32 = 0;
let root: u32 = 0;
let scoreRoot: u32 = 0;
let baseVersion: u64 = 0;
let publishedBytes: u32 = 0;
/** The member that was sought last, and its sort key. */
let soughtAt: u32 = 0;
let soughtLength: u32 = 0;
let soughtKey: u64 = 0;
/** The cursor of the head that was built last. */
export let cursorOfHead: u32 = 0;

export function openTree(head: u32): void {
  const at = itemInlineAt(head);
  type = itemKind(head);
  treeLength = load<u32>(at, HEAD_LENGTH);
  treeCount = load<u32>(at, HEAD_COUNT);
  root = load<u32>(at, HEAD_ROOT);
  scoreRoot = load<u32>(at, HEAD_SCORE_ROOT);
  treeDigest = load<u64>(at, HEAD_DIGEST);
  baseVersion = load<u64>(at, HEAD_BASE_VERSION);
  publishedBytes = load<u32>(at, HEAD_NODE_BYTES);
  setChunkRoot(load<u32>(at, HEAD_CHUNK_ROOT));
  forgetKnownSum();
}

/** Opens the tree that the update has built from a packed value of this version. */
export function openBuiltTree(
  kind: u32, version: u64, length: u32, count: u32, digest: u64, byMember: u32, byScore: u32,
): void {
  type = kind;
  treeLength = length;
  treeCount = count;
  root = byMember;
  scoreRoot = byScore;
  treeDigest = digest;
  baseVersion = version;
  publishedBytes = 0;
  forgetKnownSum();
}

/** Gives the open tree, which has no nodes, empty roots in the update. */
export function addRoots(): void {
  root = newLeaf(type == TYPE_LIST ? NODE_OF_LIST : 0, 0, 0, FIRST_LABEL);
  if (hasScores(type)) scoreRoot = newLeaf(NODE_BY_SCORE, 0, 0, FIRST_LABEL);
}

/** Adds the next element of a packed value, which was parsed last. False if it repeats a member. */
export function appendToTree(element: u32, bytes: u32): bool {
  if (type == TYPE_LIST) putInTree(treeCount, 0, element, bytes);
  else if (findInTree(memberAt, memberLength) != 0) return false;
  else replaceInTree(0, element, bytes);
  return true;
}

/** Call when a whole record of the tree is published with its next head. */
export function setBaseVersion(version: u64): void {
  baseVersion = version;
}

/** The bytes of its nodes, with the changes of the update. */
@inline
export function treeNodeBytes(): u32 {
  return publishedBytes + addedBytes;
}

@inline
export function memberRoot(): u32 {
  return root;
}

/** The root whose order is that of the packed value, and defines the ranks. */
@inline
export function rankRoot(): u32 {
  return scoreRoot != 0 ? scoreRoot : root;
}

/** Returns the entry of a member, or 0. */
export function findInTree(at: u32, length: u32): u32 {
  soughtAt = at;
  soughtLength = length;
  soughtKey = type == TYPE_STREAM ? streamSortKey(at, length) : fixedHash(at, length);
  return seek(type, root, soughtKey, at, length) ? pathElement() : 0;
}

/** For an entry of the member that was sought last. Returns its sort key. */
function seekByScore(entry: u32): u64 {
  const key = scoreKey(scoreOf(entry));
  seek(type, scoreRoot, key, soughtAt, soughtLength);
  return key;
}

/** The rank of the element that `findInTree` has just found. */
export function rankInTree(entry: u32): u32 {
  if (hasScores(type)) seekByScore(entry);
  return pathRank();
}

/** The number of elements below `from` that sort before this sort key and member. */
export function countBefore(from: u32, key: u64, at: u32, length: u32): u32 {
  seek(type, from, key, at, length);
  return pathRank();
}

/** The sort key at a rank of the tree by member. */
export function sortKeyAt(rank: u32): u64 {
  seekRank(root, rank);
  return leafKey(pathNode(0), pathIndex(0));
}

/**
 * Replaces the result `old` of the last `findInTree`, which may be 0, with an element of the same
 * member. With 0 `bytes` it only removes.
 */
export function replaceInTree(old: u32, element: u32, bytes: u32): void {
  const entry = entryFor(type, element, bytes);
  const size = entryBytesFor(bytes);
  // A stream grows at the ends of its sections, like a queue in `putInTree`.
  const isPush = type == TYPE_STREAM && treeCount != 0 && pathIndex(0) == nodeEntries(pathNode(0));
  root = isPush && isPathFull(size) ? extendPath(soughtKey, entry, size)
    : splicePath(u32(old != 0), soughtKey, entry, size);
  if (old != 0 && hasScores(type)) spliceByScore(old, 0);
  if (bytes != 0) {
    treeLength += bytes;
    treeCount++;
    treeDigest += elementHashOf(entry, bytes);
    if (hasScores(type)) spliceByScore(entry, size);
    if (entry != element) addChunks(entry, element);
  }
  if (old != 0) release(old);
}

/** Whether the leaf of the path has no room for an entry of this size. */
@inline
function isPathFull(size: u32): bool {
  return nodeBytes(pathNode(0)) + LEAF_ENTRY_BYTES + size > leafBytesMax;
}

/** Inserts an entry into the tree by score or, with 0 `bytes`, removes it. */
function spliceByScore(entry: u32, bytes: u32): void {
  if (updateResult != UPDATE_OK) return;
  scoreRoot = splicePath(u32(bytes == 0), seekByScore(entry), entry, bytes);
  chargeBudget(2);
}

/** Accounts for a removed entry, except in the digest of a list. May overwrite the path. */
function release(entry: u32): void {
  const bytes = elementBytesOf(type, entry);
  treeLength -= bytes;
  treeCount--;
  if (type != TYPE_LIST) treeDigest -= elementHashOf(entry, bytes);
  if (isReference(entry)) removeChunks(entry);
}

/** In a list, inserts an element at `rank` or, if `removed` is 1, replaces the one there. */
export function putInTree(rank: u32, removed: u32, element: u32, bytes: u32): void {
  const entry = entryFor(type, element, bytes);
  const size = entryBytesFor(bytes);
  const hash = elementHashOf(entry, bytes);
  treeDigest = digestAfterSplice(root, treeCount, treeDigest, rank, removed, 1, hash);
  seekRank(root, rank);
  const old = pathElement();
  // Splitting the leaf at an end would leave all leaves of a queue half empty.
  const isPush = removed == 0 && treeCount != 0 && (rank == 0 || rank == treeCount);
  const isFull = isPathFull(size);
  root = isPush && isFull ? extendPath(hash, entry, size) : splicePath(removed, hash, entry, size);
  treeLength += bytes;
  treeCount++;
  if (entry != element) addChunks(entry, element);
  if (removed != 0) release(old);
}

/** In a list, a sorted set or a stream, removes `count` elements from `rank` on. */
export function removeFromTree(rank: u32, count: u32): void {
  if (hasScores(type)) beginScoreRange(scoreRoot, rank, rank + count);
  else if (type == TYPE_LIST) {
    treeDigest = digestAfterSplice(root, treeCount, treeDigest, rank, count, 0, 0);
  }
  for (let done: u32 = 0; done < count;) {
    chargeBudget(2);
    seekRank(rankRoot(), rank + done);
    const leaf = pathNode(0);
    for (let index = pathIndex(0); index < nodeEntries(leaf) && done < count; index++, done++) {
      if (hasScores(type)) root = removeByMember(root, leafElement(leaf, index));
      release(leafElement(leaf, index));
      if (updateResult != UPDATE_OK) return;
    }
  }
  chargeBudget(count >> 4);
  if (hasScores(type)) scoreRoot = removeEntries(scoreRoot, rank, count);
  else root = removeEntries(root, rank, count);
}

/** The root with the order of a node, or 0. */
export function rootFor(node: u32): u32 {
  const order = nodeOrder(node);
  return order == NODE_BY_SCORE ? scoreRoot : order == NODE_OF_CHUNKS ? chunkRoot : root;
}

/** Whether the open tree has a node. If so, the path leads to it. */
export function findNode(node: u32): bool {
  return rootFor(node) != 0 && seekNode(rootFor(node), node);
}

/** Replaces the node to which the path leads with a copy in the update. */
export function moveNode(node: u32): void {
  // Splitting an overfull leaf would use more of a quota, although nothing was written.
  const moved = rewritePath(node, copyNode(node), false);
  if (nodeOrder(node) == NODE_BY_SCORE) scoreRoot = moved;
  else if (nodeOrder(node) == NODE_OF_CHUNKS) setChunkRoot(moved);
  else root = moved;
}

/** Builds the head of the open tree, to replace `old`. Returns 0 if no memory is available now. */
export function buildHead(
  old: u32, cursor: u32, version: u64, expiryMs: u64, flags: u32, policyState: u32,
): u32 {
  const keyLength = itemKeyLength(old);
  const length = isDraft(old) ? DRAFT_BYTES : HEAD_BYTES;
  const bytes = itemBytesFor(keyLength, length) + locationBytes(flags);
  const head = allocate(cursor, bytes, updateReserve, 0);
  if (head == 0) return 0;
  cursorOfHead = cursor;
  const lifetime = lifetimeFor(version, expiryMs);
  const state = STATE_LIVE | ITEM_TREE | flags;
  writeItemHeader(head, version, lifetime, state, keyLength, length, type, policyState);
  copyBytes(itemKeyAt(head), itemKeyAt(old), keyLength);
  if (isDraft(old)) copyBytes(itemInlineAt(head), itemInlineAt(old), DRAFT_BYTES);
  writeHead(itemInlineAt(head));
  if (flags & ITEM_LOCATED) setLocation(head, LOCATION_NONE);
  commitItem(cursor, expiryFrom(version, lifetime));
  return head;
}

/** Writes the fields of the open tree as the value of a head. */
export function writeHead(at: u32): void {
  store<u32>(at, treeLength, HEAD_LENGTH);
  store<u32>(at, treeCount, HEAD_COUNT);
  store<u32>(at, root, HEAD_ROOT);
  store<u32>(at, scoreRoot, HEAD_SCORE_ROOT);
  store<u64>(at, treeDigest, HEAD_DIGEST);
  store<u64>(at, baseVersion, HEAD_BASE_VERSION);
  store<u32>(at, treeNodeBytes(), HEAD_NODE_BYTES);
  store<u32>(at, 0, HEAD_SEEN);
  store<u32>(at, chunkRoot, HEAD_CHUNK_ROOT);
}

/**
 * Like `buildHead`, for the same value, version and disk location. `flags` are added. A head can
 * point only at a record of its own version, so that of a renewed item waits for a checkpoint.
 */
export function buildSameHead(old: u32, flags: u32): u32 {
  const policyState = itemPolicyState(old);
  const cursor = poolAfter(old, policyState);
  flags |= itemFlags(old) & (isRenewed(old) ? ITEM_MERGED : ITEM_MERGED | ITEM_LOCATED);
  const head = buildHead(old, cursor, itemVersion(old), itemExpiryMs(old), flags, policyState);
  if (head != 0 && flags & ITEM_LOCATED) setLocation(head, itemLocation(old));
  return head;
}

@inline
export function discardHead(head: u32): void {
  undoAllocation(cursorOfHead, head);
}

/**
 * Publishes the head and the update in place of `entry`. If the entry has changed, it discards the
 * head and returns false; the caller then aborts the update.
 */
export function swapHead(at: u32, entry: u64, hash: u64, head: u32): bool {
  const old = entryItem(entry);
  const sharesNodes = isTree(old);
  commitUpdate();
  if (sharesNodes) setRemoving(old);
  const hasWon = replaceEntry(at, entry, hash, head, sharesNodes);
  if (hasWon) finishUpdate();
  else discardHead(head);
  setRemoving(0);
  if (hasWon) inheritLocation(head, old);
  return hasWon;
}
