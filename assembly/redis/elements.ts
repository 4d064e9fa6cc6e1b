/** Reads the elements of the open collection, and builds operations and packed values. */
import { copyVectors } from "../base/bytes";
import {
  EDIT_PUT, EDIT_REMOVE, EDIT_REMOVE_RANGE, TYPE_EXPIRING_HASH, TYPE_HASH, TYPE_SORTED_SET,
} from "../base/wire";
import { hashKey } from "../memory/hash";
import {
  chunkRoot, copyChunks, isReference, referredBytes, referredMemberEnd,
} from "../memory/largeElement";
import {
  PACKED_HEADER_BYTES, SCORE_BYTES, fixedHash, isHash, memberAt, memberLength, parsedScore,
  readElement, scoreKey, stringAt, stringsOf,
} from "../memory/packed";
import { temporaryAt } from "../memory/stagingArea";
import { leafElement, leafKey, nodeEntries } from "../memory/treeNode";
import { nowMs } from "../memory/version";
import {
  elementCount, findMember, isTreeOpen, rankOfMember, rankOfScore,
} from "../collection/collection";
import { packedAt, packedElement, passCost, skipElements } from "../collection/packedCollection";
import { pathIndex, pathNode, seekRank } from "../collection/path";
import { rankRoot } from "../collection/tree";
import { scratchAt } from "../commands/response";
import { SERVE_FOREIGN_TREE, linked, send, takeFrom } from "./arenas";
import { charge, chargeBytes, temporary } from "./context";
import { findOrAdd } from "./dictionary";
import {
  AGAIN, READ, WRITE, WRONG_TYPE, edit, foreignArena, kind, open, openContents, put, remove,
  removedCount, selectKey, statedSize,
} from "./keyspace";
import { argumentAt, argumentCount, argumentLength } from "./parser";
import { fail, replyBulk, replyInteger, replyStrings } from "./reply";

/** The requests of `serveForeignTree`. */
const READ_RANK: u32 = 0;
const FIND_MEMBER: u32 = 1;
const COUNT_BELOW_SCORE: u32 = 2;
const COUNT_BELOW_MEMBER: u32 = 3;

let type: u32 = 0;
/** The reference to the element that was read last, if its field's value has yet to be copied. */
let partlyRead: u32 = 0;
/** The end of the element that was read last. `memberAt` and `memberLength` describe it too. */
export let elementEnd: u32 = 0;
/** The number of expired fields, which have the lowest ranks; 0 in other collections. */
export let expiredCount: u32 = 0;
/** In a tree: the root that defines the ranks, and the leaf that was read last. */
let root: u32 = 0;
let leaf: u32 = 0;
let leafRank: u32 = 0;
let leafEntries: u32 = 0;
/** In a packed value: where reading forward continues and, after a step back, all offsets. */
let nextRank: u32 = 0;
let nextAt: u32 = 0;
let offsets: u32 = 0;

/** Opens a key, and fails unless it is absent or a collection of this type. */
export function openTyped(n: u32, collectionType: u32, access: u32): bool {
  type = collectionType;
  if (!open(n, access)) return false;
  if (kind == type) return true;
  if (type != TYPE_HASH || kind != TYPE_EXPIRING_HASH) fail(WRONG_TYPE);
  type = kind;
  return true;
}

/** HLEN and its like. Only an expiring hash has to be opened. */
export function replyCount(collectionType: u32): void {
  if (!openTyped(1, collectionType, READ)) replyInteger(0);
  else replyInteger(type == TYPE_EXPIRING_HASH ? openElements(1, type, AGAIN) : statedSize());
}

/** Opens a key's collection and returns its count without `expiredCount`, or 0 if it is absent. */
export function openElements(n: u32, collectionType: u32, access: u32, isWhole: bool = false): u32 {
  openTyped(n, collectionType, access);
  openContents(type, isWhole);
  beginReading(type);
  if (type == TYPE_EXPIRING_HASH) expiredCount = countBelowScore(scoreKey(f64(nowMs + 1)));
  return elementCount() - expiredCount;
}

