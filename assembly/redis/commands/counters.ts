/** The commands on strings that hold a number. */
import { sumOverflows, writeNumber } from "../../base/decimal";
import { ENCODING_UTF8 } from "../../base/wire";
import {
  NOT_AN_INTEGER, NOT_A_FLOAT, SYNTAX_ERROR, integerArgument, integerIn, optionBit,
} from "../arguments";
import { workspace } from "../context";
import { nameEvent } from "../events";
import {
  LONG_DOUBLE_TEXT_MAX, LongDouble, PARSED, add, isInfinite, isLess, largestFinite, negate,
  parseLongDouble, parseResult, writeLongDouble, zero,
} from "../floats";
import { READ, exists, expiryMs, notifyExpiry, put } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { fail, replyArray, replyBulk, replyDoubleText, replyInteger } from "../reply";
import { openString, stringKind, stringLength, stringValue, updateString } from "../stringValue";
import { AS_INCR, GROWS, ONE_KEY, WRITES, command } from "../table";
import { W_TEXT } from "../workspace";
import { TIME_OPTIONS, parseExpiry } from "./expiry";

const COUNTS: u32 = WRITES | GROWS | AS_INCR;
const CROSSED_BOUNDS = "ERR LBOUND can't be greater than UBOUND";

/** The options of INCREX, each with the bit of its position. */
const OPTIONS = "EX PX EXAT PXAT BYINT BYFLOAT LBOUND UBOUND SATURATE ENX PERSIST";
const BYINT: u32 = 1 << 4;
const BYFLOAT: u32 = 1 << 5;
const LBOUND: u32 = 1 << 6;
const UBOUND: u32 = 1 << 7;
const SATURATE: u32 = 1 << 8;
/** The expiry applies only to a key that has none. */
const ENX: u32 = 1 << 9;
const PERSIST: u32 = 1 << 10;

/** Set by `parseOptions`: their bits, and the arguments with their operands. */
let options: u32 = 0;
let deltaArgument: u32 = 0;
let lowerArgument: u32 = 0;
let upperArgument: u32 = 0;
let timeArgument: u32 = 0;

export function addIntegers(a: i64, b: i64): i64 {
  if (sumOverflows(a, b)) fail("ERR increment or decrement would overflow");
  return a + b;
}

export function floatIn(at: u32, bytes: u32, message: string): LongDouble {
  if (bytes > LONG_DOUBLE_TEXT_MAX) fail(message);
  const number = parseLongDouble(at, bytes);
  if (parseResult != PARSED) fail(message);
  return number;
}

export function floatArgument(n: u32, message: string = NOT_A_FLOAT): LongDouble {
  return floatIn(argumentAt(n), argumentLength(n), message);
}

/** Writes the sum to W_TEXT, and returns its length. */
export function addFloats(a: LongDouble, b: LongDouble): u32 {
  const sum = add(a, b);
  if (isInfinite(sum)) fail("ERR increment would produce NaN or Infinity");
  return writeLongDouble(workspace + W_TEXT, sum);
}

/** As in the native INCR, a serialized value is no number: MessagePack's 49 is the byte of "1". */
function openNumber(message: string): bool {
  openString(1, READ);
  if (stringKind > ENCODING_UTF8 || stringLength() > LONG_DOUBLE_TEXT_MAX) fail(message);
  return exists;
}

function storedInteger(): i64 {
  return openNumber(NOT_AN_INTEGER) ? integerIn(stringValue(), stringLength(), NOT_AN_INTEGER) : 0;
}

function storedFloat(): LongDouble {
  return openNumber(NOT_A_FLOAT) ? floatIn(stringValue(), stringLength(), NOT_A_FLOAT) : zero();
}

/** The encoding is that of the native INCR, so that it does not matter which of them ran. */
function putText(event: string, bytes: u32, expiry: u64): void {
  nameEvent(event);
  if (expiry == expiryMs) updateString(ENCODING_UTF8, workspace + W_TEXT, bytes);
  else put(ENCODING_UTF8, workspace + W_TEXT, bytes, expiry);
}

function increment(delta: i64): void {
  const sum = addIntegers(storedInteger(), delta);
  putText("incrby", writeNumber(workspace + W_TEXT, sum), expiryMs);
  replyInteger(sum);
}

function decrBy(): void {
  const delta = integerArgument(2);
  if (delta == i64.MIN_VALUE) fail("ERR decrement would overflow");
  increment(-delta);
}

function incrByFloat(): void {
  const bytes = addFloats(storedFloat(), floatArgument(2));
  replyBulk(workspace + W_TEXT, bytes);
  putText("incrbyfloat", bytes, expiryMs);
}

function integerDelta(): i64 {
  return integerArgument(deltaArgument, "ERR Increment is not an integer or out of range");
}

function floatDelta(): LongDouble {
  const delta = floatArgument(deltaArgument, "ERR Increment is not a valid float");
  if (isInfinite(delta)) fail("ERR BYFLOAT increment cannot be Infinity");
  return delta;
}

