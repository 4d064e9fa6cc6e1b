/**
 * Parses RESP commands, with Redis' protocol errors, and gives access to the arguments of one. No
 * other file reads a length from the network.
 *
 *   argument   0 offset u32 | 4 length u32 | 8 hash u64, if it is a key that can be stored, else 0
 */
import { indexOf } from "../base/bytes";
import { parseNumber, parsed } from "../base/decimal";
import { hasMode, setWord, word } from "./context";
import {
  OUTCOME_DONE, OUTCOME_INCOMPLETE, OUTCOME_INLINE, OUTCOME_MALFORMED, OUTCOME_NEEDS_LOGIN,
} from "./outcome";
import { appendQuoted, appendText, beginError } from "./reply";
import { MODE_ANONYMOUS, W_COMMAND_BYTES_MAX, W_COUNT, W_TABLE } from "./workspace";

export const ARGUMENT_BYTES: u32 = 16;
const ARGUMENTS_MAX: i32 = 1 << 20;
/** The next three are Redis' limits. */
const LINE_BYTES_MAX: u32 = 64 << 10;
const ANONYMOUS_ARGUMENTS_MAX: i32 = 10;
const ANONYMOUS_BULK_BYTES_MAX: i32 = 16 << 10;

const CR: u32 = 0x0d;
const ARRAY: u32 = 0x2a;
const BULK: u32 = 0x24;
/** Results of `readLength` that are not lengths. */
const NEGATIVE: i32 = -1;
const INVALID: i32 = -2;
const UNFINISHED: i32 = -3;
const TOO_LONG: i32 = -4;

/** The arguments of the current command, with its name. An empty command has none. */
export let argumentCount: u32 = 0;
/** The number of arguments in the table, which may have been too small. */
export let storedCount: u32 = 0;
let table: u32 = 0;
/** The start of the latest command. */
export let parsedAt: u32 = 0;
/** The end of what has been parsed. It may lie beyond the input. */
export let parsedEnd: u32 = 0;
/** How many arguments an incomplete command has after `parsedEnd`; 0 if its first line is cut. */
export let argumentsLeft: u32 = 0;
let problem: string = "";
let lineEnd: u32 = 0;

/** Makes a command that was parsed earlier the current one. */
@inline
export function selectCommand(at: u32, count: u32): void {
  table = at;
  argumentCount = storedCount = count;
}

/** Shows the arguments to the host. */
export function reportArguments(): void {
  setWord(W_TABLE, table);
  setWord(W_COUNT, argumentCount);
}

@inline
function entryOf(n: u32): u32 {
  if (n >= storedCount) unreachable();
  return table + n * ARGUMENT_BYTES;
}

@inline
export function argumentAt(n: u32): u32 {
  return load<u32>(entryOf(n));
}

@inline
export function argumentLength(n: u32): u32 {
  return load<u32>(entryOf(n), 4);
}

@inline
export function argumentHash(n: u32): u64 {
  return load<u64>(entryOf(n), 8);
}

@inline
export function setArgumentHash(n: u32, hash: u64): void {
  store<u64>(entryOf(n), hash, 8);
}

/** Makes an argument stand for other bytes, which have no hash yet. */
export function replaceArgument(n: u32, at: u32, length: u32): void {
  v128.store(entryOf(n), i32x4(at, length, 0, 0));
}

@inline
export function moveArgument(from: u32, to: u32): void {
  v128.store(entryOf(to), v128.load(entryOf(from)));
}

/** Drops all but the first arguments. */
@inline
export function keepArguments(count: u32): void {
  argumentCount = storedCount = count;
}

/**
 * Reads the line at `at`, which is before `end`: a type byte, a number and CRLF. It may load four
 * bytes beyond the input.
 */
@inline
function readLength(at: u32, end: u32): i32 {
  const text = load<u32>(at, 1);
  const first = (text & 0xff) - 0x30;
  const second = ((text >> 8) & 0xff) - 0x30;
  if (second == CR - 0x30 && first <= 9 && (lineEnd = at + 4) <= end) return first;
  if (first - 1 <= 8 && second <= 9) {
    const third = ((text >> 16) & 0xff) - 0x30;
    const length = 10 * first + second;
    if (third == CR - 0x30 && (lineEnd = at + 5) <= end) return length;
    if (third <= 9 && text >> 24 == CR && (lineEnd = at + 6) <= end) return 10 * length + third;
  }
  return readAnyLength(at, end);
}

