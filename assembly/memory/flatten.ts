/** Writes the packed value of a tree. */
import { copyVectors } from "../base/bytes";
import { itemInlineAt, itemKind } from "./item";
import { copyChunks, isReference, referredBytes } from "./largeElement";
import { PACKED_HEADER_BYTES, hasScores, stringsOf } from "./packed";
import {
  HEAD_COUNT, NODE_BY_SCORE, NODE_OF_CHUNKS, childNode, headRoot, leafElement, leafElementsAt,
  leafOffset, nodeEntries, nodeLevel,
} from "./treeNode";

/** Copies the elements below `node` to `target`, and returns their end there. */
function copyElements(node: u32, chunks: u32, target: u32): u32 {
  const entries = nodeEntries(node);
  if (nodeLevel(node) == 0 && chunks == 0) {
    copyVectors(target, leafElementsAt(node), leafOffset(node, entries));
    return target + leafOffset(node, entries);
  }
  for (let index: u32 = 0; index < entries; index++) {
    if (nodeLevel(node) == 0) target += copyElement(node, index, chunks, target);
    else target = copyElements(childNode(node, index), chunks, target);
  }
  return target;
}

/** Returns the size of the element. */
export function copyElement(leaf: u32, index: u32, chunks: u32, target: u32): u32 {
  const entry = leafElement(leaf, index);
  const bytes = isReference(entry) ? referredBytes(entry) : leafElement(leaf, index + 1) - entry;
  if (isReference(entry)) copyChunks(chunks, entry, target, bytes);
  else copyVectors(target, entry, bytes);
  return bytes;
}

/** For a tree of `count` elements, whose chunks have the root `chunks`. */
export function flattenRoot(type: u32, root: u32, chunks: u32, count: u32, target: u32): void {
  store<u32>(target, stringsOf(type, count));
  copyElements(root, chunks, target + PACKED_HEADER_BYTES);
}

export function flatten(head: u32, target: u32): void {
  const type = itemKind(head);
  const root = headRoot(head, hasScores(type) ? NODE_BY_SCORE : 0);
  const count = load<u32>(itemInlineAt(head), HEAD_COUNT);
  flattenRoot(type, root, headRoot(head, NODE_OF_CHUNKS), count, target);
}
