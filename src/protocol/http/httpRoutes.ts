/** The table of HTTP routes. A request that matches no row is never handled. */
import type { Category } from '../commands.js';

/** The bodies of `POST /v1/commands`, in the Redis protocol. */
export const RESP_MEDIA_TYPE = 'application/vnd.orlop.resp';

type Method = 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';

/**
 * A `public` route needs no credentials, and the others need the permission of their category.
 * `keys` routes become commands, which the request pipeline authorizes for each key.
 */
type Access = 'public' | 'route' | 'keys';

export interface HttpRoute {
  /** Selects the handler, and is the `operationId` in `/openapi.json`. */
  readonly id: RouteId;
  /** A route for GET serves HEAD too. */
  readonly method: Method;
  /** A parameter in braces matches the rest of the path. */
  readonly path: string;
  /** Where the parameter starts in the path of a request; -1 if the route has none. */
  readonly parameterAt: number;
  /** As in the firewall file and the audit log. Several routes may share it. */
  readonly name: string;
  readonly category: Category | undefined;
  readonly access: Access;
}

type Row = readonly [Method, path: string, name: string, Category | undefined, Access];

const ROWS = {
  getKey: ['GET', '/v1/keys/{key}', 'get', 'read', 'keys'],
  setKey: ['PUT', '/v1/keys/{key}', 'set', 'write', 'keys'],
  deleteKey: ['DELETE', '/v1/keys/{key}', 'delete', 'write', 'keys'],
  touchKey: ['PATCH', '/v1/keys/{key}', 'touch', 'write', 'keys'],
  getKeyMeta: ['GET', '/v1/meta/{key}', 'get', 'read', 'keys'],
  getCollection: ['GET', '/v1/collections/{key}', 'get', 'read', 'keys'],
  editCollection: ['POST', '/v1/collections/{key}', 'call', 'write', 'keys'],
  listGroups: ['GET', '/v1/streams/groups/{key}', 'get', 'read', 'keys'],
  listPending: ['GET', '/v1/streams/pending/{key}', 'get', 'read', 'keys'],
  scanKeys: ['GET', '/v1/keys', 'scan', 'read', 'route'],
  countKeys: ['GET', '/v1/prefixes', 'scan', 'read', 'route'],
  increment: ['POST', '/v1/counters/{key}', 'incr', 'write', 'keys'],
  acquireLease: ['POST', '/v1/leases/{key}', 'lease', 'write', 'keys'],
  fillLease: ['PUT', '/v1/leases/{key}', 'fill', 'write', 'keys'],
  renewLease: ['PATCH', '/v1/leases/{key}', 'lease', 'write', 'keys'],
  releaseLease: ['DELETE', '/v1/leases/{key}', 'lease', 'write', 'keys'],
  batchGet: ['POST', '/v1/batch/get', 'get', 'read', 'keys'],
  batchSet: ['POST', '/v1/batch/set', 'set', 'write', 'keys'],
  batchDelete: ['POST', '/v1/batch/delete', 'delete', 'write', 'keys'],
  clear: ['POST', '/v1/clear', 'clear', 'admin', 'keys'],
  getSiblings: ['GET', '/v1/siblings/{key}', 'get', 'read', 'keys'],
  putSibling: ['PUT', '/v1/siblings/{key}', 'put_sibling', 'write', 'keys'],
  deleteSiblings: ['DELETE', '/v1/siblings/{key}', 'put_sibling', 'write', 'keys'],
  getStrongKey: ['GET', '/v1/strong/keys/{key}', 'get', 'read', 'keys'],
  setStrongKey: ['PUT', '/v1/strong/keys/{key}', 'set', 'write', 'keys'],
  deleteStrongKey: ['DELETE', '/v1/strong/keys/{key}', 'delete', 'write', 'keys'],
  scanStrongKeys: ['GET', '/v1/strong/keys', 'scan', 'read', 'keys'],
  listLocks: ['GET', '/v1/strong/locks', 'scan', 'read', 'keys'],
  acquireLock: ['POST', '/v1/strong/locks/acquire/{key}', 'lock', 'write', 'keys'],
  renewLock: ['POST', '/v1/strong/locks/renew/{key}', 'lock', 'write', 'keys'],
  releaseLock: ['POST', '/v1/strong/locks/release/{key}', 'unlock', 'write', 'keys'],
  transact: ['POST', '/v1/strong/txn', 'txn', 'write', 'keys'],
  runCommands: ['POST', '/v1/commands', 'commands', undefined, 'keys'],
  getLiveness: ['GET', '/livez', 'livez', undefined, 'public'],
  getReadiness: ['GET', '/readyz', 'readyz', undefined, 'public'],
  getMetrics: ['GET', '/metrics', 'metrics', 'monitor', 'route'],
  getStats: ['GET', '/v1/stats', 'stats', 'monitor', 'route'],
  whoAmI: ['GET', '/v1/whoami', 'whoami', undefined, 'route'],
  getHistory: ['GET', '/v1/diagnostics/history', 'history', 'monitor', 'route'],
  getHotKeys: ['GET', '/v1/diagnostics/hotkeys', 'hotkeys', 'monitor', 'route'],
  getBigKeys: ['GET', '/v1/diagnostics/bigkeys', 'bigkeys', 'monitor', 'route'],
  getPrefixReads: ['GET', '/v1/diagnostics/prefixes', 'stats', 'monitor', 'route'],
  getSlowLog: ['GET', '/v1/diagnostics/slowlog', 'slowlog', 'monitor', 'route'],
  getDatabases: ['GET', '/v1/diagnostics/databases', 'stats', 'monitor', 'route'],
  getLiveRequests: ['GET', '/v1/diagnostics/requests', 'requests', 'monitor', 'route'],
  getClients: ['GET', '/v1/diagnostics/clients', 'clients', 'monitor', 'route'],
  getApiKeys: ['GET', '/v1/diagnostics/apikeys', 'clients', 'monitor', 'route'],
  getLogs: ['GET', '/v1/diagnostics/logs', 'logs', 'monitor', 'route'],
  getSettings: ['GET', '/v1/diagnostics/config', 'config', 'monitor', 'route'],
  changeSettings: ['POST', '/v1/settings', 'change_config', 'admin', 'route'],
  backUp: ['POST', '/cache/backup', 'backup', 'admin', 'route'],
  restore: ['POST', '/cache/restore', 'restore', 'admin', 'route'],
  getStatus: ['GET', '/cache/cluster/status', 'cluster_status', 'monitor', 'route'],
  listNodes: ['GET', '/cache/cluster/nodes', 'list_nodes', 'monitor', 'route'],
  changeNode: ['POST', '/cache/cluster/nodes', 'change_node', 'admin', 'route'],
  removeNode: ['DELETE', '/cache/cluster/nodes/{id}', 'remove_node', 'admin', 'route'],
  rebalance: ['POST', '/cache/cluster/rebalance', 'rebalance', 'admin', 'route'],
  recover: ['POST', '/cache/cluster/recover', 'recover', 'admin', 'route'],
  resetShard: ['POST', '/cache/cluster/reset-shard', 'reset_shard', 'admin', 'route'],
  raiseVersion: ['POST', '/cache/cluster/raise-version', 'raise_version', 'admin', 'route'],
  setReplicas: ['POST', '/cache/cluster/replicas', 'set_replicas', 'admin', 'route'],
  setLease: ['POST', '/cache/cluster/lease', 'set_lease', 'admin', 'route'],
  follow: ['POST', '/cache/cluster/follow', 'follow', 'admin', 'route'],
  promote: ['POST', '/cache/cluster/promote', 'promote', 'admin', 'route'],
  unshard: ['POST', '/cache/cluster/unshard', 'unshard', 'admin', 'route'],
  shard: ['POST', '/cache/cluster/shard', 'shard', 'admin', 'route'],
  getPartitioning: ['GET', '/cache/partitioning', 'partitioning', 'monitor', 'route'],
  splitRange: ['POST', '/cache/partitioning', 'change_partitioning', 'admin', 'route'],
  getReplication: ['GET', '/cache/replication', 'replication', 'monitor', 'route'],
  getOpenApi: ['GET', '/openapi.json', 'openapi', undefined, 'public'],
  getRoot: ['GET', '/', 'console', undefined, 'public'],
  getConsole: ['GET', '/console', 'console', undefined, 'public'],
  getConsoleFile: ['GET', '/console/{file}', 'console', undefined, 'public'],
} as const satisfies Record<string, Row>;

export type RouteId = keyof typeof ROWS;

export const HTTP_ROUTES: readonly HttpRoute[] = (Object.keys(ROWS) as RouteId[]).map((id) => {
  const [method, path, name, category, access] = ROWS[id];
  return { id, method, path, parameterAt: path.indexOf('{'), name, category, access };
});

export const ROUTE_BY_ID = Object.fromEntries(
  HTTP_ROUTES.map((route) => [route.id, route]),
) as Readonly<Record<RouteId, HttpRoute>>;

export function isPublic({ access }: HttpRoute): boolean {
  return access === 'public';
}

const BY_PATH = [...new Set(HTTP_ROUTES.map(({ path }) => path))].map((path) => ({
  path,
  prefix: path.includes('{') ? path.slice(0, path.indexOf('{')) : undefined,
  routes: HTTP_ROUTES.filter((route) => route.path === path),
}));

/** The routes of a request's path, one for each method; empty if the path is unknown. */
export function routesAt(path: string): readonly HttpRoute[] {
  const matches = ({ prefix, path: exact }: (typeof BY_PATH)[number]): boolean =>
    prefix === undefined ? path === exact : path.startsWith(prefix);
  return BY_PATH.find(matches)?.routes ?? [];
}
