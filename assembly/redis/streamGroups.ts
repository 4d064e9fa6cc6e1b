/**
 * The consumer groups of the open stream, like `stream.ts`. One group is selected, and one of its
 * consumers. Their names are copies, so that they outlast the reading of other elements.
 */
import { copyVectors, sameBytes } from "../base/bytes";
import { memberAt, memberLength } from "../memory/packed";
import { nowMs } from "../memory/version";
import {
  GROUP_VALUE_BYTES, ID_BYTES, SECTION_CONSUMER, SECTION_GROUP, SECTION_OWNED, SECTION_PENDING,
  STREAM_NAME_BYTES_MAX,
} from "../collection/streamLayout";
import { charge, workspace } from "./context";
import { bufferLength, fieldValueAt, fieldValueLength, readRank } from "./elements";
import { exists } from "./keyspace";
import { argumentAt, argumentLength } from "./parser";
import {
  appendQuoted, appendText, beginError, failWithNumber, replyBulk, throwError,
} from "./reply";
import {
  W_MEMBER_END, beginMember, checkStream, entriesAdded, entryCount, firstEntryId, hasMember,
  highestDeletedId, lastId, memberBuffer, putMember, rankAfter, rankOf, removeMember, valueOfSize,
  withBytes, withId,
} from "./stream";
import { Id, isBefore, isSameId, isZero, loadId, storeId } from "./streamIds";

/** In place of a number of entries that cannot be known, or of a time. */
export const UNKNOWN: i64 = -1;
/** An empty poll stores its time only this often, or idle consumers would fill the log. */
const SEEN_INTERVAL_MS: u64 = 1000;
const CONSUMER_VALUE_BYTES: u32 = 16;
const PENDING_BYTES: u32 = 16;
const W_GROUP: u32 = W_MEMBER_END;
const W_CONSUMER: u32 = W_GROUP + STREAM_NAME_BYTES_MAX;

let groupLength: u32 = 0;
let consumerLength: u32 = 0;
/** Of the group that was read last. */
export let deliveredId: Id = i64x2(0, 0);
export let entriesRead: i64 = 0;
/** Of the consumer that was read last. */
export let seenMs: u64 = 0;
export let activeMs: i64 = 0;
/** Of the pending entry that was read last. Its owner's name is valid until the next read. */
export let deliveredMs: u64 = 0;
export let deliveries: u64 = 0;
let ownerAt: u32 = 0;
let ownerLength: u32 = 0;
/** The result of `findRange`. */
export let rangeStart: u32 = 0;
export let rangeCount: u32 = 0;

function copyName(offset: u32, at: u32, length: u32): u32 {
  if (length > STREAM_NAME_BYTES_MAX) {
    failWithNumber(
      "ERR the name of a group or consumer exceeds the size limit of ", STREAM_NAME_BYTES_MAX,
      " bytes",
    );
  }
  copyVectors(workspace + offset, at, length);
  return length;
}

/** Selects the group that argument `n` names, and reads it if it exists. */
export function findGroup(n: u32): bool {
  groupLength = copyName(W_GROUP, argumentAt(n), argumentLength(n));
  if (!exists || !hasMember(groupMember())) return false;
  readGroup();
  return true;
}

/** Selects and reads the group at a rank. */
export function groupAtRank(rank: u32): void {
  readRank(rank);
  checkStream(memberLength - 1 <= STREAM_NAME_BYTES_MAX);
  groupLength = copyName(W_GROUP, memberAt + 1, memberLength - 1);
  readGroup();
}

function readGroup(): void {
  const at = valueOfSize(GROUP_VALUE_BYTES);
  deliveredId = loadId(at);
  entriesRead = load<i64>(at + ID_BYTES);
}

export function selectConsumer(n: u32): void {
  consumerLength = copyName(W_CONSUMER, argumentAt(n), argumentLength(n));
}

/** Reads the selected consumer, if it exists. */
export function findConsumer(): bool {
  if (!hasMember(consumerMember())) return false;
  readConsumer();
  return true;
}

