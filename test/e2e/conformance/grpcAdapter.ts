/** The conformance suite's client for gRPC. */
import type { StatusName } from '../../../src/protocol/status.js';
import type { TypedValue, ValueEncoding } from '../../../src/protocol/typedValue.js';
import { GrpcClient, orlopStatusOf, type Response } from '../support/grpcClient.js';
import type { Call, Consistency, Outcome, ProtocolAdapter, Target } from './adapter.js';

const METHODS = {
  get: 'Get',
  set: 'Set',
  delete: 'Delete',
  touch: 'Touch',
  increment: 'Increment',
};

function authorizationOf({ credentials }: Target): string | undefined {
  if (credentials === undefined) return undefined;
  if ('token' in credentials) return `Bearer ${credentials.token}`;
  return `Basic ${Buffer.from(`${credentials.user}:${credentials.password}`).toString('base64')}`;
}

function levelOf(consistency: Consistency | undefined): string | undefined {
  return consistency && `CONSISTENCY_${consistency.toUpperCase()}`;
}

function requestOf({ key, value, ...call }: Call): object {
  return {
    key: Buffer.from(key),
    value: value && {
      data: value.data,
      encoding: `ENCODING_${value.encoding.toUpperCase()}`,
      type_name: value.typeName,
    },
    ttl_ms: call.ttlMs,
    keep_ttl: call.keepTtl,
    if_absent: call.ifAbsent,
    if_present: call.ifPresent,
    if_version: call.ifVersion?.toString(),
    delta: call.delta?.toString(),
    initial: call.initial?.toString(),
  };
}

function typedValueOf({ data, encoding, type_name }: NonNullable<Response['value']>): TypedValue {
  return {
    encoding: encoding.replace('ENCODING_', '').toLowerCase() as ValueEncoding,
    data: new Uint8Array(data),
    ...(type_name !== '' && { typeName: type_name }),
  };
}

function outcomeOf(response: Response): Outcome {
  const { error, found, applied, reason = 'NOT_FOUND', value, version, ttl_ms, counter } = response;
  if (error) return { status: error.status as StatusName };
  if (!found && !applied) return { status: reason.replace('REASON_', '') as StatusName };
  return {
    status: 'OK',
    value: value ? typedValueOf(value) : undefined,
    version: version === undefined ? undefined : BigInt(version),
    ttlMs: ttl_ms === undefined ? undefined : Number(ttl_ms),
    counter: counter === undefined ? undefined : BigInt(counter),
  };
}

/** Rethrows a failure of the transport. */
function failureOf(error: unknown): { status: StatusName } {
  const status = orlopStatusOf(error);
  if (status === undefined) throw error;
  return { status: status as StatusName };
}

export const grpcAdapter: ProtocolAdapter = {
  name: 'gRPC',
  port: 'grpc',
  async connect(target) {
    const client = new GrpcClient(
      `${target.host}:${target.port}`,
      authorizationOf(target),
      target.tls,
    );
    const { database } = target;
    return {
      call(call, consistency) {
        const request = { ...requestOf(call), consistency: levelOf(consistency), database };
        return client.call(`Cache/${METHODS[call.kind]}`, request).then(outcomeOf, failureOf);
      },
      batch(calls, consistency) {
        const keys = calls.map(({ key }) => Buffer.from(key));
        const requests = calls.map(requestOf);
        const request = { keys, requests, consistency: levelOf(consistency), database };
        return client.call(`Cache/Batch${METHODS[calls[0]?.kind ?? 'get']}`, request).then(
          ({ responses }) => responses.map(outcomeOf),
          (error) => calls.map(() => failureOf(error)),
        );
      },
      async scan(prefix, pageSize) {
        const keys: string[] = [];
        try {
          for await (const page of client.stream('Cache/Scan', { prefix, page_size: pageSize }))
            keys.push(...(page as Response).keys.map(String));
          return { status: 'OK', keys };
        } catch (error) {
          return { ...failureOf(error), keys };
        }
      },
      close: async () => client.close(),
    };
  },
};
