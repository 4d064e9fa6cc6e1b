/** The commands on the bits of a string. Bit 0 is the highest bit of the first byte. */
import { ENCODING_RAW } from "../../base/wire";
import { scratchAt } from "../../commands/response";
import { SYNTAX_ERROR, choice, integerArgument, integerAtLeast } from "../arguments";
import { chargeBytes } from "../context";
import { READ, expiryMs, length, put, valuePart } from "../keyspace";
import { argumentCount } from "../parser";
import { fail, replyInteger } from "../reply";
import { ADDS, ONE_KEY, READS, beginGroup, command } from "../table";
import { checkLength, editableString, openString } from "./strings";

const INVALID_OFFSET = "ERR bit offset is not an integer or out of range";
const INVALID_BIT = "ERR bit is not an integer or out of range";

function parseOffset(): u32 {
  const offset = integerAtLeast(2, 0, INVALID_OFFSET);
  if (offset > i64(u32.MAX_VALUE)) fail(INVALID_OFFSET);
  return u32(offset);
}

/** A bit of the open string. */
function bitAt(offset: u32): u32 {
  if (offset >> 3 >= length()) return 0;
  return (u32(load<u8>(valuePart(offset >> 3, 1))) >> (7 - (offset & 7))) & 1;
}

function getBit(): void {
  const offset = parseOffset();
  openString(1, READ);
  replyInteger(bitAt(offset));
}

function setBit(): void {
  const offset = parseOffset();
  const bit = integerArgument(3, INVALID_BIT);
  if (u64(bit) > 1) fail(INVALID_BIT);
  openString(1, READ);
  const bytes = checkLength(max<u32>(length(), (offset >> 3) + 1));
  const previous = bitAt(offset);
  // As in Redis, a write that changes nothing does not disturb a WATCH.
  if (previous != u32(bit) || bytes != length()) {
    const at = editableString(bytes) + (offset >> 3);
    store<u8>(at, load<u8>(at) ^ u8(((previous ^ u32(bit)) << 7) >> (offset & 7)));
    put(ENCODING_RAW, scratchAt(), bytes, expiryMs);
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
  const bits = 8 * i64(length());
  const first = offsetOfIndex(start, unitBits, bits);
  const last = min<i64>(bits, offsetOfIndex(end, unitBits, bits) + unitBits) - 1;
  replyInteger(first > last || (start < 0 && end < 0 && start > end) ? 0 : countBits(first, last));
}

function countBits(first: i64, last: i64): i64 {
  const bytes = u32((last >> 3) - (first >> 3)) + 1;
  chargeBytes(bytes);
  let at = valuePart(u32(first >> 3), bytes);
  const end = at + bytes;
  const before = u32(load<u8>(at)) >> (8 - u32(first & 7));
  const after = (u32(load<u8>(end - 1)) << (u32(last & 7) + 1)) & 0xff;
  let count = -i64(popcnt(before) + popcnt(after));
  for (; at + 8 <= end; at += 8) count += popcnt(load<u64>(at));
  for (; at < end; at++) count += popcnt(u32(load<u8>(at)));
  return count;
}

export function addBitmapCommands(): void {
  beginGroup("bitmap");
  command("setbit", 4, ADDS, ONE_KEY, setBit,
    "Sets or clears a bit of a string, and returns the previous one.",
    "SETBIT string 7 1; SETBIT string 7 0");
  command("getbit", 3, READS, ONE_KEY, getBit, "Returns a bit of a string.", "GETBIT string 7");
  command("bitcount", -2, READS, ONE_KEY, bitCount,
    "Counts the bits that are set in a string, or in a range of it.", "BITCOUNT string");
}
