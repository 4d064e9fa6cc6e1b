/**
 * Routes for `/v1/keys/{key}`: GET, HEAD, PUT and DELETE of one value. Each becomes one wire
 * protocol request and passes through the same pipeline, with the same permissions, as a WebSocket
 * request. An item's version is its entity tag. `/v1/siblings/{key}` and `/v1/strong/keys/{key}`
 * work in the same way. PATCH changes the TTL of a value, and `GET /v1/meta/{key}` describes it.
 * `GET /v1/collections/{key}` lists the elements of a hash, list, set or sorted set.
 * A POST has a JSON body, which is read here and handled by `jsonRoutes.ts`.
 */

import { DATABASE_RULE, isDatabase, storedKey } from '../../base/databases.js';
import { parseDuration } from '../../base/durations.js';
import { messageOf } from '../../base/errors.js';
import { SharedPool } from '../../base/sharedPool.js';
import type { Timers } from '../../base/timers.js';
import { withoutCharge } from '../../base/workBudget.js';
import { InlineBudget, NEEDS_TURN, runCostly } from '../../pipeline/budgetedTask.js';
import type { Limits } from '../../pipeline/limits.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { TokenState } from '../../pipeline/tokenState.js';
import {
  CONSISTENCY_LEVELS,
  encodeLevel,
  isConsistencyLevel,
} from '../../protocol/consistencyLevel.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { type HttpRoute, RESP_MEDIA_TYPE } from '../../protocol/http/httpRoutes.js';
import { encodeRequest, maxNameBytes, type Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readToken, SessionToken } from '../../protocol/sessionToken.js';
import { encodeSiblingWrite } from '../../protocol/siblings.js';
import { STATUS } from '../../protocol/status.js';
import { type AnyTypeRead, elementsRequest } from '../../protocol/storedItems.js';
import { MAX_STRONG_REQUEST_BYTES } from '../../protocol/transaction.js';
import {
  ENCODING_MASK,
  ENCODING_MSGPACK,
  FLAG_INSPECT,
  FLAG_KEEP_TTL,
  FLAG_NO_VALUE,
  FLAG_TTL,
  FLAG_WITH_META,
  LEVEL_DEFAULT,
  MAX_TTL_MS,
  NAMESPACE_STRONG,
  OP_DELETE,
  OP_GET,
  OP_PUT_SIBLING,
  OP_SET,
  OP_TOUCH,
  TYPE_SIBLINGS,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import type { AccessControl } from '../../security/accessControl.js';
import { poolUserOf } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import { badRequest } from '../operations/operations.js';
import { type RoutedRequest, readAuthorizedBody, refuseWrite } from './authorizedBody.js';
import { collectionReply, parsePageQuery } from './collections.js';
import { addressOf, commandsReply } from './commands.js';
import { representationOf, type StoredValue, storedValueOf } from './contentTypes.js';
import { parseDatabaseParameter } from './databaseParameter.js';
import { parseFlag } from './diagnosticRoutes.js';
import { etagOf, matchesStrongly, matchesWeakly, parseEtags } from './etags.js';
import type { HttpExchange, Reply, RouteHandler, RouteHandlers, RunCommands } from './exchange.js';
import type { JsonRouteId } from './jsonRoutes.js';
import { MetaRead, withoutTags } from './keyMeta.js';
import { percentDecode } from './percentEncoding.js';
import { parseCondition } from './preconditions.js';
import {
  CONDITION_NOT_FOUND,
  codeReply,
  errorReply,
  NO_SNIFFING,
  NOT_FOUND,
  statusReply,
} from './replies.js';
import { parseContextParameter, siblingsReply } from './siblings.js';
import { STRONG_LIST_PARAMETERS, StrongList } from './strongScan.js';

/** Leaves room for base64, escapes and white space. */
const MAX_TXN_BODY_BYTES = 4 * MAX_STRONG_REQUEST_BYTES;
const MAX_BATCH_BODY_BYTES = 16 * 1024 * 1024;
const MAX_OPTIONS_BODY_BYTES = 4096;

/** The frame writer shrinks back to this size after a larger request. */
const KEEP_BYTES = 64 * 1024;
/** Memory budget for the bodies being read on one thread, in multiples of the frame limit. */
const BODY_BUDGET_FRAMES = 8;
/** For `SharedPool`: one user leaves room for another's largest value. */
const BODY_SHARE_FACTOR = 5;
/** A JSON body of this size is admitted beyond the budget: a socket's headers may be as large. */
const SMALL_BODY_BYTES = 16 * 1024;

const NOT_A_VALUE =
  'the key holds another type of item: /v1/meta/{key} names it, ' +
  'and /v1/collections/{key} or /v1/siblings/{key} reads it, unless it is a tagged entry';
const NOT_CONVERTIBLE =
  'the value is too large to convert to JSON, or is malformed; accept application/vnd.msgpack';

export interface KeyRoutesDeps {
  readonly pipeline: Pipeline;
  readonly limits: Limits;
  readonly cluster: ClusterView;
  readonly timers: Timers;
  readonly runCommands: RunCommands;
  /** Sends a reply and counts it in the metrics. */
  readonly reply: (exchange: HttpExchange, reply: Reply) => void;
  readonly access: AccessControl | undefined;
  /** Runs a callback. An exception fails the thread. */
  readonly guard: (work: () => void) => void;
}

interface Call extends RoutedRequest {
  readonly database?: number;
  /** The name in the path; empty if the route has none. */
  readonly key: Uint8Array;
  readonly namespace?: number;
  readonly level: number;
  readonly tokenState: TokenState | undefined;
}

/** A read that takes several requests. */
type Steps = Pick<AnyTypeRead, 'request' | 'accept'>;

/** Strong keys are linearizable, so no level or session could add to their guarantee. */
const STRONG = { namespace: NAMESPACE_STRONG, level: LEVEL_DEFAULT, tokenState: undefined };

let jsonRoutes: Promise<typeof import('./jsonRoutes.js')> | undefined;

export class KeyRoutes {
  readonly #deps: KeyRoutesDeps;
  readonly #writer = new FrameWriter(KEEP_BYTES);
  readonly #bodies: SharedPool;

  readonly handlers = {
    getKey: this.#inCache((call) => this.#get(call)),
    setKey: this.#inCache((call) => this.#put(call)),
    deleteKey: this.#inCache((call) => this.#delete(call)),
    touchKey: this.#inCache((call) => this.#touch(call)),
    getKeyMeta: this.#inCache((call) => this.#meta(call)),
    getCollection: this.#inCache((call) => this.#collection(call)),
    editCollection: this.#inCache((call) => this.#post(call, 'editCollection', batchLimitBytes)),
    increment: this.#inCache((call) => this.#post(call, 'increment', optionsLimitBytes)),
    batchGet: this.#inCache((call) => this.#post(call, 'batchGet', batchLimitBytes)),
    batchSet: this.#inCache((call) => this.#post(call, 'batchSet', batchLimitBytes)),
    batchDelete: this.#inCache((call) => this.#post(call, 'batchDelete', batchLimitBytes)),
    clear: this.#inCache((call) => this.#post(call, 'clear', optionsLimitBytes)),
    getSiblings: this.#inCache((call) => this.#getSiblings(call)),
    putSibling: this.#inCache((call) => this.#writeSibling(call, 'put')),
    deleteSiblings: this.#inCache((call) => this.#writeSibling(call, 'delete')),
    getStrongKey: this.#inStrong((call) => this.#get(call)),
    setStrongKey: this.#inStrong((call) => this.#put(call)),
    deleteStrongKey: this.#inStrong((call) => this.#delete(call)),
    scanStrongKeys: this.#inStrong((call) => this.#listStrong(call, 'keys')),
    listLocks: this.#inStrong((call) => this.#listStrong(call, 'locks')),
    runCommands: this.#inCache((call) => this.#runCommands(call)),
    transact: this.#inStrong((call) => this.#post(call, 'transact', transactionLimitBytes)),
  } satisfies Partial<RouteHandlers>;

  constructor(deps: KeyRoutesDeps) {
    this.#deps = deps;
    const capacityBytes = BODY_BUDGET_FRAMES * deps.limits.maxFrameBytes;
    this.#bodies = new SharedPool(capacityBytes, BODY_SHARE_FACTOR);
  }

  /** The handler of a route of the cache, whose headers may set a level and a session. */
  #inCache(serve: (call: Call) => void): RouteHandler {
    return this.#rejectOnThrow((exchange, route, principal) => {
      const database = parseDatabaseParameter(exchange.query);
      const key = parseKey(exchange, route, database);
      if (!isDatabase(database)) throw badRequest(`database must be ${DATABASE_RULE}`);
      const level = parseLevel(exchange);
      serve({ exchange, route, principal, database, key, level, tokenState: parseToken(exchange) });
    });
  }

  /** The handler of a route of the strong keyspace. */
  #inStrong(serve: (call: Call) => void): RouteHandler {
    return this.#rejectOnThrow((exchange, route, principal) =>
      serve({ exchange, route, principal, key: parseKey(exchange, route), ...STRONG }),
    );
  }

  /** Until a handler returns, it and the parsers below reject a request with `StatusError`. */
  #rejectOnThrow(handler: RouteHandler): RouteHandler {
    return (exchange, route, principal) => {
      try {
        handler(exchange, route, principal);
      } catch (error) {
        if (!(error instanceof StatusError)) throw error;
        this.#reject(exchange, error);
      }
    };
  }

  #get(call: Call): void {
    const { exchange, key } = call;
    const { ifMatch, ifNoneMatch } = exchange.headers;
    for (const header of [ifMatch, ifNoneMatch]) {
      if (header !== '' && parseEtags(header) === undefined)
        throw badRequest('If-Match and If-None-Match must list quoted entity tags');
    }
    const flags = readFlags(call);
    const encoding = flags & FLAG_INSPECT ? TYPE_TAGGED : 0;
    const request = { id: 0, opcode: OP_GET, flags, encoding, key };
    this.#execute(call, request, (response) => readReply(exchange, response));
  }

  #put(call: Call): void {
    const { exchange, key } = call;
    const condition = parseCondition('PUT', exchange.headers);
    checkQuery(call, ['ttl']);
    const keepsTtl = new URLSearchParams(exchange.query).getAll('ttl').join() === 'keep';
    const ttlMs = keepsTtl ? undefined : parseTtl(exchange.query);
    const ttlFlag = keepsTtl ? FLAG_KEEP_TTL : ttlMs === undefined ? 0 : FLAG_TTL;
    const flags = condition.flags | FLAG_WITH_META | ttlFlag;
    const base = { ...condition, id: 0, opcode: OP_SET, key, ...(ttlMs ? { ttlMs } : {}), flags };
    this.#collectValue(call, (principal, stored) => {
      const request = { ...base, ...stored };
      this.#execute({ ...call, principal }, request, (response) =>
        writeReply(response, condition.flags),
      );
    });
  }

  #delete(call: Call): void {
    const { exchange, key } = call;
    const condition = parseCondition('DELETE', exchange.headers);
    checkQuery(call, []);
    // DELETE has no if-present flag: it already fails on an absent key.
    const flags = condition.version === undefined ? 0 : condition.flags;
    const request = { ...condition, id: 0, opcode: OP_DELETE, flags, key };
    this.#execute(call, request, (response) => writeReply(response, condition.flags));
  }

  #touch(call: Call): void {
    const { exchange, key } = call;
    checkQuery(call, ['ttl']);
    const condition = parseCondition('PATCH', exchange.headers);
    const isNever = new URLSearchParams(exchange.query).getAll('ttl').join() === 'never';
    const ttlMs = isNever ? 0 : parseTtl(exchange.query);
    if (ttlMs === undefined) throw badRequest('expected ?ttl=10s or ?ttl=never');
    // Like DELETE, TOUCH has no if-present flag.
    const versionFlag = condition.version === undefined ? 0 : condition.flags;
    const flags = versionFlag | FLAG_WITH_META | (isNever ? 0 : FLAG_TTL);
    const request = { ...condition, id: 0, opcode: OP_TOUCH, flags, key, ttlMs };
    this.#execute(call, request, (response) => writeReply(response, condition.flags));
  }

  #meta(call: Call): void {
    checkQuery(call, []);
    const read = new MetaRead(storedKeyOf(call), this.#deps.cluster);
    this.#readInSteps(call, read, (response) => read.reply(response));
  }

  #collection(call: Call): void {
    const flags = readFlags(call, ['offset', 'limit', 'member']);
    const query = parsePageQuery(call.exchange.query);
    this.#execute(call, elementsRequest(storedKeyOf(call), flags, query), collectionReply);
  }

  #listStrong(call: Call, kind: 'keys' | 'locks'): void {
    checkQuery(call, STRONG_LIST_PARAMETERS);
    const list = new StrongList(kind, call.exchange.query);
    this.#readInSteps(call, list, (response) => list.reply(response));
  }

  #runCommands(call: Call): void {
    const { exchange, database = 0 } = call;
    const { limits, runCommands, reply } = this.#deps;
    // A browser cannot send this content type cross-origin without a CORS preflight.
    if (exchange.headers.contentType !== RESP_MEDIA_TYPE)
      throw badRequest(`content-type must be ${RESP_MEDIA_TYPE}`);
    checkQuery(call, []);
    const address = addressOf(call);
    const onAborted = exchange.onAborted.bind(exchange);
    this.#collect(call, limits.maxFrameBytes, (body, principal) =>
      commandsReply(runCommands, { principal, address, database, body, onAborted }).then((result) =>
        reply(exchange, result),
      ),
    );
  }

  #readInSteps(call: Call, read: Steps, translate: (response: ResponseReader) => Reply): void {
    const send = (): void =>
      this.#submit(call, read.request, (response) => {
        if (read.accept(response)) this.#translate(call, response, translate);
        else this.#deps.timers.soon(send);
      });
    send();
  }

  #getSiblings(call: Call): void {
    const { exchange, key } = call;
    checkNoCondition(exchange);
    const request = { id: 0, opcode: OP_GET, flags: readFlags(call), encoding: TYPE_SIBLINGS, key };
    this.#execute(call, request, siblingsReply);
  }

  #writeSibling(call: Call, action: 'put' | 'delete'): void {
    const { exchange, key } = call;
    checkNoCondition(exchange);
    checkQuery(call, ['context', 'ttl']);
    const context = parseContextParameter(exchange);
    const ttlMs = parseTtl(exchange.query);
    const put = (principal: Principal, { value, encoding }: StoredValue, flags: number): void => {
      const expiry = ttlMs === undefined ? { flags } : { flags: flags | FLAG_TTL, ttlMs };
      const body = encodeSiblingWrite(context, value);
      const request = { id: 0, opcode: OP_PUT_SIBLING, key, encoding, value: body, ...expiry };
      this.#execute({ ...call, principal }, request, (response) => writeReply(response, 0));
    };
    if (action === 'delete') put(call.principal, NO_VALUE, FLAG_NO_VALUE);
    else this.#collectValue(call, (principal, stored) => put(principal, stored, 0));
  }

  /** Reads the body as a value, and passes it on with the client's current permissions. */
  #collectValue(call: Call, done: (principal: Principal, value: StoredValue) => void): void {
    const { exchange } = call;
    const { limits, reply } = this.#deps;

    const refusal = refuseWrite(call, storedKeyOf(call), Number(exchange.headers.contentLength));
    if (refusal !== undefined) {
      reply(exchange, refusal);
      return;
    }
    this.#collect(call, limits.maxValueBytes, (body, principal) =>
      this.#runBudgeted({ ...call, principal }, () => {
        const stored = storedValueOf(exchange.headers.contentType, body);
        if (stored instanceof StatusError) this.#reject(exchange, stored);
        else done(principal, stored);
      }),
    );
  }

  #post(call: Call, id: JsonRouteId, limitOf: (limits: Limits) => number): void {
    const { exchange } = call;
    const { pipeline, limits, guard } = this.#deps;
    // A browser cannot send this content type cross-origin without a CORS preflight.
    if (!/^application\/json\s*(;|$)/i.test(exchange.headers.contentType))
      throw badRequest('content-type must be application/json');
    checkQuery(call, []);
    const limitBytes = limitOf(limits);
    this.#collect(call, limitBytes, async (body, principal) => {
      const current = { ...call, principal };
      const execute = this.#execute.bind(this, current);
      const replyWith = (produce: () => Reply): void =>
        void this.#runBudgeted(current, () => this.#reply(current, produce()));
      const jsonCall = { ...current, body, limitBytes, pipeline, limits, execute, replyWith };
      let turn: Promise<void> | undefined;
      jsonRoutes ??= import('./jsonRoutes.js');
      await jsonRoutes.then(
        ({ handleJson }) =>
          guard(() => {
            turn = this.#runBudgeted(current, () => handleJson(id, jsonCall));
          }),
        (error) => this.#reply(current, statusReply('INTERNAL', messageOf(error))),
      );
      await turn;
    });
  }

  /** See `runBudgeted`. Returns a promise if the task waits for a turn. */
  #runBudgeted(call: Call, task: () => void): Promise<void> | undefined {
    return new InlineBudget().attempt(task) === NEEDS_TURN
      ? this.#runInTurn(call, task)
      : undefined;
  }

  /** Replies if the task exceeds the budget. Skips it if the client has gone. Never rejects. */
  async #runInTurn(call: Call, task: () => void): Promise<void> {
    const { exchange, principal, route } = call;
    const { pipeline, guard } = this.#deps;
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
        this.#reply(call, codeReply(error.status, error.message));
      });
    }
  }

  /**
   * Reads a body of at most `limitBytes`, within the user's share of the thread's budget for all
   * bodies. The body counts until `done` has returned, or its promise has settled.
   */
  #collect(
    call: Call,
    limitBytes: number,
    done: (value: Uint8Array, principal: Principal) => Promise<void> | undefined,
  ): void {
    const { exchange, route } = call;
    const { limits, access } = this.#deps;
    const { contentLength } = exchange.headers;
    // Not every listener validates the header, and NaN would corrupt the running total.
    if (!/^\d*$/.test(contentLength)) throw badRequest('content-length is not a number');
    const declared = Number(contentLength);
    if (declared > limitBytes) throw TOO_LARGE;
    const reserved = contentLength === '' ? limitBytes : declared;
    const isSmall = route.method === 'POST' && contentLength !== '' && declared <= SMALL_BODY_BYTES;
    const user = poolUserOf(call.principal);
    // Clients that may only read must not be able to block writes with bodies that they never send.
    const maxReadBytes = (BODY_BUDGET_FRAMES / 2) * limits.maxFrameBytes;
    const mayOnlyRead = route.id === 'batchGet' || route.id === 'runCommands';
    const isCapped = mayOnlyRead && this.#bodies.totalBytes + reserved > maxReadBytes;
    if (!isSmall && (isCapped || !this.#bodies.hasRoom(user, reserved)))
      throw new StatusError(STATUS.BUSY, 'too many request bodies in progress');
    let heldBytes = isSmall ? 0 : reserved;
    let hasArrived = false;
    this.#bodies.add(user, heldBytes);
    const release = (): void => {
      this.#bodies.add(user, -heldBytes);
      heldBytes = 0;
    };
    exchange.onAborted(() => hasArrived || release());
    readAuthorizedBody(call, access, limitBytes, (body) => {
      hasArrived = true;
      let decoding: Promise<void> | undefined;
      if ('status' in body) this.#deps.reply(exchange, body);
      else if (body.bytes === undefined) this.#reject(exchange, TOO_LARGE);
      else decoding = done(body.bytes, body.principal);
      if (decoding === undefined) release();
      else void decoding.then(release);
    });
  }

  #execute(call: Call, request: Request, translate: (response: ResponseReader) => Reply): void {
    this.#submit(call, request, (response) => this.#translate(call, response, translate));
  }

  #submit(call: Call, request: Request, respond: (response: ResponseReader) => void): void {
    const { pipeline } = this.#deps;
    const { exchange, database, namespace = 0, level, tokenState } = call;
    encodeRequest(this.#writer, { ...request, database, namespace, level });
    // The pipeline also executes the requests of others.
    withoutCharge(() => {
      const cancel = pipeline.call(call.principal, this.#writer.frame(), respond, tokenState);
      this.#writer.clear(KEEP_BYTES);
      exchange.onAborted(cancel);
      // Executed at once, so that the reply leaves in the same event loop iteration.
      pipeline.flush();
    });
  }

  /** Replies with the translation of a response, which charges its work. */
  #translate(
    call: Call,
    response: ResponseReader,
    translate: (response: ResponseReader) => Reply,
  ): void {
    const reply = new InlineBudget().attempt(() => translate(response));
    if (reply !== NEEDS_TURN) {
      this.#reply(call, reply);
      return;
    }
    const copy = response.copy();
    void this.#runInTurn(call, () => this.#reply(call, translate(copy)));
  }

  #reply({ exchange, tokenState }: Call, reply: Reply): void {
    this.#deps.reply(exchange, withToken(reply, tokenState));
  }

  #reject(exchange: HttpExchange, { status, message }: StatusError): void {
    this.#deps.reply(exchange, codeReply(status, message));
  }
}

