/** XGROUP, and the commands on the pending entries of a group. */
import { nowMs } from "../../memory/version";
import { EVENTS_STREAM } from "../../table/events";
import {
  ID_BYTES, SECTION_CONSUMER, SECTION_OWNED, SECTION_PENDING,
} from "../../collection/streamLayout";
import { SYNTAX_ERROR, atMost, integerArgument, isWord, wordIndex } from "../arguments";
import { charge, temporary } from "../context";
import { isAdded, newDictionary } from "../dictionary";
import { notify } from "../events";
import { READ, WRITE, exists } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  appendQuoted, beginError, fail, replyArray, replyInteger, replyNull, replyNullArray,
  replyNumberAsBulk, replyOk, throwError,
} from "../reply";
import {
  applySilently, applyWithEvent, checkStream, entriesAdded, entryMember, hasMember, idAtRank,
  lastId, openStream, putHeader, removeMember, removeRanks, replyEntry, withId,
} from "../stream";
import {
  UNKNOWN, consumerAtRank, consumerMember, deliveredId, deliveredMs, deliveries, entriesRead,
  failNoGroup, failNoKeyOrGroup, failSubcommand, findConsumer, findGroup, findIdRange, findPending,
  findRange, groupMember, groupPrefix, msSince, ownedPrefix, putGroup, putPending, rangeCount,
  rangeStart, readPending, removePending, replyConsumerName, replyOwner, selectConsumer,
  touchConsumer,
} from "../streamGroups";
import {
  Id, boundArgument, endArgument, highestId, idArgument, isBefore, isSymbol, lowestId, parseId,
  replyId, startArgument,
} from "../streamIds";
import { ADDS, ONE_KEY, READS, REMOVES, SECOND_IS_KEY, command } from "../table";
import { checkHeadroom, recordOfId } from "./streams";

/** XAUTOCLAIM looks at so many pending entries for each one that it may claim. */
const ATTEMPTS_PER_CLAIM: i64 = 10;
const AUTOCLAIM_COUNT_MAX: i64 = i64.MAX_VALUE / 16;

/**
 * Parses the options of XGROUP CREATE or SETID, and opens the stream. Returns ENTRIESREAD, which
 * is at most the number of entries that were added.
 */
function openForSubcommand(isCreate: bool): i64 {
  let mayCreate = false;
  let read = UNKNOWN;
  for (let n: u32 = 5; n < argumentCount; n++) {
    if (isCreate && isWord(n, "MKSTREAM")) mayCreate = true;
    else if (n + 1 == argumentCount || !isWord(n, "ENTRIESREAD")) failSubcommand("XGROUP");
    else if ((read = integerArgument(++n)) < UNKNOWN) {
      fail("ERR value for ENTRIESREAD must be positive or -1");
    }
  }
  if (!openStream(2, WRITE) && !mayCreate) {
    beginError("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you ");
    throwError("may want to use the MKSTREAM option to create an empty stream automatically.");
  }
  return read != UNKNOWN && u64(read) > entriesAdded ? i64(entriesAdded) : read;
}

/** Like `openForSubcommand`, and the group must exist. */
function openGroupForSubcommand(): i64 {
  const read = openForSubcommand(false);
  if (!findGroup(3)) failNoGroup();
  return read;
}

function createGroup(): void {
  const read = openForSubcommand(true);
  if (argumentCount > 8) failSubcommand("XGROUP");
  const id = isSymbol(4, "$") ? lastId() : idArgument(4);
  if (findGroup(3)) fail("BUSYGROUP Consumer Group name already exists");
  if (!exists) putHeader(lowestId(), lowestId(), 0, 0);
  putGroup(id, read);
  checkHeadroom();
  replyOk();
  applyWithEvent(2, "xgroup-create");
}

function setGroupId(): void {
  const read = openGroupForSubcommand();
  if (argumentCount > 7) failSubcommand("XGROUP");
  putGroup(isSymbol(4, "$") ? lastId() : boundArgument(4), read);
  replyOk();
  applyWithEvent(2, "xgroup-setid");
}

