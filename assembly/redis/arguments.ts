/** Reads the arguments of the current command by Redis' rules. An invalid one fails the command. */
import { sameBytes } from "../base/bytes";
import { parseNumber, parsed } from "../base/decimal";
import { PARSED, parseDouble, parseResult } from "./floats";
import { argumentAt, argumentCount, argumentLength } from "./parser";
import { fail } from "./reply";

export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";
export const NOT_A_FLOAT = "ERR value is not a valid float";
export const NOT_POSITIVE = "ERR value is out of range, must be positive";
const SPACE: u32 = 0x20;

/**
 * The position of argument `n` among `words`, which are in upper case and separated by spaces. It
 * is -1 if the argument is none of them, or is missing.
 */
export function wordIndex(n: u32, words: string): i32 {
  if (n >= argumentCount) return -1;
  const at = argumentAt(n);
  const length = argumentLength(n);
  // A number may stand where an option could, as in ZADD.
  if (u32(load<u8>(at)) < 0x41) return -1;
  const end = u32(words.length);
  let index = 0;
  let matched: u32 = 0;
  for (let i: u32 = 0; i <= end; i++) {
    const letter = i == end ? SPACE : u32(load<u8>(changetype<usize>(words) + (i << 1)));
    if (letter != SPACE) {
      // A digit has no other case.
      const caseBit = (letter >> 1) & 0x20;
      const isSame = matched < length && (u32(load<u8>(at + matched)) & ~caseBit) == letter;
      matched = isSame ? matched + 1 : u32.MAX_VALUE;
    } else if (matched == length) {
      return index;
    } else {
      index++;
      matched = 0;
    }
  }
  return -1;
}

@inline
export function isWord(n: u32, word: string): bool {
  return wordIndex(n, word) >= 0;
}

/** The bit for the `wordIndex` of an argument, or 0. */
export function optionBit(n: u32, words: string): u32 {
  const index = wordIndex(n, words);
  return index < 0 ? 0 : 1 << index;
}

/** Like `wordIndex`, for an argument that must be one of the words. */
export function choice(n: u32, words: string): u32 {
  const index = wordIndex(n, words);
  if (index < 0) fail(SYNTAX_ERROR);
  return u32(index);
}

export function equalsArgument(n: u32, at: u32, length: u32): bool {
  return argumentLength(n) == length && sameBytes(argumentAt(n), at, length);
}

export function areSameArguments(a: u32, b: u32): bool {
  return equalsArgument(a, argumentAt(b), argumentLength(b));
}

/** A signed 64-bit integer in its shortest form: no `+`, spaces, leading zeros or `-0`. */
export function integerIn(at: u32, length: u32, message: string): i64 {
  if (!parseNumber(at, length)) fail(message);
  return parsed;
}

export function integerArgument(n: u32, message: string = NOT_AN_INTEGER): i64 {
  return integerIn(argumentAt(n), argumentLength(n), message);
}

/** An integer of at least `least`. As in Redis, `message` also reports text that is no integer. */
export function integerAtLeast(n: u32, least: i64, message: string = NOT_POSITIVE): i64 {
  const value = integerArgument(n, message);
  if (value < least) fail(message);
  return value;
}

/** An integer that can be negated, such as the count of SRANDMEMBER. */
export function negatableInteger(n: u32): i64 {
  const value = integerArgument(n);
  if (value != i64.MIN_VALUE) return value;
  fail(
    "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
  );
  return 0;
}

export function doubleArgument(n: u32, message: string = NOT_A_FLOAT): f64 {
  const value = parseDouble(argumentAt(n), argumentLength(n));
  if (parseResult != PARSED) fail(message);
  return value;
}

/** The lower of a number that is not negative and `limit`. */
@inline
export function atMost(value: i64, limit: u32): u32 {
  return u32(min<i64>(value, limit));
}

/** Set by `parseMultiPop`: the argument after the keys, the index of its word, and the count. */
export let popKeysEnd: u32 = 0;
export let popSide: u32 = 0;
export let popCount: i64 = 0;

/** `numkeys key… SIDE [COUNT count]` from argument `n` on, as in LMPOP and ZMPOP. */
export function parseMultiPop(n: u32, sides: string): void {
  const keys = integerAtLeast(n, 1, "ERR numkeys should be greater than 0");
  popKeysEnd = n + 1 + atMost(keys, argumentCount);
  popSide = choice(popKeysEnd, sides);
  const hasCount = isWord(popKeysEnd + 1, "COUNT") && popKeysEnd + 2 < argumentCount;
  popCount = hasCount ? integerAtLeast(popKeysEnd + 2, 1, "ERR count should be greater than 0") : 1;
  if (argumentCount > popKeysEnd + (hasCount ? 3 : 1)) fail(SYNTAX_ERROR);
}

/** The ranks `rangeFrom` up to but excluding `rangeTo`. An empty range has two zeros. */
export let rangeFrom: u32 = 0;
export let rangeTo: u32 = 0;

export function setRange(from: i64, to: i64): void {
  rangeFrom = from < to ? u32(from) : 0;
  rangeTo = from < to ? u32(to) : 0;
}

/** Converts the inclusive indexes of LRANGE or ZRANGE, which count from the end if negative. */
export function setIndexRange(start: i64, stop: i64, count: u32): void {
  const last = min<i64>(stop < 0 ? count + stop : stop, i64(count) - 1);
  setRange(max<i64>(0, start < 0 ? count + start : start), last + 1);
}

/** The first offset that is no space in the sense of C's `isspace`, or `end`. */
export function skipSpaces(at: u32, end: u32): u32 {
  while (at < end && (u32(load<u8>(at)) == SPACE || u32(load<u8>(at)) - 9 < 5)) at++;
  return at;
}