const TOO_LARGE = new StatusError(STATUS.TOO_LARGE, 'the request body exceeds the size limit');

const NO_KEY = new Uint8Array(0);
const NO_VALUE: StoredValue = { value: new Uint8Array(0), encoding: 0 };

function transactionLimitBytes({ maxFrameBytes }: Limits): number {
  return Math.min(MAX_TXN_BODY_BYTES, maxFrameBytes);
}

/** Twice a frame leaves room for the largest value in base64. */
function batchLimitBytes({ maxFrameBytes }: Limits): number {
  return Math.min(MAX_BATCH_BODY_BYTES, 2 * maxFrameBytes);
}

function optionsLimitBytes({ maxFrameBytes }: Limits): number {
  return Math.min(MAX_OPTIONS_BODY_BYTES, maxFrameBytes);
}

function storedKeyOf({ database = 0, key }: Call): Uint8Array {
  return storedKey(database, key);
}

function checkQuery({ exchange, database }: Call, own: readonly string[]): void {
  if (exchange.query === '') return;
  const known = database === undefined ? own : [...own, 'database'];
  if ([...new URLSearchParams(exchange.query).keys()].every((name) => known.includes(name))) return;
  const hint = known.length > 0 ? `; expected ${known.join(', ')}` : '';
  throw badRequest(`unknown query parameter for ${exchange.method}${hint}`);
}

