/** Tags and namespaces on three node processes with two copies of each key. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { Client, Loader, Namespace } from '../../src/client/index.js';
import type { StatsDocument } from '../../src/metrics/stats.js';
import { encodeLevel } from '../../src/protocol/consistencyLevel.js';
import { STATUS } from '../../src/protocol/status.js';
import { PackedValue } from '../../src/protocol/value.js';
import { OP_DELETE, OP_GET, OP_INCR, TYPE_TAGGED } from '../../src/protocol/wire.js';
import { RespClient } from '../support/respClient.js';
import { effort, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { waitFor } from '../support/waitFor.js';
import type { Call } from './conformance/adapter.js';
import { ADAPTERS } from './conformance/adapters.js';
import { portOf } from './conformance/secureCluster.js';
import { orlop } from './support/cli.js';
import { NO_FAULTS, SHARDED } from './support/cluster.js';
import { fill } from './support/fill.js';
import { GrpcClient } from './support/grpcClient.js';
import { runInvalidationWorkload } from './support/invalidationWorkload.js';
import { connect } from './support/patientClient.js';
import { get, RawSocket } from './support/rawSocket.js';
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
    await fill(
      pages,
      keys.map((key) => [key, 1]),
    );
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

describe('the node', () => {
  const text = (data: string) => ({ encoding: 'text', data: Buffer.from(data) }) as const;

  /**
   * Runs `use` on a valid entry and on a plain value, then on an invalidated entry and on an absent
   * key. Each pair must behave alike. The keys are spread over the nodes, and so are their tags.
   */
  async function expectLikePlain(use: (key: string, version: bigint) => Promise<unknown>) {
    const outcome = async (isTagged: boolean, isGone: boolean): Promise<unknown> => {
      const key = randomUUID();
      await client.set(key, '41', { ttl: '1h', tags: isTagged ? ['shared', key] : [] });
      const { version = 0n } = (await client.getWithMeta(key)) ?? {};
      if (isGone) await (isTagged ? client.invalidateTags([key]) : client.del(key));
      const result = await use(key, version);
      const after = await client.getWithMeta(key, { level: 'all' });
      return { result, value: after?.value, minutes: Math.round((after?.ttlMs ?? 0) / 60_000) };
    };
    const [valid, plain, invalid, absent] = await Promise.all(
      [false, true].flatMap((isGone) => [outcome(true, isGone), outcome(false, isGone)]),
    );
    expect({ valid, invalid }).toEqual({ valid: plain, invalid: absent });
  }

  describe.each(ADAPTERS.slice(1))('over $name', (adapter) => {
    it.each(['one', 'quorum'] as const)('judges the tags for each call at %s', async (level) => {
      const port = portOf(cluster.at(2), adapter);
      const protocol = await adapter.connect({ host: '127.0.0.1', port });
      const value = text('new');
      const calls: ((ifVersion: bigint) => Omit<Call, 'key'>)[] = [
        () => ({ kind: 'get' }),
        () => ({ kind: 'set', value, ifPresent: true, keepTtl: true }),
        () => ({ kind: 'set', value, ifAbsent: true }),
        (ifVersion) => ({ kind: 'set', value, ifVersion }),
        () => ({ kind: 'delete' }),
        (ifVersion) => ({ kind: 'delete', ifVersion }),
        () => ({ kind: 'touch', ttlMs: 7_200_000 }),
        () => ({ kind: 'increment' }),
      ];
      const run = (call: (typeof calls)[number]) =>
        expectLikePlain(async (key, version) => {
          const result = await protocol.call({ ...call(version), key }, level);
          return [result.status, result.value, result.counter];
        });
      await Promise.all(calls.map(run));
      await expectLikePlain(async (key) =>
        (await protocol.batch([{ kind: 'get', key }], level)).map(({ value }) => value),
      );
      await protocol.close();
    });
  });

  it.each(['one', 'quorum'] as const)(
    'judges the tags for native requests at %s',
    async (level) => {
      const socket = await RawSocket.connect(cluster.at(2).url);
      for (const opcode of [OP_GET, OP_DELETE, OP_INCR])
        await expectLikePlain(async (key) => {
          const own = await RawSocket.connect(cluster.at(2).url);
          const { status, body } = await own.request({
            id: 1,
            opcode,
            key,
            level: encodeLevel(level),
          });
          await own.close();
          return [status, body];
        });
      // Whichever node has the key, a near cache must not get its value without the tags.
      for (const key of Array.from({ length: 12 }, (_, n) => `native:${level}:${n}`)) {
        await client.set(key, 'v', { tags: ['native'] });
        const response = await socket.request({ ...get(1, key), level: encodeLevel(level) });
        expect(response).toMatchObject({ status: STATUS.WRONG_TYPE, encoding: TYPE_TAGGED });
      }
      await socket.close();
    },
  );

  it.each([
    ...['GET K', 'MGET K other K', 'EXISTS K', 'TYPE K', 'STRLEN K', 'GETRANGE K 1 1', 'DEL K'],
    ...['SET K v XX KEEPTTL GET', 'SET K v NX', 'APPEND K 0', 'INCR K', 'SETBIT K 7 1'],
    ...['EXPIRE K 7200', 'PERSIST K', 'GETDEL K', 'LPUSH K a; DEL K', 'RENAME K {K}2; GET {K}2'],
    ...['WATCH K; MULTI; INCR K; GET K; EXEC', "EVAL return(redis.call('GET',KEYS[1])) 1 K"],
  ])('judges the tags for the Redis commands %s', async (lines) => {
    await expectLikePlain(async (key) => {
      const redis = await RespClient.connect(cluster.at(2).respPort);
      const replies: string[] = [];
      for (const line of lines.split('; '))
        replies.push(await redis.raw(...line.split(' ').map((it) => it.replace(/\bK\b/, key))));
      await redis.close();
      return replies;
    });
  });

  it('keeps the tags in a write that keeps the TTL', async () => {
    const redis = await RespClient.connect(cluster.at(2).respPort);
    const writes = [
      (key: string) => other.set(key, '2', { ifPresent: true, keepTtl: true }),
      (key: string) => other.set(key, '2', { ifPresent: true, tags: ['logout'] }),
      (key: string) => other.incr(key),
      (key: string) => redis.call('SET', key, '2', 'KEEPTTL'),
      (key: string) => redis.call('SETRANGE', key, 0, '2'),
      (key: string) => redis.call('INCR', key),
    ];
    const keys = writes.map((_, n) => `session:${n}`);
    await client.setMany(
      keys.map((key) => [key, '1']),
      { ttl: '1h', tags: ['logout'] },
    );
    for (const [n, write] of writes.entries()) await write(keys[n] as string);
    expect((await client.getMany(keys)).map(String)).toEqual(keys.map(() => '2'));
    expect(await redis.call('DEL', 'orlop:tag:logout')).toBe(1);
    expect((await client.getMany(keys)).filter(Boolean)).toEqual([]);
    await redis.close();
  });

  it('lets no cache of a client keep an invalidated entry', async () => {
    await using near = connect(cluster.at(2).url, { ...OPTIONS, level: 'one', nearCache: {} });
    await client.set('cached', 'v', { tags: ['cached'] });
    await waitFor(async () => {
      expect(await near.get('cached')).toBe('v');
      expect(near.nearCache?.hits).toBeGreaterThan(0);
    });
    await client.invalidateTags(['cached']);
    await expect.poll(() => near.get('cached')).toBeUndefined();
    await client.set('cached', 'v', { tags: ['cached'] });
    for (const mode of [[], ['BCAST', 'PREFIX', 'cached']]) {
      const redis = await RespClient.connect(cluster.at(2).respPort, 3);
      await redis.call('CLIENT', 'TRACKING', 'ON', ...mode);
      expect(await redis.raw('GET', 'cached')).toBe('$1\r\nv\r\n');
      expect(String((await redis.read()).raw)).toMatch(/^>.*invalidate.*cached/s);
      await redis.close();
    }
  });

  it('describes a tagged entry, and the command line reads it', async () => {
    await client.set('checked', 'secret', { tags: ['c'] });
    const { httpUrl, url } = cluster.at(2);
    const meta = await (await fetch(`${httpUrl}/v1/meta/checked`)).json();
    expect(meta).toMatchObject({ type: 'tagged', tags: ['c'], invalidated_tags: [] });
    expect((await orlop(['get', 'checked', '--url', url])).stdout).toContain('secret');
  });
});

