/**
 * The path from a root to one position in a tree: finds it, and copies it to make a change.
 * Nodes have their exact size, so empty ones are removed and none are rebalanced.
 *
 *   path, in the lane's scratch space   per level: 0 node u32 | 4 index u32
 */
import { L_SCRATCH, laneAt } from "../base/layout";
import { TYPE_SORTED_SET } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { segmentOfItem } from "../memory/item";
import { compareEntry } from "../memory/largeElement";
import { memberAt, memberLength, parseElement } from "../memory/packed";
import {
  NODE_BY_SCORE, childCount, childKey, childNode, childSlot, firstKey, leafElement, leafElementsAt,
  leafKey, leafKeyAt, nodeBytes, nodeEntries, nodeLevel, nodeOrder,
} from "../memory/treeNode";
import { isNewNode, replaceNode, replaceSubtree } from "./treeUpdate";
import {
  FIRST_LABEL, copyNode, countBelow, isOverfull, middleOf, newBranch, newLeaf, newLeafOfOne,
  setChild, setCountedChild, spliceBranch, spliceLeaf, withoutEntries,
} from "./splice";

/** The branches that the last `seekNode` has searched. */
export let searchedBranches: u32 = 0;
let rootLevel: u32 = 0;
/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u32 = 0;

/** Loads five cache lines, so that their misses overlap. They may lie beyond the node. */
@inline
function prefetchLines(at: u32): void {
  sink += load<u32>(at) + load<u32>(at, 64) + load<u32>(at, 128) + load<u32>(at, 192)
    + load<u32>(at, 256);
}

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

/** The number of elements before the path's position or, from level 1 on, before its node below. */
export function pathRank(level: u32 = 0): u32 {
  let rank: u32 = level == 0 ? pathIndex(level++) : 0;
  for (; level <= rootLevel; level++) {
    const branch = pathNode(level);
    for (let index = pathIndex(level); index != 0;) rank += childCount(branch, --index);
  }
  return rank;
}

/** Of `count` sort keys, `1 << shift` bytes apart, those below `key`: a search without branches. */
@inline
function countKeysBelow(at: u32, count: u32, shift: u32, key: u64): u32 {
  let low: u32 = 0;
  for (; count > 1; count -= count >> 1) {
    const half = count >> 1;
    low += half & -u32(load<u64>(at + ((low + half - 1) << shift)) < key);
  }
  return low + (count & u32(load<u64>(at + (low << shift)) < key));
}

/** The last child from `low` on that does not start after the member with this sort key. */
function bisectEqualKeys(type: u32, branch: u32, low: u32, key: u64, at: u32, length: u32): u32 {
  let high = nodeEntries(branch) - 1;
  chargeBudget(1);
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    let isAfter = childKey(branch, middle) != key;
    if (!isAfter) {
      let leaf = childNode(branch, middle);
      for (let level = nodeLevel(branch); level > 1; level--) leaf = childNode(leaf, 0);
      prefetchLines(leaf);
      isAfter = compareEntry(type, leafElementsAt(leaf), at, length) > 0;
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
  rootLevel = nodeLevel(root);
  for (let level = rootLevel; level != 0; level--) {
    const last = nodeEntries(node) - 1;
    let index = countKeysBelow(childSlot(node, 1), last, 4, key);
    if (index < last && childKey(node, index + 1) == key) {
      index = bisectEqualKeys(type, node, index, key, at, length);
    }
    setPath(level, node, index);
    node = childNode(node, index);
    prefetchLines(node);
  }
  prefetchLines(node + 320);
  const entries = nodeEntries(node);
  let index = countKeysBelow(leafKeyAt(node, 0), entries, 3, key);
  let end = index;
  while (end < entries && leafKey(node, end) == key) end++;
  let order = -1;
  while (index < end && order != 0) {
    const middle = (index + end) >> 1;
    order = compareEntry(type, leafElement(node, middle), at, length);
    if (order > 0) end = middle;
    else index = middle + u32(order < 0);
  }
  setPath(0, node, index);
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
    prefetchLines(node);
  }
  setPath(0, node, rank);
}

/**
 * Finds the path to `target`, or returns false if the root does not reach it. The children of such
 * a node may have been freed, and so may its chunks, so only its own bytes guide the search.
 */
export function seekNode(root: u32, target: u32): bool {
  searchedBranches = 0;
  // Any number of leaves can have one score. A reference does not parse as an element.
  const end = target + nodeBytes(target);
  if (isLeafOfOneScore(target) && parseElement(TYPE_SORTED_SET, leafElementsAt(target), end) != 0) {
    seek(TYPE_SORTED_SET, root, firstKey(target), memberAt, memberLength);
    return pathNode(0) == target;
  }
  rootLevel = nodeLevel(root);
  return root == target || (rootLevel > nodeLevel(target) && seekBelow(root, target));
}

function isLeafOfOneScore(node: u32): bool {
  if (nodeOrder(node) != NODE_BY_SCORE || nodeLevel(node) != 0) return false;
  return firstKey(node) == leafKey(node, nodeEntries(node) - 1);
}

/** Goes from right to left: a node with several sort keys is the last to start with its first. */
function seekBelow(branch: u32, target: u32): bool {
  const key = firstKey(target);
  const level = nodeLevel(branch);
  const isParent = level == nodeLevel(target) + 1;
  searchedBranches++;
  prefetchLines(branch + 64);
  let index = nodeEntries(branch);
  if (key != u64.MAX_VALUE) index = countKeysBelow(childSlot(branch, 0), index, 4, key + 1);
  while (index-- != 0) {
    const child = childNode(branch, index);
    setPath(level, branch, index);
    if (isParent ? child == target : seekBelow(child, target)) return true;
    if (childKey(branch, index) < key) break;
  }
  return false;
}

