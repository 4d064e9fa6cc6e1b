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
import { takeFrom } from "./arenas";
import { charge, hasMode, interrupt, setWord, word, workspace } from "./context";
import { writeDouble } from "./floats";
import { OUTCOME_FAILED, OUTCOME_NOT_NOW } from "./outcome";
import { MODE_RESP3, W_ARENA, W_ERROR_AT, W_REPLY_BYTES, W_TEXT } from "./workspace";

/** The host takes the reply of `run` so far. Returns false if that has become too large. */
@external("env", "spill")
declare function spill(bytes: u32): bool;

export const REPLY_BYTES: u32 = MESSAGE_BYTES_MAX;
/** Replies of this size are sent before more commands run. */
export const REPLY_BYTES_ENOUGH: u32 = 256 << 10;
const CRLF: u16 = 0x0a0d;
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
  charge(0);
  if (!spill(next - start)) fail("ERR the reply would be too large; ask for fewer values");
  next = start;
}

@inline
function reserve(bytes: u32): void {
  if (!hasRoom(bytes)) makeRoom();
}

@inline
function endLine(): void {
  store<u16>(next, CRLF);
  next += 2;
}

/** Appends a line of a type and a number. The room must have been reserved. */
function writeLine(type: string, n: i64): void {
  const at = next;
  store<u8>(at, load<u8>(changetype<usize>(type)));
  if (u64(n) < 10) {
    store<u8>(at, u8(0x30 + n), 1);
    next = at + 2;
  } else if (u64(n) < 100) {
    store<u16>(at, u16(0x3030 + u32(n) / 10 + (u32(n) % 10 << 8)), 1);
    next = at + 3;
  } else {
    next = at + 1 + writeNumber(at + 1, n);
  }
  endLine();
}

function replyLine(type: string, n: i64): void {
  reserve(LINE_BYTES_MAX);
  writeLine(type, n);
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
  writeLine("$", length);
  const at = next;
  next += length;
  endLine();
  return at;
}

export function replyBulk(at: u32, length: u32): void {
  const to = reserveBulk(length);
  if (to != 0) {
    copyVectors(to, at, length);
    return;
  }
  replyLine("$", length);
  appendBytes(at, length);
  appendText("\r\n");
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
