/** The commands on the deadlines of hash fields, and the one that removes expired fields. */
import { TYPE_EXPIRING_HASH, TYPE_HASH } from "../../base/wire";
import { deadlineOfScore } from "../../memory/deadlines";
import { removableIn } from "../../memory/expiryHorizon";
import { scoreKey } from "../../memory/packed";
import { nowMs } from "../../memory/version";
import { EVENTS_GENERIC, EVENTS_HASH } from "../../table/events";
import { elementCount } from "../../collection/collection";
import { integerArgument, integerAtLeast, isWord, optionBit } from "../arguments";
import { database } from "../context";
import {
  addRangeRemoval, applyEdit, beginOperations, countBelowScore, findArgument, openElements,
  openTyped, replyFieldValue,
} from "../elements";
import { nameEvent, notify, silenceWrites } from "../events";
import { fieldOfArgument, foundDeadline, openFields, storeFields } from "../fieldChanges";
import {
  AGAIN, AS_STORED, READ, WRITE, editedCount, exists, kind, open, removeElements, writeAsTouch,
} from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import {
  appendQuoted, appendText, beginError, fail, replyArray, replyInteger, replyNull, throwError,
} from "../reply";
import {
  ADDS, AS_GET, IS_INTERNAL, ONE_KEY, READS, REMOVES, beginGroup, command, failArity, failNaming,
} from "../table";
import {
  EX, EXAT, GT, INVALID_TIME, LT, NX, PX, PXAT, QUOTED_BYTES, TIME_OPTIONS, XX, toUnixMs,
} from "./expiry";
import { checkFieldList } from "./hashes";

const DEADLINE_MAX: i64 = (1 << 46) - 1;
/** One removal takes about a millisecond, and its nodes fit in a lane's staging area. */
const REMOVED_FIELDS_MAX: u32 = 512;

/** The replies for a field. */
const ABSENT: i64 = -2;
const PERSISTENT: i64 = -1;
const REFUSED: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

/** The options after TIME_OPTIONS. The first is PERSIST in HGETEX, and KEEPTTL in HSETEX. */
const NO_TIME: u32 = 16;
const FNX: u32 = 32;
const FXX: u32 = 64;

const MISSING_FIELDS = "ERR missing FIELDS argument";
const REPEATED_FIELDS = "ERR FIELDS keyword specified multiple times";

/** The arguments with the fields, and their values if any. `fieldsFrom` is 0 before FIELDS. */
let fieldsFrom: u32 = 0;
let fieldsEnd: u32 = 0;
/** The result of `parseAccessOptions`. */
let optionDeadline: f64 = 0;

function parseDeadline(n: u32, unit: u32): f64 {
  const time = integerArgument(n);
  if (time < 0) fail("ERR invalid expire time, must be >= 0");
  const deadline = toUnixMs(time, unit);
  if (deadline > DEADLINE_MAX) failNaming(INVALID_TIME);
  return f64(deadline);
}

function failUnknown(n: u32): void {
  beginError("ERR unknown argument: ");
  appendQuoted(argumentAt(n), argumentLength(n), QUOTED_BYTES);
  throwError("");
}

/** Takes `numfields` at argument `n`, and `step` arguments for each. Returns the last of those. */
function parseFields(n: u32, step: u32, message: string): u32 {
  const count = integerAtLeast(n, 1, message);
  if (count > i64(i32.MAX_VALUE)) fail(message);
  if (count * step > i64(argumentCount - n - 1)) fail("ERR wrong number of arguments");
  fieldsFrom = n + 1;
  fieldsEnd = fieldsFrom + u32(count) * step;
  return fieldsEnd - 1;
}

/** The arguments of HEXPIRE after its time. Returns the condition, or 0. */
function parseCondition(): u32 {
  let conditions: u32 = 0;
  fieldsFrom = 0;
  for (let n: u32 = 3; n < argumentCount; n++) {
    const condition = optionBit(n, "NX XX GT LT");
    conditions |= condition;
    if (condition != 0) continue;
    if (!isWord(n, "FIELDS")) failUnknown(n);
    if (fieldsFrom != 0) fail(REPEATED_FIELDS);
    if (n + 2 >= argumentCount) {
      fail("ERR FIELDS requires at least numfields and one field argument");
    }
    n = parseFields(n + 1, 1, "ERR Parameter `numFields` should be greater than 0");
  }
  if (fieldsFrom == 0) fail(MISSING_FIELDS);
  if (popcnt(conditions) > 1) fail("ERR Multiple condition flags specified");
  return conditions;
}

