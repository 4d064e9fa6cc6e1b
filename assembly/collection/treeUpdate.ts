/**
 * An update: the nodes that this lane has allocated for one change of a tree and not yet published,
 * and the nodes that they replace. If its head wins the compare-and-swap, the replaced nodes are
 * dead. Otherwise the allocations are undone, which no other thread can notice.
 *
 * A segment that the update has filled is held in state ACTIVE until then. A cleaner would find its
 * nodes unreachable, and free them just before they are published.
 *
 * The list of replaced nodes grows down from the end of the outbox, which responses never reach
 * while a request runs. When that space is full, parts of the list move to nodes without entries.
 *
 * An update of many operations would fill memory with copies of its own nodes. It therefore keeps
 * those that it has replaced in a free list for each size, and uses them again.
 *
 * A staged update takes its nodes from the staging area instead, and leaves the store as it is.
 * There, the hash of a node holds the number of its update and the link of a list.
 */
import { alignUp, lane, outboxAt_, outboxBytes_, usableSegments } from "../base/layout";
import { chargeBudget } from "../base/workBudget";
import {
  CURSOR_BRANCH, CURSOR_LEAF, CURSOR_NEXT, CURSOR_UPDATE, bump, commitItem, cursorAt, cursorSegment,
  hasSpace, openSegment, resetCursor, undoAllocation,
} from "../memory/allocator";
import { segmentOfItem } from "../memory/item";
import { retireNodes } from "../memory/removedTrees";
import {
  SEGMENT_NEXT_HELD, SEGMENT_PUBLISHED, SEGMENT_USED, isFilledBy, retireSegment, sealSegment,
  segmentBase, segmentWord,
} from "../memory/segment";
import { allocateBlock, freeBlock, isInStagingArea } from "../memory/stagingArea";
import {
  NODE_ALIGN, NODE_ENTRIES, NODE_HASH, NODE_HEADER_BYTES, childNode, markDead, nodeBytes,
  nodeEntries, nodeLevel,
} from "../memory/treeNode";

/** The part of the outbox for the heads of the free lists, and the list of replaced nodes. */
export const REPLACED_BYTES_MAX: u32 = 128 << 10;
/** A word each for the leaves and the branches of every size, and so more than the largest node. */
const FREE_LISTS_BYTES: u32 = 16 << 10;

/** In that list: all nodes below this one are replaced too. */
const WITH_SUBTREE: u32 = 1;
/** A node with a part of the list has the previous such node, and then the part. */
const PART_AT: u32 = NODE_HEADER_BYTES + 8;
const PART_BYTES: u32 = 1024;

export const UPDATE_OK: u32 = 0;
export const UPDATE_NO_MEMORY: u32 = 1;
/** The change is too large to be made as one update. */
export const UPDATE_TOO_LARGE: u32 = 2;

/** Once it is not UPDATE_OK, the roots are invalid and the update must be aborted. */
export let updateResult: u32 = 0;
/** The bytes of the new nodes minus those of the replaced ones. */
export let addedBytes: i32 = 0;
/** The segments that the update has opened. */
export let openedSegments: u32 = 0;
/** The free segments that the update must leave. */
export let updateReserve: u32 = 0;
/** Whether this lane has opened a segment for nodes since `resetOpenedSegment`. */
export let hasOpenedSegment: bool = false;

let keyHash: u64 = 0;
let replacedAt: u32 = 0;
let lastPart: u32 = 0;
/** The header of the segment that was held last, or 0. */
let held: u32 = 0;
let isStaged: bool = false;
let hasFreeLists: bool = false;
let stagedUpdates: u32 = 0;
/** The replaced nodes that can be freed: those of this update, and of earlier staged ones. */
let replacedNew: u32 = 0;
let replacedOld: u32 = 0;
const NODE_LINK: u32 = NODE_HASH + 4;

@inline
function replacedEnd(): u32 {
  return outboxAt_ + outboxBytes_;
}

@inline
function freeListOf(level: u32, bytes: u32): u32 {
  assert(bytes < FREE_LISTS_BYTES);
  return replacedEnd() - REPLACED_BYTES_MAX + bytes + (level == 0 ? 0 : 4);
}

@inline
function updateStart(cursor: u32): u32 {
  return load<u32>(cursorAt(cursor), CURSOR_UPDATE);
}

