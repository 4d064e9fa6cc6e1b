/**
 * The routes for keys that take a JSON body: batches, counters, leases, collections, clear, locks
 * and transactions. A thread loads this file, and zod with it, on the first such request;
 * `keyRoutes.ts` reads the body.
 */

import type { z } from 'zod';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { RouteId } from '../../protocol/http/httpRoutes.js';
import { clearRequest } from '../../protocol/requestBuilders.js';
import { STATUS } from '../../protocol/status.js';
import { transactionRequest } from '../../protocol/transactionBuilder.js';
import { type LockAction, lockCallRequest } from '../operations/locks.js';
import { OperationSession } from '../operations/operationSession.js';
import { type Operation, requestOf, resultOf } from '../operations/operations.js';
import { type BatchItem, batchResultText, operationOf } from './batchJson.js';
import { collectionEditReply, collectionEditRequest } from './collectionEdit.js';
import { parseBody } from './jsonBody.js';
import type { KeyCall } from './keyCall.js';
import { acquireLease } from './leases.js';
import { codeReply, errorReply, jsonReply, jsonTextReply, statusReply } from './replies.js';
import {
  AcquireLeaseRequest,
  AcquireLockRequest,
  BatchDeleteRequest,
  BatchGetRequest,
  BatchSetRequest,
  ClearRequest,
  CollectionEditRequest,
  IncrementRequest,
  ReleaseLockRequest,
  RenewLockRequest,
} from './requestSchemas.js';
import { parseTransaction, transactionResultText } from './transactionJson.js';

export interface JsonCall {
  readonly call: KeyCall;
  readonly body: Uint8Array;
  /** Limits the values in a batch's response. */
  readonly limitBytes: number;
}

/** Token updates arrive as responses, so they need an id that no operation has. */
const TOKEN_UPDATE_ID = 2 ** 32 - 1;
const NO_CONTENT = { status: 204, headers: [], body: '' };

function batch(json: JsonCall, kind: Operation['kind'], schema: z.ZodType<{ items: BatchItem[] }>) {
  const { call, body, limitBytes } = json;
  const { exchange, principal, database, level, tokenState } = call;
  const { pipeline, limits } = call.deps;
  const operations = parseBody(schema, body).items.map((item) => ({
    ...operationOf(kind, item),
    database,
  }));
  const session = new OperationSession(pipeline, limits, principal, {
    protocol: 'http',
    label: call.label,
  });
  if (tokenState !== undefined) tokenState.id = TOKEN_UPDATE_ID;
  session.tokenState = tokenState;
  session.routesToMaster = call.routesToMaster;
  try {
    session.execute(operations, { level }, (results) => {
      session.close();
      void call.runBudgeted(() => call.reply(jsonTextReply(batchResultText(results, limitBytes))));
    });
  } catch (overBudget) {
    session.close();
    throw overBudget;
  }
  exchange.onAborted(() => session.close());
}

function increment({ call, body }: JsonCall): void {
  const {
    delta,
    initial,
    ttl_ms: ttlMs,
    if_present: ifPresent,
  } = parseBody(IncrementRequest, body);
  const request = requestOf({
    kind: 'increment',
    key: call.key,
    delta: delta === undefined ? undefined : BigInt(delta),
    initial: initial === undefined ? undefined : BigInt(initial),
    ttlMs,
    ifPresent,
  });
  call.execute(request, (response) => {
    const { status, counter, version, ttlMs } = resultOf(response);
    if (status !== STATUS.OK) return codeReply(status);
    return jsonReply(200, { value: `${counter}`, version: `${version}`, ttl_ms: ttlMs });
  });
}

function editCollection({ call, body }: JsonCall): void {
  const edit = parseBody(CollectionEditRequest, body);
  call.execute(collectionEditRequest(call.key, edit, call.exchange.headers), collectionEditReply);
}

function clear({ call, body }: JsonCall): void {
  const { all } = parseBody(ClearRequest, body);
  if (all && call.database) throw new InvalidArgumentError('give either a database or "all"');
  call.execute(clearRequest({ all }, call.database), ({ status }) =>
    status === STATUS.OK ? NO_CONTENT : codeReply(status),
  );
}

/** A failed comparison is a result, and not an error: `on_failure` has run. */
function transact({ call, body }: JsonCall): void {
  call.execute(transactionRequest(parseTransaction(body)), (response) =>
    response.status === STATUS.OK
      ? jsonTextReply(transactionResultText(response))
      : codeReply(response.status),
  );
}

type LockBody = z.infer<typeof AcquireLockRequest>;

const LOCK_TAKEN = errorReply(412, 'EXISTS', 'the lock is held by another owner');
const LOCK_NOT_HELD = errorReply(412, 'NOT_FOUND', 'this owner does not hold the lock');

function lock({ call, body }: JsonCall, action: LockAction, schema: z.ZodType<LockBody>): void {
  const { owner, ttl_ms: ttlMs, wait } = parseBody(schema, body);
  const request = lockCallRequest(action, { key: call.key, owner, ttlMs, wait });
  const { arrival } = call.exchange;
  if (wait && arrival !== undefined) arrival.isWait = true;
  call.execute(request, (response) => {
    const { status } = response;
    if (status === STATUS.EXISTS) return LOCK_TAKEN;
    if (status === STATUS.NOT_FOUND) return LOCK_NOT_HELD;
    if (status !== STATUS.OK) return codeReply(status);
    if (action === 'release') return NO_CONTENT;
    return jsonReply(200, { token: `${response.version()}`, ttl_ms: response.ttlMs() });
  });
}

const HANDLERS = {
  batchGet: (json) => batch(json, 'get', BatchGetRequest),
  batchSet: (json) => batch(json, 'set', BatchSetRequest),
  batchDelete: (json) => batch(json, 'delete', BatchDeleteRequest),
  increment,
  acquireLease: ({ call, body }) => {
    const { ttl_ms: leaseMs, wait = false } = parseBody(AcquireLeaseRequest, body);
    acquireLease(call, leaseMs, wait);
  },
  editCollection,
  clear,
  acquireLock: (json) => lock(json, 'acquire', AcquireLockRequest),
  renewLock: (json) => lock(json, 'renew', RenewLockRequest),
  releaseLock: (json) => lock(json, 'release', ReleaseLockRequest),
  transact,
} satisfies Partial<Record<RouteId, (json: JsonCall) => void>>;

export type JsonRouteId = keyof typeof HANDLERS;

/** Has no effects before its last charge to the running budget. */
export function handleJson(id: JsonRouteId, json: JsonCall): void {
  try {
    HANDLERS[id](json);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    json.call.reply(statusReply('BAD_REQUEST', error.message));
  }
}
