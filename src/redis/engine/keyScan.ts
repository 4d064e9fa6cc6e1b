/** The arguments of SCAN and KEYS, which run on a connection and in scripts. */

import { collectionTypeOf } from '../../protocol/collections.js';
import { ReplyError, SYNTAX_ERROR } from '../../protocol/resp/reply.js';
import { TYPE_MASK, TYPE_TAGGED } from '../../protocol/wire.js';
import { argument, keyword, parseInteger } from './arguments.js';
import type { Arguments } from './redisCommand.js';

export const INVALID_CURSOR = 'ERR invalid cursor';
export const MAX_SCAN_COUNT = 1000;
export const DEFAULT_SCAN_COUNT = 10;
const TYPES = Array.from({ length: 16 }, (_, nibble) => (nibble << 4) & TYPE_MASK);

export interface ScanFilter {
  readonly limit: number;
  readonly pattern?: Buffer | undefined;
  /** The `TYPE_…` values to select; 0 is a string. */
  readonly types?: readonly number[] | undefined;
}

/**
 * The reply of TYPE for a `TYPE_…` value. A type that Redis lacks, such as siblings, is `orlop`.
 */
export function typeName(type: number): string {
  return type === 0 || type === TYPE_TAGGED ? 'string' : (collectionTypeOf(type) ?? 'orlop');
}

/** Throws `ReplyError`. */
export function parseScan(
  args: Arguments,
  defaultLimit = DEFAULT_SCAN_COUNT,
): [cursor: number, filter: ScanFilter] {
  const text = argument(args, 1).toString('latin1', 0, 32);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(Number(text)))
    throw new ReplyError(INVALID_CURSOR);
  let filter: ScanFilter = { limit: defaultLimit };
  for (let at = 2; at < args.length; at += 2) {
    const option = keyword(args[at]);
    const value = args[at + 1];
    if (value === undefined) throw new ReplyError(SYNTAX_ERROR);
    if (option === 'MATCH') filter = { ...filter, pattern: value };
    else if (option === 'COUNT') {
      filter = { ...filter, limit: Math.min(MAX_SCAN_COUNT, parseInteger(value)) };
      if (filter.limit < 1) throw new ReplyError(SYNTAX_ERROR);
    } else if (option === 'TYPE') {
      const name = keyword(value).toLowerCase();
      filter = { ...filter, types: TYPES.filter((type) => typeName(type) === name) };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return [Number(text), filter];
}
