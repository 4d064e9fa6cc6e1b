/** The commands that set and read a key's expiry, and the expiry options of other commands. */
import { type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, INT64_MAX, INT64_MIN, keyword, parseInt64 } from './arguments.js';
import { type Keyspace, withExpiry } from './keyspace.js';
import {
  type Arguments,
  commandsOfGroup,
  countedAs,
  type KeyspaceCommand,
} from './redisCommand.js';

/** Seconds or milliseconds, from now or from the Unix epoch. */
export type TimeOption = 'EX' | 'PX' | 'EXAT' | 'PXAT';

export interface TimeArgument {
  readonly option: TimeOption;
  readonly time: Buffer;
}

const CONDITIONS = new Set(['NX', 'XX', 'GT', 'LT']);
const NO_CONDITIONS = new Set<string>();
/** The replies of TTL and its variants. */
export const MISSING_KEY = -2;
export const NO_EXPIRY = -1;

export function isTimeOption(option: string): option is TimeOption {
  return option === 'EX' || option === 'PX' || option === 'EXAT' || option === 'PXAT';
}

const isSeconds = (option: TimeOption): boolean => option === 'EX' || option === 'EXAT';
const isRelative = (option: TimeOption): boolean => option === 'EX' || option === 'PX';

function invalidTime(command: string): ReplyError {
  return new ReplyError(`ERR invalid expire time in '${command}' command`);
}

function toUnixMs(time: bigint, option: TimeOption, nowMs: number, command: string): number {
  const ms = isSeconds(option) ? time * 1000n : time;
  const unixMs = isRelative(option) ? ms + BigInt(nowMs) : ms;
  if (ms < INT64_MIN || unixMs > INT64_MAX) throw invalidTime(command);
  return Number(unixMs);
}

/** The Unix milliseconds of an option such as SET's `EX 10`. Its number must be positive. */
export function parseExpiry(keyspace: Keyspace, expiry: TimeArgument, command: string): number {
  const time = parseInt64(expiry.time);
  if (time <= 0n) throw invalidTime(command);
  return toUnixMs(time, expiry.option, keyspace.nowMs, command);
}

function parseConditions(args: Arguments): ReadonlySet<string> {
  if (args.length === 3) return NO_CONDITIONS;
  const conditions = new Set<string>();
  for (const option of args.slice(3)) {
    const name = keyword(option);
    if (!CONDITIONS.has(name)) throw new ReplyError(`ERR Unsupported option ${option}`);
    conditions.add(name);
  }
  if (conditions.has('NX') && conditions.size > 1) {
    throw new ReplyError('ERR NX and XX, GT or LT options at the same time are not compatible');
  }
  if (conditions.has('GT') && conditions.has('LT')) {
    throw new ReplyError('ERR GT and LT options at the same time are not compatible');
  }
  return conditions;
}

const { read, write } = commandsOfGroup('generic');

function expireCommand(name: string, option: TimeOption, summary: string): KeyspaceCommand {
  const run = (keyspace: Keyspace, args: Arguments): Reply => {
    const conditions = parseConditions(args);
    const expiryMs = toUnixMs(parseInt64(argument(args, 2)), option, keyspace.nowMs, name);
    const key = argument(args, 1);
    const compares = conditions.has('GT') || conditions.has('LT');
    const item = keyspace.get(key, compares ? 'read' : 'write');
    if (item === undefined) return 0;
    const currentMs = item.expiryMs ?? Infinity;
    if (conditions.has(currentMs === Infinity ? 'XX' : 'NX')) return 0;
    if (conditions.has('GT') && expiryMs <= currentMs) return 0;
    if (conditions.has('LT') && expiryMs >= currentMs) return 0;
    keyspace.set(key, withExpiry(item, expiryMs));
    return 1;
  };
  return countedAs(['touch'], write(name, -3, run, summary));
}

function ttlCommand(name: string, option: TimeOption, summary: string): KeyspaceCommand {
  const run = (keyspace: Keyspace, args: Arguments): Reply => {
    const item = keyspace.get(argument(args, 1));
    if (item === undefined) return MISSING_KEY;
    if (item.expiryMs === undefined) return NO_EXPIRY;
    const ms = isRelative(option) ? item.expiryMs - keyspace.nowMs : item.expiryMs;
    return isSeconds(option) ? Math.round(ms / 1000) : ms;
  };
  return read(name, 2, run, summary);
}

function persist(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const item = keyspace.get(key, 'write');
  if (item?.expiryMs === undefined) return 0;
  keyspace.set(key, withExpiry(item, undefined));
  return 1;
}

export const EXPIRY_COMMANDS: readonly KeyspaceCommand[] = [
  expireCommand('expire', 'EX', "Sets a key's time to live in seconds."),
  expireCommand('pexpire', 'PX', "Sets a key's time to live in milliseconds."),
  expireCommand('expireat', 'EXAT', "Sets a key's expiry in Unix seconds."),
  expireCommand('pexpireat', 'PXAT', "Sets a key's expiry in Unix milliseconds."),
  ttlCommand('ttl', 'EX', "Returns a key's time to live in seconds."),
  ttlCommand('pttl', 'PX', "Returns a key's time to live in milliseconds."),
  ttlCommand('expiretime', 'EXAT', "Returns a key's expiry in Unix seconds."),
  ttlCommand('pexpiretime', 'PXAT', "Returns a key's expiry in Unix milliseconds."),
  countedAs(['touch'], write('persist', 2, persist, "Removes a key's expiry.")),
];