/** Checks the query of a read, and returns the flags of its request. */
function readFlags(call: Call, own: readonly string[] = []): number {
  const { exchange, database } = call;
  if (exchange.query === '') return FLAG_WITH_META;
  checkQuery(call, database === undefined ? own : [...own, 'inspect']);
  const isInspection = parseFlag(new URLSearchParams(exchange.query), 'inspect');
  return FLAG_WITH_META | (isInspection ? FLAG_INSPECT : 0);
}

function checkNoCondition({ headers }: HttpExchange): void {
  if (headers.ifMatch !== '' || headers.ifNoneMatch !== '')
    throw badRequest('siblings have no entity tag; write with their context');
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
  if (headers.level === '') return LEVEL_DEFAULT;
  if (isConsistencyLevel(headers.level)) return encodeLevel(headers.level);
  throw badRequest(`orlop-level must be one of: ${CONSISTENCY_LEVELS.join(', ')}`);
}

/** Parses `orlop-session`. Returns undefined if it is absent. */
function parseToken({ headers }: HttpExchange): TokenState | undefined {
  if (headers.session === '') return undefined;
  if (headers.session === 'new') return new TokenState(0, new SessionToken());
  const token = readToken(Uint8Array.from(Buffer.from(headers.session, 'base64url')));
  if (token !== undefined) return new TokenState(0, token);
  throw badRequest('orlop-session must be "new" or a token from an earlier reply');
}

