/** Sets. Each element is a member, and they are in the order in which they were added. */
import { chargeObjects } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR, set } from '../../protocol/resp/reply.js';
import { TYPE_SET } from '../../protocol/wire.js';
import { argument, parseAtLeast, parseNegatable } from './arguments.js';
import {
  checkScanCursor,
  lookUp,
  parseScanFilter,
  sample,
  scanReply,
  withoutMembers,
} from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { mapKeyOf } from './mapKey.js';
import {
  boundsOf,
  type Collection,
  Cursor,
  countOf,
  elementsReply,
  readCollection,
  splice,
  writeCollection,
} from './packed.js';
import { type Arguments, commandsOfGroup, TWO_KEYS } from './redisCommand.js';

function readSet(keyspace: Keyspace, args: Arguments, at = 1, access?: Access): Collection {
  return readCollection(keyspace, argument(args, at), TYPE_SET, access);
}

const append = (packed: Buffer, members: readonly Buffer[]): Buffer =>
  splice(packed, packed.length, packed.length, 0, members);

function sadd(keyspace: Keyspace, args: Arguments): Reply {
  const stored = readSet(keyspace, args, 1, 'write');
  const members = args.slice(2);
  const isPresent = lookUp(new Cursor(stored.value), members, () => true);
  const added = new Map<string, Buffer>();
  for (const [at, member] of members.entries()) {
    if (!isPresent[at]) added.set(mapKeyOf(member), member);
  }
  if (added.size > 0) {
    writeCollection(keyspace, argument(args, 1), stored, append(stored.value, [...added.values()]));
  }
  return added.size;
}

/** Returns how many of `members` were in the set at position 1. */
function remove(keyspace: Keyspace, args: Arguments, members: readonly Buffer[]): number {
  const stored = readSet(keyspace, args, 1, 'write');
  const rest = withoutMembers(new Cursor(stored.value), members);
  if (rest !== stored.value) writeCollection(keyspace, argument(args, 1), stored, rest);
  return countOf(stored.value) - countOf(rest);
}

function srem(keyspace: Keyspace, args: Arguments): Reply {
  return remove(keyspace, args, args.slice(2));
}

function smove(keyspace: Keyspace, args: Arguments): Reply {
  const source = readSet(keyspace, args);
  if (countOf(source.value) === 0) return 0;
  const target = readSet(keyspace, args, 2, 'write');
  const member = argument(args, 3);
  if (!new Cursor(source.value).find(member)) return 0;
  if (argument(args, 1).equals(argument(args, 2))) return 1;
  // The destination is written first: if it would grow too large, the member is not lost.
  if (!new Cursor(target.value).find(member)) {
    writeCollection(keyspace, argument(args, 2), target, append(target.value, [member]));
  }
  return remove(keyspace, args, [member]);
}

/** Moves to a random element; undefined if there is none. */
function seekRandom({ random }: Keyspace, packed: Buffer): Cursor | undefined {
  const cursor = new Cursor(packed);
  return cursor.count === 0 ? undefined : cursor.seek(random.below(cursor.count));
}

function spop(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  if (args.length === 2) {
    const member = seekRandom(keyspace, readSet(keyspace, args).value)?.bytes();
    if (member !== undefined) remove(keyspace, args, [member]);
    return member ?? null;
  }
  const count = parseAtLeast(argument(args, 2), 0);
  const { value } = readSet(keyspace, args);
  const bounds = sample(keyspace, boundsOf(new Cursor(value)), count);
  chargeObjects(bounds.length / 2);
  const members = Array.from({ length: bounds.length / 2 }, (_, n) =>
    value.subarray(bounds[2 * n], bounds[2 * n + 1]),
  );
  remove(keyspace, args, members);
  return set(members);
}

function srandmember(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  if (args.length === 2)
    return seekRandom(keyspace, readSet(keyspace, args).value)?.bytes() ?? null;
  const count = parseNegatable(argument(args, 2));
  const { value } = readSet(keyspace, args);
  return elementsReply('array', value, sample(keyspace, boundsOf(new Cursor(value)), count));
}

function scard(keyspace: Keyspace, args: Arguments): Reply {
  return countOf(readSet(keyspace, args).value);
}

function smembers(keyspace: Keyspace, args: Arguments): Reply {
  const { value } = readSet(keyspace, args);
  return elementsReply('set', value, boundsOf(new Cursor(value)));
}

function sismember(keyspace: Keyspace, args: Arguments): Reply {
  return smismember(keyspace, args)[0] as number;
}

function smismember(keyspace: Keyspace, args: Arguments): number[] {
  const cursor = new Cursor(readSet(keyspace, args).value);
  return lookUp(cursor, args.slice(2), () => 1).map((found) => found ?? 0);
}

function sscan(keyspace: Keyspace, args: Arguments): Reply {
  checkScanCursor(argument(args, 2));
  const cursor = new Cursor(readSet(keyspace, args).value);
  // Redis ignores the options if the key is missing.
  if (cursor.count === 0) return scanReply([]);
  const bounds = boundsOf(cursor, cursor.count, parseScanFilter(args));
  return scanReply(elementsReply('array', cursor.packed, bounds));
}

const { read, write } = commandsOfGroup('set');

export const SET_COMMANDS = [
  write('sadd', -3, sadd, 'Adds members to a set.'),
  write('srem', -3, srem, 'Removes members from a set.'),
  write('smove', 4, smove, 'Moves a member from one set to another.', TWO_KEYS),
  write('spop', -2, spop, 'Removes and returns random members.'),
  read('srandmember', -2, srandmember, 'Returns random members.'),
  read('scard', 2, scard, 'Returns the number of members.'),
  read('smembers', 2, smembers, 'Returns all members.'),
  read('sismember', 3, sismember, 'Tells whether a set has a member.'),
  read('smismember', -3, smismember, 'Tells which of several members a set has.'),
  read('sscan', -3, sscan, 'Returns all matching members in one page.'),
];
