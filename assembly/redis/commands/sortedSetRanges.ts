/** The commands on a range of a sorted set: by rank, by score or by member. */
import { indexOf } from "../../base/bytes";
import { TYPE_SORTED_SET } from "../../base/wire";
import { compareMember, scoreKey } from "../../memory/packed";
import { elementCount, isTreeOpen } from "../../collection/collection";
import {
  SYNTAX_ERROR, atMost, choice, integerArgument, rangeFrom, rangeTo, setIndexRange, setRange,
  skipSpaces,
} from "../arguments";
import { hasMode } from "../context";
import {
  addElement, beginPacked, beginReading, chargeElements, countBelowScore, openElements, putPacked,
  readRank, replyElements,
} from "../elements";
import { NOT_A_NUMBER, parseDouble, parseResult } from "../floats";
import { READ, exists } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { storeRemainder } from "../remainder";
import { fail, replyArray, replyInteger, replyPairs } from "../reply";
import { ADDS, LOOKS_UP, ONE_KEY, READS, REMOVES, TWO_KEYS, command } from "../table";
import { MODE_RESP3 } from "../workspace";
import { removeRanks, replyEntries } from "./sortedSets";

/** The bits of a query. Each of the first five has the position of its word in OPTIONS. */
const OPTIONS = "WITHSCORES LIMIT REV BYLEX BYSCORE";
const WITH_SCORES: u32 = 1;
const LIMIT: u32 = 2;
const REV: u32 = 4;
const BY_LEX: u32 = 8;
const BY_SCORE: u32 = 16;
/** The name of the command leaves the kind and the direction to its options. */
const IS_GENERAL: u32 = 32;
const STORES: u32 = 64;

const EXCLUSIVE: u8 = 0x28;
const INCLUSIVE: u8 = 0x5b;
const LOWEST: u8 = 0x2d;
const HIGHEST: u8 = 0x2b;

/** Redis reads a bound as a C string. */
function endOfBound(n: u32): u32 {
  return indexOf(argumentAt(n), argumentAt(n) + argumentLength(n), 0);
}

function markOf(n: u32): u8 {
  return argumentLength(n) == 0 ? 0 : load<u8>(argumentAt(n));
}

/**
 * The lowest sort key that is not before a bound. Unlike a score, a bound may be empty, start with
 * spaces, and overflow or underflow.
 */
function parseScoreBound(n: u32, isMax: bool): u64 {
  const isExclusive = markOf(n) == EXCLUSIVE;
  const at = argumentAt(n) + u32(isExclusive);
  const end = endOfBound(n);
  const from = skipSpaces(at, end);
  const score: f64 = at == end ? 0 : parseDouble(from, end - from);
  if (at != end && parseResult == NOT_A_NUMBER) fail("ERR min or max is not a float");
  return scoreKey(score) + u64(isExclusive != isMax);
}

function checkLexBound(n: u32): void {
  const mark = markOf(n);
  if (mark == EXCLUSIVE || mark == INCLUSIVE) return;
  if ((mark == LOWEST || mark == HIGHEST) && endOfBound(n) == argumentAt(n) + 1) return;
  fail("ERR min or max not valid string range item");
}

/** The first rank from `from` on whose member is not before a bound, whatever the scores are. */
function rankOfLexBound(n: u32, isMax: bool, from: u32): u32 {
  const mark = markOf(n);
  if (mark == LOWEST || mark == HIGHEST) return mark == LOWEST ? from : elementCount();
  const skipped = i32((mark == EXCLUSIVE) != isMax);
  let to = elementCount();
  while (from < to) {
    // A packed value has to be read from its start anyway, and its scores may differ.
    const rank = isTreeOpen ? (from + to) >> 1 : from;
    readRank(rank);
    if (compareMember(argumentAt(n) + 1, argumentLength(n) - 1) < skipped) from = rank + 1;
    else to = rank;
  }
  return from;
}

/**
 * Opens key `n`, and sets the range that the next two arguments give. With REV, ranks count from
 * the highest score, and other ranges start with the maximum.
 */
function openRange(n: u32, query: u32): void {
  const least = query & REV ? n + 2 : n + 1;
  const most = query & REV ? n + 1 : n + 2;
  if (query & BY_SCORE) {
    const fromKey = parseScoreBound(least, false);
    const toKey = parseScoreBound(most, true);
    openElements(n, TYPE_SORTED_SET, READ);
    setRange(countBelowScore(fromKey), countBelowScore(toKey));
  } else if (query & BY_LEX) {
    checkLexBound(least);
    checkLexBound(most);
    openElements(n, TYPE_SORTED_SET, READ);
    if (!isTreeOpen) chargeElements(elementCount());
    const from = rankOfLexBound(least, false, 0);
    beginReading(TYPE_SORTED_SET);
    setRange(from, rankOfLexBound(most, true, from));
    beginReading(TYPE_SORTED_SET);
  } else {
    const start = integerArgument(n + 1);
    const stop = integerArgument(n + 2);
    const size = openElements(n, TYPE_SORTED_SET, READ);
    setIndexRange(start, stop, size);
    if (query & REV) setRange(size - rangeTo, size - rangeFrom);
  }
}

