/** The commands on lists. A list is packed from left to right. */
import {
  EDIT_DROP_LEFT, EDIT_DROP_RIGHT, EDIT_INSERT, EDIT_PUSH_LEFT, EDIT_PUSH_RIGHT, EDIT_SET,
  TYPE_LIST,
} from "../../base/wire";
import { memberAt, memberLength } from "../../memory/packed";
import { EVENTS_LIST } from "../../table/events";
import { elementCount, isTreeOpen } from "../../collection/collection";
import { passCost } from "../../collection/packedCollection";
import {
  SYNTAX_ERROR, areSameArguments, atMost, choice, equalsArgument, integerArgument, integerAtLeast,
  negatableInteger, parseMultiPop, popCount, popKeysEnd, popSide, rangeFrom, rangeTo, setIndexRange,
} from "../arguments";
import { blockIfAllowed, checkTimeout, openFirstForPop, openForPop } from "../blocking";
import { charge, requireTurn, temporary } from "../context";
import {
  addArgument, addCode, addElement, addNumber, addRangeRemoval, applyEdit, beginOperations,
  beginPacked, beginReading, chargeElements, hashAsElement, hashAtRank, openElements, openTyped,
  putPacked, readRank, replyCount, replyElements, replyMember,
} from "../elements";
import { nameEvent, notify } from "../events";
import {
  AGAIN, READ, WRITE, editedCount, exists, expiryMs, removeElements, selectKey,
} from "../keyspace";
import { argumentCount, argumentLength } from "../parser";
import { storeRemainder } from "../remainder";
import {
  beginError, fail, replyArray, replyInteger, replyNull, replyNullArray, replyOk, throwError,
} from "../reply";
import {
  ADDS, BLOCKS, COUNTED_KEYS, KEYS_AND_TIMEOUT, ONE_KEY, READS, REMOVES, TIMEOUT_AND_COUNTED_KEYS,
  TWO_KEYS, beginGroup, command, failArity, rowFlags,
} from "../table";
import { NO_SUCH_KEY } from "./keys";

const ENDS = "LEFT RIGHT";
const LEFT: u32 = 0;
const RIGHT: u32 = 1;

/** The argument that a search looks for, its hash if the list is a tree, and the direction. */
let sought: u32 = 0;
let soughtHash: u64 = 0;
let isFromRight: bool = false;

function addPush(end: u32): void {
  addCode(end == LEFT ? EDIT_PUSH_LEFT : EDIT_PUSH_RIGHT);
}

function addDrop(end: u32, count: u32): void {
  if (count == 0) return;
  addCode(end == LEFT ? EDIT_DROP_LEFT : EDIT_DROP_RIGHT);
  addNumber(count);
}

function pushEvent(end: u32): string {
  return end == LEFT ? "lpush" : "rpush";
}

function popEvent(end: u32): string {
  return end == LEFT ? "lpop" : "rpop";
}

function drop(end: u32, count: u32): void {
  nameEvent(popEvent(end));
  beginOperations();
  addDrop(end, count);
  applyEdit();
}

function push(end: u32, creates: bool): void {
  if (!openTyped(1, TYPE_LIST, WRITE) && !creates) {
    replyInteger(0);
    return;
  }
  beginOperations();
  for (let n: u32 = 2; n < argumentCount; n++) {
    addPush(end);
    addArgument(n);
  }
  nameEvent(pushEvent(end));
  applyEdit();
  replyInteger(editedCount);
}

/**
 * Replies with `count` elements of the open list in the order of their removal, and removes them.
 */
function popElements(end: u32, count: u32): void {
  replyElements(end == LEFT ? 0 : elementCount() - count, count, end == RIGHT);
  drop(end, count);
}

function pop(end: u32): void {
  if (argumentCount > 3) failArity();
  const hasCount = argumentCount == 3;
  const limit: i64 = hasCount ? integerAtLeast(2, 0) : 1;
  const size = openElements(1, TYPE_LIST, READ);
  if (size == 0) {
    if (hasCount) replyNullArray();
    else replyNull();
    return;
  }
  if (hasCount) replyArray(atMost(limit, size));
  popElements(end, atMost(limit, size));
}

