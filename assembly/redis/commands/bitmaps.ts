/** The commands on the bits of a string. Bit 0 is the highest bit of the first byte. */
import { copyVectors } from "../../base/bytes";
import { alignUp, pageBytes } from "../../base/layout";
import { ENCODING_RAW } from "../../base/wire";
import { SYNTAX_ERROR, choice, integerArgument, integerIn } from "../arguments";
import { charge, chargeBytes, temporary } from "../context";
import { nameEvent } from "../events";
import { AGAIN, READ, WRITE, put, remove, selectKey } from "../keyspace";
import { argumentAt, argumentCount, argumentLength } from "../parser";
import { appendText, beginError, fail, replyInteger, throwError } from "../reply";
import { openString, stringLength, stringPart } from "../stringValue";
import { ADDS, KEYS_FROM_SECOND, LOOKS_UP, ONE_KEY, READS, beginGroup, command } from "../table";
import { checkLength, editableString, putEdited } from "./strings";

const INVALID_OFFSET = "ERR bit offset is not an integer or out of range";
const INVALID_BIT = "ERR bit is not an integer or out of range";
const NUMBER_SIGN: u32 = 0x23;

/** The operators of BITOP, in the order of their words. */
const OPERATORS = "AND OR XOR NOT ONE DIFF DIFF1 ANDOR";
const AND: u32 = 0;
const OR: u32 = 1;
const XOR: u32 = 2;
const NOT: u32 = 3;
const ONE: u32 = 4;
/** From here on, the first source is combined with the union of the others. */
const DIFF: u32 = 5;
const DIFF1: u32 = 6;
const ANDOR: u32 = 7;
const FIRST_SOURCE: u32 = 3;

/** Argument `n` as the offset of a bit. With a `width`, `#3` stands for three times that. */
export function parseOffset(n: u32, width: u32 = 0): u32 {
  const at = argumentAt(n);
  const skipped = u32(width != 0 && argumentLength(n) != 0 && load<u8>(at) == NUMBER_SIGN);
  const number = u64(integerIn(at + skipped, argumentLength(n) - skipped, INVALID_OFFSET));
  const offset = skipped != 0 ? number * width : number;
  if (max<u64>(number, offset) > u32.MAX_VALUE) fail(INVALID_OFFSET);
  return u32(offset);
}

/** A bit of the open string. */
function bitAt(offset: u32): u32 {
  if (offset >> 3 >= stringLength()) return 0;
  return (u32(load<u8>(stringPart(offset >> 3, 1))) >> (7 - (offset & 7))) & 1;
}

function getBit(): void {
  const offset = parseOffset(2);
  openString(1, READ);
  replyInteger(bitAt(offset));
}

function setBit(): void {
  const offset = parseOffset(2);
  const bit = integerArgument(3, INVALID_BIT);
  if (u64(bit) > 1) fail(INVALID_BIT);
  openString(1, READ);
  const bytes = checkLength(max<u32>(stringLength(), (offset >> 3) + 1));
  const previous = bitAt(offset);
  // As in Redis, a write that changes nothing does not disturb a WATCH.
  if (previous != u32(bit) || bytes != stringLength()) {
    const at = editableString(offset >> 3, (offset >> 3) + 1) + (offset >> 3);
    store<u8>(at, load<u8>(at) ^ u8(((previous ^ u32(bit)) << 7) >> (offset & 7)));
    putEdited();
  }
  replyInteger(previous);
}

/** The bit at which the unit with an index starts. It may lie beyond the string. */
function offsetOfIndex(index: i64, unitBits: i64, bits: i64): i64 {
  const offset = min<i64>(max<i64>(index, -bits - 1), bits + 1) * unitBits;
  return max<i64>(0, index < 0 ? offset + bits : offset);
}

/** As in GETRANGE, an end before the start of the string still includes the first unit. */
function bitCount(): void {
  if (argumentCount == 3 || argumentCount > 5) fail(SYNTAX_ERROR);
  const start: i64 = argumentCount > 2 ? integerArgument(2) : 0;
  const end: i64 = argumentCount > 2 ? integerArgument(3) : -1;
  const unitBits: i64 = argumentCount == 5 && choice(4, "BYTE BIT") == 1 ? 1 : 8;
  openString(1, READ);
  const bits = 8 * i64(stringLength());
  const first = offsetOfIndex(start, unitBits, bits);
  const last = min<i64>(bits, offsetOfIndex(end, unitBits, bits) + unitBits) - 1;
  replyInteger(first > last || (start < 0 && end < 0 && start > end) ? 0 : countBits(first, last));
}

