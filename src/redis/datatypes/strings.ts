/** The commands on strings, except counters. A plain item of any encoding reads as its bytes. */

import { createRequire } from 'node:module';
import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { OK, type Reply, ReplyError, SYNTAX_ERROR, WRONG_TYPE } from '../../protocol/resp/reply.js';
import { ENCODING_RAW, TYPE_MASK } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseInt64, parseInteger } from './arguments.js';
import { isTimeOption, parseExpiry, type TimeArgument, type TimeOption } from './expiry.js';
import type { Access, Item, Keyspace } from './keyspace.js';
import {
  ALL_KEYS,
  type Arguments,
  arityError,
  commandsOfGroup,
  countedAs,
  type KeySpec,
} from './redisCommand.js';
import { boundedReply } from './replyLimit.js';

export const TOO_LONG = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)';
const INVALID_KEY_COUNT = 'ERR invalid numkeys value';
const MAX_KEY_COUNT = 2 ** 31 - 1;
const DIGEST_DIGITS = 16;
const EMPTY = Buffer.alloc(0);
const KEYS_WITH_VALUES: KeySpec = { first: 1, last: -1, step: 2 };

const COMPARISONS = ['IFEQ', 'IFNE', 'IFDEQ', 'IFDNE'];
/** The options of each command, in addition to EX, PX, EXAT and PXAT. */
const SET_OPTIONS = ['NX', 'XX', 'GET', 'KEEPTTL', ...COMPARISONS];
const GETEX_OPTIONS = ['PERSIST'];
const MSETEX_OPTIONS = ['NX', 'XX', 'KEEPTTL'];

interface Comparison {
  /** One of `COMPARISONS`. */
  readonly option: string;
  readonly operand: Buffer;
}

interface Options {
  presence?: 'NX' | 'XX';
  comparison?: Comparison;
  /** A `TimeOption`, KEEPTTL or PERSIST. */
  expiryOption?: string;
  expiry?: TimeArgument;
  returnsPrevious?: boolean;
}

interface Xxh3 {
  xxh64(input: Uint8Array): bigint;
}

/** A native module, loaded on first use because few applications need digests. */
let xxh3: Xxh3 | undefined;

function digestOf(value: Uint8Array): string {
  chargeWork(value.length * COST.byte);
  xxh3 ??= (createRequire(import.meta.url)('@node-rs/xxhash') as { xxh3: Xxh3 }).xxh3;
  return xxh3.xxh64(value).toString(16).padStart(DIGEST_DIGITS, '0');
}

const isString = (item: Item): boolean => (item.kind & TYPE_MASK) === 0;

/** Throws WRONGTYPE if the key holds anything but a string. */
export function readString(keyspace: Keyspace, key: Buffer, access?: Access): Item | undefined {
  const item = keyspace.get(key, access);
  if (item !== undefined && !isString(item)) throw new ReplyError(WRONG_TYPE);
  return item;
}

function writeString(keyspace: Keyspace, key: Buffer, value: Uint8Array, expiryMs?: number): void {
  keyspace.set(key, { kind: ENCODING_RAW, value, expiryMs });
}

/** An option may be repeated, and its last argument counts, but it excludes its alternatives. */
function sameOption<T extends string>(previous: string | undefined, option: T): T {
  if (previous !== undefined && previous !== option) throw new ReplyError(SYNTAX_ERROR);
  return option;
}

function parseOptions(args: Arguments, from: number, allowed: readonly string[]): Options {
  const options: Options = {};
  for (let at = from; at < args.length; at++) {
    const option = keyword(args[at]);
    const hasOperand = at + 1 < args.length;
    if (isTimeOption(option) && hasOperand) {
      options.expiryOption = sameOption(options.expiryOption, option);
      options.expiry = { option, time: argument(args, ++at) };
    } else if (!allowed.includes(option)) {
      throw new ReplyError(SYNTAX_ERROR);
    } else if (option === 'NX' || option === 'XX') {
      options.presence = sameOption(options.presence, option);
    } else if (option === 'KEEPTTL' || option === 'PERSIST') {
      options.expiryOption = sameOption(options.expiryOption, option);
    } else if (option === 'GET') {
      options.returnsPrevious = true;
    } else {
      // Redis accepts NX or XX after a comparison, but not before it.
      if (!hasOperand || options.presence !== undefined) throw new ReplyError(SYNTAX_ERROR);
      sameOption(options.comparison?.option, option);
      options.comparison = { option, operand: argument(args, ++at) };
    }
  }
  return options;
}

