/** Random sequences of commands, valid and invalid, whose replies do not depend on timing. */
import { keyspaceCommandOf } from '../../../src/redis/engine/commandTable.js';
import { hasValidArity, keysOf } from '../../../src/redis/engine/redisCommand.js';
import type { RespCommand } from '../../support/respClient.js';
import { BIT_GENERATORS, setHyperLogLog } from './bitGenerators.js';
import { type Draw, flatten, type Generator, type Generators, LargeDraw } from './draw.js';
import { afterDeadlines, FIELD_GENERATORS, SETS_DEADLINES } from './fieldGenerators.js';
import { HASH_GENERATORS, LIST_GENERATORS } from './hashAndListGenerators.js';
import { SET_GENERATORS } from './setGenerators.js';
import { SORT_GENERATORS } from './sortGenerators.js';
import { STREAM_GENERATORS } from './streamGenerators.js';
import { afterRelativeExpiry, STRING_GENERATORS } from './stringGenerators.js';

const GENERATORS: Generators = {
  ...STRING_GENERATORS,
  ...BIT_GENERATORS,
  ...HASH_GENERATORS,
  ...FIELD_GENERATORS,
  ...LIST_GENERATORS,
  ...SET_GENERATORS,
  ...SORT_GENERATORS,
  ...STREAM_GENERATORS,
};

/** These are drawn more often, so that collections are seldom empty. */
const FILLERS = ['set', 'set', 'hset', 'rpush', 'sadd', 'zadd', 'zadd', 'xadd', 'xgroup|create'];
const NAMES = Object.keys(GENERATORS);
const junkOf = ({ tag }: Draw): string => `${tag}junk`;

/** Scripts that run the command in `ARGV`. */
export const RELAY_SCRIPTS = [
  'return redis.pcall(unpack(ARGV))',
  'redis.setresp(3) return redis.pcall(unpack(ARGV))',
];

/** Drops, adds or replaces arguments, without making a number smaller or larger. */
function corrupt(draw: Draw, command: RespCommand): RespCommand {
  const at = draw.between(1, command.length);
  if (draw.chance(0.5)) return command.slice(0, at);
  return at === 1 ? [...command, junkOf(draw)] : command.toSpliced(at, 1, junkOf(draw));
}

export function keysIn(command: RespCommand): readonly Uint8Array[] {
  const args = command.map((it) => Buffer.from(it instanceof Uint8Array ? it : String(it)));
  const row = keyspaceCommandOf(args);
  return row !== undefined && hasValidArity(row, args) ? keysOf(row.keys, args) : [];
}

/** A command, followed by any that make the two servers' states equal again. */
export function drawCommand(draw: Draw): [RespCommand, ...RespCommand[]] {
  // Keys that have got another type would otherwise keep it for long.
  if (draw.chance(draw.favorites ? 0.002 : 0.02)) return [['del', draw.key()]];
  if (draw.chance(0.002)) return [setHyperLogLog(draw)];
  if (draw instanceof LargeDraw && !draw.favorites && draw.chance(0.15)) return [draw.fill()];
  const favorites = draw.favorites && draw.chance(0.95) ? draw.favorites : undefined;
  const name = draw.pick(favorites ?? (draw.chance(0.2) ? FILLERS : NAMES));
  // One that finds nothing takes milliseconds.
  if (/^b[lrz]/.test(name) && draw.chance(0.7)) return drawCommand(draw);
  const generate = GENERATORS[name] as Generator;
  const spelled = draw.chance(0.5) ? name.toUpperCase() : name;
  const valid = flatten([spelled.split('|'), generate(draw)]);
  // Redis sends two replies to SET with GET and a digest of the wrong length.
  const mayCorrupt = name !== 'set' || !valid.some((it) => /^get$/i.test(String(it)));
  // Without its COUNT, the scan of a tree would have several pages.
  const needsCount = draw instanceof LargeDraw && name.endsWith('scan');
  // A pattern of SORT that has been replaced would leave a set in Redis' own order.
  const isFragile = needsCount || name.startsWith('sort');
  const command = mayCorrupt && !isFragile && draw.chance(0.06) ? corrupt(draw, valid) : valid;
  // A cluster would refuse a command in which another argument has become a key.
  if (!keysIn(command).every((it) => Buffer.from(it).includes(draw.tag))) return drawCommand(draw);
  const [, key = junkOf(draw)] = command;
  if (name === 'spop') return [command, ['scard', key], ['del', key]];
  if (name === 'expire' || name === 'pexpire') return [command, ...afterRelativeExpiry(key)];
  // Sorting takes a sorted set out of Redis' compact encoding, which changes its scans.
  const result = command[2] === 'STORE' ? [['lrange', command[3] as string, 0, -1]] : [];
  if (name.startsWith('sort')) return [command, ...result, ['del', key]];
  if (SETS_DEADLINES.test(name) && command.length > 1) return [command, ...afterDeadlines(command)];
  if (name === 'pfmerge') return [command, ['pfcount', key], ['ttl', key]];
  // Redis stores keys whose time has passed, and MEMORY USAGE finds them until they are read.
  const reads = name === 'msetex' ? keysIn(command).map((it) => ['exists', it]) : [];
  return [command, ...reads, ...(command.includes(junkOf(draw)) ? [['del', junkOf(draw)]] : [])];
}

function drawTransaction(draw: Draw): RespCommand[] {
  const body = draw.several(() => drawCommand(draw), 0, 5).flat();
  const watch = draw.chance(0.3) ? [['watch', draw.key()]] : [];
  // Whether a write that changes nothing counts for WATCH is not specified, so this one changes.
  const write = watch.flatMap(([, key = '']) =>
    draw.chance(0.5) ? [['set', key, 'changed']] : [],
  );
  return [...watch, ...write, ['multi'], ...body, [draw.chance(0.9) ? 'exec' : 'discard']];
}

function drawScript(draw: Draw): RespCommand[] {
  const [command, ...rest] = drawCommand(draw);
  const keys = keysIn(command);
  return [['eval', draw.pick(RELAY_SCRIPTS), keys.length, ...keys, ...command], ...rest];
}

/** At least `count` commands. No transaction is open after the last one. */
export function drawCommands(draw: Draw, count: number): RespCommand[] {
  const commands: RespCommand[] = [];
  while (commands.length < count) {
    const kind = draw.random.fraction();
    if (kind < 0.03) commands.push(...drawTransaction(draw));
    else if (kind < 0.07) commands.push(...drawScript(draw));
    else commands.push(...drawCommand(draw));
  }
  return commands;
}
