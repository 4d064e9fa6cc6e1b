/** Hashes, lists, sets, sorted sets and streams are items like any other. */

import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { KeyPage } from '../../src/protocol/http/diagnostics.js';
import { kindOfKeyType } from '../../src/protocol/keyTypes.js';
import { jsonElements } from '../../src/protocol/packed.js';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_WITH_META } from '../../src/protocol/wire.js';
import { RespClient, type RespValue } from '../support/respClient.js';
import { useTempDir } from '../support/tempDir.js';
import { orlop } from './support/cli.js';
import { SHARDED } from './support/cluster.js';
import { get, RawSocket } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const RESP = ['--resp-port', '0'];
const EXPIRY_MS = Date.now() + 3_600_000;

/** For each type: the command that adds an element, and the one that reads all. */
const TYPES = {
  hash: { add: ['HSET', 'f'], read: ['HVALS'] },
  list: { add: ['RPUSH'], read: ['LRANGE', 0, -1] },
  set: { add: ['SADD'], read: ['SMEMBERS'] },
  zset: { add: ['ZADD', 1.5], read: ['ZRANGE', 0, -1] },
  stream: { add: ['XADD', '1-*', 'f'], read: ['XRANGE', '-', '+'] },
} as const;
type Type = keyof typeof TYPES;
const NAMES = Object.keys(TYPES) as Type[];

/** The JSON of the collections that `fill` writes. */
const ELEMENTS = {
  hash: [{ field: 'f', value: 'é' }],
  list: [{ value: 'é' }],
  set: [{ value: 'é' }],
  zset: [{ value: 'é', score: '1.5' }],
  stream: [{ value: '1-0', fields: [{ field: 'f', value: 'é' }] }],
};

const temp = useTempDir();

async function connect(server: TestServer): Promise<RespClient> {
  const client = await RespClient.connect(server.respPort);
  onTestFinished(() => client.close());
  return client;
}

async function start(...flags: string[]): Promise<[TestServer, RespClient]> {
  const server = await startServer({ flags: [...RESP, ...flags] });
  onTestFinished(async () => void (await server.stop('SIGKILL')));
  return [server, await connect(server)];
}

/** Resolves to a number, which is 1 for the first element. */
async function add(
  redis: RespClient,
  type: Type,
  key: string,
  element: string,
): Promise<RespValue> {
  const [name, ...rest] = TYPES[type].add;
  const reply = await redis.call(name, key, ...rest, element);
  return typeof reply === 'string' ? 1 : reply;
}

async function read(redis: RespClient, type: Type, key: string): Promise<RespValue> {
  const [name, ...rest] = TYPES[type].read;
  const reply = await redis.call(name, key, ...rest);
  if (type !== 'stream' || !Array.isArray(reply)) return reply;
  return (reply as [string, string[]][]).map(([, fields]) => fields[1] ?? null);
}

/** Writes a collection of each type, under the name of the type. */
async function fill(redis: RespClient): Promise<void> {
  for (const type of NAMES) {
    expect(await add(redis, type, type, 'é')).toBe(1);
    expect(await redis.call('PEXPIREAT', type, EXPIRY_MS)).toBe(1);
  }
}

async function expectFilled(redis: RespClient): Promise<void> {
  for (const type of NAMES) {
    await expect.poll(() => read(redis, type, type)).toEqual(['é']);
    expect(await redis.call('PEXPIRETIME', type)).toBe(EXPIRY_MS);
  }
}

async function getJson({ httpUrl }: TestServer, path: string): Promise<Record<string, unknown>> {
  return (await fetch(httpUrl + path)).json() as Promise<Record<string, unknown>>;
}

