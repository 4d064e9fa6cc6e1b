/** The commands on lists. A list is packed from left to right. */
import { chargeObjects } from '../../base/workBudget.js';
import {
  NULL_ARRAY,
  OK,
  type Ranges,
  type Reply,
  ReplyError,
  SYNTAX_ERROR,
} from '../../protocol/resp/reply.js';
import { TYPE_LIST } from '../../protocol/wire.js';
import {
  argument,
  indexRange,
  keyword,
  parseAtLeast,
  parseInteger,
  parseMultiPop,
  parseNegatable,
} from './arguments.js';
import { readElements, readWhole, writeElements } from './collection.js';
import type { Elements } from './elements.js';
import { NO_SUCH_KEY } from './keys.js';
import type { Access, Keyspace } from './keyspace.js';
import { applyEdits, boundsOf, Cursor, type Edit, elementsReply, reverseBounds } from './packed.js';
import { memberAt, PackedElements } from './packedElements.js';
import { type Arguments, arityError, commandsOfGroup, TWO_KEYS } from './redisCommand.js';

type End = 'LEFT' | 'RIGHT';

const ZERO_RANK =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

function readList(keyspace: Keyspace, key: Buffer, access?: Access, changes = 0): Elements {
  return readElements(keyspace, key, TYPE_LIST, access, changes);
}

function parseEnd(bytes: Buffer | undefined): End {
  const end = keyword(bytes);
  if (end !== 'LEFT' && end !== 'RIGHT') throw new ReplyError(SYNTAX_ERROR);
  return end;
}

function pushed(list: Elements, end: End, elements: Buffer[]): Elements {
  if (end === 'RIGHT') return list.splice(list.count, list.count, elements);
  return list.splice(0, 0, elements.reverse());
}

/** Up to `limit` elements in the order of their removal, and the rest of the list. */
function popped(list: Elements, end: End, limit: number): [elements: Ranges, rest: Elements] {
  const count = Math.min(limit, list.count);
  const from = end === 'LEFT' ? 0 : list.count - count;
  const packed = list.range(from, from + count);
  const bounds = boundsOf(new Cursor(packed));
  const elements = elementsReply('array', packed, end === 'LEFT' ? bounds : reverseBounds(bounds));
  return [elements, list.splice(from, from + count)];
}

function firstOf(elements: Ranges | undefined): Uint8Array | null {
  return elements?.bounds.length ? elements.bytes.subarray(...elements.bounds) : null;
}

/** Returns undefined if the list does not exist. */
function popFrom(keyspace: Keyspace, key: Buffer, end: End, limit: number): Ranges | undefined {
  const list = readList(keyspace, key);
  if (list.count === 0) return undefined;
  const [elements, rest] = popped(list, end, limit);
  if (elements.bounds.length > 0) writeElements(keyspace, key, rest);
  return elements;
}

function push(end: End, { creates }: { creates: boolean }) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const key = argument(args, 1);
    const list = readList(keyspace, key, 'write', args.length - 2);
    if (!creates && list.count === 0) return 0;
    const longer = pushed(list, end, args.slice(2));
    writeElements(keyspace, key, longer);
    return longer.count;
  };
}

function pop(name: string, end: End) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    if (args.length > 3) throw new ReplyError(arityError({ name }));
    const key = argument(args, 1);
    if (args.length === 2) return firstOf(popFrom(keyspace, key, end, 1));
    return popFrom(keyspace, key, end, parseAtLeast(argument(args, 2), 0)) ?? NULL_ARRAY;
  };
}

function lmpop(keyspace: Keyspace, args: Arguments): Reply {
  const { keys, side, count } = parseMultiPop(args, ['LEFT', 'RIGHT']);
  for (const key of keys) {
    const elements = popFrom(keyspace, key, side, count);
    if (elements !== undefined) return [key, elements];
  }
  return NULL_ARRAY;
}

