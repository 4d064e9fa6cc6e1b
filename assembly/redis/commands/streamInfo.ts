/** XINFO, and the internal commands with which the HTTP API pages through the same data. */
import { elementCount } from "../../collection/collection";
import { SECTION_CONSUMER, SECTION_GROUP, SECTION_PENDING } from "../../collection/streamLayout";
import { atMost, integerArgument, integerAtLeast, isWord } from "../arguments";
import { charge } from "../context";
import { READ } from "../keyspace";
import { argumentCount } from "../parser";
import {
  appendNumber, appendText, fail, replyArray, replyInteger, replyMap, replyNull, replyNumberAsBulk,
} from "../reply";
import {
  beginMember, entriesAdded, entriesRank, entryCount, firstEntryId, highestDeletedId, idAtRank,
  lastId, openStream, rankAfter, rankAfterEntry, replyEntries, replyEntry,
} from "../stream";
import {
  UNKNOWN, activeMs, consumerAtRank, deliveredId, deliveredMs, deliveries, entriesRead, failNoGroup,
  failSubcommand, findGroup, findRange, groupAtRank, groupPrefix, isLagKnown, lagOfGroup, msSince,
  ownedPrefix, rangeStart, replyConsumerName, replyGroupName, replyOwner, seenMs,
} from "../streamGroups";
import { Id, replyId } from "../streamIds";
import { AS_GET, IS_INTERNAL, ONE_KEY, READS, SECOND_IS_KEY, command } from "../table";
import { NO_SUCH_KEY } from "./keys";
import { pendingAtRank } from "./streamConsumers";

const DEFAULT_COUNT: i64 = 10;

function replyName(name: string): void {
  appendText("$");
  appendNumber(name.length);
  appendText("\r\n");
  appendText(name);
  appendText("\r\n");
}

function replyNumber(name: string, value: i64, isKnown: bool = true): void {
  replyName(name);
  if (isKnown) replyInteger(value);
  else replyNull();
}

function replyNamedId(name: string, id: Id): void {
  replyName(name);
  replyId(id);
}

function openExisting(): void {
  if (!openStream(2, READ)) fail(NO_SUCH_KEY);
}

/** The groups have the first ranks. */
function countGroups(): u32 {
  return rankAfter(beginMember(SECTION_GROUP));
}

function replyProgress(): void {
  replyNamedId("last-delivered-id", deliveredId);
  replyNumber("entries-read", entriesRead, entriesRead != UNKNOWN);
  const lag = lagOfGroup();
  replyNumber("lag", lag, isLagKnown);
}

function groups(): void {
  openExisting();
  const count = countGroups();
  replyArray(count);
  for (let rank: u32 = 0; rank < count; rank++) {
    groupAtRank(rank);
    replyMap(6);
    replyName("name");
    replyGroupName();
    replyNumber("consumers", findRange(groupPrefix(SECTION_CONSUMER)));
    replyNumber("pending", findRange(groupPrefix(SECTION_PENDING)));
    replyProgress();
  }
}

function consumers(): void {
  openExisting();
  if (!findGroup(3)) failNoGroup();
  const count = findRange(groupPrefix(SECTION_CONSUMER));
  replyArray(count);
  for (let rank = rangeStart, end = rank + count; rank < end; rank++) {
    consumerAtRank(rank);
    replyMap(4);
    replyName("name");
    replyConsumerName();
    replyNumber("pending", findRange(ownedPrefix()));
    replyNumber("idle", msSince(seenMs));
    replyNumber("inactive", activeMs == UNKNOWN ? UNKNOWN : msSince(activeMs));
  }
}

/** Lists the first `count` pending entries of the range that was found last. */
function replyPending(count: u32, isOwned: bool): void {
  replyName("pending");
  replyArray(count);
  for (let rank = rangeStart; rank < rangeStart + count; rank++) {
    replyArray(isOwned ? 3 : 4);
    replyId(pendingAtRank(rank, isOwned));
    if (!isOwned) replyOwner();
    replyInteger(deliveredMs);
    replyInteger(deliveries);
  }
}

function replyFullConsumer(limit: i64): void {
  const pending = findRange(ownedPrefix());
  replyMap(5);
  replyName("name");
  replyConsumerName();
  replyNumber("seen-time", seenMs);
  replyNumber("active-time", activeMs);
  replyNumber("pel-count", pending);
  replyPending(atMost(limit, pending), true);
}

function replyFullGroup(limit: i64): void {
  replyMap(8);
  replyName("name");
  replyGroupName();
  replyProgress();
  const pending = findRange(groupPrefix(SECTION_PENDING));
  replyNumber("pel-count", pending);
  replyNumber("nacked-count", 0);
  replyPending(atMost(limit, pending), false);
  const count = findRange(groupPrefix(SECTION_CONSUMER));
  replyName("consumers");
  replyArray(count);
  for (let rank = rangeStart, end = rank + count; rank < end; rank++) {
    consumerAtRank(rank);
    replyFullConsumer(limit);
  }
}

