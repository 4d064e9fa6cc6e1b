/**
 * The command that restores a collection from a backup. A client may not SET a collection, because
 * the other commands rely on its format, so this one checks the format first. Sending the elements
 * as arguments instead would make a large collection too large for one request.
 */
import type { Random } from '../../base/random.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { collectionTypeOf, RESTORE_COLLECTION } from '../../protocol/collections.js';
import { OK, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseAtLeast, parseInteger } from '../engine/arguments.js';
import type { Keyspace } from './keyspace.js';
import { CORRUPT, Cursor } from './packed.js';
import { type Arguments, commandsOfGroup } from '../engine/redisCommand.js';
import { EntryCursor } from './sortedSetEntries.js';

function isSorted(packed: Buffer): boolean {
  let [previousScore, start, end] = [Number.NEGATIVE_INFINITY, 0, 0];
  for (const cursor = new EntryCursor(packed); cursor.next(); ) {
    const score = cursor.score();
    if (Number.isNaN(score) || score < previousScore) return false;
    if (score === previousScore) {
      chargeWork(8 * COST.step + (end - start) * COST.byte);
      if (packed.compare(packed, start, end, cursor.start, cursor.end) < 0) return false;
    }
    previousScore = score;
    ({ start, end } = cursor);
  }
  return true;
}

/** FNV-1a from a random start. Its high bits are the well-mixed ones. */
function hashOf({ packed, start, end }: Cursor, seed: number): number {
  chargeWork((end - start) * COST.textByte);
  let hash = seed;
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ (packed[at] as number), 0x01000193);
  return Math.imul(hash ^ (hash >>> 16), 0x9e3779b1) >>> 0;
}

/**
 * Uses linear probing in a table of offsets. With a string for each name, a request's memory would
 * not suffice for a collection that other commands can build. An entry has `width` elements.
 */
function hasDistinctNames(cursor: Cursor, width: number, seed: number): boolean {
  const { packed } = cursor;
  const slots = 2 * Math.ceil(cursor.count / width);
  chargeWork(slots * 4 * COST.step);
  const offsets = new Uint32Array(slots);
  const other = cursor instanceof EntryCursor ? new EntryCursor(packed) : new Cursor(packed);
  while (cursor.next()) {
    let slot = Math.floor((hashOf(cursor, seed) / 2 ** 32) * slots);
    for (; offsets[slot] !== 0; slot = (slot + 1) % slots) {
      other.index = -1;
      other.end = offsets[slot] as number;
      if (isSameName(cursor, other.advance())) return false;
    }
    offsets[slot] = cursor.offset;
    if (width === 2) cursor.advance();
  }
  return true;
}

function isSameName({ packed, start, end }: Cursor, other: Cursor): boolean {
  if (end - start !== other.end - other.start) return false;
  let left = end - start;
  while (left > 0 && packed[start + left - 1] === packed[other.start + left - 1]) left--;
  chargeWork((end - start - left) * COST.textByte);
  return left === 0;
}

/** May throw `ReplyError` instead of returning false. */
function isWellFormed(random: Random, kind: number, packed: Buffer): boolean {
  const type = collectionTypeOf(kind);
  const cursor = type === 'zset' ? new EntryCursor(packed) : new Cursor(packed);
  if (type === undefined || cursor.count === 0) return false;
  if (type === 'list') return !cursor.seek(cursor.count - 1).next();
  if (!hasDistinctNames(cursor, type === 'hash' ? 2 : 1, random.below(2 ** 31))) return false;
  return type !== 'zset' || isSorted(packed);
}

/** The same check for a backup that is merged, and so does not use the command. */
export function isDamagedCollection(random: Random, kind: number, value: Uint8Array): boolean {
  if (collectionTypeOf(kind) === undefined) return false;
  try {
    return !isWellFormed(random, kind, Buffer.from(value.buffer, value.byteOffset, value.length));
  } catch (error) {
    if (error instanceof ReplyError) return true;
    throw error;
  }
}

/**
 * The arguments are the key, the encoding byte, the expiry in Unix milliseconds or 0, and the
 * value.
 */
function restore(keyspace: Keyspace, args: Arguments): Reply {
  const kind = parseInteger(argument(args, 2));
  const expiryMs = parseAtLeast(argument(args, 3), 0) || undefined;
  const value = argument(args, 4);
  if (!isWellFormed(keyspace.random, kind, value)) throw new ReplyError(CORRUPT);
  keyspace.set(argument(args, 1), { kind, value, expiryMs });
  return OK;
}

export const RESTORE_COLLECTION_COMMAND = commandsOfGroup('generic').write(
  RESTORE_COLLECTION,
  5,
  restore,
  'Replaces a key with a collection from a backup.',
);
