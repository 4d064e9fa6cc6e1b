/**
 * The routes of the admin operations, which the main thread runs: the cluster admin API, metrics,
 * statistics, diagnostics and the list of keys. Here their results and errors become replies.
 */

import type { DiagnosticRequest } from '../../admin/diagnostics/messages.js';
import {
  type AdminArgs,
  type AdminOperation,
  type ChangeResult,
  type ClusterChange,
  RefusedChange,
} from '../../admin/operations.js';
import { messageOf } from '../../base/errors.js';
import { tryParseJson } from '../../base/json.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS, statusOf } from '../../protocol/status.js';
import { originOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { type AuthorizedBody, type RoutedRequest, readAuthorizedBody } from './authorizedBody.js';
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
import type { RouteDeps } from './routeDeps.js';

const BODY_MAX_BYTES = 16 * 1024;
const FORCE_BY_QUERY = new Map([
  ['', false],
  ['force=false', false],
  ['force', true],
  ['force=true', true],
]);
const JSON_TYPE = /^application\/json\b/i;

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

/** Throws `StatusError`. An empty body is valid. */
function parseBody(bytes: Uint8Array | undefined): unknown {
  const value = bytes && tryParseJson(bytes);
  if (value !== undefined || bytes?.length === 0) return value;
  throw badRequest('the body is not valid JSON or is too large');
}

/** Throws `StatusError`. */
function parseRemoval({ exchange, route }: RoutedRequest): AdminArgs<'removeNode'> {
  const id = percentDecode(exchange.path.slice(route.parameterAt));
  const force = FORCE_BY_QUERY.get(exchange.query);
  if (id === undefined) throw badRequest('the node name is not percent-encoded UTF-8');
  if (force === undefined) throw badRequest('the only query parameter is force');
  return { id: new TextDecoder().decode(id), force };
}

function replyWith({ reply }: RouteDeps, exchange: HttpExchange, result: Promise<Reply>): void {
  let isAborted = false;
  exchange.onAborted(() => {
    isAborted = true;
  });
  void result.catch(failureReply).then((it) => isAborted || reply(exchange, it));
}

function withJsonBody(
  deps: RouteDeps,
  produce: (body: unknown, principal: Principal) => Promise<Reply>,
): RouteHandler {
  const run = async ({ bytes, principal }: AuthorizedBody) => produce(parseBody(bytes), principal);
  return (exchange, route, principal) => {
    const { access, reply } = deps;
    // A browser cannot send this content type cross-origin without a CORS preflight.
    if (!JSON_TYPE.test(exchange.headers.contentType))
      return reply(exchange, statusReply('BAD_REQUEST', 'content-type must be application/json'));
    readAuthorizedBody({ exchange, route, principal }, access, BODY_MAX_BYTES, (body) => {
      if ('status' in body) reply(exchange, body);
      else replyWith(deps, exchange, run(body));
    });
  };
}

/** May throw `StatusError`. */
type ParseQuery<Args> = (query: string, principal: Principal) => Args;

async function metricsReply({ handleAdmin }: RouteDeps, query: string): Promise<Reply> {
  const { contentType, body } = await handleAdmin('getMetrics', { scope: parseScope(query) });
  return { status: 200, headers: [['content-type', contentType]], body };
}

function settingsRoute(deps: RouteDeps): RouteHandler {
  return withJsonBody(deps, async (request, principal) => {
    const origin = originOf(principal);
    const result = await deps.handleAdmin('changeSettings', { request, origin });
    const isComplete = result.nodes.every(({ outcome }) => outcome === 'changed');
    return jsonReply(isComplete ? 200 : 207, result);
  });
}

export function adminRoutes(deps: RouteDeps) {
  const { handleAdmin, pipeline } = deps;
  const handler =
    (produce: (request: RoutedRequest) => Promise<Reply>): RouteHandler =>
    (exchange, route, principal) =>
      replyWith(deps, exchange, produce({ exchange, route, principal }));

  /** A route whose body is the result of an operation. */
  const get = <Name extends AdminOperation>(name: Name, parse: ParseQuery<AdminArgs<Name>>) =>
    handler(async ({ exchange, route, principal }) => {
      const args = parse(exchange.query, principal);
      try {
        return jsonReply(200, await handleAdmin(name, args));
      } catch (error) {
        // The pattern of a scan has exceeded the budget, on a node that does not know the user.
        if (error instanceof StatusError && error.status === STATUS.TOO_LARGE)
          pipeline.recordOverBudget(principal, route.name);
        throw error;
      }
    });
  const diagnostic = (topic: DiagnosticRequest['topic']) =>
    get('diagnostics', (query, principal) => parseDiagnosticRequest(topic, query, principal));

  const change = async <Name extends ClusterChange>(name: Name, args: AdminArgs<Name>) => {
    const result = await handleAdmin(name, args);
    return jsonReply(changeStatus(result), result.document);
  };
  /** A route whose body has the arguments of a change. */
  const post = <Name extends ClusterChange>(name: Name) =>
    withJsonBody(deps, (body) => change(name, body as AdminArgs<Name>));

  return {
    getStatus: get('getStatus', () => null),
    listNodes: get('listNodes', () => null),
    getPartitioning: get('getPartitioning', () => null),
    getReplication: get('getReplication', () => null),
    changeNode: post('changeNode'),
    removeNode: handler(async (request) => change('removeNode', parseRemoval(request))),
    rebalance: post('rebalance'),
    recover: post('recover'),
    resetShard: post('resetShard'),
    raiseVersion: post('raiseVersion'),
    setReplicas: post('setReplicas'),
    setLease: post('setLease'),
    follow: post('follow'),
    promote: post('promote'),
    unshard: post('unshard'),
    shard: post('shard'),
    splitRange: post('splitRange'),
    getMetrics: handler(({ exchange }) => metricsReply(deps, exchange.query)),
    getStats: get('getStats', (query) => ({ scope: parseScope(query) })),
    scanKeys: get('scanKeys', parseKeyList),
    countKeys: get('countKeys', parsePrefixRequest),
    getHistory: diagnostic('history'),
    getHotKeys: diagnostic('hotkeys'),
    getBigKeys: diagnostic('bigkeys'),
    getPrefixReads: diagnostic('prefixes'),
    getSlowLog: diagnostic('slowlog'),
    getDatabases: diagnostic('databases'),
    getLiveRequests: get('getLiveRequests', parseMonitorRequest),
    getClients: diagnostic('clients'),
    getApiKeys: diagnostic('apikeys'),
    getLogs: diagnostic('logs'),
    getSettings: diagnostic('config'),
    changeSettings: settingsRoute(deps),
  } satisfies Partial<RouteHandlers>;
}
