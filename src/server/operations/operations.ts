/**
 * The operations on keys that gRPC, Thrift and the batch routes of HTTP have in common, and their
 * translation to requests and from responses of the binary protocol.
 */

import { isUtf8 } from 'node:buffer';
import { DATABASE_RULE, isDatabase } from '../../base/databases.js';
import { chargeWork } from '../../base/workBudget.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS, statusOf } from '../../protocol/status.js';
import { readText } from '../../protocol/text.js';
import { type TypedValue, toStoredValue, typedValueOf } from '../../protocol/typedValue.js';
import { MAX_VALUE_DEPTH } from '../../protocol/valueValidation.js';
import {
  FLAG_DELTA,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_INITIAL,
  FLAG_KEEP_TTL,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_META,
  MAX_TTL_MS,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_SET,
  OP_TOUCH,
} from '../../protocol/wire.js';
import { copyOfShared } from '../../store/sharedMemoryCopy.js';
import { scanCost, shapeOf } from './jsonShape.js';

export const OPCODES = {
  get: OP_GET,
  set: OP_SET,
  delete: OP_DELETE,
  touch: OP_TOUCH,
  increment: OP_INCR,
} as const;

/** One operation on one key. Fields that its kind does not have must be absent. */
export interface Operation {
  readonly kind: keyof typeof OPCODES;
  /** Default: 0. Ignored in the strong keyspace. */
  readonly database?: number | undefined;
  /** A string is taken as UTF-8. */
  readonly key: string | Uint8Array;
  /** Required for `set`. */
  readonly value?: TypedValue | undefined;
  /** For `set`, `touch`, and an `increment` that creates the key. Without it, no expiry. */
  readonly ttlMs?: number | undefined;
  /** For `set`. */
  readonly keepTtl?: boolean | undefined;
  /** For `set`. */
  readonly ifAbsent?: boolean | undefined;
  /** For `set` and `increment`. */
  readonly ifPresent?: boolean | undefined;
  /** For `set`, `delete` and `touch`: an unsigned 64-bit integer. */
  readonly ifVersion?: bigint | undefined;
  /** For `increment`: a signed 64-bit integer, by default 1. */
  readonly delta?: bigint | undefined;
  /** For `increment`: the value of a missing key before the addition, by default 0. */
  readonly initial?: bigint | undefined;
}

export interface OperationResult {
  /** A `STATUS` code. */
  readonly status: number;
  /** Set if there is more to say than the status's own message. */
  readonly message?: string | undefined;
  /** The value that a `get` found. Its bytes are a copy. */
  readonly value?: TypedValue | undefined;
  readonly version?: bigint | undefined;
  /** The remaining TTL; absent for an item without expiry. */
  readonly ttlMs?: number | undefined;
  /** The result of an `increment`. */
  readonly counter?: bigint | undefined;
}

/** Clients parse a document whole. */
export const MAX_JSON_BYTES = 16 * 1024 * 1024;

/** Clients copy and print values recursively, so their depth limit applies here too. */
export function isJson(data: Uint8Array): boolean {
  return shapeOf(data, MAX_VALUE_DEPTH).verdict === 'valid';
}

/** The work of `checkValue`. */
export function checkCost(value: TypedValue | undefined): number {
  return value?.encoding === 'json' ? scanCost(value.data) : 0;
}

function check(isValid: boolean, message: string): void {
  if (!isValid) throw new InvalidArgumentError(message);
}

/** Throws `InvalidArgumentError` for text or JSON that readers could not decode. Charges it. */
export function checkValue({ encoding, data }: TypedValue): void {
  if (encoding === 'text') check(isUtf8(data), 'a text value must be UTF-8');
  if (encoding !== 'json') return;
  check(data.length <= MAX_JSON_BYTES, 'a JSON value is limited to 16 MiB');
  chargeWork(scanCost(data));
  check(isJson(data), `the value must be JSON in UTF-8, at most ${MAX_VALUE_DEPTH} levels deep`);
}

const BAD_DATABASE = `the database must be ${DATABASE_RULE}`;
const TTL_RANGE = `the TTL must be from 1 to ${MAX_TTL_MS} milliseconds`;

function flagsOf(operation: Operation): number {
  const { ttlMs, keepTtl, ifAbsent, ifPresent, ifVersion, delta, initial } = operation;
  let flags = FLAG_WITH_META;
  if (ttlMs !== undefined) {
    check(Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= MAX_TTL_MS, TTL_RANGE);
    check(!keepTtl, 'a write cannot both set and keep the TTL');
    flags |= FLAG_TTL;
  }
  if (ifAbsent) {
    check(!ifPresent && ifVersion === undefined, '"if absent" excludes the other conditions');
    flags |= FLAG_IF_ABSENT;
  }
  if (ifVersion !== undefined) {
    check(BigInt.asUintN(64, ifVersion) === ifVersion, 'the version is out of range');
    flags |= FLAG_VERSION;
  }
  if (delta !== undefined) {
    check(BigInt.asIntN(64, delta) === delta, 'the delta is out of range');
    flags |= FLAG_DELTA;
  }
  if (initial !== undefined) {
    check(BigInt.asIntN(64, initial) === initial, 'the initial value is out of range');
    flags |= FLAG_INITIAL;
  }
  return flags | (ifPresent ? FLAG_IF_PRESENT : 0) | (keepTtl ? FLAG_KEEP_TTL : 0);
}

const NO_VALUE = { value: '', encoding: 0 };

/** The request for an operation, with id 0. Throws `InvalidArgumentError`. */
export function requestOf(operation: Operation): Request {
  const { kind, database = 0, key, value } = operation;
  check(isDatabase(database), BAD_DATABASE);
  check(key.length > 0, 'the key must not be empty');
  check(kind !== 'set' || value !== undefined, 'a set needs a value');
  if (value !== undefined) checkValue(value);
  const stored = value === undefined ? NO_VALUE : toStoredValue(value);
  return {
    id: 0,
    opcode: OPCODES[kind],
    level: 0,
    namespace: 0,
    deadlineMs: 0,
    flags: flagsOf(operation),
    database,
    key,
    value: stored.value,
    encoding: stored.encoding,
    ttlMs: operation.ttlMs ?? 0,
    version: operation.ifVersion ?? 0n,
    delta: operation.delta ?? 0n,
    initial: operation.initial ?? 0n,
  };
}

/** The result for the current response. */
export function resultOf(response: ResponseReader): OperationResult {
  const { status, opcode, encoding, bytes, bodyAt, bodyEnd } = response;
  const hasBody = status === STATUS.OK && response.hasValue;
  const isCounter = opcode === OP_INCR;
  return {
    status,
    version: response.version(),
    ttlMs: response.ttlMs(),
    counter: hasBody && isCounter ? BigInt(readText(bytes, bodyAt, bodyEnd)) : undefined,
    value:
      hasBody && !isCounter
        ? typedValueOf({ value: copyOfShared(bytes.subarray(bodyAt, bodyEnd)), encoding })
        : undefined,
  };
}

/** A status, with a message if its own is not enough. */
export type Failure = Pick<OperationResult, 'status' | 'message'>;

/** The statuses up to `VERSION_MISMATCH` are results, and have the numbers of their `Reason`. */
export function isError({ status }: Failure): boolean {
  return status > STATUS.VERSION_MISMATCH;
}

export function messageOf({ status, message }: Failure): string {
  return message ?? statusOf(status)?.message ?? '';
}
