/**
 * Reads the header and the entries of the open stream (`collection/streamLayout.ts`), and builds
 * operations on them. A backup or a peer can supply any elements, so each is checked when read.
 *
 * A function that names a member builds it in one buffer, and returns its length.
 */
import { copyVectors } from "../base/bytes";
import { EDIT_PUT, EDIT_REMOVE, TYPE_STREAM } from "../base/wire";
import { memberAt, memberLength, parseString } from "../memory/packed";
import { EVENTS_STREAM } from "../table/events";
import { elementCount } from "../collection/collection";
import { ID_BYTES, SECTION_ENTRY, SECTION_HEADER } from "../collection/streamLayout";
import { charge, workspace } from "./context";
import {
  addCode, addLength, addRangeRemoval, addString, applyEdit, beginOperations, countBelowMember,
  fieldValueAt, fieldValueLength, find, openElements, readRank,
} from "./elements";
import { notify, silenceWrites } from "./events";
import { exists } from "./keyspace";
import { fail, replyArray, replyStrings } from "./reply";
import { Id, laterOf, loadId, lowestId, replyId, storeId } from "./streamIds";
import { CORRUPT } from "./transaction";
import { W_TEXT } from "./workspace";

const HEADER_BYTES: u32 = 2 * ID_BYTES + 8;
/** It follows the text of an id, and has room for two names. */
const W_MEMBER: u32 = W_TEXT + 64;
export const W_MEMBER_END: u32 = W_TEXT + 2560;

/** The rank of the first entry, and the number of entries. Both are 0 if the key is absent. */
export let entriesRank: u32 = 0;
export let entryCount: u32 = 0;
/** The highest id that XDEL has removed. */
export let highestDeletedId: Id = i64x2(0, 0);
/** The entries that have ever been added. */
export let entriesAdded: u64 = 0;
let headerId: Id = i64x2(0, 0);

@inline
export function checkStream(isValid: bool): void {
  if (!isValid) fail(CORRUPT);
}

/** Opens a stream and begins its operations. Returns whether it exists; if not, it is empty. */
export function openStream(n: u32, access: u32): bool {
  const count = openElements(n, TYPE_STREAM, access);
  beginOperations();
  entriesRank = entryCount = 0;
  entriesAdded = 0;
  headerId = highestDeletedId = lowestId();
  if (!exists) return false;
  checkStream(count != 0);
  readRank(0);
  // Most streams have no groups.
  if (!isHeader()) {
    entriesRank = rankOf(beginMember(SECTION_HEADER));
    checkStream(entriesRank < count);
    readRank(entriesRank);
    checkStream(isHeader());
  }
  const at = valueOfSize(HEADER_BYTES);
  entryCount = count - ++entriesRank;
  headerId = loadId(at);
  highestDeletedId = loadId(at + ID_BYTES);
  entriesAdded = load<u64>(at + 2 * ID_BYTES) + entryCount;
  return true;
}

@inline
function isHeader(): bool {
  return memberLength == 1 && u32(load<u8>(memberAt)) == SECTION_HEADER;
}

/** The value of the element that was read last. */
export function valueOfSize(bytes: u32): u32 {
  checkStream(fieldValueLength() == bytes);
  return fieldValueAt();
}

@inline
export function memberBuffer(): u32 {
  return workspace + W_MEMBER;
}

@inline
export function beginMember(section: u32): u32 {
  store<u8>(memberBuffer(), u8(section));
  return 1;
}

/** These two extend the member of `length` bytes. */
export function withBytes(length: u32, at: u32, bytes: u32): u32 {
  assert(W_MEMBER + length + bytes + ID_BYTES <= W_MEMBER_END);
  copyVectors(memberBuffer() + length, at, bytes);
  return length + bytes;
}

export function withId(length: u32, id: Id): u32 {
  storeId(memberBuffer() + length, id);
  return length + ID_BYTES;
}

export function entryMember(id: Id): u32 {
  return withId(beginMember(SECTION_ENTRY), id);
}