function countBits(first: i64, last: i64): i64 {
  const bytes = u32((last >> 3) - (first >> 3)) + 1;
  chargeBytes(bytes);
  let at = stringPart(u32(first >> 3), bytes);
  const end = at + bytes;
  const before = u32(load<u8>(at)) >> (8 - u32(first & 7));
  const after = (u32(load<u8>(end - 1)) << (u32(last & 7) + 1)) & 0xff;
  let count = -i64(popcnt(before) + popcnt(after));
  for (; at + 8 <= end; at += 8) count += popcnt(load<u64>(at));
  for (; at < end; at++) count += popcnt(u32(load<u8>(at)));
  return count;
}

/** Without an end, the string counts as followed by zeros. */
function bitPos(): void {
  const bit = integerArgument(2);
  if (u64(bit) > 1) fail("ERR The bit argument must be 1 or 0.");
  if (argumentCount > 6) fail(SYNTAX_ERROR);
  const start: i64 = argumentCount > 3 ? integerArgument(3) : 0;
  const unitBits: i64 = argumentCount == 6 && choice(5, "BYTE BIT") == 1 ? 1 : 8;
  const end: i64 = argumentCount > 4 ? integerArgument(4) : -1;
  if (!openString(1, READ)) {
    replyInteger(-bit);
    return;
  }
  const bits = 8 * i64(stringLength());
  const first = offsetOfIndex(start, unitBits, bits);
  const last = min<i64>(bits, offsetOfIndex(end, unitBits, bits) + unitBits) - 1;
  const found = first > last ? first : findBit(u64(bit), first, last);
  const isAfterEnd = first <= last && bit == 0 && argumentCount <= 4;
  replyInteger(found <= last ? found : isAfterEnd ? bits : -1);
}

/** Whether 64 bytes consist of one word. */
@inline
function isUniform(at: u32, word: u64): bool {
  const all = i64x2.splat(word);
  const low = v128.or(v128.xor(v128.load(at), all), v128.xor(v128.load(at, 16), all));
  const high = v128.or(v128.xor(v128.load(at, 32), all), v128.xor(v128.load(at, 48), all));
  return !v128.any_true(v128.or(low, high));
}

/** Returns an offset above `last` if there is none. It reads only as many pages as it needs. */
function findBit(bit: u64, first: i64, last: i64): i64 {
  const other = bit - 1;
  const end = u32(last >> 3) + 1;
  let mask = u64.MAX_VALUE >> u64(first & 7);
  for (let from = u32(first >> 3); from < end; from = (from | (pageBytes - 1)) + 1) {
    const bytes = min<u32>((from | (pageBytes - 1)) + 1, end) - from;
    charge(1 + (bytes >> 9));
    const at = stringPart(from, bytes);
    for (let n: u32 = 0; n < bytes; n += 8, mask = u64.MAX_VALUE) {
      for (; n + 64 < bytes && isUniform(at + n, other); n += 64) mask = u64.MAX_VALUE;
      const skipped = u32(clz(bswap<u64>(load<u64>(at + n) ^ other) & mask));
      // The last word may reach beyond the page.
      if (skipped >> 3 < min<u32>(8, bytes - n)) return 8 * i64(from + n) + skipped;
    }
  }
  return last + 1;
}

/** Combines `source` into `result`. For ONE, `seen` has the union of the earlier sources. */
@inline
function combineWith(operator: u32, result: u32, source: u32, seen: u32, bytes: u32): void {
  for (let at: u32 = 0; at < bytes; at += 16) {
    const bits = v128.load(source + at);
    let sum = v128.load(result + at);
    if (operator == OR) sum = v128.or(sum, bits);
    else if (operator == AND || operator == ANDOR) sum = v128.and(sum, bits);
    else if (operator == XOR || operator == NOT) sum = v128.xor(sum, bits);
    else if (operator == DIFF) sum = v128.andnot(bits, sum);
    else if (operator == DIFF1) sum = v128.andnot(sum, bits);
    else {
      sum = v128.bitselect(v128.not(v128.load(seen + at)), sum, bits);
      v128.store(seen + at, v128.or(v128.load(seen + at), bits));
    }
    v128.store(result + at, sum);
  }
}