function blockingPop(end: u32): void {
  checkTimeout(argumentCount - 1);
  if (openFirstForPop(1, argumentCount - 1, TYPE_LIST, 2) != 0) popElements(end, 1);
}

function multiPop(countAt: u32): void {
  parseMultiPop(countAt, ENDS);
  if (countAt == 2) checkTimeout(1);
  const count = atMost(popCount, openFirstForPop(countAt + 1, popKeysEnd, TYPE_LIST, 2));
  if (count == 0) return;
  replyArray(count);
  popElements(popSide, count);
}

function move(from: u32, to: u32): void {
  if (rowFlags & BLOCKS) checkTimeout(argumentCount - 1);
  if (openForPop(1, TYPE_LIST) == 0) {
    replyNull();
    blockIfAllowed();
    return;
  }
  const element = readRank(from == LEFT ? 0 : elementCount() - 1);
  const isRotation = areSameArguments(1, 2);
  replyMember();
  beginOperations();
  addPush(to);
  addElement(element);
  // Pushing first keeps a list of one element from being removed, and from losing its expiry.
  if (isRotation && from != to) addDrop(from, 1);
  selectKey(1, WRITE);
  nameEvent(pushEvent(to));
  if (isRotation && from == to) {
    notify(1, EVENTS_LIST, pushEvent(to));
  } else {
    // The target is first, because it can be refused as too large.
    openTyped(2, TYPE_LIST, WRITE);
    applyEdit();
  }
  if (isRotation) {
    notify(1, EVENTS_LIST, popEvent(from));
    return;
  }
  openTyped(1, TYPE_LIST, AGAIN);
  drop(from, 1);
}

/** The rank for an index, which counts from the right if negative; -1 if there is none. */
function parseRank(n: u32): i32 {
  const index = integerArgument(n);
  const rank = index < 0 ? index + elementCount() : index;
  return u64(rank) < elementCount() ? i32(rank) : -1;
}

function lindex(): void {
  const rank = openElements(1, TYPE_LIST, READ) == 0 ? -1 : parseRank(2);
  if (rank < 0) replyNull();
  else replyElements(rank, 1, false);
}

function lset(): void {
  if (openElements(1, TYPE_LIST, WRITE) == 0) fail(NO_SUCH_KEY);
  const rank = parseRank(2);
  if (rank < 0) fail("ERR index out of range");
  beginOperations();
  addCode(EDIT_SET);
  addNumber(rank);
  addArgument(3);
  applyEdit();
  replyOk();
}

/** Prepares to look for argument `n` in the open list. Overwrites the operations. */
function beginSearch(n: u32, startsAtRight: bool): void {
  sought = n;
  isFromRight = startsAtRight;
  if (isTreeOpen) soughtHash = hashAsElement(n);
  else charge(4 * passCost());
}

/** The rank of the element that the search reaches after `step` others. */
@inline
function rankAtStep(step: u32): u32 {
  return isFromRight ? elementCount() - 1 - step : step;
}

/** The first step from `step` on at which the search finds its element, or else `end`. */
function nextMatch(step: u32, end: u32): u32 {
  for (; step < end; step++) {
    const rank = rankAtStep(step);
    if (isTreeOpen) {
      if (hashAtRank(rank) != soughtHash) continue;
      charge(u32((step & 3) == 0) + (argumentLength(sought) >> 9));
    }
    if (isMatch(rank, sought)) break;
  }
  return step;
}

function linsert(): void {
  const isAfter = choice(2, "BEFORE AFTER") == 1;
  const size = openElements(1, TYPE_LIST, READ);
  beginSearch(3, false);
  const pivot = nextMatch(0, size);
  if (pivot == size) {
    replyInteger(-i64(size != 0));
    return;
  }
  beginOperations();
  addCode(EDIT_INSERT);
  addNumber(pivot + u32(isAfter));
  addArgument(4);
  applyEdit();
  replyInteger(editedCount);
}

function openRange(access: u32): u32 {
  const start = integerArgument(2);
  const stop = integerArgument(3);
  setIndexRange(start, stop, openElements(1, TYPE_LIST, access));
  return rangeTo - rangeFrom;
}

function lrange(): void {
  const count = openRange(READ);
  replyArray(count);
  replyElements(rangeFrom, count, false);
}

