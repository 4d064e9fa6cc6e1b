/**
 * Translates the conditional headers of a PUT or DELETE (RFC 9110, section 13) into request flags.
 * The core checks and writes atomically, so only its own conditions are supported: absent, present,
 * or one exact version.
 */

import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_VERSION } from '../../protocol/wire.js';
import { parseEtags } from './etags.js';
import type { RequestHeaders } from './exchange.js';

export interface Condition {
  readonly flags: number;
  readonly version?: bigint;
}

function ifMatch(header: string): Condition {
  const etags = parseEtags(header);
  if (etags === undefined) throw badRequest('If-Match must be a list of quoted entity tags');
  if (etags.any) return { flags: FLAG_IF_PRESENT };
  const [version, ...others] = etags.versions;
  if (others.length > 0) throw badRequest('If-Match on a write must specify a single version');
  if (version !== undefined) return { flags: FLAG_VERSION, version };
  throw new StatusError(STATUS.VERSION_MISMATCH, 'If-Match contains no valid version');
}

/** Returns the condition of a write. Throws `StatusError` if it is unsupported. */
export function parseCondition(method: string, headers: RequestHeaders): Condition {
  const { ifMatch: match, ifNoneMatch: noneMatch } = headers;
  if (noneMatch === undefined) return match === undefined ? { flags: 0 } : ifMatch(match);
  if (match !== undefined) throw badRequest('If-Match and If-None-Match are mutually exclusive');
  if (method !== 'PUT' || parseEtags(noneMatch)?.any !== true) {
    throw badRequest('on writes, If-None-Match is supported only as * with PUT');
  }
  return { flags: FLAG_IF_ABSENT };
}
