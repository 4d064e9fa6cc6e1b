/**
 * Builds the nodes of a tree from a packed value, bottom-up, in the update.
 *
 * A value near the maximum size leaves too little scratch space to sort all of it at once. Each
 * pass therefore selects a range of hashes whose elements fit, and emits them as leaves. Radix
 * exchange sort needs no further memory and has no bad input, which matters as the hash key is
 * public.
 *
 *   scratch   pending: per level, the nodes that wait for a parent | entries
 *   entry     0 sort key u64 | 8 element u32 | 12 bytes u32
 */
import {
  CHILDREN_MAX, alignUp, childrenMax, lanes, leafBytesMax, segmentBytes, segmentShift,
  usableSegments,
} from "../base/layout";
import { TYPE_LIST, TYPE_STREAM } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { itemBytesFor } from "../memory/item";
import { chunkBytes, isLargeElement, setChunkRoot } from "../memory/largeElement";
import {
  PACKED_HEADER_BYTES, compareMember, digestOfElements, fixedHash, hasScores, memberAt,
  memberLength, parsedScore, readElement, scoreKey,
} from "../memory/packed";
import { LOCATION_BYTES } from "../memory/stub";
import {
  DRAFT_BYTES, LEAF_ENTRY_BYTES, NODE_BY_SCORE, NODE_HEADER_BYTES, NODE_OF_CHUNKS, NODE_OF_LIST,
  estimateTreeBytes,
} from "../memory/treeNode";
import { entryBytesFor, referenceTo } from "./chunks";
import { packedAt, packedCount, packedEnd } from "./packedCollection";
import { FIRST_LABEL, newBranch, newLeaf, newLeafOfOne, setChild, setLeafEntry } from "./splice";
import { streamSortKey } from "./streamLayout";
import { openBuiltTree } from "./tree";
import { UPDATE_OK, updateResult } from "./treeUpdate";

/** One tree may take this fraction of all segments: with its dead space, it must not fill them. */
const ARENA_SHARE: u32 = 4;
/** `segmentsNeeded` of `initArena.ts`, with two more active segments per lane. */
const SEGMENTS_PER_LANE: u32 = 10;
const SEGMENTS_BESIDES: u32 = 16;
/** The entries may be so many times as large as the scratch space. */
const PASSES_MAX: u32 = 20;
const INSERTION_SORT_MAX: u32 = 16;

const LEVELS: u32 = 32;
/** The number of nodes, then the nodes. */
const PENDING_BYTES: u32 = 4 + 4 * CHILDREN_MAX;
const ENTRY_ELEMENT: u32 = 8;
const ENTRY_SIZE: u32 = 12;
const ENTRY_BYTES: u32 = 16;

let type: u32 = 0;
/** The order of the nodes, and the label of the next leaf. */
let order: u32 = 0;
let label: u64 = 0;
/** The highest hash that the current pass selects. */
let highestHash: u64 = 0;
let pendingAt: u32 = 0;
/** The entry that was emitted last, and one for the element at hand. The others follow them. */
let lastEntry: u32 = 0;
let nextEntry: u32 = 0;
let entriesAt: u32 = 0;
let capacity: u32 = 0;

/** About the work that `buildTree` charges, if one pass is enough. */
@inline
export function buildCost(length: u32, count: u32): u32 {
  return count + (length >> 7);
}

export function minSegmentsForTrees(): u32 {
  return lanes * SEGMENTS_PER_LANE + SEGMENTS_BESIDES;
}

/** Whether this arena can hold such a collection as a tree. Otherwise it stays packed. */
export function fitsAsTree(kind: u32, keyLength: u32, length: u32, count: u32): bool {
  if (usableSegments() < minSegmentsForTrees()) return false;
  if (itemBytesFor(keyLength, DRAFT_BYTES) + LOCATION_BYTES > segmentBytes) return false;
  const maxBytes = u64(usableSegments() / ARENA_SHARE) << u64(segmentShift);
  return estimateTreeBytes(kind, length, count) <= maxBytes;
}