function readAnyLength(at: u32, end: u32): i32 {
  const cr = indexOf(at, at + min<u32>(end - at, LINE_BYTES_MAX + 1), CR);
  if (cr - at > LINE_BYTES_MAX) return TOO_LONG;
  if (end - cr < 2) return UNFINISHED;
  lineEnd = cr + 2;
  if (!parseNumber(at + 1, cr - at - 1) || parsed > i32.MAX_VALUE) return INVALID;
  return parsed < 0 ? NEGATIVE : i32(parsed);
}

function refuse(text: string, outcome: u32 = OUTCOME_MALFORMED): u32 {
  problem = text;
  return outcome;
}

/** Parses the command at `at`, which is before `end`, into a table for `capacity` arguments. */
export function parseCommand(at: u32, end: u32, tableAt: u32, capacity: u32): u32 {
  parsedAt = parsedEnd = at;
  argumentsLeft = 0;
  if (u32(load<u8>(at)) != ARRAY) return OUTCOME_INLINE;
  const count = readLength(at, end);
  if (count == UNFINISHED) return OUTCOME_INCOMPLETE;
  if (count == TOO_LONG) return refuse("too big mbulk count string");
  if (count == INVALID || count > ARGUMENTS_MAX) return refuse("invalid multibulk length");
  if (count > ANONYMOUS_ARGUMENTS_MAX && hasMode(MODE_ANONYMOUS)) {
    return refuse("unauthenticated multibulk length", OUTCOME_NEEDS_LOGIN);
  }
  table = tableAt;
  argumentCount = u32(max<i32>(count, 0));
  storedCount = min<u32>(argumentCount, capacity);
  return parseArguments(lineEnd, end, argumentCount, lineEnd - at, storedCount);
}

/** Parses `count` arguments that follow `bytesBefore` of a command, and stores the first ones. */
export function parseArguments(at: u32, end: u32, count: u32, bytesBefore: u32, stored: u32): u32 {
  const start = at - bytesBefore;
  const bytesMax = word(W_COMMAND_BYTES_MAX);
  const lengthMax = hasMode(MODE_ANONYMOUS) ? u32(ANONYMOUS_BULK_BYTES_MAX) : bytesMax;
  let n: u32 = 0;
  for (; n < count && at < end; n++) {
    const length = readLength(at, end);
    if (length == UNFINISHED) break;
    if (u32(length) > lengthMax || u32(load<u8>(at)) != BULK) return refuseArgument(at, length);
    const from = lineEnd;
    // Like Redis, skip the two bytes after an argument without looking at them.
    at = from + u32(length) + 2;
    if (at - start > bytesMax) return refuse("too big request");
    if (n < stored) v128.store(table + n * ARGUMENT_BYTES, i32x4(from, length, 0, 0));
    // The offset may have wrapped around.
    if (at - from > end - from) return stopAt(at, count - n - 1, OUTCOME_INCOMPLETE);
  }
  return stopAt(at, count - n, n == count ? OUTCOME_DONE : OUTCOME_INCOMPLETE);
}

@inline
function stopAt(at: u32, left: u32, outcome: u32): u32 {
  parsedEnd = at;
  argumentsLeft = left;
  return outcome;
}

function refuseArgument(at: u32, length: i32): u32 {
  parsedEnd = at;
  if (length == TOO_LONG) return refuse("too big bulk count string");
  if (u32(load<u8>(at)) != BULK) return refuse("");
  if (u32(length) > word(W_COMMAND_BYTES_MAX)) return refuse("invalid bulk length");
  return refuse("unauthenticated bulk length", OUTCOME_NEEDS_LOGIN);
}

/** Appends the error for the input that has just been refused. */
export function replyProtocolError(): void {
  beginError("ERR Protocol error: ");
  appendText(problem);
  if (problem.length == 0) {
    appendText("expected '$', got '");
    appendQuoted(parsedEnd, 1, 1);
    appendText("'");
  }
  appendText("\r\n");
}
