/**
 * Union, intersection and difference of sets and sorted sets. The members of the result are in a
 * dictionary. Each input is read once or, if it is a large tree, asked for those members.
 */
import { TYPE_SET, TYPE_SORTED_SET } from "../../base/wire";
import { hashKey } from "../../memory/hash";
import { compareBytes, memberAt, memberLength, parsedScore } from "../../memory/packed";
import { isTreeOpen, packedLength } from "../../collection/collection";
import {
  SYNTAX_ERROR, atMost, choice, doubleArgument, integerArgument, integerAtLeast, isWord,
} from "../arguments";
import { charge, temporary } from "../context";
import {
  findOrAdd, findRecord, firstRecord, newDictionary, nextRecord, recordKeyAt, recordKeyLength,
  sizeOf,
} from "../dictionary";
import {
  addScored, addString, beginPacked, find, openElements, putPacked, readRank,
} from "../elements";
import { AGAIN, READ, WRONG_TYPE, kind, open, statedSize } from "../keyspace";
import { elementOf, sort } from "../mergeSort";
import { argumentCount } from "../parser";
import {
  beginPair, fail, replyArray, replyBulk, replyDouble, replyInteger, replyPairs, replySet,
} from "../reply";
import {
  ADDS, ALL_KEYS, COUNTED_KEYS, DESTINATION_AND_COUNTED_KEYS, LOOKS_UP, READS, WRITES, beginGroup,
  command, failNaming, rowFlags,
} from "../table";

const UNION: u32 = 0;
const INTER: u32 = 1;
const DIFF: u32 = 2;
/**
 * In the order of their words. COUNT is the sum of the weights of the inputs that have a member.
 */
const AGGREGATES = "SUM MIN MAX COUNT";
const MIN: u32 = 1;
const MAX: u32 = 2;
const COUNT: u32 = 3;
/** Finding a member in a tree takes as long as reading this many in order. */
const FIND_COST: u32 = 8;

@unmanaged
class Input {
  weight: f64;
  argument: u32;
  type: u32;
  size: u32;
}

/** The fields of a record of the dictionary. */
@unmanaged
class Result {
  score: f64;
  /** The number of inputs that have the member. */
  inputs: u64;
}

/** An array of the offsets of the inputs. */
let inputs: u32 = 0;
let inputCount: u32 = 0;
let aggregate: u32 = 0;
/** The records of the result, and their number. */
let results: u32 = 0;
let resultCount: u32 = 0;

@inline
function inputAt(index: u32): Input {
  return changetype<Input>(elementOf(inputs, index));
}

@inline
function resultOf(record: u32): Result {
  return changetype<Result>(record - offsetof<Result>());
}

function isSmaller(a: u32, b: u32): bool {
  return changetype<Input>(a).size < changetype<Input>(b).size;
}

function isEntryBefore(a: u32, b: u32): bool {
  if (resultOf(a).score != resultOf(b).score) return resultOf(a).score < resultOf(b).score;
  const common = min<u32>(recordKeyLength(a), recordKeyLength(b));
  const order = compareBytes(recordKeyAt(a), recordKeyAt(b), common);
  return order != 0 ? order < 0 : recordKeyLength(a) < recordKeyLength(b);
}

/** With `hasScores`, an input may also be a sorted set. A member of a set has the score 1. */
function findInputs(from: u32, count: u32, hasScores: bool): void {
  inputs = temporary(count, 4);
  inputCount = count;
  aggregate = 0;
  for (let index: u32 = 0; index < count; index++) {
    const input = changetype<Input>(temporary(offsetof<Input>()));
    const isFound = open(from + index, READ);
    input.type = hasScores && kind != TYPE_SET ? TYPE_SORTED_SET : TYPE_SET;
    if (isFound && kind != input.type) fail(WRONG_TYPE);
    input.argument = from + index;
    input.size = statedSize();
    input.weight = 1;
    store<u32>(inputs + (index << 2), changetype<u32>(input));
  }
}

/** As in Redis, a result that is not a number counts as 0. */
@inline
function orZero(score: f64): f64 {
  return isNaN(score) ? 0 : score;
}

