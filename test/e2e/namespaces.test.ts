/** Tenants, the defaults of `getOrSet`, and the memory of many namespaces. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { afterAll, afterEach, describe, expect, it, vi } from 'vitest';
import type { Namespace } from '../../src/client/index.js';
import { startTestNode } from '../../src/testing/index.js';

const MINUTE_MS = 60_000;

const node = await startTestNode();
const cache = node.connect({ timeoutMs: 60_000 });
afterEach(node.reset);
afterEach(() => void vi.useRealTimers());
afterAll(node.close);

describe('a tenant', () => {
  // As a pattern, the first name would match the second.
  const one = cache.namespace('t*', { tenant: true });
  const two = cache.namespace('two', { tenant: true });
  const tags = ['menu'];

  it.each<[string, (keys: Namespace) => Promise<unknown>]>([
    ['set', (keys) => keys.set('k', 1, { tags })],
    ['setMany', (keys) => keys.setMany([['k', 1]], { tags })],
    ['a snapshot', async (keys) => keys.set('k', 1, { tags: await keys.snapshotTags(tags) })],
    ['getOrSet', (keys) => keys.getOrSet('k', () => 1, { tags })],
    ['getOrSetMany', (keys) => keys.getOrSetMany(['k'], () => ({ k: 1 }), { tags })],
    ['a loader', (keys) => keys.getOrSet('k', ({ addTags }) => addTags(tags) ?? 1)],
    [
      'a batch loader',
      (keys) => keys.getOrSetMany(['k'], (_, { entry }) => entry('k').addTags(tags) ?? { k: 1 }),
    ],
  ])('has its own tags from %s, also in a namespace within it', async (_, write) => {
    const all = [one.namespace('page'), two, cache.namespace('plain')];
    const read = () => Promise.all(all.map((keys) => keys.get('k', { tags })));
    // The first value of a loader that adds a tag may be a miss.
    await expect.poll(() => Promise.all(all.map(write)).then(read)).toEqual([1, 1, 1]);
    expect(await two.getWithMeta('k', { tags })).toMatchObject({ value: 1 });
    await one.invalidateTags(tags);
    expect(await read()).toEqual([undefined, 1, 1]);
    await cache.invalidateTags(tags);
    expect(await read()).toEqual([undefined, 1, undefined]);
    await cache.invalidateTags(['two:menu']);
    expect(await two.get('k')).toBeUndefined();
  });

  it('has its own locks', async () => {
    const all = [one, two.namespace('within'), cache.namespace('plain')];
    const locks = await Promise.all(all.map((keys) => keys.lock('job', { wait: 0 })));
    for (const name of ['t*:job', 'two:job', 'job'])
      await expect(cache.lock(name, { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    await Promise.all(locks.map((lock) => lock.release()));
  });

  it('has its own channels', async () => {
    const heard: unknown[] = [];
    await using _channel = await one.subscribe('news', (...message) => heard.push(message));
    await using _pattern = await one.psubscribe('*', (...message) => heard.push(message));
    const sent = [two, cache, one].map((keys, n) => keys.publish('news', n));
    expect(await Promise.all(sent)).toEqual([0, 0, 2]);
    await expect.poll(() => heard.join(' ')).toBe('2,news 2,news');
  });

  it('refuses what a client refuses', async () => {
    const calls = [
      one.invalidateTags(['']),
      one.invalidateTags([7 as never]),
      one.lock(undefined as never),
      one.psubscribe('', () => {}),
      one.subscribe('news', undefined as never),
      one.getOrSet('k', undefined as never),
    ];
    const codes = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    expect(new Set(codes)).toEqual(new Set(['INVALID_ARGUMENT']));
  });
});

describe('the defaults of getOrSet', () => {
  const pages = cache.namespace('page', { ttl: '1m', staleIfError: '1h', softTimeout: '20s' });

  it('are inherited, and yield to the options of a call', async () => {
    vi.useFakeTimers();
    const tagged = pages.namespace('tagged', { tags: ['pages'] });
    const tenant = tagged.namespace('acme', { tenant: true });
    const ttls = [undefined, { staleIfError: 0 }, { ttl: 'never' }, { expiresAt: Date.now() + 5 }];
    for (const [n, options] of ttls.entries()) await tenant.getOrSet(n, () => 'old', options);
    const left = await Promise.all(ttls.map((_, n) => tenant.ttl(n)));
    expect(left).toEqual([61 * MINUTE_MS, MINUTE_MS, Infinity, 5]);
    vi.advanceTimersByTime(2 * MINUTE_MS);
    const fail = () => Promise.reject(new Error('the database is down'));
    expect(await tenant.getOrSetMany([0], fail, { staleIfError: undefined })).toEqual(['old']);
    // A default tag belongs to the namespace that has named it.
    await tagged.invalidateTags(['pages']);
    expect(await tenant.get(2)).toBeUndefined();
  });

  it.each([{ jitter: 2 }, { hardTimeout: 'soon' }, { tags: 'a' }, { tenant: 'acme' }])(
    'are checked at once: %j',
    (options) => {
      expect(() => pages.namespace('bad', options as never)).toThrow(/must be/);
    },
  );
});

it('a namespace for each user is freed, and its group keeps its counts', async () => {
  setFlagsFromString('--expose-gc');
  const gc: () => void = runInNewContext('gc');
  const client = node.connect({ timeoutMs: 60_000 });
  const open = (id: number) => client.namespace('user').namespace(`${id}`, { nearCache: true });
  const ids = Array.from({ length: 1100 }, (_, id) => id);
  const caches = ids.map((id) => new WeakRef(open(id).nearCache as object));
  const kept = open(1099);
  await Promise.all(ids.map((id) => open(id).get('cart')));
  const countAlive = (): number => {
    gc();
    return caches.filter((it) => it.deref() !== undefined).length;
  };
  await expect.poll(countAlive).toBe(1001);
  expect(open(1099).nearCache).toBe(kept.nearCache);
  const stats = client.statsByNamespace;
  expect([stats.size, stats.get('user:*')?.misses]).toEqual([1001, 102]);
});
