/** Random elements, and pages of elements, of hashes, sets and sorted sets. */
import { randomBelow } from "../../base/random";
import { TYPE_HASH, TYPE_SET } from "../../base/wire";
import { memberAt, memberLength, parsedScore } from "../../memory/packed";
import { elementCount, isTreeOpen } from "../../collection/collection";
import { countBefore, memberRoot, sortKeyAt } from "../../collection/tree";
import {
  SYNTAX_ERROR, atMost, choice, integerArgument, isWord, negatableInteger, rangeFrom, rangeTo,
  setRange, skipSpaces,
} from "../arguments";
import { temporary } from "../context";
import {
  chargeElements, elementEnd, expiredCount, isExpiredField, openElements, read, readRank,
  replyFieldValue, replyMember, setOrder,
} from "../elements";
import { PATTERN_BYTES_MAX, matchesGlob } from "../glob";
import { READ } from "../keyspace";
import { valueBytesLimit } from "../limits";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  beginPair, fail, failWithNumber, replyArray, replyDouble, replyDoubleAsBulk, replyNull,
  replyNumberAsBulk, replyPairs,
} from "../reply";

const REPLY_TOO_LARGE = "ERR the reply would exceed the maximum value size";
const INVALID_CURSOR = "ERR invalid cursor";
/** The least that an element adds to a reply: `$0\r\n\r\n`. */
const FRAMING_BYTES: u32 = 6;
/** A cursor is the top of a sort key, and small enough for a double. */
const CURSOR_SHIFT: u64 = 12;
const CURSOR_END: u64 = 1 << 52;
const NO_RANK: u32 = u32.MAX_VALUE;

/** A hash table of the ranks that `readSample` has drawn; 0 if it need not remember them. */
let drawn: u32 = 0;
let drawnSlots: u32 = 0;
let sampleSize: u32 = 0;

@inline
function liveCount(): u32 {
  return elementCount() - expiredCount;
}

/** Prepares to draw up to `count` distinct elements of the open collection; returns how many. */
export function beginSample(count: i64): u32 {
  sampleSize = atMost(count, liveCount());
  chargeElements(sampleSize);
  drawn = 0;
  if (sampleSize > 1 && sampleSize < liveCount()) {
    drawnSlots = 2 * sampleSize;
    memory.fill(drawn = temporary(drawnSlots, 4), 0xff, drawnSlots << 2);
  }
  return sampleSize;
}

/** Adds a rank by Fibonacci hashing and linear probing. Returns false if it is there already. */
function addDrawn(rank: u32): bool {
  const hash: u32 = rank * 0x9e3779b9;
  let slot = u32((u64(hash) * drawnSlots) >> 32);
  for (; load<u32>(drawn + (slot << 2)) != NO_RANK; slot = (slot + 1) % drawnSlots) {
    if (load<u32>(drawn + (slot << 2)) == rank) return false;
  }
  store<u32>(drawn + (slot << 2), rank);
  return true;
}

/** Reads element `n` of the sample, by Floyd's algorithm (Bentley, "A sample of brilliance"). */
export function readSample(n: u32): void {
  const highest = liveCount() - sampleSize + n;
  let rank = sampleSize == liveCount() ? n : randomBelow(highest + 1);
  if (drawn != 0 && !addDrawn(rank)) addDrawn(rank = highest);
  readRank(expiredCount + rank);
}

/**
 * HRANDFIELD, SRANDMEMBER and ZRANDMEMBER. `option` adds values or scores. A negative count allows
 * repetition. The client then chooses the size of the reply, so that is limited like a value.
 */
export function replyRandom(type: u32, option: string): void {
  if (argumentCount == 2) {
    const size = openElements(1, type, READ);
    if (size != 0) readRank(expiredCount + randomBelow(size));
    if (size != 0) replyMember();
    else replyNull();
    return;
  }
  if (type == TYPE_SET && argumentCount > 3) fail(SYNTAX_ERROR);
  const count = negatableInteger(2);
  const hasPairs = argumentCount == 4 && isWord(3, option);
  if (argumentCount > 3 && !hasPairs) fail(SYNTAX_ERROR);
  if (hasPairs && abs(count) > i64.MAX_VALUE / 2) fail("ERR value is out of range");
  const repeats = openElements(1, type, READ) != 0 && count < 0;
  if (repeats && -count > i64(valueBytesLimit() / FRAMING_BYTES)) fail(REPLY_TOO_LARGE);
  const picks = repeats ? u32(-count) : beginSample(abs(count));
  if (repeats) chargeElements(picks);
  if (hasPairs) replyPairs(picks);
  else replyArray(picks);
  for (let n: u32 = 0, bytes: u32 = 0; n < picks; n++) {
    if (repeats) readRank(expiredCount + randomBelow(liveCount()));
    else readSample(n);
    bytes += FRAMING_BYTES + (hasPairs ? elementEnd - memberAt : memberLength);
    if (repeats && bytes > valueBytesLimit()) fail(REPLY_TOO_LARGE);
    if (hasPairs) beginPair();
    replyMember();
    if (hasPairs && type == TYPE_HASH) replyFieldValue();
    else if (hasPairs) replyDouble(parsedScore());
  }
}

