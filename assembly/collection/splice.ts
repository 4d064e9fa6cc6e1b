/** Makes changed copies of nodes in the update. Each function returns 0 if it gets no memory. */
import { copyVectors } from "../base/bytes";
import { childrenMax, leafBytesMax } from "../base/layout";
import { chargeBudget } from "../base/workBudget";
import {
  CHILD_BYTES, CHILD_COUNT, CHILD_NODE, LABEL_BYTES, LEAF_ENTRY_BYTES, NODE_HEADER_BYTES,
  NODE_OF_LIST, childCount, childSlot, firstKey, labelAt, leafElement, leafElementsAt, leafEndsAt,
  leafKey, leafKeyAt, leafOffset, nodeBytes, nodeEntries, nodeLevel, nodeOrder, setLeafOffset,
} from "../memory/treeNode";
import { newNode } from "./treeUpdate";

/** The label of a new list's first leaf, which leaves room at both ends. */
export const FIRST_LABEL: u64 = 1 << 63;

/** Only the leaf of a list stores the label. */
@inline
export function newLeaf(order: u32, entries: u32, elementBytes: u32, label: u64): u32 {
  const labelBytes: u32 = order == NODE_OF_LIST ? LABEL_BYTES : 0;
  const bytes = NODE_HEADER_BYTES + entries * LEAF_ENTRY_BYTES + elementBytes + labelBytes;
  const leaf = newNode(0, order, entries, bytes);
  if (leaf != 0 && labelBytes != 0) store<u64>(labelAt(leaf), label);
  chargeBudget(bytes >> 10);
  return leaf;
}

/** Sets the entries of a new leaf, which must be done from left to right. */
@inline
export function setLeafEntry(leaf: u32, index: u32, key: u64, entry: u32, bytes: u32): void {
  const offset = leafOffset(leaf, index);
  copyVectors(leafElementsAt(leaf) + offset, entry, bytes);
  store<u64>(leafKeyAt(leaf, index), key);
  setLeafOffset(leaf, index + 1, offset + bytes);
}

export function newLeafOfOne(order: u32, key: u64, entry: u32, bytes: u32, label: u64): u32 {
  const leaf = newLeaf(order, 1, bytes, label);
  if (leaf != 0) setLeafEntry(leaf, 0, key, entry, bytes);
  return leaf;
}

@inline
export function newBranch(level: u32, order: u32, children: u32): u32 {
  return newNode(level, order, children, NODE_HEADER_BYTES + children * CHILD_BYTES);
}

export function copyNode(node: u32): u32 {
  const bytes = nodeBytes(node);
  const copy = newNode(nodeLevel(node), nodeOrder(node), nodeEntries(node), bytes);
  if (copy == 0) return 0;
  copyVectors(copy + NODE_HEADER_BYTES, node + NODE_HEADER_BYTES, bytes - NODE_HEADER_BYTES);
  chargeBudget(bytes >> 10);
  return copy;
}

/** A copy in which the element of `bytes`, unless that is 0, replaces `removed` entries. */
export function spliceLeaf(
  leaf: u32, index: u32, removed: u32, key: u64, element: u32, bytes: u32,
): u32 {
  const entries = nodeEntries(leaf);
  const added = u32(bytes != 0);
  const rest = entries - index - removed;
  const from = leafOffset(leaf, index);
  const to = leafOffset(leaf, index + removed);
  const restBytes = leafOffset(leaf, entries) - to;
  if (removed == 1 && bytes == to - from) return withSameSize(leaf, index, key, element, bytes);
  const label = load<u64>(labelAt(leaf));
  const copy = newLeaf(nodeOrder(leaf), index + added + rest, from + bytes + restBytes, label);
  if (copy == 0) return 0;
  copyVectors(leafKeyAt(copy, 0), leafKeyAt(leaf, 0), index << 3);
  copyVectors(leafKeyAt(copy, index + added), leafKeyAt(leaf, index + removed), rest << 3);
  const ends = leafEndsAt(copy);
  copyVectors(ends, leafEndsAt(leaf), index << 1);
  const restEnds = leafEndsAt(leaf) + ((index + removed) << 1);
  shiftEnds(ends + ((index + added) << 1), restEnds, rest, from + bytes - to);
  const elements = leafElementsAt(copy);
  copyVectors(elements, leafElementsAt(leaf), from);
  copyVectors(elements + from + bytes, leafElementsAt(leaf) + to, restBytes);
  if (added == 0) return copy;
  store<u64>(leafKeyAt(copy, index), key);
  store<u16>(ends + (index << 1), u16(from + bytes));
  copyVectors(elements + from, element, bytes);
  return copy;
}