@inline
function markUpdateStart(cursor: u32): void {
  store<u32>(cursorAt(cursor), load<u32>(cursorAt(cursor), CURSOR_NEXT), CURSOR_UPDATE);
}

export function resetOpenedSegment(): void {
  hasOpenedSegment = false;
}

/** Begins a change of the collection whose key has `hash`. */
export function beginUpdate(hash: u64, reserve: u32): void {
  isStaged = hasFreeLists = false;
  keyHash = hash;
  updateReserve = reserve;
  updateResult = UPDATE_OK;
  addedBytes = openedSegments = held = lastPart = replacedNew = 0;
  replacedAt = replacedEnd();
  markUpdateStart(CURSOR_LEAF);
  markUpdateStart(CURSOR_BRANCH);
}

/** Makes the update that has just begun reuse its nodes after each `freeReplacedNodes`. */
export function useFreeLists(): void {
  hasFreeLists = true;
  memory.fill(freeListOf(0, 0), 0, FREE_LISTS_BYTES);
}

export function beginStagedUpdate(): void {
  isStaged = true;
  keyHash = ++stagedUpdates;
  updateResult = UPDATE_OK;
  addedBytes = replacedNew = replacedOld = 0;
}

/** Call after an operation. With `isFinal`, the update is staged, and its result must be kept. */
export function freeReplacedNodes(isFinal: bool): void {
  replacedNew = freeNodes(replacedNew);
  if (isFinal) replacedOld = freeNodes(replacedOld);
}

function freeNodes(node: u32): u32 {
  while (node != 0) {
    const next = load<u32>(node, NODE_LINK);
    if (isStaged) freeBlock(node, nodeBytes(node));
    else addToFreeList(node);
    node = next;
  }
  return 0;
}

function addToFreeList(node: u32): void {
  const list = freeListOf(nodeLevel(node), nodeBytes(node));
  store<u32>(node, load<u32>(list), NODE_LINK);
  store<u32>(list, node);
}

function allocateInStore(level: u32, bytes: u32): u32 {
  const cursor = level == 0 ? CURSOR_LEAF : CURSOR_BRANCH;
  const free: u32 = hasFreeLists ? load<u32>(freeListOf(level, bytes)) : 0;
  if (free != 0) {
    store<u32>(freeListOf(level, bytes), load<u32>(free, NODE_LINK));
    return free;
  }
  return hasSpace(cursor, bytes) || openNodeSegment(cursor) ? bump(cursor, bytes) : 0;
}

/** Allocates a node and writes its header; returns 0 on failure. */
export function newNode(level: u32, order: u32, entries: u32, length: u32): u32 {
  const bytes = alignUp(length, NODE_ALIGN);
  const node = isStaged ? allocateBlock(bytes) : allocateInStore(level, bytes);
  if (node == 0) {
    if (isStaged) updateResult = UPDATE_TOO_LARGE;
    return 0;
  }
  store<u32>(node, bytes);
  store<u32>(node, entries | (level << 16) | (order << 24), NODE_ENTRIES);
  store<u64>(node, keyHash, NODE_HASH);
  addedBytes += bytes;
  return node;
}

function openNodeSegment(cursor: u32): bool {
  if (updateResult != UPDATE_OK) return false;
  if (cursorSegment(cursor) != 0) holdSegment(cursor);
  if (++openedSegments > usableSegments() / 2) updateResult = UPDATE_TOO_LARGE;
  else if (!openSegment(cursor, updateReserve, 0)) updateResult = UPDATE_NO_MEMORY;
  markUpdateStart(cursor);
  hasOpenedSegment = true;
  return updateResult == UPDATE_OK;
}

function holdSegment(cursor: u32): void {
  const header = cursorSegment(cursor);
  const base = segmentBase(header);
  store<u32>(header, load<u32>(cursorAt(cursor), CURSOR_NEXT) - base, SEGMENT_USED);
  store<u32>(header, updateStart(cursor) - base, SEGMENT_PUBLISHED);
  store<u32>(header, held, SEGMENT_NEXT_HELD);
  held = header;
  resetCursor(cursorAt(cursor));
}