export function beginReading(collectionType: u32): void {
  type = collectionType;
  setOrder(rankRoot());
  nextRank = offsets = partlyRead = expiredCount = 0;
  nextAt = packedAt + PACKED_HEADER_BYTES;
}

/** Makes the ranks of an open tree those below this root. */
export function setOrder(treeRoot: u32): void {
  root = treeRoot;
  leafEntries = 0;
}

/** Must precede a loop that reads so many elements. */
@inline
export function chargeElements(count: u32): void {
  charge(count >> 2);
}

/**
 * Reads an element, and returns its offset. That of a tree is valid only until the next read,
 * because it may be a copy in scratch space. Neighbours take constant time.
 */
export function readRank(rank: u32): u32 {
  if (rank >= elementCount()) unreachable();
  if (isTreeOpen) return readRankOfTree(rank);
  if (offsets == 0 && rank < nextRank) findOffsets();
  if (offsets != 0) return read(load<u32>(offsets + (rank << 2)));
  const element = read(rank == nextRank ? nextAt : skipElements(nextAt, rank - nextRank));
  nextRank = rank + 1;
  nextAt = elementEnd;
  return element;
}

@inline
export function read(element: u32): u32 {
  elementEnd = element + readElement(type, element);
  return element;
}

function readRankOfTree(rank: u32): u32 {
  if (foreignArena >= 0) return readForeign(askTree(READ_RANK, rank));
  if (rank - leafRank >= leafEntries) findLeaf(rank);
  return readTreeEntry(leafElement(leaf, rank - leafRank));
}

@inline
function readTreeEntry(entry: u32): u32 {
  partlyRead = 0;
  return read(isReference(entry) ? copyMember(entry) : entry);
}

/** Copies as much of a large element as parsing needs, which in a hash excludes the value. */
function copyMember(reference: u32): u32 {
  const bytes = referredBytes(reference);
  const needed = min<u32>(bytes, referredMemberEnd(reference) + VARINT_BYTES_MAX);
  if (needed < bytes) partlyRead = reference;
  copyToScratch(reference, needed);
  return scratchAt();
}

function copyToScratch(reference: u32, bytes: u32): void {
  chargeBytes(bytes);
  copyChunks(chunkRoot, reference, scratchAt(), bytes);
}

@inline
function finishReading(): void {
  if (partlyRead != 0) copyToScratch(partlyRead, referredBytes(partlyRead));
}

/** The hash of an element of the open list, which is a tree of this arena. */
@inline
export function hashAtRank(rank: u32): u64 {
  if (rank - leafRank >= leafEntries) {
    findLeaf(rank);
    charge(leafEntries >> 5);
  }
  return leafKey(leaf, rank - leafRank);
}

/** The hash that an argument has as an element of a list. Overwrites the operations. */
export function hashAsElement(n: u32): u64 {
  beginOperations();
  addArgument(n);
  return fixedHash(bufferAt, bufferLength);
}

/** Asks the arena of the open key about its open tree. */
function askTree(request: u32, operand: u64): u64 {
  charge(1);
  return call_indirect<u64>(linked(foreignArena, SERVE_FOREIGN_TREE), request, operand);
}

/**
 * The operand is a rank, the length of a member in scratch space, or a sort key. Returns a count,
 * or an element's size in the high half and its offset in the low one, or 0 if there is none.
 */
export function serveForeignTree(request: u32, operand: u64): u64 {
  if (request == COUNT_BELOW_SCORE) return rankOfScore(operand, 0, 0);
  if (request == COUNT_BELOW_MEMBER) return rankOfMember(scratchAt(), u32(operand));
  beginReading(kind);
  const element = request == READ_RANK ? readRank(u32(operand)) : find(scratchAt(), u32(operand));
  finishReading();
  return element == 0 ? 0 : (u64(elementEnd - element) << 32) | element;
}

function findForeign(at: u32, length: u32): u32 {
  chargeBytes(2 * length);
  send(foreignArena, scratchAt(), at, length);
  return readForeign(askTree(FIND_MEMBER, length));
}

