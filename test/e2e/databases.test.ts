/**
 * Databases and quotas on every protocol, on three nodes with two copies of each key. The checks
 * are retried, because a write reaches the second copy later, and a busy machine can time out.
 */
import { once } from 'node:events';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { messageOf } from '../../src/base/errors.js';
import type { Client, ClientOptions } from '../../src/client/index.js';
import type { StatusDocument } from '../../src/protocol/http/clusterDocuments.js';
import { openClient } from '../support/openClient.js';
import type { RespClient } from '../support/respClient.js';
import { tempDir } from '../support/tempDir.js';
import { clientOn, types } from '../support/thriftClient.js';
import { waitFor } from '../support/waitFor.js';
import { orlop } from './support/cli.js';
import { NO_FAULTS, SHARDED } from './support/cluster.js';
import { GrpcClient } from './support/grpcClient.js';
import { connect } from './support/patientClient.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { RPC_PORT_FLAGS, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const ROLES = {
  tenant: [
    { allow: ['read', 'write'], databases: [1] },
    { allow: ['read', 'write'], databases: [2], prefixes: ['own:'] },
  ],
};
const TOKEN = keyOf('root');
const cluster = TestCluster.shared(
  [
    ...NO_FAULTS,
    ...[
      '--users-file',
      new SecretFolder().write(
        'users.yaml',
        usersFile({ root: ['admin'], tenant: ['tenant'] }, ROLES),
      ),
    ],
    ...[
      '--cluster-key',
      'ab'.repeat(32),
      '--replicas',
      '2',
      '--resp-port',
      '0',
      ...SHARDED,
      ...RPC_PORT_FLAGS,
    ],
    ...['--quota', '4=64kb:noeviction', '--quota', '5=1mb:volatile'],
  ],
  3,
  { token: TOKEN },
);
const node = (n: number): TestServer => cluster.servers[n] as TestServer;
const NAMES = Array.from({ length: 12 }, (_, n) => `key:${n}`).sort();

function open(database: number, options: ClientOptions = {}): Client {
  const client = connect(node(0).url, { token: TOKEN, level: 'all', database, ...options });
  onTestFinished(() => client.close());
  return client;
}

async function redis(database: number, user = 'root'): Promise<RespClient> {
  const client = await openClient(node(1).respPort);
  await client.call('AUTH', user, keyOf(user));
  expect(await client.call('SELECT', database)).toBe('OK');
  return client;
}

async function keysOf(client: Client): Promise<string[]> {
  const keys = new Set<string>();
  for await (const key of client.scan()) keys.add(key);
  return [...keys].sort();
}

function rest(path: string, init: RequestInit = {}, user = 'root'): Promise<Response> {
  const headers = { authorization: `Bearer ${keyOf(user)}`, 'content-type': 'application/json' };
  return fetch(node(2).httpUrl + path, { ...init, headers });
}

const cli = (...args: string[]) => orlop([...args, '--url', node(0).url, '--auth-token', TOKEN]);

beforeAll(() => cluster.waitUntilReady());

beforeEach(async () => {
  const [first, second] = [open(0), open(1)];
  await waitFor(async () => {
    await first.clear({ all: true });
    await first.set('key:0', 'zero');
    await second.setMany(NAMES.map((name) => [name, 'one']));
  });
});