function destroyGroup(): void {
  openForSubcommand(false);
  const isFound = findGroup(3);
  replyInteger(i64(isFound));
  if (!isFound) return;
  for (let section = SECTION_OWNED; section >= SECTION_CONSUMER; section--) {
    findRange(groupPrefix(section));
    removeRanks(rangeStart, rangeStart + rangeCount);
  }
  removeMember(groupMember());
  applyWithEvent(2, "xgroup-destroy");
}

function createConsumer(): void {
  openGroupForSubcommand();
  selectConsumer(4);
  const isNew = !findConsumer();
  replyInteger(i64(isNew));
  if (!isNew) return;
  touchConsumer(false);
  checkHeadroom();
  applyWithEvent(2, "xgroup-createconsumer");
}

function deleteConsumer(): void {
  openGroupForSubcommand();
  selectConsumer(4);
  const count = findRange(ownedPrefix());
  replyInteger(count);
  if (!findConsumer()) return;
  removeRanks(rangeStart, rangeStart + count);
  for (let rank = rangeStart; rank < rangeStart + count; rank++) {
    const id = idAtRank(rank);
    removeMember(withId(groupPrefix(SECTION_PENDING), id));
  }
  removeMember(consumerMember());
  applyWithEvent(2, "xgroup-delconsumer");
}

/** Opens the stream and the group that are the first two arguments. */
function openGroup(access: u32): void {
  if (!openStream(1, access) || !findGroup(2)) failNoKeyOrGroup(1, 2);
}

function xack(): void {
  let count: u32 = 0;
  if (openStream(1, WRITE) && findGroup(2)) {
    const named = newDictionary(0, true);
    for (let n: u32 = 3; n < argumentCount; n++) {
      const id = idArgument(n);
      recordOfId(named, id);
      if (!isAdded || !findPending(id)) continue;
      removePending(id);
      count++;
    }
  }
  replyInteger(count);
  applySilently();
}

function summarizePending(): void {
  const count = findRange(groupPrefix(SECTION_PENDING));
  replyArray(4);
  replyInteger(count);
  if (count == 0) {
    replyNull();
    replyNull();
    replyNullArray();
    return;
  }
  replyId(idAtRank(rangeStart));
  replyId(idAtRank(rangeStart + count - 1));
  const consumers = findRange(groupPrefix(SECTION_CONSUMER));
  const first = rangeStart;
  const counts = temporary(consumers, 4);
  let owners: u32 = 0;
  for (let n: u32 = 0; n < consumers; n++) {
    consumerAtRank(first + n);
    store<u32>(counts + (n << 2), findRange(ownedPrefix()));
    owners += u32(rangeCount != 0);
  }
  replyArray(owners);
  for (let n: u32 = 0; n < consumers; n++) {
    if (load<u32>(counts + (n << 2)) == 0) continue;
    consumerAtRank(first + n);
    replyArray(2);
    replyConsumerName();
    replyNumberAsBulk(load<u32>(counts + (n << 2)));
  }
}

/** Reads the pending entry at a rank, which may be in a consumer's index, and returns its id. */
export function pendingAtRank(rank: u32, isOwned: bool): Id {
  charge(1);
  const id = idAtRank(rank);
  if (isOwned) checkStream(findPending(id));
  else readPending();
  return id;
}

function xpending(): void {
  if (argumentCount == 3) {
    openGroup(READ);
    summarizePending();
    return;
  }
  if (argumentCount < 6 || argumentCount > 9) fail(SYNTAX_ERROR);
  const n: u32 = isWord(3, "IDLE") ? 5 : 3;
  const minIdleMs = n == 5 ? integerArgument(4) : 0;
  if (n + 3 > argumentCount) fail(SYNTAX_ERROR);
  const limit = max<i64>(0, integerArgument(n + 2));
  const start = startArgument(n);
  const end = endArgument(n + 1);
  const isOwned = n + 3 < argumentCount;
  openGroup(READ);
  if (isOwned) selectConsumer(n + 3);
  findIdRange(isOwned ? ownedPrefix() : groupPrefix(SECTION_PENDING), start, end);
  // The reply starts with its length.
  let count: u32 = minIdleMs > 0 ? 0 : atMost(limit, rangeCount);
  for (let at: u32 = 0; minIdleMs > 0 && at < rangeCount && i64(count) < limit; at++) {
    pendingAtRank(rangeStart + at, isOwned);
    count += u32(msSince(deliveredMs) >= minIdleMs);
  }
  replyArray(count);
  for (let rank = rangeStart; count != 0; rank++) {
    const id = pendingAtRank(rank, isOwned);
    if (msSince(deliveredMs) < minIdleMs) continue;
    replyArray(4);
    replyId(id);
    replyOwner();
    replyInteger(msSince(deliveredMs));
    replyInteger(deliveries);
    count--;
  }
}

