/** BITFIELD: integers of any width at any bit of a string, with their highest bit first. */
import { parseNumber, parsed } from "../../base/decimal";
import { scratchAt } from "../../commands/response";
import { SYNTAX_ERROR, choice, integerArgument, wordIndex } from "../arguments";
import { charge } from "../context";
import { nameEvent, silenceWrites } from "../events";
import { READ, WRITE, selectKey } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { beginError, fail, replyArray, replyInteger, replyNull, throwError } from "../reply";
import { openString, stringLength, stringPart } from "../stringValue";
import { ADDS, LOOKS_UP, ONE_KEY, READS, WRITES, beginGroup, command, rowFlags } from "../table";
import { parseOffset } from "./bitmaps";
import { checkLength, editableString, isPatch, putEdited } from "./strings";

/** Both are in the order of their words. */
const OPERATIONS = "GET SET INCRBY OVERFLOW";
const GET: u32 = 0;
const SET: u32 = 1;
const OVERFLOW: u32 = 3;
const OVERFLOW_MODES = "WRAP SAT FAIL";
const WRAP: i32 = 0;
const FAIL: i32 = 2;
const LETTER_I: u32 = 0x69;
const LETTER_U: u32 = 0x75;

/** Set by `parseOperation`. */
let operation: u32 = 0;
let overflowMode: i32 = 0;
let isSigned: bool = false;
let width: u32 = 0;
let offset: u64 = 0;
let operand: i64 = 0;
/** The bytes that span the fields of all writes, and whether they are in scratch space. */
let writtenFrom: u32 = 0;
let writtenTo: u32 = 0;
let isEdited: bool = false;

function parseType(n: u32): void {
  const letter = argumentLength(n) == 0 ? 0 : u32(load<u8>(argumentAt(n)));
  isSigned = letter == LETTER_I;
  const isValid = (isSigned || letter == LETTER_U)
    && parseNumber(argumentAt(n) + 1, argumentLength(n) - 1)
    && parsed >= 1 && parsed <= (isSigned ? 64 : 63);
  width = u32(parsed);
  if (isValid) return;
  beginError("ERR Invalid bitfield type. Use something like i16 u8. ");
  throwError("Note that u64 is not supported but i64 is.");
}

/** Parses the operation at argument `n`, and returns the argument after it. */
function parseOperation(n: u32): u32 {
  charge(1);
  operation = choice(n, OPERATIONS);
  const end = n + (operation == OVERFLOW ? 2 : operation == GET ? 3 : 4);
  if (end > argumentCount) fail(SYNTAX_ERROR);
  if (operation == OVERFLOW) {
    overflowMode = wordIndex(n + 1, OVERFLOW_MODES);
    if (overflowMode < 0) fail("ERR Invalid OVERFLOW type specified");
    return end;
  }
  parseType(n + 1);
  offset = parseOffset(n + 2, width);
  if (operation != GET) operand = integerArgument(n + 3);
  return end;
}

/** Keeps the bits of a number that fit into the field. */
function wrapped(number: i64): i64 {
  const unused = i64(64 - width);
  return isSigned ? (number << unused) >> unused : (number << unused) >>> unused;
}

function byteAt(index: u32): u64 {
  if (isEdited && index >= writtenFrom && index < writtenTo) return load<u8>(scratchAt() + index);
  if (index >= stringLength()) return 0;
  // The whole string may have been copied, and reading it again would overwrite the changes.
  return load<u8>(isEdited && !isPatch ? scratchAt() + index : stringPart(index, 1));
}

/** The field's bits in a byte are this many places from their place in the number. */
@inline
function shiftOfByte(index: u32): i64 {
  return i64(offset + width) - 8 * (i64(index) + 1);
}

function readField(): i64 {
  let bits: u64 = 0;
  for (let index = u32(offset >> 3); shiftOfByte(index) > -8; index++) {
    const shift = shiftOfByte(index);
    bits |= shift < 0 ? byteAt(index) >> -shift : byteAt(index) << shift;
  }
  return wrapped(bits);
}

function beginEditing(): void {
  if (!isEdited) editableString(writtenFrom, writtenTo);
  isEdited = true;
}

function changeField(previous: i64, next: i64): void {
  if (previous == next) return;
  beginEditing();
  const flipped = u64(previous ^ next) & (u64.MAX_VALUE >> u64(64 - width));
  for (let index = u32(offset >> 3); shiftOfByte(index) > -8; index++) {
    const shift = shiftOfByte(index);
    const bits = shift < 0 ? flipped << -shift : flipped >> shift;
    store<u8>(scratchAt() + index, u8(byteAt(index) ^ bits));
  }
}

/** Runs a SET or an INCRBY. */
function writeField(): void {
  const previous = readField();
  const base = operation == SET ? 0 : previous;
  const sum = base + operand;
  let next = wrapped(sum);
  const overflows = next != sum || ((base ^ sum) & (operand ^ sum)) < 0;
  if (overflows && overflowMode == FAIL) {
    replyNull();
    return;
  }
  if (overflows && overflowMode != WRAP) {
    const lowest: i64 = isSigned ? i64(-1) << i64(width - 1) : 0;
    // As in Redis, the operand of SET is unsigned if the field is.
    next = operand < 0 && (isSigned || operation != SET) ? lowest : wrapped(~lowest);
  }
  nameEvent("setbit");
  changeField(previous, next);
  replyInteger(operation == SET ? previous : next);
}

/** As in Redis, the string grows to hold the field of each write, even of one that fails. */
function bitField(): void {
  let replies: u32 = 0;
  let writtenBits: u64 = 0;
  writtenFrom = u32.MAX_VALUE;
  for (let n: u32 = 2; n < argumentCount; replies += u32(operation != OVERFLOW)) {
    n = parseOperation(n);
    if (operation == GET || operation == OVERFLOW) continue;
    writtenFrom = min<u32>(writtenFrom, u32(offset >> 3));
    writtenBits = max<u64>(writtenBits, offset + width);
  }
  if (writtenBits != 0 && (rowFlags & WRITES) == 0) {
    fail("ERR BITFIELD_RO only supports the GET subcommand");
  }
  // A write reveals the value too, but Redis counts no lookup for it.
  selectKey(1, READ);
  openString(1, writtenBits == 0 ? READ : WRITE);
  writtenTo = checkLength((writtenBits + 7) >> 3);
  isEdited = false;
  if (writtenTo > stringLength()) beginEditing();
  overflowMode = WRAP;
  // As in Redis, there is no event if all writes fail, even if the string grows.
  silenceWrites();
  replyArray(replies);
  for (let n: u32 = 2; n < argumentCount; ) {
    n = parseOperation(n);
    if (operation == GET) replyInteger(readField());
    else if (operation != OVERFLOW) writeField();
  }
  if (isEdited) putEdited();
}

export function addBitFieldCommands(): void {
  beginGroup("bitmap");
  command("bitfield", -2, ADDS | LOOKS_UP, ONE_KEY, bitField,
    "Reads, sets or increments integers of any width within a string.",
    "BITFIELD string INCRBY u8 #3 1; BITFIELD string OVERFLOW SAT SET i5 100 7 GET u4 0");
  command("bitfield_ro", -2, READS, ONE_KEY, bitField,
    "Reads integers of any width within a string.", "BITFIELD_RO string GET u8 #3 GET i5 100");
}