function ltrim(): void {
  const kept = openRange(WRITE);
  if (!exists) {
    replyOk();
    return;
  }
  if (kept == 0) removeElements();
  // Redis reports an LTRIM even if it removes nothing.
  else if (kept == elementCount()) notify(1, EVENTS_LIST, "ltrim");
  else if (!storeRemainder(kept, rangeFrom)) dropOutsideRange();
  replyOk();
}

function dropOutsideRange(): void {
  requireTurn(elementCount() - rangeTo + rangeFrom);
  beginOperations();
  addDrop(RIGHT, elementCount() - rangeTo);
  addDrop(LEFT, rangeFrom);
  applyEdit();
}

function isMatch(rank: u32, n: u32): bool {
  readRank(rank);
  return equalsArgument(n, memberAt, memberLength);
}

function lrem(): void {
  const count = negatableInteger(2);
  const size = openElements(1, TYPE_LIST, READ);
  let removed: u32 = 0;
  if (exists) {
    removed = isTreeOpen ? removeMatches(count, size) : rewriteWithoutMatches(count, size);
  }
  replyInteger(removed);
}

/** Removes each run of matches as a range, and returns the number of matches. */
function removeMatches(count: i64, size: u32): u32 {
  const wanted = count == 0 ? size : atMost(abs(count), size);
  let removed: u32 = 0;
  beginSearch(3, count < 0);
  beginOperations();
  for (let step: u32 = 0; removed < wanted && (step = nextMatch(step, size)) < size;) {
    const first = step++;
    const limit = min<u32>(size, first + wanted - removed);
    while (step < limit && nextMatch(step, step + 1) == step) step++;
    addRangeRemoval(isFromRight ? size - step : first - removed, step - first);
    removed += step - first;
  }
  applyEdit();
  return removed;
}

/** The same for a packed list, where each removal would be a pass of its own. */
function rewriteWithoutMatches(count: i64, size: u32): u32 {
  chargeElements(2 * size);
  // From the right, the matches before the last `count` stay.
  let kept: i64 = min<i64>(count, 0);
  for (let rank: u32 = 0; rank < size && count < 0; rank++) kept += i64(isMatch(rank, 3));
  beginReading(TYPE_LIST);
  beginPacked();
  let removed: u32 = 0;
  for (let rank: u32 = 0; rank < size; rank++) {
    const element = readRank(rank);
    const isCandidate = (count <= 0 || i64(removed) < count)
      && equalsArgument(3, memberAt, memberLength);
    if (isCandidate && kept-- <= 0) removed++;
    else addElement(element);
  }
  if (removed != 0 && removed == size) removeElements();
  else if (removed != 0) putPacked(1, TYPE_LIST, size - removed, expiryMs);
  return removed;
}

/** A COUNT or a MAXLEN of 0 means no limit. */
function lpos(): void {
  let rank: i64 = 1;
  let count: i64 = -1;
  let maxLength: i64 = 0;
  for (let n: u32 = 3; n < argumentCount; n += 2) {
    if (n + 1 == argumentCount) fail(SYNTAX_ERROR);
    const option = choice(n, "RANK COUNT MAXLEN");
    if (option == 0) rank = negatableInteger(n + 1);
    else if (option == 1) count = integerAtLeast(n + 1, 0, "ERR COUNT can't be negative");
    else maxLength = integerAtLeast(n + 1, 0, "ERR MAXLEN can't be negative");
    if (rank != 0) continue;
    beginError("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ");
    throwError("... or use negative to start from the end of the list");
  }
  const size = openElements(1, TYPE_LIST, READ);
  const compared = maxLength == 0 ? size : atMost(maxLength, size);
  const wanted = count == 0 ? compared : atMost(abs(count), compared);
  const positions = temporary(wanted, 4);
  let found: u32 = 0;
  beginSearch(2, rank < 0);
  for (let step: u32 = 0, skipped = abs(rank) - 1; found < wanted; step++) {
    if ((step = nextMatch(step, compared)) == compared) break;
    if (skipped-- <= 0) store<u32>(positions + (found++ << 2), rankAtStep(step));
  }
  if (count >= 0) replyArray(found);
  else if (found == 0) replyNull();
  for (let n: u32 = 0; n < found; n++) replyInteger(load<u32>(positions + (n << 2)));
}

