/**
 * Writes replies in RESP2 or RESP3, byte for byte as Redis does, to the first MiB of the outbox.
 * The rest of the outbox is scratch space. Texts are constant ASCII strings.
 *
 * The reply of `run` starts at REPLY_BYTES_ENOUGH, so a script leaves those of its batch intact.
 */
import { copyVectors } from "../base/bytes";
import { writeNumber } from "../base/decimal";
import { outboxAt_ } from "../base/layout";
import { MESSAGE_BYTES_MAX } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { parseLongString, stringAt } from "../memory/packed";
import { takeFrom } from "./arenas";
import { chargeBytes, hasMode, interrupt, setWord, word, workspace } from "./context";
import { writeDouble } from "./floats";
import { OUTCOME_FAILED, OUTCOME_NOT_NOW } from "./outcome";
import { MODE_RESP3, W_ARENA, W_ERROR_AT, W_REPLY_BYTES, W_TEXT } from "./workspace";

/** The host takes the reply of `run` so far. Returns false if that has become too large. */
@external("env", "spill")
declare function spill(bytes: u32): bool;

export const REPLY_BYTES: u32 = MESSAGE_BYTES_MAX;
/** Replies of this size are sent before more commands run. */
export const REPLY_BYTES_ENOUGH: u32 = 256 << 10;
const TOO_LARGE =
  "ERR the reply would be too large; ask for fewer values, or use HSCAN, SSCAN or ZSCAN";
const CRLF: u16 = 0x0a0d;
const BULK: u32 = 0x24;
/** A type, a 64-bit number and CRLF. */
const LINE_BYTES_MAX: u32 = 24;

let next: u32 = 0;
/** The start of the current command's reply. */
let start: u32 = 0;
let maySpill: bool = false;

/** Continues behind `replied` bytes. Only the reply of `run` may exceed the outbox. */
@inline
export function openReplies(replied: u32, isRun: bool = false): void {
  next = start = outboxAt_ + replied;
  maySpill = isRun;
}

/** The reply so far is final. */
@inline
export function keepReply(): void {
  start = next;
}

@inline
export function dropReply(): void {
  next = start;
}

@inline
export function replyBytes(): u32 {
  return next - outboxAt_;
}

/** Takes the current reply from where it has been written: in the same place of any arena. */
export function takeReply(arena: u32, bytes: u32): void {
  next = outboxAt_ + bytes;
  if (arena != word(W_ARENA)) takeFrom(arena, start, start, next - start);
}

export function reportReplies(): void {
  setWord(W_REPLY_BYTES, replyBytes());
}

@inline
function hasRoom(bytes: u32): bool {
  return bytes <= REPLY_BYTES - replyBytes();
}

function makeRoom(): void {
  if (!maySpill) interrupt(OUTCOME_NOT_NOW);
  // The host copies the bytes into a buffer that grows.
  chargeBytes(2 * (next - start));
  if (!spill(next - start)) fail(TOO_LARGE);
  next = start;
}

@inline
function reserve(bytes: u32): void {
  if (!hasRoom(bytes)) makeRoom();
}

/** Writes a line of a type and a number, and returns its end. */
@inline
function writeLine(to: u32, type: u32, n: i64): u32 {
  if (u64(n) >= 10) return writeLongLine(to, type, n);
  store<u32>(to, (u32(CRLF) << 16) | ((0x30 + u32(n)) << 8) | type);
  return to + 4;
}

function writeLongLine(to: u32, type: u32, n: i64): u32 {
  store<u8>(to, u8(type));
  to += 1 + writeNumber(to + 1, n);
  store<u16>(to, CRLF);
  return to + 2;
}

function replyLine(type: string, n: i64): void {
  reserve(LINE_BYTES_MAX);
  next = writeLine(next, load<u8>(changetype<usize>(type)), n);
}

/** Appends text that is already encoded, or is part of an error. */
export function appendText(text: string): void {
  const length = u32(text.length);
  // Eight UTF-16 units at a time. What follows the text is overwritten, or is not sent.
  reserve(length + 8);
  for (let n: u32 = 0; n < length; n += 8) {
    const units = v128.load(changetype<usize>(text) + (n << 1));
    store<u64>(next + n, i64x2.extract_lane(i8x16.narrow_i16x8_u(units, units), 0));
  }
  next += length;
}

export function appendBytes(at: u32, length: u32): void {
  chargeBudget(length >> 9);
  while (!hasRoom(length)) {
    const part = REPLY_BYTES - replyBytes();
    memory.copy(next, at, part);
    next += part;
    at += part;
    length -= part;
    makeRoom();
  }
  copyVectors(next, at, length);
  next += length;
}

export function appendNumber(n: i64): void {
  reserve(LINE_BYTES_MAX);
  next += writeNumber(next, n);
}

