/** The commands on single members of a sorted set, and those that pop, sample and scan. */
import { EDIT_PUT, TYPE_SORTED_SET } from "../../base/wire";
import { parsedScore } from "../../memory/packed";
import { elementCount, isTreeOpen, rankOfFound } from "../../collection/collection";
import { RANGE_REMOVAL_COST } from "../../collection/scoreRange";
import {
  SYNTAX_ERROR, atMost, choice, doubleArgument, integerAtLeast, optionBit, parseMultiPop, popCount,
  popKeysEnd, popSide,
} from "../arguments";
import { checkTimeout, openFirstForPop } from "../blocking";
import { hasMode, requireBudget, temporary } from "../context";
import { isAdded, newDictionary } from "../dictionary";
import {
  addCode, addRangeRemoval, addScored, applyEdit, beginOperations, chargeElements, findArgument,
  openElements, openTyped, readRank, recordOfArgument, removeArguments, replyCount, replyMember,
} from "../elements";
import { nameEvent } from "../events";
import { READ, WRITE, addedCount, removeElements } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  fail, replyArray, replyDouble, replyInteger, replyNull, replyNullArray, replyPairs,
} from "../reply";
import {
  ADDS, BLOCKS, COUNTED_KEYS, KEYS_AND_TIMEOUT, ONE_KEY, READS, REMOVES, TIMEOUT_AND_COUNTED_KEYS,
  beginGroup, command, failArity,
} from "../table";
import { MODE_RESP3 } from "../workspace";
import { replyRandom, scanElements } from "./sampling";

/** The options of ZADD, each with the bit of its position. */
const OPTIONS = "NX XX GT LT CH INCR";
const NX: u32 = 1;
const XX: u32 = 2;
const GT: u32 = 4;
const LT: u32 = 8;
const CH: u32 = 16;
const INCR: u32 = 32;
/** The fields of a record of `addConditionally`: the score that the member has so far. */
const FIELD_BYTES: u32 = 16;

