/** The commands that add, remove and list the entries of a stream. */
import { VERSION_COUNTER_BITS, valueBytesMax } from "../../base/layout";
import { STATUS_NO_SPACE, TYPE_STREAM } from "../../base/wire";
import { hashKey } from "../../memory/hash";
import { highestVersion, nowMs } from "../../memory/version";
import { EVENTS_STREAM } from "../../table/events";
import { fitsAsTree } from "../../collection/build";
import { elementCount, packedLength } from "../../collection/collection";
import { SYNTAX_ERROR, atMost, integerArgument, isWord, wordIndex } from "../arguments";
import { refuseWithStatus } from "../context";
import { findOrAdd, isAdded, newDictionary } from "../dictionary";
import { addArgument, beginString, bufferLength, stringBytes } from "../elements";
import { notify } from "../events";
import { READ, WRITE, exists } from "../keyspace";
import { collectionBytesLimit, valueBytesLimit } from "../limits";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  appendQuoted, beginError, fail, replyInteger, replyNull, replyNullArray, replyOk, throwError,
} from "../reply";
import {
  applyWithEvent, beginPut, entriesAdded, entriesRank, entryCount, entryMember, hasMember,
  highestDeletedId, lastEntryId, lastId, memberBuffer, openStream, putHeader, rankAfterEntry,
  rankOfEntry, removeMember, removeRanks, replyEntries,
} from "../stream";
import {
  Id, endArgument, highestId, idAfter, idArgument, idIn, idOf, isBefore, isSameId, isSymbol, isZero,
  laterOf, lowestId, msOf, replyId, sequenceOf, startArgument,
} from "../streamIds";
import { ADDS, ONE_KEY, READS, REMOVES, beginGroup, command, failArity } from "../table";
import { failTooLarge } from "../transaction";
import { NO_SUCH_KEY } from "./keys";

const NO_TRIM: i32 = -1;
const MAXLEN: i32 = 0;
/** As in Redis, a trim with `~` removes at most so many entries by default. */
const APPROXIMATE_LIMIT: u32 = 10_000;
/** With `~`, MAXLEN tolerates a hundredth more entries, but at most a block of Redis. */
const APPROXIMATE_SLACK: u32 = 100;

/** Set by `parseOptions`: NO_TRIM or the index of its word, and the operands. */
let trimBy: i32 = 0;
let maxLength: i64 = 0;
let minId: Id = i64x2(0, 0);
let trimLimit: u32 = 0;
let isApproximate: bool = false;
let mayCreate: bool = false;

/** Fails for argument `n`, which is an option that Redis 8 has added. */
export function failNewOption(n: u32): void {
  beginError("ERR Orlop does not support the stream option ");
  appendQuoted(argumentAt(n), argumentLength(n), argumentLength(n));
  throwError("");
}

function notNegative(n: u32, message: string): i64 {
  const value = integerArgument(n);
  if (value < 0) fail(message);
  return value;
}

