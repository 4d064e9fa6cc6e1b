/** The table of HTTP routes. A request that matches no row is never handled. */
import type { Category } from './commands.js';

export interface HttpRoute {
  /** A route for GET serves HEAD too. */
  readonly method: 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';
  /** A parameter in braces matches the rest of the path. */
  readonly path: string;
  /** As in the firewall file and the audit log. */
  readonly name: string;
  /** The permission that it needs. Only routes that are `isPublic` need no credentials. */
  readonly category: Category | undefined;
  /** `keys` routes become commands, which the request pipeline authorizes. */
  readonly handler:
    | 'health'
    | 'keys'
    | 'metrics'
    | 'stats'
    | 'backup'
    | 'cluster'
    | 'diagnostics'
    | 'openapi'
    | 'console';
}

type Row = readonly [
  HttpRoute['method'],
  string,
  string,
  HttpRoute['category'],
  HttpRoute['handler'],
];

const ROWS: readonly Row[] = [
  ['GET', '/v1/keys/{key}', 'get', 'read', 'keys'],
  ['PUT', '/v1/keys/{key}', 'set', 'write', 'keys'],
  ['DELETE', '/v1/keys/{key}', 'delete', 'write', 'keys'],
  ['PATCH', '/v1/keys/{key}', 'touch', 'write', 'keys'],
  ['GET', '/v1/meta/{key}', 'get', 'read', 'keys'],
  ['GET', '/v1/collections/{key}', 'get', 'read', 'keys'],
  ['GET', '/v1/keys', 'scan', 'read', 'diagnostics'],
  ['POST', '/v1/counters/{key}', 'incr', 'write', 'keys'],
  ['POST', '/v1/batch/get', 'get', 'read', 'keys'],
  ['POST', '/v1/batch/set', 'set', 'write', 'keys'],
  ['POST', '/v1/batch/delete', 'delete', 'write', 'keys'],
  ['POST', '/v1/clear', 'clear', 'admin', 'keys'],
  ['GET', '/v1/siblings/{key}', 'get', 'read', 'keys'],
  ['PUT', '/v1/siblings/{key}', 'put_sibling', 'write', 'keys'],
  ['DELETE', '/v1/siblings/{key}', 'put_sibling', 'write', 'keys'],
  ['GET', '/v1/strong/keys/{key}', 'get', 'read', 'keys'],
  ['PUT', '/v1/strong/keys/{key}', 'set', 'write', 'keys'],
  ['DELETE', '/v1/strong/keys/{key}', 'delete', 'write', 'keys'],
  ['POST', '/v1/strong/txn', 'txn', 'write', 'keys'],
  ['GET', '/livez', 'livez', undefined, 'health'],
  ['GET', '/readyz', 'readyz', undefined, 'health'],
  ['GET', '/metrics', 'metrics', 'monitor', 'metrics'],
  ['GET', '/v1/stats', 'stats', 'monitor', 'stats'],
  ['GET', '/v1/whoami', 'whoami', undefined, 'diagnostics'],
  ['GET', '/v1/diagnostics/history', 'history', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/hotkeys', 'hotkeys', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/bigkeys', 'bigkeys', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/slowlog', 'slowlog', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/clients', 'clients', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/logs', 'logs', 'monitor', 'diagnostics'],
  ['GET', '/v1/diagnostics/config', 'config', 'monitor', 'diagnostics'],
  ['POST', '/cache/backup', 'backup', 'admin', 'backup'],
  ['GET', '/cache/backup/source', 'backup_source', 'monitor', 'backup'],
  ['POST', '/cache/restore', 'restore', 'admin', 'backup'],
  ['GET', '/cache/cluster/status', 'cluster_status', 'monitor', 'cluster'],
  ['GET', '/cache/cluster/nodes', 'list_nodes', 'monitor', 'cluster'],
  ['POST', '/cache/cluster/nodes', 'change_node', 'admin', 'cluster'],
  ['DELETE', '/cache/cluster/nodes/{id}', 'remove_node', 'admin', 'cluster'],
  ['POST', '/cache/cluster/rebalance', 'rebalance', 'admin', 'cluster'],
  ['POST', '/cache/cluster/recover', 'recover', 'admin', 'cluster'],
  ['POST', '/cache/cluster/reset-shard', 'reset_shard', 'admin', 'cluster'],
  ['GET', '/cache/partitioning', 'partitioning', 'monitor', 'cluster'],
  ['POST', '/cache/partitioning', 'change_partitioning', 'admin', 'cluster'],
  ['GET', '/cache/replication', 'replication', 'monitor', 'cluster'],
  ['GET', '/openapi.json', 'openapi', undefined, 'openapi'],
  ['GET', '/', 'console', undefined, 'console'],
  ['GET', '/console', 'console', undefined, 'console'],
  ['GET', '/console/{file}', 'console', undefined, 'console'],
];

export const HTTP_ROUTES: readonly HttpRoute[] = ROWS.map(
  ([method, path, name, category, handler]) => ({ method, path, name, category, handler }),
);

export function isPublic({ handler }: HttpRoute): boolean {
  return handler === 'health' || handler === 'console' || handler === 'openapi';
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
