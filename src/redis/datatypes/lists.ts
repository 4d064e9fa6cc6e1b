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
import { NO_SUCH_KEY } from './keys.js';
import type { Access, Keyspace } from './keyspace.js';
import {
  applyEdits,
  boundsOf,
  type Collection,
  Cursor,
  countOf,
  type Edit,
  EMPTY_PACKED,
  elementsReply,
  HEADER_BYTES,
  readCollection,
  reverseBounds,
  slice,
  splice,
  writeCollection,
} from './packed.js';
import { type Arguments, arityError, commandsOfGroup, TWO_KEYS } from './redisCommand.js';

type End = 'LEFT' | 'RIGHT';

const ZERO_RANK =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

function readList(keyspace: Keyspace, key: Buffer, access?: Access): Collection {
  return readCollection(keyspace, key, TYPE_LIST, access);
}

const isMissing = (list: Collection): boolean => list.value === EMPTY_PACKED;

function parseEnd(bytes: Buffer | undefined): End {
  const end = keyword(bytes);
  if (end !== 'LEFT' && end !== 'RIGHT') throw new ReplyError(SYNTAX_ERROR);
  return end;
}

function pushed(packed: Buffer, end: End, elements: Uint8Array[]): Buffer {
  if (end === 'RIGHT') return splice(packed, packed.length, packed.length, 0, elements);
  return splice(packed, HEADER_BYTES, HEADER_BYTES, 0, elements.reverse());
}

/** Up to `limit` elements in the order of their removal, and the rest of the list. */
function popped(packed: Buffer, end: End, limit: number): [elements: Ranges, rest: Buffer] {
  const cursor = new Cursor(packed);
  const count = Math.min(limit, cursor.count);
  if (end === 'RIGHT') cursor.seek(cursor.count - count - 1);
  const from = cursor.end;
  const bounds = boundsOf(cursor, count);
  const elements = elementsReply('array', packed, end === 'LEFT' ? bounds : reverseBounds(bounds));
  return [elements, splice(packed, from, cursor.end, count)];
}

function firstOf(elements: Ranges | undefined): Uint8Array | null {
  return elements?.bounds.length ? elements.bytes.subarray(...elements.bounds) : null;
}

/** Returns undefined if the list does not exist. */
function popFrom(keyspace: Keyspace, key: Buffer, end: End, limit: number): Ranges | undefined {
  const list = readList(keyspace, key);
  if (isMissing(list)) return undefined;
  const [elements, rest] = popped(list.value, end, limit);
  if (elements.bounds.length > 0) writeCollection(keyspace, key, list, rest);
  return elements;
}

function push(end: End, { creates }: { creates: boolean }) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const key = argument(args, 1);
    const list = readList(keyspace, key, 'write');
    if (!creates && isMissing(list)) return 0;
    const packed = pushed(list.value, end, args.slice(2));
    writeCollection(keyspace, key, list, packed);
    return countOf(packed);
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
  if (isMissing(source)) return null;
  const [moved, rest] = popped(source.value, from, 1);
  const element = firstOf(moved);
  if (element === null) return null;
  if (sourceKey.equals(targetKey)) {
    writeCollection(keyspace, sourceKey, source, pushed(rest, to, [element]));
  } else {
    // The target is first, because it can be refused as too large.
    const target = readList(keyspace, targetKey, 'write');
    writeCollection(keyspace, targetKey, target, pushed(target.value, to, [element]));
    writeCollection(keyspace, sourceKey, source, rest);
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
  return countOf(readList(keyspace, argument(args, 1)).value);
}

/** A cursor on the element at an index, which counts from the right if negative. */
function cursorAt(packed: Buffer, bytes: Buffer): Cursor | undefined {
  const index = parseInteger(bytes);
  const cursor = new Cursor(packed);
  if (index < -cursor.count || index >= cursor.count) return undefined;
  return cursor.seek(index < 0 ? cursor.count + index : index);
}

function lindex(keyspace: Keyspace, args: Arguments): Reply {
  const list = readList(keyspace, argument(args, 1));
  return isMissing(list) ? null : (cursorAt(list.value, argument(args, 2))?.bytes() ?? null);
}

function lset(keyspace: Keyspace, args: Arguments): Reply {
  const key = argument(args, 1);
  const list = readList(keyspace, key, 'write');
  if (isMissing(list)) throw new ReplyError(NO_SUCH_KEY);
  const cursor = cursorAt(list.value, argument(args, 2));
  if (cursor === undefined) throw new ReplyError('ERR index out of range');
  const packed = splice(list.value, cursor.offset, cursor.end, 1, [argument(args, 3)]);
  writeCollection(keyspace, key, list, packed);
  return OK;
}

function linsert(keyspace: Keyspace, args: Arguments): Reply {
  const side = keyword(args[2]);
  if (side !== 'BEFORE' && side !== 'AFTER') throw new ReplyError(SYNTAX_ERROR);
  const key = argument(args, 1);
  const list = readList(keyspace, key);
  if (isMissing(list)) return 0;
  const cursor = new Cursor(list.value);
  if (!cursor.find(argument(args, 3))) return -1;
  const at = side === 'BEFORE' ? cursor.offset : cursor.end;
  writeCollection(keyspace, key, list, splice(list.value, at, at, 0, [argument(args, 4)]));
  return cursor.count + 1;
}

function readRange(
  keyspace: Keyspace,
  args: Arguments,
  access?: Access,
): [Collection, from: number, to: number] {
  const start = parseInteger(argument(args, 2));
  const stop = parseInteger(argument(args, 3));
  const list = readList(keyspace, argument(args, 1), access);
  return [list, ...indexRange(start, stop, countOf(list.value))];
}

function lrange(keyspace: Keyspace, args: Arguments): Reply {
  const [list, from, to] = readRange(keyspace, args);
  const bounds = boundsOf(new Cursor(list.value).seek(from - 1), to - from);
  return elementsReply('array', list.value, bounds);
}

function ltrim(keyspace: Keyspace, args: Arguments): Reply {
  const [list, from, to] = readRange(keyspace, args, 'write');
  if (to - from < countOf(list.value))
    writeCollection(keyspace, argument(args, 1), list, slice(list.value, from, to));
  return OK;
}

function lrem(keyspace: Keyspace, args: Arguments): Reply {
  const count = parseNegatable(argument(args, 2));
  const key = argument(args, 1);
  const list = readList(keyspace, key);
  const cursor = new Cursor(list.value);
  const matches: Edit[] = [];
  while ((count <= 0 || matches.length < count) && cursor.find(argument(args, 3))) {
    chargeObjects(1);
    matches.push({ from: cursor.offset, to: cursor.end, removed: 1, inserted: [] });
  }
  const edits = count < 0 ? matches.slice(count) : matches;
  if (edits.length > 0) writeCollection(keyspace, key, list, applyEdits(list.value, edits));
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
  const cursor = new Cursor(readList(keyspace, argument(args, 1)).value);
  const compared = Math.min(maxLength || Infinity, cursor.count);
  const skipped = Math.abs(rank) - 1;
  const wanted = skipped + (count === 0 ? Infinity : (count ?? 1));
  const matches: number[] = [];
  if (rank < 0) cursor.seek(cursor.count - compared - 1);
  for (let n = 0; n < compared && (rank < 0 || matches.length < wanted); n++) {
    if (!cursor.advance().equals(argument(args, 2))) continue;
    chargeObjects(1);
    matches.push(cursor.index);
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
