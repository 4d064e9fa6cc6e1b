/** The commands on hashes. */
import { writeNumber } from "../../base/decimal";
import { EDIT_PUT, EDIT_REMOVE, TYPE_EXPIRING_HASH, TYPE_HASH } from "../../base/wire";
import { parsedScore } from "../../memory/packed";
import { integerArgument, integerAtLeast, integerIn, isWord } from "../arguments";
import { workspace } from "../context";
import { isAdded, newDictionary } from "../dictionary";
import {
  addArgument, addCode, addPut, addRemoval, addScored, addString, applyEdit, beginOperations,
  chargeElements, expiredCount, fieldValueAt, fieldValueLength, findArgument, openElements,
  openTyped, readRank, recordOfArgument, removeArguments, replyCount, replyElements,
  replyFieldValue, replyMember,
} from "../elements";
import { nameEvent } from "../events";
import { isInfinite, zero } from "../floats";
import { AGAIN, READ, WRITE, addedCount, exists, kind } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { fail, replyArray, replyBulk, replyInteger, replyMap, replyNull, replyOk } from "../reply";
import { ADDS, ONE_KEY, READS, REMOVES, beginGroup, command, failArity } from "../table";
import { W_TEXT } from "../workspace";
import { addFloats, addIntegers, floatArgument, floatIn } from "./counters";
import { replyRandom, scanElements } from "./sampling";

/** Begins the operation that gives field `n` of an expiring hash a deadline and a value. */
function addPutWithDeadline(n: u32, deadline: f64): void {
  addCode(EDIT_PUT);
  addScored(deadline, argumentAt(n), argumentLength(n));
}

/** Sets the field that is argument 2 of the open hash, and keeps its deadline. */
function setField(at: u32, bytes: u32): void {
  beginOperations();
  if (kind != TYPE_EXPIRING_HASH) addPut(2);
  else addPutWithDeadline(2, findArgument(2) != 0 ? parsedScore() : Infinity);
  addString(at, bytes);
  applyEdit();
}

/** Opens the hash, and reads the field that is argument 2. */
function findField(access: u32): bool {
  openElements(1, TYPE_HASH, access);
  return findArgument(2) != 0;
}

/** Removes those that have expired first, so that they count as new. */
function addExpiringFields(): void {
  openElements(1, TYPE_HASH, AGAIN);
  for (let n: u32 = 2; n < argumentCount && expiredCount != 0; n += 2) {
    if (findArgument(n) != 0) continue;
    addCode(EDIT_REMOVE);
    addArgument(n);
  }
  for (let n: u32 = 2; n < argumentCount; n += 2) {
    addPutWithDeadline(n, Infinity);
    addArgument(n + 1);
  }
}

/** Returns the number of new fields. */
function setFields(): u32 {
  if (argumentCount & 1) failArity();
  openTyped(1, TYPE_HASH, WRITE);
  nameEvent("hset");
  beginOperations();
  if (kind == TYPE_EXPIRING_HASH) addExpiringFields();
  else {
    for (let n: u32 = 2; n < argumentCount; n += 2) {
      addPut(n);
      addArgument(n + 1);
    }
  }
  applyEdit();
  return addedCount;
}

function hmset(): void {
  setFields();
  replyOk();
}

function hsetNx(): void {
  const isNew = !findField(WRITE);
  nameEvent("hset");
  if (isNew) setField(argumentAt(3), argumentLength(3));
  replyInteger(i64(isNew));
}

function hincrBy(): void {
  let sum = integerArgument(3);
  if (findField(READ)) {
    const message = "ERR hash value is not an integer";
    sum = addIntegers(integerIn(fieldValueAt(), fieldValueLength(), message), sum);
  }
  setField(workspace + W_TEXT, writeNumber(workspace + W_TEXT, sum));
  replyInteger(sum);
}

function hincrByFloat(): void {
  const delta = floatArgument(3);
  if (isInfinite(delta)) fail("ERR value is NaN or Infinity");
  const previous = !findField(READ) ? zero()
    : floatIn(fieldValueAt(), fieldValueLength(), "ERR hash value is not a float");
  const bytes = addFloats(previous, delta);
  replyBulk(workspace + W_TEXT, bytes);
  setField(workspace + W_TEXT, bytes);
}

/** Checks `FIELDS numfields field…` after the key. */
export function checkFieldList(): void {
  if (!isWord(2, "FIELDS")) {
    fail("ERR Mandatory argument FIELDS is missing or not at the right position");
  }
  const fields = integerAtLeast(3, 1, "ERR Number of fields must be a positive integer");
  if (fields != argumentCount - 4) {
    fail("ERR The `numfields` parameter must match the number of arguments");
  }
}

