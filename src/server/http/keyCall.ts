/**
 * One HTTP request for keys, from its parsed path and headers to its reply. The request becomes
 * wire protocol requests, which pass through the same pipeline, with the same permissions, as those
 * of a WebSocket. `keyRoutes.ts` lists the routes.
 */

import { DATABASE_RULE, isDatabase, storedKey } from '../../base/databases.js';
import { SharedPool } from '../../base/sharedPool.js';
import { withoutCharge } from '../../base/workBudget.js';
import { InlineBudget, NEEDS_TURN, runCostly } from '../../pipeline/budgetedTask.js';
import type { StageWait } from '../../pipeline/monitoring/threadDelays.js';
import { type Limits, routesToMaster } from '../../pipeline/sessions/limits.js';
import { labelOf } from '../../pipeline/sessions/session.js';
import { TokenState } from '../../pipeline/sessions/tokenState.js';
import { badRequest } from '../../protocol/badRequest.js';
import {
  CONSISTENCY_LEVELS,
  encodeLevel,
  isConsistencyLevel,
} from '../../protocol/consistencyLevel.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { HttpRoute } from '../../protocol/http/httpRoutes.js';
import { encodeRequest, maxNameBytes, type Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readToken, SessionToken } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import type { AnyTypeRead } from '../../protocol/storedItems.js';
import type { StoredValue } from '../../protocol/typedValue.js';
import {
  FLAG_INSPECT,
  FLAG_WITH_META,
  LEVEL_DEFAULT,
  NAMESPACE_STRONG,
} from '../../protocol/wire.js';
import { poolUserOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import { awaitLease } from '../operations/leases.js';
import { type RoutedRequest, readAuthorizedBody, refuseWrite } from './authorizedBody.js';
import { storedValueOf } from './contentTypes.js';
import type { HttpExchange, Reply } from './exchange.js';
import { percentDecode } from './percentEncoding.js';
import { parseDatabaseParameter, parseFlag } from './queryParameters.js';
import { codeReply } from './replies.js';
import type { RouteDeps } from './routeDeps.js';

/** The frame writer shrinks back to this size after a larger request. */
const KEEP_BYTES = 64 * 1024;
/** Memory budget for the bodies being read on one thread, in multiples of the frame limit. */
const BODY_BUDGET_FRAMES = 8;
/** For `SharedPool`: one user leaves room for another's largest value. */
const BODY_SHARE_FACTOR = 5;
/** A JSON body of this size is admitted beyond the budget: a socket's headers may be as large. */
const SMALL_BODY_BYTES = 16 * 1024;

/** A read that takes several requests. */
type Steps = Pick<AnyTypeRead, 'request' | 'accept'>;

type Translate = (response: ResponseReader) => Reply;

const TOO_LARGE = new StatusError(STATUS.TOO_LARGE, 'the request body exceeds the size limit');
const NO_KEY = new Uint8Array(0);
const writer = new FrameWriter(KEEP_BYTES);

/** The memory budget for the request bodies of one thread. */
export function bodyPoolFor({ maxFrameBytes }: Limits): SharedPool {
  return new SharedPool(BODY_BUDGET_FRAMES * maxFrameBytes, BODY_SHARE_FACTOR);
}

/** Until its route's handler returns, the constructor and the methods throw `StatusError`. */
export class KeyCall implements RoutedRequest {
  readonly protocol = 'http';
  readonly deps: RouteDeps & { readonly bodies: SharedPool };
  readonly exchange: HttpExchange;
  readonly route: HttpRoute;
  /** Replaced when the body has arrived, by the same client under the current policy. */
  principal: Principal;
  /** Undefined in the strong keyspace. */
  readonly database: number | undefined;
  /** The name in the path; empty if the route has none. */
  readonly key: Uint8Array;
  readonly level: number;
  readonly tokenState: TokenState | undefined;
  readonly routesToMaster: boolean;

  constructor(deps: KeyCall['deps'], request: RoutedRequest, isStrong: boolean) {
    const { exchange, route } = request;
    this.deps = deps;
    this.exchange = exchange;
    this.route = route;
    this.principal = request.principal;
    this.database = isStrong ? undefined : parseDatabaseParameter(exchange.query);
    this.key = parseKey(exchange, route, this.database);
    if (!isDatabase(this.database ?? 0)) throw badRequest(`database must be ${DATABASE_RULE}`);
    // Strong keys are linearizable, so no level or session could add to their guarantee.
    this.level = isStrong ? LEVEL_DEFAULT : parseLevel(exchange);
    this.tokenState = isStrong ? undefined : parseToken(exchange);
    this.routesToMaster = parseRouting(exchange) ?? routesToMaster(deps.limits);
  }

  get label(): string {
    return labelOf(this.principal);
  }

  get storedKey(): Uint8Array {
    return storedKey(this.database ?? 0, this.key);
  }

  /** Rejects query parameters other than `own` and, in the cache, `database`. */
  checkQuery(own: readonly string[]): void {
    const { query, method } = this.exchange;
    if (query === '') return;
    const known = this.database === undefined ? own : [...own, 'database'];
    if ([...new URLSearchParams(query).keys()].every((name) => known.includes(name))) return;
    const hint = known.length > 0 ? `; expected ${known.join(', ')}` : '';
    throw badRequest(`unknown query parameter for ${method}${hint}`);
  }

  /** Checks the query of a read, and returns the flags of its request. */
  readFlags(own: readonly string[] = []): number {
    const { query } = this.exchange;
    if (query === '') return FLAG_WITH_META;
    this.checkQuery(this.database === undefined ? own : [...own, 'inspect']);
    return FLAG_WITH_META | (parseFlag(new URLSearchParams(query), 'inspect') ? FLAG_INSPECT : 0);
  }

  /** Reads the body as a value. */
  collectValue(done: (value: StoredValue) => void): void {
    const { exchange, deps } = this;
    const refusal = refuseWrite(this, this.storedKey, Number(exchange.headers.contentLength));
    if (refusal !== undefined) {
      deps.reply(exchange, refusal);
      return;
    }
    this.collect(deps.limits.maxValueBytes, (body) =>
      this.runBudgeted(() => {
        const stored = storedValueOf(exchange.headers.contentType, body);
        if (stored instanceof StatusError) this.#reject(stored);
        else done(stored);
      }),
    );
  }

  /**
   * Reads a body of at most `limitBytes`, within the user's share of the thread's budget for all
   * bodies. The body counts until `done` has returned, or its promise has settled.
   */
  collect(limitBytes: number, done: (body: Uint8Array) => Promise<void> | undefined): void {
    const { exchange, route } = this;
    const { limits, access, bodies } = this.deps;
    const { contentLength, contentEncoding } = exchange.headers;
    if (contentEncoding !== '' && contentEncoding !== 'identity')
      throw badRequest('content-encoding is not supported: send the body uncompressed');
    // Not every listener validates the header, and NaN would corrupt the running total.
    if (!/^\d*$/.test(contentLength)) throw badRequest('content-length is not a number');
    const declared = Number(contentLength);
    if (declared > limitBytes) throw TOO_LARGE;
    const reserved = contentLength === '' ? limitBytes : declared;
    const isSmall = route.method === 'POST' && contentLength !== '' && declared <= SMALL_BODY_BYTES;
    const user = poolUserOf(this.principal);
    // Clients that may only read must not be able to block writes with bodies that they never send.
    const maxReadBytes = (BODY_BUDGET_FRAMES / 2) * limits.maxFrameBytes;
    const mayOnlyRead = route.id === 'batchGet' || route.id === 'runCommands';
    const isCapped = mayOnlyRead && bodies.totalBytes + reserved > maxReadBytes;
    if (!isSmall && (isCapped || !bodies.hasRoom(user, reserved)))
      throw new StatusError(STATUS.BUSY, 'too many request bodies in progress');
    let heldBytes = isSmall ? 0 : reserved;
    let hasArrived = false;
    bodies.add(user, heldBytes);
    const release = (): void => {
      bodies.add(user, -heldBytes);
      heldBytes = 0;
    };
    exchange.onAborted(() => hasArrived || release());
    readAuthorizedBody(this, access, limitBytes, (body) => {
      hasArrived = true;
      let decoding: Promise<void> | undefined;
      if ('status' in body) this.deps.reply(exchange, body);
      else if (body.bytes === undefined) this.#reject(TOO_LARGE);
      else {
        this.principal = body.principal;
        decoding = done(body.bytes);
      }
      if (decoding === undefined) release();
      else void decoding.then(release);
    });
  }

  /** Executes one request, and replies with its translated response. */
  execute(request: Request, translate: Translate): void {
    this.#submit(request, (response) => this.#translate(response, translate));
  }

  /** Like `execute`, for a LEASE that waits while another caller holds the lease. */
  awaitLease(request: Request, translate: Translate): void {
    if (this.exchange.arrival !== undefined) this.exchange.arrival.isWait = true;
    this.#submit(request, (response) => this.#translate(response, translate), true);
  }

  readInSteps(read: Steps, translate: Translate): void {
    this.#submit(read.request, (response) => {
      if (read.accept(response)) this.#translate(response, translate);
      else this.deps.timers.soon(() => this.readInSteps(read, translate));
    });
  }

  #submit(request: Request, respond: (response: ResponseReader) => void, waits = false): void {
    const { pipeline } = this.deps;
    const { exchange, principal, database, level, tokenState } = this;
    // Set in place: a copy with further properties takes V8's slow path.
    request.namespace = database === undefined ? NAMESPACE_STRONG : 0;
    request.level = level;
    request.database = database;
    encodeRequest(writer, request);
    // The pipeline also executes the requests of others.
    withoutCharge(() => {
      const frame = writer.frame();
      pipeline.showToMonitor(this, frame);
      const toMaster = this.routesToMaster;
      const onResponse = (response: ResponseReader, waitedFor?: StageWait): void => {
        if (waitedFor && exchange.arrival) exchange.arrival.waitedFor = waitedFor;
        respond(response);
      };
      const cancel = waits
        ? awaitLease(this.deps, this, frame, respond)
        : pipeline.call(principal, frame, onResponse, tokenState, undefined, toMaster);
      writer.clear(KEEP_BYTES);
      exchange.onAborted(cancel);
    });
  }

  /** Replies with the translation of a response, which charges its work. */
  #translate(response: ResponseReader, translate: Translate): void {
    const reply = new InlineBudget().attempt(() => translate(response));
    if (reply !== NEEDS_TURN) {
      this.reply(reply);
      return;
    }
    const copy = response.copy();
    void this.#runInTurn(() => this.reply(translate(copy)));
  }

  /** See `budgetedTask.ts`. Returns a promise if the task waits for a turn. */
  runBudgeted(task: () => void): Promise<void> | undefined {
    return new InlineBudget().attempt(task) === NEEDS_TURN ? this.#runInTurn(task) : undefined;
  }

  /** Replies if the task exceeds the budget. Skips it if the client has gone. Never rejects. */
  async #runInTurn(task: () => void): Promise<void> {
    const { exchange, principal, route } = this;
    const { pipeline, guard } = this.deps;
    let isAborted = false;
    exchange.onAborted(() => {
      isAborted = true;
    });
    const context = { pipeline, principal, source: exchange, action: route.name };
    try {
      await runCostly(context, () => isAborted || task());
    } catch (error) {
      guard(() => {
        if (!(error instanceof StatusError)) throw error;
        this.reply(codeReply(error.status, error.message));
      });
    }
  }

  reply(reply: Reply): void {
    this.deps.reply(this.exchange, withToken(reply, this.tokenState));
  }

  #reject({ status, message }: StatusError): void {
    this.deps.reply(this.exchange, codeReply(status, message));
  }
}