/** The arguments of HGETEX or HSETEX after the key. Returns the bits of the options. */
function parseAccessOptions(isSet: bool): u32 {
  const words = isSet ? "EX PX EXAT PXAT KEEPTTL FNX FXX" : "EX PX EXAT PXAT PERSIST";
  let options: u32 = 0;
  fieldsFrom = 0;
  optionDeadline = Infinity;
  for (let n: u32 = 2; n < argumentCount; n++) {
    const option = optionBit(n, words);
    if (option == 0) {
      if (!isWord(n, "FIELDS")) failUnknown(n);
      if (fieldsFrom != 0) fail(REPEATED_FIELDS);
      if (n + 1 == argumentCount) failArity();
      n = parseFields(n + 1, isSet ? 2 : 1, "ERR invalid number of fields");
    } else if (option >= FNX) {
      if (options >= FNX) fail("ERR Only one of FXX or FNX arguments can be specified");
    } else if (options & (TIME_OPTIONS | NO_TIME)) {
      beginError("ERR Only one of EX, PX, EXAT, PXAT or ");
      appendText(isSet ? "KEEPTTL" : "PERSIST");
      throwError(" arguments can be specified");
    } else if (option != NO_TIME) {
      if (++n == argumentCount) fail("ERR missing expire time");
      optionDeadline = parseDeadline(n, option);
    }
    options |= option;
  }
  if (fieldsFrom == 0) fail(MISSING_FIELDS);
  return options;
}

/** The event for giving fields this deadline. */
function eventOf(deadline: f64): string {
  return deadline == Infinity ? "hpersist" : deadline > f64(nowMs) ? "hexpire" : "hdel";
}

/** Stores fields that have all got this deadline. */
function storeDeadlines(deadline: f64): void {
  nameEvent(eventOf(deadline));
  if (exists) storeFields();
}

function setDeadlines(unit: u32): void {
  openTyped(1, TYPE_HASH, WRITE);
  const deadline = parseDeadline(2, unit);
  const condition = parseCondition();
  openFields(condition & (GT | LT) ? READ : AGAIN);
  replyArray(fieldsEnd - fieldsFrom);
  for (let n = fieldsFrom; n < fieldsEnd; n++) {
    const field = fieldOfArgument(n);
    const old = field.deadline;
    const refusing = (old == Infinity ? XX : NX) | (deadline <= old ? GT : 0)
      | (deadline >= old ? LT : 0);
    if (!field.isPresent || (condition & refusing) != 0) {
      replyInteger(field.isPresent ? REFUSED : ABSENT);
      continue;
    }
    field.setDeadline(deadline);
    replyInteger(field.isPresent ? CHANGED : DELETED);
  }
  storeDeadlines(deadline);
}

/** Unlike TTL, it rounds seconds up. */
function getDeadlines(unit: u32): void {
  openElements(1, TYPE_HASH, READ);
  checkFieldList();
  replyArray(argumentCount - 4);
  for (let n: u32 = 4; n < argumentCount; n++) {
    if (findArgument(n) == 0) replyInteger(ABSENT);
    else if (foundDeadline() == Infinity) replyInteger(PERSISTENT);
    else {
      const ms = deadlineOfScore(foundDeadline()) - (unit & (EX | PX) ? nowMs : 0);
      replyInteger(i64(unit & (EX | EXAT) ? (ms + 999) / 1000 : ms));
    }
  }
}

function hpersist(): void {
  openFields(WRITE);
  checkFieldList();
  replyArray(argumentCount - 4);
  for (let n: u32 = 4; n < argumentCount; n++) {
    const field = fieldOfArgument(n);
    replyInteger(!field.isPresent ? ABSENT : field.deadline == Infinity ? PERSISTENT : CHANGED);
    if (field.deadline != Infinity) field.setDeadline(Infinity);
  }
  storeDeadlines(Infinity);
}

function hgetEx(): void {
  openFields(READ);
  const hasOption = parseAccessOptions(false) != 0;
  replyArray(fieldsEnd - fieldsFrom);
  for (let n = fieldsFrom; n < fieldsEnd; n++) {
    const field = fieldOfArgument(n);
    if (!field.isPresent || findArgument(n) == 0) {
      replyNull();
      continue;
    }
    replyFieldValue();
    if (hasOption && min<f64>(field.deadline, optionDeadline) != Infinity) {
      field.setDeadline(optionDeadline);
    }
  }
  storeDeadlines(optionDeadline);
}

