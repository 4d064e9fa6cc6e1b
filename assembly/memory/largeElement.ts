/**
 * An element that is too large for a leaf is cut into chunks, and the leaf has a reference in its
 * place. Each chunk is the only entry of a leaf in the collection's tree of chunks, so it is moved,
 * counted and freed like any node. The chunks of one element have consecutive sort keys. Both trees
 * of a sorted set refer to the same chunks.
 *
 *   reference   0 all ones u64, with which no element starts | 8 sort key of the first chunk u64
 *               16 hash of the element u64 | 24 hash of the member u64 | 32 score f64
 *               40 size of the element u32 | 44 offset of the member u32 | 48 its length u32
 *
 * The member's hash and the score are set only if the type has scores. An entry is an element or a
 * reference.
 */
import { copyVectors } from "../base/bytes";
import { segmentBytes } from "../base/layout";
import {
  compareBytes, compareMember, fixedHash, hasScores, memberAt, memberLength, parseString,
  parsedScore, readElement, stringAt,
} from "./packed";
import {
  LEAF_ENTRY_BYTES, NODE_HEADER_BYTES, childKey, childNode, leafElementsAt, nodeEntries, nodeLevel,
} from "./treeNode";

const REFERENCE_KEY: u32 = 8;
const REFERENCE_HASH: u32 = 16;
const REFERENCE_MEMBER_HASH: u32 = 24;
const REFERENCE_SCORE: u32 = 32;
const REFERENCE_SIZE: u32 = 40;
const REFERENCE_MEMBER_OFFSET: u32 = 44;
const REFERENCE_MEMBER_LENGTH: u32 = 48;
export const REFERENCE_BYTES: u32 = 52;
/** The leaf of a full chunk takes 4 KiB, which is a size of blocks in the staging area. */
const CHUNK_BYTES_MAX: u32 = 4096 - NODE_HEADER_BYTES - LEAF_ENTRY_BYTES;

/** The root of the open tree's chunks, or 0. */
export let chunkRoot: u32 = 0;

@inline
export function setChunkRoot(root: u32): void {
  chunkRoot = root;
}

/** Also the largest element in a leaf, which can hold three of them and must fit in a segment. */
@inline
export function chunkBytes(): u32 {
  return min<u32>(CHUNK_BYTES_MAX, segmentBytes >> 2);
}

@inline
export function isLargeElement(bytes: u32): bool {
  return bytes > chunkBytes();
}

@inline
export function isReference(entry: u32): bool {
  return load<i64>(entry) == -1;
}

export function writeReference(at: u32, type: u32, element: u32, key: u64): void {
  const bytes = readElement(type, element);
  store<i64>(at, -1);
  store<u64>(at, key, REFERENCE_KEY);
  store<u64>(at, fixedHash(element, bytes), REFERENCE_HASH);
  store<u32>(at, bytes, REFERENCE_SIZE);
  store<u32>(at, memberAt - element, REFERENCE_MEMBER_OFFSET);
  store<u32>(at, memberLength, REFERENCE_MEMBER_LENGTH);
  if (!hasScores(type)) return;
  store<u64>(at, fixedHash(memberAt, memberLength), REFERENCE_MEMBER_HASH);
  store<f64>(at, parsedScore(), REFERENCE_SCORE);
}

@inline
export function firstChunkKey(reference: u32): u64 {
  return load<u64>(reference, REFERENCE_KEY);
}

@inline
export function referredBytes(reference: u32): u32 {
  return load<u32>(reference, REFERENCE_SIZE);
}

@inline
export function referredMemberHash(reference: u32): u64 {
  return load<u64>(reference, REFERENCE_MEMBER_HASH);
}

/** The offset in the element at which its member ends. */
@inline
export function referredMemberEnd(reference: u32): u32 {
  const offset = load<u32>(reference, REFERENCE_MEMBER_OFFSET);
  return offset + load<u32>(reference, REFERENCE_MEMBER_LENGTH);
}

@inline
export function elementBytesOf(type: u32, entry: u32): u32 {
  return isReference(entry) ? referredBytes(entry) : readElement(type, entry);
}

/** `bytes` is the size of the element. */
@inline
export function elementHashOf(entry: u32, bytes: u32): u64 {
  return isReference(entry) ? load<u64>(entry, REFERENCE_HASH) : fixedHash(entry, bytes);
}

export function scoreOf(entry: u32): f64 {
  if (isReference(entry)) return load<f64>(entry, REFERENCE_SCORE);
  parseString(entry, u32.MAX_VALUE);
  return load<f64>(stringAt);
}

/** The leaf with the highest sort key up to `key`. Unlike `seek`, this leaves the path alone. */
export function findChunk(node: u32, key: u64): u32 {
  while (nodeLevel(node) != 0) {
    let index = nodeEntries(node) - 1;
    while (childKey(node, index) > key) index--;
    node = childNode(node, index);
  }
  return node;
}

/** Copies the first `bytes` of a large element, whose chunks are below `root`. */
export function copyChunks(root: u32, reference: u32, target: u32, bytes: u32): void {
  let key = firstChunkKey(reference);
  for (let done: u32 = 0; done < bytes; done += chunkBytes()) {
    const chunk = leafElementsAt(findChunk(root, key++));
    copyVectors(target + done, chunk, min<u32>(chunkBytes(), bytes - done));
  }
}

/** Compares the member of an entry of the open tree with the one at `at`, like memcmp. */
export function compareEntry(type: u32, entry: u32, at: u32, length: u32): i32 {
  if (isReference(entry)) return compareChunks(entry, at, length);
  readElement(type, entry);
  return compareMember(at, length);
}

function compareChunks(reference: u32, at: u32, length: u32): i32 {
  const ownLength = load<u32>(reference, REFERENCE_MEMBER_LENGTH);
  const end = at + min<u32>(ownLength, length);
  let offset = load<u32>(reference, REFERENCE_MEMBER_OFFSET);
  for (let key = firstChunkKey(reference); at != end; offset = 0) {
    const bytes = min<u32>(chunkBytes() - offset, end - at);
    const order = compareBytes(leafElementsAt(findChunk(chunkRoot, key++)) + offset, at, bytes);
    if (order != 0) return order;
    at += bytes;
  }
  return i32(ownLength - length);
}