/** The number of elements before the member. */
@inline
export function rankOf(length: u32): u32 {
  return countBelowMember(memberBuffer(), length);
}

/** Like `rankOf`, with the elements whose members start with this one. It changes the member. */
export function rankAfter(length: u32): u32 {
  let last = memberBuffer() + length - 1;
  while (load<u8>(last) == 0xff) last--;
  store<u8>(last, load<u8>(last) + 1);
  return rankOf(last + 1 - memberBuffer());
}

/** Reads the element of the member, if there is one. */
@inline
export function hasMember(length: u32): bool {
  return find(memberBuffer(), length) != 0;
}

/** Reads an element whose member ends with an id, and returns that. */
export function idAtRank(rank: u32): Id {
  readRank(rank);
  checkStream(memberLength > ID_BYTES);
  return loadId(memberAt + memberLength - ID_BYTES);
}

/** 0-0 if there are no entries. */
export function firstEntryId(): Id {
  return entryCount == 0 ? lowestId() : idAtRank(entriesRank);
}

export function lastEntryId(): Id {
  return entryCount == 0 ? lowestId() : idAtRank(elementCount() - 1);
}

/** The id that a new entry must exceed. */
export function lastId(): Id {
  return laterOf(headerId, lastEntryId());
}

/** The rank of the first entry that is not before `id`, or the number of elements. */
export function rankOfEntry(id: Id): u32 {
  return max<u32>(entriesRank, rankOf(entryMember(id)));
}

/** Like `rankOfEntry`, for the first entry after `id`. */
export function rankAfterEntry(id: Id): u32 {
  return max<u32>(entriesRank, rankAfter(entryMember(id)));
}

/** Replies with the entry that was read last. */
export function replyEntry(id: Id): void {
  const bytes = fieldValueLength();
  const start = fieldValueAt();
  let strings: u32 = 0;
  for (let at = start; at != start + bytes; strings++) {
    at = parseString(at, start + bytes);
    checkStream(at != 0);
  }
  charge(1 + (strings >> 2) + (bytes >> 9));
  replyArray(2);
  replyId(id);
  replyArray(strings);
  replyStrings(start, strings, 0);
}

/** Replies with an array of `count` entries from the rank `from` on. */
export function replyEntries(from: u32, count: u32, isReversed: bool = false): void {
  replyArray(count);
  for (let n: u32 = 0; n < count; n++) {
    replyEntry(idAtRank(isReversed ? from + count - 1 - n : from + n));
  }
}

/** Appends the start of the operation that puts the member. Its value must follow. */
export function beginPut(length: u32): void {
  addCode(EDIT_PUT);
  addString(memberBuffer(), length);
}

/** Returns the offset at which to write the value. */
export function putMember(length: u32, valueBytes: u32): u32 {
  beginPut(length);
  return addLength(valueBytes);
}

export function removeMember(length: u32): void {
  addCode(EDIT_REMOVE);
  addString(memberBuffer(), length);
}

/** No earlier operation may have moved these ranks. */
export function removeRanks(from: u32, to: u32): void {
  if (to <= from) return;
  // The edit hashes each element.
  charge((to - from) >> 1);
  addRangeRemoval(from, to - from);
}

/** For a stream that will have `count` entries, after `added` in all. */
export function putHeader(last: Id, highestDeleted: Id, added: u64, count: u32): void {
  const at = putMember(beginMember(SECTION_HEADER), HEADER_BYTES);
  storeId(at, last);
  storeId(at + ID_BYTES, highestDeleted);
  store<u64>(at + 2 * ID_BYTES, added - count);
}

/** Applies the operations without an event. The reply must be complete. */
export function applySilently(): void {
  silenceWrites();
  applyEdit();
}

/** Like `applySilently`, with an event for the key that is argument `n`. */
export function applyWithEvent(n: u32, name: string): void {
  applySilently();
  notify(n, EVENTS_STREAM, name);
}
