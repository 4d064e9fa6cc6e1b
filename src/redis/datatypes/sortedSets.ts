/** The commands on single members of a sorted set, and those that pop, sample and scan. */
import { chargeObjects } from '../../base/workBudget.js';
import {
  double,
  NULL_ARRAY,
  type Ranges,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
} from '../../protocol/resp/reply.js';
import { expandRanges } from '../../protocol/resp/replyWriter.js';
import { TYPE_SORTED_SET } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseDouble, parseMultiPop } from './arguments.js';
import { readElements, removeMembers, writeElements } from './collection.js';
import { scanOf } from './elementScan.js';
import type { Elements, Put } from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { mapKeyOf } from './mapKey.js';
import { elementsReply } from './packed.js';
import {
  type Arguments,
  arityError,
  commandsOfGroup,
  type KeyspaceCommand,
} from './redisCommand.js';
import { parseSampleCount, randomMember, sample } from './sampling.js';
import { type Entry, entriesReply } from './sortedSetEntries.js';

const ADD_OPTIONS = new Set(['NX', 'XX', 'GT', 'LT', 'CH', 'INCR']);
/** With these, the outcome of ZADD depends on the stored scores. */
const READING_OPTIONS = ['GT', 'LT', 'CH', 'INCR'];

function readSortedSet(
  keyspace: Keyspace,
  args: Arguments,
  access?: Access,
  changes = 0,
): Elements {
  return readElements(keyspace, argument(args, 1), TYPE_SORTED_SET, access, changes);
}

/** Adds the options of ZADD to `options`, and returns the entries that follow them. */
function parseAdd(args: Arguments, options: Set<string>): Entry[] {
  let at = 2;
  while (ADD_OPTIONS.has(keyword(args[at]))) options.add(keyword(args[at++]));
  const remaining = args.length - at;
  if (remaining === 0 || remaining % 2 === 1) throw new ReplyError(SYNTAX_ERROR);
  if (options.has('NX') && options.has('XX')) {
    throw new ReplyError('ERR XX and NX options at the same time are not compatible');
  }
  if (['GT', 'LT', 'NX'].filter((option) => options.has(option)).length > 1) {
    throw new ReplyError('ERR GT, LT, and/or NX options at the same time are not compatible');
  }
  if (options.has('INCR') && remaining > 2) {
    throw new ReplyError('ERR INCR option supports a single increment-element pair');
  }
  chargeObjects(remaining);
  const entries: Entry[] = [];
  for (; at < args.length; at += 2) {
    entries.push({ score: parseDouble(argument(args, at)), member: argument(args, at + 1) });
  }
  return entries;
}

/** The member's new score, or undefined if the options rule the write out. */
function nextScore(options: Set<string>, old: number | undefined, given: number) {
  if (old === undefined) return options.has('XX') ? undefined : given;
  if (options.has('NX')) return undefined;
  const score = options.has('INCR') ? old + given : given;
  if (Number.isNaN(score)) throw new ReplyError('ERR resulting score is not a number (NaN)');
  const isRefused = (options.has('GT') && score <= old) || (options.has('LT') && score >= old);
  return isRefused ? undefined : score;
}

function add(keyspace: Keyspace, args: Arguments, options: Set<string>): Reply {
  const entries = parseAdd(args, options);
  const readsScores = READING_OPTIONS.some((option) => options.has(option));
  const stored = readSortedSet(keyspace, args, readsScores ? 'read' : 'write', entries.length);
  const found = stored.find(entries.map(({ member }) => member));
  const written = new Map<string, Put>();
  let counted = 0;
  let score: number | undefined;
  for (const [at, { member, score: given }] of entries.entries()) {
    const name = mapKeyOf(member);
    const current = found[at];
    // A member may be named more than once.
    const old = (written.get(name) ?? current)?.score;
    score = nextScore(options, old, given);
    if (score === undefined || score === old) continue;
    if (old === undefined || options.has('CH')) counted++;
    written.set(name, { member, score, old: current });
  }
  if (written.size > 0)
    writeElements(keyspace, argument(args, 1), stored.put([...written.values()]));
  if (!options.has('INCR')) return counted;
  return score === undefined ? null : double(score);
}

function zrem(keyspace: Keyspace, args: Arguments): Reply {
  const stored = readSortedSet(keyspace, args, 'write');
  return removeMembers(keyspace, argument(args, 1), stored, args.slice(2));
}

function zmscore(keyspace: Keyspace, args: Arguments): Reply[] {
  const found = readSortedSet(keyspace, args).find(args.slice(2));
  return found.map((entry) => (entry === undefined ? null : double(entry.score)));
}

