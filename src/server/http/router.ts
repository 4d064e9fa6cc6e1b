/**
 * Routes and authenticates the HTTP requests of one thread. The health endpoints are public,
 * because probes carry no token. `/metrics`, `/v1` and `/cache` require the auth token as a bearer
 * token. On a node without a token, they reject cross-site browser requests instead (see
 * `origin.ts`).
 */

import type { AdminResponse, ClusterRequest } from '../../admin/messages.js';
import { clockSkewMessage, recoveryReason } from '../../admin/readiness.js';
import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import { NO_MAJORITY_REASON } from '../../cluster/replication/completeness.js';
import type { ReplicationProgress } from '../../cluster/replication/replicationProgress.js';
import type { ClusterView } from '../../cluster/topology/view.js';
import { FAILED } from '../../persistence/wal/walState.js';
import {
  COUNTER,
  DRAINING,
  increment,
  SERVING,
  type SharedState,
  type ThreadCounters,
} from '../../pipeline/counters.js';
import type { LogLink } from '../../pipeline/executor.js';
import type { Limits } from '../../pipeline/limits.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { SOCKET_PATH } from '../../protocol/wire.js';
import type { Authenticator } from '../../security/authenticator.js';
import { BackupRoutes, CACHE_PATH } from './backupRoutes.js';
import { CLUSTER_PATHS, ClusterRoutes } from './clusterRoutes.js';
import type { HttpExchange, Reply } from './exchange.js';
import { KEYS_PATH, KeyRoutes } from './keyRoutes.js';
import { checkOrigin } from './origin.js';
import { errorReply, jsonReply, methodNotAllowed, statusReply, statusText } from './replies.js';

/** A request that only the main thread can handle; I/O threads forward it there. */
export type AdminRequest =
  | { readonly name: 'metrics'; readonly scope?: 'cluster' | undefined }
  | { readonly name: 'stats' }
  | { readonly name: 'cluster'; readonly request: ClusterRequest };

/** May take several seconds if other nodes are involved. */
export type AdminHandler = (adminRequest: AdminRequest) => Promise<AdminResponse>;

export interface HttpRouterDeps {
  readonly pipeline: Pipeline;
  readonly limits: Limits;
  /** Source of the clock skew and recovery state. Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
  readonly cluster: ClusterView;
  /** The run id of the node's store. */
  readonly runId: string;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly authenticator: Authenticator;
  readonly sharedState: SharedState;
  readonly counters: ThreadCounters;
  readonly handleAdmin: AdminHandler;
  /** The data log, if persistence is on. */
  readonly log: LogLink | undefined;
}

const READ_ONLY = 'GET, HEAD';
const BEARER = /^Bearer +([\x21-\x7e]+)$/i;
const HEALTH_PATHS = ['/livez', '/readyz'];
const PATHS: readonly string[] = [
  ...HEALTH_PATHS,
  '/metrics',
  '/v1/stats',
  '/v1/keys/{key}',
  '/cache/backup',
  '/cache/backup/source',
  '/cache/restore',
  ...CLUSTER_PATHS,
];

export class HttpRouter {
  readonly #deps: HttpRouterDeps;
  readonly #keyRoutes: KeyRoutes;
  readonly #backupRoutes: BackupRoutes;
  readonly #clusterRoutes: ClusterRoutes;