/** Selects and reads the consumer at a rank. */
export function consumerAtRank(rank: u32): void {
  const prefix = groupPrefix(SECTION_CONSUMER);
  charge(1);
  readRank(rank);
  checkStream(memberLength - prefix <= STREAM_NAME_BYTES_MAX);
  consumerLength = copyName(W_CONSUMER, memberAt + prefix, memberLength - prefix);
  readConsumer();
}

function readConsumer(): void {
  const at = valueOfSize(CONSUMER_VALUE_BYTES);
  seenMs = load<u64>(at);
  activeMs = load<i64>(at, 8);
}

/** Reads the group's pending entry with this id, if there is one. */
export function findPending(id: Id): bool {
  if (!hasMember(withId(groupPrefix(SECTION_PENDING), id))) return false;
  readPending();
  return true;
}

/** For the element that was read last. */
export function readPending(): void {
  ownerLength = fieldValueLength() - PENDING_BYTES;
  checkStream(ownerLength <= STREAM_NAME_BYTES_MAX);
  const at = fieldValueAt();
  deliveredMs = load<u64>(at);
  deliveries = load<u64>(at, 8);
  ownerAt = at + PENDING_BYTES;
}

export function replyGroupName(): void {
  replyBulk(workspace + W_GROUP, groupLength);
}

export function replyConsumerName(): void {
  replyBulk(workspace + W_CONSUMER, consumerLength);
}

export function replyOwner(): void {
  replyBulk(ownerAt, ownerLength);
}

/** The time since `timeMs`, which another node's clock may have put in the future. */
@inline
export function msSince(timeMs: u64): i64 {
  return i64(nowMs - min<u64>(nowMs, timeMs));
}

function withName(length: u32, at: u32, bytes: u32): u32 {
  store<u16>(memberBuffer() + length, u16(bytes));
  return withBytes(length + 2, at, bytes);
}

export function groupMember(): u32 {
  return withBytes(beginMember(SECTION_GROUP), workspace + W_GROUP, groupLength);
}

/** The start of the group's members in a section. */
export function groupPrefix(section: u32): u32 {
  return withName(beginMember(section), workspace + W_GROUP, groupLength);
}

export function consumerMember(): u32 {
  return withBytes(groupPrefix(SECTION_CONSUMER), workspace + W_CONSUMER, consumerLength);
}

/** The start of the members that list the consumer's pending entries. */
export function ownedPrefix(): u32 {
  return withName(groupPrefix(SECTION_OWNED), workspace + W_CONSUMER, consumerLength);
}

/** Finds the elements whose members start with the prefix, and returns their number. */
export function findRange(prefix: u32): u32 {
  rangeStart = rankOf(prefix);
  return rangeCount = max<u32>(rangeStart, rankAfter(prefix)) - rangeStart;
}

/** Like `findRange`, for those with an id from `start` to `end` after the prefix. */
export function findIdRange(prefix: u32, start: Id, end: Id): u32 {
  rangeStart = rankOf(withId(prefix, start));
  return rangeCount = max<u32>(rangeStart, rankAfter(withId(prefix, end))) - rangeStart;
}

export function putGroup(delivered: Id, read: i64): void {
  const at = putMember(groupMember(), GROUP_VALUE_BYTES);
  storeId(at, delivered);
  store<i64>(at + ID_BYTES, read);
}

/**
 * Notes that the selected consumer has been seen and, with `isActive`, that it has got entries.
 * Call it after the command's other operations. Returns whether it creates the consumer.
 */
export function touchConsumer(isActive: bool): bool {
  const isNew = !findConsumer();
  if (!isNew && bufferLength == 0 && nowMs - seenMs < SEEN_INTERVAL_MS) return false;
  const at = putMember(consumerMember(), CONSUMER_VALUE_BYTES);
  store<u64>(at, nowMs);
  store<i64>(at, isActive ? i64(nowMs) : isNew ? UNKNOWN : activeMs, 8);
  return isNew;
}

