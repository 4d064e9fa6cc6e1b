/** The commands that only Orlop's own tools send, in a CALL. */
import { sameBytes } from "../../base/bytes";
import { TYPE_LIST, TYPE_STREAM } from "../../base/wire";
import { hashKey } from "../../memory/hash";
import {
  compareMember, hasScores, isCollection, memberAt, memberLength, parsedScore,
} from "../../memory/packed";
import { nowMs } from "../../memory/version";
import { elementCount, openValue } from "../../collection/collection";
import { SECTION_HEADER } from "../../collection/streamLayout";
import { SYNTAX_ERROR, atMost, integerAtLeast, isWord } from "../arguments";
import { charge, temporary } from "../context";
import {
  addElement, beginPacked, beginReading, chargeElements, expiredCount, find, findArgument,
  openElements, read, readRank, replyPacked,
} from "../elements";
import { silenceWrites } from "../events";
import {
  AGAIN, AS_STORED, READ, WRITE, WRONG_TYPE, expiryMs, hasValueOnDisk, kind, length, open, put,
  selectKey, version,
} from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { fail, replyArray, replyInteger, replyNull, replyNumberAsBulk, replyOk } from "../reply";
import { entriesRank, entryMember, memberBuffer, openStream, rankAfterEntry } from "../stream";
import { endArgument, idArgument } from "../streamIds";
import { ADDS, AS_GET, IS_BLIND, IS_INTERNAL, ONE_KEY, READS, beginGroup, command } from "../table";
import { CORRUPT } from "../transaction";

/** Uses linear probing in a table of offsets: a dictionary would copy all members. */
function hasDistinctMembers(): bool {
  const slots = 2 * elementCount();
  const table = temporary(slots, 4);
  memory.fill(table, 0, slots << 2);
  for (let rank: u32 = 0; rank < elementCount(); rank++) {
    const element = readRank(rank);
    const at = memberAt;
    const bytes = memberLength;
    let slot = u32(hashKey(at, bytes)) % slots;
    for (; load<u32>(table + (slot << 2)) != 0; slot = (slot + 1) % slots) {
      read(load<u32>(table + (slot << 2)));
      if (memberLength == bytes && sameBytes(memberAt, at, bytes)) return false;
    }
    store<u32>(table + (slot << 2), element);
  }
  return true;
}

function isSorted(): bool {
  let score: f64 = -Infinity;
  for (let rank: u32 = 0, at: u32 = 0, bytes: u32 = 0; rank < elementCount(); rank++) {
    readRank(rank);
    if (parsedScore() < score || (parsedScore() == score && compareMember(at, bytes) < 0)) {
      return false;
    }
    score = parsedScore();
    at = memberAt;
    bytes = memberLength;
  }
  return true;
}

/** The commands check each element of a stream when they read it. */
function isSortedWithHeader(): bool {
  let hasHeader = false;
  for (let rank: u32 = 0, at: u32 = 0, bytes: u32 = 0; rank < elementCount(); rank++) {
    readRank(rank);
    if (rank != 0 && compareMember(at, bytes) <= 0) return false;
    at = memberAt;
    bytes = memberLength;
    if (bytes == 1 && u32(load<u8>(at)) == SECTION_HEADER) hasHeader = true;
  }
  return hasHeader;
}

/**
 * A client may not SET a collection, because the other commands rely on its format, so this one
 * checks the format first. Its arguments are the key, the encoding byte, the expiry in Unix
 * milliseconds or 0, and the packed value.
 */