it('every protocol reads and lists the database that it names', async () => {
  const resp = await redis(1);
  const grpc = new GrpcClient(`127.0.0.1:${node(2).grpcPort}`, `Bearer ${TOKEN}`);
  const socket = createConnection(node(2).thriftPort, '127.0.0.1');
  const thrift = clientOn(socket, 'compact');
  onTestFinished(() => void [grpc.close(), socket.destroy()]);
  await thrift.login(new types.Credentials({ token: TOKEN }));
  const [client, key] = [open(1), Buffer.from('key:0')];
  await waitFor(async () => {
    const values = [
      await client.get('key:0'),
      await client.call('GET', 'key:0'),
      await resp.call('GET', 'key:0'),
      await resp.call('EVAL', "return redis.call('get', KEYS[1])", 1, 'key:0'),
      await (await rest('/v1/keys/key:0?database=1')).text(),
      (await grpc.call('Cache/Get', { key, database: 1 })).value?.data,
      (await grpc.call('Cache/BatchGet', { keys: [key], database: 1 })).responses[0]?.value?.data,
      (await thrift.get(key, types.Consistency.ONE, 1)).value?.data,
    ];
    expect(new Set(values.map(String))).toEqual(new Set(['one']));
    const page = (await (await rest('/v1/keys?database=1')).json()) as { keys: { key: string }[] };
    const lists = [
      await keysOf(client),
      (await resp.call('KEYS', '*')) as string[],
      page.keys.map(({ key }) => key),
      ((await once(grpc.stream('Cache/Scan', { database: 1 }), 'data'))[0] as { keys: Buffer[] })
        .keys,
      (await thrift.scan(new types.ScanRequest({ database: 1 }))).keys,
    ];
    for (const list of lists) expect(list.map(String).sort()).toEqual(NAMES);
    expect([await resp.call('DBSIZE'), await keysOf(open(0))]).toEqual([NAMES.length, ['key:0']]);
    expect((await cli('get', 'key:0', '--database', '1')).stdout.trim()).toBe('one');
  });
  expect(await resp.raw('SELECT', 16)).toBe('-ERR DB index is out of range\r\n');
  expect((await rest('/v1/keys/key:0?database=16')).status).toBe(400);
  await expect(grpc.call('Cache/Get', { key, database: 16 })).rejects.toThrow('0 to 15');
  await expect(thrift.get(key, types.Consistency.ONE, -1)).rejects.toThrow('0 to 15');
  expect(() => open(16)).toThrow('0 to 15');
});

it('a role reads, writes and flushes only its databases', async () => {
  const [own, shared, other] = [
    await redis(1, 'tenant'),
    await redis(2, 'tenant'),
    await redis(0, 'tenant'),
  ];
  for (const command of ['GET key:0', 'HSET own:1 a b', 'FLUSHDB', 'FLUSHALL'])
    expect(await other.raw(...command.split(' ')), command).toMatch(/^-NOPERM/);
  expect(await other.call('KEYS', '*')).toEqual([]);
  for (const command of ['SET key 1', 'FLUSHDB', "EVAL return(redis.call('get','key')) 0"])
    expect(await shared.raw(...command.split(' ')), command).toMatch(/NOPERM/);
  await waitFor(async () => {
    await shared.call('HSET', 'own:1', 'a', 'b');
    expect(await own.call('FLUSHDB')).toBe('OK');
    const post = { method: 'POST', body: '{}' };
    expect((await rest('/v1/clear?database=1', post, 'tenant')).status).toBe(204);
    expect((await rest('/v1/clear', post, 'tenant')).status).toBe(403);
    expect(await Promise.all([0, 1, 2].map((n) => keysOf(open(n))))).toEqual([
      ['key:0'],
      [],
      ['own:1'],
    ]);
  });
});

it('watches and near caches follow their own database', async () => {
  const clients = [open(0), open(1)];
  const near = open(1, { level: 'one', nearCache: { maxItems: 100 } });
  await waitFor(async () => {
    const watchers = clients.map((client) => client.watch());
    for (const watcher of watchers) onTestFinished(() => watcher.close());
    await Promise.all(watchers.map(({ ready }) => ready));
    await open(2).clear();
    for (const [n, client] of clients.entries()) await client.set(`in ${n}`, 'v');
    for (const [n, watcher] of watchers.entries())
      expect((await watcher.next()).value).toMatchObject({ type: 'set', key: `in ${n}` });
  });
  await expect
    .poll(async () => (await near.get('key:0')) && near.nearCache?.hits)
    .toBeGreaterThan(0);
  await waitFor(() => open(1).set('key:0', 'new'));
  await expect.poll(() => near.get('key:0')).toBe('new');
});

it('a backup has all databases @nightly', async () => {
  const [file, client] = [join(tempDir(), 'backup.orlop'), open(1)];
  await waitFor(() => client.call('HSET', 'hash', 'field', 'value'));
  await waitFor(async () => expect((await cli('backup', file, '--cluster')).code).toBe(0));
  for (const load of [
    ['restore', file],
    ['warm', '--from', file],
  ]) {
    await waitFor(async () => {
      await client.clear({ all: true });
      expect(await cli(...load)).toMatchObject({ code: 0 });
      expect([await keysOf(open(0)), await keysOf(client)]).toEqual([
        ['key:0'],
        ['hash', ...NAMES],
      ]);
    });
  }
});