/**
 * Like `strtoull`. A cursor that is higher than any of the store's lies beyond the last element.
 */
function parseCursor(): u64 {
  const end = argumentAt(2) + argumentLength(2);
  let at = skipSpaces(argumentAt(2), end);
  const isNegative = at < end && load<u8>(at) == 0x2d;
  if (isNegative || (at < end && load<u8>(at) == 0x2b)) at++;
  if (at == end) fail(INVALID_CURSOR);
  let cursor: u64 = 0;
  for (; at < end; at++) {
    const digit = u64(load<u8>(at)) - 0x30;
    if (digit > 9 || cursor > (u64.MAX_VALUE - digit) / 10) fail(INVALID_CURSOR);
    cursor = 10 * cursor + digit;
  }
  if (isNegative && cursor != 0) fail(INVALID_CURSOR);
  return cursor;
}

function rankOfCursor(cursor: u64): u32 {
  if (cursor >= CURSOR_END) return elementCount();
  return countBefore(memberRoot(), cursor << CURSOR_SHIFT, 0, 0);
}

/**
 * Sets the range of a page of the open tree, and returns the next cursor. A page has all elements
 * with the cursor of its last one, so that none is skipped.
 */
function findPage(cursor: u64, limit: i64): u64 {
  setOrder(memberRoot());
  const from = rankOfCursor(cursor);
  let to = from + atMost(limit, elementCount() - from);
  if (to != elementCount()) {
    cursor = (sortKeyAt(to - 1) >> CURSOR_SHIFT) + 1;
    to = rankOfCursor(cursor);
  }
  setRange(from, to);
  return to == elementCount() ? 0 : cursor;
}

/** HSCAN, SSCAN and ZSCAN. A tree has pages, and any other collection is returned at once. */
export function scanElements(type: u32): void {
  const cursor = parseCursor();
  const size = openElements(1, type, READ);
  let pattern: u32 = 0;
  let limit: i64 = 10;
  let hasValues = type != TYPE_SET;
  // Redis ignores the options if the key is missing.
  for (let n: u32 = 3; n < argumentCount && size != 0; n++) {
    const option = choice(n, "MATCH COUNT NOVALUES");
    if (option == 2 && type != TYPE_HASH) fail("ERR NOVALUES option can only be used in HSCAN");
    if (option == 2) hasValues = false;
    else if (++n == argumentCount) fail(SYNTAX_ERROR);
    else if (option == 0) pattern = n;
    else if ((limit = integerArgument(n)) < 1) fail(SYNTAX_ERROR);
  }
  if (pattern != 0 && argumentLength(pattern) > PATTERN_BYTES_MAX) {
    failWithNumber("ERR the pattern is longer than ", PATTERN_BYTES_MAX, " bytes");
  }
  setRange(expiredCount, elementCount());
  replyArray(2);
  replyNumberAsBulk(isTreeOpen ? findPage(cursor, limit) : 0);
  replyMatches(type, pattern, hasValues);
}

function replyMatches(type: u32, pattern: u32, hasValues: bool): void {
  const patternAt = argumentAt(pattern);
  const patternEnd = patternAt + argumentLength(pattern);
  chargeElements(2 * (rangeTo - rangeFrom));
  const matches = temporary(rangeTo - rangeFrom, 4);
  let count: u32 = 0;
  for (let rank = rangeFrom; rank < rangeTo; rank++) {
    const element = readRank(rank);
    if (isExpiredField()) continue;
    if (pattern != 0 && !matchesGlob(patternAt, patternEnd, memberAt, memberAt + memberLength)) {
      continue;
    }
    store<u32>(matches + (count++ << 2), isTreeOpen ? rank : element);
  }
  replyArray(hasValues ? 2 * count : count);
  for (let n: u32 = 0; n < count; n++) {
    const match = load<u32>(matches + (n << 2));
    if (isTreeOpen) readRank(match);
    else read(match);
    replyMember();
    if (hasValues && type == TYPE_HASH) replyFieldValue();
    else if (hasValues) replyDoubleAsBulk(parsedScore());
  }
}