function hgetDel(): void {
  openElements(1, TYPE_HASH, READ);
  checkFieldList();
  const named = newDictionary(0, true);
  replyArray(argumentCount - 4);
  beginOperations();
  for (let n: u32 = 4; n < argumentCount; n++) {
    // A field that is named again is already gone.
    recordOfArgument(named, n);
    if (isAdded && findArgument(n) != 0) {
      replyFieldValue();
      addRemoval();
    } else {
      replyNull();
    }
  }
  nameEvent("hdel");
  if (exists) applyEdit();
}

function hget(): void {
  if (findField(READ)) replyFieldValue();
  else replyNull();
}

function hmget(): void {
  openElements(1, TYPE_HASH, READ);
  replyArray(argumentCount - 2);
  for (let n: u32 = 2; n < argumentCount; n++) {
    if (findArgument(n) != 0) replyFieldValue();
    else replyNull();
  }
}

function hstrlen(): void {
  replyInteger(findField(READ) ? fieldValueLength() : 0);
}

function hgetAll(): void {
  const size = openElements(1, TYPE_HASH, READ, true);
  replyMap(size);
  replyElements(expiredCount, size, false);
}

function list(isFields: bool): void {
  const size = openElements(1, TYPE_HASH, READ, true);
  chargeElements(2 * size);
  replyArray(size);
  for (let rank: u32 = 0; rank < size; rank++) {
    readRank(expiredCount + rank);
    if (isFields) replyMember();
    else replyFieldValue();
  }
}

export function addHashCommands(): void {
  beginGroup("hash");
  command("hset", -4, ADDS, ONE_KEY, () => replyInteger(setFields()), "Sets fields of a hash.",
    "HSET hash f1 abcdefghijklmnopqrst");
  command("hmset", -4, ADDS, ONE_KEY, hmset, "Like HSET, but replies OK.",
    "HMSET hash f1 abcdefghijklmnopqrst f2 abcdefghijklmnopqrst");
  command("hsetnx", 4, ADDS, ONE_KEY, hsetNx, "Sets a field if it does not exist.",
    "HSETNX hash f10 abcdefghijklmnopqrst; HDEL hash f10");
  command("hincrby", 4, ADDS, ONE_KEY, hincrBy, "Adds to the integer in a field.",
    "HINCRBY hash n 1");
  command("hincrbyfloat", 4, ADDS, ONE_KEY, hincrByFloat,
    "Adds to the floating-point number in a field.", "HINCRBYFLOAT hash n 1.5");
  command("hdel", -3, REMOVES, ONE_KEY, () => removeArguments(TYPE_HASH), "Deletes fields.",
    "HDEL hash f1; HSET hash f1 abcdefghijklmnopqrst");
  command("hgetdel", -5, REMOVES, ONE_KEY, hgetDel,
    "Returns the values of fields and deletes them.",
    "HGETDEL hash FIELDS 1 f1; HSET hash f1 abcdefghijklmnopqrst");
  command("hget", 3, READS, ONE_KEY, hget, "Returns the value of a field.", "HGET hash f1");
  command("hmget", -3, READS, ONE_KEY, hmget, "Returns the values of several fields.",
    "HMGET hash f1 f5 f9");
  command("hexists", 3, READS, ONE_KEY, () => replyInteger(i64(findField(READ))),
    "Tells whether a field exists.", "HEXISTS hash f5");
  command("hstrlen", 3, READS, ONE_KEY, hstrlen, "Returns the length of a field's value.",
    "HSTRLEN hash f5");
  command("hlen", 2, READS, ONE_KEY, () => replyCount(TYPE_HASH), "Returns the number of fields.",
    "HLEN hash");
  command("hgetall", 2, READS, ONE_KEY, hgetAll, "Returns all fields and values.", "HGETALL hash");
  command("hkeys", 2, READS, ONE_KEY, () => list(true), "Returns all fields.", "HKEYS hash");
  command("hvals", 2, READS, ONE_KEY, () => list(false), "Returns all values.", "HVALS hash");
  command("hrandfield", -2, READS, ONE_KEY, () => replyRandom(TYPE_HASH, "WITHVALUES"),
    "Returns random fields.", "HRANDFIELD hash");
  command("hscan", -3, READS, ONE_KEY, () => scanElements(TYPE_HASH),
    "Returns a page of fields and values.", "HSCAN hash 0");
}
