/** The commands on a range of a sorted set: by rank, by score or by member. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { TYPE_SORTED_SET } from '../../protocol/wire.js';
import { argument, indexRange, keyword, parseInteger, toDouble } from './arguments.js';
import { readElements, storePacked, writeElements } from './collection.js';
import type { Bound, Elements } from './elements.js';
import type { Keyspace } from './keyspace.js';
import { type Arguments, commandsOfGroup, type KeyspaceCommand, TWO_KEYS } from './redisCommand.js';
import { entriesReply } from './sortedSetEntries.js';

type RangeKind = 'rank' | 'score' | 'lex';
/** The ranks `from` up to but excluding `to`. */
type Ranks = readonly [from: number, to: number];
type Range = (elements: Elements) => Ranks;

const ZERO_BYTE = Buffer.alloc(1);

/** Redis reads a bound as a C string. */
function cString(bytes: Buffer): string {
  const end = bytes.indexOf(0);
  return bytes.toString('latin1', 0, end < 0 ? bytes.length : end);
}

/** Unlike a score, a bound may be empty, start with spaces, and overflow or underflow. */
function parseScoreBound(bytes: Buffer, isMax: boolean): Bound {
  chargeWork(bytes.length * COST.step);
  const text = cString(bytes);
  const isExclusive = text.startsWith('(');
  const digits = text.slice(Number(isExclusive)).replace(/^[ \t-\r]+(?=[^ \t-\r])/, '');
  const isDecimal = /^([+-]?[\d.]+(e[+-]?\d+)?)?$/i.test(digits);
  const bound = isDecimal ? Number(digits) : toDouble(Buffer.from(digits, 'latin1'));
  if (bound === undefined || Number.isNaN(bound)) {
    throw new ReplyError('ERR min or max is not a float');
  }
  return { score: bound, isAfter: isExclusive !== isMax };
}

function parseLexBound(bytes: Buffer, isMax: boolean): Bound {
  const text = cString(bytes.subarray(0, 2));
  if (text === '-') return { score: -Infinity, isAfter: false };
  if (text === '+') return { score: Infinity, isAfter: true };
  if (text[0] !== '(' && text[0] !== '[') {
    throw new ReplyError('ERR min or max not valid string range item');
  }
  const member = bytes.subarray(1);
  const isAfter = (text[0] === '(') !== isMax;
  // No string lies between a member and that member with a zero byte.
  return { member: isAfter ? Buffer.concat([member, ZERO_BYTE]) : member };
}

/**
 * With `isReversed`, ranks count from the highest score, and other ranges start with the maximum.
 */
function parseRange(kind: RangeKind, args: Arguments, at: number, isReversed = false): Range {
  const [first, second] = [argument(args, at), argument(args, at + 1)];
  if (kind === 'rank') {
    const [start, stop] = [parseInteger(first), parseInteger(second)];
    return ({ count }) => {
      const [from, to] = indexRange(start, stop, count);
      return isReversed ? [count - to, count - from] : [from, to];
    };
  }
  const parseBound = kind === 'score' ? parseScoreBound : parseLexBound;
  const min = parseBound(isReversed ? second : first, false);
  const max = parseBound(isReversed ? first : second, true);
  return (elements) => {
    const from = elements.rankOf(min, 0);
    return [from, elements.rankOf(max, from)];
  };
}

interface Query {
  /** Undefined while an option may still choose it. So is `isReversed`. */
  kind?: RangeKind;
  isReversed?: boolean;
  withScores: boolean;
  offset: number;
  /** Negative for no limit. */
  limit: number;
}

/** The options that the name of a command implies. */
type Form = Pick<Query, 'kind' | 'isReversed'>;

function parseQuery(args: Arguments, firstAt: number, form: Form, isStore: boolean): Query {
  const query: Query = { ...form, withScores: false, offset: 0, limit: -1 };
  for (let at = firstAt; at < args.length; at++) {
    const option = keyword(args[at]);
    if (option === 'WITHSCORES' && !isStore) query.withScores = true;
    else if (option === 'LIMIT' && at + 2 < args.length) {
      query.offset = parseInteger(argument(args, ++at));
      query.limit = parseInteger(argument(args, ++at));
    } else if (option === 'REV' && query.isReversed === undefined) query.isReversed = true;
    else if (option === 'BYLEX' && query.kind === undefined) query.kind = 'lex';
    else if (option === 'BYSCORE' && query.kind === undefined) query.kind = 'score';
    else throw new ReplyError(SYNTAX_ERROR);
  }
  if (query.limit !== -1 && (query.kind ?? 'rank') === 'rank') {
    throw new ReplyError(
      `${SYNTAX_ERROR}, LIMIT is only supported in combination with either BYSCORE or BYLEX`,
    );
  }
  if (query.withScores && query.kind === 'lex') {
    throw new ReplyError(`${SYNTAX_ERROR}, WITHSCORES not supported in combination with BYLEX`);
  }
  return query;
}