/** The options of XADD or XTRIM. Returns the position of the id, or the number of arguments. */
function parseOptions(isAdd: bool): u32 {
  let limit: i64 = -1;
  let n: u32 = 2;
  trimBy = NO_TRIM;
  isApproximate = false;
  mayCreate = true;
  for (; n < argumentCount; n++) {
    const strategy = n + 1 < argumentCount ? wordIndex(n, "MAXLEN MINID") : NO_TRIM;
    if (strategy != NO_TRIM) {
      if (trimBy != NO_TRIM) {
        fail("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
      }
      trimBy = strategy;
      isApproximate = n + 2 < argumentCount && isSymbol(n + 1, "~");
      n += isApproximate || (n + 2 < argumentCount && isSymbol(n + 1, "=")) ? 2 : 1;
      if (trimBy == MAXLEN) maxLength = notNegative(n, "ERR The MAXLEN argument must be >= 0.");
      else minId = idArgument(n);
    } else if (n + 1 < argumentCount && isWord(n, "LIMIT")) {
      limit = notNegative(++n, "ERR The LIMIT argument must be >= 0.");
    } else if (isAdd && isWord(n, "NOMKSTREAM")) mayCreate = false;
    else if (isWord(n, "DELREF ACKED IDMP IDMPAUTO")) failNewOption(n);
    else if (isWord(n, "KEEPREF")) continue;
    else if (isAdd) break;
    else fail(SYNTAX_ERROR);
  }
  if (n < argumentCount) requestedId(n);
  if (limit > 0 && trimBy == NO_TRIM) {
    fail("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
  }
  if (!isAdd && trimBy == NO_TRIM) {
    fail("ERR syntax error, XTRIM must be called with a trimming strategy");
  }
  if (limit >= 0 && !isApproximate) {
    fail("ERR syntax error, LIMIT cannot be used without the special ~ option");
  }
  trimLimit = limit > 0 ? atMost(limit, u32.MAX_VALUE)
    : limit < 0 && isApproximate ? APPROXIMATE_LIMIT : u32.MAX_VALUE;
  return n;
}

/** Whether the id in argument `n` ends with `*`, and so leaves its sequence number open. */
@inline
function isOpenEnded(n: u32): bool {
  return argumentLength(n) != 0 && load<u8>(argumentAt(n) + argumentLength(n) - 1) == 0x2a;
}

/** The id that XADD asks for, with zeros for what it leaves open. */
function requestedId(n: u32): Id {
  const at = argumentAt(n);
  const length = argumentLength(n);
  if (isSymbol(n, "*")) return lowestId();
  if (!isOpenEnded(n) || load<u8>(at + length - 2) != 0x2d) return idArgument(n);
  // An id that has a sequence number before `-*` is invalid whole.
  const id = idIn(at, length - 2, 1);
  return isSameId(id, idIn(at, length - 2)) ? idArgument(n) : idOf(msOf(id), 0);
}

/**
 * The time of a new entry is that of the hybrid clock, which has passed every version that this
 * node has seen. So ids do not go back with the clock of a new master, even in a new stream.
 */
function newId(n: u32, last: Id): Id {
  if (isSameId(last, highestId())) {
    fail("ERR The stream has exhausted the last possible ID, unable to add more items");
  }
  if (isSymbol(n, "*")) {
    const ms = max<u64>(nowMs, highestVersion() >> VERSION_COUNTER_BITS);
    return laterOf(idOf(ms, 0), idAfter(last));
  }
  let id = requestedId(n);
  if (isOpenEnded(n) && msOf(id) == msOf(last)) id = idOf(msOf(id), sequenceOf(last) + 1);
  if (!isBefore(last, id)) {
    fail("ERR The ID specified in XADD is equal or smaller than the target stream top item");
  }
  return id;
}

/** The number of entries to trim. With `added` 1, `id` is that of one more, which counts too. */
function countTrimmed(added: u32, id: Id): u32 {
  const total = entryCount + added;
  if (trimBy == NO_TRIM) return 0;
  if (trimBy == MAXLEN) {
    const kept = atMost(maxLength, total);
    // Otherwise each XADD to a full stream would also rewrite its first leaf and its header.
    const isTolerated = isApproximate && total - kept < min<u32>(kept / 100, APPROXIMATE_SLACK);
    return isTolerated ? 0 : min<u32>(trimLimit, total - kept);
  }
  const isAll = added != 0 && isBefore(id, minId);
  return min<u32>(trimLimit, isAll ? total : rankOfEntry(minId) - entriesRank);
}

/**
 * Delivering entries makes a stream grow too. So producers are refused earlier than consumers, who
 * could otherwise never drain a stream at its limit. See also `editBytesLimit`.
 */
export function checkHeadroom(): void {
  const length = packedLength() + bufferLength;
  if (length > collectionBytesLimit()) failTooLarge();
  const needed = length + (length >> 3);
  if (entriesRank <= 1 || needed <= valueBytesMax) return;
  const count = elementCount() + (elementCount() >> 3);
  if (!fitsAsTree(TYPE_STREAM, 0, needed, count)) refuseWithStatus(STATUS_NO_SPACE);
}

function xadd(): void {
  const n = parseOptions(true);
  if (n + 3 > argumentCount || ((argumentCount - n) & 1) == 0) failArity();
  if (!isOpenEnded(n) && isZero(requestedId(n))) {
    fail("ERR The ID specified in XADD must be greater than 0-0");
  }
  if (!openStream(1, WRITE) && !mayCreate) {
    replyNull();
    return;
  }
  const id = newId(n, lastId());
  const trimmed = countTrimmed(1, id);
  const left = entryCount + 1 - trimmed;
  removeRanks(entriesRank, entriesRank + min<u32>(trimmed, entryCount));
  if (trimmed != 0 || !exists) putHeader(id, highestDeletedId, entriesAdded + 1, left);
  if (left != 0) putEntry(id, n + 1);
  if (trimmed == 0) checkHeadroom();
  replyId(id);
  applyWithEvent(1, "xadd");
  if (trimmed != 0) notify(1, EVENTS_STREAM, "xtrim");
}

/** Its fields and values are the arguments from `first` on. */
function putEntry(id: Id, first: u32): void {
  let bytes: u32 = 0;
  for (let n = first; n < argumentCount; n++) bytes += stringBytes(argumentLength(n));
  if (bytes > valueBytesLimit()) failTooLarge();
  beginPut(entryMember(id));
  beginString(bytes);
  for (let n = first; n < argumentCount; n++) addArgument(n);
}

/** For a command that removes entries. Replies with 0 if the stream is absent. */
function openForRemoval(): bool {
  if (openStream(1, WRITE)) return true;
  replyInteger(0);
  return false;
}

function xtrim(): void {
  parseOptions(false);
  if (!openForRemoval()) return;
  const trimmed = countTrimmed(0, lowestId());
  replyInteger(trimmed);
  if (trimmed == 0) return;
  removeRanks(entriesRank, entriesRank + trimmed);
  putHeader(lastId(), highestDeletedId, entriesAdded, entryCount - trimmed);
  applyWithEvent(1, "xtrim");
}

/** The record of an id in a dictionary. Overwrites the member. */
export function recordOfId(dictionary: u32, id: Id): u32 {
  const length = entryMember(id);
  return findOrAdd(dictionary, hashKey(memberBuffer(), length), memberBuffer(), length);
}

function xdel(): void {
  if (!openForRemoval()) return;
  const named = newDictionary(0, true);
  let highest = highestDeletedId;
  let deleted: u32 = 0;
  for (let n: u32 = 2; n < argumentCount; n++) {
    const id = idArgument(n);
    recordOfId(named, id);
    if (!isAdded || !hasMember(entryMember(id))) continue;
    removeMember(entryMember(id));
    highest = laterOf(highest, id);
    deleted++;
  }
  replyInteger(deleted);
  if (deleted == 0) return;
  putHeader(lastId(), highest, entriesAdded, entryCount - deleted);
  applyWithEvent(1, "xdel");
}

function xsetId(): void {
  const id = idArgument(2);
  let added: i64 = -1;
  let deleted = lowestId();
  for (let n: u32 = 3; n < argumentCount; n += 2) {
    const option = n + 1 < argumentCount ? wordIndex(n, "ENTRIESADDED MAXDELETEDID") : -1;
    if (option < 0) fail(SYNTAX_ERROR);
    if (option == 0) added = notNegative(n + 1, "ERR entries_added must be positive");
    else if (isBefore(id, deleted = idArgument(n + 1))) {
      fail("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
    }
  }
  if (!openStream(1, WRITE)) fail(NO_SUCH_KEY);
  if (isBefore(id, highestDeletedId)) {
    fail("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
  }
  if (isBefore(id, lastEntryId())) {
    fail("ERR The ID specified in XSETID is smaller than the target stream top item");
  }
  if (added >= 0 && added < i64(entryCount)) {
    fail("ERR The entries_added specified in XSETID is smaller than the target stream length");
  }
  if (isZero(deleted)) deleted = highestDeletedId;
  putHeader(id, deleted, added < 0 ? entriesAdded : u64(added), entryCount);
  replyOk();
  applyWithEvent(1, "xsetid");
}

function range(isReversed: bool): void {
  const start = startArgument(isReversed ? 3 : 2);
  const end = endArgument(isReversed ? 2 : 3);
  let limit = i64.MAX_VALUE;
  for (let n: u32 = 4; n < argumentCount; n += 2) {
    if (n + 1 == argumentCount || !isWord(n, "COUNT")) fail(SYNTAX_ERROR);
    limit = max<i64>(0, integerArgument(n + 1));
  }
  if (openStream(1, READ) && limit == 0) {
    replyNullArray();
    return;
  }
  const from = isZero(start) ? entriesRank : rankOfEntry(start);
  const to = max<u32>(from, isSameId(end, highestId()) ? elementCount() : rankAfterEntry(end));
  const count = atMost(limit, to - from);
  replyEntries(isReversed ? to - count : from, count, isReversed);
}

function xlen(): void {
  openStream(1, READ);
  replyInteger(entryCount);
}

export function addStreamCommands(): void {
  beginGroup("stream");
  command("xadd", -5, ADDS, ONE_KEY, xadd, "Appends an entry to a stream, and may trim it.",
    "XADD stream MAXLEN 10 * f value");
  command("xtrim", -4, REMOVES, ONE_KEY, xtrim, "Removes the oldest entries.",
    "XTRIM stream MAXLEN 9; XADD stream * f value");
  command("xdel", -3, REMOVES, ONE_KEY, xdel, "Removes entries by their ids.",
    "XADD other 1-0 f value; XDEL other 1-0; DEL other");
  command("xsetid", -3, ADDS, ONE_KEY, xsetId, "Sets a stream's last id and its counters.",
    "XSETID stream 9000-0");
  command("xlen", 2, READS, ONE_KEY, xlen, "Returns the number of entries.", "XLEN stream");
  command("xrange", -4, READS, ONE_KEY, () => range(false), "Returns the entries between two ids.",
    "XRANGE stream - +");
  command("xrevrange", -4, READS, ONE_KEY, () => range(true), "Like XRANGE, with the newest first.",
    "XREVRANGE stream + - COUNT 1");
}
