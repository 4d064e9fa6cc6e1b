/** The commands without keys that run on a script's keyspace. A connection has its own forms. */
import type { Reply } from '../../protocol/resp/reply.js';
import { TYPE_MASK } from '../../protocol/wire.js';
import { argument } from '../datatypes/arguments.js';
import { matchesGlob } from '../datatypes/glob.js';
import {
  literalPrefixOf,
  MAX_SCAN_COUNT,
  parseScan,
  type ScanFilter,
} from '../datatypes/keyScan.js';
import type { KeyPage, Keyspace } from '../datatypes/keyspace.js';
import { mapKeyOf } from '../datatypes/mapKey.js';
import {
  type Arguments,
  commandsOfGroup,
  countedAs,
  type KeySpec,
  type KeyspaceCommand,
} from '../datatypes/redisCommand.js';

const NO_KEYS: KeySpec = { first: 1, last: 0, step: 1 };

function pageOf(keyspace: Keyspace, from: number, { pattern, limit, types }: ScanFilter): KeyPage {
  const { cursor, keys } = keyspace.scan(from, Buffer.from(literalPrefixOf(pattern)), limit);
  const matches = (key: Buffer): boolean => {
    if (pattern !== undefined && !matchesGlob(pattern, key)) return false;
    if (types === undefined) return true;
    const item = keyspace.get(key);
    return item !== undefined && types.includes(item.kind & TYPE_MASK);
  };
  return { cursor, keys: keys.filter(matches) };
}

function scan(keyspace: Keyspace, args: Arguments): Reply {
  const { cursor, keys } = pageOf(keyspace, ...parseScan(args));
  return [String(cursor), keys];
}

function keys(keyspace: Keyspace, args: Arguments): Reply {
  const found = new Map<string, Buffer>();
  let cursor = 0;
  do {
    const page = pageOf(keyspace, cursor, { pattern: argument(args, 1), limit: MAX_SCAN_COUNT });
    for (const key of page.keys) found.set(mapKeyOf(key), key);
    cursor = page.cursor;
  } while (cursor !== 0);
  return [...found.values()];
}

function publishRow(name: string, isSharded: boolean): KeyspaceCommand {
  const run: KeyspaceCommand['run'] = (keyspace, args) =>
    keyspace.publish(argument(args, 1), argument(args, 2), isSharded);
  const row = commandsOfGroup('pubsub').write(name, 3, run, 'Sends a message.', NO_KEYS);
  return countedAs(['publish'], row);
}

const { read } = commandsOfGroup('generic');

const BY_NAME = new Map(
  [
    countedAs(['scan'], read('scan', -2, scan, 'Lists keys page by page.', NO_KEYS)),
    countedAs(['scan'], read('keys', 2, keys, 'Lists the keys that match a pattern.', NO_KEYS)),
    publishRow('publish', false),
    publishRow('spublish', true),
  ].map((command) => [command.name, command]),
);

/** `name` is in lower case. */
export function findKeylessCommand(name: string): KeyspaceCommand | undefined {
  return BY_NAME.get(name);
}