/** Unlike SET, INCREX refuses a repeated option. */
function parseOptions(): void {
  options = 0;
  for (let n: u32 = 2; n < argumentCount; n++) {
    const option = optionBit(n, OPTIONS);
    let excluded = option;
    if (option & (BYINT | BYFLOAT)) excluded = BYINT | BYFLOAT;
    else if (option & TIME_OPTIONS) excluded = TIME_OPTIONS | PERSIST;
    else if (option == ENX) excluded = ENX | PERSIST;
    else if (option == PERSIST) excluded = TIME_OPTIONS | ENX | PERSIST;
    if (option < SATURATE) n++;
    if (option == 0 || n == argumentCount || (options & excluded) != 0) fail(SYNTAX_ERROR);
    options |= option;
    if (option & TIME_OPTIONS) timeArgument = n;
    else if (option & (BYINT | BYFLOAT)) deltaArgument = n;
    else if (option == LBOUND) lowerArgument = n;
    else if (option == UBOUND) upperArgument = n;
    if (option == BYINT) integerDelta();
    else if (option == BYFLOAT) floatDelta();
  }
}

function givenExpiry(): u64 {
  if (options & TIME_OPTIONS) return parseExpiry(timeArgument, options);
  if (options & ENX) fail("ERR ENX flag requires an expiration");
  return 0;
}

/** Stores the result of INCREX, with the expiry that its options select. */
function putResult(event: string, bytes: u32, given: u64): void {
  const kept: u64 = options & PERSIST ? 0 : expiryMs;
  const isKept = given == 0 || ((options & ENX) != 0 && kept != 0);
  putText(event, bytes, isKept ? kept : given);
  if (!isKept || kept != expiryMs) notifyExpiry(given);
}

function incrExInteger(): void {
  const delta: i64 = options & BYINT ? integerDelta() : 1;
  const lower = (options & LBOUND) == 0 ? i64.MIN_VALUE
    : integerArgument(lowerArgument, "ERR LBOUND is not an integer or out of range");
  const upper = (options & UBOUND) == 0 ? i64.MAX_VALUE
    : integerArgument(upperArgument, "ERR UBOUND is not an integer or out of range");
  if (lower > upper) fail(CROSSED_BOUNDS);
  const given = givenExpiry();
  const previous = storedInteger();
  const overflows = sumOverflows(previous, delta);
  const sum = previous + delta;
  let result = overflows ? (delta < 0 ? lower : upper) : min<i64>(max<i64>(sum, lower), upper);
  if ((overflows || result != sum) && (options & SATURATE) == 0) {
    result = previous;
  } else {
    const appliedOverflows = ((result ^ previous) & (result ^ (result - previous))) < 0;
    if (appliedOverflows) fail("ERR applied increment would overflow");
    putResult("incrby", writeNumber(workspace + W_TEXT, result), given);
  }
  replyArray(2);
  replyInteger(result);
  replyInteger(result - previous);
}

function replyFloat(number: LongDouble): void {
  replyDoubleText(workspace + W_TEXT, writeLongDouble(workspace + W_TEXT, number));
}

function incrExFloat(): void {
  const lower = (options & LBOUND) == 0 ? negate(largestFinite())
    : floatArgument(lowerArgument, "ERR LBOUND is not a valid float");
  const upper = (options & UBOUND) == 0 ? largestFinite()
    : floatArgument(upperArgument, "ERR UBOUND is not a valid float");
  if (isLess(upper, lower)) fail(CROSSED_BOUNDS);
  const given = givenExpiry();
  const previous = storedFloat();
  if (isInfinite(previous)) fail("ERR value cannot be Infinity");
  const sum = add(previous, floatDelta());
  const isOutside = isLess(sum, lower) || isLess(upper, sum) || isInfinite(sum);
  const isApplied = !isOutside || (options & SATURATE) != 0;
  const result = !isApplied ? previous
    : isLess(sum, lower) ? lower : isLess(upper, sum) ? upper : sum;
  const applied = add(result, negate(previous));
  if (isInfinite(applied)) fail("ERR applied increment would be Infinity");
  replyArray(2);
  replyFloat(result);
  replyFloat(applied);
  if (isApplied) putResult("incrbyfloat", writeLongDouble(workspace + W_TEXT, result), given);
}

function incrEx(): void {
  parseOptions();
  if (options & BYFLOAT) incrExFloat();
  else incrExInteger();
}

export function addCounterCommands(): void {
  command("incr", 2, COUNTS, ONE_KEY, () => increment(1), "Adds 1 to an integer.", "INCR number");
  command("decr", 2, COUNTS, ONE_KEY, () => increment(-1), "Subtracts 1 from an integer.",
    "DECR number");
  command("incrby", 3, COUNTS, ONE_KEY, () => increment(integerArgument(2)), "Adds to an integer.",
    "INCRBY number 5");
  command("decrby", 3, COUNTS, ONE_KEY, decrBy, "Subtracts from an integer.", "DECRBY number 5");
  command("incrbyfloat", 3, COUNTS, ONE_KEY, incrByFloat, "Adds to a floating-point number.",
    "INCRBYFLOAT number 1.5");
  command("increx", -2, COUNTS, ONE_KEY, incrEx,
    "Adds to a number within bounds, and sets its expiry.", "INCREX number EX 3600");
}
