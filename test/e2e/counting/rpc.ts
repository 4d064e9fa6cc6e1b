/** Each method of the gRPC services `Cache` and `Strong`, and of the Thrift service. */
import { connect } from 'node:net';
import { type CacheClient, clientOn, thrift, types } from '../../support/thriftClient.js';
import { GrpcClient, methodsOf, orlopStatusOf, type Response } from '../support/grpcClient.js';
import { Keys, type Turn, type Workload } from './expectedCounts.js';

/** The command that each operation counts as, by its name in gRPC and in Thrift. */
const COMMANDS: Readonly<Record<string, string>> = {
  get: 'get',
  set: 'set',
  put: 'set',
  delete: 'delete',
  remove: 'delete',
  touch: 'touch',
  increment: 'incr',
  scan: 'scan',
  acquirelease: 'lease',
  filllease: 'fill',
  renewlease: 'lease',
  releaselease: 'lease',
  transact: 'txn',
  acquirelock: 'lock',
  renewlock: 'lock',
  releaselock: 'unlock',
};

function commandOf(operation: string): string {
  const command = COMMANDS[operation.toLowerCase()];
  if (command === undefined) throw new Error(`the test does not know the operation ${operation}`);
  return command;
}

/** Only a read leaves the list alone. */
const keysFor = (keys: Keys, command: string): string[] =>
  command === 'lease'
    ? [keys.absent()]
    : /set|delete/.test(command)
      ? [keys.value(), keys.absent()]
      : keys.ofEachKind();

interface Result {
  readonly error?: { readonly status: string } | null;
  readonly found?: boolean;
  readonly applied?: boolean;
  readonly granted?: boolean;
}

/** Which condition of a write has failed makes no difference. */
const statusOf = ({ error, found, applied, granted }: Result): string =>
  error?.status ?? (found || applied || granted ? 'OK' : 'NOT_FOUND');

function grpcFailure(error: unknown): string {
  const status = orlopStatusOf(error);
  if (status === undefined) throw error;
  return status;
}

function grpcRequest({ level, database }: Turn, key: string): object {
  const consistency = `CONSISTENCY_${level.toUpperCase()}`;
  const value = { data: Buffer.from('2') };
  return { key: Buffer.from(key), value, ttl_ms: 60_000, consistency, database };
}

async function sendPipeline(client: GrpcClient, turn: Turn, keys: Keys): Promise<void> {
  const operations = ['get', 'set', 'delete', 'touch', 'increment'];
  const stream = client.pipeline();
  for (const [id, name] of operations.entries())
    stream.write({ id, [name]: grpcRequest(turn, keys.value()) });
  stream.end();
  for await (const response of stream) {
    const name = operations[Number(response.id)] as string;
    turn.counts.addStatus(commandOf(name), turn.database, statusOf(response[name]));
  }
}

async function sendScan(client: GrpcClient, { counts, database }: Turn): Promise<void> {
  try {
    for await (const _ of client.stream('Cache/Scan', { prefix: 'none', database }))
      counts.addStatus('scan', database, 'OK');
  } catch (error) {
    counts.addStatus('scan', database, grpcFailure(error));
  }
}

async function sendCache(client: GrpcClient, turn: Turn, keys: Keys, method: string) {
  if (method === 'Pipeline') return sendPipeline(client, turn, keys);
  if (method === 'Scan') return sendScan(client, turn);
  const command = commandOf(method.replace('Batch', ''));
  const names = keysFor(keys, command);
  const requests = names.map((key) => grpcRequest(turn, key));
  const batch = { ...requests[0], keys: names.map((key) => Buffer.from(key)), requests };
  for (const request of method.startsWith('Batch') ? [batch] : requests) {
    const statusesOf = (response: Response) => (response.responses ?? [response]).map(statusOf);
    const call = client.call(`Cache/${method}`, request);
    for (const status of await call.then(statusesOf, (error) => [grpcFailure(error)]))
      turn.counts.addStatus(command, turn.database, status);
  }
}

async function sendStrong(client: GrpcClient, turn: Turn, key: string, method: string) {
  const command = commandOf(method);
  const request = { ...grpcRequest(turn, key), owner: 'o'.repeat(16) };
  const call = client.call(`Strong/${method}`, { ...request, on_success: [{ get: request }] });
  const status = await call.then(statusOf, grpcFailure);
  turn.counts.addStatus(/txn|lock/.test(command) ? command : `strong_${command}`, 'none', status);
}

export const GRPC: Workload = {
  protocol: 'grpc',
  setup: Keys.setup,
  async send(turn) {
    const client = new GrpcClient(`127.0.0.1:${turn.server.grpcPort}`, `Bearer ${turn.token}`);
    const keys = new Keys(turn.prefix);
    for (const method of methodsOf('Cache')) await sendCache(client, turn, keys, method);
    // Twice, so that the second get finds what the first set has stored.
    const key = keys.absent();
    for (const method of [...methodsOf('Strong'), 'Set', 'Get'])
      await sendStrong(client, turn, key, method);
    client.close();
  },
};

type ThriftMethod = (argument: unknown, level: number, database: number) => Promise<unknown>;

function thriftFailure(error: unknown): Result {
  if (error instanceof types.CacheError) return { error };
  throw error;
}

async function sendThrift(cache: CacheClient, turn: Turn, keys: Keys, method: string) {
  const { database, counts } = turn;
  const command = commandOf(method.replace('_batch', ''));
  const level = types.Consistency[turn.level.toUpperCase() as keyof typeof types.Consistency];
  const requestOf = (name: string): unknown => {
    const [key, value] = [Buffer.from(name), { data: Buffer.from('2') }];
    return command === 'get' ? key : { key, value, ttl_ms: thrift.fromBigInt(60_000n) };
  };
  const requests =
    command === 'scan' ? [{ prefix: 'none', database }] : keysFor(keys, command).map(requestOf);
  const call = (cache as unknown as Record<string, ThriftMethod>)[method]?.bind(cache);
  for (const argument of method.endsWith('_batch') ? [requests] : requests) {
    const results = await (command === 'scan'
      ? cache.scan({ prefix: 'none', database })
      : call?.(argument, level, database)
    )?.catch(thriftFailure);
    for (const result of [results].flat())
      counts.addStatus(command, database, statusOf(result as Result));
  }
}

export const THRIFT: Workload = {
  protocol: 'thrift',
  setup: Keys.setup,
  async send(turn) {
    const socket = connect(turn.server.thriftPort, '127.0.0.1');
    const [cache, keys] = [clientOn(socket, 'compact'), new Keys(turn.prefix)];
    const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(cache))
      .filter((name) => name.startsWith('send_'))
      .map((name) => name.replace('send_', ''));
    await cache.login({ token: turn.token });
    turn.counts.add('hello', 'none', 'ok');
    for (const method of methods)
      if (method !== 'login') await sendThrift(cache, turn, keys, method);
    socket.destroy();
  },
};