/** Whether a node is part of the update, and so may be changed in place. */
export function isNewNode(node: u32): bool {
  if (isStaged) return isInStagingArea(node) && load<u32>(node, NODE_HASH) == stagedUpdates;
  const cursor = nodeLevel(node) == 0 ? CURSOR_LEAF : CURSOR_BRANCH;
  const header = segmentOfItem(node);
  if (header == cursorSegment(cursor)) return node >= updateStart(cursor);
  return held != 0 && isFilledBy(segmentWord(header), lane)
    && node >= segmentBase(header) + load<u32>(header, SEGMENT_PUBLISHED);
}

/** Notes that the changed tree no longer has `node`, which may itself be part of the update. */
export function replaceNode(node: u32): void {
  addedBytes -= nodeBytes(node);
  if (isStaged ? isInStagingArea(node) : hasFreeLists && isNewNode(node)) linkReplaced(node);
  else if (!isStaged) listReplaced(node);
}

/** Like `replaceNode`, for the nodes below it too. */
export function replaceSubtree(node: u32): void {
  subtractSubtree(node);
  if (!isStaged) listReplaced(node | WITH_SUBTREE);
}

function subtractSubtree(node: u32): void {
  const children: u32 = nodeLevel(node) == 0 ? 0 : nodeEntries(node);
  for (let index: u32 = 0; index < children; index++) subtractSubtree(childNode(node, index));
  chargeBudget(children >> 1);
  if (isStaged) replaceNode(node);
  else addedBytes -= nodeBytes(node);
}

@inline
function listReplaced(word: u32): void {
  if (replacedEnd() - replacedAt == REPLACED_BYTES_MAX - FREE_LISTS_BYTES) movePartOfList();
  replacedAt -= 4;
  store<u32>(replacedAt, word);
}

/** If there is no memory, the update has failed and does not need the part. */
function movePartOfList(): void {
  const part = newNode(0, 0, 0, PART_AT + PART_BYTES);
  if (part != 0) {
    addedBytes -= nodeBytes(part);
    store<u32>(part, lastPart, NODE_HEADER_BYTES);
    memory.copy(part + PART_AT, replacedAt, PART_BYTES);
    lastPart = part;
  }
  replacedAt += PART_BYTES;
}

function linkReplaced(node: u32): void {
  const isNew = isNewNode(node);
  store<u32>(node, isNew ? replacedNew : replacedOld, NODE_LINK);
  if (isNew) replacedNew = node;
  else replacedOld = node;
}

/** Call before the compare-and-swap, so that the nodes survive the death of this thread. */
export function commitUpdate(): void {
  commitItem(CURSOR_LEAF, 0);
  commitItem(CURSOR_BRANCH, 0);
}

/** Call after winning the compare-and-swap. */
export function finishUpdate(): void {
  markListed(replacedAt, replacedEnd());
  for (; lastPart != 0; lastPart = load<u32>(lastPart, NODE_HEADER_BYTES)) {
    markListed(lastPart + PART_AT, lastPart + PART_AT + PART_BYTES);
    markDead(lastPart);
  }
  if (hasFreeLists) markFreeNodes();
  while (held != 0) sealSegment(takeHeld());
}

function markFreeNodes(): void {
  assert(replacedNew == 0);
  for (let list = freeListOf(0, 0), end = list + FREE_LISTS_BYTES; list != end; list += 4) {
    for (let node = load<u32>(list); node != 0; node = load<u32>(node, NODE_LINK)) markDead(node);
  }
}

function markListed(at: u32, end: u32): void {
  for (; at != end; at += 4) {
    const word = load<u32>(at);
    if (word & WITH_SUBTREE) retireNodes(word - WITH_SUBTREE);
    else markDead(word);
  }
}

@inline
function takeHeld(): u32 {
  const header = held;
  held = load<u32>(header, SEGMENT_NEXT_HELD);
  return header;
}

export function abortUpdate(): void {
  undoAllocation(CURSOR_LEAF, updateStart(CURSOR_LEAF));
  undoAllocation(CURSOR_BRANCH, updateStart(CURSOR_BRANCH));
  while (held != 0) {
    const header = takeHeld();
    const published = load<u32>(header, SEGMENT_PUBLISHED);
    store<u32>(header, published, SEGMENT_USED);
    if (published == 0) retireSegment(header);
    else sealSegment(header);
  }
}