/** Replies with the `count` entries whose ids are at `ids`, or only with the ids. */
function replyListed(ids: u32, count: u32, isJustId: bool): void {
  replyArray(count);
  for (let n: u32 = 0; n < count; n++) {
    const id = v128.load(ids + n * ID_BYTES);
    if (isJustId) replyId(id);
    else if (hasMember(entryMember(id))) replyEntry(id);
  }
}

function finishClaim(claimed: u32): void {
  const isNew = touchConsumer(claimed != 0);
  applySilently();
  if (isNew) notify(1, EVENTS_STREAM, "xgroup-createconsumer");
}

/** Set by `parseClaimOptions`. `retryCount` is negative without that option. */
let isForced: bool = false;
let isJustId: bool = false;
let claimMs: u64 = 0;
let retryCount: i64 = 0;

/** From argument `n` on. LASTID becomes an operation. */
function parseClaimOptions(n: u32): void {
  let timeMs: i64 = -1;
  let last = lowestId();
  isForced = isJustId = false;
  retryCount = -1;
  for (; n < argumentCount; n++) {
    const option = n + 1 < argumentCount ? wordIndex(n, "IDLE TIME RETRYCOUNT LASTID") : -1;
    if (isWord(n, "FORCE")) isForced = true;
    else if (isWord(n, "JUSTID")) isJustId = true;
    else if (option == 0) {
      timeMs = i64(nowMs) - integerArgument(++n, "ERR Invalid IDLE option argument for XCLAIM");
    } else if (option == 1) {
      timeMs = integerArgument(++n, "ERR Invalid TIME option argument for XCLAIM");
    } else if (option == 2) {
      retryCount = integerArgument(++n, "ERR Invalid RETRYCOUNT option argument for XCLAIM");
    } else if (option == 3) {
      last = idArgument(++n);
    } else {
      beginError("ERR Unrecognized XCLAIM option '");
      appendQuoted(argumentAt(n), argumentLength(n), 128);
      throwError("'");
    }
  }
  claimMs = min<u64>(timeMs, nowMs);
  if (isBefore(deliveredId, last)) putGroup(last, entriesRead);
}

function xclaim(): void {
  openGroup(READ | WRITE);
  const minIdleMs = integerArgument(4, "ERR Invalid min-idle-time argument for XCLAIM");
  let end: u32 = 5;
  while (end < argumentCount && parseId(argumentAt(end), argumentLength(end))) end++;
  parseClaimOptions(end);
  selectConsumer(3);
  const ids = temporary(end - 5, ID_BYTES);
  // An id may be named again. Its record has whether it has been claimed u64, and its deliveries.
  const claims = newDictionary(16, true);
  let claimed: u32 = 0;
  for (let n: u32 = 5; n < end; n++) {
    const id = idArgument(n);
    const claim = recordOfId(claims, id) - 16;
    const isClaimed = load<u64>(claim) != 0;
    const hasEntry = hasMember(entryMember(id));
    const isPending = findPending(id);
    if (isPending && !hasEntry) removePending(id);
    if (!hasEntry || !(isPending || isForced)) continue;
    const idleMs = msSince(isClaimed ? claimMs : deliveredMs);
    if ((isClaimed || isPending) && idleMs < minIdleMs) continue;
    const before: u64 = isClaimed ? load<u64>(claim, 8) : isPending ? deliveries : 1;
    const count = retryCount >= 0 ? u64(retryCount) : before + u64(!isJustId);
    putPending(id, isPending, claimMs, count);
    store<u64>(claim, 1);
    store<u64>(claim, count, 8);
    v128.store(ids + claimed++ * ID_BYTES, id);
  }
  replyListed(ids, claimed, isJustId);
  finishClaim(claimed);
}