/** Whether the packed value has the order of the type's only tree, which mostly grows at an end. */
@inline
export function isSequential(kind: u32): bool {
  return kind == TYPE_LIST || kind == TYPE_STREAM;
}

/** Gives the next build its scratch space. Returns false if it would need too many passes. */
export function prepareBuild(kind: u32, scratchAt: u32, scratchEnd: u32): bool {
  assert(scratchAt <= scratchEnd);
  type = kind;
  pendingAt = alignUp(scratchAt, ENTRY_BYTES);
  lastEntry = pendingAt + LEVELS * PENDING_BYTES;
  nextEntry = lastEntry + ENTRY_BYTES;
  entriesAt = nextEntry + ENTRY_BYTES;
  capacity = (scratchEnd - entriesAt) / ENTRY_BYTES;
  return isSequential(kind) || packedCount / PASSES_MAX < capacity;
}

/**
 * Builds and opens the tree of the open packed collection, which has this version. Returns
 * false if the update has failed, or else if members are repeated or out of order.
 */
export function buildTree(version: u64): bool {
  if (!buildChunks()) return false;
  const byMember = !isSequential(type) ? buildByHash()
    : buildInOrder(type == TYPE_LIST ? NODE_OF_LIST : 0);
  if (byMember == 0) return false;
  const byScore = hasScores(type) ? buildInOrder(NODE_BY_SCORE) : 0;
  if (hasScores(type) && byScore == 0) return false;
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
  label = FIRST_LABEL;
  for (let level: u32 = 0; level < LEVELS; level++) store<u32>(pendingOf(level), 0);
  store<u32>(lastEntry, 0, ENTRY_ELEMENT);
}

@inline
function followsLast(entry: u32): bool {
  return load<u32>(lastEntry, ENTRY_ELEMENT) == 0 || isBefore(lastEntry, entry);
}

/** Any pass can derive a reference, because the element's offset gives its chunks their keys. */
@inline
function chunkKeyOf(element: u32): u64 {
  return element - packedAt;
}

/** Builds the tree of chunks, if there are any. Returns false if the update has failed. */
function buildChunks(): bool {
  beginLevels(NODE_OF_CHUNKS);
  for (let at = packedAt + PACKED_HEADER_BYTES; at != packedEnd;) {
    const end = at + readElement(type, at);
    if (!isLargeElement(end - at)) at = end;
    for (let key = chunkKeyOf(at); at != end; key++) {
      const bytes = min<u32>(chunkBytes(), end - at);
      if (!addNode(0, newLeafOfOne(order, key, at, bytes, 0))) return false;
      at += bytes;
    }
  }
  setChunkRoot(load<u32>(pendingOf(0)) == 0 ? 0 : finishLevels());
  return updateResult == UPDATE_OK;
}

