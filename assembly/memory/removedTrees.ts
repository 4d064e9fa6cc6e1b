/**
 * Frees the nodes of trees whose heads have left the table. That visits each node, so a lane frees
 * only a segment's worth at once. Further heads go onto a stack (Treiber, 1986), and all lanes free
 * those trees in steps, like the `lazyfree` thread of Redis.
 *
 *   H_REMOVED_TREES   0 top head u32, 0 = none | 4 low half of an epoch u32
 *
 * The stack pins the oldest epoch in which one of its heads was removed, which keeps the heads and
 * their nodes readable. One lane at a time takes a step, so none reads a tree that has been popped.
 * A step can be repeated after its thread has died.
 */
import {
  H_FREEING_LANE, H_REMOVED_TREES, L_EPOCH, lane, laneAt, segmentBytes,
} from "../base/layout";
import { chargeBudget } from "../base/workBudget";
import { earlierOfRemoved } from "./epoch";
import { itemInlineAt } from "./item";
import {
  HEAD_NEXT_REMOVED, NODE_BY_SCORE, NODE_DEAD_BELOW, NODE_FLAGS, NODE_OF_CHUNKS, childNode,
  headNodeBytes, headRoot, markDead, nodeBytes, nodeEntries, nodeLevel,
} from "./treeNode";

/** A few hundred microseconds, because each node misses the CPU's cache. */
const STEP_NODES: i32 = 4096;

/** The bytes that this lane has freed at once since its last `freeRemovedTrees`. */
let freedBytes: u32 = 0;
/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u32 = 0;

/**
 * Marks a node and all below it, or only about `limit` of them. Returns what is left of the limit,
 * which is positive only if it has finished.
 */
export function retireNodes(node: u32, limit: i32 = i32.MAX_VALUE): i32 {
  if (load<u8>(node, NODE_FLAGS) & NODE_DEAD_BELOW) return limit;
  const children: u32 = nodeLevel(node) == 0 ? 0 : nodeEntries(node);
  for (let index: u32 = 0; index < children; index++) sink += nodeBytes(childNode(node, index));
  for (let index: u32 = 0; index < children; index++) {
    limit = retireNodes(childNode(node, index), limit);
    if (limit <= 0) return limit;
  }
  markDead(node, NODE_DEAD_BELOW);
  return limit - 1;
}

/** Like `retireNodes`, for all trees of a head. */
function retireRoots(head: u32, limit: i32): i32 {
  for (let order: u32 = 0; order <= NODE_OF_CHUNKS && limit > 0; order += NODE_BY_SCORE) {
    if (headRoot(head, order) != 0) limit = retireNodes(headRoot(head, order), limit);
  }
  return limit;
}

/** Frees all nodes of a head that this lane has removed without a successor, now or later. */
export function retireTree(head: u32): void {
  if (freedBytes + headNodeBytes(head) > segmentBytes) {
    pushRemoved(head);
    return;
  }
  freedBytes += headNodeBytes(head);
  retireRoots(head, i32.MAX_VALUE);
  chargeBudget(headNodeBytes(head) >> 11);
}

function pushRemoved(head: u32): void {
  while (true) {
    const stack = atomic.load<u64>(H_REMOVED_TREES);
    const epoch = earlierOfRemoved(atomic.load<u64>(laneAt, L_EPOCH), stack);
    store<u32>(itemInlineAt(head), u32(stack), HEAD_NEXT_REMOVED);
    if (atomic.cmpxchg<u64>(H_REMOVED_TREES, stack, (epoch << 32) | head) == stack) return;
  }
}

/** While there are any, no memory can be reused, and evicting more items would not help. */
@inline
export function hasRemovedTrees(): bool {
  return u32(atomic.load<u64>(H_REMOVED_TREES)) != 0;
}

/** Takes a step. Returns false if there is nothing to free, or another lane is taking one. */
@inline
export function freeRemovedTrees(): bool {
  freedBytes = 0;
  return hasRemovedTrees() && takeFreeingStep();
}

function takeFreeingStep(): bool {
  if (atomic.cmpxchg<u32>(H_FREEING_LANE, 0, lane + 1) != 0) return false;
  let left = STEP_NODES;
  while (hasRemovedTrees()) {
    const stack = atomic.load<u64>(H_REMOVED_TREES);
    left = retireRoots(u32(stack), left);
    if (left <= 0) break;
    // After a concurrent push, this head is popped when it is on top again.
    const next = load<u32>(itemInlineAt(u32(stack)), HEAD_NEXT_REMOVED);
    atomic.cmpxchg<u64>(H_REMOVED_TREES, stack, (stack >> 32 << 32) | next);
  }
  endFreeingStep(lane);
  chargeBudget((STEP_NODES - left) >> 2);
  return true;
}

/** Lets other lanes continue, if lane `n` was taking a step. */
export function endFreeingStep(n: u32): void {
  atomic.cmpxchg<u32>(H_FREEING_LANE, n + 1, 0);
}
