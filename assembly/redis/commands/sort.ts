/**
 * SORT and SORT_RO. The keys that the patterns of BY and GET name depend on the elements, so they
 * are undeclared, like those of a script, and have the same rules.
 */
import { copyVectors, indexOf } from "../../base/bytes";
import { TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_SORTED_SET } from "../../base/wire";
import { compareBytes, isHash, memberAt, memberLength } from "../../memory/packed";
import { SYNTAX_ERROR, atMost, choice, integerArgument } from "../arguments";
import { charge, chargeBytes, hasMode, interrupt, temporary } from "../context";
import {
  addString, beginPacked, fieldValueAt, fieldValueLength, find, openElements, putPacked, readRank,
} from "../elements";
import { nameEvent } from "../events";
import { PARSED, parseDouble, parseResult } from "../floats";
import {
  AGAIN, READ, WRONG_TYPE, exists, kind, open, openUndeclared, useStagingArea,
} from "../keyspace";
import { elementOf, sort } from "../mergeSort";
import { OUTCOME_NOT_NOW } from "../outcome";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { fail, replyArray, replyBulk, replyInteger, replyNull } from "../reply";
import { isLocal } from "../runner";
import { stringLength, stringValue, viewAsString } from "../stringValue";
import {
  ADDS, AS_GET, KEY_AND_STORE, LOOKS_UP, ONE_KEY, READS, WRITES, beginGroup, command, rowFlags,
} from "../table";
import { MODE_CLUSTER, MODE_IN_TURN } from "../workspace";

const ASC: u32 = 0;
const DESC: u32 = 1;
const ALPHA: u32 = 2;
const LIMIT: u32 = 3;
const BY: u32 = 4;
const GET: u32 = 5;

const STAR: u32 = 0x2a;
const NUMBER_SIGN: u32 = 0x23;
/** `->`, which separates a key from a field. */
const ARROW: u32 = 0x3e2d;
const NAME_BYTES_MAX: u32 = 0xffff;
const NOT_LOCAL =
  "ERR a pattern of SORT names a key in another slot; use a hash tag or an unsharded database";

/** A copy of an element, and what it is sorted by. */
@unmanaged
class Row {
  score: f64;
  at: u32;
  length: u32;
  /** With ALPHA. The offset is 0 if the pattern names nothing. */
  weightAt: u32;
  weightLength: u32;
}

let isDescending: bool = false;
let isAlphabetic: bool = false;
let isSorted: bool = false;
let offset: i64 = 0;
let limit: i64 = 0;
/** The positions of arguments, or 0. `getPatterns` is an array of them. */
let byPattern: u32 = 0;
let destination: u32 = 0;
let getPatterns: u32 = 0;
let getCount: u32 = 0;
/** The buffer for a key's name; 0 until a pattern needs it. */
let nameAt: u32 = 0;
/** The length of the last result of `lookUpPattern`. */
let foundLength: u32 = 0;

@inline
function endOf(n: u32): u32 {
  return argumentAt(n) + argumentLength(n);
}

/** The offset of the first `*` in argument `n`, or its end. */
function findStar(n: u32): u32 {
  charge(1 + (argumentLength(n) >> 6));
  return indexOf(argumentAt(n), endOf(n), STAR);
}

function parseOptions(): void {
  isDescending = isAlphabetic = false;
  isSorted = true;
  offset = 0;
  limit = -1;
  byPattern = destination = getCount = nameAt = 0;
  getPatterns = temporary(argumentCount, 4);
  for (let n: u32 = 2; n < argumentCount; n++) {
    const option = choice(n, "ASC DESC ALPHA LIMIT BY GET STORE");
    if (option == ASC || option == DESC) isDescending = option == DESC;
    else if (option == ALPHA) isAlphabetic = true;
    else if ((n += option == LIMIT ? 2 : 1) >= argumentCount) fail(SYNTAX_ERROR);
    else if (option == LIMIT) {
      offset = max<i64>(integerArgument(n - 1), 0);
      limit = integerArgument(n);
    } else if (option == BY) {
      byPattern = n;
      if (findStar(n) == endOf(n)) isSorted = false;
    } else if (option == GET) store<u32>(getPatterns + (getCount++ << 2), n);
    else if (rowFlags & WRITES) destination = n;
    else fail(SYNTAX_ERROR);
  }
}

/** Only an attempt has a host that knows which keys are local. */
function checkLocal(bytes: u32): void {
  if (!hasMode(MODE_CLUSTER)) return;
  if (!hasMode(MODE_IN_TURN)) interrupt(OUTCOME_NOT_NOW);
  if (!isLocal(nameAt, bytes)) fail(NOT_LOCAL);
}

/** Opens the key that a row gives in place of the `star` of the pattern from `at` to `end`. */
function openSubstituted(at: u32, star: u32, end: u32, row: Row): bool {
  const bytes = end - at - 1 + row.length;
  if (bytes - 1 >= NAME_BYTES_MAX) return false;
  charge(4 + (bytes >> 6));
  if (nameAt == 0) nameAt = temporary(NAME_BYTES_MAX);
  copyVectors(nameAt, at, star - at);
  copyVectors(nameAt + (star - at), row.at, row.length);
  copyVectors(nameAt + (star - at) + row.length, star + 1, end - star - 1);
  checkLocal(bytes);
  return openUndeclared(nameAt, bytes);
}