function readForeign(response: u64): u32 {
  if (response == 0) return 0;
  chargeBytes(2 * u32(response >> 32));
  takeFrom(foreignArena, scratchAt(), u32(response), u32(response >> 32));
  return read(scratchAt());
}

/** The number of elements of the open sorted set whose sort keys are below `key`. */
export function countBelowScore(key: u64): u32 {
  const isForeign = isTreeOpen && foreignArena >= 0;
  return isForeign ? u32(askTree(COUNT_BELOW_SCORE, key)) : rankOfScore(key, 0, 0);
}

/** The number of elements of the open stream that are before a member. */
export function countBelowMember(at: u32, length: u32): u32 {
  charge(isTreeOpen ? 2 : 1 + 4 * passCost());
  if (!isTreeOpen || foreignArena < 0) return rankOfMember(at, length);
  send(foreignArena, scratchAt(), at, length);
  return u32(askTree(COUNT_BELOW_MEMBER, length));
}

function findLeaf(rank: u32): void {
  charge(2);
  seekRank(root, rank);
  leaf = pathNode(0);
  leafRank = rank - pathIndex(0);
  leafEntries = nodeEntries(leaf);
}

function findOffsets(): void {
  offsets = temporary(elementCount(), 4);
  let element = packedAt + PACKED_HEADER_BYTES;
  for (let rank: u32 = 0; rank < elementCount(); rank++, element = skipElements(element, 1)) {
    store<u32>(offsets + (rank << 2), element);
  }
}

/** Reads the element of a member. Returns its offset, or 0 if it is absent or has expired. */
export function find(at: u32, length: u32): u32 {
  charge(isTreeOpen ? 2 : passCost());
  if (isTreeOpen && foreignArena >= 0) return findForeign(at, length);
  const entry = findMember(at, length);
  if (entry == 0) return 0;
  const element = readTreeEntry(entry);
  return isExpiredField() ? 0 : element;
}

/** For the element that was read last. */
@inline
export function isExpiredField(): bool {
  return type == TYPE_EXPIRING_HASH && parsedScore() < f64(nowMs + 1);
}

export function findArgument(n: u32): u32 {
  return find(argumentAt(n), argumentLength(n));
}

/** The value of the field that was read last. */
@inline
export function fieldValueAt(): u32 {
  finishReading();
  return stringAt;
}

@inline
export function fieldValueLength(): u32 {
  return elementEnd - stringAt;
}

@inline
export function replyMember(): void {
  replyBulk(memberAt, memberLength);
}

@inline
export function replyFieldValue(): void {
  replyBulk(fieldValueAt(), fieldValueLength());
}

/** Replies with `count` elements from `from` on, without scores. Reversed, the last comes first. */
export function replyElements(from: u32, count: u32, isReversed: bool): void {
  chargeElements(stringsOf(type, count));
  if (!isTreeOpen && !isReversed && type != TYPE_EXPIRING_HASH) {
    const skipped = type == TYPE_SORTED_SET ? SCORE_BYTES : 0;
    if (from + count > elementCount()) unreachable();
    replyStrings(packedElement(from), stringsOf(type, count), skipped);
    return;
  }
  for (let n: u32 = 0; n < count; n++) {
    readRank(isReversed ? from + count - 1 - n : from + n);
    replyMember();
    if (isHash(type)) replyFieldValue();
  }
}

/** The record of an argument in a dictionary of members. */
export function recordOfArgument(dictionary: u32, n: u32): u32 {
  const at = argumentAt(n);
  return findOrAdd(dictionary, hashKey(at, argumentLength(n)), at, argumentLength(n));
}

/** A growing buffer in temporary memory, for the operations of an edit or for a packed value. */
export let bufferAt: u32 = 0;
export let bufferLength: u32 = 0;
let bufferCapacity: u32 = 0;
const GROWTH_MAX: u32 = 4 << 20;
const VARINT_BYTES_MAX: u32 = 5;

@inline
export function beginOperations(): void {
  bufferLength = bufferCapacity = 0;
}

/** Returns the offset at which `bytes` can be appended. */
@inline
function reserve(bytes: u32): u32 {
  if (bytes > bufferCapacity - bufferLength) grow(bytes);
  return bufferAt + bufferLength;
}