function xautoClaim(): void {
  const minIdleMs = integerArgument(4, "ERR Invalid min-idle-time argument for XAUTOCLAIM");
  const start = startArgument(5);
  let limit: i64 = 100;
  isJustId = false;
  for (let n: u32 = 6; n < argumentCount; n++) {
    if (isWord(n, "JUSTID")) isJustId = true;
    else if (n + 1 == argumentCount || !isWord(n, "COUNT")) fail(SYNTAX_ERROR);
    else limit = integerArgument(++n, "ERR COUNT must be > 0");
    if (limit < 1 || limit > AUTOCLAIM_COUNT_MAX) fail("ERR COUNT must be > 0");
  }
  openGroup(READ | WRITE);
  selectConsumer(3);
  const pending = findIdRange(groupPrefix(SECTION_PENDING), start, highestId());
  const attempts = atMost(limit * ATTEMPTS_PER_CLAIM, pending);
  const capacity = atMost(limit, attempts);
  const claimedIds = temporary(capacity, ID_BYTES);
  const deletedIds = temporary(capacity, ID_BYTES);
  let claimed: u32 = 0, deleted: u32 = 0, at: u32 = 0;
  for (; at < attempts && claimed + deleted < capacity; at++) {
    const hasEntry = hasMember(entryMember(idAtRank(rangeStart + at)));
    const id = pendingAtRank(rangeStart + at, false);
    if (!hasEntry) {
      removePending(id);
      v128.store(deletedIds + deleted++ * ID_BYTES, id);
    } else if (msSince(deliveredMs) >= minIdleMs) {
      putPending(id, true, nowMs, deliveries + u64(!isJustId));
      v128.store(claimedIds + claimed++ * ID_BYTES, id);
    }
  }
  replyArray(3);
  replyId(at < pending ? idAtRank(rangeStart + at) : lowestId());
  replyListed(claimedIds, claimed, isJustId);
  replyListed(deletedIds, deleted, true);
  finishClaim(claimed);
}

export function addStreamConsumerCommands(): void {
  command("xgroup|create", -5, ADDS, SECOND_IS_KEY, createGroup, "Creates a consumer group.",
    "XGROUP CREATE stream g2 $; XGROUP DESTROY stream g2");
  command("xgroup|setid", -5, REMOVES, SECOND_IS_KEY, setGroupId,
    "Sets the id after which a group reads.", "XGROUP SETID stream g 5-0");
  command("xgroup|destroy", 4, REMOVES, SECOND_IS_KEY, destroyGroup,
    "Removes a group with its consumers and pending entries.",
    "XGROUP DESTROY stream g2; XGROUP CREATE stream g2 $");
  command("xgroup|createconsumer", 5, ADDS, SECOND_IS_KEY, createConsumer,
    "Adds a consumer to a group.",
    "XGROUP CREATECONSUMER stream g c2; XGROUP DELCONSUMER stream g c2");
  command("xgroup|delconsumer", 5, REMOVES, SECOND_IS_KEY, deleteConsumer,
    "Removes a consumer with its pending entries.",
    "XGROUP DELCONSUMER stream g c2; XGROUP CREATECONSUMER stream g c2");
  command("xack", -4, REMOVES, ONE_KEY, xack, "Removes entries from those pending in a group.",
    "XACK stream g 1-0; XCLAIM stream g c 0 1-0 FORCE JUSTID");
  command("xpending", -3, READS, ONE_KEY, xpending, "Counts or lists a group's pending entries.",
    "XPENDING stream g");
  command("xclaim", -6, REMOVES | READS, ONE_KEY, xclaim,
    "Gives pending entries to another consumer.", "XCLAIM stream g c2 0 1-0");
  command("xautoclaim", -6, REMOVES | READS, ONE_KEY, xautoClaim,
    "Like XCLAIM, for the next entries that have been pending for long enough.",
    "XAUTOCLAIM stream g c2 0 0 COUNT 1");
}
