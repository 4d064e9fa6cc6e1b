/** Beyond the conformance suite: streams, codes, `Strong`, `Cluster` and health. */
import { once } from 'node:events';
import { status as Code } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { STATUSES } from '../../src/protocol/status.js';
import { waitFor } from '../support/waitFor.js';
import { NO_FAULTS } from './support/cluster.js';
import { GrpcClient, orlopStatusOf, type Response } from './support/grpcClient.js';
import { keyOf, SecretFolder, untilLogged, usersFile } from './support/security.js';
import type { TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const USERS = { root: ['admin'], reader: ['reader'] };
const folder = new SecretFolder();
const clients: GrpcClient[] = [];
let server: TestServer;
let nodes: TestCluster;
let root: GrpcClient;

function connect(user?: string, node = server): GrpcClient {
  const client = new GrpcClient(`127.0.0.1:${node.grpcPort}`, user && `Bearer ${keyOf(user)}`);
  clients.push(client);
  return client;
}

const bytes = (text: string): Buffer => Buffer.from(text);
const text = (data: string) => ({ data: bytes(data), encoding: 'ENCODING_TEXT' });

/** The gRPC code and the Orlop status with which a call or a stream fails. */
function failureOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'no failure',
    (error) => `${Code[error.code]} ${orlopStatusOf(error)}`,
  );
}

beforeAll(async () => {
  const users = folder.write('users.yaml', usersFile({ ...USERS, temporary: ['writer'] }));
  const flags = ['--grpc-port', '0', '--users-file', users, '--max-value', '1mb'];
  // Idle connections and streams must not delay the shutdown until this timeout.
  flags.push('--drain-timeout', '1h', '--bootstrap-expect', '1');
  const environment = { ORLOP_CLUSTER_KEY: Buffer.alloc(32, 'test key').toString('base64') };
  nodes = await TestCluster.prepare([...NO_FAULTS, ...flags], 2, { environment });
  await nodes.launchAll([]);
  server = nodes.at(0);
  root = connect('root');
  await waitFor(() => root.call('Strong/Get', { key: bytes('{t}') }));
});

afterAll(() => {
  for (const client of clients) client.close();
});

