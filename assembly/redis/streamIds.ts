/** The ids of stream entries. An id is a vector of two u64: milliseconds and a sequence number. */
import { indexOf } from "../base/bytes";
import { writeNumber } from "../base/decimal";
import { skipSpaces } from "./arguments";
import { workspace } from "./context";
import { argumentAt, argumentLength } from "./parser";
import { appendBytes, fail, replyBulk } from "./reply";
import { W_TEXT } from "./workspace";

export type Id = v128;

const INVALID_ID = "ERR Invalid stream ID specified as stream command argument";
/** Redis' limit. */
const TEXT_BYTES_MAX: u32 = 127;
const DASH: u32 = 0x2d;

/** The result of the last successful `parseId`. */
export let parsedId: Id = i64x2(0, 0);
let parsedPart: u64 = 0;

@inline
export function idOf(ms: u64, sequence: u64): Id {
  return i64x2.replace_lane(i64x2.splat(ms), 1, sequence);
}

@inline
export function lowestId(): Id {
  return i64x2.splat(0);
}

@inline
export function highestId(): Id {
  return i64x2.splat(-1);
}

@inline
export function msOf(id: Id): u64 {
  return u64(i64x2.extract_lane(id, 0));
}

@inline
export function sequenceOf(id: Id): u64 {
  return u64(i64x2.extract_lane(id, 1));
}

export function isBefore(a: Id, b: Id): bool {
  return msOf(a) != msOf(b) ? msOf(a) < msOf(b) : sequenceOf(a) < sequenceOf(b);
}

@inline
export function isSameId(a: Id, b: Id): bool {
  return !v128.any_true(v128.xor(a, b));
}

@inline
export function isZero(id: Id): bool {
  return !v128.any_true(id);
}

export function laterOf(a: Id, b: Id): Id {
  return isBefore(a, b) ? b : a;
}

/** These two wrap around. */
export function idAfter(id: Id): Id {
  return idOf(msOf(id) + u64(sequenceOf(id) == u64.MAX_VALUE), sequenceOf(id) + 1);
}

function idBefore(id: Id): Id {
  return idOf(msOf(id) - u64(sequenceOf(id) == 0), sequenceOf(id) - 1);
}

@inline
export function loadId(at: u32): Id {
  return idOf(bswap<u64>(load<u64>(at)), bswap<u64>(load<u64>(at, 8)));
}

export function storeId(at: u32, id: Id): void {
  store<u64>(at, bswap<u64>(msOf(id)));
  store<u64>(at, bswap<u64>(sequenceOf(id)), 8);
}

/** Whether argument `n` is this one character. */
@inline
export function isSymbol(n: u32, symbol: string): bool {
  return argumentLength(n) == 1 && load<u8>(argumentAt(n)) == load<u8>(changetype<usize>(symbol));
}

/** Like C's `strtoull`, it accepts leading spaces, a plus sign and zeros. */
function parsePart(at: u32, end: u32): bool {
  at = skipSpaces(at, end);
  if (at != end && load<u8>(at) == 0x2b) at++;
  if (at == end) return false;
  for (parsedPart = 0; at != end; at++) {
    const digit = u64(load<u8>(at)) - 0x30;
    if (digit > 9 || parsedPart > (u64.MAX_VALUE - digit) / 10) return false;
    parsedPart = 10 * parsedPart + digit;
  }
  return true;
}

/** Parses `ms-sequence`, or `ms` with the sequence number `missing`. */
export function parseId(at: u32, length: u32, missing: u64 = 0): bool {
  if (length > TEXT_BYTES_MAX) return false;
  const end = at + length;
  const dash = indexOf(at, end, DASH);
  if (!parsePart(at, dash)) return false;
  const ms = parsedPart;
  if (dash != end && !parsePart(dash + 1, end)) return false;
  parsedId = idOf(ms, dash == end ? missing : parsedPart);
  return true;
}

export function idIn(at: u32, length: u32, missing: u64 = 0): Id {
  if (!parseId(at, length, missing)) fail(INVALID_ID);
  return parsedId;
}

export function idArgument(n: u32): Id {
  return idIn(argumentAt(n), argumentLength(n));
}

/** Like `idArgument`, and `-` and `+` are the lowest and the highest id. */
export function boundArgument(n: u32, missing: u64 = 0): Id {
  if (isSymbol(n, "-")) return lowestId();
  return isSymbol(n, "+") ? highestId() : idIn(argumentAt(n), argumentLength(n), missing);
}

@inline
function isExclusive(n: u32): bool {
  return argumentLength(n) > 1 && load<u8>(argumentAt(n)) == 0x28;
}

/** The first id of a range. With `(`, the argument itself is left out. */
export function startArgument(n: u32): Id {
  if (!isExclusive(n)) return boundArgument(n);
  const id = idAfter(idIn(argumentAt(n) + 1, argumentLength(n) - 1));
  if (isZero(id)) fail("ERR invalid start ID for the interval");
  return id;
}

/** The last id of a range, like `startArgument`. */
export function endArgument(n: u32): Id {
  if (!isExclusive(n)) return boundArgument(n, u64.MAX_VALUE);
  const id = idIn(argumentAt(n) + 1, argumentLength(n) - 1, u64.MAX_VALUE);
  if (isZero(id)) fail("ERR invalid end ID for the interval");
  return idBefore(id);
}

/** Returns the end of the digits. */
function writePart(at: u32, part: u64): u32 {
  if (i64(part) >= 0) return at + writeNumber(at, part);
  at += writeNumber(at, part / 10);
  return at + writeNumber(at, part % 10);
}

/** Writes the text of an id to W_TEXT, and returns its length. */
function writeId(id: Id): u32 {
  const dash = writePart(workspace + W_TEXT, msOf(id));
  store<u8>(dash, u8(DASH));
  return writePart(dash + 1, sequenceOf(id)) - workspace - W_TEXT;
}

export function replyId(id: Id): void {
  replyBulk(workspace + W_TEXT, writeId(id));
}

export function appendId(id: Id): void {
  appendBytes(workspace + W_TEXT, writeId(id));
}
