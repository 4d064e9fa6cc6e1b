/**
 * Builds the nodes of a tree from a packed value, bottom-up, in the update.
 *
 * A value near the maximum size leaves too little scratch space to sort all of it at once. Each
 * pass therefore selects the lowest remaining elements with a heap, and emits them as leaves.
 * Heapsort needs no further memory and has no bad input, which matters as the hash key is public.
 *
 *   scratch   pending: per level, the nodes that wait for a parent | entries
 *   entry     0 sort key u64 | 8 element u32 | 12 bytes u32
 */
import { copyVectors } from "../base/bytes";
import {
  CHILDREN_MAX, alignUp, childrenMax, lanes, leafBytesMax, segmentBytes, segmentShift, segments,
} from "../base/layout";
import { TYPE_LIST, TYPE_SORTED_SET } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { itemBytesFor } from "../memory/item";
import {
  PACKED_HEADER_BYTES, compareMember, digestOfElements, fixedHash, memberAt, memberLength,
  parsedScore, readElement, scoreKey,
} from "../memory/packed";
import { LOCATION_BYTES } from "../memory/stub";
import {
  HEAD_BYTES, LEAF_ENTRY_BYTES, NODE_BY_SCORE, NODE_HEADER_BYTES, estimateTreeBytes, leafElementsAt,
  leafKeyAt, setLeafOffset,
} from "../memory/treeNode";
import { packedAt, packedCount, packedEnd } from "./packedCollection";
import { newBranch, newLeaf, setChild } from "./splice";
import { LIST_FIRST_KEY, openBuiltTree } from "./tree";

export const ELEMENT_BYTES_MAX: u32 = 16 << 10;
/** One tree may take this fraction of all segments: with its dead space, it must not fill them. */
const ARENA_SHARE: u32 = 4;
/** `segmentsNeeded` of `initArena.ts`, with two more active segments per lane. */
const SEGMENTS_PER_LANE: u32 = 10;
const SEGMENTS_BESIDES: u32 = 16;
const PASSES_MAX: u32 = 16;

const LEVELS: u32 = 32;
/** The number of nodes, then the nodes. */
const PENDING_BYTES: u32 = 4 + 4 * CHILDREN_MAX;
const ENTRY_ELEMENT: u32 = 8;
const ENTRY_SIZE: u32 = 12;
const ENTRY_BYTES: u32 = 16;

let type: u32 = 0;
/** NODE_BY_SCORE or 0. */
let order: u32 = 0;
let pendingAt: u32 = 0;
/** The entry that was emitted last, and one for the element at hand. The others follow them. */
let lastEntry: u32 = 0;
let nextEntry: u32 = 0;
let entriesAt: u32 = 0;
let capacity: u32 = 0;

/** A leaf holds up to three such elements before it is split, and must fit in a segment. */
@inline
export function elementBytesMax(): u32 {
  return min<u32>(ELEMENT_BYTES_MAX, segmentBytes >> 2);
}

/** Whether this arena can hold such a collection as a tree. Otherwise it stays packed. */
export function fitsAsTree(kind: u32, keyLength: u32, length: u32, count: u32): bool {
  if (segments < lanes * SEGMENTS_PER_LANE + SEGMENTS_BESIDES) return false;
  if (itemBytesFor(keyLength, HEAD_BYTES) + LOCATION_BYTES > segmentBytes) return false;
  return estimateTreeBytes(kind, length, count) <= u64(segments / ARENA_SHARE) << u64(segmentShift);
}

/** Gives the next build its scratch space. Returns false if it would need too many passes. */
export function prepareBuild(kind: u32, scratchAt: u32, scratchEnd: u32): bool {
  type = kind;
  pendingAt = alignUp(scratchAt, ENTRY_BYTES);
  lastEntry = pendingAt + LEVELS * PENDING_BYTES;
  nextEntry = lastEntry + ENTRY_BYTES;
  entriesAt = nextEntry + ENTRY_BYTES;
  capacity = (scratchEnd - entriesAt) / ENTRY_BYTES;
  return kind == TYPE_LIST || packedCount / PASSES_MAX < capacity;
}

