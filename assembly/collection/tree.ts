/**
 * The open tree: this instance's copy of a head's fields. Changes go to the update and update the
 * copy, from which `buildHead` makes the next head. It is valid only while the lane stays pinned.
 */
import { copyBytes } from "../base/bytes";
import { TYPE_LIST, TYPE_SORTED_SET } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { allocate, commitItem, undoAllocation } from "../memory/allocator";
import {
  ITEM_LOCATED, ITEM_MERGED, ITEM_TREE, STATE_LIVE, expiryFrom, itemBytesFor, itemExpiryMs,
  itemFlags, itemInlineAt, itemKeyAt, itemKeyLength, itemKind, itemPolicyState, itemVersion,
  lifetimeFor, locationBytes, writeItemHeader,
} from "../memory/item";
import {
  DIGEST_BASE, DIGEST_INVERSE, digestOfElements, fixedHash, memberAt, memberLength, parsedScore,
  power, readElement, scoreKey,
} from "../memory/packed";
import { LOCATION_NONE, itemLocation, setLocation } from "../memory/stub";
import {
  HEAD_BASE_VERSION, HEAD_BYTES, HEAD_COUNT, HEAD_DIGEST, HEAD_LENGTH, HEAD_NODE_BYTES, HEAD_ROOT,
  HEAD_SCORE_ROOT, HEAD_SEEN, NODE_BY_SCORE, firstKey, isTree, leafElement, leafKeyAt, nodeEntries,
  nodeOrder,
} from "../memory/treeNode";
import { replaceEntry, setRemoving } from "../table/entry";
import { entryItem } from "../table/table";
import { poolAfter } from "../policy/policy";
import {
  UPDATE_OK, commitUpdate, addedBytes, updateReserve, updateResult, finishUpdate,
} from "./treeUpdate";
import {
  pathElement, pathIndex, pathNode, pathRank, rewritePath, seek, seekNode, seekRank, splicePath,
} from "./path";
import { withoutEntries } from "./splice";

/** The sort key of a new list's first element, which leaves room at both ends. */
export const LIST_FIRST_KEY: u64 = 1 << 63;

export let treeLength: u32 = 0;
export let treeCount: u32 = 0;
export let treeDigest: u64 = 0;
let type: u32 = 0;
let root: u32 = 0;
let scoreRoot: u32 = 0;
let baseVersion: u64 = 0;
let publishedBytes: u32 = 0;
/** The sort key that was sought last. */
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

/** Returns the element of a member, or 0. */
export function findInTree(at: u32, length: u32): u32 {
  soughtKey = fixedHash(at, length);
  return seek(type, root, soughtKey, at, length) ? pathElement() : 0;
}

function seekByScore(element: u32): void {
  readElement(type, element);
  soughtKey = scoreKey(parsedScore());
  seek(type, scoreRoot, soughtKey, memberAt, memberLength);
}

/** The rank of the element that `findInTree` has just returned. */
export function rankInTree(element: u32): u32 {
  if (type == TYPE_SORTED_SET) seekByScore(element);
  return pathRank;
}

/** The number of elements below `from` that sort before this sort key and member. */
export function countBefore(from: u32, key: u64, at: u32, length: u32): u32 {
  seek(type, from, key, at, length);
  return pathRank;
}

/** The sort key at a rank of the tree by member. */
export function sortKeyAt(rank: u32): u64 {
  seekRank(root, rank);
  return load<u64>(leafKeyAt(pathNode(0), pathIndex(0)));
}

/**
 * Replaces the result `old` of the last `findInTree`, which may be 0, with an element of the same
 * member. With 0 `bytes` it only removes.
 */
export function replaceInTree(old: u32, element: u32, bytes: u32): void {
  root = splicePath(u32(old != 0), soughtKey, element, bytes);
  if (old != 0) {
    const oldBytes = readElement(type, old);
    treeLength -= oldBytes;
    treeCount--;
    treeDigest -= fixedHash(old, oldBytes);
    if (type == TYPE_SORTED_SET) spliceByScore(old, 0);
  }
  if (bytes == 0) return;
  treeLength += bytes;
  treeCount++;
  treeDigest += fixedHash(element, bytes);
  if (type == TYPE_SORTED_SET) spliceByScore(element, bytes);
}