/** With a constant operator, the loop has no branches. */
function combine(operator: u32, result: u32, source: u32, seen: u32, bytes: u32): void {
  if (operator == OR) combineWith(OR, result, source, seen, bytes);
  else if (operator == AND) combineWith(AND, result, source, seen, bytes);
  else if (operator == XOR || operator == NOT) combineWith(XOR, result, source, seen, bytes);
  else combineWith(operator, result, source, seen, bytes);
}

/** `bytes` of one page of the open string, followed by zeros if it ends before them. */
function paddedPart(offset: u32, bytes: u32, padding: u32): u32 {
  if (offset + bytes <= stringLength()) return stringPart(offset, bytes);
  memory.fill(padding, 0, bytes);
  const rest = stringLength() - offset;
  if (offset < stringLength()) copyVectors(padding, stringPart(offset, rest), rest);
  return padding;
}

/** Temporary bytes with one value, rounded up to whole vectors. */
function filled(bytes: u32, byte: u8): u32 {
  chargeBytes(bytes);
  const at = temporary(alignUp(bytes, 16));
  memory.fill(at, byte, bytes);
  return at;
}

/** A source that is shorter than the longest counts as followed by zeros. */
function bitOp(): void {
  const operator = choice(1, OPERATORS);
  const hasOneSource = argumentCount == FIRST_SOURCE + 1;
  if (operator == NOT ? !hasOneSource : operator >= DIFF && hasOneSource) failSources(operator);
  let bytes: u32 = 0;
  for (let n = FIRST_SOURCE; n < argumentCount; n++) {
    openString(n, READ);
    bytes = max<u32>(bytes, stringLength());
  }
  const result = filled(bytes, operator == AND || operator == NOT ? 0xff : 0);
  const seen = operator == ONE ? filled(bytes, 0) : 0;
  const padding = temporary(alignUp(min<u32>(bytes, pageBytes), 16));
  for (let n = argumentCount - 1; n >= FIRST_SOURCE; n--) {
    openString(n, AGAIN);
    chargeBytes(bytes);
    const step = operator >= DIFF && n != FIRST_SOURCE ? OR : operator;
    for (let at: u32 = 0; at < bytes; at += pageBytes) {
      const part = min<u32>(pageBytes, bytes - at);
      combine(step, result + at, paddedPart(at, part, padding), seen + at, part);
    }
  }
  selectKey(2, WRITE);
  nameEvent("set");
  if (bytes == 0) remove();
  else put(ENCODING_RAW, result, bytes, 0);
  replyInteger(bytes);
}

function failSources(operator: u32): void {
  if (operator == NOT) fail("ERR BITOP NOT must be called with a single source key.");
  beginError("ERR BITOP ");
  appendText(operator == DIFF ? "DIFF" : operator == DIFF1 ? "DIFF1" : "ANDOR");
  throwError(" must be called with at least two source keys.");
}

export function addBitmapCommands(): void {
  beginGroup("bitmap");
  command("setbit", 4, ADDS, ONE_KEY, setBit,
    "Sets or clears a bit of a string, and returns the previous one.",
    "SETBIT string 7 1; SETBIT string 7 0");
  command("getbit", 3, READS, ONE_KEY, getBit, "Returns a bit of a string.", "GETBIT string 7");
  command("bitcount", -2, READS, ONE_KEY, bitCount,
    "Counts the bits that are set in a string, or in a range of it.", "BITCOUNT string");
  command("bitpos", -3, READS, ONE_KEY, bitPos,
    "Finds the first bit that is set, or clear, in a string or in a range of it.",
    "BITPOS string 1; BITPOS string 0 10 -1 BIT");
  command("bitop", -4, ADDS | LOOKS_UP, KEYS_FROM_SECOND, bitOp,
    "Combines strings bit by bit, and stores the result.", "BITOP AND other string string2");
}