function restore(): void {
  const type = atMost(integerAtLeast(2, 0, CORRUPT), 0xff);
  const expiry = u64(integerAtLeast(3, 0));
  const isValid = isCollection(type) && openValue(type, argumentAt(4), argumentLength(4));
  if (!isValid || elementCount() == 0) fail(CORRUPT);
  charge(elementCount());
  beginReading(type);
  if (type == TYPE_STREAM ? !isSortedWithHeader() : type != TYPE_LIST && !hasDistinctMembers()) {
    fail(CORRUPT);
  }
  beginReading(type);
  if (hasScores(type) && !isSorted()) fail(CORRUPT);
  selectKey(1, WRITE);
  // A restore has no events for strings either, which it merges.
  silenceWrites();
  put(type, argumentAt(4), argumentLength(4), expiry, true);
  replyOk();
}

/** Replies with 1 if the key has the version that is its second argument, as eight bytes. */
function hasVersion(): void {
  const found: u64 = open(1, READ | AS_STORED) ? version() : 0;
  replyInteger(i64(argumentLength(2) == 8 && load<u64>(argumentAt(2)) == found));
}

/**
 * Describes a collection of any type, for the HTTP API. The arguments after the key are a member,
 * or a first rank and a limit. The reply has bulk strings: the encoding byte, the version, the TTL
 * in ms or 0, the count, the packed length, and the selected elements as a packed value.
 *
 * Of a stream it has only the entries, whose members are given as ids, unless a further argument
 * ALL asks for all that is stored. With LAST instead, the end of a range as in XRANGE takes the
 * place of the first rank, and the last entries up to it are selected.
 */
function describeElements(): void {
  if (argumentCount > 5) fail(SYNTAX_ERROR);
  if (!open(1, READ)) {
    replyNull();
    return;
  }
  if (!isCollection(kind)) fail(WRONG_TYPE);
  const isRange = argumentCount >= 4;
  if (!isRange && kind == TYPE_LIST) fail("ERR a list has no members to find; use offset");
  const isLast = argumentCount == 5 && isWord(4, "LAST");
  const hasEntries = (isLast || (kind == TYPE_STREAM && argumentCount < 5)) && openStream(1, AGAIN);
  const count = hasEntries ? elementCount() - entriesRank : openElements(1, kind, AGAIN);
  const first = hasEntries ? entriesRank : expiredCount;
  const end = isLast ? rankAfterEntry(endArgument(2)) - first : count;
  const limit = isRange ? atMost(integerAtLeast(3, 0), end) : 0;
  const from = isLast ? end - limit : isRange ? atMost(integerAtLeast(2, 0), end) : 0;
  const member = isRange ? 0
    : hasEntries ? find(memberBuffer(), entryMember(idArgument(2))) : findArgument(2);
  const selected = isRange ? min(limit, end - from) : u32(member != 0);
  chargeElements(selected);
  beginPacked();
  for (let n: u32 = 0; n < selected; n++) addElement(isRange ? readRank(first + from + n) : member);
  replyArray(6);
  replyNumberAsBulk(kind);
  replyNumberAsBulk(version());
  replyNumberAsBulk(expiryMs == 0 ? 0 : expiryMs - nowMs);
  replyNumberAsBulk(count);
  replyNumberAsBulk(length());
  replyPacked(selected);
}

function isOnDisk(): void {
  replyInteger(i64(open(1, AS_STORED) && hasValueOnDisk()));
}

export function addInternalCommands(): void {
  beginGroup("generic");
  command("orlop.restore", 5, ADDS | IS_BLIND | IS_INTERNAL, ONE_KEY, restore,
    "Replaces a key with a collection from a backup.", "");
  command("orlop.hasversion", 3, AS_GET | IS_INTERNAL, ONE_KEY, hasVersion,
    "Checks a key that a transaction watches.", "");
  command("orlop.elements", -3, READS | IS_INTERNAL, ONE_KEY, describeElements,
    "Reads a page of a collection of any type.", "");
  command("orlop.inspect", -3, AS_GET | IS_INTERNAL, ONE_KEY, describeElements,
    "Reads a page of a collection, which is no access to its key.", "");
  command("orlop.isondisk", 2, IS_INTERNAL, ONE_KEY, isOnDisk,
    "Tells whether a key's value has to be read from the disk tier.", "");
}