function satisfies(item: Item | undefined, { option, operand }: Comparison): boolean {
  const wantsEqual = option === 'IFEQ' || option === 'IFDEQ';
  if (item === undefined) return !wantsEqual;
  if (!isString(item)) throw new ReplyError(WRONG_TYPE);
  if (option === 'IFEQ' || option === 'IFNE') return operand.equals(item.value) === wantsEqual;
  if (operand.length !== DIGEST_DIGITS) {
    throw new ReplyError(`ERR must be exactly ${DIGEST_DIGITS} hexadecimal characters`);
  }
  return (operand.toString('latin1').toLowerCase() === digestOf(item.value)) === wantsEqual;
}

function hasPresence(keyspace: Keyspace, key: Buffer, { presence }: Options): boolean {
  return (
    presence === undefined || (keyspace.get(key, 'write') !== undefined) === (presence === 'XX')
  );
}

function keptExpiry(keyspace: Keyspace, key: Buffer, options: Options): number | undefined {
  return options.expiryOption === 'KEEPTTL' ? keyspace.get(key, 'write')?.expiryMs : undefined;
}

function get(keyspace: Keyspace, args: Arguments): Reply {
  return readString(keyspace, argument(args, 1))?.value ?? null;
}

function set(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const options = parseOptions(args, 3, SET_OPTIONS);
  const { expiry, comparison, returnsPrevious } = options;
  const expiryMs = expiry && parseExpiry(keyspace, expiry, 'set');
  const previous = returnsPrevious ? get(keyspace, args) : null;
  if (!hasPresence(keyspace, key, options)) return previous;
  // Redis reads the key for the comparison only if it exists, so an absent one is no miss.
  if (comparison && !satisfies(keyspace.get(key, 'read', false), comparison)) return previous;
  writeString(keyspace, key, argument(args, 2), expiryMs ?? keptExpiry(keyspace, key, options));
  return returnsPrevious ? previous : OK;
}

function setExpiring(name: string, option: TimeOption) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const expiryMs = parseExpiry(keyspace, { option, time: argument(args, 2) }, name);
    writeString(keyspace, argument(args, 1), argument(args, 3), expiryMs);
    return OK;
  };
}

function getSet(keyspace: Keyspace, args: Arguments): Reply {
  const previous = get(keyspace, args);
  writeString(keyspace, argument(args, 1), argument(args, 2));
  return previous;
}

function getDel(keyspace: Keyspace, args: Arguments): Reply {
  const previous = get(keyspace, args);
  if (previous !== null) keyspace.delete(argument(args, 1));
  return previous;
}

function getEx(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const { expiry, expiryOption } = parseOptions(args, 2, GETEX_OPTIONS);
  const item = readString(keyspace, key);
  if (item === undefined) return null;
  const expiryMs = expiry && parseExpiry(keyspace, expiry, 'getex');
  if (expiry !== undefined || (expiryOption === 'PERSIST' && item.expiryMs !== undefined)) {
    keyspace.set(key, { kind: item.kind, value: item.value, expiryMs });
  }
  return item.value;
}

function delEx(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length !== 2 && args.length !== 4) throw new ReplyError(arityError({ name: 'delex' }));
  const key = argument(args, 1);
  const item = keyspace.get(key, args.length === 4 ? 'read' : 'write');
  if (item === undefined) return 0;
  if (args.length === 4) {
    if (!isString(item)) {
      throw new ReplyError('ERR Key should be of string type if conditions are specified');
    }
    const option = keyword(args[2]);
    if (!COMPARISONS.includes(option)) {
      throw new ReplyError('ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE');
    }
    if (!satisfies(item, { option, operand: argument(args, 3) })) return 0;
  }
  return Number(keyspace.delete(key));
}

function digest(keyspace: Keyspace, args: Arguments): Reply {
  const item = readString(keyspace, argument(args, 1));
  return item === undefined ? null : digestOf(item.value);
}

function mget(keyspace: Keyspace, args: Arguments): Reply {
  const values = args.slice(1).map((key) => {
    const item = keyspace.get(key);
    return item !== undefined && isString(item) ? item.value : null;
  });
  return boundedReply(keyspace, values);
}

/** Sets all of the alternating keys and values and returns 1, or sets none and returns 0. */
function setAll(keyspace: Keyspace, entries: Arguments, options: Options): number {
  const expiryMs = options.expiry && parseExpiry(keyspace, options.expiry, 'msetex');
  for (let at = 0; at < entries.length; at += 2) {
    if (!hasPresence(keyspace, argument(entries, at), options)) return 0;
    checkLength(keyspace, argument(entries, at + 1).length);
  }
  for (let at = 0; at < entries.length; at += 2) {
    const key = argument(entries, at);
    const value = argument(entries, at + 1);
    writeString(keyspace, key, value, expiryMs ?? keptExpiry(keyspace, key, options));
  }
  return 1;
}

