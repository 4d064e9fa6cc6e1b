/**
 * XREAD and XREADGROUP. Like the blocking pops (`blocking.ts`), they never wait in the core. In
 * MODE_BLOCKS, an XREAD that is to wait replies with a status line, which has for each key the id
 * to wait beyond. The host repeats it with those in place of `$`.
 *
 * Both check all keys before they reply, and reply before they write.
 */
import { valueBytesMax } from "../../base/layout";
import { TYPE_STREAM } from "../../base/wire";
import { nowMs } from "../../memory/version";
import { EVENTS_STREAM } from "../../table/events";
import { elementCount, isTreeOpen, packedLength } from "../../collection/collection";
import { SECTION_PENDING } from "../../collection/streamLayout";
import { operationBytesMax } from "../../commands/change";
import { SYNTAX_ERROR, atMost, integerArgument, isWord } from "../arguments";
import { mayBlock } from "../blocking";
import { charge, hasMode, temporary } from "../context";
import { isAdded, newDictionary } from "../dictionary";
import { bufferAt, bufferLength, recordOfArgument } from "../elements";
import { notify, silenceWrites } from "../events";
import { AGAIN, READ, WRITE, block, edit, open } from "../keyspace";
import { editBytesLimit } from "../limits";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  appendText, beginError, fail, replyArray, replyBulk, replyMap, replyNullArray, throwError,
} from "../reply";
import {
  checkStream, entryCount, entryMember, firstEntryId, hasMember, idAtRank, lastId, openStream,
  rankAfterEntry, replyEntries, replyEntry,
} from "../stream";
import {
  advanceGroup, deliveredId, deliveries, entriesRead, failNoKeyOrGroup, findGroup, findIdRange,
  findPending, groupPrefix, ownedPrefix, putGroup, putPending, rangeStart, selectConsumer,
  touchConsumer,
} from "../streamGroups";
import {
  Id, appendId, highestId, idAfter, idArgument, isSameId, isSymbol, lowestId, replyId,
} from "../streamIds";
import { BLOCKS, KEYS_AFTER_STREAMS, READS, REMOVES, command, firstKey } from "../table";
import { failTooLarge } from "../transaction";
import { MODE_RESP3 } from "../workspace";
import { failNewOption } from "./streams";

/** The state of the command for one key. */
@unmanaged
class Source {
  /** The id after which it reads, and the rank of the first entry after that. */
  after: Id;
  rank: u32;
  isHistory: bool;
  isServed: bool;
  createsConsumer: bool;
  operationsAt: u32;
  operationBytes: u32;
}

const SOURCE_BYTES: u32 = 32;

/** Set by `parseOptions`. `group` is a position, which that of the consumer follows, or 0. */
let keyCount: u32 = 0;
let group: u32 = 0;
let limit: i64 = 0;
let hasTimeout: bool = false;
let acknowledges: bool = false;
let sources: u32 = 0;

@inline
function sourceOf(n: u32): Source {
  return changetype<Source>(sources + (n - firstKey) * SOURCE_BYTES);
}

function checkTimeout(n: u32): void {
  const ms = integerArgument(n, "ERR timeout is not an integer or out of range");
  if (ms < 0) fail("ERR timeout is negative");
  if (ms > i64.MAX_VALUE - i64(nowMs)) fail("ERR timeout is out of range");
  hasTimeout = true;
}

function failWithoutGroup(option: string): void {
  beginError("ERR The ");
  appendText(option);
  throwError(" option is only supported by XREADGROUP. You called XREAD instead.");
}

