import { afterAll, beforeEach, describe, expect, expectTypeOf, it, vi } from 'vitest';
import { withResolvers } from '../../../src/base/promises.js';
import { attachCache, createCache, type LoadContext } from '../../../src/embedded/index.js';

const MINUTE_MS = 60_000;
let nowMs = 1_750_000_000_000;
/** Time that has passed without the timers' knowledge, as while the event loop is blocked. */
let blockedMs = 0;
const clock = { nowMs: () => nowMs, monotonicMs: () => performance.now() + blockedMs };
const cache = createCache(
  { memory: '16mb', maxValue: '64kb', maxThreads: 2, ttl: '1m' },
  { clock },
);
const other = attachCache(cache.handle(), { clock });
beforeEach(() => cache.clear());
afterAll(() => [other, cache].forEach((it) => void it.close()));

it("gives every write without an expiry the cache's TTL, on every thread", () => {
  cache.set('set', 1);
  cache.set('conditional', 1, { ifAbsent: true });
  cache.setWithMeta('meta', 1);
  cache.setMany([['many', 1]]);
  cache.incr('counter');
  cache.getOrSet('loaded', () => 1);
  cache.withSerializer('json').set('view', 1);
  other.set('thread', 1);
  expect([...cache.scan()].map((key) => cache.ttl(key))).toEqual(Array(8).fill(MINUTE_MS));
  cache.set('set', 1, { ttl: 'never' });
  cache.set('set', 2, { keepTtl: true });
  expect(cache.ttl('set')).toBe(Infinity);
  expect(() => createCache({ ttl: '10' })).toThrow('needs a unit');
});

it('returns from a synchronous loader what a hit returns, and lets it decide', () => {
  const load = ({ setTtl }: LoadContext) => {
    setTtl('5s');
    return new URL('https://example.com/');
  };
  const results = [cache.getOrSet('url', load), cache.getOrSet('url', load)];
  expectTypeOf(results).toEqualTypeOf<string[]>();
  expect([results, cache.ttl('url')]).toEqual([Array(2).fill('https://example.com/'), 5000]);
  expect([cache.getOrSet('draft', ({ skip }) => skip() ?? 1), cache.has('draft')]).toEqual([
    1,
    false,
  ]);
});

type Load = (context: LoadContext) => Promise<unknown>;

describe.each<[string, (load: Load) => Load]>([
  ['an async function', (load) => async (context) => load(context)],
  ['a function that returns a promise', (load) => (context) => load(context)],
])('getOrSet with %s', (_, form) => {
  it('runs one load for concurrent calls, and gives each its own copy', async () => {
    const { promise, resolve } = withResolvers<unknown>();
    const load = vi.fn(({ setTtl }: LoadContext) => promise.finally(() => setTtl('5s')));
    const calls = [cache.getOrSet('k', form(load)), cache.getOrSet('k', form(load))];
    await new Promise(setImmediate);
    calls.push(cache.getOrSet('k', form(load)));
    resolve({ id: 7 });
    const values = [...(await Promise.all(calls)), await cache.getOrSet('k', form(load))];
    expect(values).toEqual(Array(4).fill({ id: 7 }));
    expect([new Set(values).size, load.mock.calls.length, cache.ttl('k')]).toEqual([4, 1, 5000]);
  });

  it('does not wait for the load of another thread', async () => {
    const { promise, resolve } = withResolvers<unknown>();
    const slow = other.getOrSet(
      'k',
      form(() => promise),
    );
    expect(
      await cache.getOrSet(
        'k',
        form(async () => 'quick'),
      ),
    ).toBe('quick');
    resolve('slow');
    await slow;
    expect(cache.get('k')).toBe('quick');
  });

  it('stores nothing after a failure or a timeout, and goes on after an abort', async () => {
    const failing = form(() => Promise.reject(new Error('down')));
    await expect(cache.getOrSet('k', failing)).rejects.toThrow('down');
    const signals: AbortSignal[] = [];
    const hanging = form(({ signal }) => new Promise(() => signals.push(signal)));
    await expect(cache.getOrSet('k', hanging, { hardTimeout: 5 })).rejects.toThrow('hardTimeout');
    expect([signals.map(({ aborted }) => aborted), cache.has('k')]).toEqual([[true], false]);

    const stop = new AbortController();
    const aborted = cache.getOrSet(
      'k',
      form(async () => 'first'),
      { signal: stop.signal },
    );
    const joined = cache.getOrSet(
      'k',
      form(async () => 'second'),
    );
    stop.abort(new Error('stop'));
    await expect(aborted).rejects.toThrow('stop');
    expect(await joined).toBe('first');
  });

  it('serves a stale value while it is refreshed, or if that fails', async () => {
    const options = { staleWhileRevalidate: '1m', staleIfError: '1h' };
    const read = (load: Load) => cache.getOrSet('k', form(load), options);
    expect(await read(async () => 1)).toBe(1);
    nowMs += 1.5 * MINUTE_MS;
    expect(await read(async () => 2)).toBe(1);
    await expect.poll(() => cache.get('k'), { interval: 1 }).toBe(2);
    nowMs += 30 * MINUTE_MS;
    expect(await read(() => Promise.reject(new Error('down')))).toBe(2);
  });

  it('returns a value that does not fit', async () => {
    const large = 'x'.repeat(100_000);
    expect(
      await cache.getOrSet(
        'k',
        form(async () => large),
      ),
    ).toBe(large);
    expect(cache.has('k')).toBe(false);
  });
});

