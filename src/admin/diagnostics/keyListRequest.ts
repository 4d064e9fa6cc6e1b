/** Checks a client's request for a page of keys, whichever protocol it came by. */
import { DATABASE_RULE, isDatabase, storedKey } from '../../base/databases.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { DEFAULT_SCAN_LIMIT } from '../../protocol/wire.js';
import { ClientPrincipal, readableKeys } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { KeyListRequest } from './messages.js';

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

/** Throws `StatusError` if the request is invalid, or the principal may read none of its keys. */
export function keyListRequest(request: ScanPageRequest, principal: Principal): KeyListRequest {
  const { database = 0, prefix, limit = DEFAULT_SCAN_LIMIT, cursor } = request;
  if (!isDatabase(database))
    throw new StatusError(STATUS.BAD_REQUEST, `database must be ${DATABASE_RULE}`);
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_PAGE_KEYS)
    throw new StatusError(
      STATUS.BAD_REQUEST,
      `limit must be an integer from 1 to ${MAX_PAGE_KEYS}`,
    );
  const bytes = Buffer.from(prefix);
  if (bytes.length > MAX_PREFIX_BYTES)
    throw new StatusError(STATUS.BAD_REQUEST, `prefix must be at most ${MAX_PREFIX_BYTES} bytes`);
  // As with SCAN, the cursor would reveal whether any key has the prefix.
  const scope = readableKeys(principal);
  if (principal instanceof ClientPrincipal && !scope.hasKeysUnder(storedKey(database, bytes))) {
    principal.recordRefusal('role', 'scan');
    throw new StatusError(STATUS.FORBIDDEN);
  }
  return { database, prefix, limit, cursor: cursor || undefined, readable: scope.prefixes };
}
