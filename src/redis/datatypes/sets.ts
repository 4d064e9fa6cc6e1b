/** The commands on the members of sets. */
import { chargeObjects } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR, set } from '../../protocol/resp/reply.js';
import { TYPE_SET } from '../../protocol/wire.js';
import { argument, parseAtLeast, parseNegatable } from './arguments.js';
import { readElements, readWhole, removeMembers, writeElements } from './collection.js';
import { scanOf } from './elementScan.js';
import type { Elements, Put } from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { mapKeyOf } from './mapKey.js';
import { boundsOf, Cursor, elementsReply } from './packed.js';
import { type Arguments, commandsOfGroup, TWO_KEYS } from './redisCommand.js';
import { randomMember, sample } from './sampling.js';

function readSet(keyspace: Keyspace, args: Arguments, at = 1, access?: Access): Elements {
  return readElements(keyspace, argument(args, at), TYPE_SET, access);
}

/** Returns how many of `members` were new. */
function add(keyspace: Keyspace, key: Buffer, stored: Elements, members: Arguments): number {
  const puts = new Map<string, Put>();
  for (const [at, old] of stored.find(members).entries()) {
    const member = argument(members, at);
    if (old === undefined) puts.set(mapKeyOf(member), { member, old });
  }
  if (puts.size > 0) writeElements(keyspace, key, stored.put([...puts.values()]));
  return puts.size;
}

function sadd(keyspace: Keyspace, args: Arguments): Reply {
  const [key, members] = [argument(args, 1), args.slice(2)];
  const stored = readElements(keyspace, key, TYPE_SET, 'write', members.length);
  return add(keyspace, key, stored, members);
}

function srem(keyspace: Keyspace, args: Arguments): Reply {
  const stored = readSet(keyspace, args, 1, 'write');
  return removeMembers(keyspace, argument(args, 1), stored, args.slice(2));
}

function smove(keyspace: Keyspace, args: Arguments): Reply {
  const source = readSet(keyspace, args);
  if (source.count === 0) return 0;
  const target = readSet(keyspace, args, 2, 'write');
  const members = args.slice(3);
  const rest = source.remove(members);
  if (rest.count === source.count) return 0;
  if (argument(args, 1).equals(argument(args, 2))) return 1;
  // The destination is written first: if it would grow too large, the member is not lost.
  add(keyspace, argument(args, 2), target, members);
  writeElements(keyspace, argument(args, 1), rest);
  return 1;
}

function spop(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  const count = args.length === 3 ? parseAtLeast(argument(args, 2), 0) : undefined;
  const stored = readSet(keyspace, args);
  if (count === undefined) {
    const member = randomMember(keyspace, stored);
    if (member !== null) removeMembers(keyspace, argument(args, 1), stored, [member]);
    return member;
  }
  const [packed, bounds] = sample(keyspace, stored, count);
  chargeObjects(bounds.length / 2);
  const members = Array.from({ length: bounds.length / 2 }, (_, n) =>
    packed.subarray(bounds[2 * n], bounds[2 * n + 1]),
  );
  removeMembers(keyspace, argument(args, 1), stored, members);
  return set(members);
}

function srandmember(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  if (args.length === 2) return randomMember(keyspace, readSet(keyspace, args));
  const count = parseNegatable(argument(args, 2));
  return elementsReply('array', ...sample(keyspace, readSet(keyspace, args), count));
}

function scard(keyspace: Keyspace, args: Arguments): Reply {
  return readSet(keyspace, args).count;
}

function smembers(keyspace: Keyspace, args: Arguments): Reply {
  const { value } = readWhole(keyspace, argument(args, 1), TYPE_SET);
  return elementsReply('set', value, boundsOf(new Cursor(value)));
}

function sismember(keyspace: Keyspace, args: Arguments): Reply {
  return smismember(keyspace, args)[0] as number;
}

function smismember(keyspace: Keyspace, args: Arguments): number[] {
  const found = readSet(keyspace, args).find(args.slice(2));
  return found.map((element) => Number(element !== undefined));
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
  read('sscan', -3, scanOf(TYPE_SET), 'Returns a page of members.'),
];