function move(keyspace: Keyspace, args: Arguments, from: End, to: End): Reply {
  const sourceKey = argument(args, 1);
  const targetKey = argument(args, 2);
  const source = readList(keyspace, sourceKey);
  if (source.count === 0) return null;
  const rank = from === 'LEFT' ? 0 : source.count - 1;
  const element = memberAt(source, rank);
  const rest = source.splice(rank, rank + 1);
  if (sourceKey.equals(targetKey)) {
    writeElements(keyspace, sourceKey, pushed(rest, to, [element]));
  } else {
    // The target is first, because it can be refused as too large.
    const target = readList(keyspace, targetKey, 'write');
    writeElements(keyspace, targetKey, pushed(target, to, [element]));
    writeElements(keyspace, sourceKey, rest);
  }
  return element;
}

function lmove(keyspace: Keyspace, args: Arguments): Reply {
  return move(keyspace, args, parseEnd(args[3]), parseEnd(args[4]));
}

function rpoplpush(keyspace: Keyspace, args: Arguments): Reply {
  return move(keyspace, args, 'RIGHT', 'LEFT');
}

function llen(keyspace: Keyspace, args: Arguments): Reply {
  return readList(keyspace, argument(args, 1)).count;
}

/** The rank for an index, which counts from the right if negative. */
function parseRank({ count }: Elements, bytes: Buffer): number | undefined {
  const index = parseInteger(bytes);
  if (index < -count || index >= count) return undefined;
  return index < 0 ? count + index : index;
}

function lindex(keyspace: Keyspace, args: Arguments): Reply {
  const list = readList(keyspace, argument(args, 1));
  const rank = list.count === 0 ? undefined : parseRank(list, argument(args, 2));
  return rank === undefined ? null : memberAt(list, rank);
}

function lset(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const list = readList(keyspace, key, 'write');
  if (list.count === 0) throw new ReplyError(NO_SUCH_KEY);
  const rank = parseRank(list, argument(args, 2));
  if (rank === undefined) throw new ReplyError('ERR index out of range');
  writeElements(keyspace, key, list.splice(rank, rank + 1, [argument(args, 3)]));
  return OK;
}

function linsert(keyspace: Keyspace, args: Arguments): Reply {
  const side = keyword(args[2]);
  if (side !== 'BEFORE' && side !== 'AFTER') throw new ReplyError(SYNTAX_ERROR);
  const key = argument(args, 1);
  const list = readWhole(keyspace, key, TYPE_LIST);
  if (list.count === 0) return 0;
  const cursor = new Cursor(list.value);
  if (!cursor.find(argument(args, 3))) return -1;
  const rank = cursor.index + Number(side === 'AFTER');
  writeElements(keyspace, key, list.splice(rank, rank, [argument(args, 4)]));
  return cursor.count + 1;
}

function readRange(
  keyspace: Keyspace,
  args: Arguments,
  access?: Access,
): [Elements, from: number, to: number] {
  const start = parseInteger(argument(args, 2));
  const stop = parseInteger(argument(args, 3));
  const list = readList(keyspace, argument(args, 1), access);
  return [list, ...indexRange(start, stop, list.count)];
}

function lrange(keyspace: Keyspace, args: Arguments): Reply {
  const [list, from, to] = readRange(keyspace, args);
  const packed = list.range(from, to);
  return elementsReply('array', packed, boundsOf(new Cursor(packed)));
}

function ltrim(keyspace: Keyspace, args: Arguments): Reply {
  const [list, from, to] = readRange(keyspace, args, 'write');
  let rest = to < list.count ? list.splice(to, list.count) : list;
  if (from > 0) rest = rest.splice(0, from);
  if (rest !== list) writeElements(keyspace, argument(args, 1), rest);
  return OK;
}

