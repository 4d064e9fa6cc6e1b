/** The commands on keys of any type. */
import { isDatabase } from '../../base/databases.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { OK, type Reply, ReplyError, SYNTAX_ERROR, status } from '../../protocol/resp/reply.js';
import { TYPE_MASK } from '../../protocol/wire.js';
import { argument, keyword, parseInteger } from './arguments.js';
import type { Keyspace } from './keyspace.js';
import { ALL_KEYS, type Arguments, commandsOfGroup, countedAs, TWO_KEYS } from './redisCommand.js';

export const NO_SUCH_KEY = 'ERR no such key';

/** The short header of an item in the store: see `assembly/memory/item.ts`. */
const ITEM_HEADER_BYTES = 18;
const INT32_LIMIT = 2 ** 31;

/**
 * The reply of TYPE for an encoding byte. A type that Redis lacks, such as siblings, is `orlop`.
 */
export function typeName(kind: number): string {
  const type = kind & TYPE_MASK;
  return type === 0 ? 'string' : (collectionTypeOf(type) ?? 'orlop');
}

function del(keyspace: Keyspace, args: Arguments): Reply {
  return args.slice(1).filter((key) => keyspace.delete(key)).length;
}

function exists(keyspace: Keyspace, args: Arguments): Reply {
  return args.slice(1).filter((key) => keyspace.get(key) !== undefined).length;
}

function type(keyspace: Keyspace, args: Arguments): Reply {
  const item = keyspace.get(argument(args, 1));
  return status(item === undefined ? 'none' : typeName(item.kind));
}

/** Returns whether the item moved. */
function move(keyspace: Keyspace, args: Arguments, replaces: boolean): boolean {
  const source = argument(args, 1);
  const destination = argument(args, 2);
  const item = keyspace.get(source);
  if (item === undefined) throw new ReplyError(NO_SUCH_KEY);
  if (source.equals(destination)) return false;
  if (!replaces && keyspace.get(destination, 'write') !== undefined) return false;
  keyspace.set(destination, item);
  return keyspace.delete(source);
}

function rename(keyspace: Keyspace, args: Arguments): Reply {
  move(keyspace, args, true);
  return OK;
}

function renameNx(keyspace: Keyspace, args: Arguments): Reply {
  return Number(move(keyspace, args, false));
}

/** Throws `ReplyError` unless `bytes` are the number of a database. */
export function parseDatabase(bytes: Buffer): number {
  const index = parseInteger(bytes);
  if (index < -INT32_LIMIT || index >= INT32_LIMIT) {
    throw new ReplyError(
      `ERR value is out of range, value must between ${-INT32_LIMIT} and ${INT32_LIMIT - 1}`,
    );
  }
  if (!isDatabase(index)) throw new ReplyError('ERR DB index is out of range');
  return index;
}

function copy(keyspace: Keyspace, args: Arguments): Reply {
  const { database = 0 } = keyspace;
  let [replaces, target] = [false, database];
  for (let at = 3; at < args.length; at++) {
    const option = keyword(args[at]);
    if (option === 'REPLACE') replaces = true;
    else if (option === 'DB' && at + 1 < args.length) target = parseDatabase(argument(args, ++at));
    else throw new ReplyError(SYNTAX_ERROR);
  }
  if (target !== database) throw new ReplyError('ERR Copying to another database is not supported');
  const source = argument(args, 1);
  const destination = argument(args, 2);
  if (source.equals(destination)) {
    throw new ReplyError('ERR source and destination objects are the same');
  }
  const item = keyspace.get(source);
  if (item === undefined || (!replaces && keyspace.get(destination, 'write') !== undefined))
    return 0;
  keyspace.set(destination, item);
  return 1;
}

/** SAMPLES is checked but not needed: the size of a collection is known. */
function memoryUsage(keyspace: Keyspace, args: Arguments): Reply {
  for (let at = 3; at < args.length; at += 2) {
    const isSamples = keyword(args[at]) === 'SAMPLES' && at + 1 < args.length;
    if (!isSamples || parseInteger(argument(args, at + 1)) < 0) throw new ReplyError(SYNTAX_ERROR);
  }
  const key = argument(args, 2);
  const item = keyspace.get(key);
  if (item === undefined) return null;
  return (
    item.footprint ?? ITEM_HEADER_BYTES + key.length + (item.openTree?.() ?? item.value).length
  );
}

const { read, write } = commandsOfGroup('generic');

export const KEY_COMMANDS = [
  countedAs(['delete'], write('del', -2, del, 'Deletes keys.', ALL_KEYS)),
  countedAs(['delete'], write('unlink', -2, del, 'The same as DEL.', ALL_KEYS)),
  read('exists', -2, exists, 'Counts the keys that exist.', ALL_KEYS),
  read('touch', -2, exists, 'Counts the keys that exist, and marks them as used.', ALL_KEYS),
  read('type', 2, type, "Returns a key's type."),
  countedAs(['set', 'delete'], write('rename', 3, rename, 'Renames a key.', TWO_KEYS)),
  countedAs(
    ['set', 'delete'],
    write('renamenx', 3, renameNx, 'Renames a key if the new one does not exist.', TWO_KEYS),
  ),
  write('copy', -3, copy, "Copies a key's value and expiry to another key.", TWO_KEYS),
  commandsOfGroup('server').read(
    'memory|usage',
    -3,
    memoryUsage,
    'Returns the memory that a key and its value occupy.',
    { first: 2, last: 2, step: 1 },
  ),
];