/** The string or field that pattern `n` names for a row, until a key is opened; or else 0. */
function lookUpPattern(n: u32, row: Row): u32 {
  const star = findStar(n);
  const end = endOf(n);
  foundLength = row.length;
  if (argumentLength(n) == 1 && u32(load<u8>(argumentAt(n))) == NUMBER_SIGN) return row.at;
  if (star == end) return 0;
  let arrow = star + 1;
  while (arrow + 2 < end && u32(load<u16>(arrow)) != ARROW) arrow++;
  const hasField = arrow + 2 < end;
  if (!openSubstituted(argumentAt(n), star, hasField ? arrow : end, row)) return 0;
  if (!hasField) {
    if (!viewAsString()) return 0;
    foundLength = stringLength();
    return stringValue();
  }
  if (!isHash(kind)) return 0;
  openElements(0, TYPE_HASH, AGAIN);
  if (find(arrow + 2, end - arrow - 2) == 0) return 0;
  foundLength = fieldValueLength();
  return fieldValueAt();
}

function copyOf(at: u32, bytes: u32): u32 {
  chargeBytes(bytes);
  const copy = temporary(bytes);
  copyVectors(copy, at, bytes);
  return copy;
}

/** Returns an array of the rows of `count` elements, from the rank `from` on. */
function readRows(from: u32, count: u32): u32 {
  charge(count);
  const rows = temporary(count, 4);
  for (let n: u32 = 0; n < count; n++) {
    readRank(from + n);
    const row = changetype<Row>(temporary(offsetof<Row>()));
    row.length = memberLength;
    row.at = copyOf(memberAt, memberLength);
    store<u32>(rows + (n << 2), changetype<u32>(row));
  }
  return rows;
}

function weigh(row: Row): void {
  const at = byPattern == 0 ? row.at : lookUpPattern(byPattern, row);
  const bytes = byPattern == 0 ? row.length : foundLength;
  if (isAlphabetic) {
    row.weightAt = at == 0 || at == row.at ? at : copyOf(at, bytes);
    row.weightLength = bytes;
    return;
  }
  charge(bytes >> 6);
  row.score = at == 0 ? 0 : parseDouble(at, bytes);
  if (at == 0 || parseResult == PARSED) return;
  fail("ERR One or more scores can't be converted into double");
}

function compareStrings(a: u32, aLength: u32, b: u32, bLength: u32): i32 {
  const order = compareBytes(a, b, min<u32>(aLength, bLength));
  return order != 0 ? order : i32(aLength - bLength);
}

function compareWeights(a: Row, b: Row): i32 {
  if (!isAlphabetic) return i32(a.score > b.score) - i32(a.score < b.score);
  if (a.weightAt == 0 || b.weightAt == 0) return i32(a.weightAt != 0) - i32(b.weightAt != 0);
  return compareStrings(a.weightAt, a.weightLength, b.weightAt, b.weightLength);
}

function isRowBefore(first: u32, second: u32): bool {
  const a = changetype<Row>(isDescending ? second : first);
  const b = changetype<Row>(isDescending ? first : second);
  const order = compareWeights(a, b);
  return (order != 0 ? order : compareStrings(a.at, a.length, b.at, b.length)) < 0;
}

/** Returns the count of the source, which it opens. */
function openSource(): u32 {
  if (open(1, READ) && kind != TYPE_LIST && kind != TYPE_SET && kind != TYPE_SORTED_SET) {
    fail(WRONG_TYPE);
  }
  if (byPattern != 0 || getCount != 0) useStagingArea();
  // The order of a set differs between nodes, so it is always sorted, as in a script of Redis.
  if (kind == TYPE_SET && !isSorted) {
    isSorted = isAlphabetic = true;
    byPattern = 0;
  }
  return exists ? openElements(1, kind, AGAIN, isSorted) : 0;
}

/** `at` is 0 for a value that is missing. */
function emit(at: u32, bytes: u32): void {
  if (destination != 0) addString(at, at == 0 ? 0 : bytes);
  else if (at == 0) replyNull();
  else replyBulk(at, bytes);
}

function sortElements(): void {
  parseOptions();
  const size = openSource();
  const from = atMost(offset, size);
  const count = limit < 0 ? size - from : atMost(limit, size - from);
  const total = u64(count) * max<u32>(getCount, 1);
  if (total > u64(i32.MAX_VALUE)) fail("ERR the result of SORT would be too large");
  let rows: u32 = 0;
  if (isSorted) {
    rows = readRows(0, size);
    for (let n: u32 = 0; n < size; n++) weigh(changetype<Row>(elementOf(rows, n)));
    rows = sort(rows, size, isRowBefore) + (from << 2);
  } else {
    rows = readRows(isDescending ? size - from - count : from, count);
  }
  if (destination != 0) beginPacked();
  else replyArray(u32(total));
  for (let n: u32 = 0; n < count; n++) {
    const row = changetype<Row>(elementOf(rows, isDescending && !isSorted ? count - 1 - n : n));
    if (getCount == 0) emit(row.at, row.length);
    for (let get: u32 = 0; get < getCount; get++) {
      const at = lookUpPattern(elementOf(getPatterns, get), row);
      emit(at, foundLength);
    }
  }
  if (destination == 0) return;
  replyInteger(i64(total));
  nameEvent("sortstore");
  putPacked(destination, TYPE_LIST, u32(total), 0);
}

export function addSortCommands(): void {
  beginGroup("generic");
  command("sort", -2, ADDS | LOOKS_UP | AS_GET, KEY_AND_STORE, sortElements,
    "Sorts the elements of a list, set or sorted set, and can store the result.",
    "SORT list ALPHA STORE other");
  command("sort_ro", -2, READS, ONE_KEY, sortElements, "Like SORT, without STORE.",
    "SORT_RO list ALPHA GET # LIMIT 0 5");
}