describe('Cache', () => {
  test('versions and counters keep all 64 bits, and zero differs from absent', async () => {
    const key = Buffer.of(0, 255);
    const { version } = await root.call('Cache/Set', { key, value: {} });
    expect(BigInt(version)).toBeGreaterThan(2n ** 53n);
    expect(await root.call('Cache/Get', { key })).toMatchObject({ found: true, version });
    for (const if_version of [String(BigInt(version) + 1n), '18446744073709551615']) {
      const response = await root.call('Cache/Delete', { key, if_version });
      expect(response).toMatchObject({ applied: false, reason: 'REASON_VERSION_MISMATCH' });
    }
    expect((await root.call('Cache/Delete', { key, if_version: version })).applied).toBe(true);
    const initial = '-9223372036854775807';
    expect((await root.call('Cache/Increment', { key, initial, delta: 0 })).counter).toBe(initial);
    expect((await root.call('Cache/Increment', { key })).counter).toBe('-9223372036854775806');
  });

  test('a failed call has a canonical code and the name of its status', async () => {
    const [key, value] = [bytes('word'), text('word')];
    await root.call('Cache/Set', { key, value });
    const overflow = { key: bytes('big'), initial: '9223372036854775807' };
    const cases: [Promise<unknown>, string][] = [
      [root.call('Cache/Increment', { key }), 'FAILED_PRECONDITION NOT_A_NUMBER'],
      [root.call('Cache/Increment', overflow), 'OUT_OF_RANGE OVERFLOW'],
      [root.call('Cache/Get'), 'INVALID_ARGUMENT BAD_REQUEST'],
      [root.call('Cache/Set', { key }), 'INVALID_ARGUMENT BAD_REQUEST'],
      [root.call('Cache/Set', { key, value, ttl_ms: 0 }), 'INVALID_ARGUMENT BAD_REQUEST'],
      [
        root.call('Cache/BatchGet', { keys: Array(1001).fill(key) }),
        'RESOURCE_EXHAUSTED TOO_LARGE',
      ],
      [connect('reader').call('Cache/Set', { key, value }), 'PERMISSION_DENIED FORBIDDEN'],
      [connect('reader').call('Cluster/GetStatus'), 'PERMISSION_DENIED FORBIDDEN'],
      [connect().call('Cache/Get', { key }), 'UNAUTHENTICATED UNAUTHENTICATED'],
      [connect('unknown').pipeline().toArray(), 'UNAUTHENTICATED UNAUTHENTICATED'],
      [root.stream('Cache/Scan', { cursor: 'x' }).toArray(), 'INVALID_ARGUMENT BAD_REQUEST'],
    ];
    const failures = await Promise.all(cases.map(([call]) => failureOf(call)));
    expect(failures).toEqual(cases.map(([, expected]) => expected));
  });

  test('every status has a code, and an unknown outcome has none that clients retry', () => {
    for (const { grpc } of STATUSES) expect(Code).toHaveProperty(grpc);
    expect(STATUSES.find(({ name }) => name === 'OUTCOME_UNKNOWN')?.grpc).toBe('UNKNOWN');
  });

  test('each entry of a batch has its own result or error', async () => {
    const key = bytes('batched');
    const requests = [{ key }, {}, { key, consistency: 'CONSISTENCY_ALL' }, { key, delta: 5 }];
    const { responses } = await root.call('Cache/BatchIncrement', { requests });
    const results = responses.map(({ error, counter }) => error?.status ?? counter);
    expect(results).toEqual(['1', 'BAD_REQUEST', 'BAD_REQUEST', '6']);
    const touches = [{ key, ttl_ms: 2 ** 33 }, { key: bytes('missing') }];
    const touched = await root.call('Cache/BatchTouch', { requests: touches });
    expect(touched.responses).toMatchObject([{ applied: true }, { reason: 'REASON_NOT_FOUND' }]);
    expect(Number((await root.call('Cache/Get', { key })).ttl_ms)).toBeGreaterThan(2 ** 32);
    expect((await root.call('Cache/BatchGet')).responses).toEqual([]);
  });

  test('a scan returns binary keys, and continues from a cursor', async () => {
    const keys = Array.from({ length: 50 }, (_, n) => Buffer.of(...bytes('scan:'), 200 + n));
    await root.call('Cache/BatchSet', { requests: keys.map((key) => ({ key, value: {} })) });
    const request = { prefix: 'scan:', page_size: 7 };
    const pages: Response[] = await root.stream('Cache/Scan', request).toArray();
    const keysOf = (all: Response[]) => all.flatMap((page) => page.keys).sort(Buffer.compare);
    expect(keysOf(pages)).toEqual(keys);
    const rest = await root
      .stream('Cache/Scan', { ...request, cursor: pages[0]?.cursor })
      .toArray();
    expect(keysOf(rest)).toEqual(keysOf(pages.slice(1)));
  });

  test('a pipeline keeps the order for a key, and survives a failed operation', async () => {
    const stream = root.pipeline();
    stream.write({ id: 0, increment: {} });
    for (let id = 1; id <= 1000; id++) stream.write({ id, increment: { key: bytes('piped') } });
    const responses: Response[] = await stream.end().toArray();
    expect(responses).toHaveLength(1001);
    for (const { id, increment } of responses)
      expect(increment?.error?.status ?? increment?.counter).toBe(id === '0' ? 'BAD_REQUEST' : id);
  });

  test('a pipeline ends when its credentials are revoked', async () => {
    const stream = connect('temporary').pipeline();
    stream.write({ get: { key: bytes('word') } });
    await once(stream, 'data');
    await untilLogged(server, 'reloaded', () => folder.write('users.yaml', usersFile(USERS)));
    const failure = failureOf(once(stream, 'never'));
    const getUntilRefused = () => stream.write({ get: { key: bytes('word') } });
    stream.on('data', getUntilRefused);
    getUntilRefused();
    expect(await failure).toBe('UNAUTHENTICATED UNAUTHENTICATED');
  });
});

