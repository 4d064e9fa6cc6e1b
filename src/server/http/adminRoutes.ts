/**
 * The routes of the admin operations, which the main thread runs: the cluster admin API, metrics,
 * statistics, diagnostics and the list of keys. Here their results and errors become replies.
 */
import type { DiagnosticRequest } from '../../admin/diagnostics/messages.js';
import {
  type AdminArgs,
  type AdminHandler,
  type AdminOperation,
  type ChangeResult,
  type ClusterChange,
  RefusedChange,
} from '../../admin/operations.js';
import { messageOf } from '../../base/errors.js';
import { tryParseJson } from '../../base/json.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS, statusOf } from '../../protocol/status.js';
import type { AccessControl } from '../../security/accessControl.js';
import { originOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { readAuthorizedBody } from './authorizedBody.js';
import {
  parseDiagnosticRequest,
  parseKeyList,
  parseMonitorRequest,
  parsePrefixRequest,
  parseScope,
} from './diagnosticRoutes.js';
import type { HttpExchange, Reply, RouteHandler, RouteHandlers } from './exchange.js';
import { percentDecode } from './percentEncoding.js';
import { errorReply, jsonReply, statusReply } from './replies.js';

const BODY_MAX_BYTES = 16 * 1024;
const FORCE_BY_QUERY = new Map([
  ['', false],
  ['force=false', false],
  ['force', true],
  ['force=true', true],
]);
const JSON_TYPE = /^application\/json\b/i;

export interface AdminRoutesDeps {
  readonly access: AccessControl | undefined;
  readonly handleAdmin: AdminHandler;
  readonly pipeline: Pick<Pipeline, 'recordOverBudget'>;
  /** Sends a reply and counts it in the metrics. */
  readonly reply: (exchange: HttpExchange, reply: Reply) => void;
}

export function changeStatus({ isDone }: ChangeResult<object>): number {
  return isDone ? 200 : 202;
}

export function failureStatus(error: StatusError): number {
  return error instanceof RefusedChange ? 409 : (statusOf(error.status)?.http ?? 500);
}

function failureReply(error: unknown): Reply {
  if (!(error instanceof StatusError)) return statusReply('INTERNAL', messageOf(error));
  return { ...errorReply(failureStatus(error), error.code, error.message), code: error.status };
}

/** Returns undefined if the body is not valid UTF-8 JSON. An empty body is valid. */
function parseBody(body: Uint8Array): { readonly value: unknown } | undefined {
  if (body.length === 0) return { value: undefined };
  const value = tryParseJson(body);
  return value === undefined ? undefined : { value };
}

export class AdminRoutes {
  readonly #deps: AdminRoutesDeps;

  readonly handlers = {
    getStatus: this.#get('getStatus', () => null),
    listNodes: this.#get('listNodes', () => null),
    getPartitioning: this.#get('getPartitioning', () => null),
    getReplication: this.#get('getReplication', () => null),
    changeNode: this.#post('changeNode'),
    removeNode: (exchange, { parameterAt }) => this.#removeNode(exchange, parameterAt),
    rebalance: this.#post('rebalance'),
    recover: this.#post('recover'),
    resetShard: this.#post('resetShard'),
    raiseVersion: this.#post('raiseVersion'),
    splitRange: this.#post('splitRange'),
    getMetrics: (exchange) => this.#metrics(exchange),
    getStats: this.#get('getStats', (query) => ({ scope: parseScope(query) })),
    scanKeys: this.#get('scanKeys', parseKeyList),
    countKeys: this.#get('countKeys', parsePrefixRequest),
    getHistory: this.#diagnostic('history'),
    getHotKeys: this.#diagnostic('hotkeys'),
    getBigKeys: this.#diagnostic('bigkeys'),
    getSlowLog: this.#diagnostic('slowlog'),
    getDatabases: this.#diagnostic('databases'),
    getLiveRequests: this.#get('getLiveRequests', parseMonitorRequest),
    getClients: this.#diagnostic('clients'),
    getLogs: this.#diagnostic('logs'),
    getSettings: this.#diagnostic('config'),
    changeSettings: this.#withJsonBody((exchange, request, principal) =>
      this.#changeSettings(exchange, { request, origin: originOf(principal) }),
    ),
  } satisfies Partial<RouteHandlers>;

  constructor(deps: AdminRoutesDeps) {
    this.#deps = deps;
  }

  /** A route whose body is the result of an operation. `parse` may throw `StatusError`. */
  #get<Name extends AdminOperation>(
    name: Name,
    parse: (query: string, principal: Principal) => AdminArgs<Name>,
  ): RouteHandler {
    return (exchange, route, principal) =>
      this.#replyWith(exchange, async () => {
        const args = parse(exchange.query, principal);
        try {
          return jsonReply(200, await this.#deps.handleAdmin(name, args));
        } catch (error) {
          // The pattern of a scan has exceeded the budget, on a node that does not know the user.
          if (error instanceof StatusError && error.status === STATUS.TOO_LARGE)
            this.#deps.pipeline.recordOverBudget(principal, route.name);
          throw error;
        }
      });
  }

  #diagnostic(topic: DiagnosticRequest['topic']): RouteHandler {
    return this.#get('diagnostics', (query, principal) =>
      parseDiagnosticRequest(topic, query, principal),
    );
  }

  #metrics(exchange: HttpExchange): void {
    this.#replyWith(exchange, async () => {
      const scope = parseScope(exchange.query);
      const { contentType, body } = await this.#deps.handleAdmin('getMetrics', { scope });
      return { status: 200, headers: [['content-type', contentType]], body };
    });
  }

  /** A route whose body has the arguments of a change. */
  #post<Name extends ClusterChange>(name: Name): RouteHandler {
    return this.#withJsonBody((exchange, body) =>
      this.#change(exchange, name, body as AdminArgs<Name>),
    );
  }

  #withJsonBody(
    handle: (exchange: HttpExchange, body: unknown, principal: Principal) => void,
  ): RouteHandler {
    return (exchange, route, principal) => {
      const { access, reply } = this.#deps;
      // A browser cannot send this content type cross-origin without a CORS preflight.
      if (!JSON_TYPE.test(exchange.headers.contentType))
        return this.#reject(exchange, 'content-type must be application/json');
      readAuthorizedBody({ exchange, route, principal }, access, BODY_MAX_BYTES, (received) => {
        if ('status' in received) return reply(exchange, received);
        const body = received.bytes && parseBody(received.bytes);
        if (body === undefined)
          this.#reject(exchange, 'the body is not valid JSON or is too large');
        else handle(exchange, body.value, received.principal);
      });
    };
  }

  #changeSettings(exchange: HttpExchange, args: AdminArgs<'changeSettings'>): void {
    this.#replyWith(exchange, async () => {
      const result = await this.#deps.handleAdmin('changeSettings', args);
      const isComplete = result.nodes.every(({ outcome }) => outcome === 'changed');
      return jsonReply(isComplete ? 200 : 207, result);
    });
  }

  #removeNode(exchange: HttpExchange, idAt: number): void {
    const id = percentDecode(exchange.path.slice(idAt));
    const force = FORCE_BY_QUERY.get(exchange.query);
    if (id === undefined) this.#reject(exchange, 'the node name is not percent-encoded UTF-8');
    else if (force === undefined) this.#reject(exchange, 'the only query parameter is force');
    else this.#change(exchange, 'removeNode', { id: new TextDecoder().decode(id), force });
  }

  #change<Name extends ClusterChange>(
    exchange: HttpExchange,
    name: Name,
    args: AdminArgs<Name>,
  ): void {
    this.#replyWith(exchange, async () => {
      const result = await this.#deps.handleAdmin(name, args);
      return jsonReply(changeStatus(result), result.document);
    });
  }

  #replyWith(exchange: HttpExchange, produce: () => Promise<Reply>): void {
    let isAborted = false;
    exchange.onAborted(() => {
      isAborted = true;
    });
    const send = (reply: Reply): void => {
      if (!isAborted) this.#deps.reply(exchange, reply);
    };
    produce().then(send, (error) => send(failureReply(error)));
  }

  #reject(exchange: HttpExchange, message: string): void {
    this.#deps.reply(exchange, statusReply('BAD_REQUEST', message));
  }
}