function checkAddOptions(options: u32, operands: u32): void {
  if (operands == 0 || (operands & 1) != 0) fail(SYNTAX_ERROR);
  if ((~options & (NX | XX)) == 0) {
    fail("ERR XX and NX options at the same time are not compatible");
  }
  if (popcnt(options & (GT | LT | NX)) > 1) {
    fail("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if ((options & INCR) != 0 && operands > 2) {
    fail("ERR INCR option supports a single increment-element pair");
  }
}

function addEntry(score: f64, n: u32): void {
  addCode(EDIT_PUT);
  addScored(score, argumentAt(n), argumentLength(n));
}

/** The member's new score, or NaN if the options rule the write out. NaN is also no `old` one. */
function nextScore(options: u32, old: f64, given: f64): f64 {
  if (isNaN(old)) return options & XX ? NaN : given;
  if (options & NX) return NaN;
  const score = options & INCR ? old + given : given;
  if (isNaN(score)) fail("ERR resulting score is not a number (NaN)");
  const isRefused = ((options & GT) != 0 && score <= old) || ((options & LT) != 0 && score >= old);
  return isRefused ? NaN : score;
}

function add(options: u32): void {
  let from: u32 = 2;
  for (; optionBit(from, OPTIONS) != 0; from++) options |= optionBit(from, OPTIONS);
  checkAddOptions(options, argumentCount - from);
  beginOperations();
  for (let n = from; n < argumentCount; n += 2) {
    const score = doubleArgument(n);
    if (options == 0) addEntry(score, n + 1);
  }
  if (options != 0) {
    addConditionally(options, from);
    return;
  }
  openTyped(1, TYPE_SORTED_SET, WRITE);
  applyEdit();
  replyInteger(addedCount);
}

function addConditionally(options: u32, from: u32): void {
  openElements(1, TYPE_SORTED_SET, options & (GT | LT | CH | INCR) ? READ : WRITE);
  // A member may be named more than once.
  const named = argumentCount - from > 2 ? newDictionary(FIELD_BYTES, true) : 0;
  let counted: u32 = 0;
  let score: f64 = NaN;
  for (let n = from; n < argumentCount; n += 2) {
    const known = named == 0 ? temporary(FIELD_BYTES)
      : recordOfArgument(named, n + 1) - FIELD_BYTES;
    if (named == 0 || isAdded) store<f64>(known, findArgument(n + 1) != 0 ? parsedScore() : NaN);
    const old = load<f64>(known);
    score = nextScore(options, old, doubleArgument(n));
    if (isNaN(score) || score == old) continue;
    if (isNaN(old) || (options & CH) != 0) counted++;
    store<f64>(known, score);
    addEntry(score, n + 1);
  }
  if (options & INCR) nameEvent("zincr");
  applyEdit();
  if ((options & INCR) == 0) replyInteger(counted);
  else if (isNaN(score)) replyNull();
  else replyDouble(score);
}

function replyScores(isArray: bool): void {
  openElements(1, TYPE_SORTED_SET, READ);
  if (isArray) replyArray(argumentCount - 2);
  for (let n: u32 = 2; n < argumentCount; n++) {
    if (findArgument(n) != 0) replyDouble(parsedScore());
    else replyNull();
  }
}

function replyRank(isReversed: bool): void {
  if (argumentCount > 4) failArity();
  const hasScore = argumentCount == 4 && choice(3, "WITHSCORE") == 0;
  const size = openElements(1, TYPE_SORTED_SET, READ);
  const element = findArgument(2);
  if (element == 0) {
    if (hasScore) replyNullArray();
    else replyNull();
    return;
  }
  const score = parsedScore();
  const rank = rankOfFound(element);
  if (hasScore) replyArray(2);
  replyInteger(isReversed ? size - 1 - rank : rank);
  if (hasScore) replyDouble(score);
}

/** Replies with `count` members from `from` on, each with its score, and in an array if `nests`. */
export function replyEntries(from: u32, count: u32, isReversed: bool, nests: bool): void {
  chargeElements(2 * count);
  for (let n: u32 = 0; n < count; n++) {
    readRank(isReversed ? from + count - 1 - n : from + n);
    if (nests) replyArray(2);
    replyMember();
    replyDouble(parsedScore());
  }
}

/** Removes `count` members of the open sorted set, from the rank `from` on. */
export function removeRanks(from: u32, count: u32): void {
  if (count == 0) return;
  if (count == elementCount()) {
    removeElements();
    return;
  }
  if (isTreeOpen) requireBudget(count * RANGE_REMOVAL_COST);
  beginOperations();
  addRangeRemoval(from, count);
  applyEdit();
}

function popEntries(count: u32, isMax: bool, nests: bool): void {
  const from = isMax ? elementCount() - count : 0;
  replyEntries(from, count, isMax, nests);
  nameEvent(isMax ? "zpopmax" : "zpopmin");
  removeRanks(from, count);
}

function pop(isMax: bool): void {
  if (argumentCount > 3) fail(SYNTAX_ERROR);
  const hasCount = argumentCount == 3;
  const limit: i64 = hasCount ? integerAtLeast(2, 0) : 1;
  const count = atMost(limit, openElements(1, TYPE_SORTED_SET, READ));
  if (hasCount) replyPairs(count);
  else replyArray(2 * count);
  popEntries(count, isMax, hasCount && hasMode(MODE_RESP3));
}

function blockingPop(isMax: bool): void {
  checkTimeout(argumentCount - 1);
  if (openFirstForPop(1, argumentCount - 1, TYPE_SORTED_SET, 3) != 0) popEntries(1, isMax, false);
}

function multiPop(countAt: u32): void {
  parseMultiPop(countAt, "MIN MAX");
  if (countAt == 2) checkTimeout(1);
  const count = atMost(popCount, openFirstForPop(countAt + 1, popKeysEnd, TYPE_SORTED_SET, 2));
  if (count == 0) return;
  replyArray(count);
  popEntries(count, popSide == 1, true);
}

export function addSortedSetCommands(): void {
  beginGroup("sorted-set");
  command("zadd", -4, ADDS, ONE_KEY, () => add(0),
    "Adds members to a sorted set, or changes their scores.", "ZADD zset 7 m1; ZADD zset 1 m1");
  command("zincrby", 4, ADDS, ONE_KEY, () => add(INCR), "Adds to a member's score.",
    "ZINCRBY zset 5 m1; ZINCRBY zset -5 m1");
  command("zrem", -3, REMOVES, ONE_KEY, () => removeArguments(TYPE_SORTED_SET),
    "Removes members from a sorted set.", "ZREM zset m5; ZADD zset 5 m5");
  command("zcard", 2, READS, ONE_KEY, () => replyCount(TYPE_SORTED_SET),
    "Returns the number of members.", "ZCARD zset");
  command("zscore", 3, READS, ONE_KEY, () => replyScores(false), "Returns a member's score.",
    "ZSCORE zset m5");
  command("zmscore", -3, READS, ONE_KEY, () => replyScores(true), "Returns the scores of members.",
    "ZMSCORE zset m1 m5 m9");
  command("zrank", -3, READS, ONE_KEY, () => replyRank(false),
    "Returns a member's position, counted from the lowest score.", "ZRANK zset m5");
  command("zrevrank", -3, READS, ONE_KEY, () => replyRank(true),
    "Returns a member's position, counted from the highest score.", "ZREVRANK zset m5");
  command("zpopmin", -2, REMOVES, ONE_KEY, () => pop(false),
    "Removes and returns the members with the lowest scores.", "ZPOPMIN zset; ZADD zset 0 m0");
  command("zpopmax", -2, REMOVES, ONE_KEY, () => pop(true),
    "Removes and returns the members with the highest scores.", "ZPOPMAX zset; ZADD zset 9 m9");
  command("zmpop", -4, REMOVES, COUNTED_KEYS, () => multiPop(1),
    "Pops members from the first of several sorted sets that exists.",
    "ZMPOP 1 zset MIN; ZADD zset 0 m0");
  command("bzpopmin", -3, REMOVES | BLOCKS, KEYS_AND_TIMEOUT, () => blockingPop(false),
    "Pops the lowest member of one of several sorted sets, or waits for one.",
    "BZPOPMIN zset 1; ZADD zset 0 m0");
  command("bzpopmax", -3, REMOVES | BLOCKS, KEYS_AND_TIMEOUT, () => blockingPop(true),
    "Pops the highest member of one of several sorted sets, or waits for one.",
    "BZPOPMAX zset 1; ZADD zset 9 m9");
  command("bzmpop", -5, REMOVES | BLOCKS, TIMEOUT_AND_COUNTED_KEYS, () => multiPop(2),
    "Like ZMPOP, and waits for a member.", "BZMPOP 1 1 zset MIN; ZADD zset 0 m0");
  command("zrandmember", -2, READS, ONE_KEY, () => replyRandom(TYPE_SORTED_SET, "WITHSCORES"),
    "Returns random members.", "ZRANDMEMBER zset");
  command("zscan", -3, READS, ONE_KEY, () => scanElements(TYPE_SORTED_SET),
    "Returns a page of members and their scores.", "ZSCAN zset 0");
}