/** Returns the `ttl` parameter in ms, or undefined if it is absent. */
function parseTtl(query: string): number | undefined {
  const text = new URLSearchParams(query).get('ttl');
  if (text === null) return undefined;
  try {
    const ttlMs = parseDuration(text);
    if (ttlMs >= 1 && ttlMs <= MAX_TTL_MS) return ttlMs;
  } catch (error) {
    throw badRequest(messageOf(error));
  }
  throw badRequest('ttl must be between 1ms and about 34 years');
}

function metaHeaders(response: ResponseReader): [string, string][] {
  const headers: [string, string][] = [];
  const version = response.version();
  if (version !== undefined) headers.push(['etag', etagOf(version)]);
  const ttlMs = response.ttlMs();
  if (ttlMs !== undefined) headers.push(['orlop-ttl-ms', String(ttlMs)]);
  return headers;
}

function failureReply(status: number, isConditional: boolean): Reply {
  if (status !== STATUS.NOT_FOUND) return codeReply(status);
  return isConditional ? CONDITION_NOT_FOUND : NOT_FOUND;
}

/** Builds the reply to GET or HEAD, evaluating the conditional headers. */
function readReply(exchange: HttpExchange, response: ResponseReader): Reply {
  const { ifMatch, ifNoneMatch } = exchange.headers;
  if (response.status === STATUS.WRONG_TYPE) return statusReply('WRONG_TYPE', NOT_A_VALUE);
  if (response.status !== STATUS.OK) return failureReply(response.status, ifMatch !== '');
  const version = response.version() ?? 0n;
  const required = ifMatch === '' ? undefined : parseEtags(ifMatch);
  if (required !== undefined && !matchesStrongly(required, version)) {
    return statusReply('VERSION_MISMATCH');
  }
  const stored = withoutTags(response);
  const headers = metaHeaders(response);
  if ((stored.encoding & ENCODING_MASK) === ENCODING_MSGPACK) headers.push(['vary', 'accept']);
  const known = ifNoneMatch === '' ? undefined : parseEtags(ifNoneMatch);
  if (known !== undefined && matchesWeakly(known, version)) {
    return { status: 304, headers, body: '' };
  }
  const representation = representationOf(stored, exchange.headers.accept);
  if (representation === undefined) return errorReply(406, 'NOT_ACCEPTABLE', NOT_CONVERTIBLE);
  const { type, body } = representation;
  return { status: 200, headers: [['content-type', type], NO_SNIFFING, ...headers], body };
}

/** Builds the reply to PUT or DELETE. A conditional write to an absent key is a 412. */
function writeReply(response: ResponseReader, conditionFlags: number): Reply {
  if (response.status === STATUS.OK)
    return { status: 204, headers: metaHeaders(response), body: '' };
  return failureReply(response.status, conditionFlags !== 0);
}

/** Adds the read-your-writes token, which the pipeline has advanced if the request was a write. */
function withToken(reply: Reply, tokenState: TokenState | undefined): Reply {
  if (tokenState === undefined) return reply;
  const text = Buffer.from(tokenState.token.encode()).toString('base64url');
  return { ...reply, headers: [...reply.headers, ['orlop-session', text]] };
}