/** Agrees with `findStreamKeys` of `table.ts`. */
function parseOptions(hasGroup: bool): void {
  group = 0;
  limit = 0;
  hasTimeout = acknowledges = false;
  let n: u32 = 1;
  for (; n + 1 >= argumentCount || !isWord(n, "STREAMS"); n++) {
    const hasOperand = n + 1 < argumentCount;
    if (hasOperand && isWord(n, "BLOCK")) checkTimeout(++n);
    else if (hasOperand && isWord(n, "COUNT")) limit = integerArgument(++n);
    else if (n + 2 < argumentCount && isWord(n, "GROUP")) {
      if (!hasGroup) failWithoutGroup("GROUP");
      group = n + 1;
      n += 2;
    } else if (isWord(n, "NOACK")) {
      if (!hasGroup) failWithoutGroup("NOACK");
      acknowledges = true;
    } else if (!hasOperand || !isWord(n, "CLAIM")) fail(SYNTAX_ERROR);
    else if (hasGroup) failNewOption(n);
    else failWithoutGroup("CLAIM");
  }
  if (((argumentCount - n) & 1) == 0) {
    beginError(hasGroup ? "ERR Unbalanced 'xreadgroup'" : "ERR Unbalanced 'xread'");
    appendText(" list of streams: for each stream key an ID");
    throwError(hasGroup ? " or '>' must be specified." : ", '+', or '$' must be specified.");
  }
  if (hasGroup && group == 0) fail("ERR Missing GROUP option for XREADGROUP");
  assert(firstKey == n + 1 && offsetof<Source>() <= SOURCE_BYTES);
  if (limit <= 0) limit = i64.MAX_VALUE;
  keyCount = (argumentCount - n) >> 1;
  sources = temporary(keyCount, SOURCE_BYTES);
}

function failMeaningless(id: string): void {
  beginError("ERR The ");
  appendText(id);
  appendText(" ID is meaningless in the context of XREADGROUP: you want to read the history of ");
  appendText("this consumer by specifying a proper ID, or use the > ID to get new messages. The ");
  appendText(id);
  throwError(" ID would just return an empty result set.");
}

/** Opens key `n`, and returns whether the reply has it. */
function examine(n: u32): bool {
  const source = sourceOf(n);
  const id = n + keyCount;
  openStream(n, group == 0 ? READ : READ | WRITE);
  source.isHistory = false;
  if (group != 0) {
    if (!findGroup(group)) failNoKeyOrGroup(n, group, "' in XREADGROUP with GROUP option");
    if (isSymbol(id, "$") || isSymbol(id, "+")) failMeaningless(isSymbol(id, "$") ? "$" : "+");
    source.after = isSymbol(id, ">") ? highestId() : idArgument(id);
    source.isHistory = !isSameId(source.after, highestId());
    if (source.isHistory) return source.isServed = true;
    source.after = deliveredId;
  } else if (isSymbol(id, ">")) {
    beginError("ERR The > ID can be specified only when calling XREADGROUP using the GROUP ");
    throwError("<group> <consumer> option.");
  } else if (isSymbol(id, "+")) {
    source.after = lowestId();
    source.rank = elementCount() - 1;
    return source.isServed = entryCount != 0;
  } else {
    source.after = isSymbol(id, "$") ? lastId() : idArgument(id);
  }
  source.rank = rankAfterEntry(source.after);
  return source.isServed = source.rank < elementCount();
}

/** Examines all keys, and starts the reply. Returns false if the command is to wait instead. */
function beginReply(): bool {
  let served: u32 = 0;
  for (let n = firstKey; n < firstKey + keyCount; n++) served += u32(examine(n));
  if (served == 0 && hasTimeout && mayBlock()) {
    block();
    return false;
  }
  if (served == 0) replyNullArray();
  else if (hasMode(MODE_RESP3)) replyMap(served);
  else replyArray(served);
  return true;
}

function beginSource(n: u32): void {
  if (!hasMode(MODE_RESP3)) replyArray(2);
  replyBulk(argumentAt(n), argumentLength(n));
}

function xread(): void {
  parseOptions(false);
  const isReplying = beginReply();
  for (let n = firstKey; n < firstKey + keyCount; n++) {
    const source = sourceOf(n);
    if (!isReplying) {
      appendText(n == firstKey ? "+" : " ");
      appendId(source.after);
    } else if (source.isServed) {
      if (keyCount > 1) openStream(n, AGAIN);
      beginSource(n);
      replyEntries(source.rank, atMost(limit, elementCount() - source.rank));
    }
  }
  if (!isReplying) appendText("\r\n");
}