function applyLimit([from, to]: Ranks, { offset, limit, isReversed }: Query): Ranks {
  if (offset < 0 || offset >= to - from) return [0, 0];
  const count = Math.min(to - from - offset, limit < 0 ? Infinity : limit);
  return isReversed ? [to - offset - count, to - offset] : [from + offset, from + offset + count];
}

/** The selected elements, packed. */
function select(keyspace: Keyspace, args: Arguments, keyAt: number, query: Query): Buffer {
  const { kind = 'rank', isReversed } = query;
  const range = parseRange(kind, args, keyAt + 1, isReversed);
  const elements = readElements(keyspace, argument(args, keyAt), TYPE_SORTED_SET);
  const ranks = range(elements);
  return elements.range(...(kind === 'rank' ? ranks : applyLimit(ranks, query)));
}

function store(keyspace: Keyspace, args: Arguments): Reply {
  const packed = select(keyspace, args, 2, parseQuery(args, 5, {}, true));
  return storePacked(keyspace, argument(args, 1), TYPE_SORTED_SET, packed);
}

const { read, write } = commandsOfGroup('sorted-set');

function rangeCommand(name: string, form: Form, summary: string): KeyspaceCommand {
  const run = (keyspace: Keyspace, args: Arguments): Reply => {
    const query = parseQuery(args, 4, form, false);
    return entriesReply(select(keyspace, args, 1, query), query.withScores, query.isReversed);
  };
  return read(name, -4, run, summary);
}

function countCommand(name: string, kind: RangeKind, summary: string): KeyspaceCommand {
  const run = (keyspace: Keyspace, args: Arguments): Reply => {
    const range = parseRange(kind, args, 2);
    const [from, to] = range(readElements(keyspace, argument(args, 1), TYPE_SORTED_SET));
    return to - from;
  };
  return read(name, 4, run, summary);
}

function removeCommand(name: string, kind: RangeKind, summary: string): KeyspaceCommand {
  const run = (keyspace: Keyspace, args: Arguments): Reply => {
    const key = argument(args, 1);
    const range = parseRange(kind, args, 2);
    const stored = readElements(keyspace, key, TYPE_SORTED_SET);
    const [from, to] = range(stored);
    if (to > from) writeElements(keyspace, key, stored.splice(from, to));
    return to - from;
  };
  return write(name, 4, run, summary);
}

export const SORTED_SET_RANGE_COMMANDS: readonly KeyspaceCommand[] = [
  rangeCommand('zrange', {}, 'Returns the members in a range of ranks, scores or members.'),
  rangeCommand(
    'zrevrange',
    { kind: 'rank', isReversed: true },
    'Returns the members in a range of ranks, highest score first.',
  ),
  rangeCommand(
    'zrangebyscore',
    { kind: 'score', isReversed: false },
    'Returns the members in a range of scores.',
  ),
  rangeCommand(
    'zrevrangebyscore',
    { kind: 'score', isReversed: true },
    'Returns the members in a range of scores, highest first.',
  ),
  rangeCommand(
    'zrangebylex',
    { kind: 'lex', isReversed: false },
    'Returns the members in a lexicographical range.',
  ),
  rangeCommand(
    'zrevrangebylex',
    { kind: 'lex', isReversed: true },
    'Returns the members in a lexicographical range, last first.',
  ),
  write('zrangestore', -5, store, 'Stores a range of a sorted set under another key.', TWO_KEYS),
  countCommand('zcount', 'score', 'Counts the members in a range of scores.'),
  countCommand('zlexcount', 'lex', 'Counts the members in a lexicographical range.'),
  removeCommand('zremrangebyrank', 'rank', 'Removes the members in a range of ranks.'),
  removeCommand('zremrangebyscore', 'score', 'Removes the members in a range of scores.'),
  removeCommand('zremrangebylex', 'lex', 'Removes the members in a lexicographical range.'),
];
