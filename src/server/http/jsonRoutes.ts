/**
 * The routes for keys that take a JSON body: batches, counters, collections, clear and
 * transactions. A thread loads this file, and zod with it, on the first such request;
 * `keyRoutes.ts` reads the body.
 */

import type { z } from 'zod';
import { withoutCharge } from '../../base/workBudget.js';
import type { Limits } from '../../pipeline/limits.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { TokenState } from '../../pipeline/tokenState.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { RouteId } from '../../protocol/http/httpRoutes.js';
import type { Request } from '../../protocol/request.js';
import { clearRequest } from '../../protocol/requestBuilders.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { transactionRequest } from '../../protocol/transactionBuilder.js';
import type { Principal } from '../../security/principal.js';
import { OperationSession } from '../operations/operationSession.js';
import { type Operation, requestOf, resultOf } from '../operations/operations.js';
import { type BatchItem, batchResultText, operationOf } from './batchJson.js';
import { collectionEditReply, collectionEditRequest } from './collectionEdit.js';
import type { HttpExchange, Reply } from './exchange.js';
import { parseBody } from './jsonBody.js';
import { codeReply, jsonReply, jsonTextReply, statusReply } from './replies.js';
import {
  BatchDeleteRequest,
  BatchGetRequest,
  BatchSetRequest,
  ClearRequest,
  CollectionEditRequest,
  IncrementRequest,
} from './requestSchemas.js';
import { parseTransaction, transactionResultText } from './transactionJson.js';

export interface JsonCall {
  readonly exchange: HttpExchange;
  readonly principal: Principal;
  readonly database?: number;
  readonly level: number;
  readonly tokenState: TokenState | undefined;
  /** Empty unless the key is in the path, as that of a counter is. */
  readonly key: Uint8Array;
  readonly body: Uint8Array;
  /** Limits the values in a batch's response. */
  readonly limitBytes: number;
  readonly pipeline: Pipeline;
  readonly limits: Limits;
  /** Executes one request and replies with its translated response. */
  readonly execute: (request: Request, translate: (response: ResponseReader) => Reply) => void;
  /** Replies with the result of a task that charges its work. See `runBudgeted`. */
  readonly replyWith: (produce: () => Reply) => void;
}

/** Token updates arrive as responses, so they need an id that no operation has. */
const TOKEN_UPDATE_ID = 2 ** 32 - 1;

function batch(call: JsonCall, kind: Operation['kind'], schema: z.ZodType<{ items: BatchItem[] }>) {
  const { exchange, pipeline, limits, principal, database, level, tokenState } = call;
  const operations = parseBody(schema, call.body).items.map((item) => ({
    ...operationOf(kind, item),
    database,
  }));
  const session = new OperationSession(pipeline, limits, principal, {
    protocol: 'http',
    label: 'http batch',
  });
  if (tokenState !== undefined) tokenState.id = TOKEN_UPDATE_ID;
  session.tokenState = tokenState;
  try {
    session.execute(operations, { level }, (results) => {
      session.close();
      call.replyWith(() => jsonTextReply(batchResultText(results, call.limitBytes)));
    });
  } catch (overBudget) {
    session.close();
    throw overBudget;
  }
  exchange.onAborted(() => session.close());
  withoutCharge(() => pipeline.flush());
}

function increment({ key, body, execute }: JsonCall): void {
  const {
    delta,
    initial,
    ttl_ms: ttlMs,
    if_present: ifPresent,
  } = parseBody(IncrementRequest, body);
  const request = requestOf({
    kind: 'increment',
    key,
    delta: delta === undefined ? undefined : BigInt(delta),
    initial: initial === undefined ? undefined : BigInt(initial),
    ttlMs,
    ifPresent,
  });
  execute(request, (response) => {
    const { status, counter, version, ttlMs } = resultOf(response);
    if (status !== STATUS.OK) return codeReply(status);
    return jsonReply(200, { value: `${counter}`, version: `${version}`, ttl_ms: ttlMs });
  });
}

function editCollection({ key, body, exchange, execute }: JsonCall): void {
  const edit = parseBody(CollectionEditRequest, body);
  execute(collectionEditRequest(key, edit, exchange.headers), collectionEditReply);
}

function clear({ body, database, execute }: JsonCall): void {
  const { all } = parseBody(ClearRequest, body);
  if (all && database) throw new InvalidArgumentError('give either a database or "all"');
  execute(clearRequest({ all }, database), ({ status }) =>
    status === STATUS.OK ? { status: 204, headers: [], body: '' } : codeReply(status),
  );
}

/** A failed comparison is a result, and not an error: `on_failure` has run. */
function transact({ body, execute }: JsonCall): void {
  execute(transactionRequest(parseTransaction(body)), (response) =>
    response.status === STATUS.OK
      ? jsonTextReply(transactionResultText(response))
      : codeReply(response.status),
  );
}

const HANDLERS = {
  batchGet: (call) => batch(call, 'get', BatchGetRequest),
  batchSet: (call) => batch(call, 'set', BatchSetRequest),
  batchDelete: (call) => batch(call, 'delete', BatchDeleteRequest),
  increment,
  editCollection,
  clear,
  transact,
} satisfies Partial<Record<RouteId, (call: JsonCall) => void>>;

export type JsonRouteId = keyof typeof HANDLERS;

/** Has no effects before its last charge to the running budget. */
export function handleJson(id: JsonRouteId, call: JsonCall): void {
  try {
    HANDLERS[id](call);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    call.replyWith(() => statusReply('BAD_REQUEST', error.message));
  }
}