function hsetEx(): void {
  const options = parseAccessOptions(true);
  openFields(WRITE);
  for (let n = fieldsFrom; n < fieldsEnd && options >= FNX; n += 2) {
    if ((options & (fieldOfArgument(n).isPresent ? FNX : FXX)) == 0) continue;
    replyInteger(0);
    return;
  }
  for (let n = fieldsFrom; n < fieldsEnd; n += 2) {
    const field = fieldOfArgument(n);
    field.valueAt = argumentAt(n + 1);
    field.valueLength = argumentLength(n + 1);
    field.setDeadline(options & NO_TIME ? field.deadline : optionDeadline);
  }
  replyInteger(1);
  silenceWrites();
  const hasWritten = storeFields();
  notify(1, EVENTS_HASH, "hset");
  if (options & TIME_OPTIONS) notify(1, EVENTS_HASH, eventOf(optionDeadline));
  if (optionDeadline > f64(nowMs)) return;
  if (hasWritten ? editedCount == 0 : !exists) notify(1, EVENTS_GENERIC, "del");
}

/** The expired fields that the expiry horizon has passed too. */
let removableCount: u32 = 0;

function removeSomeExpired(): void {
  beginOperations();
  addRangeRemoval(0, min<u32>(removableCount, REMOVED_FIELDS_MAX));
  applyEdit();
}

/** Replies with 1 if removable fields remain. The edit has ranks, so replicas need no clock. */
function removeExpired(): void {
  removableCount = 0;
  let isAll = false;
  if (open(1, WRITE | AS_STORED) && kind == TYPE_EXPIRING_HASH) {
    openElements(1, TYPE_HASH, AS_STORED);
    removableCount = countBelowScore(scoreKey(f64(removableIn(database(), nowMs) + 1)));
    isAll = removableCount == elementCount();
  }
  replyInteger(i64(!isAll && removableCount > REMOVED_FIELDS_MAX));
  if (removableCount == 0) return;
  nameEvent("hexpired");
  writeAsTouch(isAll ? removeElements : removeSomeExpired);
}

export function addFieldExpiryCommands(): void {
  beginGroup("hash");
  command("hexpire", -6, REMOVES, ONE_KEY, () => setDeadlines(EX),
    "Sets the time to live of fields in seconds.", "HEXPIRE hash 3600 FIELDS 1 f1");
  command("hpexpire", -6, REMOVES, ONE_KEY, () => setDeadlines(PX),
    "Sets the time to live of fields in milliseconds.", "HPEXPIRE hash 3600000 FIELDS 1 f1");
  command("hexpireat", -6, REMOVES, ONE_KEY, () => setDeadlines(EXAT),
    "Sets the expiry of fields in Unix seconds.", "HEXPIREAT hash 4000000000 FIELDS 1 f1");
  command("hpexpireat", -6, REMOVES, ONE_KEY, () => setDeadlines(PXAT),
    "Sets the expiry of fields in Unix milliseconds.", "HPEXPIREAT hash 4000000000000 FIELDS 1 f1");
  command("httl", -5, READS, ONE_KEY, () => getDeadlines(EX),
    "Returns the time to live of fields in seconds.", "HTTL hash FIELDS 1 f1");
  command("hpttl", -5, READS, ONE_KEY, () => getDeadlines(PX),
    "Returns the time to live of fields in milliseconds.", "HPTTL hash FIELDS 1 f1");
  command("hexpiretime", -5, READS, ONE_KEY, () => getDeadlines(EXAT),
    "Returns the expiry of fields in Unix seconds.", "HEXPIRETIME hash FIELDS 1 f1");
  command("hpexpiretime", -5, READS, ONE_KEY, () => getDeadlines(PXAT),
    "Returns the expiry of fields in Unix milliseconds.", "HPEXPIRETIME hash FIELDS 1 f1");
  command("hpersist", -5, REMOVES, ONE_KEY, hpersist, "Removes the expiry of fields.",
    "HPERSIST hash FIELDS 1 f1; HEXPIRE hash 3600 FIELDS 1 f1");
  command("hgetex", -5, REMOVES | AS_GET, ONE_KEY, hgetEx,
    "Returns the values of fields, and can change their expiry.",
    "HGETEX hash EX 3600 FIELDS 1 f1");
  command("hsetex", -6, ADDS, ONE_KEY, hsetEx, "Sets fields and their expiry.",
    "HSETEX hash EX 3600 FIELDS 1 f1 abcdefghijklmnopqrst");
  command("orlop.expirefields", 2, REMOVES | IS_INTERNAL, ONE_KEY, removeExpired,
    "Removes expired fields of a hash.", "");
}