function withSameSize(leaf: u32, index: u32, key: u64, element: u32, bytes: u32): u32 {
  const copy = copyNode(leaf);
  if (copy != 0) setLeafEntry(copy, index, key, element, bytes);
  return copy;
}

/** A copy of a leaf, which is not a list's, without the entries that a predicate selects. */
export function filterLeaf(leaf: u32, isRemoved: (entry: u32) => bool): u32 {
  let kept: u32 = 0;
  let bytes: u32 = 0;
  for (let index: u32 = 0; index < nodeEntries(leaf); index++) {
    if (isRemoved(leafElement(leaf, index))) continue;
    kept++;
    bytes += leafOffset(leaf, index + 1) - leafOffset(leaf, index);
  }
  const copy = newLeaf(nodeOrder(leaf), kept, bytes, 0);
  for (let index: u32 = 0, to: u32 = 0; to < kept && copy != 0; index++) {
    const entry = leafElement(leaf, index);
    if (isRemoved(entry)) continue;
    setLeafEntry(copy, to++, leafKey(leaf, index), entry, leafElement(leaf, index + 1) - entry);
  }
  chargeBudget(nodeEntries(leaf) >> 2);
  return copy;
}

@inline
function shiftEnds(to: u32, from: u32, count: u32, by: u32): void {
  for (let at: u32 = 0; at < count << 1; at += 2) {
    store<u16>(to + at, u16(u32(load<u16>(from + at)) + by));
  }
}

export function countBelow(node: u32): u32 {
  const entries = nodeEntries(node);
  if (nodeLevel(node) == 0) return entries;
  let count: u32 = 0;
  for (let index: u32 = 0; index < entries; index++) count += childCount(node, index);
  return count;
}

/** The branch must be part of the update. */
export function setChild(branch: u32, index: u32, child: u32): void {
  setCountedChild(branch, index, child, countBelow(child));
}

@inline
export function setCountedChild(branch: u32, index: u32, child: u32, count: u32): void {
  const slot = childSlot(branch, index);
  store<u64>(slot, firstKey(child));
  store<u32>(slot, child, CHILD_NODE);
  store<u32>(slot, count, CHILD_COUNT);
}

/** A copy in which `added` slots, which the caller sets, replace `removed` children. */
export function spliceBranch(branch: u32, index: u32, removed: u32, added: u32): u32 {
  const rest = nodeEntries(branch) - index - removed;
  const copy = newBranch(nodeLevel(branch), nodeOrder(branch), index + added + rest);
  if (copy == 0) return 0;
  copyVectors(childSlot(copy, 0), childSlot(branch, 0), index * CHILD_BYTES);
  const restAt = childSlot(branch, index + removed);
  copyVectors(childSlot(copy, index + added), restAt, rest * CHILD_BYTES);
  return copy;
}

/** A copy without `removed` entries. */
export function withoutEntries(node: u32, index: u32, removed: u32): u32 {
  return nodeLevel(node) == 0
    ? spliceLeaf(node, index, removed, 0, 0, 0)
    : spliceBranch(node, index, removed, 0);
}

@inline
export function isOverfull(node: u32): bool {
  if (nodeLevel(node) != 0) return nodeEntries(node) > childrenMax;
  return nodeBytes(node) > leafBytesMax && nodeEntries(node) > 1;
}

@inline
function bytesBefore(leaf: u32, index: u32): u32 {
  return leafOffset(leaf, index) + index * LEAF_ENTRY_BYTES;
}

/**
 * The index at which to split a node most evenly. A leaf may stay overfull, but its entries then
 * take at most twice the size of the largest one.
 */
export function middleOf(node: u32): u32 {
  const entries = nodeEntries(node);
  if (nodeLevel(node) != 0) return entries >> 1;
  const bytes = bytesBefore(node, entries);
  let middle: u32 = 1;
  for (; middle < entries - 1; middle++) {
    if (bytesBefore(node, middle) + bytesBefore(node, middle + 1) >= bytes) break;
  }
  return middle;
}
