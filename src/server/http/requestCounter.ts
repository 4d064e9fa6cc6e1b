/**
 * Records the HTTP requests for keys, from their headers to their reply. That includes those which
 * never reach the pipeline, and a route that takes several steps is one request. Each operation of
 * a batch that runs is a request of its own, and is recorded by the batch's session.
 */
import { isDatabase } from '../../base/databases.js';
import { type SampledKey, sampledKey, sampledName } from '../../pipeline/monitoring/sampledKey.js';
import { outcomeOf, type RequestRecorder } from '../../pipeline/requestStats/recorder.js';
import { NO_DATABASE, OUTCOME, type Series } from '../../pipeline/requestStats/requestTable.js';
import { labelOf } from '../../pipeline/sessions/session.js';
import { COMMANDS } from '../../protocol/commands.js';
import { HTTP_ROUTES, type HttpRoute } from '../../protocol/http/httpRoutes.js';
import { STATUS } from '../../protocol/status.js';
import { OP_GET } from '../../protocol/wire.js';
import { type Principal, UNAUTHENTICATED } from '../../security/principal.js';
import type { HttpExchange, Reply } from './exchange.js';
import { percentDecode } from './percentEncoding.js';
import { flagOf, parseDatabaseParameter } from './queryParameters.js';

interface CountedRoute {
  readonly route: HttpRoute;
  readonly opcode: number;
  readonly isStrong: boolean;
  readonly isBatch: boolean;
}

/** The routes that are named after a command. Monitoring and administration are not counted. */
const COUNTED_ROUTES = new Map(
  HTTP_ROUTES.flatMap((route) => {
    const opcode = COMMANDS.find(({ name }) => name === route.name)?.opcode;
    if (opcode === undefined) return [];
    const isStrong = route.path.startsWith('/v1/strong/');
    const counted = { route, opcode, isStrong, isBatch: route.path.startsWith('/v1/batch/') };
    return [[route, counted] as const];
  }),
);

function statusOf({ status, code }: Reply): number {
  if (code !== undefined) return code;
  if (status === 403) return STATUS.FORBIDDEN;
  return status < 400 || status === 412 ? STATUS.OK : STATUS.BAD_REQUEST;
}

function databaseOf({ query }: HttpExchange, { isStrong }: CountedRoute): number {
  const database = isStrong ? NO_DATABASE : parseDatabaseParameter(query);
  return isDatabase(database) ? database : NO_DATABASE;
}

const INSPECTIONS: readonly HttpRoute['id'][] = ['getKeyMeta', 'listGroups', 'listPending'];

/** See `FLAG_INSPECT`. */
function isInspection({ query }: HttpExchange, { id }: HttpRoute): boolean {
  if (INSPECTIONS.includes(id)) return true;
  return query !== '' && flagOf(new URLSearchParams(query), 'inspect') === true;
}

function keyOf(exchange: HttpExchange, counted: CountedRoute): SampledKey | undefined {
  const { parameterAt } = counted.route;
  const name = parameterAt < 0 ? undefined : percentDecode(exchange.path.slice(parameterAt));
  if (!name?.length) return undefined;
  if (counted.isStrong) return { key: sampledKey(name, 0, name.length), strong: true };
  const database = databaseOf(exchange, counted);
  return database === NO_DATABASE ? undefined : sampledName(database, name);
}

export class RequestCounter {
  readonly #recorder: RequestRecorder;

  constructor(recorder: RequestRecorder) {
    this.#recorder = recorder;
  }

  onArrival(exchange: HttpExchange, route: HttpRoute | undefined): void {
    const counted = route && COUNTED_ROUTES.get(route);
    if (counted === undefined) return;
    const arrivalMs = this.#recorder.clock.monotonicMs();
    this.#recorder.delays.onArrival(arrivalMs);
    const principal = UNAUTHENTICATED;
    exchange.arrival = { route: counted.route, arrivalMs, principal, waitedFor: undefined };
    exchange.onAborted(() => {
      if (exchange.arrival !== undefined && !counted.isBatch)
        this.#seriesOf(counted).count(databaseOf(exchange, counted), OUTCOME.canceled);
      exchange.arrival = undefined;
    });
  }

  /** Names the client in the slow log. A `KeyCall` shows itself to the monitor. */
  onLogin(exchange: HttpExchange, principal: Principal): void {
    const { arrival } = exchange;
    if (arrival === undefined) return;
    arrival.principal = principal;
    if (arrival.route.access !== 'route') return;
    const client = { protocol: 'http', label: labelOf(principal) } as const;
    this.#recorder.monitor.offerScan(client, parseDatabaseParameter(exchange.query));
  }

  onReply(exchange: HttpExchange, reply: Reply): void {
    const { arrival } = exchange;
    if (arrival === undefined) return;
    exchange.arrival = undefined;
    const { route, arrivalMs, principal, waitedFor } = arrival;
    const counted = COUNTED_ROUTES.get(route) as CountedRoute;
    if (counted.isBatch && reply.status === 200) return;
    const { clock, slowLog, delays, hotKeys } = this.#recorder;
    const series = this.#seriesOf(counted);
    const isAccess = !isInspection(exchange, counted.route);
    const outcome = outcomeOf(statusOf(reply), counted.opcode === OP_GET && isAccess);
    const durationMs = clock.monotonicMs() - arrivalMs;
    series.count(databaseOf(exchange, counted), outcome);
    if (arrival.isWait) return;
    series.time(durationMs);
    // A client without a login must not fill the diagnostics with keys of its choice.
    if (principal === UNAUTHENTICATED) return;
    if (slowLog.isSlow(durationMs)) {
      const label = labelOf(principal);
      const details = { client: label, batch: 1, ...keyOf(exchange, counted) };
      const wait = delays.causeOf(arrivalMs, { label, waitedFor }, false);
      slowLog.add(series, durationMs, { ...details, ...wait });
    }
    const weight = isAccess ? hotKeys.weigh(0, arrivalMs + durationMs) : 0;
    const key = weight > 0 && hotKeys.picks() ? keyOf(exchange, counted) : undefined;
    if (key !== undefined) hotKeys.add(key, series.access === 'write', weight);
  }

  #seriesOf({ opcode, isStrong }: CountedRoute): Series {
    return this.#recorder.native('http').of(opcode, isStrong);
  }
}
