/** The commands on hashes. */
import { OK, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { TYPE_HASH } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseInt64 } from './arguments.js';
import { readElements, readWhole, removeMembers, writeElements } from './collection.js';
import { addFloats, addIntegers } from './counters.js';
import { scanOf } from './elementScan.js';
import type { Elements, Put } from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { isInfinite, parseLongDouble, ZERO } from './longDouble.js';
import { mapKeyOf } from './mapKey.js';
import { boundsOf, Cursor, elementsReply } from './packed.js';
import { type Arguments, arityError, commandsOfGroup } from './redisCommand.js';
import { boundedReply } from './replyLimit.js';
import { parseSampleCount, randomMember, sample } from './sampling.js';

function readHash(keyspace: Keyspace, args: Arguments, access?: Access, changes = 0): Elements {
  return readElements(keyspace, argument(args, 1), TYPE_HASH, access, changes);
}

const isField = ({ index }: Cursor): boolean => index % 2 === 0;
const isValue = ({ index }: Cursor): boolean => index % 2 === 1;

/** The command that lists the fields and values that `keep` accepts. */
function listing(shape: 'array' | 'map', keep?: (cursor: Cursor) => boolean) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const cursor = new Cursor(readWhole(keyspace, argument(args, 1), TYPE_HASH).value);
    return elementsReply(shape, cursor.packed, boundsOf(cursor, cursor.count, keep));
  };
}

/** Sets the field at position 2 to the result of `update`, unless that is undefined. */
function updateField(
  keyspace: Keyspace,
  args: Arguments,
  update: (previous: Buffer | undefined) => Buffer | undefined,
  access?: Access,
): Buffer | undefined {
  const hash = readHash(keyspace, args, access);
  const member = argument(args, 2);
  const [old] = hash.find([member]);
  const value = update(old?.value);
  if (value !== undefined)
    writeElements(keyspace, argument(args, 1), hash.put([{ member, value, old }]));
  return value;
}

/** Returns the number of new fields. */
function setFields(keyspace: Keyspace, args: Arguments, name: string): number {
  if (args.length % 2 !== 0) throw new ReplyError(arityError({ name }));
  const fields = args.filter((_, at) => at >= 2 && at % 2 === 0);
  const hash = readHash(keyspace, args, 'write', fields.length);
  // A field that is named twice keeps its first position and its last value.
  const puts = new Map<number | string, Put>();
  for (const [n, old] of hash.find(fields).entries()) {
    const member = argument(fields, n);
    puts.set(old?.rank ?? mapKeyOf(member), { member, value: argument(args, 3 + 2 * n), old });
  }
  const changed = hash.put([...puts.values()]);
  writeElements(keyspace, argument(args, 1), changed);
  return changed.count - hash.count;
}

function hset(keyspace: Keyspace, args: Arguments): Reply {
  return setFields(keyspace, args, 'hset');
}

function hmset(keyspace: Keyspace, args: Arguments): Reply {
  setFields(keyspace, args, 'hmset');
  return OK;
}

function hsetNx(keyspace: Keyspace, args: Arguments): Reply {
  const update = (previous: Buffer | undefined) => (previous ? undefined : args[3]);
  return Number(updateField(keyspace, args, update, 'write') !== undefined);
}

function hincrBy(keyspace: Keyspace, args: Arguments): Reply {
  const delta = parseInt64(argument(args, 3));
  let sum = delta;
  updateField(keyspace, args, (previous) => {
    if (previous)
      sum = addIntegers(parseInt64(previous, 'ERR hash value is not an integer'), delta);
    return Buffer.from(String(sum));
  });
  return sum;
}

function hincrByFloat(keyspace: Keyspace, args: Arguments): Reply {
  const delta = parseLongDouble(argument(args, 3));
  if (isInfinite(delta)) throw new ReplyError('ERR value is NaN or Infinity');
  const sum = updateField(keyspace, args, (previous) => {
    const value = previous ? parseLongDouble(previous, 'ERR hash value is not a float') : ZERO;
    return Buffer.from(addFloats(value, delta));
  });
  return sum ?? null;
}