describe('the key of a tag', () => {
  const HOUR_MS = 3_600_000;
  const hoursOf = async (tag: string): Promise<number> =>
    Math.round(((await client.ttl(`orlop:tag:${tag}`)) ?? 0) / HOUR_MS);

  it('expires after its entries, whoever writes or extends them', async () => {
    const redis = await RespClient.connect(cluster.at(2).respPort);
    const tags = ['lifetime'];
    const load: Loader<string> = ({ setTtl }) => {
      setTtl('81h');
      return 'v';
    };
    const steps: [() => Promise<unknown>, number][] = [
      [() => client.getOrSet('life:1', () => 'v', { ttl: '1s', tags }), 0],
      [() => other.set('life:2', 'v', { ttl: '1h', tags }), 2],
      [() => client.setMany([['life:3', 'v']], { ttl: '1s', tags }), 2],
      [() => client.touch('life:2', '3h'), 6],
      [() => redis.call('EXPIRE', 'life:2', 9 * 3600), 18],
      [
        async () =>
          client.set('life:4', 'v', { ttl: '27h', tags: await client.snapshotTags(tags) }),
        54,
      ],
      [() => client.getOrSet('life:5', load, { ttl: '1s', tags }), 162],
      [() => redis.call('PERSIST', 'life:2'), Infinity],
    ];
    for (const [step, hours] of steps) {
      await step();
      expect(await hoursOf('lifetime'), String(step)).toBe(hours);
    }
    expect(await client.getMany(['life:2', 'life:4', 'life:5'])).toEqual(['v', 'v', 'v']);
    await redis.close();
  });

  it('outlasts the longest of the entries that are written at once', async () => {
    await client.set('first', 'v', { ttl: '1s', tags: ['contended'] });
    const write = (hours: number) =>
      (hours % 2 ? client : other).set(`${hours}h`, 'v', { ttl: `${hours}h`, tags: ['contended'] });
    await Promise.all([1, 40, 3, 1000, 9, 100, 2].map(write));
    expect(await hoursOf('contended')).toBeGreaterThanOrEqual(1000);
  });

  it('leaves a volatile quota to the keys without a TTL', async () => {
    const server = await startServer({ flags: ['--quota', '0=64kb:volatile'] });
    onTestFinished(() => server.stop('SIGKILL').then(() => {}));
    await using cache = connect(server.url, OPTIONS);
    const page = (id: number, ttl: '1s' | '1h', html: string) =>
      cache.getOrSet(`page:${id}`, () => html, { ttl, tags: [`order:${id}`] });
    // Their tags take more than the quota.
    const pages = 1500;
    for (let first = 0; first < pages; first += 10)
      await Promise.all(Array.from({ length: 10 }, (_, n) => page(first + n, '1s', 'old')));
    expect(await cache.set('lasting', 'v')).toBe(true);
    await page(pages, '1h', 'first');
    expect(await page(pages, '1h', 'second')).toBe('first');
  });
});

