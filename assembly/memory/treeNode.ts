/**
 * The memory of a large collection: an immutable B+ tree that one item, its head, owns. An edit
 * copies a leaf and its path, as in LMDB, and publishes a new head with one compare-and-swap.
 *
 *   head     the inline value of an item with ITEM_TREE
 *            0 packed length u32 | 4 count u32 | 8 root u32 | 12 score root u32 | 16 digest u64
 *            24 base version u64 | 32 node bytes u32 | 36 seen u32 | 40 chunk root u32
 *            44 next head on the stack of `removedTrees.ts` u32
 *   node     0 bytes u32, padded to 8 | 4 entries u16 | 6 level u8 | 7 flags u8
 *            8 hash of the collection's key u64
 *   leaf     node | a sort key u64 per entry | an end offset u16 per entry | packed elements
 *   branch   node | per child: first sort key u64, child u32, elements below it u32
 *
 * Entries are ordered by sort key and then by member. The sort key is the member's hash. A sorted
 * set has a second tree, whose sort keys are scores, and so has an expiring hash. A further tree
 * has the chunks of large elements (`largeElement.ts`).
 *
 * A list is ordered by position alone, and has each element's hash in place of a sort key. Its
 * leaves end with a label u64, which serves as their first sort key, so that a cleaner can find
 * them. Labels never decrease from left to right; the halves of a split leaf share theirs.
 *
 * The base version is that of the key's last whole record in the feed.
 *
 * `docs/internals/store.md#trees` lists the invariants that make reclaiming nodes safe.
 */
import { valueBytesMax } from "../base/layout";
import {
  ITEM_SEEN, ITEM_TREE, isRenewed, itemFlags, itemInlineAt, itemInlineLength, segmentOfItem,
} from "./item";
import { hasScores } from "./packed";
import { addDead } from "./segment";

export const HEAD_LENGTH: u32 = 0;
export const HEAD_COUNT: u32 = 4;
export const HEAD_ROOT: u32 = 8;
export const HEAD_SCORE_ROOT: u32 = 12;
export const HEAD_DIGEST: u32 = 16;
export const HEAD_BASE_VERSION: u32 = 24;
export const HEAD_NODE_BYTES: u32 = 32;
export const HEAD_SEEN: u32 = 36;
export const HEAD_CHUNK_ROOT: u32 = 40;
export const HEAD_NEXT_REMOVED: u32 = 44;
export const HEAD_BYTES: u32 = 48;
/** The head of a draft (`commands/draft.ts`) also has its series u64. */
export const DRAFT_SERIES: u32 = HEAD_BYTES;
/** The position of `commands/stepwiseBuild.ts`. The offset is 0 in a draft of parts. */
export const DRAFT_OFFSET: u32 = HEAD_BYTES + 8;
export const DRAFT_PASS: u32 = HEAD_BYTES + 12;
export const DRAFT_BYTES: u32 = HEAD_BYTES + 16;

export const NODE_ENTRIES: u32 = 4;
export const NODE_LEVEL: u32 = 6;
export const NODE_FLAGS: u32 = 7;
export const NODE_HASH: u32 = 8;
export const NODE_HEADER_BYTES: u32 = 16;
export const NODE_ALIGN: u32 = 8;
export const NODE_DEAD: u32 = 1;
/** All nodes below it have been marked too. */
export const NODE_DEAD_BELOW: u32 = 128;
/** The order of a node tells which tree it is part of. That of the tree by member is 0. */
export const NODE_BY_SCORE: u32 = 2;
export const NODE_OF_CHUNKS: u32 = 4;
export const NODE_OF_LIST: u32 = 8;

/** A sort key and an end offset. */
export const LEAF_ENTRY_BYTES: u32 = 10;
export const LABEL_BYTES: u32 = 8;
export const CHILD_BYTES: u32 = 16;
export const CHILD_NODE: u32 = 8;
export const CHILD_COUNT: u32 = 12;

/** The overhead of the root and of the last leaf, which are not full. */
const TREE_EXTRA_BYTES: u64 = 64;

/** The most node bytes that a newly built tree of such a collection has. */
export function estimateTreeBytes(kind: u32, length: u32, count: u32): u64 {
  const leaves = u64(length) + u64(count) * LEAF_ENTRY_BYTES;
  return (leaves + (leaves >> 4) + TREE_EXTRA_BYTES) << u64(hasScores(kind));
}

@inline
export function isTree(item: u32): bool {
  return (itemFlags(item) & ITEM_TREE) != 0;
}

@inline
export function isDraft(item: u32): bool {
  return isTree(item) && itemInlineLength(item) == DRAFT_BYTES;
}

/** Whether an item is a draft that is being built from its key's packed value. */
@inline
export function isBuildDraft(item: u32): bool {
  return isDraft(item) && load<u32>(itemInlineAt(item), DRAFT_OFFSET) != 0;
}

/** Whether an item is a tree whose packed value fits in no buffer, and so is copied in parts. */
@inline
export function isOversized(item: u32): bool {
  return isTree(item) && load<u32>(itemInlineAt(item), HEAD_LENGTH) > valueBytesMax;
}