/**
 * Builds and opens the tree of the open packed collection, which has this version. Returns
 * false if the update has failed, or else if members are repeated or out of order.
 */
export function buildTree(version: u64): bool {
  const byMember = type == TYPE_LIST ? buildInOrder(0) : buildByHash();
  if (byMember == 0) return false;
  const byScore = type == TYPE_SORTED_SET ? buildInOrder(NODE_BY_SCORE) : 0;
  if (type == TYPE_SORTED_SET && byScore == 0) return false;
  const digest = digestOfElements(type, packedAt + PACKED_HEADER_BYTES, packedEnd);
  openBuiltTree(type, version, packedEnd - packedAt, packedCount, digest, byMember, byScore);
  return true;
}

@inline
function entryAt(index: u32): u32 {
  return entriesAt + index * ENTRY_BYTES;
}

@inline
function setEntry(entry: u32, key: u64, element: u32, bytes: u32): void {
  store<u64>(entry, key);
  store<u32>(entry, element, ENTRY_ELEMENT);
  store<u32>(entry, bytes, ENTRY_SIZE);
}

@inline
function copyEntry(to: u32, from: u32): void {
  v128.store(to, v128.load(from));
}

@inline
function isBefore(a: u32, b: u32): bool {
  return load<u64>(a) != load<u64>(b) ? load<u64>(a) < load<u64>(b) : isMemberBefore(a, b);
}

function isMemberBefore(a: u32, b: u32): bool {
  readElement(type, load<u32>(b, ENTRY_ELEMENT));
  const at = memberAt;
  const length = memberLength;
  readElement(type, load<u32>(a, ENTRY_ELEMENT));
  return compareMember(at, length) < 0;
}

function beginLevels(treeOrder: u32): void {
  order = treeOrder;
  for (let level: u32 = 0; level < LEVELS; level++) store<u32>(pendingOf(level), 0);
  store<u32>(lastEntry, 0, ENTRY_ELEMENT);
}

@inline
function followsLast(entry: u32): bool {
  return load<u32>(lastEntry, ENTRY_ELEMENT) == 0 || isBefore(lastEntry, entry);
}

/** Builds a list, or the tree by score; returns the root, or 0. */
function buildInOrder(treeOrder: u32): u32 {
  beginLevels(treeOrder);
  let size: u32 = 0;
  let listKey = LIST_FIRST_KEY;
  for (let element = packedAt + PACKED_HEADER_BYTES; element != packedEnd;) {
    const bytes = readElement(type, element);
    const key = type == TYPE_LIST ? listKey++ : scoreKey(parsedScore());
    setEntry(entryAt(size++), key, element, bytes);
    element += bytes;
    if (size != capacity && element != packedEnd) continue;
    if (!emitLeaves(size)) return 0;
    size = 0;
  }
  return finishLevels();
}

/** Builds the tree by member; returns the root, or 0. */
function buildByHash(): u32 {
  beginLevels(0);
  for (let emitted: u32 = 0; emitted < packedCount;) {
    const size = selectLowest();
    for (let end = size; end > 1; end--) {
      copyEntry(nextEntry, entryAt(end - 1));
      copyEntry(entryAt(end - 1), entryAt(0));
      siftDown(0, end - 1);
    }
    // A pass finds nothing if the remaining elements repeat members that were emitted.
    if (size == 0 || !emitLeaves(size)) return 0;
    emitted += size;
    chargeBudget(packedCount);
  }
  return finishLevels();
}

