/** Parses the arguments of commands by Redis' rules. The `parse…` functions throw `ReplyError`. */
import { isDatabase } from '../../base/databases.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { Arguments } from './redisCommand.js';

export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';

const INT32_LIMIT = 2 ** 31;
const INT64_MAX = 2n ** 63n - 1n;
const INT64_MIN = -(2n ** 63n);

const MAX_INTEGER_BYTES = 20;
/** A number with this many digits is exact as a double. */
const MAX_SAFE_DIGITS = 15;
/** Longer than the name of any option. */
const MAX_KEYWORD_BYTES = 32;
const ZERO = 0x30;

const INTEGER = /^(0|-?[1-9]\d*)$/;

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
export function parseAtLeast(bytes: Buffer, min: number, message: string): number {
  const value = parseInteger(bytes, message);
  if (value < min) throw new ReplyError(message);
  return value;
}

/** Throws `ReplyError` unless `bytes` are the number of a database. */
export function parseDatabase(bytes: Buffer): number {
  const index = parseInteger(bytes);
  if (index < -INT32_LIMIT || index >= INT32_LIMIT) {
    throw new ReplyError(
      `ERR value is out of range, value must between ${-INT32_LIMIT} and ${INT32_LIMIT - 1}`,
    );
  }
  if (!isDatabase(index)) throw new ReplyError('ERR DB index is out of range');
  return index;
}