@inline
export function headDigest(head: u32): u64 {
  return load<u64>(itemInlineAt(head), HEAD_DIGEST);
}

@inline
export function headBaseVersion(head: u32): u64 {
  return load<u64>(itemInlineAt(head), HEAD_BASE_VERSION);
}

@inline
export function headNodeBytes(head: u32): u32 {
  return load<u32>(itemInlineAt(head), HEAD_NODE_BYTES);
}

/** The root of the tree with this order, or 0 if the head has none. */
@inline
export function headRoot(head: u32, order: u32): u32 {
  const offset = order == NODE_BY_SCORE ? HEAD_SCORE_ROOT
    : order == NODE_OF_CHUNKS ? HEAD_CHUNK_ROOT : HEAD_ROOT;
  return load<u32>(itemInlineAt(head) + offset);
}

/**
 * Notes that a head or a renewed item has been in the table. Call before trying to replace or
 * remove an item, so that lane recovery can tell whether the change that built it was applied.
 */
@inline
export function markSeen(item: u32): void {
  if (isTree(item)) store<u8>(itemInlineAt(item), 1, HEAD_SEEN);
  else if (isRenewed(item)) store<u8>(item, 1, ITEM_SEEN);
}

@inline
export function wasSeen(item: u32): bool {
  return atomic.load<u8>(isTree(item) ? itemInlineAt(item) + HEAD_SEEN : item + ITEM_SEEN) != 0;
}

@inline
export function nodeBytes(node: u32): u32 {
  return load<u32>(node);
}

@inline
export function nodeEntries(node: u32): u32 {
  return u32(load<u16>(node, NODE_ENTRIES));
}

/** The height above the leaves. */
@inline
export function nodeLevel(node: u32): u32 {
  return u32(load<u8>(node, NODE_LEVEL));
}

@inline
export function nodeOrder(node: u32): u32 {
  return u32(load<u8>(node, NODE_FLAGS)) & ~(NODE_DEAD | NODE_DEAD_BELOW);
}

@inline
export function isNodeDead(node: u32): bool {
  return (u32(load<u8>(node, NODE_FLAGS)) & NODE_DEAD) != 0;
}

@inline
export function nodeHash(node: u32): u64 {
  return load<u64>(node, NODE_HASH);
}

@inline
export function labelAt(leaf: u32): u32 {
  return leaf + nodeBytes(leaf) - LABEL_BYTES;
}

@inline
export function firstKey(node: u32): u64 {
  const hasLabel = nodeLevel(node) == 0 && nodeOrder(node) == NODE_OF_LIST;
  return load<u64>(hasLabel ? labelAt(node) : node + NODE_HEADER_BYTES);
}

@inline
export function leafKeyAt(leaf: u32, index: u32): u32 {
  return leaf + NODE_HEADER_BYTES + (index << 3);
}

@inline
export function leafKey(leaf: u32, index: u32): u64 {
  return load<u64>(leafKeyAt(leaf, index));
}

@inline
export function leafEndsAt(leaf: u32): u32 {
  return leafKeyAt(leaf, nodeEntries(leaf));
}

@inline
export function leafElementsAt(leaf: u32): u32 {
  return leaf + NODE_HEADER_BYTES + nodeEntries(leaf) * LEAF_ENTRY_BYTES;
}

/** The bytes of the elements before `index`, which may be the number of entries. */
@inline
export function leafOffset(leaf: u32, index: u32): u32 {
  return index == 0 ? 0 : u32(load<u16>(leafEndsAt(leaf) + ((index - 1) << 1)));
}

/** `index` must not be 0. */
@inline
export function setLeafOffset(leaf: u32, index: u32, offset: u32): void {
  store<u16>(leafEndsAt(leaf) + ((index - 1) << 1), u16(offset));
}

@inline
export function leafElement(leaf: u32, index: u32): u32 {
  return leafElementsAt(leaf) + leafOffset(leaf, index);
}

@inline
export function childSlot(branch: u32, index: u32): u32 {
  return branch + NODE_HEADER_BYTES + index * CHILD_BYTES;
}

@inline
export function childKey(branch: u32, index: u32): u64 {
  return load<u64>(childSlot(branch, index));
}

@inline
export function childNode(branch: u32, index: u32): u32 {
  return load<u32>(childSlot(branch, index), CHILD_NODE);
}

@inline
export function childCount(branch: u32, index: u32): u32 {
  return load<u32>(childSlot(branch, index), CHILD_COUNT);
}

/**
 * Counts a node that no head in the table reaches as dead. Lane recovery may do the same
 * concurrently; the flag is set first, so that the bytes are counted at most once.
 */
export function markDead(node: u32, moreFlags: u32 = 0): void {
  const flags = u32(atomic.or<u8>(node, u8(NODE_DEAD | moreFlags), NODE_FLAGS));
  if ((flags & NODE_DEAD) == 0) addDead(segmentOfItem(node), nodeBytes(node));
}
