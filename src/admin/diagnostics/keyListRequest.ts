/** Checks a client's request for a page of keys, whichever protocol it came by. */
import { DATABASE_RULE, isDatabase, storedKey } from '../../base/databases.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { literalPrefixOf, MAX_PATTERN_BYTES } from '../../protocol/resp/glob.js';
import { STATUS } from '../../protocol/status.js';
import { DEFAULT_SCAN_LIMIT } from '../../protocol/wire.js';
import { ClientPrincipal, readableKeys, userOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { KeyFilter, KeyListRequest } from './messages.js';

export const MAX_PAGE_KEYS = 1000;
const MAX_PREFIX_BYTES = 4096;

export interface ScanPageRequest {
  /** Default: 0. */
  readonly database?: number | undefined;
  readonly prefix: string;
  /** From 1 to 1000; by default 100. */
  readonly limit?: number | undefined;
  /** Empty or absent for the first page. */
  readonly cursor?: string | undefined;
}

/** The conditions that only the HTTP API has. */
type Search = Pick<KeyFilter, 'match' | 'exclude' | 'types'>;

function checkLength(name: string, text: string | undefined, maxBytes: number): void {
  if (Buffer.byteLength(text ?? '') > maxBytes)
    throw badRequest(`${name} must be at most ${maxBytes} bytes`);
}

/** The start that all selected keys have, by which the core skips the others. */
export function commonPrefixOf({ prefix, match }: Pick<KeyFilter, 'prefix' | 'match'>): string {
  const literal = literalPrefixOf(Buffer.from(match ?? ''));
  return literal.startsWith(prefix) ? literal : prefix;
}

/** Throws `StatusError` if the request is invalid, or the principal may read none of its keys. */
export function keyListRequest(
  request: ScanPageRequest,
  principal: Principal,
  search: Search = {},
): KeyListRequest {
  const { database = 0, prefix, limit = DEFAULT_SCAN_LIMIT, cursor } = request;
  if (!isDatabase(database)) throw badRequest(`database must be ${DATABASE_RULE}`);
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_PAGE_KEYS)
    throw badRequest(`limit must be an integer from 1 to ${MAX_PAGE_KEYS}`);
  checkLength('prefix', prefix, MAX_PREFIX_BYTES);
  checkLength('exclude', search.exclude, MAX_PREFIX_BYTES);
  checkLength('match', search.match, MAX_PATTERN_BYTES);
  const checked = { ...search, database, prefix, limit, cursor: cursor || undefined };
  const scope = readableKeys(principal);
  if (!(principal instanceof ClientPrincipal)) return { ...checked, readable: scope.prefixes };
  // As with SCAN, the cursor would reveal whether any key has the prefix.
  if (!scope.hasKeysUnder(storedKey(database, Buffer.from(commonPrefixOf(checked))))) {
    principal.recordRefusal('role', 'scan');
    throw new StatusError(STATUS.FORBIDDEN);
  }
  const { maxWork } = principal.privileges;
  return { ...checked, readable: scope.prefixes, maxWork, user: userOf(principal) };
}
