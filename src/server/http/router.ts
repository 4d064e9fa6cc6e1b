/**
 * Routes, authenticates and authorizes the HTTP requests of one thread, by the table in
 * `httpRoutes.ts`. The health endpoints, the console's files and the OpenAPI document are public,
 * because probes, the login page and code generators carry no credentials. On a node without
 * authentication, the others reject cross-site browser requests instead (see `origin.ts`).
 */

import { type NotReadyReason, notLiveReason, notReadyReason } from '../../admin/readiness.js';
import { messageOf } from '../../base/errors.js';
import type { RequestRecorder } from '../../pipeline/requestStats/recorder.js';
import {
  COUNTER,
  DRAINING,
  increment,
  type SharedState,
  type ThreadCounters,
} from '../../pipeline/sharedState.js';
import { HTTP_ROUTES, type HttpRoute, isPublic, routesAt } from '../../protocol/http/httpRoutes.js';
import { SOCKET_PATH } from '../../protocol/wire.js';
import { type Login, Refusal } from '../../security/accessControl.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { CLIENT, type Principal, UNAUTHENTICATED } from '../../security/principal.js';
import { adminRoutes } from './adminRoutes.js';
import { admitRequest, PendingLogins, refusalReply, tokenIn } from './authentication.js';
import { BackupRoutes, type BackupRoutesDeps } from './backupRoutes.js';
import { CONSOLE_REDIRECT, consoleReply } from './consoleFiles.js';
import { corsHeaders, PREFLIGHT_REPLY } from './cors.js';
import { whoAmIReply } from './diagnosticRoutes.js';
import type { HttpExchange, Reply, RequestHead, RouteHandlers } from './exchange.js';
import { keyRoutes } from './keyRoutes.js';
import { checkOrigin } from './origin.js';
import { hasRepeatedParameter } from './queryParameters.js';
import {
  errorReply,
  HEALTHY,
  methodNotAllowed,
  NO_IO_THREAD,
  statusReply,
  TOO_MANY_CONNECTIONS,
} from './replies.js';
import { RequestCounter } from './requestCounter.js';

export interface HttpRouterDeps extends Omit<BackupRoutesDeps, 'reply' | 'count' | 'corsHeaders'> {
  /** The thread's `ConnectionReserve`. */
  readonly reserve: { readonly isInUse: boolean; onRequest(request: RequestHead): void };
  /** See `ServerThreadDeps`. */
  readonly refusesClients?: boolean;
  readonly sharedState: SharedState;
  readonly counters: ThreadCounters;
  readonly recorder: RequestRecorder;
}

const PATHS = [...new Set(HTTP_ROUTES.map(({ path }) => path))];
const NO_ORIGINS: readonly string[] = [];

export class HttpRouter {
  readonly #deps: HttpRouterDeps;
  readonly #handlers: RouteHandlers;
  readonly #backupRoutes: BackupRoutes;
  readonly #requests: RequestCounter;
  readonly #pendingLogins = new PendingLogins();
  /** Writes the audit line of an administrative request, given the status of its reply. */
  readonly #audits = new WeakMap<HttpExchange, (status: number | undefined) => void>();

  constructor(deps: HttpRouterDeps) {
    this.#deps = deps;
    this.#requests = new RequestCounter(deps.recorder);
    const reply = (exchange: HttpExchange, reply: Reply): void => this.#reply(exchange, reply);
    this.#backupRoutes = new BackupRoutes({
      ...deps,
      reply,
      count: (exchange, status) => this.#count(exchange, status),
      corsHeaders: (exchange) => corsHeaders(this.#corsOrigins, exchange),
    });
    this.#handlers = {
      ...keyRoutes({ ...deps, reply }),
      ...adminRoutes({ ...deps, reply }),
      ...this.#backupRoutes.handlers,
      getLiveness: (exchange) => reply(exchange, this.#checkLiveness() ?? HEALTHY),
      getReadiness: (exchange) => reply(exchange, this.#checkReadiness(exchange) ?? HEALTHY),
      whoAmI: (exchange, _, principal) => reply(exchange, whoAmIReply(principal, deps.cluster)),
      getOpenApi: (exchange) => this.#openApi(exchange),
      getRoot: (exchange) => reply(exchange, CONSOLE_REDIRECT),
      getConsole: (exchange) => this.#console(exchange, ''),
      getConsoleFile: (exchange, { parameterAt }) =>
        this.#console(exchange, exchange.path.slice(parameterAt)),
    };
  }