/** With `isPending`, it is the pending entry that was read last, and may have another owner. */
export function putPending(id: Id, isPending: bool, timeMs: u64, count: u64): void {
  charge(2);
  const isOwn = isPending && ownerLength == consumerLength
    && sameBytes(ownerAt, workspace + W_CONSUMER, consumerLength);
  if (isPending && !isOwn) removeOwned(id);
  if (!isOwn) putMember(withId(ownedPrefix(), id), 0);
  const at = putMember(withId(groupPrefix(SECTION_PENDING), id), PENDING_BYTES + consumerLength);
  store<u64>(at, timeMs);
  // The highest count marks a poison entry in Redis, and a further delivery must keep it.
  store<u64>(at, min<u64>(count, u64(i64.MAX_VALUE)), 8);
  copyVectors(at + PENDING_BYTES, workspace + W_CONSUMER, consumerLength);
}

/** For the pending entry that was read last. */
export function removePending(id: Id): void {
  removeOwned(id);
  removeMember(withId(groupPrefix(SECTION_PENDING), id));
}

function removeOwned(id: Id): void {
  removeMember(withId(withName(groupPrefix(SECTION_OWNED), ownerAt, ownerLength), id));
}

/** Whether XDEL may have removed an entry from `id` on. */
function hasGapFrom(id: Id): bool {
  return entryCount != 0 && !isZero(highestDeletedId) && !isBefore(highestDeletedId, id);
}

/** How many entries have been added up to `id`, where Redis can tell that without counting. */
function entriesUpTo(id: Id, first: Id, last: Id): i64 {
  if (entriesAdded == 0 || (entryCount == 0 && !isBefore(last, id))) return entriesAdded;
  if (!isZero(id) && isBefore(id, highestDeletedId)) return UNKNOWN;
  if (!isBefore(id, last)) return isSameId(id, last) ? i64(entriesAdded) : UNKNOWN;
  if (isBefore(first, id) || hasGapFrom(first)) return UNKNOWN;
  return entriesAdded - entryCount + u64(isSameId(id, first));
}

/** Moves the group that was read last on to the next entry. `first` and `last` are the stream's. */
export function advanceGroup(id: Id, first: Id, last: Id): void {
  if (entriesRead != UNKNOWN && !isBefore(deliveredId, first) && !hasGapFrom(deliveredId)) {
    entriesRead++;
  } else if (entriesAdded != 0) {
    entriesRead = entriesUpTo(id, first, last);
  }
  deliveredId = id;
}

/** Whether `lagOfGroup` has had a result. XSETID can make any lag negative. */
export let isLagKnown: bool = false;

/** The number of entries that the group has yet to read. As in Redis, gaps make it unknown. */
export function lagOfGroup(): i64 {
  const first = firstEntryId();
  isLagKnown = true;
  if (entriesAdded == 0 || entryCount == 0) return 0;
  if (isBefore(deliveredId, first) && isBefore(highestDeletedId, first)) return entryCount;
  const isCounted = entriesRead != UNKNOWN && !hasGapFrom(deliveredId);
  const read = isCounted ? entriesRead : entriesUpTo(deliveredId, first, lastId());
  isLagKnown = read != UNKNOWN;
  return i64(entriesAdded) - read;
}

function appendArgument(n: u32): void {
  appendQuoted(argumentAt(n), argumentLength(n), u32.MAX_VALUE);
}

/** The arguments are positions. */
export function failNoKeyOrGroup(key: u32, group: u32, end: string = "'"): void {
  beginError("NOGROUP No such key '");
  appendArgument(key);
  appendText("' or consumer group '");
  appendArgument(group);
  throwError(end);
}

/** For a subcommand, which has the key and the group after its name. */
export function failNoGroup(): void {
  beginError("NOGROUP No such consumer group '");
  appendArgument(3);
  appendText("' for key name '");
  appendArgument(2);
  throwError("'");
}

/** `parent` is in upper case. */
export function failSubcommand(parent: string): void {
  beginError("ERR unknown subcommand or wrong number of arguments for '");
  appendQuoted(argumentAt(1), argumentLength(1), u32.MAX_VALUE);
  appendText("'. Try ");
  appendText(parent);
  throwError(" HELP.");
}
