/** The `RpcHost` of a `ServerThread`, under the same rules as the HTTP routes. */
import type { AdminResponse, ClusterRequest } from '../../admin/operations.js';
import { messageOf } from '../../base/errors.js';
import { COUNTER, type CounterName, increment } from '../../pipeline/counters.js';
import type { KeyPage } from '../../protocol/diagnostics.js';
import { StatusError } from '../../protocol/errors.js';
import { HTTP_ROUTES, type HttpRoute } from '../../protocol/httpRoutes.js';
import type { Problem } from '../../protocol/problem.js';
import { STATUS, STATUSES, type StatusName } from '../../protocol/status.js';
import { STATUS_BY_RULE } from '../../security/accessControl.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { parseKeyList } from '../http/diagnosticRoutes.js';
import type { AdminRequest } from '../http/router.js';
import type { ServerThread } from '../serverThread.js';
import type { RpcHost, RpcProtocol, ScanPageRequest } from './protocolServer.js';

function countersOf(protocol: RpcProtocol): ReadonlyMap<number, number> {
  return new Map(STATUSES.map(({ code, name }) => [code, COUNTER[`calls_${protocol}_${name}`]]));
}

const CALL_COUNTERS = { grpc: countersOf('grpc'), thrift: countersOf('thrift') };

/** The error in the problem details of an HTTP reply. */
function errorIn(body: unknown): StatusError {
  const { code, detail } = JSON.parse(String(body)) as Problem;
  return new StatusError(STATUS[code as StatusName] ?? STATUS.UNAVAILABLE, detail);
}

export class ThreadRpcHost implements RpcHost {
  readonly pipeline;
  readonly limits;
  readonly clock;
  readonly timers;
  readonly counters;
  readonly lane;
  readonly sharedState;
  readonly access;
  readonly view;
  readonly progress;
  readonly pubSub;
  readonly handleAdmin;
  readonly #thread: ServerThread;

  constructor(thread: ServerThread) {
    this.#thread = thread;
    this.pipeline = thread.pipeline;
    this.limits = thread.limits;
    this.clock = thread.clock;
    this.timers = thread.timers;
    this.counters = thread.counters;
    this.lane = thread.lane;
    this.sharedState = thread.sharedState;
    this.access = thread.access;
    this.view = thread.view;
    this.progress = thread.progress;
    this.pubSub = thread.pubSub;
    this.handleAdmin = thread.handleAdmin;
  }

  get isDraining(): boolean {
    return this.#thread.isDraining;
  }

  get isReady(): boolean {
    return this.#thread.router.isReady;
  }

  guard(work: () => void): void {
    this.#thread.guard(work);
  }

  fail(error: unknown): void {
    this.#thread.fail(error);
  }

  count(name: CounterName): void {
    this.#thread.count(name);
  }

  countCall(protocol: RpcProtocol, status: number): void {
    const counter = CALL_COUNTERS[protocol].get(status);
    increment(this.#thread.counters, counter ?? COUNTER[`calls_${protocol}_INTERNAL`]);
  }

  async scanPage(principal: Principal, request: ScanPageRequest): Promise<KeyPage> {
    this.#authorize(principal, 'scan');
    const { prefix, limit, cursor = '' } = request;
    const query = new URLSearchParams({ prefix, cursor });
    if (limit !== undefined) query.set('limit', String(limit));
    const parsed = parseKeyList(query, principal);
    if ('status' in parsed) throw errorIn(parsed.body);
    const { status = 200, body } = await this.#forward(parsed);
    if (status !== 200) throw errorIn(body);
    return JSON.parse(body) as KeyPage;
  }

  async administer(
    principal: Principal,
    name: string,
    request: ClusterRequest,
  ): Promise<AdminResponse> {
    const { category } = this.#authorize(principal, name);
    let status = 500;
    try {
      const response = await this.#forward({ name: 'cluster', request });
      status = response.status ?? 200;
      return response;
    } finally {
      if (category === 'admin' && principal instanceof ClientPrincipal) {
        const outcome = status < 400 ? 'succeeded' : 'failed';
        const path = request.node === undefined ? undefined : `nodes/${request.node}`;
        principal.record({ event: 'admin', outcome, action: name, status, ...(path && { path }) });
      }
    }
  }

  /** Returns the operation's route. Throws `StatusError` if the operation is refused. */
  #authorize(principal: Principal, name: string): HttpRoute {
    const route = HTTP_ROUTES.find((candidate) => candidate.name === name);
    if (route === undefined) throw new StatusError(STATUS.UNSUPPORTED);
    const rule = principal instanceof ClientPrincipal ? principal.authorize(route) : undefined;
    if (rule !== undefined) throw new StatusError(STATUS[STATUS_BY_RULE[rule]]);
    if (this.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
    return route;
  }

  async #forward(request: AdminRequest): Promise<AdminResponse> {
    try {
      return await this.#thread.handleAdmin(request);
    } catch (error) {
      throw new StatusError(STATUS.INTERNAL, messageOf(error));
    }
  }
}