it('shows them over HTTP and on the command line, and expires them', async () => {
  const [server, redis] = await start();
  await fill(redis);
  for (const type of NAMES) {
    const elements = ELEMENTS[type];
    expect(await getJson(server, `/v1/collections/${type}`)).toEqual({ type, length: 1, elements });
    expect(await getJson(server, `/v1/meta/${type}`)).toMatchObject({ type });
    expect(await getJson(server, `/v1/keys/${type}`)).toMatchObject({ code: 'WRONG_TYPE' });
    const { stdout } = await orlop(['get', type, '--json', '--url', server.url]);
    expect(JSON.parse(stdout)).toMatchObject({ type, value: elements, ttl_ms: expect.any(Number) });
  }

  await redis.call('HSET', 'hash', 'g', Uint8Array.of(0xff), 'h', 'last');
  expect(await getJson(server, '/v1/collections/hash?offset=1&limit=1')).toEqual({
    type: 'hash',
    length: 3,
    elements: [{ field: 'g', value: { base64: '/w==' } }],
  });
  await redis.call('XGROUP', 'CREATE', 'stream', 'g', 0);
  for (const edit of [{ put: { field: 'g', value: 'new' } }, { remove: '1-0' }]) {
    const body = JSON.stringify({ type: 'stream', ...edit });
    const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
    expect((await fetch(`${server.httpUrl}/v1/collections/stream`, post)).status).toBe(204);
  }
  const [[id]] = (await redis.call('XRANGE', 'stream', '-', '+')) as [[string]];
  for (const query of ['', `?member=${id}`]) {
    expect(await getJson(server, `/v1/collections/stream${query}`)).toEqual({
      type: 'stream',
      length: 1,
      elements: [{ value: id, fields: [{ field: 'g', value: 'new' }] }],
    });
  }
  await redis.call('SET', 'string', 'x');
  const problems = { string: 409, absent: 404, 'hash?limit=1001': 400, 'hash?offset=-1': 400 };
  for (const [path, status] of Object.entries(problems)) {
    expect(await getJson(server, `/v1/collections/${path}`)).toMatchObject({ status });
  }

  for (const type of NAMES) expect(await redis.call('PEXPIRE', type, 20)).toBe(1);
  await expect.poll(() => redis.call('EXISTS', ...NAMES)).toBe(0);
  for (const type of NAMES) {
    await add(redis, type, type, 'new');
    expect([await read(redis, type, type), await redis.call('TTL', type)]).toEqual([['new'], -1]);
  }
});

it('recovers them from the log after a crash, and from a backup', async () => {
  const flags = ['--data-dir', temp.dataDir, '--fsync', 'always', '--max-value', '64kb'];
  const [crashed, before] = await start(...flags);
  await fill(before);
  await before.call('SADD', 'emptied', 'a');
  await before.call('SREM', 'emptied', 'a');
  // This list is exactly as large as a value may be.
  for (let n = 0; n < 6; n++) await before.call('RPUSH', 'full', ...Array(5461).fill('x'));
  expect(await before.call('LSET', 'full', 1, 'y')).toBe('OK');
  await crashed.stop('SIGKILL');
  const [server, redis] = await start(...flags);
  await expectFilled(redis);
  expect(await redis.call('EXISTS', 'emptied')).toBe(0);

  const file = join(temp.root, 'node.orlop');
  expect(await orlop(['backup', file, '--url', server.url])).toMatchObject({ code: 0 });
  expect(await redis.call('DEL', 'hash', 'full')).toBe(2);
  await redis.call('RPUSH', 'list', 'later');
  await redis.call('SET', 'set', 'another type');
  expect(await orlop(['restore', file, '--url', server.url])).toMatchObject({ code: 0 });
  await expectFilled(redis);
  expect(await redis.call('LLEN', 'full')).toBe(6 * 5461);
  expect(await redis.call('LRANGE', 'full', 0, 2)).toEqual(['x', 'y', 'x']);

  const [small, merged] = await start('--max-value', '32kb');
  for (const mode of [['--merge'], []]) {
    const { stdout } = await orlop(['restore', file, '--url', small.url, '--json', ...mode]);
    expect(JSON.parse(stdout)).toMatchObject({ restored: 6, refused: 0 });
    await expectFilled(merged);
    expect(await merged.call('LLEN', 'full')).toBe(6 * 5461);
  }
});

/** Over 3 times the memory of a node with `SMALL`, for all types together. */
const LARGE_KEYS = 200;
const SMALL = ['--memory', '16mb', '--max-value', '64kb'];
const largeElement = (n: number): string => `${n} `.padEnd(60_000, 'x');

/** Returns the numbers of the keys that exist, and checks that each is complete. */
async function survivors(redis: RespClient, type: Type): Promise<number[]> {
  const found: number[] = [];
  for (let n = 0; n < LARGE_KEYS; n++) {
    const elements = (await read(redis, type, `${type}:${n}`)) as string[];
    if (elements.length === 0) continue;
    expect(elements).toEqual([largeElement(n)]);
    found.push(n);
  }
  return found;
}