/** Inserts an element into the tree by score or, with 0 `bytes`, removes it. */
function spliceByScore(element: u32, bytes: u32): void {
  if (updateResult != UPDATE_OK) return;
  seekByScore(element);
  scoreRoot = splicePath(u32(bytes == 0), soughtKey, element, bytes);
}

/**
 * In a list, replaces `removed` elements from `rank` on with one of `bytes`, unless that is 0. The
 * count may change only at the ends, so that the other elements keep their sort keys.
 */
export function spliceTree(rank: u32, removed: u32, element: u32, bytes: u32): void {
  do {
    // At the right end, take the leaves from the last one back.
    const isRight = rank != 0 && removed > 1;
    seekRank(root, isRight ? rank + removed - 1 : rank);
    const inLeaf = min<u32>(removed, nodeEntries(pathNode(0)));
    if (isRight) seekRank(root, rank + removed - inLeaf);
    spliceLeafOfList(isRight ? rank + removed - inLeaf : rank, inLeaf, element, bytes);
    removed -= inLeaf;
    chargeBudget(1);
  } while (removed != 0 && updateResult == UPDATE_OK);
}

function spliceLeafOfList(rank: u32, removed: u32, element: u32, bytes: u32): void {
  const from = pathElement();
  const to = leafElement(pathNode(0), pathIndex(0) + removed);
  const added = u32(bytes != 0);
  const factor = power(DIGEST_BASE, rank);
  let key = treeCount == 0 ? LIST_FIRST_KEY : firstKey(root) + u64(rank);
  treeDigest -= digestOfElements(TYPE_LIST, from, to) * factor;
  if (rank == 0 && added != removed) {
    treeDigest *= added != 0 ? DIGEST_BASE : power(DIGEST_INVERSE, removed);
    key--;
  }
  if (added != 0) treeDigest += fixedHash(element, bytes) * factor;
  treeLength += bytes - (to - from);
  treeCount += added - removed;
  root = splicePath(removed, key, element, bytes);
}

/** Replaces a node with a copy in the update. Returns false if the tree does not have it. */
export function moveNode(node: u32): bool {
  const isByScore = nodeOrder(node) == NODE_BY_SCORE;
  const from = isByScore ? scoreRoot : root;
  if (from == 0 || !seekNode(from, node)) return false;
  // Splitting an overfull leaf would use more of a quota, although nothing was written.
  const moved = rewritePath(node, withoutEntries(node, 0, 0), false);
  if (isByScore) scoreRoot = moved;
  else root = moved;
  return true;
}

/** Builds the head of the open tree, to replace `old`. Returns 0 if no memory is available now. */
export function buildHead(
  old: u32, cursor: u32, version: u64, expiryMs: u64, flags: u32, policyState: u32,
): u32 {
  const keyLength = itemKeyLength(old);
  const bytes = itemBytesFor(keyLength, HEAD_BYTES) + locationBytes(flags);
  const head = allocate(cursor, bytes, updateReserve, 0);
  if (head == 0) return 0;
  cursorOfHead = cursor;
  const lifetime = lifetimeFor(version, expiryMs);
  const state = STATE_LIVE | ITEM_TREE | flags;
  writeItemHeader(head, version, lifetime, state, keyLength, HEAD_BYTES, type, policyState);
  copyBytes(itemKeyAt(head), itemKeyAt(old), keyLength);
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
}

/** Like `buildHead`, for the same value, version and disk location. `flags` are added. */
export function buildSameHead(old: u32, flags: u32): u32 {
  const policyState = itemPolicyState(old);
  const cursor = poolAfter(old, policyState);
  flags |= itemFlags(old) & (ITEM_MERGED | ITEM_LOCATED);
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
  return hasWon;
}
