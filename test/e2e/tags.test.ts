/** Tags and namespaces on three node processes with two copies of each key. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect, type Loader, type Namespace } from '../../src/client/index.js';
import type { StatsDocument } from '../../src/metrics/stats.js';
import { PackedValue } from '../../src/protocol/value.js';
import { TYPE_TAGGED } from '../../src/protocol/wire.js';
import { RespClient } from '../support/respClient.js';
import { effort, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import { ADAPTERS } from './conformance/adapters.js';
import { portOf } from './conformance/secureCluster.js';
import { orlop } from './support/cli.js';
import { NO_FAULTS, SHARDED } from './support/cluster.js';
import { runInvalidationWorkload } from './support/invalidationWorkload.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { RPC_PORT_FLAGS, startServer } from './support/server.js';
import { TestCluster } from './support/testCluster.js';

const OPTIONS = { level: 'all', timeoutMs: 60_000 } as const;
const INVALID = { code: 'INVALID_ARGUMENT' };
const folder = new SecretFolder();
let cluster: TestCluster;
let client: Client;
let other: Client;

beforeAll(async () => {
  const memory = bySet({ ci: '64mb', nightly: '384mb' });
  const ports = ['--resp-port', '0', ...SHARDED, ...RPC_PORT_FLAGS];
  cluster = await TestCluster.start([
    ...NO_FAULTS,
    '--replicas',
    '2',
    '--memory',
    memory,
    ...ports,
  ]);
  client = connect(cluster.at(0).url, OPTIONS);
  other = connect(cluster.at(1).url, { ...OPTIONS, level: 'one' });
});

afterAll(async () => {
  await Promise.all([client?.close(), other?.close()]);
});

describe('the statistics', () => {
  async function growth(action: () => Promise<unknown>): Promise<Record<string, number>> {
    const totals = async (): Promise<number[]> => {
      const responses = cluster.servers.map(({ httpUrl }) => fetch(`${httpUrl}/v1/stats`));
      const all = (await Promise.all(
        responses.map(async (response) => (await response).json()),
      )) as StatsDocument[];
      const sum = (read: (stats: StatsDocument) => number): number =>
        all.reduce((total, stats) => total + read(stats), 0);
      return [
        sum((it) => it.reads.hits),
        sum((it) => it.reads.misses),
        sum((it) => it.requests.writes),
      ];
    };
    const before = await totals();
    await action();
    const [hits = 0, misses = 0, writes = 0] = (await totals()).map(
      (n, at) => n - (before[at] ?? 0),
    );
    return { hits, misses, writes };
  }

  // A call that is retried or hedged on a slow machine is counted again, hence the polling.
  it('count each call once, and an invalidated entry as a miss', async () => {
    const round = async (): Promise<unknown[]> => {
      const key = randomUUID();
      const tags = [`${key}:a`, `${key}:b`];
      return [
        await growth(() => client.getOrSet(key, () => 'loaded', { tags })),
        await growth(async () => [await client.get(key), await client.has(key)]),
        await growth(() => client.invalidateTags(tags.slice(1))),
        await growth(async () => [await client.get(key), await client.get(key, { tags })]),
      ];
    };
    await expect.poll(round).toEqual([
      { hits: 0, misses: 1, writes: 1 },
      { hits: 2, misses: 0, writes: 0 },
      { hits: 0, misses: 0, writes: 1 },
      { hits: 0, misses: 2, writes: 0 },
    ]);
  });
});

describe('set', () => {
  it.each(['one', 'quorum'] as const)(
    'is seen by all reads at %s until invalidated',
    async (level) => {
      const [key, tags] = [`page:${level}`, [`user:${level}`, 'é']];
      await client.set(key, { n: 1 }, { tags, ttl: '1h' });
      await client.set('plain', 'p');
      const reads = async (): Promise<unknown[]> => [
        await other.get(key, { level }),
        await other.get(key, { level, tags: ['é'] }),
        (await other.getWithMeta(key, { level }))?.value,
        (await other.getMany(['plain', key], { level }))[1],
        await other.has(key, { level }),
        ((await other.ttl(key, { level })) ?? 0) > 3_000_000,
      ];
      await client.invalidateTags(['unrelated']);
      expect(await reads()).toEqual([{ n: 1 }, { n: 1 }, { n: 1 }, { n: 1 }, true, true]);
      await client.invalidateTags([`user:${level}`]);
      // A new token for the tag must not revive the entry.
      await client.set('later', 1, { tags });
      expect(await reads()).toEqual([undefined, undefined, undefined, undefined, false, false]);
      expect(await other.getMany(['later', 'plain'], { level })).toEqual([1, 'p']);
      expect(await other.get('plain', { level, tags: [] })).toBe('p');
    },
  );

  it('is a miss for a read that names a tag which it lacks', async () => {
    await client.set('lacks', 1, { tags: ['a'] });
    await client.set('untagged', 1, { tags: [] });
    expect(await other.get('lacks', { tags: ['a', 'never used'] })).toBeUndefined();
    expect(await other.get('untagged', { tags: ['a'] })).toBeUndefined();
    expect(await cluster.get(0, 'untagged')).toBe('1');
  });

  it('has a form for many entries', async () => {
    const keys = ['many:1', 'many:2'];
    const entries = keys.map((key) => [key, { key }] as const);
    expect(await client.setMany(entries, { tags: ['many'], ttl: '1h' })).toBe(2);
    expect(await other.getMany(keys)).toEqual(keys.map((key) => ({ key })));
    await client.invalidateTags(['many']);
    expect(await other.getMany(keys)).toEqual([undefined, undefined]);
  });

  it('agrees on one token when clients create a tag at once', async () => {
    const keys = Array.from({ length: 50 }, (_, n) => `race:${n}`);
    const options = { tags: ['new'], level: 'all' } as const;
    await Promise.all(keys.map((key, n) => (n % 2 ? client : other).set(key, key, options)));
    expect(await other.getMany(keys)).toEqual(keys);
  });

  it('counts an invalidation since the snapshot', async () => {
    const tags = await client.snapshotTags(['row']);
    await client.set('early', 1, { tags });
    expect(await other.get('early')).toBe(1);
    await client.invalidateTags(['row']);
    await client.set('late', 1, { tags });
    expect(await other.get('late')).toBeUndefined();
  });

  it('keeps the serializer, and lets the caller reuse its buffers', async () => {
    const [key, value] = [Buffer.from('bytes'), Buffer.from('abc')];
    const stored = client.set(key, value, { tags: ['b'] });
    key.fill(0);
    value.fill(0);
    await stored;
    key.write('bytes');
    const read = other.get(key);
    key.fill(0);
    expect(await read).toEqual(Buffer.from('abc'));
    const json = client.withSerializer('json');
    await json.set('json', [1], { tags: ['b'] });
    expect(await json.get('json')).toEqual([1]);
    await expect(json.get('bytes')).rejects.toMatchObject({ code: 'BAD_VALUE' });
  });

  it('refuses bad tags and writes nothing', async () => {
    const many = Array.from({ length: 256 }, (_, n) => `t${n}`);
    const bad = [
      'tag',
      null,
      [''],
      [7],
      ['\ud800'],
      ['x'.repeat(4097)],
      many,
      new Map([['a', 'b']]),
    ];
    for (const tags of bad as string[][]) {
      await expect(client.set('bad', 1, { tags })).rejects.toMatchObject(INVALID);
      await expect(client.getOrSet('bad', () => 1, { tags })).rejects.toMatchObject(INVALID);
    }
    await expect(client.set('bad', 1, { tags: ['a'], ifAbsent: true })).rejects.toMatchObject(
      INVALID,
    );
    await expect(client.invalidateTags('tag' as never)).rejects.toMatchObject(INVALID);
    expect(await client.has('bad')).toBe(false);
    await client.set('most', 1, { tags: many.slice(1) });
    expect(await client.get('most')).toBe(1);
  });

  it('reports a malformed entry or token', async () => {
    await client
      .withSerializer('raw')
      .set('junk', new PackedValue(Uint8Array.of(9), TYPE_TAGGED) as never);
    await expect(client.get('junk')).rejects.toThrow('tagged entry is malformed');
    await client.set('orlop:tag:junk', 'x');
    await expect(client.set('k', 1, { tags: ['junk'] })).rejects.toThrow('holds no token');
  });
});

describe('getOrSet', () => {
  it('loads once among clients after each invalidation, and serves nothing stale', async () => {
    let loads = 0;
    const options = { ...OPTIONS, tags: ['list'], ttl: '1h', staleWhileRevalidate: '1h' };
    const both = (): Promise<number[]> =>
      Promise.all([client, other].map((c) => c.getOrSet('list', () => ++loads, options)));
    expect(await both()).toEqual([1, 1]);
    expect(await both()).toEqual([1, 1]);
    await client.invalidateTags(['list']);
    expect(await both()).toEqual([2, 2]);
    expect(await other.getOrSet('list', () => -1)).toBe(2);
    await client.invalidateTags(['list']);
    expect(await other.getOrSet('list', () => -1)).toBe(-1);
  });

  it('keeps the tags when it refreshes a stale value', async () => {
    const options = { tags: ['swr'], ttl: 1, staleWhileRevalidate: '1h' };
    await client.getOrSet('swr', () => 'first', options);
    const read = (): Promise<string> =>
      client.getOrSet('swr', () => 'second', { ...options, ttl: '1h' });
    await waitFor(async () => expect(await read()).toBe('second'));
    await client.invalidateTags(['swr']);
    expect(await client.get('swr')).toBeUndefined();
  });

  it('voids a value whose tag is invalidated during the load', async () => {
    const options = { tags: ['during'], leaseTime: '1m' };
    let second: Promise<string> | undefined;
    const load = async (): Promise<string> => {
      await client.invalidateTags(['during']);
      second = client.getOrSet('during', () => 'new', options);
      return 'old';
    };
    const first = client.getOrSet('during', load, options);
    expect([await first, await second, await client.get('during')]).toEqual(['old', 'new', 'new']);
  });

  it('loads once if the loader adds a new tag', async () => {
    let loads = 0;
    const load: Loader<number> = ({ addTags }) => {
      addTags(['added']);
      return ++loads;
    };
    const read = (): Promise<number> => client.getOrSet('adds', load);
    expect([await read(), await read()]).toEqual([1, 1]);
    await client.invalidateTags(['added']);
    expect([await read(), await read()]).toEqual([2, 2]);
  });

  it('serves no invalidated value while several clients load and invalidate', async () => {
    await using third = connect(cluster.at(2).url, OPTIONS);
    const calls = effort * bySet({ ci: 40, nightly: 2000 });
    const result = await runInvalidationWorkload([client, other, third], 'rows', seed, calls);
    expect(result.violations).toEqual([]);
    expect(Math.min(result.hits, result.loads)).toBeGreaterThan(calls / 4);
  });

  it('replaces a value that lacks its tags', async () => {
    await client.set('upgraded', 'plain');
    expect(await client.getOrSet('upgraded', () => 'tagged', { tags: ['u'] })).toBe('tagged');
    expect(await client.get('upgraded', { tags: ['u'] })).toBe('tagged');
  });
});

describe('a namespace', () => {
  const sorted = async (keys: AsyncIterable<string>): Promise<string[]> => {
    const all = new Set<string>();
    for await (const key of keys) all.add(key);
    return [...all].sort();
  };

  it('adds its prefix, database, serializer and TTL to every call', async () => {
    const carts = client.namespace('cart', { ttl: '1h', database: 2, serializer: 'json' });
    await carts.set(1, [1]);
    await carts.setWithMeta('2', [2], {});
    await carts.setMany([[Buffer.from('3'), [3]]]);
    await carts.getOrSet(4n, () => [4]);
    await carts.getOrSetMany([5], () => ({ 5: [5] }));
    await carts.incr(6);
    await carts.set(7, [7], { ttl: 'never' });
    await carts.namespace('old').set(8, [8], { tags: ['cart'] });
    await using direct = connect(cluster.at(1).url, { ...OPTIONS, database: 2 });
    const keys = await sorted(direct.scan({ prefix: 'cart' }));
    expect(keys).toEqual([1, 2, 3, 4, 5, 6, 7, 'old:8'].map((key) => `cart:${key}`));
    const ttls = await Promise.all(keys.map((key) => direct.ttl(key)));
    expect(ttls.map(Number.isFinite)).toEqual(keys.map((key) => key !== 'cart:7'));
    expect(await direct.withSerializer('raw').get('cart:4')).toMatchObject({ encoding: 'json' });
    expect(await carts.getMany([1, 'old:8', 9])).toEqual([[1], [8], undefined]);
    expect(await sorted(client.scan({ prefix: 'cart' }))).toEqual([]);
    await direct.invalidateTags(['cart']);
    expect(await carts.has('old:8')).toBe(false);
  });

  it.each([0, 5])('scans and clears only its own keys in database %d', async (database) => {
    const [pages, neighbor] = ['pag[e]', 'pag[e]s'].map((name) =>
      client.namespace(name, { database }),
    ) as [Namespace, Namespace];
    const keys = Array.from({ length: 1200 }, (_, n) => `é${n}`);
    await pages.setMany(keys.map((key) => [key, 1]));
    await neighbor.set('é1', 1);
    expect(await sorted(pages.scan())).toEqual(keys.toSorted());
    expect(await sorted(pages.scan({ match: '*11[0-1]0' }))).toEqual(['é1100', 'é1110']);
    expect(await sorted(pages.scan({ prefix: 'é119', match: '*7' }))).toEqual(['é1197']);
    await pages.clear();
    expect([await sorted(pages.scan()), await neighbor.get('é1')]).toEqual([[], 1]);
  });

  it('refuses a key or an option that is a mistake', async () => {
    const users = client.namespace('user');
    for (const key of [undefined, null, '', Number.NaN, 1.5, {}] as never[]) {
      await expect(users.get(key)).rejects.toMatchObject(INVALID);
      await expect(users.getOrSet(key, () => 1)).rejects.toMatchObject(INVALID);
      await expect(users.delMany([key])).rejects.toMatchObject(INVALID);
    }
    await expect(users.clear({ all: true } as never)).rejects.toMatchObject(INVALID);
    for (const name of ['', 'user:', 7 as never])
      expect(() => client.namespace(name)).toThrow('a namespace needs a name');
    const bad = [{ ttl: 0 }, { database: 16 }, { level: 'two' }, { nearCache: 1 }, { prefix: 'a' }];
    for (const options of bad as object[])
      expect(() => client.namespace('user', options)).toThrow(expect.objectContaining(INVALID));
  });
});

it('is refused by protocols that do not check tags', async () => {
  await client.set('checked', 'secret', { tags: ['c'] });
  const { httpUrl, respPort, url } = cluster.at(2);
  expect([
    await cluster.status(2, 'checked'),
    await cluster.status(2, 'checked', 'quorum'),
  ]).toEqual([409, 409]);
  const meta = await (await fetch(`${httpUrl}/v1/meta/checked`)).json();
  expect(meta).toMatchObject({ type: 'tagged', tags: ['c'] });
  const redis = await RespClient.connect(respPort);
  expect(await redis.raw('GET', 'checked')).toMatch(/^-WRONGTYPE/);
  expect(await redis.raw('GETRANGE', 'checked', 0, -1)).toMatch(/^-WRONGTYPE/);
  expect(await redis.call('MGET', 'checked')).toEqual([null]);
  expect((await orlop(['get', 'checked', '--url', url])).stdout).toContain('secret');
  expect(await redis.call('DEL', 'orlop:tag:c')).toBe(1);
  await redis.close();
  await waitFor(async () => expect(await client.get('checked')).toBeUndefined());
});

it.each(ADAPTERS.slice(1))('is refused, listed and invalidated over $name', async (adapter) => {
  const key = `over:${adapter.name}`;
  await client.set(key, 'secret', { tags: [key] });
  const port = portOf(cluster.at(2), adapter);
  const protocol = await adapter.connect({ host: '127.0.0.1', port });
  const get = { kind: 'get', key } as const;
  const outcomes = [await protocol.call(get), ...(await protocol.batch([get]))];
  expect(outcomes).toMatchObject([{ status: 'WRONG_TYPE' }, { status: 'WRONG_TYPE' }]);
  expect((await protocol.scan(key, 1000)).keys).toEqual([key]);
  await protocol.call({ kind: 'touch', key, ttlMs: 3_600_000 });
  expect(await client.get(key)).toBe('secret');
  await protocol.call({ kind: 'delete', key: `orlop:tag:${key}` });
  expect(await client.get(key)).toBeUndefined();
  await protocol.close();
});

it('keeps valid entries valid and others invalid through backup and restore', async () => {
  await client.clear({ all: true });
  await client.set('kept', 1, { tags: ['kept'] });
  await client.set('dropped', 1, { tags: ['dropped'] });
  await client.invalidateTags(['dropped']);
  const args = [join(folder.path, 'tags.orlop'), '--url', cluster.at(0).url];
  expect(await orlop(['backup', '--cluster', ...args])).toMatchObject({ code: 0 });
  await client.clear();
  expect((await orlop(['restore', ...args])).stdout).toContain('3 of 3 items restored');
  expect(await client.getMany(['kept', 'dropped'])).toEqual([1, undefined]);
});

it('needs access to the keys of its tags', async () => {
  const roles = { shop: [{ allow: ['read', 'write'], prefixes: ['shop:', 'orlop:tag:shop:'] }] };
  const untagged = [{ allow: ['read', 'write'], prefixes: ['shop:'] }];
  const file = usersFile({ shop: ['shop'], untagged: ['untagged'] }, { ...roles, untagged });
  const users = folder.write('users.yaml', file);
  const server = await startServer({ flags: ['--users-file', users] });
  try {
    await using shop = connect(server.url, { token: keyOf('shop') });
    await shop.set('shop:1', 1, { tags: ['shop:all'] });
    expect(await shop.get('shop:1')).toBe(1);
    await expect(shop.invalidateTags(['bank:all'])).rejects.toMatchObject({ code: 'FORBIDDEN' });
    const loaded = shop.getOrSet('shop:2', () => 2, { tags: ['bank:all'] });
    await expect(loaded).rejects.toMatchObject({ code: 'FORBIDDEN' });
    expect(await shop.has('shop:2')).toBe(false);

    await using other = connect(server.url, { token: keyOf('untagged') });
    const refusal = { code: 'FORBIDDEN', message: expect.stringContaining('orlop:tag:') };
    await expect(other.get('shop:1')).rejects.toMatchObject(refusal);
    await expect(other.set('shop:3', 3, { tags: ['shop:all'] })).rejects.toMatchObject(refusal);
    await expect(other.invalidateTags(['shop:all'])).rejects.toMatchObject(refusal);
    await expect(other.get('bank:1', { tags: [] })).rejects.not.toMatchObject(refusal);
    const source = ['--from', server.url, '--prefix', 'shop:', '--url', cluster.at(0).url];
    const token = folder.write('untagged.key', keyOf('untagged'));
    expect(await orlop(['warm', ...source, '--from-token-file', token])).toMatchObject({
      code: 4,
      stderr: refusal.message,
    });
  } finally {
    await server.stop('SIGKILL');
  }
});

const KEYS = bySet({ ci: 5000, nightly: 1_000_000 });

it(`invalidates ${KEYS} keys with one delete @nightly`, { timeout: 1_200_000 }, async () => {
  const batches = Array.from({ length: KEYS / 5000 }, (_, batch) => batch);
  const keysOf = (batch: number): string[] =>
    Array.from({ length: 5000 }, (_, n) => `m:${batch}:${n}`);
  const countHits = async (): Promise<number> => {
    let hits = 0;
    for (const batch of batches)
      hits += (await other.getMany(keysOf(batch))).filter((value) => value === 'v').length;
    return hits;
  };
  const countItems = async (): Promise<number> => {
    let items = 0;
    for await (const _ of other.scan({ prefix: 'm:', pageSize: 10_000 })) items++;
    return items;
  };
  const tags = await client.snapshotTags(['all']);
  for (const batch of batches)
    await Promise.all(keysOf(batch).map((key) => client.set(key, 'v', { tags })));
  expect(await countHits()).toBe(KEYS);
  await client.invalidateTags(['all']);
  expect(await countHits()).toBe(0);
  // The call has touched none of the entries.
  expect(await countItems()).toBe(KEYS);
});