async function overfill(redis: RespClient): Promise<void> {
  for (let n = 0; n < LARGE_KEYS; n++) {
    for (const type of NAMES)
      expect(await add(redis, type, `${type}:${n}`, largeElement(n))).toBe(1);
  }
}

it('evicts them whole', async () => {
  const [, redis] = await start(...SMALL);
  await overfill(redis);
  for (const type of NAMES) {
    const { length } = await survivors(redis, type);
    expect(length).toBeGreaterThan(0);
    expect(length).toBeLessThan(LARGE_KEYS);
  }
});

it('reads, backs up, recovers and edits them on the disk tier', async () => {
  const tier = ['--data-dir', temp.dataDir, '--tier', 'ssd:256mb', '--data-file-size', '4mb'];
  const [stopped, before] = await start(...SMALL, ...tier);
  await overfill(before);
  const file = join(temp.root, 'tier.orlop');
  expect(await orlop(['backup', file, '--url', stopped.url])).toMatchObject({ code: 0 });
  await stopped.stop('SIGTERM');
  const [server, redis] = await start(...SMALL, ...tier);
  const { keys } = (await getJson(server, '/v1/keys?details=true&type=hash&limit=1000')) as KeyPage;
  const onDisk = keys.find((key) => key.on_disk);
  expect(onDisk?.memory_bytes).toBeLessThan(onDisk?.bytes ?? 0);
  expect(await getJson(server, `/v1/collections/${onDisk?.key}`)).toMatchObject({ length: 1 });
  const [large, restored] = await start('--memory', '128mb');
  expect(await orlop(['restore', file, '--url', large.url])).toMatchObject({ code: 0 });
  for (const type of NAMES) {
    // Memory holds a third at most. A few may be evicted before they are logged.
    for (const client of [redis, restored])
      expect((await survivors(client, type)).length).toBeGreaterThan(0.8 * LARGE_KEYS);
  }
  let extended = 0;
  for (let n = 0; n < LARGE_KEYS; n++) {
    if ((await redis.call('RPUSH', `list:${n}`, 'second')) === 2) extended++;
  }
  expect(extended).toBeGreaterThan(0.8 * LARGE_KEYS);
});

/** At level `one`, an owner reads its own copy. */
async function expectOwnCopies(server: TestServer): Promise<void> {
  const socket = await RawSocket.connectRouting(server.url);
  for (const type of NAMES) {
    const encoding = kindOfKeyType(type);
    const copy = async (): Promise<unknown> => {
      const request = { ...get(1, type), encoding, flags: FLAG_WITH_META };
      const { status, body, ttlMs = 0 } = await socket.request(request);
      return status === STATUS.OK && [jsonElements(type, body), ttlMs > 0];
    };
    await expect.poll(copy).toEqual([ELEMENTS[type], true]);
  }
  await socket.close();
}

it('replicates, restores, streams and repairs them in a cluster', async () => {
  const cluster = await TestCluster.start([...RESP, ...SHARDED, '--replicas', '3'], 2);
  await cluster.waitUntilRecovered();
  const redis = await connect(cluster.at(0));
  await fill(redis);
  for (const server of cluster.servers) await expectOwnCopies(server);

  const file = join(temp.root, 'cluster.orlop');
  const backup = ['backup', '--cluster', file, '--url', cluster.at(0).url, '--timeout', '30s'];
  expect(await orlop(backup)).toMatchObject({ code: 0, stderr: '' });
  // Each key is restored once by its master, and once through the other node.
  for (const { url } of cluster.servers) {
    for (const type of NAMES) expect(await add(redis, type, type, 'later')).toBeTypeOf('number');
    const { stdout } = await orlop(['restore', file, '--url', url, '--json']);
    expect(JSON.parse(stdout)).toMatchObject({ refused: 0 });
    await expectFilled(redis);
    for (const server of cluster.servers) await expectOwnCopies(server);
  }

  await cluster.addNode();
  await cluster.waitUntilRecovered();
  await expectOwnCopies(cluster.at(2));

  // The node restarts empty and has missed no write, so only anti-entropy can refill it.
  await cluster.at(0).stop('SIGKILL');
  await cluster.launch(0);
  await cluster.waitUntilStable();
  await cluster.waitUntilRecovered();
  await cluster.at(1).stop('SIGKILL');
  await expectFilled(await connect(cluster.at(2)));
  await cluster.at(2).stop('SIGKILL');
  await expectOwnCopies(cluster.at(0));
});