export function addListCommands(): void {
  beginGroup("list");
  command("lpush", -3, ADDS, ONE_KEY, () => push(LEFT, true), "Prepends elements to a list.",
    "LPUSH list value; RPOP list");
  command("rpush", -3, ADDS, ONE_KEY, () => push(RIGHT, true), "Appends elements to a list.",
    "RPUSH list value; LPOP list");
  command("lpushx", -3, ADDS, ONE_KEY, () => push(LEFT, false),
    "Prepends elements to an existing list.", "LPUSHX list value; RPOP list");
  command("rpushx", -3, ADDS, ONE_KEY, () => push(RIGHT, false),
    "Appends elements to an existing list.", "RPUSHX list value; LPOP list");
  command("lpop", -2, REMOVES, ONE_KEY, () => pop(LEFT),
    "Removes and returns the first elements of a list.", "LPOP list; RPUSH list e0");
  command("rpop", -2, REMOVES, ONE_KEY, () => pop(RIGHT),
    "Removes and returns the last elements of a list.", "RPOP list; LPUSH list e9");
  command("lmpop", -4, REMOVES, COUNTED_KEYS, () => multiPop(1),
    "Pops elements from the first list that exists.", "LMPOP 1 list LEFT; RPUSH list e0");
  command("lmove", 5, ADDS, TWO_KEYS, () => move(choice(3, ENDS), choice(4, ENDS)),
    "Pops an element from one list and pushes it onto another.",
    "LMOVE list other LEFT RIGHT; LMOVE other list LEFT RIGHT");
  command("rpoplpush", 3, ADDS, TWO_KEYS, () => move(RIGHT, LEFT),
    "The same as LMOVE with RIGHT LEFT.", "RPOPLPUSH list other; RPOPLPUSH other list");
  command("blpop", -3, REMOVES | BLOCKS, KEYS_AND_TIMEOUT, () => blockingPop(LEFT),
    "Pops the first element of one of several lists, or waits for one.",
    "BLPOP list 1; RPUSH list e0");
  command("brpop", -3, REMOVES | BLOCKS, KEYS_AND_TIMEOUT, () => blockingPop(RIGHT),
    "Pops the last element of one of several lists, or waits for one.",
    "BRPOP list 1; LPUSH list e9");
  command("blmpop", -5, REMOVES | BLOCKS, TIMEOUT_AND_COUNTED_KEYS, () => multiPop(2),
    "Like LMPOP, and waits for an element.", "BLMPOP 1 1 list LEFT; RPUSH list e0");
  command("blmove", 6, ADDS | BLOCKS, TWO_KEYS, () => move(choice(3, ENDS), choice(4, ENDS)),
    "Like LMOVE, and waits for an element.",
    "BLMOVE list other LEFT RIGHT 1; BLMOVE other list LEFT RIGHT 1");
  command("brpoplpush", 4, ADDS | BLOCKS, TWO_KEYS, () => move(RIGHT, LEFT),
    "The same as BLMOVE with RIGHT LEFT.", "BRPOPLPUSH list other 1; BRPOPLPUSH other list 1");
  command("llen", 2, READS, ONE_KEY, () => replyCount(TYPE_LIST), "Returns the length of a list.",
    "LLEN list");
  command("lindex", 3, READS, ONE_KEY, lindex, "Returns the element at an index.", "LINDEX list 5");
  command("lset", 4, ADDS, ONE_KEY, lset, "Replaces the element at an index.", "LSET list 5 e5");
  command("linsert", 5, ADDS, ONE_KEY, linsert, "Inserts an element before or after another.",
    "LINSERT list BEFORE e5 new; LREM list 1 new");
  command("lrange", 4, READS, ONE_KEY, lrange, "Returns a range of elements.", "LRANGE list 0 -1");
  command("ltrim", 4, REMOVES, ONE_KEY, ltrim, "Removes the elements outside a range.",
    "LTRIM list 0 9; LPUSH list e0");
  command("lrem", 4, REMOVES, ONE_KEY, lrem, "Removes elements that equal a value.",
    "LREM list 1 e5; RPUSH list e5");
  command("lpos", -3, READS, ONE_KEY, lpos, "Returns the indexes of elements that equal a value.",
    "LPOS list e5");
}