  get #corsOrigins(): readonly string[] {
    return this.#deps.limits.corsOrigins ?? NO_ORIGINS;
  }

  handle(exchange: HttpExchange): void {
    const { access, reserve } = this.#deps;
    reserve.onRequest(exchange);
    const routes = routesAt(isRootProbe(exchange) ? '/readyz' : exchange.path);
    this.#requests.onArrival(exchange, routeOf(exchange, routes));
    const caller = access && admitRequest(access, exchange);
    const { method, headers } = exchange;
    const isListed = this.#corsOrigins.includes(headers.origin);
    const rejection = access?.requiresCredentials ? undefined : checkOrigin(headers, isListed);
    if (caller instanceof Refusal) this.#reply(exchange, refusalReply(caller));
    else if (this.#deps.refusesClients && !routes.some(isMonitoring))
      this.#refuseClient(exchange, NO_IO_THREAD);
    else if (reserve.isInUse && !routes.some(mayUseReserve))
      this.#refuseClient(exchange, TOO_MANY_CONNECTIONS);
    // A preflight request never has credentials.
    else if (isListed && method === 'OPTIONS') this.#reply(exchange, PREFLIGHT_REPLY);
    else if (routes.some(isPublic)) this.#route(exchange, routes, UNAUTHENTICATED);
    else if (rejection !== undefined) this.#reply(exchange, rejection);
    else if (access === undefined || caller === undefined) this.#route(exchange, routes, CLIENT);
    else {
      const login = access.login(caller, tokenIn(headers.authorization));
      const done = (result: Login): void => this.#onLogin(exchange, routes, result);
      if (!(login instanceof Promise)) done(login);
      else if (!this.#pendingLogins.tryWait(exchange, login, done)) done(access.refuseBusy(caller));
    }
  }

  #refuseClient(exchange: HttpExchange, reply: Reply): void {
    increment(this.#deps.counters, COUNTER.rejected);
    this.#reply(exchange, reply);
  }

  /** Ends the backups and restores whose credentials or permissions are gone. */
  checkTransfers(): void {
    this.#backupRoutes.abortUnless((principal, name) => {
      if (!(principal instanceof ClientPrincipal)) return true;
      const privileges = this.#deps.access?.refresh(principal)?.privileges;
      return privileges !== undefined && !privileges.checkOperation({ name, category: 'admin' });
    });
  }

  #onLogin(exchange: HttpExchange, routes: readonly HttpRoute[], login: Login): void {
    if (login instanceof Refusal) this.#reply(exchange, refusalReply(login));
    else this.#route(exchange, routes, login);
  }

  #route(exchange: HttpExchange, routes: readonly HttpRoute[], principal: Principal): void {
    const route = routeOf(exchange, routes);
    this.#requests.onLogin(exchange, principal);
    const rejection = route
      ? this.#authorize(exchange, route, principal)
      : noRoute(exchange.path, routes);
    if (rejection !== undefined) this.#reply(exchange, rejection);
    else if (route !== undefined) this.#dispatch(exchange, route, principal);
  }

  /** Returns the reply if the request is refused. */
  #authorize(exchange: HttpExchange, route: HttpRoute, principal: Principal): Reply | undefined {
    if (!(principal instanceof ClientPrincipal)) return undefined;
    // The pipeline checks a key request, but only after memory was reserved for its body.
    if (route.access === 'keys' && !principal.privileges.checkOperation(route)) return undefined;
    const rule = principal.authorize(route);
    if (rule !== undefined) return refusalReply(new Refusal(rule));
    if (route.category === 'admin') this.#auditWhenReplied(exchange, route, principal);
    return undefined;
  }

  #auditWhenReplied(exchange: HttpExchange, route: HttpRoute, principal: ClientPrincipal): void {
    const audit = (status: number | undefined): void => {
      if (!this.#audits.delete(exchange)) return;
      principal.recordAdmin({ action: route.name, path: exchange.path, status });
    };
    this.#audits.set(exchange, audit);
    exchange.onAborted(() => audit(undefined));
  }

  #dispatch(exchange: HttpExchange, route: HttpRoute, principal: Principal): void {
    if (this.#deps.sharedState.state === DRAINING && !isServedWhileDraining(route))
      this.#reply(exchange, statusReply('SHUTTING_DOWN'));
    else if (hasRepeatedParameter(exchange.query))
      this.#reply(exchange, statusReply('BAD_REQUEST', 'a query parameter is given twice'));
    else this.#handlers[route.id](exchange, route, principal);
  }

  #console(exchange: HttpExchange, file: string): void {
    const requiresLogin = this.#deps.access?.requiresCredentials === true;
    this.#reply(exchange, consoleReply(file, exchange.headers, requiresLogin));
  }

  #openApi(exchange: HttpExchange): void {
    import('./openApi/document.js').then(
      ({ OPENAPI_REPLY }) => this.#deps.guard(() => this.#reply(exchange, OPENAPI_REPLY)),
      (error) => this.#reply(exchange, statusReply('INTERNAL', messageOf(error))),
    );
  }

  /** As `/readyz` reports it. */
  get notReadyReason(): NotReadyReason | undefined {
    return notReadyReason(this.#deps);
  }

  #checkLiveness(): Reply | undefined {
    const reason = notLiveReason(this.#deps.sharedState);
    return reason && errorReply(503, reason.code, reason.message);
  }

  /** Returns the 503 reply that says why the node is not ready, or undefined if it is ready. */
  #checkReadiness({ query }: HttpExchange): Reply | undefined {
    const excluded = new URLSearchParams(query).get('exclude') ?? undefined;
    if (excluded !== undefined && excluded !== 'NO_MAJORITY')
      return statusReply('BAD_REQUEST', 'exclude must be NO_MAJORITY');
    const reason = notReadyReason(this.#deps, excluded);
    // As the reply to any other request, with its `Retry-After`.
    if (reason?.code === 'SHUTTING_DOWN') return statusReply(reason.code);
    return reason && errorReply(503, reason.code, reason.message);
  }

  #reply(exchange: HttpExchange, given: Reply): void {
    const { refusesClients, reserve } = this.#deps;
    // Only a request that has proved its permission keeps a socket in the reserve.
    const closesConnection =
      refusesClients ||
      (reserve.isInUse && (given.status >= 400 || routesAt(exchange.path).some(isPublic)));
    const reply = closesConnection ? { ...given, closesConnection } : given;
    this.#count(exchange, reply.status);
    this.#requests.onReply(exchange, reply);
    if (this.#corsOrigins.length === 0) exchange.respond(reply);
    else {
      const headers = [...reply.headers, ...corsHeaders(this.#corsOrigins, exchange)];
      exchange.respond({ ...reply, headers });
    }
  }

  #count(exchange: HttpExchange, status: number): void {
    this.#audits.get(exchange)?.(status);
    const counter = COUNTER.http2xx + Math.min(3, Math.max(0, Math.floor(status / 100) - 2));
    increment(this.#deps.counters, counter);
  }
}

function routeOf(exchange: HttpExchange, routes: readonly HttpRoute[]): HttpRoute | undefined {
  const isProbe = exchange.method === 'OPTIONS' && routes.some(isHealthCheck);
  const method = isProbe || exchange.method === 'HEAD' ? 'GET' : exchange.method;
  return routes.find((candidate) => candidate.method === method);
}

/** HAProxy's `option httpchk` uses the method OPTIONS and the path `/`, unless it names others. */
function isRootProbe({ method, path }: HttpExchange): boolean {
  return method === 'OPTIONS' && path === '/';
}

function isHealthCheck({ id }: HttpRoute): boolean {
  return id === 'getLiveness' || id === 'getReadiness';
}

function isMonitoring(route: HttpRoute): boolean {
  return isHealthCheck(route) || route.category === 'monitor';
}

function mayUseReserve(route: HttpRoute): boolean {
  return isMonitoring(route) || route.category === 'admin';
}

/** Probes and monitoring go on until the node has stopped. */
function isServedWhileDraining(route: HttpRoute): boolean {
  return isPublic(route) || route.id === 'getMetrics' || route.id === 'getStats';
}

function noRoute(path: string, routes: readonly HttpRoute[]): Reply {
  const methods = routes.map(({ method }) => (method === 'GET' ? 'GET, HEAD' : method));
  if (methods.length > 0) return methodNotAllowed(methods.join(', '));
  if (path === SOCKET_PATH) {
    return errorReply(426, 'UPGRADE_REQUIRED', 'this path requires a WebSocket upgrade', [
      ['upgrade', 'websocket'],
    ]);
  }
  return errorReply(404, 'NO_SUCH_PATH', `unknown path; expected one of: ${PATHS.join(', ')}`);
}
