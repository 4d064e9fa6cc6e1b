/**
 * The open packed collection: a value whose lengths have been checked, and which is searched from
 * its start. It can be changed once it is in scratch space.
 */
import { copyVectors, sameBytes } from "../base/bytes";
import { TYPE_EXPIRING_HASH, TYPE_STREAM } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import {
  PACKED_HEADER_BYTES, SCORE_BYTES, compareMember, hasScores, hasValues, memberAt, memberLength,
  parseLongString, parseString, parsedScore, readElement, scoreKey, stringAt, stringsOf,
} from "../memory/packed";

export let packedAt: u32 = 0;
export let packedEnd: u32 = 0;
export let packedCount: u32 = 0;
/** The rank of the element that was found last. */
export let packedRank: u32 = 0;
let type: u32 = 0;

/** The budget of work for one pass over the open collection. */
@inline
export function passCost(): u32 {
  return (packedCount >> 5) + ((packedEnd - packedAt) >> 10);
}

/**
 * `parseString` without its stores and its check, for the loops over all elements. If the value is
 * damaged, the result is 0 or beyond `end`.
 */
@inline
function skipString(at: u32, end: u32): u32 {
  const length = u32(load<u8>(at));
  return length < 0x80 ? at + 1 + length : parseLongString(at, end);
}

/** The start of the bytes of the string that `skipString` has just passed. */
@inline
function contentOf(at: u32): u32 {
  return load<u8>(at) < 0x80 ? at + 1 : stringAt;
}

/** Returns false if the value is damaged. */
export function openPacked(kind: u32, at: u32, length: u32): bool {
  if (length < PACKED_HEADER_BYTES) return false;
  const end = at + length;
  const isScored = hasScores(kind);
  let count: u32 = 0;
  let element = at + PACKED_HEADER_BYTES;
  for (; element != end; count++) {
    let next = skipString(element, end);
    if (isScored) {
      if (next - 1 >= end || next - contentOf(element) < SCORE_BYTES) break;
      if (isNaN<f64>(load<f64>(contentOf(element)))) break;
      if (kind == TYPE_EXPIRING_HASH) next = parseString(next, end);
    } else if (hasValues(kind)) {
      if (next - 1 >= end - 1) break;
      next = skipString(next, end);
    }
    if (next - 1 >= end) break;
    element = next;
  }
  type = kind;
  packedAt = at;
  packedEnd = end;
  packedCount = count;
  chargeBudget(passCost());
  return element == end && load<u32>(at) == stringsOf(kind, count);
}

/** Continues with a copy at `to`, unless it is there already. */
export function movePacked(to: u32): void {
  if (packedAt == to) return;
  copyVectors(to, packedAt, packedEnd - packedAt);
  packedEnd += to - packedAt;
  packedAt = to;
}

/** Returns the element of a member, or 0. */
export function findInPacked(at: u32, length: u32): u32 {
  const wanted = length + (hasScores(type) ? SCORE_BYTES : 0);
  const pairs = u32(hasValues(type));
  const end = packedEnd;
  // Members often share a prefix, so their last bytes tell most of them apart.
  const mask: u32 = length == 0 ? 0 : 0xff;
  const last = u32(load<u8>(at + length - 1)) & mask;
  for (let from = packedAt + PACKED_HEADER_BYTES, strings: u32 = 0; from != end; strings++) {
    const next = skipString(from, end);
    if ((u32(load<u8>(next - 1)) & mask) == last) {
      if ((strings & pairs) == 0 && isMember(from, next, wanted, at, length)) {
        packedRank = strings >> pairs;
        return from;
      }
    }
    from = next;
  }
  return 0;
}

function isMember(from: u32, next: u32, wanted: u32, at: u32, length: u32): bool {
  return next - contentOf(from) == wanted && sameBytes(next - length, at, length);
}

/** In a sorted set: the first element that is not before this sort key and member, or the end. */
export function seekPacked(key: u64, at: u32, length: u32): u32 {
  let element = packedAt + PACKED_HEADER_BYTES;
  for (packedRank = 0; element != packedEnd; packedRank++) {
    const bytes = readElement(type, element);
    const own = scoreKey(parsedScore());
    if (own > key || (own == key && compareMember(at, length) >= 0)) break;
    element += bytes;
  }
  return element;
}

/** In a stream: the first element that is not before this member, or the end. */
export function seekPackedMember(at: u32, length: u32): u32 {
  let element = packedAt + PACKED_HEADER_BYTES;
  for (packedRank = 0; element != packedEnd; packedRank++) {
    const bytes = readElement(type, element);
    if (compareMember(at, length) >= 0) break;
    element += bytes;
  }
  return element;
}

/** The element that is `count` after `element`, or the end. */
export function skipElements(element: u32, count: u32): u32 {
  for (count = stringsOf(type, count); count != 0; count--) {
    element = skipString(element, packedEnd);
  }
  return element;
}

/** The element at `rank`, which may be the count. */
export function packedElement(rank: u32): u32 {
  return rank == packedCount ? packedEnd : skipElements(packedAt + PACKED_HEADER_BYTES, rank);
}

/** Replaces `removed` elements from `at` on with one of `bytes`, unless that is 0. */
export function splicePacked(at: u32, removed: u32, element: u32, bytes: u32): void {
  const rest = skipElements(at, removed);
  if (rest != packedEnd && rest != at + bytes) memory.copy(at + bytes, rest, packedEnd - rest);
  copyVectors(at, element, bytes);
  packedEnd += at + bytes - rest;
  packedCount += u32(bytes != 0) - removed;
  store<u32>(packedAt, stringsOf(type, packedCount));
}

/** Like `replaceInTree`. A new member of a hash or set goes to the end. */
export function replaceInPacked(old: u32, element: u32, bytes: u32): void {
  if (type == TYPE_STREAM && old == 0) {
    readElement(type, element);
    splicePacked(seekPackedMember(memberAt, memberLength), 0, element, bytes);
    return;
  }
  if (!hasScores(type) || bytes == 0) {
    splicePacked(old != 0 ? old : packedEnd, u32(old != 0), element, bytes);
    return;
  }
  if (old != 0) splicePacked(old, 1, 0, 0);
  readElement(type, element);
  splicePacked(seekPacked(scoreKey(parsedScore()), memberAt, memberLength), 0, element, bytes);
}