/** Like `openRange`, with the options that follow the range. Returns the whole query. */
function selectRange(n: u32, query: u32): u32 {
  let offset: i64 = 0;
  let limit: i64 = -1;
  for (let at = n + 3; at < argumentCount; at++) {
    const option = 1 << choice(at, OPTIONS);
    let excluded = option == REV ? REV : BY_LEX | BY_SCORE;
    if (option <= i32(LIMIT)) excluded = option == WITH_SCORES ? STORES : 0;
    else if ((query & IS_GENERAL) == 0) fail(SYNTAX_ERROR);
    if ((query & excluded) != 0 || (option == LIMIT && at + 2 >= argumentCount)) fail(SYNTAX_ERROR);
    query |= option;
    if (option != LIMIT) continue;
    offset = integerArgument(++at);
    limit = integerArgument(++at);
  }
  const isByRank = (query & (BY_LEX | BY_SCORE)) == 0;
  if (limit != -1 && isByRank) {
    fail("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
  }
  if ((~query & (WITH_SCORES | BY_LEX)) == 0) {
    fail("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
  }
  openRange(n, query);
  if (!isByRank) applyLimit(offset, limit, (query & REV) != 0);
  return query;
}

function applyLimit(offset: i64, limit: i64, isReversed: bool): void {
  const skipped = offset < 0 ? rangeTo - rangeFrom : atMost(offset, rangeTo - rangeFrom);
  const rest = rangeTo - rangeFrom - skipped;
  const count = limit < 0 ? rest : atMost(limit, rest);
  const from = isReversed ? rangeTo - skipped - count : rangeFrom + skipped;
  setRange(from, from + count);
}

function replyRange(form: u32): void {
  const query = selectRange(1, form);
  const count = rangeTo - rangeFrom;
  if (query & WITH_SCORES) {
    replyPairs(count);
    replyEntries(rangeFrom, count, (query & REV) != 0, hasMode(MODE_RESP3));
  } else {
    replyArray(count);
    replyElements(rangeFrom, count, (query & REV) != 0);
  }
}

function storeRange(): void {
  selectRange(2, IS_GENERAL | STORES);
  chargeElements(rangeTo - rangeFrom);
  beginPacked();
  for (let rank = rangeFrom; rank < rangeTo; rank++) addElement(readRank(rank));
  putPacked(1, TYPE_SORTED_SET, rangeTo - rangeFrom, 0);
  replyInteger(rangeTo - rangeFrom);
}

function countRange(query: u32): void {
  openRange(1, query);
  replyInteger(rangeTo - rangeFrom);
}

function removeRange(query: u32): void {
  countRange(query);
  if (!exists) return;
  const count = rangeTo - rangeFrom;
  if (!storeRemainder(elementCount() - count, 0, rangeFrom, count)) removeRanks(rangeFrom, count);
}

export function addSortedSetRangeCommands(): void {
  command("zrange", -4, READS, ONE_KEY, () => replyRange(IS_GENERAL),
    "Returns the members in a range of ranks, scores or members.", "ZRANGE zset 0 -1");
  command("zrevrange", -4, READS, ONE_KEY, () => replyRange(REV),
    "Returns the members in a range of ranks, highest score first.",
    "ZREVRANGE zset 0 -1 WITHSCORES");
  command("zrangebyscore", -4, READS, ONE_KEY, () => replyRange(BY_SCORE),
    "Returns the members in a range of scores.", "ZRANGEBYSCORE zset 2 7");
  command("zrevrangebyscore", -4, READS, ONE_KEY, () => replyRange(BY_SCORE | REV),
    "Returns the members in a range of scores, highest first.", "ZREVRANGEBYSCORE zset 7 2");
  command("zrangebylex", -4, READS, ONE_KEY, () => replyRange(BY_LEX),
    "Returns the members in a lexicographical range.", "ZRANGEBYLEX names [m2 [m7");
  command("zrevrangebylex", -4, READS, ONE_KEY, () => replyRange(BY_LEX | REV),
    "Returns the members in a lexicographical range, last first.", "ZREVRANGEBYLEX names [m7 [m2");
  command("zrangestore", -5, ADDS | LOOKS_UP, TWO_KEYS, storeRange,
    "Stores a range of a sorted set under another key.", "ZRANGESTORE other zset 0 4");
  command("zcount", 4, READS, ONE_KEY, () => countRange(BY_SCORE),
    "Counts the members in a range of scores.", "ZCOUNT zset 2 7");
  command("zlexcount", 4, READS, ONE_KEY, () => countRange(BY_LEX),
    "Counts the members in a lexicographical range.", "ZLEXCOUNT names [m2 [m7");
  command("zremrangebyrank", 4, REMOVES, ONE_KEY, () => removeRange(0),
    "Removes the members in a range of ranks.", "ZREMRANGEBYRANK zset 0 1; ZADD zset 0 m0 1 m1");
  command("zremrangebyscore", 4, REMOVES, ONE_KEY, () => removeRange(BY_SCORE),
    "Removes the members in a range of scores.", "ZREMRANGEBYSCORE zset 0 1; ZADD zset 0 m0 1 m1");
  command("zremrangebylex", 4, REMOVES, ONE_KEY, () => removeRange(BY_LEX),
    "Removes the members in a lexicographical range.",
    "ZREMRANGEBYLEX names [m0 [m1; ZADD names 0 m0 0 m1");
}
