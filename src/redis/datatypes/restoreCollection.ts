/**
 * The command that restores a collection from a backup. A client may not SET a collection, because
 * the other commands rely on its format, so this one checks the format first. Sending the elements
 * as arguments instead would make a large collection too large for one request.
 */
import { chargeObjects } from '../../base/workBudget.js';
import { collectionTypeOf, RESTORE_COLLECTION } from '../../protocol/collections.js';
import { OK, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseAtLeast, parseInteger } from './arguments.js';
import type { Keyspace } from './keyspace.js';
import { CORRUPT, Cursor } from './packed.js';
import { type Arguments, commandsOfGroup } from './redisCommand.js';
import { EntryCursor } from './sortedSetEntries.js';

function isSorted(packed: Buffer): boolean {
  let previous: { score: number; member: Buffer } | undefined;
  for (const cursor = new EntryCursor(packed); cursor.next(); ) {
    const [score, member] = [cursor.score(), cursor.bytes()];
    if (Number.isNaN(score) || score < (previous?.score ?? score)) return false;
    if (score === previous?.score && member.compare(previous.member) < 0) return false;
    previous = { score, member };
  }
  return true;
}

/** May throw `ReplyError` instead of returning false. */
function isWellFormed(kind: number, packed: Buffer): boolean {
  const type = collectionTypeOf(kind);
  const cursor = type === 'zset' ? new EntryCursor(packed) : new Cursor(packed);
  if (type === undefined || cursor.count === 0) return false;
  const names = new Set<string>();
  while (cursor.next()) {
    if (type === 'list') continue;
    chargeObjects(1);
    const name = cursor.mapKey();
    if (names.has(name)) return false;
    names.add(name);
    if (type === 'hash') cursor.advance();
  }
  return type !== 'zset' || isSorted(packed);
}

/**
 * The arguments are the key, the encoding byte, the expiry in Unix milliseconds or 0, and the
 * value.
 */
function restore(keyspace: Keyspace, args: Arguments): Reply {
  const kind = parseInteger(argument(args, 2));
  const expiryMs = parseAtLeast(argument(args, 3), 0) || undefined;
  const value = argument(args, 4);
  if (!isWellFormed(kind, value)) throw new ReplyError(CORRUPT);
  keyspace.set(argument(args, 1), { kind, value, expiryMs });
  return OK;
}

export const RESTORE_COLLECTION_COMMAND = commandsOfGroup('generic').write(
  RESTORE_COLLECTION,
  5,
  restore,
  'Replaces a key with a collection from a backup.',
);
