/** The conformance suite's Thrift clients: generated code on Apache's library. */
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type {
  GetResult,
  PutRequest,
  WriteResult,
} from '../../../examples/thrift/gen-nodejs/orlop_types.js';
import { encodeLevel } from '../../../src/protocol/consistencyLevel.js';
import type { StatusName } from '../../../src/protocol/status.js';
import { VALUE_ENCODINGS, type ValueEncoding } from '../../../src/protocol/typedValue.js';
import {
  type CacheClient,
  clientOn,
  type ProtocolName,
  thrift,
  types,
} from '../../support/thriftClient.js';
import type { Call, Outcome, ProtocolAdapter, ProtocolClient, Target } from './adapter.js';

type EncodingName = keyof typeof types.Encoding;

/** Has the fields of every request struct; the generated code takes those that it knows. */
function requestOf({ key, value, ttlMs, ifVersion, delta, initial, ...flags }: Call) {
  const encoding = (value?.encoding ?? 'bytes').toUpperCase() as EncodingName;
  return {
    key: Buffer.from(key),
    value: {
      data: Buffer.from(value?.data ?? []),
      encoding: types.Encoding[encoding],
      ...(value?.typeName !== undefined && { type_name: value.typeName }),
    },
    keep_ttl: flags.keepTtl ?? false,
    if_absent: flags.ifAbsent ?? false,
    if_present: flags.ifPresent ?? false,
    ...(ttlMs !== undefined && { ttl_ms: thrift.fromBigInt(BigInt(ttlMs)) }),
    ...(ifVersion !== undefined && { if_version: thrift.fromBigInt(ifVersion) }),
    ...(delta !== undefined && { delta: thrift.fromBigInt(delta) }),
    ...(initial !== undefined && { initial: thrift.fromBigInt(initial) }),
  };
}

/** The generated code gives null for an absent field, although its typings say undefined. */
function outcomeOf(result: GetResult | WriteResult): Outcome {
  if (result.error) return { status: result.error.status as StatusName };
  const version = result.version ? BigInt.asUintN(64, thrift.toBigInt(result.version)) : undefined;
  if ('applied' in result) {
    const status = result.applied ? 'OK' : (types.Reason[result.reason ?? 1] as StatusName);
    const counter = result.counter ? thrift.toBigInt(result.counter) : undefined;
    return { status, version, counter };
  }
  if (!result.found || !result.value) return { status: 'NOT_FOUND' };
  const { data, encoding = 0, type_name: typeName } = result.value;
  const value = {
    data: Uint8Array.from(data),
    encoding: VALUE_ENCODINGS[encoding] as ValueEncoding,
    ...(typeName && { typeName }),
  };
  const ttlMs = result.ttl_ms ? Number(thrift.toBigInt(result.ttl_ms)) : undefined;
  return { status: 'OK', value, version, ttlMs };
}

const WRITES = { set: 'put', delete: 'remove', touch: 'touch', increment: 'increment' } as const;
type Write = (typeof WRITES)[keyof typeof WRITES];
type Scope = [level: number, database: number];
/** The generated methods are overloaded, so a union of them cannot be called. */
type Writes = Record<Write, (request: PutRequest, ...scope: Scope) => Promise<WriteResult>> &
  Record<`${Write}_batch`, (requests: PutRequest[], ...scope: Scope) => Promise<WriteResult[]>>;

function send(cache: CacheClient, call: Call, scope: Scope): Promise<GetResult | WriteResult> {
  if (call.kind === 'get') return cache.get(Buffer.from(call.key), ...scope);
  return (cache as Writes)[WRITES[call.kind]](requestOf(call), ...scope);
}

function sendBatch(
  cache: CacheClient,
  calls: readonly Call[],
  scope: Scope,
): Promise<(GetResult | WriteResult)[]> {
  const kind = calls[0]?.kind ?? 'get';
  const requests = calls.map(requestOf);
  if (kind !== 'get') return (cache as Writes)[`${WRITES[kind]}_batch`](requests, ...scope);
  const keys = requests.map(({ key }) => key);
  return cache.get_batch(keys, ...scope);
}

async function scanAll(cache: CacheClient, prefix: string, limit: number): Promise<string[]> {
  const keys: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await cache.scan({ prefix, limit, ...(cursor && { cursor }) });
    keys.push(...page.keys.map(String));
    cursor = page.cursor;
  } while (cursor);
  return keys;
}

async function connect(target: Target, protocol: ProtocolName): Promise<ProtocolClient> {
  const { host, port, tls, credentials, database = 0 } = target;
  const socket = tls ? connectTls({ host, port, ...tls }) : connectTcp(port, host);
  const cache = clientOn(socket, protocol);
  const closed = once(socket, 'close').then(() => {
    throw new Error('the connection was closed');
  });
  closed.catch(() => {});
  /** Gives the status of a declared exception to `refused`. */
  const attempt = <T>(call: Promise<T>, refused: (status: StatusName) => T): Promise<T> =>
    Promise.race([call, closed]).catch((error: unknown) => {
      if (error instanceof types.CacheError) return refused(error.status as StatusName);
      throw error;
    });
  if (credentials !== undefined) {
    const login = 'token' in credentials ? credentials : { username: credentials.user };
    // The server repeats a refusal for every later call.
    await attempt(cache.login({ ...login, ...credentials }), () => {});
  }
  return {
    call: (call, level) =>
      attempt(send(cache, call, [encodeLevel(level), database]).then(outcomeOf), (status) => ({
        status,
      })),
    batch: (calls, level) =>
      attempt(
        sendBatch(cache, calls, [encodeLevel(level), database]).then((results) =>
          results.map(outcomeOf),
        ),
        (status) => calls.map(() => ({ status })),
      ),
    scan: (prefix, pageSize) =>
      attempt(
        scanAll(cache, prefix, pageSize).then((keys) => ({ status: 'OK' as StatusName, keys })),
        (status) => ({ status, keys: [] }),
      ),
    close: async () => void socket.destroy(),
  };
}

function adapterOf(protocol: ProtocolName): ProtocolAdapter {
  const name = `Thrift (${protocol})`;
  return { name, port: 'thrift', connect: (target) => connect(target, protocol) };
}

export const thriftBinaryAdapter = adapterOf('binary');
export const thriftCompactAdapter = adapterOf('compact');
