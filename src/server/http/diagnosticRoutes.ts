/** The queries of `/v1/keys`, `/v1/diagnostics/…` and `/metrics`, and the body of `/v1/whoami`. */

import { keyListRequest } from '../../admin/diagnostics/keyListRequest.js';
import {
  type DiagnosticRequest,
  type KeyListRequest,
  STANDALONE,
} from '../../admin/diagnostics/messages.js';
import { VERSION } from '../../base/version.js';
import type { WhoAmI } from '../../protocol/diagnostics.js';
import { StatusError } from '../../protocol/errors.js';
import { HTTP_ROUTES } from '../../protocol/httpRoutes.js';
import { STATUS } from '../../protocol/status.js';
import { ClientPrincipal, readableKeys } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import { parseDatabaseParameter } from './databaseParameter.js';
import type { Reply } from './exchange.js';
import { jsonReply } from './replies.js';

const badRequest = (message: string): StatusError => new StatusError(STATUS.BAD_REQUEST, message);

/** Like the other parsers here, throws `StatusError`. */
function parseQuery(text: string, known: readonly string[]): URLSearchParams {
  const query = new URLSearchParams(text);
  if ([...query.keys()].every((name) => known.includes(name))) return query;
  throw badRequest(`unknown query parameter; expected ${known.join(', ')}`);
}

export function whoAmIReply(principal: Principal, view: ClusterView): Reply {
  const client = principal instanceof ClientPrincipal ? principal : undefined;
  const permitted = HTTP_ROUTES.filter((route) => !client?.privileges.checkOperation(route));
  const body: WhoAmI = {
    user: client?.userName ?? null,
    roles: client?.privileges.roles ?? ['admin'],
    operations: [...new Set(permitted.map(({ name }) => name))],
    node: view.self || STANDALONE,
    cluster: view.topology?.name ?? null,
    version: VERSION,
  };
  return jsonReply(200, body);
}

export function parseKeyList(text: string, principal: Principal): KeyListRequest {
  const query = parseQuery(text, ['prefix', 'limit', 'cursor', 'database']);
  const prefix = query.get('prefix') ?? '';
  const cursor = query.get('cursor') ?? '';
  const digits = query.get('limit');
  const limit = digits === null ? undefined : /^\d+$/.test(digits) ? Number(digits) : Number.NaN;
  return keyListRequest(
    { database: parseDatabaseParameter(text), prefix, limit, cursor },
    principal,
  );
}

export function parseDiagnosticRequest(
  topic: DiagnosticRequest['topic'],
  text: string,
  principal: Principal,
): DiagnosticRequest {
  const hasSince = topic === 'history' || topic === 'logs';
  const query = parseQuery(text, hasSince ? ['scope', 'since'] : ['scope']);
  const scope = query.get('scope') ?? 'cluster';
  if (scope !== 'node' && scope !== 'cluster') throw badRequest('scope must be node or cluster');
  const since = query.get('since') ?? '0';
  if (!/^\d{1,15}$/.test(since)) throw badRequest('since must be a time in Unix milliseconds');
  return { topic, scope, sinceMs: Number(since), readable: readableKeys(principal).prefixes };
}

/** The scope of `/metrics` or `/v1/stats`. */
export function parseScope(text: string): 'node' | 'cluster' {
  const scope = new URLSearchParams(text).get('scope') ?? 'node';
  if (scope !== 'node' && scope !== 'cluster') throw badRequest('scope must be node or cluster');
  return scope;
}