/** Returns the key in the path. */
function parseKey({ path }: HttpExchange, { parameterAt }: HttpRoute, database = 0): Uint8Array {
  if (parameterAt < 0) return NO_KEY;
  const key = percentDecode(path.slice(parameterAt));
  if (key === undefined) throw badRequest('the key is not percent-encoded UTF-8');
  if (key.length === 0) throw badRequest('the key is missing');
  if (key.length > maxNameBytes(database, key)) throw badRequest('the key is too long');
  return key;
}

/** Returns the requested consistency level. */
function parseLevel({ headers }: HttpExchange): number {
  if (headers.level === undefined) return LEVEL_DEFAULT;
  if (isConsistencyLevel(headers.level)) return encodeLevel(headers.level);
  throw badRequest(`orlop-level must be one of: ${CONSISTENCY_LEVELS.join(', ')}`);
}

/** Whether `orlop-routing` asks for the master. Returns undefined if it is absent. */
function parseRouting({ headers: { routing } }: HttpExchange): boolean | undefined {
  if (routing === undefined) return undefined;
  if (routing === 'master' || routing === 'nearest') return routing === 'master';
  throw badRequest('orlop-routing must be master or nearest');
}

/** Parses `orlop-session`. Returns undefined if it is absent. */
function parseToken({ headers }: HttpExchange): TokenState | undefined {
  if (headers.session === undefined) return undefined;
  if (headers.session === 'new') return new TokenState(0, new SessionToken());
  const token = readToken(Uint8Array.from(Buffer.from(headers.session, 'base64url')));
  if (token !== undefined) return new TokenState(0, token);
  throw badRequest('orlop-session must be "new" or a token from an earlier reply');
}

/** Adds the read-your-writes token, which the pipeline has advanced if the request was a write. */
function withToken(reply: Reply, tokenState: TokenState | undefined): Reply {
  if (tokenState === undefined) return reply;
  const text = Buffer.from(tokenState.token.encode()).toString('base64url');
  return { ...reply, headers: [...reply.headers, ['orlop-session', text]] };
}