function grow(bytes: u32): void {
  chargeBytes(bufferLength + bytes);
  // Temporary memory grows downwards, so the latest allocation can be extended.
  const reused = bufferAt == temporaryAt ? bufferCapacity : 0;
  bufferCapacity = bufferLength + min<u32>(bufferLength, GROWTH_MAX) + bytes + 512;
  const at = temporary(bufferCapacity - reused);
  if (bufferLength != 0) memory.copy(at, bufferAt, bufferLength);
  bufferAt = at;
}

export function addCode(code: u32): void {
  store<u8>(reserve(1), u8(code));
  bufferLength++;
}

export function addNumber(n: u32): void {
  store<u32>(reserve(4), n);
  bufferLength += 4;
}

/** Appends a string of the packed form except for its bytes, and returns their offset. */
export function addLength(length: u32): u32 {
  let at = reserve(VARINT_BYTES_MAX + length);
  let rest = length;
  for (; rest >= 0x80; rest >>= 7) store<u8>(at++, u8(rest | 0x80));
  store<u8>(at++, u8(rest));
  bufferLength = at + length - bufferAt;
  return at;
}

/** Like `addLength`, if the bytes are to be appended piece by piece. */
export function beginString(length: u32): void {
  addLength(length);
  bufferLength -= length;
}

/** The size of a string of the packed form. */
@inline
export function stringBytes(length: u32): u32 {
  return length + (38 - clz(length | 1)) / 7;
}

export function addString(at: u32, length: u32): void {
  copyVectors(addLength(length), at, length);
}

export function addArgument(n: u32): void {
  addString(argumentAt(n), argumentLength(n));
}

/** Appends an element of a sorted set. Like Redis, it stores a score of -0 as 0. */
export function addScored(score: f64, at: u32, length: u32): void {
  const to = addLength(SCORE_BYTES + length);
  store<f64>(to, score + 0.0);
  copyVectors(to + SCORE_BYTES, at, length);
}

/** Appends the element that was read last, which is at `element`. */
export function addElement(element: u32): void {
  finishReading();
  copyVectors(reserve(elementEnd - element), element, elementEnd - element);
  bufferLength += elementEnd - element;
}

/** Appends the operation that removes the member which was read last. */
export function addRemoval(): void {
  addCode(EDIT_REMOVE);
  addString(memberAt, memberLength);
}

export function addRangeRemoval(rank: u32, count: u32): void {
  addCode(EDIT_REMOVE_RANGE);
  addNumber(rank);
  addNumber(count);
}

export function addPut(n: u32): void {
  addCode(EDIT_PUT);
  addArgument(n);
}

/** Applies the operations, if there are any, to the key of the last `openTyped`. */
export function applyEdit(): void {
  if (bufferLength != 0) edit(type, bufferAt, bufferLength);
}

export function beginPacked(): void {
  beginOperations();
  addNumber(0);
}

/** Replaces key `n` by the packed value of `count` elements, or removes it if there are none. */
export function putPacked(n: u32, collectionType: u32, count: u32, expiryMs: u64): void {
  store<u32>(bufferAt, stringsOf(collectionType, count));
  selectKey(n, WRITE);
  if (count == 0) remove();
  else put(collectionType, bufferAt, bufferLength, expiryMs);
}

export function replyPacked(count: u32): void {
  store<u32>(bufferAt, stringsOf(type, count));
  replyBulk(bufferAt, bufferLength);
}

/** HDEL, SREM and ZREM. */
export function removeArguments(collectionType: u32): void {
  if (!openTyped(1, collectionType, WRITE)) {
    replyInteger(0);
    return;
  }
  const mayBeExpired = type == TYPE_EXPIRING_HASH;
  if (mayBeExpired) openElements(1, type, AGAIN);
  beginOperations();
  for (let n: u32 = 2; n < argumentCount; n++) {
    if (mayBeExpired && expiredCount != 0 && findArgument(n) == 0) continue;
    addCode(EDIT_REMOVE);
    addArgument(n);
  }
  applyEdit();
  replyInteger(bufferLength == 0 ? 0 : removedCount);
}