it('returns a promise for an async function, also for a hit or an invalid option', async () => {
  cache.set('k', 1);
  await expect(cache.getOrSet('k', async () => 2)).resolves.toBe(1);
  await expect(cache.getOrSet('k', async () => 2, { ttl: 0 })).rejects.toThrow('invalid TTL');
});

it('ends a call whose hardTimeout passes before its loader begins, without a timer', async () => {
  const options = { staleIfError: '1h', hardTimeout: MINUTE_MS };
  await cache.getOrSet('stale', async () => 'old', options);
  nowMs += 2 * MINUTE_MS;
  const results: unknown[] = [];
  // The callers of a key must end together, not one for each further load.
  const keys = ['stale', 'missing'].flatMap((key) => Array<string>(300).fill(key));
  const calls = keys.map(async (key, index) => {
    const call = cache.getOrSetMany([key], async () => ({ [key]: 'new' }), options);
    results[index] = await call.catch((error: { code: string }) => error.code);
  });
  blockedMs = MINUTE_MS;
  for (let n = 0; n < 1000; n++) await Promise.resolve();
  // A call that keeps retrying in microtasks would otherwise hang the test.
  blockedMs = 0;
  await Promise.all(calls);
  expect(results).toEqual(keys.map((key) => (key === 'stale' ? ['old'] : 'TIMEOUT')));
});

it('reads an entry with a stale period like any other', async () => {
  const load = (key: string, value: unknown) =>
    cache.getOrSet(key, () => value, { staleIfError: '1h' });
  await Promise.all([load('object', { id: 7 }), load('counter', '1')]);
  const reads = [
    cache.get('object'),
    cache.getWithMeta('object')?.value,
    ...cache.getMany(['object']),
  ];
  expect([...reads, cache.delWithMeta('object', { returnOld: true }).old]).toEqual(
    Array(4).fill({ id: 7 }),
  );
  expect(cache.incr('counter')).toBe(2);
});

it('loads the missing keys of a batch at once', async () => {
  cache.set('a', 'cached');
  const load = vi.fn(async (keys: string[]) => new Map(keys.map((key) => [key, key])));
  expect(await cache.getOrSetMany(['a', 'b', 'c'], load)).toEqual(['cached', 'b', 'c']);
  expect([load.mock.calls.map(([keys]) => keys), cache.ttl('c')]).toEqual([
    [['b', 'c']],
    MINUTE_MS,
  ]);
});