/** Builds a list, a stream or the tree by score; returns the root, or 0. */
function buildInOrder(treeOrder: u32): u32 {
  beginLevels(treeOrder);
  let size: u32 = 0;
  chargeBudget(packedCount >> 2);
  for (let element = packedAt + PACKED_HEADER_BYTES; element != packedEnd;) {
    const bytes = readElement(type, element);
    const key = type == TYPE_LIST ? fixedHash(element, bytes)
      : type == TYPE_STREAM ? streamSortKey(memberAt, memberLength) : scoreKey(parsedScore());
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
  let lowestHash: u64 = 0;
  for (let emitted: u32 = 0; emitted < packedCount; lowestHash = highestHash + 1) {
    const size = selectFrom(lowestHash);
    // So many elements with one hash repeat a member.
    if (size == capacity) return 0;
    sortEntries(entriesAt, entryAt(size), lowestHash, highestHash);
    if (!emitLeaves(size)) return 0;
    emitted += size;
    chargeBudget((packedCount >> 3) + size - (size >> 2));
  }
  return finishLevels();
}

/** Makes entries for the hashes from `lowest` on, halving their range until they fit. */
function selectFrom(lowest: u64): u32 {
  let size: u32 = 0;
  highestHash = u64.MAX_VALUE;
  for (let element = packedAt + PACKED_HEADER_BYTES; element != packedEnd && size != capacity;) {
    const bytes = readElement(type, element);
    const hash = fixedHash(memberAt, memberLength);
    setEntry(entryAt(size), hash, element, bytes);
    size += u32(hash - lowest <= highestHash - lowest);
    element += bytes;
    while (size == capacity && highestHash != lowest) {
      highestHash = lowest + ((highestHash - lowest) >> 1);
      size = (partition(entriesAt, entryAt(size), highestHash) - entriesAt) / ENTRY_BYTES;
    }
  }
  return size;
}

/** Moves the entries with keys up to `pivot` to the front, without a branch. Returns their end. */
function partition(from: u32, end: u32, pivot: u64): u32 {
  for (let at = from; at != end; at += ENTRY_BYTES) {
    const entry = v128.load(at);
    copyEntry(at, from);
    v128.store(from, entry);
    from += u32(u64(i64x2.extract_lane(entry, 0)) <= pivot) * ENTRY_BYTES;
  }
  return from;
}

/** Sorts entries with keys from `low` to `high`. Many with one key repeat a member, and stay. */
function sortEntries(from: u32, end: u32, low: u64, high: u64): void {
  if (end - from <= INSERTION_SORT_MAX * ENTRY_BYTES) {
    sortByInsertion(from, end);
  } else if (low != high) {
    const pivot = low + ((high - low) >> 1);
    const middle = partition(from, end, pivot);
    sortEntries(from, middle, low, pivot);
    sortEntries(middle, end, pivot + 1, high);
  }
}

function sortByInsertion(from: u32, end: u32): void {
  for (let next = from + ENTRY_BYTES; next < end; next += ENTRY_BYTES) {
    copyEntry(nextEntry, next);
    let at = next;
    for (; at != from && isBefore(nextEntry, at - ENTRY_BYTES); at -= ENTRY_BYTES) {
      copyEntry(at, at - ENTRY_BYTES);
    }
    copyEntry(at, nextEntry);
  }
}

/** Emits the first `size` entries as leaves with room for inserts, which are rare in a list. */
function emitLeaves(size: u32): bool {
  const fullBytes = leafBytesMax - leafBytesMax / (isSequential(type) ? 8 : 4);
  let first: u32 = 0;
  let bytes: u32 = 0;
  for (let index: u32 = 0; index < size; index++) {
    if (type != TYPE_LIST && !followsLast(entryAt(index))) return false;
    copyEntry(lastEntry, entryAt(index));
    bytes += entryBytesFor(load<u32>(lastEntry, ENTRY_SIZE));
    const entries = index + 1 - first;
    const isFull = NODE_HEADER_BYTES + entries * LEAF_ENTRY_BYTES + bytes >= fullBytes;
    if (!isFull && index + 1 < size) continue;
    if (!addNode(0, emitLeaf(first, entries, bytes))) return false;
    first = index + 1;
    bytes = 0;
  }
  return true;
}

function emitLeaf(first: u32, entries: u32, bytes: u32): u32 {
  const leaf = newLeaf(order, entries, bytes, label++);
  if (leaf == 0) return 0;
  for (let index: u32 = 0; index < entries; index++) {
    const entry = entryAt(first + index);
    const size = load<u32>(entry, ENTRY_SIZE);
    const element = load<u32>(entry, ENTRY_ELEMENT);
    const stored = isLargeElement(size) ? referenceTo(type, element, chunkKeyOf(element)) : element;
    setLeafEntry(leaf, index, load<u64>(entry), stored, entryBytesFor(size));
  }
  chargeBudget(2);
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