/** The figures about Redis' own structures, and about idempotent producers, are 0. */
function replyCounters(): void {
  replyNumber("length", entryCount);
  replyNumber("radix-tree-keys", 0);
  replyNumber("radix-tree-nodes", 0);
  replyNamedId("last-generated-id", lastId());
  replyNamedId("max-deleted-entry-id", highestDeletedId);
  replyNumber("entries-added", entriesAdded);
  replyNamedId("recorded-first-entry-id", firstEntryId());
  replyNumber("idmp-duration", 0);
  replyNumber("idmp-maxsize", 0);
  replyNumber("pids-tracked", 0);
  replyNumber("iids-tracked", 0);
  replyNumber("iids-added", 0);
  replyNumber("iids-duplicates", 0);
}

function replyEnd(name: string, rank: u32): void {
  replyName(name);
  if (entryCount == 0) replyNull();
  else replyEntry(idAtRank(rank));
}

function stream(): void {
  openExisting();
  const count = countGroups();
  if (argumentCount == 3) {
    replyMap(16);
    replyCounters();
    replyNumber("groups", count);
    replyEnd("first-entry", entriesRank);
    replyEnd("last-entry", elementCount() - 1);
    return;
  }
  const hasCount = argumentCount == 6 && isWord(4, "COUNT");
  if (!isWord(3, "FULL") || (argumentCount != 4 && !hasCount)) failSubcommand("XINFO");
  let limit = hasCount ? integerArgument(5) : DEFAULT_COUNT;
  if (limit <= 0) limit = limit == 0 ? i64.MAX_VALUE : DEFAULT_COUNT;
  replyMap(15);
  replyCounters();
  replyName("entries");
  replyEntries(entriesRank, atMost(limit, entryCount));
  replyName("groups");
  replyArray(count);
  for (let rank: u32 = 0; rank < count; rank++) {
    groupAtRank(rank);
    replyFullGroup(limit);
  }
}

/**
 * The arguments after the key are an offset and a limit. The reply has bulk strings: the number of
 * groups, and for each of the page its name, consumers, pending entries, lag and last delivered id.
 * It is null if the key is absent.
 */
function listGroups(): void {
  if (!openStream(1, READ)) {
    replyNull();
    return;
  }
  const count = countGroups();
  const from = atMost(integerAtLeast(2, 0), count);
  const selected = atMost(integerAtLeast(3, 0), count - from);
  charge(selected);
  replyArray(1 + 5 * selected);
  replyNumberAsBulk(count);
  for (let rank = from; rank < from + selected; rank++) {
    groupAtRank(rank);
    replyGroupName();
    replyNumberAsBulk(findRange(groupPrefix(SECTION_CONSUMER)));
    replyNumberAsBulk(findRange(groupPrefix(SECTION_PENDING)));
    // XINFO estimates the lag as Redis does, and cannot after an XDEL. Ranks give it exactly.
    replyNumberAsBulk(elementCount() - rankAfterEntry(deliveredId));
    replyId(deliveredId);
  }
}

/**
 * Like `listGroups`, for the pending entries of the group that follows the key. Each has its id,
 * its consumer, the ms since its last delivery, and its deliveries.
 */
function listPending(): void {
  if (!openStream(1, READ)) {
    replyNull();
    return;
  }
  if (!findGroup(2)) fail("NOGROUP the stream has no such consumer group");
  const count = findRange(groupPrefix(SECTION_PENDING));
  const from = atMost(integerAtLeast(3, 0), count);
  const selected = atMost(integerAtLeast(4, 0), count - from);
  replyArray(1 + 4 * selected);
  replyNumberAsBulk(count);
  for (let rank = rangeStart + from, end = rank + selected; rank < end; rank++) {
    replyId(pendingAtRank(rank, false));
    replyOwner();
    replyNumberAsBulk(msSince(deliveredMs));
    replyNumberAsBulk(deliveries);
  }
}

export function addStreamInfoCommands(): void {
  command("xinfo|stream", -3, READS, SECOND_IS_KEY, stream,
    "Describes a stream, and with FULL its entries and groups.", "XINFO STREAM stream");
  command("xinfo|groups", 3, READS, SECOND_IS_KEY, groups, "Describes the groups of a stream.",
    "XINFO GROUPS stream");
  command("xinfo|consumers", 4, READS, SECOND_IS_KEY, consumers,
    "Describes the consumers of a group.", "XINFO CONSUMERS stream g");
  command("orlop.groups", 4, AS_GET | IS_INTERNAL, ONE_KEY, listGroups,
    "Reads a page of the groups of a stream, which is no access to its key.", "");
  command("orlop.pending", 5, AS_GET | IS_INTERNAL, ONE_KEY, listPending,
    "Reads a page of the pending entries of a group, which is no access to its key.", "");
}
