/** The queries of the key scans, `/v1/diagnostics/…` and `/metrics`; the body of `/v1/whoami`. */

import { keyListRequest } from '../../admin/diagnostics/keyListRequest.js';
import type {
  DiagnosticRequest,
  KeyListRequest,
  MonitorRequest,
  PrefixRequest,
} from '../../admin/diagnostics/messages.js';
import { DATABASE_RULE, databasesIn, isDatabase } from '../../base/databases.js';
import { VERSION } from '../../base/version.js';
import { badRequest } from '../../protocol/badRequest.js';
import type { WhoAmI } from '../../protocol/http/diagnostics.js';
import { HTTP_ROUTES } from '../../protocol/http/httpRoutes.js';
import { KEY_TYPES, kindOfKeyType } from '../../protocol/keyTypes.js';
import { TYPE_EXPIRING_HASH } from '../../protocol/wire.js';
import {
  apiKeyIdOf,
  ClientPrincipal,
  readableKeys,
  userOf,
} from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { partsOf } from '../../security/roles.js';
import type { ClusterView } from '../../topology/view.js';
import type { Reply } from './exchange.js';
import { parseDatabaseParameter, parseFlag } from './queryParameters.js';
import { jsonReply } from './replies.js';

const MAX_MONITOR_QUERY_LENGTH = 1024;

/** Like the other parsers here, throws `StatusError`. */
function parseQuery(text: string, known: readonly string[]): URLSearchParams {
  const query = new URLSearchParams(text);
  if ([...query.keys()].every((name) => known.includes(name))) return query;
  throw badRequest(`unknown query parameter; expected ${known.join(', ')}`);
}

export function whoAmIReply(principal: Principal, view: ClusterView): Reply {
  const client = principal instanceof ClientPrincipal ? principal : undefined;
  const permitted = HTTP_ROUTES.filter((route) => !client?.privileges.checkOperation(route));
  const scope = readableKeys(principal);
  const readable = scope.prefixes
    .map(partsOf)
    .map(([prefix, mask]) => ({ prefix, databases: databasesIn(mask) }));
  const body: WhoAmI = {
    user: client?.userName ?? null,
    key_id: apiKeyIdOf(principal),
    roles: client?.privileges.roles ?? ['admin'],
    operations: [...new Set(permitted.map(({ name }) => name))],
    ...(!scope.hasAllKeys && { readable }),
    node: view.name,
    cluster: view.topology?.name ?? null,
    version: VERSION,
  };
  return jsonReply(200, body);
}

const SCAN_PARAMETERS = ['prefix', 'match', 'exclude', 'type', 'limit', 'cursor', 'database'];

function parseTypes(name: string | null): number[] | undefined {
  if (name === null) return undefined;
  const type = KEY_TYPES.find((candidate) => candidate === name);
  if (type === undefined) throw badRequest(`type must be one of: ${KEY_TYPES.join(', ')}`);
  return [kindOfKeyType(type), ...(type === 'hash' ? [TYPE_EXPIRING_HASH] : [])];
}

function parseScan(query: URLSearchParams, principal: Principal): KeyListRequest {
  const prefix = query.get('prefix') ?? '';
  const cursor = query.get('cursor') ?? '';
  const digits = query.get('limit');
  const limit = digits === null ? undefined : /^\d+$/.test(digits) ? Number(digits) : Number.NaN;
  const database = parseDatabaseParameter(query.toString());
  return keyListRequest({ database, prefix, limit, cursor }, principal, {
    match: query.get('match') || undefined,
    exclude: query.get('exclude') || undefined,
    types: parseTypes(query.get('type')),
  });
}

export function parseKeyList(text: string, principal: Principal): KeyListRequest {
  const query = parseQuery(text, [...SCAN_PARAMETERS, 'details']);
  return { ...parseScan(query, principal), hasDetails: parseFlag(query, 'details') };
}

export function parsePrefixRequest(text: string, principal: Principal): PrefixRequest {
  const query = parseQuery(text, [...SCAN_PARAMETERS, 'separator', 'sample']);
  const separator = query.get('separator') ?? ':';
  if (!/^[ -~]?$/.test(separator))
    throw badRequest('separator must be one ASCII character, or empty');
  const isSample = parseFlag(query, 'sample');
  if (isSample && query.get('cursor')) throw badRequest('a sample has no cursor');
  return { ...parseScan(query, principal), hasDetails: true, separator, isSample };
}

const TOPIC_PARAMETERS: { readonly [Topic in DiagnosticRequest['topic']]?: readonly string[] } = {
  history: ['since'],
  logs: ['since'],
  bigkeys: ['scan'],
};

export function parseDiagnosticRequest(
  topic: DiagnosticRequest['topic'],
  text: string,
  principal: Principal,
): DiagnosticRequest {
  const query = parseQuery(text, ['scope', ...(TOPIC_PARAMETERS[topic] ?? [])]);
  const scope = parseScope(text, 'cluster');
  const since = query.get('since') ?? '0';
  if (!/^\d{1,15}$/.test(since)) throw badRequest('since must be a time in Unix milliseconds');
  const scanId = query.get('scan') ?? undefined;
  if (scanId !== undefined && !/^\w{1,32}$/.test(scanId))
    throw badRequest('scan must be 1 to 32 letters or digits');
  const readable = readableKeys(principal).prefixes;
  return { topic, scope, sinceMs: Number(since), scanId, readable };
}

export function parseMonitorRequest(text: string, principal: Principal): MonitorRequest {
  const query = parseQuery(text, ['scope', 'id', 'prefix', 'client', 'database']);
  const database = query.has('database') ? parseDatabaseParameter(text) : undefined;
  if (!isDatabase(database ?? 0)) throw badRequest(`database must be ${DATABASE_RULE}`);
  const [name, prefix, client] = ['id', 'prefix', 'client'].map((it) => query.get(it) ?? '');
  // Peers keep each query for a while, in memory that gossip and consensus need too.
  if (text.length > MAX_MONITOR_QUERY_LENGTH) throw badRequest('the query is too long');
  const id = JSON.stringify([userOf(principal), name]);
  const readable = readableKeys(principal).prefixes;
  return { scope: parseScope(text, 'cluster'), query: { id, readable, prefix, client, database } };
}

/** The default scope is that of `/metrics` and `/v1/stats`. */
export function parseScope(text: string, absent = 'node'): 'node' | 'cluster' {
  const scope = new URLSearchParams(text).get('scope') ?? absent;
  if (scope !== 'node' && scope !== 'cluster') throw badRequest('scope must be node or cluster');
  return scope;
}
