/** The commands on strings that hold a number. */

import { asBuffer } from '../../base/asBuffer.js';
import { latin1Bytes } from '../../base/byteRanges.js';
import { type Reply, ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { ENCODING_UTF8 } from '../../protocol/wire.js';
import {
  argument,
  INT64_MAX,
  INT64_MIN,
  keyword,
  NOT_A_FLOAT,
  NOT_AN_INTEGER,
  parseInt64,
} from './arguments.js';
import { isTimeOption, parseExpiry, type TimeArgument } from './expiry.js';
import type { Item, Keyspace } from './keyspace.js';
import {
  add,
  formatLongDouble,
  isInfinite,
  isLess,
  type LongDouble,
  MAX_FINITE,
  negate,
  parseLongDouble,
} from './longDouble.js';
import { type Arguments, commandsOfGroup, countedAs } from './redisCommand.js';
import { readString } from './strings.js';

const INITIAL_TEXT = Buffer.from('0');
const CROSSED_BOUNDS = "ERR LBOUND can't be greater than UBOUND";

/** Throws if the sum does not fit in 64 bits. */
export function addIntegers(a: bigint, b: bigint): bigint {
  const sum = a + b;
  if (sum < INT64_MIN || sum > INT64_MAX) {
    throw new ReplyError('ERR increment or decrement would overflow');
  }
  return sum;
}

/** The text of the sum. Throws if it is not finite. */
export function addFloats(a: LongDouble, b: LongDouble): string {
  const sum = add(a, b);
  if (isInfinite(sum)) throw new ReplyError('ERR increment would produce NaN or Infinity');
  return formatLongDouble(sum);
}

/** As in the native INCR, a serialized value is no number: MessagePack's 49 is the byte of "1". */
function textOf(item: Item | undefined, message: string): Buffer {
  if (item === undefined) return INITIAL_TEXT;
  if (item.kind > ENCODING_UTF8) throw new ReplyError(message);
  return asBuffer(item.value);
}

const integerOf = (item: Item | undefined): bigint => parseInt64(textOf(item, NOT_AN_INTEGER));
const floatOf = (item: Item | undefined): LongDouble => parseLongDouble(textOf(item, NOT_A_FLOAT));

/** The encoding is that of the native INCR, so that it does not matter which of them ran. */
function writeCounter(keyspace: Keyspace, key: Buffer, text: string, expiryMs?: number): void {
  keyspace.set(key, { kind: ENCODING_UTF8, value: latin1Bytes(text), expiryMs });
}

function increment(keyspace: Keyspace, args: Arguments, delta: bigint): Reply {
  const key = argument(args, 1);
  const item = readString(keyspace, key);
  const sum = addIntegers(integerOf(item), delta);
  // A number is printed several times faster than a bigint.
  const rounded = Number(sum);
  const result = Number.isSafeInteger(rounded) ? rounded : sum;
  writeCounter(keyspace, key, `${result}`, item?.expiryMs);
  return result;
}

function incrBy(keyspace: Keyspace, args: Arguments): Reply {
  return increment(keyspace, args, parseInt64(argument(args, 2)));
}

function decrBy(keyspace: Keyspace, args: Arguments): Reply {
  const delta = parseInt64(argument(args, 2));
  if (delta === INT64_MIN) throw new ReplyError('ERR decrement would overflow');
  return increment(keyspace, args, -delta);
}

function incrByFloat(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const item = readString(keyspace, key);
  const sum = addFloats(floatOf(item), parseLongDouble(argument(args, 2)));
  writeCounter(keyspace, key, sum, item?.expiryMs);
  return sum;
}

interface IncrExOptions {
  delta?: bigint | LongDouble;
  lower?: Buffer;
  upper?: Buffer;
  saturates?: boolean;
  expiry?: TimeArgument;
  persists?: boolean;
  /** ENX: the expiry applies only to a key that has none. */
  keepsExpiry?: boolean;
}

/** The new value, or undefined if it would be out of bounds, and the reply. */
type Outcome = [text: string | undefined, reply: Reply];

function parseFloatDelta(bytes: Buffer): LongDouble {
  const delta = parseLongDouble(bytes, 'ERR Increment is not a valid float');
  if (isInfinite(delta)) throw new ReplyError('ERR BYFLOAT increment cannot be Infinity');
  return delta;
}

/** Unlike SET, INCREX refuses a repeated option. */
function parseIncrExOptions(args: Arguments): IncrExOptions {
  const options: IncrExOptions = {};
  for (let at = 2; at < args.length; at++) {
    const option = keyword(args[at]);
    const hasOperand = at + 1 < args.length;
    const { delta, lower, upper, saturates, expiry, persists, keepsExpiry } = options;
    if (option === 'BYINT' && hasOperand && delta === undefined) {
      const message = 'ERR Increment is not an integer or out of range';
      options.delta = parseInt64(argument(args, ++at), message);
    } else if (option === 'BYFLOAT' && hasOperand && delta === undefined) {
      options.delta = parseFloatDelta(argument(args, ++at));
    } else if (option === 'LBOUND' && hasOperand && !lower) options.lower = argument(args, ++at);
    else if (option === 'UBOUND' && hasOperand && !upper) options.upper = argument(args, ++at);
    else if (option === 'SATURATE' && !saturates) options.saturates = true;
    else if (option === 'ENX' && !keepsExpiry && !persists) options.keepsExpiry = true;
    else if (option === 'PERSIST' && !expiry && !persists && !keepsExpiry) options.persists = true;
    else if (isTimeOption(option) && hasOperand && !expiry && !persists) {
      options.expiry = { option, time: argument(args, ++at) };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return options;
}

/** Checks the bounds, and returns the increment as a function of the item. */
function boundedInteger(delta: bigint, options: IncrExOptions): (item?: Item) => Outcome {
  const problem = 'is not an integer or out of range';
  const lower = options.lower ? parseInt64(options.lower, `ERR LBOUND ${problem}`) : INT64_MIN;
  const upper = options.upper ? parseInt64(options.upper, `ERR UBOUND ${problem}`) : INT64_MAX;
  if (lower > upper) throw new ReplyError(CROSSED_BOUNDS);
  return (item) => {
    const previous = integerOf(item);
    const sum = previous + delta;
    const value = sum < lower ? lower : sum > upper ? upper : sum;
    if (value !== sum && !options.saturates) return [undefined, [previous, 0]];
    const applied = value - previous;
    if (applied < INT64_MIN || applied > INT64_MAX) {
      throw new ReplyError('ERR applied increment would overflow');
    }
    return [String(value), [value, applied]];
  };
}

function floatReply(text: string): Reply {
  return { type: 'double', value: Number(text), text };
}

/** Like `boundedInteger`. */
function boundedFloat(delta: LongDouble, options: IncrExOptions): (item?: Item) => Outcome {
  const parseBound = (name: string, bytes: Buffer | undefined, absent: LongDouble): LongDouble =>
    bytes ? parseLongDouble(bytes, `ERR ${name} is not a valid float`) : absent;
  const lower = parseBound('LBOUND', options.lower, negate(MAX_FINITE));
  const upper = parseBound('UBOUND', options.upper, MAX_FINITE);
  if (isLess(upper, lower)) throw new ReplyError(CROSSED_BOUNDS);
  return (item) => {
    const previous = floatOf(item);
    if (isInfinite(previous)) throw new ReplyError('ERR value cannot be Infinity');
    const sum = add(previous, delta);
    const value = isLess(sum, lower) ? lower : isLess(upper, sum) ? upper : sum;
    if ((value !== sum || isInfinite(sum)) && !options.saturates) {
      return [undefined, [formatLongDouble(previous), '0'].map(floatReply)];
    }
    const applied = add(value, negate(previous));
    if (isInfinite(applied)) throw new ReplyError('ERR applied increment would be Infinity');
    const text = formatLongDouble(value);
    return [text, [text, formatLongDouble(applied)].map(floatReply)];
  };
}

function incrEx(keyspace: Keyspace, args: Arguments): Reply {
  const options = parseIncrExOptions(args);
  const { delta = 1n, expiry, persists, keepsExpiry } = options;
  const apply =
    typeof delta === 'bigint' ? boundedInteger(delta, options) : boundedFloat(delta, options);
  if (keepsExpiry && !expiry) throw new ReplyError('ERR ENX flag requires an expiration');
  const givenMs = expiry && parseExpiry(keyspace, expiry, 'increx');
  const key = argument(args, 1);
  const item = readString(keyspace, key);
  const [text, reply] = apply(item);
  const currentMs = persists ? undefined : item?.expiryMs;
  const expiryMs = keepsExpiry ? (currentMs ?? givenMs) : (givenMs ?? currentMs);
  if (text !== undefined) writeCounter(keyspace, key, text, expiryMs);
  return reply;
}

const { write } = commandsOfGroup('string');

export const COUNTER_COMMANDS = [
  write('incr', 2, (keyspace, args) => increment(keyspace, args, 1n), 'Adds 1 to an integer.'),
  write(
    'decr',
    2,
    (keyspace, args) => increment(keyspace, args, -1n),
    'Subtracts 1 from an integer.',
  ),
  write('incrby', 3, incrBy, 'Adds to an integer.'),
  write('decrby', 3, decrBy, 'Subtracts from an integer.'),
  write('incrbyfloat', 3, incrByFloat, 'Adds to a floating-point number.'),
  write('increx', -2, incrEx, 'Adds to a number within bounds, and sets its expiry.'),
].map((row) => countedAs(['incr'], row));
