/** Parses the arguments of commands by Redis' rules. The `parse…` functions throw `ReplyError`. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import type { Arguments } from './redisCommand.js';

export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';
export const NOT_A_FLOAT = 'ERR value is not a valid float';
export const NOT_POSITIVE = 'ERR value is out of range, must be positive';

export const INT64_MAX = 2n ** 63n - 1n;
export const INT64_MIN = -(2n ** 63n);

const MAX_INTEGER_BYTES = 20;
/** A number with this many digits is exact as a double. */
const MAX_SAFE_DIGITS = 15;
/** Longer than the name of any option. */
const MAX_KEYWORD_BYTES = 32;
const ZERO = 0x30;

const INTEGER = /^(0|-?[1-9]\d*)$/;
const DECIMAL = /^[+-]?(\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITY = /^[+-]?inf(inity)?$/i;

/** An argument that the arity guarantees. */
export function argument(args: Arguments, at: number): Buffer {
  return args[at] as Buffer;
}

/** An option's name in upper case; empty if the argument is missing or too long to be one. */
export function keyword(bytes: Buffer | undefined): string {
  if (bytes === undefined || bytes.length > MAX_KEYWORD_BYTES) return '';
  let text = '';
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    text += String.fromCharCode(byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte);
  }
  return text;
}

/** The common case of an integer: not negative, and exact as a double. Otherwise NaN. */
function toShortInteger(bytes: Buffer): number {
  if (
    bytes.length === 0 ||
    bytes.length > MAX_SAFE_DIGITS ||
    (bytes[0] === ZERO && bytes.length > 1)
  )
    return Number.NaN;
  let value = 0;
  for (let at = 0; at < bytes.length; at++) {
    const digit = (bytes[at] as number) - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  return value;
}

/** A signed 64-bit integer in its shortest form: no `+`, spaces, leading zeros or `-0`. */
export function toInt64(bytes: Buffer): bigint | undefined {
  const short = toShortInteger(bytes);
  if (!Number.isNaN(short)) return BigInt(short);
  if (bytes.length > MAX_INTEGER_BYTES) return undefined;
  const text = bytes.toString('latin1');
  if (!INTEGER.test(text)) return undefined;
  const value = BigInt(text);
  return value >= INT64_MIN && value <= INT64_MAX ? value : undefined;
}

export function parseInt64(bytes: Buffer, message = NOT_AN_INTEGER): bigint {
  const value = toInt64(bytes);
  if (value === undefined) throw new ReplyError(message);
  return value;
}

/** Like `parseInt64`, but rounded beyond 2^53, which is harmless for an index or a count. */
export function parseInteger(bytes: Buffer, message = NOT_AN_INTEGER): number {
  const short = toShortInteger(bytes);
  return Number.isNaN(short) ? Number(parseInt64(bytes, message)) : short;
}

/** An integer of at least `min`. As in Redis, `message` also reports text that is no integer. */
export function parseAtLeast(bytes: Buffer, min: number, message = NOT_POSITIVE): number {
  const value = parseInteger(bytes, message);
  if (value < min) throw new ReplyError(message);
  return value;
}

/** `numkeys key… SIDE [COUNT count]`, the arguments of LMPOP and ZMPOP. */
export function parseMultiPop<Side extends string>(args: Arguments, sides: readonly Side[]) {
  const sideAt = 2 + parseAtLeast(argument(args, 1), 1, 'ERR numkeys should be greater than 0');
  const side = sides.find((name) => name === keyword(args[sideAt]));
  if (side === undefined) throw new ReplyError(SYNTAX_ERROR);
  const countText = keyword(args[sideAt + 1]) === 'COUNT' ? args[sideAt + 2] : undefined;
  const count = countText ? parseAtLeast(countText, 1, 'ERR count should be greater than 0') : 1;
  if (args.length > sideAt + (countText ? 3 : 1)) throw new ReplyError(SYNTAX_ERROR);
  return { keys: args.slice(2, sideAt), side, count };
}

/** An integer that can be negated, such as the count of SRANDMEMBER. */
export function parseNegatable(bytes: Buffer): number {
  const value = parseInt64(bytes);
  if (value !== INT64_MIN) return Number(value);
  throw new ReplyError(
    `ERR value is out of range, value must between ${-INT64_MAX} and ${INT64_MAX}`,
  );
}

/** The syntax of C's `strtod`, without spaces, NaN and numbers that overflow or round to zero. */
export function toDouble(bytes: Buffer): number | undefined {
  chargeWork(COST.number + bytes.length * COST.step);
  const text = bytes.toString('latin1');
  const decimal = DECIMAL.exec(text);
  if (decimal !== null) return ifInRange(Number(text), decimal[1] as string);
  if (INFINITY.test(text)) return text.startsWith('-') ? -Infinity : Infinity;
  const hexadecimal = HEXADECIMAL.exec(text);
  if (hexadecimal === null) return undefined;
  const [, sign, whole = '', fraction = '', exponent = '0'] = hexadecimal;
  const digits = whole + fraction;
  const value = Number(`0x${digits}`) * 2 ** (Number(exponent) - 4 * fraction.length);
  return ifInRange(sign === '-' ? -value : value, digits);
}

function ifInRange(value: number, digits: string): number | undefined {
  return Number.isFinite(value) && (value !== 0 || !/[^0.]/.test(digits)) ? value : undefined;
}

export function parseDouble(bytes: Buffer, message = NOT_A_FLOAT): number {
  const value = toDouble(bytes);
  if (value === undefined) throw new ReplyError(message);
  return value;
}

/**
 * Converts the inclusive indexes of LRANGE or ZRANGE, which count from the end if negative, to the
 * positions `from` up to but excluding `to`. An empty range is `[0, 0]`.
 */
export function indexRange(start: number, stop: number, count: number): [from: number, to: number] {
  const from = Math.max(0, start < 0 ? count + start : start);
  const to = Math.min(count, (stop < 0 ? count + stop : stop) + 1);
  return from < to ? [from, to] : [0, 0];
}
