/** The commands of a script that the core does not run. A connection has its own forms. */

import { mapKeyOf } from '../../base/mapKey.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { writeCommand } from '../../protocol/resp/command.js';
import { literalPrefixOf, matchesGlob } from '../../protocol/resp/glob.js';
import { OK, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseDatabase } from '../engine/arguments.js';
import { commandNameOf, ROWS } from '../engine/commandTable.js';
import { MAX_SCAN_COUNT, parseScan, type ScanFilter, typeName } from '../engine/keyScan.js';
import { type Arguments, fitsArity } from '../engine/redisCommand.js';
import {
  type KeyPage,
  READ_ONLY_SCRIPT,
  type ScriptHost,
  UNKNOWN_COMMAND,
  WRONG_ARITY,
} from './scriptHost.js';

/** These are known commands even without a subcommand. */
const PARENTS = new Set(ROWS.flatMap(({ name }) => /^.*(?=\|)/.exec(name) ?? []));

interface KeylessCommand {
  readonly arity: number;
  /** The native command whose permissions it needs. */
  readonly native?: 'scan' | 'publish';
  run(host: ScriptHost, args: Arguments): Reply;
}

const TYPE = Buffer.from('type');
const CR = 0x0d;

/** Commands of the port whose effects could not be repeated or undone with the script's writes. */
const NOT_ALLOWED = new Set(
  `acl auth client cluster command config discard eval eval_ro evalsha evalsha_ro exec
  flushall flushdb hello info monitor multi psubscribe pubsub punsubscribe quit randomkey reset role
  script slowlog ssubscribe subscribe sunsubscribe unsubscribe unwatch wait watch`.split(/\s+/),
);

function typeOf(host: ScriptHost, key: Buffer): string {
  const command = new FrameWriter(64);
  writeCommand(command, [TYPE, key]);
  const { buffer, byteOffset } = host.call(command, 2, true) as DataView;
  const reply = new Uint8Array(buffer, byteOffset);
  return String.fromCharCode(...reply.subarray(1, reply.indexOf(CR)));
}

function pageOf(host: ScriptHost, from: number, { pattern, limit, types }: ScanFilter): KeyPage {
  const { cursor, keys } = host.scan(from, Buffer.from(literalPrefixOf(pattern)), limit);
  const matches = (key: Buffer): boolean =>
    (pattern === undefined || matchesGlob(pattern, key)) &&
    (types === undefined || types.map(typeName).includes(typeOf(host, key)));
  return { cursor, keys: keys.filter(matches) };
}

function scan(host: ScriptHost, args: Arguments): Reply {
  const { cursor, keys } = pageOf(host, ...parseScan(args));
  return [String(cursor), keys];
}

function allKeys(host: ScriptHost, pattern?: Buffer): Buffer[] {
  const found = new Map<string, Buffer>();
  let cursor = 0;
  do {
    const page = pageOf(host, cursor, { pattern, limit: MAX_SCAN_COUNT });
    for (const key of page.keys) found.set(mapKeyOf(key), key);
    cursor = page.cursor;
  } while (cursor !== 0);
  return [...found.values()];
}

const publish = (isSharded: boolean): KeylessCommand => ({
  arity: 3,
  native: 'publish',
  run: (host, args) => host.publish(argument(args, 1), argument(args, 2), isSharded),
});

/** A call is routed, authorized and charged to a quota within one database. */
function select({ database }: ScriptHost, args: Arguments): Reply {
  if (parseDatabase(argument(args, 1)) === database) return OK;
  throw new ReplyError('ERR a script cannot change its database; send SELECT before the script');
}

function time({ nowMs }: ScriptHost): Reply {
  return [`${Math.floor(nowMs / 1000)}`, `${(nowMs % 1000) * 1000}`];
}

const COMMANDS = new Map<string, KeylessCommand>([
  ['scan', { arity: -2, native: 'scan', run: scan }],
  ['keys', { arity: 2, native: 'scan', run: (host, args) => allKeys(host, args[1]) }],
  ['dbsize', { arity: 1, native: 'scan', run: (host) => host.countKeys() ?? allKeys(host).length }],
  ['publish', publish(false)],
  ['spublish', publish(true)],
  ['select', { arity: 2, run: select }],
  ['time', { arity: 1, run: time }],
]);

export const isKeyless = (name: string): boolean => COMMANDS.has(name);

/** Throws `ReplyError`. */
export function runKeyless(host: ScriptHost, args: Arguments, isReadOnly: boolean): Reply {
  const name = commandNameOf(args[0]);
  const command = COMMANDS.get(name);
  if (command ? !fitsArity(command, args.length) : PARENTS.has(name) && args.length === 1)
    throw new ReplyError(WRONG_ARITY);
  if (NOT_ALLOWED.has(name))
    throw new ReplyError('ERR This Redis command is not allowed from script');
  if (command === undefined) throw new ReplyError(UNKNOWN_COMMAND);
  const { native } = command;
  if (isReadOnly && native === 'publish') throw new ReplyError(READ_ONLY_SCRIPT);
  if (native !== undefined) host.authorize(name, native === 'scan' ? 'read' : 'write', native);
  return command.run(host, args);
}