function rank(keyspace: Keyspace, args: Arguments, isReversed: boolean): Reply {
  if (args.length > 4) throw new ReplyError(arityError({ name: keyword(args[0]).toLowerCase() }));
  const withScore = args.length === 4;
  if (withScore && keyword(args[3]) !== 'WITHSCORE') throw new ReplyError(SYNTAX_ERROR);
  const stored = readSortedSet(keyspace, args);
  const [found] = stored.find([argument(args, 2)]);
  if (found === undefined) return withScore ? NULL_ARRAY : null;
  const position = isReversed ? stored.count - 1 - found.rank : found.rank;
  return withScore ? [position, double(found.score)] : position;
}

/** Returns the members with their scores, as `pairs`. */
function popEntries(keyspace: Keyspace, key: Buffer, count: number, isMax: boolean): Ranges {
  const stored = readElements(keyspace, key, TYPE_SORTED_SET);
  const popped = Math.min(stored.count, count);
  const from = isMax ? stored.count - popped : 0;
  const entries = entriesReply(stored.range(from, from + popped), true, isMax);
  if (popped > 0) writeElements(keyspace, key, stored.splice(from, from + popped));
  return entries;
}

function pop(keyspace: Keyspace, args: Arguments, isMax: boolean): Reply {
  if (args.length > 3) throw new ReplyError(SYNTAX_ERROR);
  const hasCount = args.length === 3;
  const count = hasCount ? parseAtLeast(argument(args, 2), 0) : 1;
  const entries = popEntries(keyspace, argument(args, 1), count, isMax);
  if (hasCount) return entries;
  return (expandRanges({ ...entries, shape: 'nested' }) as Reply[])[0] ?? [];
}

function zmpop(keyspace: Keyspace, args: Arguments): Reply {
  const { keys, side, count } = parseMultiPop(args, ['MIN', 'MAX']);
  for (const key of keys) {
    const entries = popEntries(keyspace, key, count, side === 'MAX');
    if (entries.bounds.length > 0) return [key, { ...entries, shape: 'nested' }];
  }
  return NULL_ARRAY;
}

function zrandmember(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length === 2) return randomMember(keyspace, readSortedSet(keyspace, args));
  const [count, withScores] = parseSampleCount(args, 'WITHSCORES');
  const [packed, bounds] = sample(keyspace, readSortedSet(keyspace, args), count);
  return elementsReply(withScores ? 'pairs' : 'array', packed, bounds, withScores);
}

type Run = KeyspaceCommand['run'];

const zadd: Run = (keyspace, args) => add(keyspace, args, new Set());
const zincrby: Run = (keyspace, args) => add(keyspace, args, new Set(['INCR']));
const zcard: Run = (keyspace, args) => readSortedSet(keyspace, args).count;
const zscore: Run = (keyspace, args) => zmscore(keyspace, args)[0] ?? null;
const zrank: Run = (keyspace, args) => rank(keyspace, args, false);
const zrevrank: Run = (keyspace, args) => rank(keyspace, args, true);
const zpopmin: Run = (keyspace, args) => pop(keyspace, args, false);
const zpopmax: Run = (keyspace, args) => pop(keyspace, args, true);

const { read, write } = commandsOfGroup('sorted-set');

export const SORTED_SET_COMMANDS = [
  write('zadd', -4, zadd, 'Adds members to a sorted set, or changes their scores.'),
  write('zincrby', 4, zincrby, "Adds to a member's score."),
  write('zrem', -3, zrem, 'Removes members from a sorted set.'),
  read('zcard', 2, zcard, 'Returns the number of members.'),
  read('zscore', 3, zscore, "Returns a member's score."),
  read('zmscore', -3, zmscore, 'Returns the scores of members.'),
  read('zrank', -3, zrank, "Returns a member's position, counted from the lowest score."),
  read('zrevrank', -3, zrevrank, "Returns a member's position, counted from the highest score."),
  write('zpopmin', -2, zpopmin, 'Removes and returns the members with the lowest scores.'),
  write('zpopmax', -2, zpopmax, 'Removes and returns the members with the highest scores.'),
  write('zmpop', -4, zmpop, 'Pops members from the first of several sorted sets that exists.', {
    countAt: 1,
  }),
  read('zrandmember', -2, zrandmember, 'Returns random members.'),
  read('zscan', -3, scanOf(TYPE_SORTED_SET), 'Returns a page of members and their scores.'),
];
