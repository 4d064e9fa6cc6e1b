/** Builds a TXN request from its description, and reads its response. See `transaction.ts`. */
import type { Key, Ttl } from './apiTypes.js';
import { checkOptions, optionNames } from './arguments.js';
import { type Codec, DEFAULT_CODEC } from './codec.js';
import { InvalidArgumentError, withUnknownOutcome } from './errors.js';
import { encodeRequest, newRequest, type Request } from './request.js';
import {
  checkKey,
  delRequest,
  getRequest,
  incrRequest,
  setRequest,
  touchRequest,
} from './requestBuilders.js';
import { ResponseReader } from './responseReader.js';
import { readBigCounter, readOk } from './results.js';
import { endSlab, takeSlab } from './slab.js';
import { STATUS } from './status.js';
import { MAX_TRANSACTION_STEPS, SECTION } from './transaction.js';
import {
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_WITH_META,
  NAMESPACE_STRONG,
  OP_COMPARE,
  OP_INCR,
  OP_TXN,
} from './wire.js';

/** A condition on one key. */
export type Comparison<V = unknown> =
  /** The key exists and has this version. */
  | { readonly key: Key; readonly version: bigint }
  /** The key exists and its stored bytes equal those of this value. A counter is stored as text. */
  | { readonly key: Key; readonly value: V }
  | { readonly key: Key; readonly absent: boolean };

/** One operation of a transaction. It sees the effects of the operations before it. */
export type TransactionOperation<V = unknown> =
  | { readonly op: 'get' | 'del'; readonly key: Key }
  | {
      readonly op: 'set';
      readonly key: Key;
      readonly value: V;
      readonly ttl?: Ttl | undefined;
      readonly keepTtl?: boolean | undefined;
    }
  | {
      readonly op: 'incr';
      readonly key: Key;
      /** Default: 1. */
      readonly by?: number | bigint | undefined;
      /** Like `ttl`, it applies only if the counter does not exist. Default: 0. */
      readonly initial?: number | bigint | undefined;
      readonly ttl?: Ttl | undefined;
    }
  | { readonly op: 'touch'; readonly key: Key; readonly ttl: Ttl };

/**
 * At most 128 comparisons and operations. The branches are not called `then` and `else`, because
 * JavaScript treats an object with a `then` as a promise.
 */
export interface Transaction<V = unknown> {
  readonly compare?: readonly Comparison<V>[] | undefined;
  readonly onSuccess?: readonly TransactionOperation<V>[] | undefined;
  readonly onFailure?: readonly TransactionOperation<V>[] | undefined;
}

export interface OperationResult<V = unknown> {
  /** False if the key of a `get`, `del` or `touch` did not exist. */
  readonly ok: boolean;
  /** The value of a `get`, or the count of an `incr`: a number, or a bigint beyond 2^53. */
  readonly value: V | number | bigint | undefined;
  /** The version that was read, written or deleted. All writes of a transaction share one. */
  readonly version: bigint | undefined;
  readonly ttlMs: number | undefined;
}

export interface TransactionResult<V = unknown> {
  /** Whether all comparisons held, and so `onSuccess` ran instead of `onFailure`. */
  readonly succeeded: boolean;
  /** One for each operation of the branch that ran. */
  readonly results: readonly OperationResult<V>[];
}

const SECTION_NAMES = optionNames<Transaction>({ compare: true, onSuccess: true, onFailure: true });
const COMPARISON_FIELDS = new Set(['key', 'version', 'value', 'absent']);
const OPERATION_FIELDS: ReadonlyMap<unknown, ReadonlySet<string>> = new Map(
  Object.entries({
    get: [],
    del: [],
    set: ['value', 'ttl', 'keepTtl'],
    incr: ['by', 'initial', 'ttl'],
    touch: ['ttl'],
  }).map(([op, fields]) => [op, new Set(['op', 'key', ...fields])]),
);

function asComparison(request: Request): Request {
  request.opcode = OP_COMPARE;
  return request;
}

function comparisonRequest(comparison: Comparison, codec: Codec): Request {
  checkOptions(comparison ?? null, COMPARISON_FIELDS);
  const key = checkKey(comparison.key);
  if (Object.keys(comparison).length === 2) {
    if ('value' in comparison) return asComparison(setRequest(key, codec.encode(comparison.value)));
    if ('absent' in comparison && typeof comparison.absent === 'boolean')
      return newRequest(OP_COMPARE, key, comparison.absent ? FLAG_IF_ABSENT : FLAG_IF_PRESENT);
    if ('version' in comparison && typeof comparison.version === 'bigint')
      return asComparison(delRequest(key, { ifVersion: comparison.version }));
  }
  throw new InvalidArgumentError(
    'a comparison has a key and exactly one of version (a bigint), value and absent (a boolean)',
  );
}

