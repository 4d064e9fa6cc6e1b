/**
 * The path from a root to one position in a tree: finds it, and copies it to make a change.
 * Nodes have their exact size, so empty ones are removed and none are rebalanced.
 *
 *   path, in the lane's scratch space   per level: 0 node u32 | 4 index u32
 */
import { L_SCRATCH, laneAt } from "../base/layout";
import { compareMember, readElement } from "../memory/packed";
import {
  childCount, childKey, childNode, firstKey, leafElement, leafKeyAt, nodeEntries, nodeLevel,
  nodeOrder,
} from "../memory/treeNode";
import { isNewBranch, replaceNode } from "./treeUpdate";
import {
  isOverfull, middleOf, newBranch, setChild, spliceBranch, spliceLeaf, withoutEntries,
} from "./splice";

/** The number of elements before the position that `seek` found. */
export let pathRank: u32 = 0;
let rootLevel: u32 = 0;

@inline
function setPath(level: u32, node: u32, index: u32): void {
  store<u64>(laneAt + (level << 3), u64(node) | (u64(index) << 32), L_SCRATCH);
}

@inline
export function pathNode(level: u32): u32 {
  return load<u32>(laneAt + (level << 3), L_SCRATCH);
}

@inline
export function pathIndex(level: u32): u32 {
  return load<u32>(laneAt + (level << 3), L_SCRATCH + 4);
}

@inline
export function pathElement(): u32 {
  return leafElement(pathNode(0), pathIndex(0));
}

function compareEntry(type: u32, leaf: u32, index: u32, at: u32, length: u32): i32 {
  readElement(type, leafElement(leaf, index));
  return compareMember(at, length);
}

/** The last child from `low` on that does not start after the member with this sort key. */
function bisectEqualKeys(type: u32, branch: u32, low: u32, key: u64, at: u32, length: u32): u32 {
  let high = nodeEntries(branch) - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    let isAfter = childKey(branch, middle) != key;
    if (!isAfter) {
      let leaf = childNode(branch, middle);
      while (nodeLevel(leaf) != 0) leaf = childNode(leaf, 0);
      isAfter = compareEntry(type, leaf, 0, at, length) > 0;
    }
    if (isAfter) high = middle - 1;
    else low = middle;
  }
  return low;
}

/**
 * Finds the first position that is not before the member at `at` with the sort key `key`. Returns
 * whether that member is there.
 */
export function seek(type: u32, root: u32, key: u64, at: u32, length: u32): bool {
  let node = root;
  let rank: u32 = 0;
  rootLevel = nodeLevel(root);
  for (let level = rootLevel; level != 0; level--) {
    const last = nodeEntries(node) - 1;
    let index: u32 = 0;
    while (index < last && childKey(node, index + 1) < key) rank += childCount(node, index++);
    if (index < last && childKey(node, index + 1) == key) {
      const chosen = bisectEqualKeys(type, node, index, key, at, length);
      while (index < chosen) rank += childCount(node, index++);
    }
    setPath(level, node, index);
    node = childNode(node, index);
  }
  const entries = nodeEntries(node);
  let index: u32 = 0;
  while (index < entries && load<u64>(leafKeyAt(node, index)) < key) index++;
  let order = -1;
  for (; index < entries && load<u64>(leafKeyAt(node, index)) == key; index++) {
    order = compareEntry(type, node, index, at, length);
    if (order >= 0) break;
  }
  setPath(0, node, index);
  pathRank = rank + index;
  return order == 0;
}

/** Finds the position of `rank`, which may be the number of elements. */
export function seekRank(root: u32, rank: u32): void {
  let node = root;
  rootLevel = nodeLevel(root);
  for (let level = rootLevel; level != 0; level--) {
    const last = nodeEntries(node) - 1;
    let index: u32 = 0;
    while (index < last && rank >= childCount(node, index)) rank -= childCount(node, index++);
    setPath(level, node, index);
    node = childNode(node, index);
  }
  setPath(0, node, rank);
}

/**
 * Finds the path to `target`, or returns false if the root does not reach it. The children of such
 * a node may have been freed, so only its first sort key guides the search.
 */
export function seekNode(root: u32, target: u32): bool {
  rootLevel = nodeLevel(root);
  return root == target || (rootLevel > nodeLevel(target) && seekBelow(root, target));
}

function seekBelow(branch: u32, target: u32): bool {
  const key = firstKey(target);
  const level = nodeLevel(branch);
  const isParent = level == nodeLevel(target) + 1;
  const last = nodeEntries(branch) - 1;
  for (let index: u32 = 0; index <= last && childKey(branch, index) <= key; index++) {
    if (index < last && childKey(branch, index + 1) < key) continue;
    const child = childNode(branch, index);
    if (isParent ? child != target : !seekBelow(child, target)) continue;
    setPath(level, branch, index);
    return true;
  }
  return false;
}

/** Like `spliceLeaf` at the path's position. Returns the new root, or 0 on failure. */
export function splicePath(removed: u32, key: u64, element: u32, bytes: u32): u32 {
  const leaf = pathNode(0);
  return rewritePath(leaf, spliceLeaf(leaf, pathIndex(0), removed, key, element, bytes), true);
}

/** Puts `node` in the place of `old`, the end of the path. Returns the new root, or 0. */
export function rewritePath(old: u32, node: u32, maySplit: bool): u32 {
  for (let level = nodeLevel(old); node != 0; level++) {
    if (node != old) replaceNode(old);
    let right: u32 = 0;
    if (maySplit && isOverfull(node)) {
      const middle = middleOf(node);
      replaceNode(node);
      right = withoutEntries(node, 0, middle);
      node = right == 0 ? 0 : withoutEntries(node, middle, nodeEntries(node) - middle);
      if (node == 0) break;
    }
    if (level == rootLevel) return right == 0 ? shrinkRoot(node) : growRoot(node, right);
    old = pathNode(level + 1);
    node = withChildren(old, pathIndex(level + 1), node, right);
  }
  return 0;
}

/** The branch with `left`, unless it is empty, and `right`, unless it is 0, in place of a child. */
function withChildren(branch: u32, index: u32, left: u32, right: u32): u32 {
  if (nodeEntries(left) == 0) {
    replaceNode(left);
    return spliceBranch(branch, index, 1, 0);
  }
  const isInPlace = right == 0 && isNewBranch(branch);
  const copy = isInPlace ? branch : spliceBranch(branch, index, 1, 1 + u32(right != 0));
  if (copy == 0) return 0;
  setChild(copy, index, left);
  if (right != 0) setChild(copy, index + 1, right);
  return copy;
}

function growRoot(left: u32, right: u32): u32 {
  const root = newBranch(nodeLevel(left) + 1, nodeOrder(left), 2);
  if (root == 0) return 0;
  setChild(root, 0, left);
  setChild(root, 1, right);
  return root;
}

/** A root is a leaf or has two children, so only a tree without elements has an empty node. */
function shrinkRoot(root: u32): u32 {
  while (nodeLevel(root) != 0 && nodeEntries(root) == 1) {
    replaceNode(root);
    root = childNode(root, 0);
  }
  return root;
}