function entriesOf(name: string, args: Arguments): Arguments {
  if (args.length % 2 === 0) throw new ReplyError(arityError({ name }));
  return args.slice(1);
}

function mset(keyspace: Keyspace, args: Arguments): Reply {
  setAll(keyspace, entriesOf('mset', args), {});
  return OK;
}

function msetNx(keyspace: Keyspace, args: Arguments): Reply {
  return setAll(keyspace, entriesOf('msetnx', args), { presence: 'NX' });
}

function msetEx(keyspace: Keyspace, args: Arguments): Reply {
  const count = parseAtLeast(argument(args, 1), 1, INVALID_KEY_COUNT);
  if (count > MAX_KEY_COUNT) throw new ReplyError(INVALID_KEY_COUNT);
  const end = 2 + 2 * count;
  if (end > args.length) throw new ReplyError('ERR wrong number of key-value pairs');
  return setAll(keyspace, args.slice(2, end), parseOptions(args, end, MSETEX_OPTIONS));
}

/** Also charges for building a value of this length. */
export function checkLength(keyspace: Keyspace, length: number): void {
  if (length > keyspace.maxValueBytes) throw new ReplyError(TOO_LONG);
  chargeWork(length * COST.byte);
}

function append(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const suffix = argument(args, 2);
  const item = readString(keyspace, key, 'write');
  const prefix = item?.value ?? EMPTY;
  checkLength(keyspace, prefix.length + suffix.length);
  writeString(keyspace, key, Buffer.concat([prefix, suffix]), item?.expiryMs);
  return prefix.length + suffix.length;
}

function strlen(keyspace: Keyspace, args: Arguments): Reply {
  return readString(keyspace, argument(args, 1))?.value.length ?? 0;
}

/** Unlike LRANGE, an end before the start of the string still includes the first byte. */
function getRange(keyspace: Keyspace, args: Arguments): Reply {
  const start = parseInt64(argument(args, 2));
  const end = parseInt64(argument(args, 3));
  const value = readString(keyspace, argument(args, 1))?.value ?? EMPTY;
  if (start < 0n && start > end) return EMPTY;
  const offsetOf = (index: bigint): number =>
    Math.max(0, Number(index) + (index < 0n ? value.length : 0));
  return asBuffer(value).subarray(offsetOf(start), offsetOf(end) + 1);
}

function setRange(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const offset = parseInteger(argument(args, 2));
  if (offset < 0) throw new ReplyError('ERR offset is out of range');
  const patch = argument(args, 3);
  const item = readString(keyspace, key, 'write');
  const previous = item?.value ?? EMPTY;
  if (patch.length === 0) return previous.length;
  checkLength(keyspace, offset + patch.length);
  chargeWork(previous.length * COST.byte);
  const value = Buffer.alloc(Math.max(previous.length, offset + patch.length));
  value.set(previous);
  value.set(patch, offset);
  writeString(keyspace, key, value, item?.expiryMs);
  return value.length;
}

const { read, write } = commandsOfGroup('string');

export const STRING_COMMANDS = [
  read('get', 2, get, 'Returns a string.'),
  write('set', -3, set, 'Sets a string, optionally with an expiry or on a condition.'),
  write('setnx', 3, msetNx, 'Sets a string if the key does not exist.'),
  write('setex', 4, setExpiring('setex', 'EX'), 'Sets a string and its TTL in seconds.'),
  write('psetex', 4, setExpiring('psetex', 'PX'), 'Sets a string and its TTL in milliseconds.'),
  write('getset', 3, getSet, 'Sets a string and returns the previous one.'),
  countedAs(['delete'], write('getdel', 2, getDel, 'Returns a string and deletes it.')),
  countedAs(
    ['get', 'touch'],
    write('getex', -2, getEx, 'Returns a string and changes its expiry.'),
  ),
  countedAs(
    ['delete'],
    write('delex', -2, delEx, 'Deletes a key, optionally depending on its value or digest.'),
  ),
  read('digest', 2, digest, 'Returns the XXH3 hash of a string.'),
  read('mget', -2, mget, 'Returns several strings.', ALL_KEYS),
  write('mset', -3, mset, 'Sets several strings.', KEYS_WITH_VALUES),
  write('msetnx', -3, msetNx, 'Sets several strings if none of them exists.', KEYS_WITH_VALUES),
  write('msetex', -4, msetEx, 'Sets several strings with one expiry.', { countAt: 1, step: 2 }),
  write('append', 3, append, 'Appends to a string.'),
  read('strlen', 2, strlen, 'Returns the length of a string.'),
  read('getrange', 4, getRange, 'Returns part of a string.'),
  read('substr', 4, getRange, 'The old name of GETRANGE.'),
  write('setrange', 4, setRange, 'Overwrites part of a string.'),
];
