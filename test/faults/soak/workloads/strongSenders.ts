/** Sends the operations of the linearizability checker as transactions over HTTP and gRPC. */
import type { Response } from '../../../e2e/support/grpcClient.js';
import type { Input, Read, Result, Write } from '../../../support/linearizability.js';
import { COUNTER, resultOf, type StrongSender } from '../../cluster/strong/randomOperations.js';
import type { Protocols } from '../protocols.js';

type Transaction = Extract<Input, { op: 'txn' }>;
type Transact = (transaction: Transaction) => Promise<{ succeeded: boolean; results: Result[] }>;

function transactionOf(input: Input): Transaction {
  if (input.op === 'txn') return input;
  if (input.op !== 'set') return { op: 'txn', compare: [], onSuccess: [input], onFailure: [] };
  const { ifAbsent, ifVersion: version, ...set } = input;
  const { key } = set;
  const absent = ifAbsent ? [{ key, absent: true as const }] : [];
  return {
    op: 'txn',
    compare: version ? [{ key, version }] : absent,
    onSuccess: [set],
    onFailure: [],
  };
}

function senderOf(name: string, transact: Transact): StrongSender {
  return {
    name,
    async send(input) {
      const output = await transact(transactionOf(input));
      if (input.op === 'txn') return output;
      const { ok = false, value, version } = output.results[0] ?? {};
      // The library's `incr` returns no version, so the checker gets none for a counter.
      const hasVersion =
        version !== undefined && input.op !== 'del' && !input.key.endsWith(COUNTER);
      return resultOf(ok, value, hasVersion ? BigInt(version) : undefined);
    },
  };
}

export function httpSender(protocols: Protocols): StrongSender {
  return senderOf('strong writes via REST', async ({ compare, onSuccess, onFailure }) => {
    const body = JSON.stringify({ compare, on_success: onSuccess, on_failure: onFailure });
    return JSON.parse(await protocols.post('/v1/strong/txn', 'application/json', body));
  });
}

function grpcOperation(step: Read | Write): object {
  const key = Buffer.from(step.key);
  if (step.op === 'incr') return { increment: { key, delta: step.by } };
  if (step.op !== 'set') return { [step.op === 'get' ? 'get' : 'delete']: { key } };
  return { set: { key, value: { data: Buffer.from(step.value), encoding: 'ENCODING_TEXT' } } };
}

function grpcResult(result: Record<string, Response>): Result {
  const [{ found, applied, value, counter, version }] = Object.values(result) as [Response];
  return resultOf(
    found || applied === true,
    value?.data ?? counter,
    version ? BigInt(version) : undefined,
  );
}

export function grpcSender(protocols: Protocols): StrongSender {
  return senderOf('strong writes via gRPC', async ({ compare, onSuccess, onFailure }) => {
    const response: unknown = await protocols.grpc('Strong/Transact', {
      compare: compare.map((one) => ({ ...one, key: Buffer.from(one.key) })),
      on_success: onSuccess.map(grpcOperation),
      on_failure: onFailure.map(grpcOperation),
    });
    const { succeeded, results } = response as {
      succeeded: boolean;
      results: Record<string, Response>[];
    };
    return { succeeded, results: results.map(grpcResult) };
  });
}
