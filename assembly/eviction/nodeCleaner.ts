/**
 * Cleans segments of tree nodes. Nodes are not in the table: a node has the hash of its
 * collection's key, and is live if that key's head reaches it. It is moved like an edit that
 * changes nothing, by copying its path and swapping the head.
 *
 * A move makes garbage of the path, so cleaning could feed itself. Segments are therefore compacted
 * only when much of them is dead, and branches, which are replaced far more often, later still. The
 * same holds whether or not memory is low, so that edits do not fill free memory with garbage.
 *
 * Any number of nodes can have one first sort key, as after inserts at one place of a list. Finding
 * one takes a pass over that run, so one more pass then moves all that the segment has of it.
 */
import { COUNTER_EVICTED_FORCED, COUNTER_NODES_MOVED, count, countBy } from "../base/counters";
import {
  L_COMMITTED_DRAFT, L_REMOVING, allSegments, laneBlock, segmentBytes,
} from "../base/layout";
import { MOVE_SEGMENTS, filledBytes } from "../memory/allocator";
import { draftHash } from "../memory/hash";
import { isRemovable } from "../memory/itemStatus";
import { isProtectedByQuota, refreshQuotas } from "../memory/quota";
import {
  POOL_LEAF, SEGMENT_SEALED, freeHint, isFilledBy, isNodePool, segmentBase, segmentDead,
  segmentHeader, segmentUsed, segmentWord, wordPool, wordState,
} from "../memory/segment";
import {
  NODE_BY_SCORE, NODE_OF_CHUNKS, childNode, headRoot, isNodeDead, isTree, markDead, nodeBytes,
  nodeEntries, nodeHash, nodeLevel,
} from "../memory/treeNode";
import { isCommittingDraft, removeDead } from "../table/entry";
import {
  ENTRY_BYTES, bucketOf, entryItem, isCommitted, loadEntry, matchesIn, overflowOf, tagOf,
} from "../table/table";
import { pathRank, searchedBranches, seekSimilarNode } from "../collection/path";
import { UPDATE_OK, abortUpdate, beginUpdate, updateResult } from "../collection/treeUpdate";
import { buildSameHead, findNode, moveNode, openTree, rootFor, swapHead } from "../collection/tree";
import { evictOrStub, wasStubDeferred } from "./evictOrStub";

/** The share of a segment that must be free of live nodes before it is compacted. */
const LEAF_DEAD_PERCENT: u32 = 45;
const BRANCH_DEAD_PERCENT: u32 = 90;
/** The same for both, while a write waits and nothing else can be freed. */
const LAST_RESORT_DEAD_PERCENT: u32 = 25;

/** The segments that `findNodeVictim` considers. */
export const NODES_DUE: u32 = 0;
export const NODES_FRAGMENTED: u32 = 1;
export const NODES_ANY: u32 = 2;

/** Nodes that are moved with one swap of the head. More would often lose against its writers. */
const MOVES_PER_SWAP: u32 = 8;

/** The results of `publishMoves`. */
const MOVED: u32 = 0;
const LOST: u32 = 1;
const NO_MEMORY: u32 = 2;

/** A search of more branches has traversed a long run. */
const SHORT_SEARCH_MAX: u32 = 16;

/** A node of the run that is being moved, or 0, and the rank to go on from. Both are only hints. */
let runNode: u32 = 0;
let runRank: u32 = 0;
let runHash: u64 = 0;
/** The entry that `findHead` found. */
let headAt: u32 = 0;
let headEntry: u64 = 0;
let headHash: u64 = 0;

/** In place of a head: the node may be passing from a draft to its key. */
const IN_TRANSIT: u32 = 1;

/** The sealed segment of nodes with the fewest live bytes among those of `scope`, or 0. */
export function findNodeVictim(scope: u32): u32 {
  const canMove = freeHint() >= MOVE_SEGMENTS;
  let victim: u32 = 0;
  let lowest = u32.MAX_VALUE;
  for (let n: u32 = 0; n < allSegments() && lowest != 0; n++) {
    const header = segmentHeader(n);
    const word = segmentWord(header);
    if (!isNodePool(wordPool(word)) || wordState(word) != SEGMENT_SEALED) continue;
    const used = segmentUsed(header);
    const live = used - min<u32>(used, segmentDead(header));
    const percent = scope == NODES_FRAGMENTED ? LAST_RESORT_DEAD_PERCENT
      : wordPool(word) == POOL_LEAF ? LEAF_DEAD_PERCENT : BRANCH_DEAD_PERCENT;
    const liveMax = canMove ? segmentBytes / 100 * (100 - percent) : 0;
    if (live >= lowest || (live > liveMax && scope != NODES_ANY)) continue;
    victim = header;
    lowest = live;
  }
  return victim;
}

/** Returns the head under `hash` whose key has `keyHash`, or 0. A tentative head owns no nodes. */
function findHead(hash: u64, keyHash: u64): u32 {
  headHash = hash;
  let bucket = bucketOf(hash);
  do {
    for (let bits = matchesIn(bucket, tagOf(hash)); bits != 0; bits &= bits - 1) {
      headAt = bucket + ctz(bits) * ENTRY_BYTES;
      headEntry = loadEntry(headAt);
      const item = entryItem(headEntry);
      if (!isCommitted(headEntry) || !isTree(item)) continue;
      if (headRoot(item, 0) != 0 && nodeHash(headRoot(item, 0)) == keyHash) return item;
    }
    bucket = overflowOf(bucket);
  } while (bucket);
  return 0;
}

