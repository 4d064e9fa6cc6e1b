/** Builds HTTP replies and maps protocol statuses to HTTP statuses. */
import { PROBLEM_MEDIA_TYPE, problemOf } from '../../protocol/http/problem.js';
import { STATUS, type StatusName, statusOf } from '../../protocol/status.js';
import type { Reply } from './exchange.js';

export const JSON_TYPE = ['content-type', 'application/json'] as const;
const PROBLEM_TYPE = ['content-type', PROBLEM_MEDIA_TYPE] as const;

/** The JSON body ends with a newline. */
export function jsonReply(status: number, body: unknown, headers: Reply['headers'] = []): Reply {
  return { status, headers: [JSON_TYPE, ...headers], body: `${JSON.stringify(body)}\n` };
}

/** Stops browsers from interpreting a stored value as a script or a page. */
export const NO_SNIFFING = ['x-content-type-options', 'nosniff'] as const;

/** For JSON that is serialized already, and may contain stored values. */
export function jsonTextReply(body: string | Uint8Array): Reply {
  return { status: 200, headers: [JSON_TYPE, NO_SNIFFING], body };
}

/** Problem details. `code` is stable, for programs; `detail` is for people. */
export function errorReply(
  status: number,
  code: string,
  detail: string,
  headers: Reply['headers'] = [],
  extensions?: object,
): Reply {
  const body = `${JSON.stringify({ ...problemOf(status, code, detail), ...extensions })}\n`;
  return { status, headers: [PROBLEM_TYPE, ...headers], body };
}

/** The error reply for a protocol status. `message` overrides the status's default message. */
export function statusReply(name: StatusName, message?: string): Reply {
  return codeReply(STATUS[name], message);
}

/** Like `statusReply`, for a numeric status. An unknown status becomes a 500. */
export function codeReply(code: number, message?: string): Reply {
  const row = statusOf(code) ?? { name: `STATUS_${code}`, message: 'unknown status', http: 500 };
  const headers: Reply['headers'] =
    row.http === 401
      ? [['www-authenticate', 'Bearer realm="orlop"']]
      : row.http === 503 || row.http === 429
        ? [['retry-after', '1']]
        : [];
  return { ...errorReply(row.http, row.name, message ?? row.message, headers), code };
}

export const HEALTHY = jsonReply(200, { status: 'ok' });
/** Built once, because a miss is as common as a hit. */
export const NOT_FOUND = statusReply('NOT_FOUND');
/** A condition on an absent key. */
export const CONDITION_NOT_FOUND = errorReply(
  412,
  'NOT_FOUND',
  statusOf(STATUS.NOT_FOUND)?.message ?? '',
);

export function methodNotAllowed(allowed: string): Reply {
  return errorReply(405, 'METHOD_NOT_ALLOWED', `method not allowed; expected one of: ${allowed}`, [
    ['allow', allowed],
  ]);
}

/** For a client whose socket has stayed on the main thread of a node with I/O threads. */
export const NO_IO_THREAD = statusReply('BUSY', 'no I/O thread is available; try again');

/** For a client whose socket is in the reserve of peers, health checks and administrators. */
export const TOO_MANY_CONNECTIONS = statusReply('BUSY', 'too many connections');