function plainRequest(operation: TransactionOperation, codec: Codec): Request {
  const { key } = operation;
  switch (operation.op) {
    case 'get':
      return getRequest(key, true);
    case 'del':
      return delRequest(key, undefined, true);
    case 'set':
      return setRequest(
        key,
        codec.encode(operation.value),
        { ttl: operation.ttl, keepTtl: operation.keepTtl },
        true,
      );
    case 'incr':
      return incrRequest(key, operation.by ?? 1, {
        ttl: operation.ttl,
        initial: operation.initial,
      });
    case 'touch':
      if (typeof operation.ttl === 'string' || typeof operation.ttl === 'number')
        return touchRequest(key, operation.ttl, undefined);
      throw new InvalidArgumentError("touch needs a ttl, or 'never'");
  }
}

function operationRequest(operation: TransactionOperation, codec: Codec): Request {
  const fields = OPERATION_FIELDS.get(operation?.op);
  if (fields === undefined)
    throw new InvalidArgumentError(`op must be one of: ${[...OPERATION_FIELDS.keys()].join(', ')}`);
  checkOptions(operation, fields);
  const request = plainRequest(operation, codec);
  request.flags = (request.flags ?? 0) | FLAG_WITH_META;
  return request;
}

function sectionOf<T>(
  name: keyof Transaction,
  items: readonly T[] | undefined,
  build: (item: T, codec: Codec) => Request,
  codec: Codec,
): Request[] {
  if (items !== undefined && !Array.isArray(items))
    throw new InvalidArgumentError(`${name} must be an array`);
  return [...(items ?? [])].map((item: T) => {
    const request = build(item, codec);
    request.id = SECTION[name];
    return request;
  });
}

/** Throws `InvalidArgumentError`. The node checks that all keys are in one slot. */
export function transactionRequest(transaction: Transaction, codec = DEFAULT_CODEC): Request {
  checkOptions(transaction ?? null, SECTION_NAMES);
  return requestOfSteps([
    ...sectionOf('compare', transaction.compare, comparisonRequest, codec),
    ...sectionOf('onSuccess', transaction.onSuccess, operationRequest, codec),
    ...sectionOf('onFailure', transaction.onFailure, operationRequest, codec),
  ]);
}

/** The id of each step is its `SECTION`. Throws `InvalidArgumentError`. */
export function requestOfSteps(steps: readonly Request[]): Request & { value: Uint8Array } {
  const key = steps[0]?.key;
  if (key === undefined || steps.length > MAX_TRANSACTION_STEPS) {
    throw new InvalidArgumentError(
      `a transaction has 1 to ${MAX_TRANSACTION_STEPS} comparisons and operations`,
    );
  }
  const request = newRequest(OP_TXN, key);
  request.namespace = NAMESPACE_STRONG;
  const writer = takeSlab();
  const start = writer.at;
  for (const step of steps) encodeRequest(writer, step);
  request.value = endSlab(writer, start);
  return request as Request & { value: Uint8Array };
}

function resultOf(response: ResponseReader, codec: Codec): OperationResult {
  const count = response.opcode === OP_INCR ? readBigCounter(response) : undefined;
  const isSafe = Number.isSafeInteger(Number(count));
  const value = count === undefined ? codec.readGet(response) : isSafe ? Number(count) : count;
  const ok = response.status === STATUS.OK;
  return { ok, value, version: response.version(), ttlMs: response.ttlMs() };
}

/** The responses nested in a successful response to a TXN, and whether its comparisons held. */
export function nestedResponses({
  bytes,
  bodyAt,
  bodyEnd,
}: ResponseReader): [boolean, ResponseReader] {
  const nested = new ResponseReader();
  nested.reset(bytes, bodyAt + 1, bodyEnd - bodyAt - 1);
  return [bytes[bodyAt] === 1, nested];
}

/** The result of a TXN. Throws the error for its status. */
export function readTransaction(
  response: ResponseReader,
  codec = DEFAULT_CODEC,
): TransactionResult {
  readOk(response);
  const [succeeded, nested] = nestedResponses(response);
  const results: OperationResult[] = [];
  try {
    while (nested.next()) results.push(resultOf(nested, codec));
  } catch (error) {
    // The transaction has been applied, although one of its values cannot be decoded.
    throw withUnknownOutcome(error);
  }
  return { succeeded, results };
}