it('a load that a quota refuses in part says how much, and exits with 1 @nightly', async () => {
  const [file, client] = [join(tempDir(), 'backup.orlop'), open(6)];
  const items = Array.from({ length: 30 }, (_, n) => [`key:${n}`, 'v'.repeat(10_000)] as const);
  const setQuota = (quota: string) =>
    waitFor(async () => expect((await cli('config', 'set', 'quota', quota)).code).toBe(0));
  await waitFor(() => client.setMany(items));
  await waitFor(async () => expect((await cli('backup', file, '--cluster')).code).toBe(0));
  onTestFinished(() => setQuota('4=64kb:noeviction,5=1mb:volatile'));
  await setQuota('6=32kb:noeviction');
  for (const [load, refusals] of [
    [['restore', file], /incomplete: \d+ rejected as too large, over a quota/],
    [
      ['warm', '--from', file],
      /incomplete: skipped \d+ keys for which a quota or the memory has no room/,
    ],
  ] as const) {
    await waitFor(async () => {
      await client.clear({ all: true });
      expect(await cli(...load)).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(refusals),
      });
    });
  }
});

it('a write above a noeviction quota gets OOM, and a transaction stores nothing', async () => {
  const [client, value] = [await redis(4), 'v'.repeat(40_000)];
  expect(await client.call('CONFIG', 'GET', 'maxmemory-policy')).toContain('noeviction');
  expect(await (await redis(5, 'tenant')).call('INFO', 'memory')).toContain('policy:volatile-lfu');
  await waitFor(async () => {
    await client.call('FLUSHDB');
    expect(await client.raw('MSET', '{a}1', value, '{a}2', value)).toMatch(/^-OOM/);
    expect(await client.call('EXISTS', '{a}1', '{a}2')).toBe(0);
    expect(await client.call('SET', '{a}1', value)).toBe('OK');
    expect(await client.raw('SET', '{a}2', value)).toMatch(/^-OOM/);
    expect(await client.call('MSET', '{a}1', value, '{a}2', 'small')).toBe('OK');
  });
  const metrics = await (await rest('/metrics')).text();
  expect(metrics).toContain('orlop_database_quota_bytes{database="4"} 65536');
});

it('every protocol names the quota that refuses a write, also if it is forwarded', async () => {
  const [client, resp, text] = [open(4), await redis(4), 'v'.repeat(100_000)];
  const grpc = new GrpcClient(`127.0.0.1:${node(2).grpcPort}`, `Bearer ${TOKEN}`);
  const socket = createConnection(node(2).thriftPort, '127.0.0.1');
  const thrift = clientOn(socket, 'compact');
  onTestFinished(() => void [grpc.close(), socket.destroy()]);
  await thrift.login(new types.Credentials({ token: TOKEN }));
  const value = { data: Buffer.from(text) };
  for (const name of NAMES) {
    const request = { key: Buffer.from(name), value, database: 4 };
    await waitFor(async () => {
      const errors = [
        await client.set(name, text).catch(messageOf),
        await client.call('RPUSH', name, text).catch(messageOf),
        await resp.raw('SET', name, text),
        await resp.raw('EVAL', "redis.call('set', KEYS[1], ARGV[1])", 1, name, text),
        await (
          await rest(`/v1/keys/${name}?database=4`, { method: 'PUT', body: `"${text}"` })
        ).text(),
        await grpc.call('Cache/Set', request).catch(messageOf),
        await thrift.put(new types.PutRequest(request), types.Consistency.ONE, 4).catch(messageOf),
      ];
      for (const error of errors) expect(error).toContain('the quota of database 4');
    });
  }
  await expect(client.set('key', text)).rejects.toMatchObject({
    name: 'NoSpaceError',
    code: 'NO_SPACE',
    outcome: 'none',
  });
});

it('the status warns of a filling quota, and is degraded while it refuses writes', async () => {
  const health = async () =>
    ((await (await rest('/cache/cluster/status')).json()) as StatusDocument).health;
  const about = (text: string) => expect.arrayContaining([expect.stringContaining(text)]);
  const [client, value] = [open(5), 'v'.repeat(900_000)];
  // Under `volatile`, a key with a TTL brings no refusal closer.
  await client.set('{a}0', value, { ttl: 600_000 });
  await client.set('{a}1', value);
  await expect
    .poll(health)
    .toMatchObject({ overall: 'healthy', warnings: about('85 % of the quota of database 5') });
  await expect(client.set('{a}2', value)).rejects.toThrow('quota');
  await expect.poll(health).toMatchObject({ overall: 'degraded', issues: about('database 5') });
  await client.del('{a}1');
  await expect.poll(health).toMatchObject({ overall: 'healthy' });
  expect(await (await rest('/metrics')).text()).toContain(
    'orlop_database_quota_used_ratio{database="5"} 0\n',
  );
});