/** Adds the element that was read last to the result for its member. */
function include(result: Result, input: Input, mayAdd: bool): void {
  const hasScore = input.type == TYPE_SORTED_SET && aggregate != COUNT;
  let score = hasScore ? input.weight * parsedScore() : input.weight;
  if (mayAdd) score = orZero(score);
  const total = result.score;
  if (result.inputs++ == 0) result.score = score;
  else if (aggregate == MIN) result.score = score < total ? score : total;
  else if (aggregate == MAX) result.score = score > total ? score : total;
  else result.score = orZero(total + score);
}

function readInput(members: u32, input: Input, mayAdd: bool): void {
  const isProbed = !mayAdd && input.size / FIND_COST > sizeOf(members);
  const size = openElements(input.argument, input.type, AGAIN, !isProbed);
  if (isProbed && isTreeOpen) {
    for (let record = firstRecord(members); record != 0; record = nextRecord(record)) {
      if (find(recordKeyAt(record), recordKeyLength(record)) == 0) continue;
      include(resultOf(record), input, false);
    }
    return;
  }
  charge(size + (packedLength() >> 8));
  for (let rank: u32 = 0; rank < size; rank++) {
    readRank(rank);
    const hash = hashKey(memberAt, memberLength);
    const record = mayAdd ? findOrAdd(members, hash, memberAt, memberLength)
      : findRecord(members, hash, memberAt, memberLength);
    if (record != 0) include(resultOf(record), input, mayAdd);
  }
}

function combine(operation: u32): void {
  // Redis also starts with the smallest input, and the order decides how a sum is rounded.
  if (operation != DIFF) inputs = sort(inputs, inputCount, isSmaller);
  const members = newDictionary(offsetof<Result>(), true);
  for (let index: u32 = 0; index < inputCount; index++) {
    const mayAdd = index == 0 || operation == UNION;
    if (mayAdd || sizeOf(members) != 0) readInput(members, inputAt(index), mayAdd);
  }
  results = temporary(sizeOf(members), 4);
  resultCount = 0;
  const wanted = operation == INTER ? inputCount : 1;
  for (let record = firstRecord(members); record != 0; record = nextRecord(record)) {
    if (operation != UNION && resultOf(record).inputs != wanted) continue;
    store<u32>(results + (resultCount++ << 2), record);
  }
}

function storeResults(type: u32): void {
  beginPacked();
  for (let index: u32 = 0; index < resultCount; index++) {
    const record = elementOf(results, index);
    if (type == TYPE_SET) addString(recordKeyAt(record), recordKeyLength(record));
    else addScored(resultOf(record).score, recordKeyAt(record), recordKeyLength(record));
  }
  putPacked(1, type, resultCount, 0);
  replyInteger(resultCount);
}

function replyResults(hasScores: bool): void {
  for (let index: u32 = 0; index < resultCount; index++) {
    const record = elementOf(results, index);
    if (hasScores) beginPair();
    replyBulk(recordKeyAt(record), recordKeyLength(record));
    if (hasScores) replyDouble(resultOf(record).score);
  }
}

function combineSets(operation: u32): void {
  const from: u32 = rowFlags & WRITES ? 2 : 1;
  findInputs(from, argumentCount - from, false);
  combine(operation);
  if (rowFlags & WRITES) {
    storeResults(TYPE_SET);
    return;
  }
  replySet(resultCount);
  replyResults(false);
}

/** Parses any number of `LIMIT n`, where 0 means none. */
function parseLimit(from: u32): i64 {
  let limit: i64 = 0;
  for (let n = from; n < argumentCount; n += 2) {
    if (!isWord(n, "LIMIT") || n + 1 == argumentCount) fail(SYNTAX_ERROR);
    limit = integerAtLeast(n + 1, 0, "ERR LIMIT can't be negative");
  }
  return limit == 0 ? i64.MAX_VALUE : limit;
}

function sintercard(): void {
  const count = integerAtLeast(1, 1, "ERR numkeys should be greater than 0");
  if (count > i64(argumentCount - 2)) {
    fail("ERR Number of keys can't be greater than number of args");
  }
  const limit = parseLimit(2 + u32(count));
  findInputs(2, u32(count), false);
  combine(INTER);
  replyInteger(atMost(limit, resultCount));
}

