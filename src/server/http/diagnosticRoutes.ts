/** Parses the requests for `/v1/whoami`, `/v1/keys` and `/v1/diagnostics/…`. */
import {
  type DiagnosticRequest,
  type KeyListRequest,
  STANDALONE,
} from '../../admin/diagnostics/messages.js';
import { VERSION } from '../../base/version.js';
import type { WhoAmI } from '../../protocol/diagnostics.js';
import { HTTP_ROUTES, type HttpRoute } from '../../protocol/httpRoutes.js';
import { DEFAULT_SCAN_LIMIT } from '../../protocol/wire.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import type { Reply } from './exchange.js';
import { jsonReply, statusReply } from './replies.js';

export const MAX_PAGE_KEYS = 1000;
const MAX_PREFIX_BYTES = 4096;

export type DiagnosticAdminRequest =
  | { readonly name: 'diagnostics'; readonly request: DiagnosticRequest }
  | { readonly name: 'keyList'; readonly request: KeyListRequest };

const badRequest = (message: string): Reply => statusReply('BAD_REQUEST', message);

function checkNames(query: URLSearchParams, known: readonly string[]): Reply | undefined {
  const isValid = [...query.keys()].every((name) => known.includes(name));
  return isValid ? undefined : badRequest(`unknown query parameter; expected ${known.join(', ')}`);
}

function readablePrefixes(principal: Principal): readonly string[] {
  return principal instanceof ClientPrincipal ? principal.privileges.readable.prefixes : [''];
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

export function parseKeyList(
  query: URLSearchParams,
  principal: Principal,
): DiagnosticAdminRequest | Reply {
  const prefix = query.get('prefix') ?? '';
  const limitText = query.get('limit') ?? String(DEFAULT_SCAN_LIMIT);
  const limit = /^\d+$/.test(limitText) ? Number(limitText) : 0;
  if (limit < 1 || limit > MAX_PAGE_KEYS)
    return badRequest(`limit must be an integer from 1 to ${MAX_PAGE_KEYS}`);
  const bytes = Buffer.from(prefix);
  if (bytes.length > MAX_PREFIX_BYTES)
    return badRequest(`prefix must be at most ${MAX_PREFIX_BYTES} bytes`);
  // As with SCAN, the cursor would reveal whether any key has the prefix.
  if (principal instanceof ClientPrincipal && !principal.privileges.readable.hasKeysUnder(bytes)) {
    principal.recordRefusal('role', 'scan');
    return statusReply('FORBIDDEN');
  }
  const cursor = query.get('cursor') || undefined;
  const readable = readablePrefixes(principal);
  return { name: 'keyList', request: { prefix, limit, cursor, readable } };
}

/** Returns the request for the main thread, or the reply that refuses it. */
export function parseDiagnosticRequest(
  route: HttpRoute,
  queryText: string,
  principal: Principal,
): DiagnosticAdminRequest | Reply {
  const query = new URLSearchParams(queryText);
  if (route.name === 'scan')
    return checkNames(query, ['prefix', 'limit', 'cursor']) ?? parseKeyList(query, principal);
  const topic = route.name as DiagnosticRequest['topic'];
  const hasSince = topic === 'history' || topic === 'logs';
  const rejection = checkNames(query, hasSince ? ['scope', 'since'] : ['scope']);
  if (rejection !== undefined) return rejection;
  const scope = query.get('scope') ?? 'cluster';
  if (scope !== 'node' && scope !== 'cluster') return badRequest('scope must be node or cluster');
  const since = query.get('since') ?? '0';
  if (!/^\d{1,15}$/.test(since)) return badRequest('since must be a time in Unix milliseconds');
  const readable = readablePrefixes(principal);
  return { name: 'diagnostics', request: { topic, scope, sinceMs: Number(since), readable } };
}