function lrem(keyspace: Keyspace, args: Arguments): Reply {
  const count = parseNegatable(argument(args, 2));
  const key = argument(args, 1);
  const list = readWhole(keyspace, key, TYPE_LIST);
  const cursor = new Cursor(list.value);
  const matches: Edit[] = [];
  while ((count <= 0 || matches.length < count) && cursor.find(argument(args, 3))) {
    chargeObjects(1);
    matches.push({ from: cursor.offset, to: cursor.end, removed: 1, inserted: [] });
  }
  const edits = count < 0 ? matches.slice(count) : matches;
  if (edits.length === 0) return 0;
  const rest = new PackedElements(TYPE_LIST, applyEdits(list.value, edits), list.expiryMs);
  writeElements(keyspace, key, rest);
  return edits.length;
}

/** A `count` or `maxLength` of 0 means no limit. */
function parsePositionOptions(args: Arguments) {
  let rank = 1;
  let count: number | undefined;
  let maxLength = 0;
  for (let at = 3; at < args.length; at += 2) {
    const option = keyword(args[at]);
    const operand = args[at + 1];
    if (operand === undefined) throw new ReplyError(SYNTAX_ERROR);
    const negative = `ERR ${option} can't be negative`;
    if (option === 'RANK') rank = parseNegatable(operand);
    else if (option === 'COUNT') count = parseAtLeast(operand, 0, negative);
    else if (option === 'MAXLEN') maxLength = parseAtLeast(operand, 0, negative);
    else throw new ReplyError(SYNTAX_ERROR);
    if (rank === 0) throw new ReplyError(ZERO_RANK);
  }
  return { rank, count, maxLength };
}

function lpos(keyspace: Keyspace, args: Arguments): Reply {
  const { rank, count, maxLength } = parsePositionOptions(args);
  const list = readList(keyspace, argument(args, 1));
  const compared = Math.min(maxLength || Infinity, list.count);
  const first = rank < 0 ? list.count - compared : 0;
  const cursor = new Cursor(list.range(first, first + compared));
  const skipped = Math.abs(rank) - 1;
  const wanted = skipped + (count === 0 ? Infinity : (count ?? 1));
  const matches: number[] = [];
  for (let n = 0; n < compared && (rank < 0 || matches.length < wanted); n++) {
    if (!cursor.advance().equals(argument(args, 2))) continue;
    chargeObjects(1);
    matches.push(first + n);
  }
  const positions = (rank < 0 ? matches.reverse() : matches).slice(skipped, wanted);
  return count === undefined ? (positions[0] ?? null) : positions;
}

const { read, write } = commandsOfGroup('list');

export const LIST_COMMANDS = [
  write('lpush', -3, push('LEFT', { creates: true }), 'Prepends elements to a list.'),
  write('rpush', -3, push('RIGHT', { creates: true }), 'Appends elements to a list.'),
  write('lpushx', -3, push('LEFT', { creates: false }), 'Prepends elements to an existing list.'),
  write('rpushx', -3, push('RIGHT', { creates: false }), 'Appends elements to an existing list.'),
  write('lpop', -2, pop('lpop', 'LEFT'), 'Removes and returns the first elements of a list.'),
  write('rpop', -2, pop('rpop', 'RIGHT'), 'Removes and returns the last elements of a list.'),
  write('lmpop', -4, lmpop, 'Pops elements from the first list that exists.', { countAt: 1 }),
  write('lmove', 5, lmove, 'Pops an element from one list and pushes it onto another.', TWO_KEYS),
  write('rpoplpush', 3, rpoplpush, 'The same as LMOVE with RIGHT LEFT.', TWO_KEYS),
  read('llen', 2, llen, 'Returns the length of a list.'),
  read('lindex', 3, lindex, 'Returns the element at an index.'),
  write('lset', 4, lset, 'Replaces the element at an index.'),
  write('linsert', 5, linsert, 'Inserts an element before or after another.'),
  read('lrange', 4, lrange, 'Returns a range of elements.'),
  write('ltrim', 4, ltrim, 'Removes the elements outside a range.'),
  write('lrem', 4, lrem, 'Removes elements that equal a value.'),
  read('lpos', -3, lpos, 'Returns the indexes of elements that equal a value.'),
];