/** Returns the head in the table that reaches `node`, or 0. Then no head ever will again. */
function ownerOf(node: u32): u32 {
  const hash = nodeHash(node);
  let head = ownerUnder(hash, node);
  // From here on in the order in which a node changes its owner, so that it cannot be missed.
  if (head == 0) head = ownerUnder(draftHash(hash), node);
  if (head != 0) return head;
  return isCommittingDraft(hash) ? IN_TRANSIT : ownerUnder(hash, node);
}

function ownerUnder(hash: u64, node: u32): u32 {
  const head = findHead(hash, nodeHash(node));
  if (head == 0) return 0;
  openTree(head);
  return findNode(node) ? head : 0;
}

/**
 * Frees the next nodes from `node` on that start before `stop`, by moving them or, with `evicts`,
 * by evicting their collection. Returns the first node that is left, or 0 if memory ran out.
 */
export function cleanNodes(node: u32, stop: u32, evicts: bool): u32 {
  if (node == runNode && node < stop) return moveRun(node);
  let head: u32 = 0;
  while (node < stop && (isNodeDead(node) || (head = ownerOf(node)) == 0)) node += nodeBytes(node);
  if (node >= stop) return node;
  if (head == IN_TRANSIT) return 0;
  if (isRemovable(head)) {
    removeDead(headAt, headEntry, headHash);
    return node;
  }
  if (evicts) refreshQuotas();
  if (!evicts || isProtectedByQuota(head)) return moveNodes(head, node, stop);
  if (evictOrStub(headAt, headEntry, headHash, head)) count(COUNTER_EVICTED_FORCED);
  return wasStubDeferred ? 0 : node;
}

/** Moves `first`, and the next nodes of the same collection. Returns like `cleanNodes`. */
function moveNodes(head: u32, first: u32, stop: u32): u32 {
  if (searchedBranches > SHORT_SEARCH_MAX) {
    runNode = first;
    runHash = headHash;
    runRank = 0;
    return first;
  }
  const hash = nodeHash(first);
  beginUpdate(hash, 0);
  openTree(head);
  let node = first;
  let moved: u32 = 0;
  for (; node < stop && moved < MOVES_PER_SWAP; node += nodeBytes(node)) {
    if (isNodeDead(node)) continue;
    if (nodeHash(node) != hash || updateResult != UPDATE_OK) break;
    // The nodes of a key and of its draft have the same hash.
    if (!findNode(node) || searchedBranches > SHORT_SEARCH_MAX) break;
    moveNode(node);
    moved++;
  }
  const result = publishMoves(head, moved);
  return result == MOVED ? node : result == LOST ? first : 0;
}

/** Moves the next nodes of the run of `node` out of its segment. Returns like `cleanNodes`. */
function moveRun(node: u32): u32 {
  const head = findHead(runHash, nodeHash(node));
  if (head != 0) openTree(head);
  let next = head == 0 || rootFor(node) == 0 ? 0 : seekSimilarNode(rootFor(node), node, runRank);
  if (next == 0) {
    runNode = 0;
    return node;
  }
  // After a lost swap, the search need not be repeated.
  runRank = pathRank(nodeLevel(node) + 1);
  beginUpdate(nodeHash(node), 0);
  let moved: u32 = 0;
  while (next != 0) {
    const rank = pathRank(nodeLevel(node) + 1);
    moveNode(next);
    if (++moved == MOVES_PER_SWAP || updateResult != UPDATE_OK) break;
    next = seekSimilarNode(rootFor(node), node, rank);
  }
  return publishMoves(head, moved) == NO_MEMORY ? 0 : node;
}

function publishMoves(head: u32, moved: u32): u32 {
  const copy = updateResult == UPDATE_OK ? buildSameHead(head, 0) : 0;
  if (copy != 0 && swapHead(headAt, headEntry, headHash, copy)) {
    countBy(COUNTER_NODES_MOVED, moved);
    return MOVED;
  }
  abortUpdate();
  return copy == 0 ? NO_MEMORY : LOST;
}

function reap(node: u32): void {
  if (!isNodeDead(node) && ownerOf(node) == 0) markDead(node);
}

function reapTree(item: u32): void {
  if (item == 0 || !isTree(item)) return;
  for (let order: u32 = 0; order <= NODE_OF_CHUNKS; order += NODE_BY_SCORE) {
    if (headRoot(item, order) != 0) reapBelow(headRoot(item, order));
  }
}

function reapBelow(node: u32): void {
  const children: u32 = nodeLevel(node) == 0 ? 0 : nodeEntries(node);
  for (let index: u32 = 0; index < children; index++) reapBelow(childNode(node, index));
  reap(node);
}

/**
 * Marks the nodes that dead lane `n` has left unreachable: those of the head that it was replacing,
 * and those of its update. Segments of nodes are chosen only by their dead bytes, so these would
 * otherwise never be freed. The lane must still be pinned, which keeps the old tree readable.
 */
export function recoverNodes(n: u32): void {
  reapTree(atomic.xchg<u32>(laneBlock(n), 0, L_COMMITTED_DRAFT));
  reapTree(load<u32>(laneBlock(n), L_REMOVING));
  for (let segment: u32 = 0; segment < allSegments(); segment++) {
    const header = segmentHeader(segment);
    const word = segmentWord(header);
    if (!isFilledBy(word, n) || !isNodePool(wordPool(word))) continue;
    const end = segmentBase(header) + filledBytes(header, word);
    for (let node = segmentBase(header); node < end; node += nodeBytes(node)) reap(node);
  }
}