describe('Strong', () => {
  test('its keys are separate from the cache, and take conditions', async () => {
    const key = bytes('{t}key');
    const { version } = await root.call('Strong/Set', { key, value: text('1'), if_absent: true });
    expect((await root.call('Cache/Get', { key })).found).toBe(false);
    expect((await root.call('Strong/Get', { key })).version).toBe(version);
    const again = await root.call('Strong/Set', { key, value: text('2'), if_absent: true });
    expect(again.reason).toBe('REASON_EXISTS');
    expect((await root.call('Strong/Touch', { key, if_version: version })).applied).toBe(true);
    expect((await root.call('Strong/Increment', { key })).counter).toBe('2');
    expect((await root.call('Strong/Delete', { key })).applied).toBe(true);
  });

  test('a transaction runs one of its branches', async () => {
    const [key, runs] = [bytes('{t}state'), bytes('{t}runs')];
    const value = { data: bytes('\x08\x01'), encoding: 'ENCODING_PROTOBUF', type_name: 'a.B' };
    const transaction = {
      compare: [{ key, absent: true }],
      on_success: [{ set: { key, value } }, { increment: { key: runs } }],
      on_failure: [{ get: { key } }, { delete: { key: bytes('{t}none') } }],
    };
    expect(await root.call('Strong/Transact', transaction)).toMatchObject({
      succeeded: true,
      results: [{ set: { applied: true } }, { increment: { counter: '1' } }],
    });
    expect(await root.call('Strong/Transact', transaction)).toMatchObject({
      succeeded: false,
      results: [{ get: { value } }, { delete: { reason: 'REASON_NOT_FOUND' } }],
    });
    const { version } = await root.call('Strong/Get', { key });
    const holds = [{ version }, { value }, { absent: false }];
    for (const condition of [...holds, { version: '1' }, { value: text('other') }]) {
      const response = await root.call('Strong/Transact', { compare: [{ key, ...condition }] });
      expect(response).toMatchObject({ succeeded: holds.some((it) => it === condition) });
    }
  });

  test('an invalid or forbidden transaction is refused', async () => {
    const key = bytes('{t}key');
    const conditional = { on_success: [{ delete: { key, if_version: 1 } }] };
    for (const request of [{}, { compare: [{ key }] }, { on_success: [{}] }, conditional]) {
      const failure = await failureOf(root.call('Strong/Transact', request));
      expect(failure).toBe('INVALID_ARGUMENT BAD_REQUEST');
    }
    const on_success = [{ delete: { key } }, { get: { key: bytes('{u}key') } }];
    const crossSlot = root.call('Strong/Transact', { on_success });
    expect(await failureOf(crossSlot)).toBe('INVALID_ARGUMENT CROSS_SLOT');
    const forbidden = connect('reader').call('Strong/Transact', { on_success: [on_success[0]] });
    expect(await failureOf(forbidden)).toBe('PERMISSION_DENIED FORBIDDEN');
  });
});

describe('Cluster', () => {
  test('rejected changes have their own codes', async () => {
    const remove = (id: string) => failureOf(root.call('Cluster/RemoveNode', { id }));
    expect(await remove('a')).toBe('FAILED_PRECONDITION REFUSED');
    expect(await remove('ü\n%')).toBe('NOT_FOUND NOT_FOUND');
    const slow = root.call('Cluster/Rebalance', { rate: 0 });
    expect(await failureOf(slow)).toBe('INVALID_ARGUMENT BAD_REQUEST');
  });

  test('it rebalances, and adds and removes a node', async () => {
    const committed = { change: { committed: true } };
    expect(await root.call('Cluster/Rebalance')).toMatchObject(committed);
    expect(await root.call('Cluster/Rebalance', { rate: 2 ** 33 })).toMatchObject(committed);
    expect(await root.call('Cluster/GetStatus')).toMatchObject({
      nodes: [{ id: 'a', status: 'alive', port: server.port }],
      partitioning: { distribution: { a: 100 } },
      health: { overall: 'healthy' },
    });
    const roleOfB = async () => (await root.call('Cluster/GetStatus')).nodes[1]?.role;
    const added = await root.call('Cluster/AddNode', { address: `127.0.0.1:${nodes.ports[1]}` });
    expect(added).toMatchObject({ change: { committed: false } });
    await expect.poll(roleOfB).toBe('owner');
    const remove = () => failureOf(root.call('Cluster/RemoveNode', { id: 'b', force: true }));
    await expect.poll(remove).toBe('no failure');
    await expect.poll(roleOfB).not.toBe('owner');
  });
});

describe('health and shutdown', () => {
  test('a node that has not joined its cluster is not serving', async () => {
    const cluster = await TestCluster.prepare([...NO_FAULTS, '--grpc-port', '0'], 2);
    const lonely = await cluster.launch(0, cluster.ports.slice(1));
    const { status } = await connect(undefined, lonely).call('Health/Check');
    expect(status).toBe('NOT_SERVING');
  });

  test('a watch needs no credentials, and streams end when the node stops', async () => {
    const check = async () => (await connect().call('Health/Check')).status;
    await expect.poll(check).toBe('SERVING');
    const seen: string[] = [];
    const watch = connect().stream('Health/Watch', { service: 'orlop.v1.Cache' });
    watch.on('data', ({ status }: Response) => seen.push(status));
    const pipeline = root.pipeline();
    pipeline.write({ get: { key: bytes('word') } });
    await Promise.all([once(watch, 'data'), once(pipeline, 'data')]);
    const failures = [watch, pipeline].map((stream) => failureOf(once(stream, 'never')));
    expect(await server.stop()).toEqual({ code: 0, signal: null });
    expect(await Promise.all(failures)).toEqual(Array(2).fill('UNAVAILABLE SHUTTING_DOWN'));
    expect(seen).toEqual(['SERVING', 'NOT_SERVING']);
  });
});