/**
 * Finds the path to the first node that ends after `rank`, and has the segment, the level and the
 * first sort key of `like`. Returns it, or 0.
 */
export function seekSimilarNode(root: u32, like: u32, rank: u32): u32 {
  rootLevel = nodeLevel(root);
  return rootLevel > nodeLevel(like) ? seekSimilarBelow(root, 0, like, rank) : 0;
}

function seekSimilarBelow(branch: u32, start: u32, like: u32, rank: u32): u32 {
  const key = firstKey(like);
  const level = nodeLevel(branch);
  const last = nodeEntries(branch) - 1;
  for (let index: u32 = 0, end = start; index <= last && childKey(branch, index) <= key; index++) {
    const child = childNode(branch, index);
    start = end;
    end += childCount(branch, index);
    if (end <= rank || (index < last && childKey(branch, index + 1) < key)) continue;
    setPath(level, branch, index);
    if (level > nodeLevel(like) + 1) {
      const found = seekSimilarBelow(child, start, like, rank);
      if (found != 0) return found;
    } else if (childKey(branch, index) == key && segmentOfItem(child) == segmentOfItem(like)) {
      return child;
    }
  }
  return 0;
}

/** Like `spliceLeaf` at the path's position. Returns the new root, or 0 on failure. */
export function splicePath(removed: u32, key: u64, element: u32, bytes: u32): u32 {
  const leaf = pathNode(0);
  return rewritePath(leaf, spliceLeaf(leaf, pathIndex(0), removed, key, element, bytes), true);
}

/** Adds a leaf of one entry at the path's position, which is an end of the tree. */
export function extendPath(key: u64, element: u32, bytes: u32): u32 {
  const old = pathNode(0);
  const isLeft = pathIndex(0) == 0;
  const label = isLeft ? firstKey(old) - 1 : firstKey(old) + 1;
  const leaf = newLeafOfOne(nodeOrder(old), key, element, bytes, label);
  if (leaf == 0) return 0;
  return isLeft ? rewritePath(old, leaf, true, old) : rewritePath(old, old, true, leaf);
}

/**
 * Removes `count` entries from `rank` on. Whole subtrees are unlinked, so only the paths to the
 * two ends of the range are copied. Returns the new root, or 0.
 */
export function removeEntries(root: u32, rank: u32, count: u32): u32 {
  while (count != 0 && root != 0) {
    seekRank(root, rank);
    let level: u32 = 0;
    while (level < rootLevel && pathIndex(level) == 0) {
      if (childCount(pathNode(level + 1), pathIndex(level + 1)) > count) break;
      level++;
    }
    const node = pathNode(level);
    const first = pathIndex(level);
    let end = first;
    for (; end < nodeEntries(node); end++) {
      const below: u32 = level == 0 ? 1 : childCount(node, end);
      if (below > count) break;
      if (level != 0) replaceSubtree(childNode(node, end));
      count -= below;
    }
    root = rewritePath(node, withoutEntries(node, first, end - first), false);
  }
  return root;
}

/**
 * Puts `node`, and `right` unless it is 0, in the place of `old`, which is on the path. Returns the
 * new root, or 0.
 */
export function rewritePath(old: u32, node: u32, maySplit: bool, right: u32 = 0): u32 {
  if (node == 0) return 0;
  const growth = countBelow(node) + (right == 0 ? 0 : countBelow(right)) - countBelow(old);
  for (let level = nodeLevel(old); node != 0; level++, right = 0) {
    if (node != old && right != old) replaceNode(old);
    if (maySplit && right == 0 && isOverfull(node)) {
      const middle = middleOf(node);
      replaceNode(node);
      right = withoutEntries(node, 0, middle);
      node = right == 0 ? 0 : withoutEntries(node, middle, nodeEntries(node) - middle);
      if (node == 0) break;
    }
    if (level == rootLevel) return right == 0 ? shrinkRoot(node) : growRoot(node, right);
    old = pathNode(level + 1);
    node = withChildren(old, pathIndex(level + 1), node, right, growth);
  }
  return 0;
}

/**
 * The branch with `left`, unless it is empty, and `right`, unless it is 0, in place of a child.
 * They have `growth` elements more than it.
 */
function withChildren(branch: u32, index: u32, left: u32, right: u32, growth: i32): u32 {
  if (nodeEntries(left) == 0) {
    replaceNode(left);
    return spliceBranch(branch, index, 1, 0);
  }
  if (right != 0) return withHalves(branch, index, left, right);
  const copy = isNewNode(branch) ? branch : copyNode(branch);
  if (copy != 0) setCountedChild(copy, index, left, childCount(branch, index) + growth);
  return copy;
}

function withHalves(branch: u32, index: u32, left: u32, right: u32): u32 {
  const copy = spliceBranch(branch, index, 1, 2);
  if (copy == 0) return 0;
  setChild(copy, index, left);
  setChild(copy, index + 1, right);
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
  if (nodeLevel(root) != 0 && nodeEntries(root) == 0) {
    replaceNode(root);
    return newLeaf(nodeOrder(root), 0, 0, FIRST_LABEL);
  }
  while (nodeLevel(root) != 0 && nodeEntries(root) == 1) {
    replaceNode(root);
    root = childNode(root, 0);
  }
  return root;
}
