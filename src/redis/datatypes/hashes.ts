/** The commands on hashes. Fields and values alternate, in the order of the fields' creation. */
import { OK, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { TYPE_HASH } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseInt64 } from './arguments.js';
import { addFloats, addIntegers } from './counters.js';
import {
  checkScanCursor,
  lookUp,
  parseSampleCount,
  parseScanFilter,
  sample,
  scanReply,
} from './elements.js';
import type { Access, Keyspace } from './keyspace.js';
import { isInfinite, parseLongDouble, ZERO } from './longDouble.js';
import { mapKeyOf } from './mapKey.js';
import {
  applyEdits,
  boundsOf,
  CORRUPT,
  type Collection,
  Cursor,
  countOf,
  type Edit,
  elementsReply,
  readCollection,
  splice,
  writeCollection,
} from './packed.js';
import { type Arguments, arityError, commandsOfGroup } from './redisCommand.js';
import { boundedReply } from './replyLimit.js';

/** A field and its value, which lie between the byte offsets `from` and `to`. */
interface Entry {
  readonly from: number;
  readonly to: number;
  readonly value: Buffer;
}

/** Stops only at fields. */
class FieldCursor extends Cursor {
  override next(): boolean {
    if (this.index % 2 === 0) super.next();
    return super.next();
  }

  /** Moves from a field to its value. */
  entry(): Entry {
    const from = this.offset;
    super.next();
    return { from, to: this.end, value: this.bytes() };
  }
}

function readHash(keyspace: Keyspace, args: Arguments, access?: Access): Collection {
  const hash = readCollection(keyspace, argument(args, 1), TYPE_HASH, access);
  if (countOf(hash.value) % 2 !== 0) throw new ReplyError(CORRUPT);
  return hash;
}

function entriesOf(hash: Collection, fields: readonly Buffer[]): (Entry | undefined)[] {
  return lookUp(new FieldCursor(hash.value), fields, (cursor) => cursor.entry());
}

/** The entry of the field at position 2. */
function entryOf(hash: Collection, args: Arguments): Entry | undefined {
  const cursor = new FieldCursor(hash.value);
  return cursor.find(argument(args, 2)) ? cursor.entry() : undefined;
}

const isField = ({ index }: Cursor): boolean => index % 2 === 0;
const isValue = ({ index }: Cursor): boolean => index % 2 === 1;

/** The command that lists the fields and values that `keep` accepts. */
function listing(shape: 'array' | 'map', keep?: (cursor: Cursor) => boolean) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const cursor = new Cursor(readHash(keyspace, args).value);
    return elementsReply(shape, cursor.packed, boundsOf(cursor, cursor.count, keep));
  };
}

const byOffset = (a: Edit, b: Edit): number => a.from - b.from;

/** Replaces `entry`, or appends to the hash if there is none. */
function editOf({ value }: Collection, entry: Entry | undefined, inserted: Buffer[]): Edit {
  if (entry === undefined) return { from: value.length, to: value.length, removed: 0, inserted };
  return { from: entry.from, to: entry.to, removed: 2, inserted };
}

/** Sets the field at position 2 to the result of `update`, unless that is undefined. */
function updateField(
  keyspace: Keyspace,
  args: Arguments,
  update: (previous: Buffer | undefined) => Buffer | undefined,
  access?: Access,
): Buffer | undefined {
  const hash = readHash(keyspace, args, access);
  const entry = entryOf(hash, args);
  const value = update(entry?.value);
  if (value === undefined) return undefined;
  const { from, to, removed, inserted } = editOf(hash, entry, [argument(args, 2), value]);
  writeCollection(
    keyspace,
    argument(args, 1),
    hash,
    splice(hash.value, from, to, removed, inserted),
  );
  return value;
}

/** Returns the number of new fields. */
function setFields(keyspace: Keyspace, args: Arguments, name: string): number {
  if (args.length % 2 !== 0) throw new ReplyError(arityError({ name }));
  const hash = readHash(keyspace, args, 'write');
  const fields = args.filter((_, at) => at >= 2 && at % 2 === 0);
  // A field that is named twice keeps its first position and its last value.
  const edits = new Map<Entry | string, Edit>();
  for (const [n, entry] of entriesOf(hash, fields).entries()) {
    const field = argument(fields, n);
    const edit = editOf(hash, entry, [field, argument(args, 3 + 2 * n)]);
    edits.set(entry ?? mapKeyOf(field), edit);
  }
  const packed = applyEdits(hash.value, [...edits.values()].sort(byOffset));
  writeCollection(keyspace, argument(args, 1), hash, packed);
  return (countOf(packed) - countOf(hash.value)) / 2;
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

/** Returns the removed values: null for a field that is absent or was already named. */
function removeFields(
  keyspace: Keyspace,
  args: Arguments,
  hash: Collection,
  fields: readonly Buffer[],
): (Buffer | null)[] {
  const edits = new Map<Entry, Edit>();
  const values = entriesOf(hash, fields).map((entry) => {
    if (entry === undefined || edits.has(entry)) return null;
    edits.set(entry, editOf(hash, entry, []));
    return entry.value;
  });
  if (edits.size > 0) {
    const packed = applyEdits(hash.value, [...edits.values()].sort(byOffset));
    writeCollection(keyspace, argument(args, 1), hash, packed);
  }
  return values;
}

function hdel(keyspace: Keyspace, args: Arguments): Reply {
  const values = removeFields(keyspace, args, readHash(keyspace, args, 'write'), args.slice(2));
  return values.filter((value) => value !== null).length;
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
  return removeFields(keyspace, args, hash, args.slice(4));
}

function hget(keyspace: Keyspace, args: Arguments): Buffer | null {
  return entryOf(readHash(keyspace, args), args)?.value ?? null;
}

function hmget(keyspace: Keyspace, args: Arguments): Reply {
  const entries = entriesOf(readHash(keyspace, args), args.slice(2));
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
  return countOf(readHash(keyspace, args).value) / 2;
}

function hrandField(keyspace: Keyspace, args: Arguments): Reply {
  if (args.length === 2) {
    const cursor = new Cursor(readHash(keyspace, args).value);
    if (cursor.count === 0) return null;
    return cursor.seek(2 * keyspace.random.below(cursor.count / 2)).bytes();
  }
  const [count, withValues] = parseSampleCount(args, 'WITHVALUES');
  const cursor = new Cursor(readHash(keyspace, args).value);
  const bounds = boundsOf(cursor, cursor.count, withValues ? undefined : isField);
  const picked = sample(keyspace, bounds, count, withValues ? 2 : 1);
  return elementsReply(withValues ? 'pairs' : 'array', cursor.packed, picked);
}

function hscan(keyspace: Keyspace, args: Arguments): Reply {
  checkScanCursor(argument(args, 2));
  const cursor = new Cursor(readHash(keyspace, args).value);
  // Redis ignores the options if the key is missing.
  if (cursor.count === 0) return scanReply([]);
  // NOVALUES is the only option without an operand.
  const shared = args.slice(0, 3);
  for (let at = 3; at < args.length; at++) {
    if (keyword(args[at]) !== 'NOVALUES') shared.push(...args.slice(at, ++at + 1));
  }
  const matches = parseScanFilter(shared);
  const withValues = shared.length === args.length;
  let isMatch = false;
  const bounds = boundsOf(cursor, cursor.count, () => {
    isMatch = isField(cursor) ? matches(cursor) : isMatch && withValues;
    return isMatch;
  });
  return scanReply(elementsReply('array', cursor.packed, bounds));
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
  read('hscan', -3, hscan, 'Returns all matching fields in one page.'),
];
