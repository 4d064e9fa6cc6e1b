/** Parses the arguments of commands by Redis' rules. The `parse…` functions throw `ReplyError`. */
import { isDatabase } from '../../base/databases.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { Arguments } from './redisCommand.js';

export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';

const INT32_LIMIT = 2 ** 31;

const MAX_INTEGER_BYTES = 20;
/** Longer than the name of any option. */
const MAX_KEYWORD_BYTES = 32;

const INTEGER = /^(0|-?[1-9]\d*)$/;

/** An argument that the arity guarantees. */
export function argument(args: Arguments, at: number): Buffer {
  return args[at] as Buffer;
}

/** An option's name in upper case; empty if the argument is missing or too long to be one. */
export function keyword(bytes: Buffer | undefined): string {
  if (bytes === undefined || bytes.length > MAX_KEYWORD_BYTES) return '';
  return bytes.toString('latin1').replace(/[a-z]+/g, (letters) => letters.toUpperCase());
}

/**
 * A signed 64-bit integer in its shortest form: no `+`, spaces, leading zeros or `-0`. It is
 * rounded beyond 2^53, which is harmless for an index or a count.
 */
export function parseInteger(bytes: Buffer, message = NOT_AN_INTEGER): number {
  const text = bytes.toString('latin1', 0, MAX_INTEGER_BYTES + 1);
  if (!INTEGER.test(text) || BigInt.asIntN(64, BigInt(text)) !== BigInt(text))
    throw new ReplyError(message);
  return Number(text);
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
