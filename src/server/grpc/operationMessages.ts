/** Translates the messages for operations on keys, which `Cache` and `Strong` have in common. */
import type { FailedRequest } from '../../pipeline/requestStats/recorder.js';
import { badRequest } from '../../protocol/badRequest.js';
import { decodeLevel } from '../../protocol/consistencyLevel.js';
import { STATUS, statusName } from '../../protocol/status.js';
import { type TypedValue, VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { OP_FILL, OP_LEASE, OP_LOCK, OP_SCAN, OP_TXN, OP_UNLOCK } from '../../protocol/wire.js';
import {
  isError,
  messageOf,
  OPCODES,
  type Operation,
  type OperationResult,
} from '../operations/operations.js';
import { type Long, toLong, toNumber, toSigned, toUnsigned } from './schema.js';

export type Kind = Operation['kind'];

/** The name of the method for each kind of operation. */
export const METHODS: readonly (readonly [string, Kind])[] = [
  ['Get', 'get'],
  ['Set', 'set'],
  ['Delete', 'delete'],
  ['Touch', 'touch'],
  ['Increment', 'increment'],
];

const OPCODE_BY_METHOD = new Map([
  ...METHODS.map(([name, kind]) => [name, OPCODES[kind]] as const),
  ['Scan', OP_SCAN],
  ['AcquireLease', OP_LEASE],
  ['FillLease', OP_FILL],
  ['RenewLease', OP_LEASE],
  ['ReleaseLease', OP_LEASE],
  ['Transact', OP_TXN],
  ['AcquireLock', OP_LOCK],
  ['RenewLock', OP_LOCK],
  ['ReleaseLock', OP_UNLOCK],
]);

/** The request that a call stands for; undefined unless it is for `Cache` or `Strong`. */
export function requestOfPath(path: string): FailedRequest | undefined {
  const [, service, method = ''] =
    /^\/orlop\.v1\.(Cache|Strong)\/(?:Batch)?(\w+)$/.exec(path) ?? [];
  if (service === undefined) return undefined;
  return { opcode: OPCODE_BY_METHOD.get(method) ?? 0, isStrong: service === 'Strong' };
}

export interface ValueMessage {
  readonly data: Uint8Array;
  readonly encoding: number;
  readonly type_name: string;
}

/** A request of any kind. A field is undefined if the kind lacks it, and null if it is absent. */
export interface KeyRequest {
  readonly key: Uint8Array;
  readonly value?: ValueMessage | null;
  readonly ttl_ms?: Long | null;
  readonly keep_ttl?: boolean;
  readonly if_absent?: boolean;
  readonly if_present?: boolean;
  readonly if_version?: Long | null;
  readonly delta?: Long | null;
  readonly initial?: Long | null;
  readonly consistency?: number;
  readonly database?: number;
}

/** A message with the oneof `operation`, which names the field that is set. */
export type OneOperation = { readonly operation?: Kind } & Readonly<Record<Kind, KeyRequest>>;

/** Throws `StatusError`. */
export function kindOf({ operation }: OneOperation): Kind {
  if (operation === undefined) throw badRequest('the operation is missing');
  return operation;
}

/** The `LEVEL_…` constant for a `Consistency`, which has the same number. Throws `StatusError`. */
export function levelOf(consistency = 0): number {
  if (decodeLevel(consistency) === undefined)
    throw badRequest(`unknown consistency level ${consistency}`);
  return consistency;
}

/** Throws `StatusError`. */
export function typedValueOf({ data, encoding: code, type_name }: ValueMessage): TypedValue {
  const encoding = VALUE_ENCODINGS[code === 0 ? 0 : code - 1];
  if (encoding === undefined) throw badRequest(`unknown encoding ${code}`);
  // An absent field of bytes is decoded as a plain array.
  return { encoding, data: data.length === 0 ? NO_BYTES : data, typeName: type_name };
}

const NO_BYTES = new Uint8Array(0);

/** Throws `StatusError`. */
export function operationOf(kind: Kind, request: KeyRequest): Operation {
  const { value, ttl_ms, if_version, delta, initial } = request;
  return {
    kind,
    database: request.database,
    key: request.key,
    value: value ? typedValueOf(value) : undefined,
    ttlMs: ttl_ms ? toNumber(ttl_ms) : undefined,
    keepTtl: request.keep_ttl,
    ifAbsent: request.if_absent,
    ifPresent: request.if_present,
    ifVersion: if_version ? toUnsigned(if_version) : undefined,
    delta: delta ? toSigned(delta) : undefined,
    initial: initial ? toSigned(initial) : undefined,
  };
}

/** The response message of an operation. */
export function responseOf(kind: Kind, result: OperationResult): object {
  const { status, value, counter } = result;
  if (isError(result)) return { error: { status: statusName(status), message: messageOf(result) } };
  if (status !== STATUS.OK) return { reason: status };
  const version = result.version === undefined ? undefined : toLong(result.version);
  if (kind !== 'get')
    return { applied: true, version, counter: counter ? toLong(counter) : undefined };
  return {
    found: true,
    value: value && {
      data: value.data,
      encoding: VALUE_ENCODINGS.indexOf(value.encoding) + 1,
      type_name: value.typeName,
    },
    version,
    ttl_ms: result.ttlMs,
  };
}
