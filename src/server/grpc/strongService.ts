/** The service `Strong`. `protocol/transaction.ts` describes the request of a transaction. */

import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { type Request, requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  MAX_STRONG_REQUEST_BYTES,
  MAX_TRANSACTION_STEPS,
  SECTION,
} from '../../protocol/transaction.js';
import { nestedResponses, requestOfSteps } from '../../protocol/transactionBuilder.js';
import { toStoredValue } from '../../protocol/typedValue.js';
import { FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_VERSION, OP_COMPARE } from '../../protocol/wire.js';
import { type LockAction, lockCallRequest } from '../operations/locks.js';
import { requestOf, resultOf } from '../operations/operations.js';
import { addKeyMethods } from './cacheService.js';
import type { GrpcCall } from './grpcCall.js';
import {
  kindOf,
  type OneOperation,
  operationOf,
  responseOf,
  typedValueOf,
  type ValueMessage,
} from './operationMessages.js';
import { type Long, toLong, toNumber, toUnsigned } from './schema.js';
import type { Reply, ServiceBuilder } from './serviceBuilder.js';
import { submit } from './unaryCalls.js';

interface Comparison {
  readonly key: Uint8Array;
  /** Names the field that is set. */
  readonly condition?: 'version' | 'value' | 'absent';
  readonly version: Long;
  readonly value: ValueMessage;
  readonly absent: boolean;
}

interface TransactRequest {
  readonly compare: readonly Comparison[];
  readonly on_success: readonly OneOperation[];
  readonly on_failure: readonly OneOperation[];
}

/** A field is undefined if the method lacks it, and null if it is absent. */
interface LockRequest {
  readonly key: Uint8Array;
  readonly owner: string;
  readonly ttl_ms?: Long | null;
  readonly wait?: boolean;
}

function comparisonRequest({ key, condition, version, value, absent }: Comparison): Request {
  if (key.length === 0) throw badRequest('the key must not be empty');
  const request = { id: SECTION.compare, opcode: OP_COMPARE, key };
  if (condition === 'value') return { ...request, ...toStoredValue(typedValueOf(value)) };
  if (condition === 'version')
    return { ...request, flags: FLAG_VERSION, version: toUnsigned(version) };
  if (condition === undefined) throw badRequest('a comparison needs a version, a value or absent');
  return { ...request, flags: absent ? FLAG_IF_ABSENT : FLAG_IF_PRESENT };
}

function stepRequest(step: OneOperation, section: number): Request {
  const kind = kindOf(step);
  const operation = operationOf(kind, step[kind]);
  if (operation.ifAbsent || operation.ifPresent || operation.ifVersion !== undefined)
    throw badRequest('an operation of a transaction cannot have a condition; use a comparison');
  return { ...requestOf(operation), id: section };
}

function transactionFrame({ compare, on_success, on_failure }: TransactRequest): Uint8Array {
  const count = compare.length + on_success.length + on_failure.length;
  if (count === 0 || count > MAX_TRANSACTION_STEPS)
    throw badRequest(`a transaction has 1 to ${MAX_TRANSACTION_STEPS} comparisons and operations`);
  const request = requestOfSteps([
    ...compare.map(comparisonRequest),
    ...on_success.map((step) => stepRequest(step, SECTION.onSuccess)),
    ...on_failure.map((step) => stepRequest(step, SECTION.onFailure)),
  ]);
  if (request.value.length > MAX_STRONG_REQUEST_BYTES) throw new StatusError(STATUS.TOO_LARGE);
  return requestFrame(request);
}

function transact(request: TransactRequest, call: GrpcCall, reply: Reply): void {
  submit(transactionFrame(request), call, reply, (response) => {
    if (response.status !== STATUS.OK) return new StatusError(response.status);
    const [succeeded, nested] = nestedResponses(response);
    const results = (succeeded ? request.on_success : request.on_failure).map((step) => {
      nested.next();
      return { [kindOf(step)]: responseOf(kindOf(step), resultOf(nested)) };
    });
    return { succeeded, results };
  });
}

function lockMethod(action: LockAction) {
  return ({ key, owner, ttl_ms, wait }: LockRequest, call: GrpcCall, reply: Reply): void => {
    const ttlMs = ttl_ms ? toNumber(ttl_ms) : undefined;
    const frame = requestFrame(lockCallRequest(action, { key, owner, ttlMs, wait }));
    submit(frame, call, reply, (response) => ({
      applied: response.status === STATUS.OK,
      token: toLong(response.version() ?? 0n),
      ttl_ms: response.ttlMs(),
    }));
  };
}

export function addStrongService(service: ServiceBuilder): void {
  addKeyMethods(service, true);
  service.unary('Transact', transact);
  service.unary('AcquireLock', lockMethod('acquire'));
  service.unary('RenewLock', lockMethod('renew'));
  service.unary('ReleaseLock', lockMethod('release'));
}
