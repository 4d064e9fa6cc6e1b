/** HSCAN, SSCAN and ZSCAN. A tree has pages, and any other collection is returned at once. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { TYPE_HASH, TYPE_SORTED_SET } from '../../protocol/wire.js';
import { argument, keyword, parseInteger } from './arguments.js';
import { readElements } from './collection.js';
import { checkPattern, matchesGlob } from './glob.js';
import { DEFAULT_SCAN_COUNT, INVALID_CURSOR } from './keyScan.js';
import type { Keyspace } from './keyspace.js';
import { type Cursor, elementsReply } from './packed.js';
import { boundsOfMembers } from './packedElements.js';
import type { Arguments } from './redisCommand.js';

const MAX_CURSOR = 2n ** 64n - 1n;

/** The store's cursors are exact as doubles, so a higher one lies beyond the last element. */
function parseCursor(bytes: Buffer): number {
  chargeWork(bytes.length * COST.step);
  const digits = /^[ \t-\r]*(?:\+?0*(\d{1,20})|-0+)$/.exec(bytes.toString('latin1'));
  if (digits === null || BigInt(digits[1] ?? 0) > MAX_CURSOR) throw new ReplyError(INVALID_CURSOR);
  return Math.min(Number(digits[1] ?? 0), Number.MAX_SAFE_INTEGER);
}

function parseOptions(args: Arguments, isHash: boolean) {
  let pattern: Buffer | undefined;
  let limit = DEFAULT_SCAN_COUNT;
  let withValues = isHash;
  for (let at = 3; at < args.length; at++) {
    const option = keyword(args[at]);
    if (option === 'NOVALUES') {
      if (!isHash) throw new ReplyError('ERR NOVALUES option can only be used in HSCAN');
      withValues = false;
    } else if (++at === args.length) throw new ReplyError(SYNTAX_ERROR);
    else if (option === 'MATCH') pattern = args[at];
    else {
      limit = option === 'COUNT' ? parseInteger(argument(args, at)) : 0;
      if (limit < 1) throw new ReplyError(SYNTAX_ERROR);
    }
  }
  checkPattern(pattern);
  return { pattern, limit, withValues };
}

/** The scan command for the type `kind`. */
export function scanOf(kind: number) {
  return (keyspace: Keyspace, args: Arguments): Reply => {
    const from = parseCursor(argument(args, 2));
    const elements = readElements(keyspace, argument(args, 1), kind);
    // Redis ignores the options if the key is missing.
    if (elements.count === 0) return ['0', []];
    const { pattern, limit, withValues } = parseOptions(args, kind === TYPE_HASH);
    const { cursor, packed } = elements.scan(from, limit);
    const bounds = boundsOfMembers(kind, packed, withValues, (member: Cursor) => {
      if (pattern === undefined) return true;
      chargeWork(COST.object);
      return matchesGlob(pattern, member.bytes());
    });
    return [String(cursor), elementsReply('array', packed, bounds, kind === TYPE_SORTED_SET)];
  };
}