function hdel(keyspace: Keyspace, args: Arguments): Reply {
  const hash = readHash(keyspace, args, 'write');
  return removeMembers(keyspace, argument(args, 1), hash, args.slice(2));
}

function hgetDel(keyspace: Keyspace, args: Arguments): Reply {
  const hash = readHash(keyspace, args);
  if (keyword(args[2]) !== 'FIELDS') {
    throw new ReplyError('ERR Mandatory argument FIELDS is missing or not at the right position');
  }
  const count = parseAtLeast(
    argument(args, 3),
    1,
    'ERR Number of fields must be a positive integer',
  );
  if (count !== args.length - 4) {
    throw new ReplyError('ERR The `numfields` parameter must match the number of arguments');
  }
  const fields = args.slice(4);
  // A field that is named again is already gone.
  const returned = new Set<number>();
  const values = hash.find(fields).map((found) => {
    if (found === undefined || returned.has(found.rank)) return null;
    returned.add(found.rank);
    return found.value ?? null;
  });
  removeMembers(keyspace, argument(args, 1), hash, fields);
  return values;
}

function hget(keyspace: Keyspace, args: Arguments): Buffer | null {
  return readHash(keyspace, args).find([argument(args, 2)])[0]?.value ?? null;
}

function hmget(keyspace: Keyspace, args: Arguments): Reply {
  const entries = readHash(keyspace, args).find(args.slice(2));
  const values = entries.map((entry) => entry?.value ?? null);
  return boundedReply(keyspace, values);
}

function hexists(keyspace: Keyspace, args: Arguments): Reply {
  return Number(hget(keyspace, args) !== null);
}

function hstrlen(keyspace: Keyspace, args: Arguments): Reply {
  return hget(keyspace, args)?.length ?? 0;
}

function hlen(keyspace: Keyspace, args: Arguments): Reply {
  return readHash(keyspace, args).count;
}

function hrandField(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length === 2) return randomMember(keyspace, readHash(keyspace, args));
  const [count, withValues] = parseSampleCount(args, 'WITHVALUES');
  const [packed, bounds] = sample(keyspace, readHash(keyspace, args), count, withValues);
  return elementsReply(withValues ? 'pairs' : 'array', packed, bounds);
}

const { read, write } = commandsOfGroup('hash');

export const HASH_COMMANDS = [
  write('hset', -4, hset, 'Sets fields of a hash.'),
  write('hmset', -4, hmset, 'Like HSET, but replies OK.'),
  write('hsetnx', 4, hsetNx, 'Sets a field if it does not exist.'),
  write('hincrby', 4, hincrBy, 'Adds to the integer in a field.'),
  write('hincrbyfloat', 4, hincrByFloat, 'Adds to the floating-point number in a field.'),
  write('hdel', -3, hdel, 'Deletes fields.'),
  write('hgetdel', -5, hgetDel, 'Returns the values of fields and deletes them.'),
  read('hget', 3, hget, 'Returns the value of a field.'),
  read('hmget', -3, hmget, 'Returns the values of several fields.'),
  read('hexists', 3, hexists, 'Tells whether a field exists.'),
  read('hstrlen', 3, hstrlen, "Returns the length of a field's value."),
  read('hlen', 2, hlen, 'Returns the number of fields.'),
  read('hgetall', 2, listing('map'), 'Returns all fields and values.'),
  read('hkeys', 2, listing('array', isField), 'Returns all fields.'),
  read('hvals', 2, listing('array', isValue), 'Returns all values.'),
  read('hrandfield', -2, hrandField, 'Returns random fields.'),
  read('hscan', -3, scanOf(TYPE_HASH), 'Returns a page of fields and values.'),
];