it('restores, warms and prints a list above --max-value @nightly', async () => {
  const [source, from] = await start('--max-value', '16kb');
  const [target, to] = await start('--max-value', '16kb', '--threads', '2');
  const elements = Array.from({ length: 1500 }, (_, n) => `${n}`.padEnd(1000));
  await from.pipeline(elements.map((element) => ['RPUSH', 'list', element]));
  await from.call('PEXPIREAT', 'list', EXPIRY_MS);
  const file = join(temp.root, 'list.orlop');
  expect(await orlop(['backup', file, '--node', '--url', source.url])).toMatchObject({ code: 0 });
  const copies = [
    [['restore', file, '--merge'], { items: 1, restored: 1 }],
    [['restore', file], { items: 1, restored: 1 }],
    [['warm', '--from', file], { copied: 1 }],
    [['warm', '--from', source.url, '--prefix', 'l'], { copied: 1 }],
  ] as const;
  for (const [words, summary] of copies) {
    const { stdout, stderr } = await orlop([...words, '--json', '--url', target.url]);
    expect(JSON.parse(stdout), stderr).toMatchObject(summary);
    expect(await read(to, 'list', 'list')).toEqual(elements);
    expect(await to.call('PTTL', 'list')).toBeGreaterThan(0);
    await to.call('DEL', 'list');
  }
  const { stdout } = await orlop(['get', 'list', '--json', '--url', source.url]);
  expect(JSON.parse(stdout).value).toHaveLength(elements.length);
});

it('pages through the entries, groups and pending entries of a stream over HTTP', async () => {
  const [server, redis] = await start();
  const get = (path: string) => getJson(server, `/v1/${path}`);
  for (const id of [1, 2, 3, 4, 5]) await redis.call('XADD', 's', id, 'f', 'v');
  for (const group of ['a', Uint8Array.of(0xff)])
    await redis.call('XGROUP', 'CREATE', 's', group, 0);
  await redis.call('XREADGROUP', 'GROUP', 'a', 'c', 'COUNT', 2, 'STREAMS', 's', '>');
  await redis.call('XCLAIM', 's', 'a', 'd', 0, 2, 'IDLE', 3_600_000);
  await redis.call('XDEL', 's', 4);
  await redis.call('SET', 'string', 'x');

  const pages = { end: [3, 5], '5-0': [2, 3], '4-0': [2, 3], '2-0': [1], '1-0': [] };
  for (const [before, ids] of Object.entries(pages)) {
    const elements = ids.map((id) => ({ value: `${id}-0` }));
    expect(await get(`collections/s?before=${before}&limit=2`)).toMatchObject({ elements });
  }
  const groups = [
    { name: 'a', consumers: 2, pending: 2, lag: 2, last_delivered_id: '2-0' },
    { name: { base64: '/w==' }, consumers: 0, pending: 0, lag: 4, last_delivered_id: '0-0' },
  ];
  expect(await get('streams/groups/s')).toEqual({ length: 2, groups });
  expect(await get('streams/groups/s?offset=1')).toEqual({ length: 2, groups: groups.slice(1) });
  expect(await get('streams/groups/s?offset=9')).toEqual({ length: 2, groups: [] });
  const idle_ms = expect.toSatisfy((ms: number) => ms >= 3_600_000);
  expect(await get('streams/pending/s?group=a&offset=1')).toEqual({
    length: 2,
    entries: [{ id: '2-0', consumer: 'd', idle_ms, deliveries: 2 }],
  });
  expect(await get('streams/pending/s?group_base64=/w==')).toEqual({ length: 0, entries: [] });
  const problems = {
    'collections/s?before=5': 400,
    'collections/s?before=end&offset=0': 400,
    'collections/string?before=end': 409,
    'streams/groups/s?limit=1001': 400,
    'streams/groups/absent': 404,
    'streams/groups/string': 409,
    'streams/pending/s': 400,
    'streams/pending/s?group_base64=?': 400,
    'streams/pending/s?group=absent': 404,
    'streams/pending/absent?group=a': 404,
  };
  for (const [path, status] of Object.entries(problems))
    expect(await get(path), path).toMatchObject({ status });
});