  constructor(deps: HttpRouterDeps) {
    this.#deps = deps;
    const reply = (exchange: HttpExchange, reply: Reply): void => this.#reply(exchange, reply);
    this.#keyRoutes = new KeyRoutes({ ...deps, reply });
    this.#backupRoutes = new BackupRoutes({
      ...deps,
      reply,
      count: (status) => this.#count(status),
    });
    const forward = (exchange: HttpExchange, request: ClusterRequest): void =>
      this.#admin(exchange, { name: 'cluster', request });
    this.#clusterRoutes = new ClusterRoutes({ reply, forward });
  }

  handle(exchange: HttpExchange): void {
    const { path, headers } = exchange;
    const rejection = this.#deps.authenticator.requiresToken ? undefined : checkOrigin(headers);
    if (HEALTH_PATHS.includes(path)) this.#health(exchange);
    else if (rejection !== undefined) this.#reply(exchange, rejection);
    else if (!this.#isAuthenticated(exchange))
      this.#reply(exchange, statusReply('UNAUTHENTICATED'));
    else if (path.startsWith(KEYS_PATH))
      this.#unlessDraining(exchange, () => this.#keyRoutes.handle(exchange));
    else if (path === '/metrics') this.#metricsOrStats(exchange, 'metrics');
    else if (path === '/v1/stats') this.#metricsOrStats(exchange, 'stats');
    else if (path.startsWith(CACHE_PATH))
      this.#unlessDraining(exchange, () => this.#routeCachePath(exchange));
    else this.#reply(exchange, unknownPath(path));
  }

  #health(exchange: HttpExchange): void {
    if (!isRead(exchange)) {
      this.#reply(exchange, methodNotAllowed(READ_ONLY));
      return;
    }
    const notReady = exchange.path === '/livez' ? undefined : this.#checkReadiness(exchange);
    this.#reply(exchange, notReady ?? jsonReply(200, { status: 'ok' }));
  }

  /** Returns the 503 reply that says why the node is not ready, or undefined if it is ready. */
  #checkReadiness({ query }: HttpExchange): Reply | undefined {
    const { sharedState, log, progress, cluster } = this.#deps;
    const excluded = new URLSearchParams(query).get('exclude');
    if (excluded !== null && excluded !== 'NO_MAJORITY')
      return statusReply('BAD_REQUEST', 'exclude must be NO_MAJORITY');
    if (sharedState.state === DRAINING) return statusReply('SHUTTING_DOWN');
    if (sharedState.state !== SERVING)
      return errorReply(503, 'STARTING', 'the node is not ready yet');
    if (log?.walState.status === FAILED) {
      return errorReply(503, 'DISK_FAILED', statusText('DISK_FAILED'));
    }
    if (progress?.isSkewExceeded) return errorReply(503, 'CLOCK_SKEW', clockSkewMessage(progress));
    if (cluster.isInMinority && excluded === null)
      return errorReply(503, 'NO_MAJORITY', NO_MAJORITY_REASON);
    const reason = recoveryReason(progress, cluster);
    return reason === undefined ? undefined : errorReply(503, 'RECOVERING', reason);
  }

  #isAuthenticated(exchange: HttpExchange): boolean {
    const { authenticator } = this.#deps;
    if (!authenticator.requiresToken) return true;
    const token = BEARER.exec(exchange.headers.authorization)?.[1];
    return token !== undefined && authenticator.accepts(token);
  }

  #unlessDraining(exchange: HttpExchange, handler: () => void): void {
    if (this.#deps.sharedState.state === DRAINING) {
      this.#reply(exchange, statusReply('SHUTTING_DOWN'));
    } else handler();
  }

  #routeCachePath(exchange: HttpExchange): void {
    if (this.#clusterRoutes.handle(exchange) || this.#backupRoutes.handle(exchange)) return;
    this.#reply(exchange, unknownPath(exchange.path));
  }

  #metricsOrStats(exchange: HttpExchange, name: 'metrics' | 'stats'): void {
    const scope = new URLSearchParams(exchange.query).get('scope') ?? 'node';
    if (!isRead(exchange)) this.#reply(exchange, methodNotAllowed(READ_ONLY));
    else if (scope === 'cluster' && name === 'metrics') this.#admin(exchange, { name, scope });
    else if (scope === 'node') this.#admin(exchange, { name });
    else
      this.#reply(
        exchange,
        statusReply('BAD_REQUEST', 'scope must be node, or cluster for /metrics'),
      );
  }

  #admin(exchange: HttpExchange, adminRequest: AdminRequest): void {
    let aborted = false;
    exchange.onAborted(() => {
      aborted = true;
    });
    this.#deps.handleAdmin(adminRequest).then(
      ({ contentType, body, status = 200 }) => {
        const headers = [['content-type', contentType]] as const;
        if (!aborted) this.#reply(exchange, { status, headers, body });
      },
      (error) => {
        if (!aborted) this.#reply(exchange, statusReply('INTERNAL', messageOf(error)));
      },
    );
  }

  #reply(exchange: HttpExchange, reply: Reply): void {
    this.#count(reply.status);
    exchange.respond(reply);
  }

  #count(status: number): void {
    const counter = COUNTER.http2xx + Math.min(3, Math.max(0, Math.floor(status / 100) - 2));
    increment(this.#deps.counters, counter);
  }
}

const isRead = ({ method }: HttpExchange): boolean => method === 'GET' || method === 'HEAD';

function unknownPath(path: string): Reply {
  if (path === SOCKET_PATH) {
    return errorReply(426, 'UPGRADE_REQUIRED', 'this path requires a WebSocket upgrade', [
      ['upgrade', 'websocket'],
    ]);
  }
  return errorReply(404, 'NO_SUCH_PATH', `unknown path; expected one of: ${PATHS.join(', ')}`);
}