/** Finds the inputs after `numkeys`, and returns the argument that follows them. */
function findScoredInputs(countAt: u32): u32 {
  const count = integerArgument(countAt);
  if (count < 1) failNaming("ERR at least 1 input key is needed for");
  if (count >= i64(argumentCount - countAt)) fail(SYNTAX_ERROR);
  findInputs(countAt + 1, u32(count), true);
  return countAt + 1 + u32(count);
}

function combineSortedSets(operation: u32): void {
  const stores = (rowFlags & WRITES) != 0;
  let hasScores = false;
  for (let n = findScoredInputs(stores ? 2 : 1); n < argumentCount; n++) {
    if (operation != DIFF && isWord(n, "WEIGHTS") && n + inputCount < argumentCount) {
      for (let index: u32 = 0; index < inputCount; index++) {
        inputAt(index).weight = doubleArgument(++n, "ERR weight value is not a float");
      }
    } else if (operation != DIFF && isWord(n, "AGGREGATE")) aggregate = choice(++n, AGGREGATES);
    else if (!stores && isWord(n, "WITHSCORES")) hasScores = true;
    else fail(SYNTAX_ERROR);
  }
  combine(operation);
  results = sort(results, resultCount, isEntryBefore);
  if (stores) {
    storeResults(TYPE_SORTED_SET);
    return;
  }
  if (hasScores) replyPairs(resultCount);
  else replyArray(resultCount);
  replyResults(hasScores);
}

function zintercard(): void {
  const limit = parseLimit(findScoredInputs(1));
  combine(INTER);
  replyInteger(atMost(limit, resultCount));
}

export function addAlgebraCommands(): void {
  beginGroup("set");
  command("sunion", -2, READS, ALL_KEYS, () => combineSets(UNION), "Returns the union of sets.",
    "SUNION set set2");
  command("sunionstore", -3, ADDS | LOOKS_UP, ALL_KEYS, () => combineSets(UNION),
    "Stores the union of sets.", "SUNIONSTORE other set set2");
  command("sinter", -2, READS, ALL_KEYS, () => combineSets(INTER),
    "Returns the intersection of sets.", "SINTER set set2");
  command("sinterstore", -3, ADDS | LOOKS_UP, ALL_KEYS, () => combineSets(INTER),
    "Stores the intersection of sets.", "SINTERSTORE other set set2");
  command("sdiff", -2, READS, ALL_KEYS, () => combineSets(DIFF), "Returns the difference of sets.",
    "SDIFF set set2");
  command("sdiffstore", -3, ADDS | LOOKS_UP, ALL_KEYS, () => combineSets(DIFF),
    "Stores the difference of sets.", "SDIFFSTORE other set set2");
  command("sintercard", -3, READS, COUNTED_KEYS, sintercard,
    "Counts the members of the intersection of sets.", "SINTERCARD 2 set set2");
  beginGroup("sorted-set");
  command("zunion", -3, READS, COUNTED_KEYS, () => combineSortedSets(UNION),
    "Returns the union of sorted sets.", "ZUNION 2 zset zset2");
  command("zunionstore", -4, ADDS | LOOKS_UP, DESTINATION_AND_COUNTED_KEYS,
    () => combineSortedSets(UNION), "Stores the union of sorted sets.",
    "ZUNIONSTORE other 2 zset zset2");
  command("zinter", -3, READS, COUNTED_KEYS, () => combineSortedSets(INTER),
    "Returns the intersection of sorted sets.", "ZINTER 2 zset zset2");
  command("zinterstore", -4, ADDS | LOOKS_UP, DESTINATION_AND_COUNTED_KEYS,
    () => combineSortedSets(INTER), "Stores the intersection of sorted sets.",
    "ZINTERSTORE other 2 zset zset2");
  command("zdiff", -3, READS, COUNTED_KEYS, () => combineSortedSets(DIFF),
    "Returns the difference of sorted sets.", "ZDIFF 2 zset zset2");
  command("zdiffstore", -4, ADDS | LOOKS_UP, DESTINATION_AND_COUNTED_KEYS,
    () => combineSortedSets(DIFF), "Stores the difference of sorted sets.",
    "ZDIFFSTORE other 2 zset zset2");
  command("zintercard", -3, READS, COUNTED_KEYS, zintercard,
    "Counts the members of the intersection of sorted sets.", "ZINTERCARD 2 zset zset2");
}