@inline
export function replyInteger(n: i64): void {
  replyLine(":", n);
}

@inline
export function replyOk(): void {
  appendText("+OK\r\n");
}

export function replyNull(): void {
  appendText(hasMode(MODE_RESP3) ? "_\r\n" : "$-1\r\n");
}

export function replyNullArray(): void {
  appendText(hasMode(MODE_RESP3) ? "_\r\n" : "*-1\r\n");
}

@inline
export function replyArray(count: u32): void {
  replyLine("*", count);
}

export function replySet(count: u32): void {
  replyLine(hasMode(MODE_RESP3) ? "~" : "*", count);
}

export function replyMap(pairs: u32): void {
  if (hasMode(MODE_RESP3)) replyLine("%", pairs);
  else replyArray(2 * pairs);
}

/** Starts a list that is flat in RESP2, and nests each pair in RESP3. */
export function replyPairs(pairs: u32): void {
  replyArray(hasMode(MODE_RESP3) ? pairs : 2 * pairs);
}

@inline
export function beginPair(): void {
  if (hasMode(MODE_RESP3)) replyArray(2);
}

/** Appends a bulk string except for its bytes. Returns their offset, or 0 if it does not fit. */
export function reserveBulk(length: u32): u32 {
  if (!hasRoom(length + LINE_BYTES_MAX)) return 0;
  chargeBudget(length >> 9);
  const at = writeLine(next, BULK, length);
  store<u16>(at + length, CRLF);
  next = at + length + 2;
  return at;
}

/** Writes a bulk string, and returns its end. It needs LINE_BYTES_MAX more room than `length`. */
@inline
function writeBulk(to: u32, at: u32, length: u32): u32 {
  to = writeLine(to, BULK, length);
  // What follows a short string is overwritten, or is not sent.
  if (length <= 16) v128.store(to, v128.load(at));
  else copyVectors(to, at, length);
  store<u16>(to + length, CRLF);
  return to + length + 2;
}

export function replyBulk(at: u32, length: u32): void {
  if (hasRoom(length + LINE_BYTES_MAX)) {
    chargeBudget(length >> 9);
    next = writeBulk(next, at, length);
    return;
  }
  replyLine("$", length);
  appendBytes(at, length);
  appendText("\r\n");
}

/** Replies with `count` valid packed strings, each without its first `skipped` bytes. */
export function replyStrings(at: u32, count: u32, skipped: u32): void {
  const shortLimit = outboxAt_ + REPLY_BYTES - LINE_BYTES_MAX - 0x80;
  // In a register, unlike `next`.
  let to = next;
  for (; count != 0; count--) {
    const length = u32(load<u8>(at));
    if (length < 0x80 && to <= shortLimit) {
      to = writeBulk(to, at + 1 + skipped, length - skipped);
      at += 1 + length;
    } else {
      next = to;
      at = parseLongString(at, u32.MAX_VALUE);
      replyBulk(stringAt + skipped, at - stringAt - skipped);
      to = next;
    }
  }
  next = to;
}

export function replyNumberAsBulk(n: i64): void {
  replyBulk(workspace + W_TEXT, writeNumber(workspace + W_TEXT, n));
}

export function replyDoubleAsBulk(value: f64): void {
  replyBulk(workspace + W_TEXT, writeDouble(workspace + W_TEXT, value));
}

export function replyDouble(value: f64): void {
  replyDoubleText(workspace + W_TEXT, writeDouble(workspace + W_TEXT, value));
}

export function replyDoubleText(at: u32, length: u32): void {
  if (!hasMode(MODE_RESP3)) {
    replyBulk(at, length);
    return;
  }
  appendText(",");
  appendBytes(at, length);
  appendText("\r\n");
}

/** Replaces the command's reply by the start of an error, which begins with its code. */
export function beginError(text: string): void {
  dropReply();
  setWord(W_ERROR_AT, replyBytes());
  appendText("-");
  appendText(text);
}

/** Appends at most `bytesMax` bytes to an error. A line break would end the reply early. */
export function appendQuoted(at: u32, length: u32, bytesMax: u32): void {
  length = min<u32>(length, bytesMax);
  reserve(length);
  for (const end = at + length; at < end; at++) {
    const byte = load<u8>(at);
    store<u8>(next++, byte == 0x0d || byte == 0x0a ? 0x20 : byte);
  }
}

/** Ends the error that `beginError` has started, and the command. */
export function throwError(text: string): void {
  appendText(text);
  appendText("\r\n");
  interrupt(OUTCOME_FAILED);
}

/** Ends the command with an error reply. It must have written nothing. */
export function fail(text: string): void {
  beginError(text);
  throwError("");
}

export function failWithNumber(before: string, n: i64, after: string): void {
  beginError(before);
  appendNumber(n);
  throwError(after);
}