/** Makes a max-heap of the lowest entries after the last emitted one; returns its size. */
function selectLowest(): u32 {
  let size: u32 = 0;
  for (let element = packedAt + PACKED_HEADER_BYTES; element != packedEnd;) {
    const bytes = readElement(type, element);
    setEntry(nextEntry, fixedHash(memberAt, memberLength), element, bytes);
    element += bytes;
    if (!followsLast(nextEntry)) continue;
    if (size < capacity) {
      copyEntry(entryAt(size++), nextEntry);
      if (size == capacity) heapify(size);
    } else if (isBefore(nextEntry, entryAt(0))) {
      siftDown(0, size);
    }
  }
  if (size < capacity) heapify(size);
  return size;
}

function heapify(size: u32): void {
  for (let index = size >> 1; index != 0; index--) {
    copyEntry(nextEntry, entryAt(index - 1));
    siftDown(index - 1, size);
  }
}

/** Places `nextEntry` in the heap, at `index` or below it. */
function siftDown(index: u32, size: u32): void {
  for (let child: u32 = 2 * index + 1; child < size; child = 2 * index + 1) {
    if (child + 1 < size) child += u32(isBefore(entryAt(child), entryAt(child + 1)));
    if (!isBefore(nextEntry, entryAt(child))) break;
    copyEntry(entryAt(index), entryAt(child));
    index = child;
  }
  copyEntry(entryAt(index), nextEntry);
}

/** Emits the first `size` entries as leaves that are three quarters full. */
function emitLeaves(size: u32): bool {
  let first: u32 = 0;
  let bytes: u32 = 0;
  for (let index: u32 = 0; index < size; index++) {
    if (!followsLast(entryAt(index))) return false;
    copyEntry(lastEntry, entryAt(index));
    bytes += load<u32>(lastEntry, ENTRY_SIZE);
    const entries = index + 1 - first;
    const isFull = NODE_HEADER_BYTES + entries * LEAF_ENTRY_BYTES + bytes >= leafBytesMax / 4 * 3;
    if (!isFull && index + 1 < size) continue;
    if (!addNode(0, emitLeaf(first, entries, bytes))) return false;
    first = index + 1;
    bytes = 0;
  }
  return true;
}

function emitLeaf(first: u32, entries: u32, bytes: u32): u32 {
  const leaf = newLeaf(order, entries, bytes);
  if (leaf == 0) return 0;
  let offset: u32 = 0;
  for (let index: u32 = 0; index < entries; index++) {
    const entry = entryAt(first + index);
    const size = load<u32>(entry, ENTRY_SIZE);
    copyVectors(leafElementsAt(leaf) + offset, load<u32>(entry, ENTRY_ELEMENT), size);
    offset += size;
    store<u64>(leafKeyAt(leaf, index), load<u64>(entry));
    setLeafOffset(leaf, index + 1, offset);
  }
  return leaf;
}

@inline
function pendingOf(level: u32): u32 {
  return pendingAt + level * PENDING_BYTES;
}

/** Adds a node to those that wait for a parent. Returns false if it, or that parent, is 0. */
function addNode(level: u32, node: u32): bool {
  if (node == 0) return false;
  const pending = pendingOf(level);
  if (load<u32>(pending) == childrenMax - childrenMax / 4 && !emitBranch(level)) return false;
  const waiting = load<u32>(pending) + 1;
  store<u32>(pending, waiting);
  store<u32>(pending + (waiting << 2), node);
  return true;
}

/** Gives the nodes that wait at `level` a parent. */
function emitBranch(level: u32): bool {
  const pending = pendingOf(level);
  const children = load<u32>(pending);
  const branch = newBranch(level + 1, order, children);
  if (branch == 0) return false;
  for (let index: u32 = 0; index < children; index++) {
    setChild(branch, index, load<u32>(pending + (index << 2), 4));
  }
  store<u32>(pending, 0);
  return addNode(level + 1, branch);
}

/** Returns the root, or 0. */
function finishLevels(): u32 {
  let level: u32 = 0;
  for (; load<u32>(pendingOf(level)) > 1 || load<u32>(pendingOf(level + 1)) != 0; level++) {
    if (!emitBranch(level)) return 0;
  }
  return load<u32>(pendingOf(level), 4);
}