/** Replies with the entries from a rank on, and gives them to the consumer. */
function deliver(rank: u32): void {
  const count = atMost(limit, elementCount() - rank);
  const first = firstEntryId();
  const last = lastId();
  // Only after XGROUP SETID or a forced claim can an entry be pending already.
  const mayBePending = !acknowledges
    && findIdRange(groupPrefix(SECTION_PENDING), idAfter(deliveredId), highestId()) != 0;
  replyArray(count);
  for (const end = rank + count; rank < end; rank++) {
    const id = idAtRank(rank);
    replyEntry(id);
    advanceGroup(id, first, last);
    if (!acknowledges) putPending(id, mayBePending && findPending(id), nowMs, 1);
  }
  putGroup(deliveredId, entriesRead);
}

/** Replies with the consumer's pending entries after an id, and counts that as a delivery. */
function deliverAgain(after: Id): void {
  const count = atMost(limit, findIdRange(ownedPrefix(), idAfter(after), highestId()));
  replyArray(count);
  for (let rank = rangeStart, end = rank + count; rank < end; rank++) {
    const id = idAtRank(rank);
    if (hasMember(entryMember(id))) {
      replyEntry(id);
      checkStream(findPending(id));
      putPending(id, true, nowMs, deliveries + 1);
    } else {
      replyArray(2);
      replyId(id);
      replyNullArray();
    }
  }
}

/** The reads of one key would depend on each other's writes. */
function checkDistinctKeys(): void {
  const named = newDictionary(0, true);
  for (let n = firstKey; n < firstKey + keyCount; n++) {
    charge(1);
    recordOfArgument(named, n);
    if (!isAdded) fail("ERR XREADGROUP can name each stream only once");
  }
}

/** A write must not fail after that of another key. */
function checkFitsEdit(): void {
  const length = packedLength() + bufferLength;
  const isEditable = isTreeOpen && bufferLength <= operationBytesMax();
  if (length > editBytesLimit(TYPE_STREAM) || (length > valueBytesMax && !isEditable)) {
    failTooLarge();
  }
}

function xreadGroup(): void {
  parseOptions(true);
  if (!beginReply()) {
    replyNullArray();
    return;
  }
  if (keyCount > 1) checkDistinctKeys();
  selectConsumer(group + 1);
  for (let n = firstKey; n < firstKey + keyCount; n++) {
    const source = sourceOf(n);
    if (keyCount > 1) checkStream(openStream(n, AGAIN) && findGroup(group));
    if (source.isServed) beginSource(n);
    if (source.isHistory) deliverAgain(source.after);
    else if (source.isServed) deliver(source.rank);
    source.createsConsumer = touchConsumer(source.isServed && !source.isHistory && !acknowledges);
    source.operationsAt = bufferAt;
    source.operationBytes = bufferLength;
    if (n != firstKey && bufferLength != 0) checkFitsEdit();
  }
  silenceWrites();
  for (let n = firstKey; n < firstKey + keyCount; n++) {
    const source = sourceOf(n);
    if (source.operationBytes == 0) continue;
    if (keyCount > 1) open(n, AGAIN);
    edit(TYPE_STREAM, source.operationsAt, source.operationBytes);
    if (source.createsConsumer) notify(n, EVENTS_STREAM, "xgroup-createconsumer");
  }
}

export function addStreamReadCommands(): void {
  command("xread", -4, READS | BLOCKS, KEYS_AFTER_STREAMS, xread,
    "Returns the entries after an id from each of several streams, and may wait for some.",
    "XREAD COUNT 5 STREAMS stream 0");
  command("xreadgroup", -7, REMOVES | READS | BLOCKS, KEYS_AFTER_STREAMS, xreadGroup,
    "Like XREAD, for a consumer of a group, whose entries stay pending until XACK.",
    "XREADGROUP GROUP g c COUNT 1 STREAMS stream >; XACK stream g 6-0; XGROUP SETID stream g 5-0");
}