describe('a lease', () => {
  const rest = (method: string, path: string, body?: string, lease?: string | null) =>
    fetch(`${cluster.at(0).httpUrl}/v1/leases/${path}`, {
      method,
      body: body ?? null,
      headers: { 'content-type': 'application/json', ...(lease && { 'if-match': lease }) },
    });

  it('is shared by REST, gRPC and getOrSet, and replaces an invalidated entry', async () => {
    const grpc = new GrpcClient(`127.0.0.1:${cluster.at(1).grpcPort}`);
    const key = Buffer.from('leased');
    const acquire = (wait = false) =>
      grpc.call('Cache/AcquireLease', { key, wait, ttl_ms: 60_000 });
    await client.set('leased', 'old', { tags: ['leased'] });
    expect(`${(await acquire()).item?.value?.data}`).toBe('old');
    await client.invalidateTags(['leased']);
    const { granted, lease } = await acquire();
    expect([granted, (await acquire()).granted]).toEqual([true, false]);
    expect((await rest('POST', 'leased', '{"wait": true}')).status).toBe(412);
    const waiters = [
      rest('POST', 'leased', '{"wait": true}').then((reply) => reply.text()),
      acquire(true).then(({ item }) => `${item?.value?.data}`),
      client.getOrSet('leased', () => 'not loaded'),
    ];
    const value = { data: Buffer.from('new'), encoding: 'ENCODING_TEXT' };
    const applies = async (method: string): Promise<boolean> =>
      (await grpc.call(`Cache/${method}Lease`, { key, lease, value, ttl_ms: 60_000 })).applied;
    expect(await applies('Fill')).toBe(true);
    expect(await Promise.all(waiters)).toEqual(['new', 'new', 'new']);
    expect(await Promise.all(['Fill', 'Renew', 'Release'].map(applies))).toEqual([
      false,
      false,
      false,
    ]);
    expect(await client.ttl('leased')).toBeLessThanOrEqual(60_000);
    await client.del('leased');
    const second = { key, lease: (await acquire()).lease };
    for (const method of ['Renew', 'Release'])
      expect((await grpc.call(`Cache/${method}Lease`, second)).applied).toBe(true);
    expect((await acquire()).granted).toBe(true);
    grpc.close();
  });

  it('over REST is renewed, released, and voided by a delete', async () => {
    const acquire = async (): Promise<string | null> => {
      const reply = await rest('POST', 'voided', '{"ttl_ms": 60000}');
      expect([reply.status, reply.headers.get('orlop-ttl-ms')]).toEqual([201, '60000']);
      return reply.headers.get('etag');
    };
    const first = await acquire();
    expect((await rest('PATCH', 'voided?ttl=1m', undefined, first)).status).toBe(204);
    expect((await rest('DELETE', 'voided', undefined, first)).status).toBe(204);
    const second = await acquire();
    await client.del('voided');
    expect((await rest('PUT', 'voided', '1', second)).status).toBe(412);
    expect((await rest('PUT', 'voided', '1')).status).toBe(400);
    expect((await rest('POST', 'voided', '{}', second)).status).toBe(400);
    expect((await rest('POST', 'voided', '{"ttl_ms": 3600001}')).status).toBe(400);
    expect(await client.has('voided')).toBe(false);
  });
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
    expect(await other.get('shop:1')).toBe(1);
    await expect(other.get('shop:1', { tags: ['shop:all'] })).rejects.toMatchObject(refusal);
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
