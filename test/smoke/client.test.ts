import fc from 'fast-check';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import type { Client } from '../../src/client/index.js';
import { SLOW_SUITE_LISTENERS } from '../e2e/support/listeners.js';
import { startServer, type TestServer } from '../e2e/support/server.js';
import { testValueProperties } from '../support/values.js';

// clientPackage.nightly.test.ts runs this file against the installed `@orlop/client`.
const { connect }: typeof import('../../src/client/index.js') = await import(
  process.env.ORLOP_TEST_CLIENT ?? '../../src/client/index.js'
);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Comparing a megabyte byte by byte with `toEqual` takes seconds. */
const same = (a: unknown, b: Uint8Array): boolean =>
  a instanceof Uint8Array && Buffer.compare(a, b) === 0;

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe.each(SLOW_SUITE_LISTENERS)('the client against a node ($name)', ({ flags }) => {
  let server: TestServer;
  let cache: Client;

  beforeAll(async () => {
    server = await startServer({ flags: [...flags, '--max-value', '1mb'] });
    cache = connect(server.url, { timeoutMs: 120_000 });
  });
  beforeEach(() => cache.clear());
  afterAll(async () => {
    await cache.close();
    expect(await server.stop()).toEqual({ code: 0, signal: null });
  });

  test('round-trips every value type', async () => {
    const values = {
      text: 'hello, 語 😀',
      empty: '',
      bytes: Buffer.of(0, 1, 255),
      nothing: null,
      number: 1.5,
      big: 2n ** 60n,
      date: new Date(0),
      nested: { list: [1, 'two', { three: [null, true] }], bytes: Uint8Array.of(7) },
    };
    for (const [key, value] of Object.entries(values)) {
      expect(await cache.set(key, value)).toBe(true);
      expect(await cache.get(key)).toEqual(value);
    }
    expect(await cache.get('missing')).toBeUndefined();
    expect(await cache.getWithMeta('missing')).toBeUndefined();
  });

  testValueProperties(() => cache);

  test('rateLimit allows exactly the limit, in a window that calls do not extend', async () => {
    const calls = Array.from({ length: 3 }, () => cache.rateLimit('k', { limit: 2, window: '1h' }));
    expect(await Promise.all(calls)).toMatchObject([
      { allowed: true, count: 1, remaining: 1 },
      { allowed: true, count: 2, remaining: 0 },
      { allowed: false, count: 3, remaining: 0 },
    ]);
    const { resetMs } = await cache.rateLimit('k', { limit: 2, window: '9h' });
    expect(Math.round(resetMs / 3_600_000)).toBe(1);
    await cache.touch('k', 1);
    await expect.poll(() => cache.has('k')).toBe(false);
    expect(await cache.rateLimit('k', { limit: 0, window: '1h' })).toMatchObject({
      allowed: false,
      count: 1,
    });
  });

  test.each([
    undefined,
    { limit: 1 },
    { limit: -1, window: 1000 },
    { limit: 1.5, window: 1000 },
    { limit: 1, window: 'never' },
    { limit: 1, window: 1000, cost: -1 },
    { limit: 1, window: 1000, sliding: 'no' },
    { limit: 1, window: 1000, ttl: 5 },
  ])('rateLimit refuses the options %j and counts nothing', async (options) => {
    const call = cache.rateLimit('k', options as never);
    await expect(call).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(await cache.has('k')).toBe(false);
  });

  test.each([0, 'soon'])('rateLimit names the option when the window is %j', async (window) => {
    await expect(cache.rateLimit('k', { limit: 1, window })).rejects.toThrow(/^window must be/);
  });

  test('getOrSet loads a missing value once for concurrent callers', async () => {
    let made = 0;
    const load = async (): Promise<{ made: number }> => {
      await sleep(20);
      return { made: ++made };
    };
    const read = (): Promise<{ made: number }> => cache.getOrSet('page', load, { ttl: '10m' });
    expect(await Promise.all([read(), read(), read()])).toEqual(
      [1, 1, 1].map((n) => ({ made: n })),
    );
    expect(await read()).toEqual({ made: 1 });
    const stored = await cache.getWithMeta('page');
    expect(stored?.value).toEqual({ made: 1 });
    expect(stored?.ttlMs).toBeGreaterThan(300_000);
    await cache.del('page');
    expect(await read()).toEqual({ made: 2 });
  });

  test('getOrSet stores nothing if the loader throws or returns undefined', async () => {
    const fails = (): never => {
      throw new Error('no database');
    };
    await expect(cache.getOrSet('page', fails)).rejects.toThrow('no database');
    expect(await cache.getOrSet('page', () => undefined)).toBeUndefined();
    expect(await cache.get('page')).toBeUndefined();
    expect(await cache.getOrSet('page', () => null)).toBeNull();
    expect(await cache.get('page')).toBeNull();
  });

  test('getOrSet does not overwrite a concurrent write', async () => {
    const load = async (): Promise<string> => {
      await cache.set('page', 'newer');
      return 'made';
    };
    expect(await cache.getOrSet('page', load)).toBe('made');
    expect(await cache.get('page')).toBe('newer');
  });

  test('accepts arbitrary binary keys', async () => {
    const key = Uint8Array.from({ length: 256 }, (_, i) => i);
    await cache.set(key, 'all bytes');
    await cache.set('k'.repeat(65_535), 'long');
    expect(await cache.get(key)).toBe('all bytes');
    expect(await cache.get('k'.repeat(65_535))).toBe('long');
    expect((await all(cache.scanBytes())).map((found) => found.length).sort()).toEqual([
      256, 65_535,
    ]);
    expect(await cache.del(key)).toBe(true);
    expect(await cache.del(key)).toBe(false);
  });

  test('expires values, and keeps or removes TTLs on request', async () => {
    await cache.set('brief', 'v', { ttl: 60 });
    await cache.set('moment', 'v', { expiresAt: Date.now() + 60 });
    await cache.set('kept', 'old', { ttl: '10m' });
    await cache.set('kept', 'new', { keepTtl: true });
    await cache.set('touched', 'v', { ttl: '10m' });
    expect(await cache.touch('touched', 'never')).toBe(true);
    expect(await cache.touch('missing', 1000)).toBe(false);
    const kept = await cache.getWithMeta('kept');
    expect(kept).toMatchObject({ value: 'new' });
    expect(kept?.ttlMs).toBeGreaterThan(300_000);
    expect((await cache.getWithMeta('touched'))?.ttlMs).toBeUndefined();
    const left = () => cache.getMany(['brief', 'moment', 'kept', 'touched']);
    await expect.poll(left).toEqual([undefined, undefined, 'new', 'v']);
  });

  test('reports whether a key exists and how long it lives', async () => {
    await cache.set('timed', '', { ttl: '10m' });
    await cache.set('lasting', null);
    await cache.set('expired', 'v', { expiresAt: 1 });
    const keys = ['timed', 'lasting', 'expired', 'missing'];
    expect(await Promise.all(keys.map((key) => cache.has(key)))).toEqual([
      true,
      true,
      false,
      false,
    ]);
    const [timed, ...others] = await Promise.all(keys.map((key) => cache.ttl(key)));
    expect(timed).toBeGreaterThan(0);
    expect(timed).toBeLessThanOrEqual(600_000);
    expect(others).toEqual([Number.POSITIVE_INFINITY, undefined, undefined]);
    await expect(cache.has('')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  test('honours conditional writes', async () => {
    expect(await cache.set('k', 1, { ifPresent: true })).toBe(false);
    expect(await cache.set('k', 1, { ifAbsent: true })).toBe(true);
    expect(await cache.set('k', 2, { ifAbsent: true })).toBe(false);
    const first = await cache.getWithMeta('k');
    const second = await cache.setWithMeta('k', 2, { ifVersion: first?.version, returnOld: true });
    expect(second).toMatchObject({ stored: true, reason: undefined, old: 1 });
    expect(second.version).toBeGreaterThan(first?.version ?? 0n);
    const late = await cache.setWithMeta('k', 3, { ifVersion: first?.version, returnOld: true });
    expect(late).toEqual({
      stored: false,
      reason: 'version',
      version: second.version,
      ttlMs: undefined,
      old: 2,
    });
    expect(await cache.del('k', { ifVersion: first?.version })).toBe(false);
    expect(await cache.touch('k', '1m', { ifVersion: first?.version })).toBe(false);
    const removed = await cache.delWithMeta('k', { ifVersion: second.version, returnOld: true });
    expect(removed).toMatchObject({ deleted: true, old: 2 });
    expect(await cache.delWithMeta('k')).toMatchObject({ deleted: false, reason: 'absent' });
    expect(await cache.setWithMeta('k', 3, { ifVersion: 1n })).toMatchObject({ reason: 'absent' });
  });

  test('increments and decrements counters', async () => {
    expect(await cache.incr('n')).toBe(1);
    expect(await cache.incr('n', 41)).toBe(42);
    expect(await cache.decr('n', 2)).toBe(40);
    expect(await cache.incr('from', -1, { initial: 10, ttl: '10m' })).toBe(9);
    expect((await cache.getWithMeta('from'))?.ttlMs).toBeGreaterThan(300_000);
    expect(await cache.incr('missing', 1, { ifPresent: true })).toBeUndefined();
    expect(await cache.incr('n', 2n ** 62n)).toBe(2n ** 62n + 40n);
    await expect(cache.incr('n')).rejects.toMatchObject({
      code: 'UNSAFE_INTEGER',
      value: 2n ** 62n + 41n,
    });
    await expect(cache.incr('n', 2n ** 62n)).rejects.toMatchObject({ code: 'OVERFLOW' });
    await cache.set('text', 'no number');
    await expect(cache.incr('text')).rejects.toMatchObject({ code: 'NOT_A_NUMBER' });
    expect(await cache.get('n')).toBe(String(2n ** 62n + 41n));
  });

  test('handles many keys at once', async () => {
    const entries = Array.from({ length: 50_000 }, (_, i) => [`many:${i}`, `value ${i}`] as const);
    expect(await cache.setMany(entries)).toBe(entries.length);
    const keys = entries.map(([key]) => key);
    expect(await cache.getMany([...keys, 'missing'])).toEqual([
      ...entries.map(([, value]) => value),
      undefined,
    ]);
    expect(await cache.delMany([...keys.slice(0, 100), 'missing'])).toBe(100);
    const scanned = new Set(await all(cache.scan({ prefix: 'many:', pageSize: 1000 })));
    expect(scanned.size).toBe(entries.length - 100);
  });

  test('scans every stable key during concurrent inserts and deletes', async () => {
    await cache.setMany(Array.from({ length: 3000 }, (_, i) => [`stay:${i}`, i] as const));
    const seen = new Set<string>();
    let round = 0;
    for await (const key of cache.scan({ prefix: 'stay:', pageSize: 50 })) {
      seen.add(key);
      if (seen.size % 100 === 0) await cache.set(`come:${round++}`, round);
      if (seen.size % 150 === 0) await cache.del(`come:${round - 1}`);
    }
    expect(seen.size).toBe(3000);
    await cache.clear();
    expect(await all(cache.scan())).toEqual([]);
  });

  test('sends large values and rejects oversized ones without disconnecting', async () => {
    const limit = 1024 * 1024;
    const value = Uint8Array.from({ length: limit }, (_, i) => i * 31);
    const texts = Array.from({ length: 8 }, (_, i) => String(i).repeat(300_000));
    const writes = texts.map((text, i) => cache.set(`large:${i}`, text));
    expect(await Promise.all([cache.set('limit', value), ...writes])).not.toContain(false);
    expect(same(await cache.get('limit'), value)).toBe(true);
    expect(await cache.getMany(texts.map((_, i) => `large:${i}`))).toEqual(texts);
    const beside = cache.get('limit');
    await expect(cache.set('over', new Uint8Array(limit + 1))).rejects.toMatchObject({
      code: 'TOO_LARGE',
      outcome: 'none',
    });
    expect(same(await beside, value)).toBe(true);
  });

  test('receives messages and changes', async () => {
    const messages: unknown[] = [];
    const subscription = await cache.subscribe('news', (message) => messages.push(message));
    const watcher = cache.watch('watched');
    await watcher.ready;
    await Promise.all([cache.publish('news', 'hello'), cache.set('watched', 1)]);
    for await (const event of watcher) if (event.type === 'set') break;
    await expect.poll(() => messages).toEqual(['hello']);
    await subscription.unsubscribe();
  });

  test('times out without a node', async () => {
    const nowhere = connect('ws://127.0.0.1:1', { timeoutMs: 20 });
    await expect(nowhere.get('k')).rejects.toMatchObject({ code: 'TIMEOUT' });
    await nowhere.close();
  });

  test('pings', async () => {
    expect(await cache.ping()).toBeGreaterThanOrEqual(0);
    await expect(cache.get('k', { timeoutMs: 0 })).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
    });
  });

  test('matches a Map model for any sequence of calls', async () => {
    const key = fc.constantFrom('a', 'b', 'c', 'd');
    const step = fc.oneof(
      fc.tuple(fc.constant('set' as const), key, fc.jsonValue()),
      fc.tuple(fc.constant('add' as const), key, fc.jsonValue()),
      fc.tuple(fc.constant('del' as const), key, fc.constant(null)),
      fc.tuple(fc.constant('get' as const), key, fc.constant(null)),
    );
    const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 60 }), async (steps) => {
        fc.pre(!JSON.stringify(steps).includes('__proto__'));
        await cache.clear();
        const model = new Map<string, unknown>();
        const pending: [promise: Promise<unknown>, expected: unknown][] = [];
        for (const [operation, name, value] of steps) {
          const had = model.has(name);
          if (operation === 'set' || (operation === 'add' && !had)) model.set(name, plain(value));
          if (operation === 'set') pending.push([cache.set(name, value), true]);
          if (operation === 'add') pending.push([cache.set(name, value, { ifAbsent: true }), !had]);
          if (operation === 'del') pending.push([cache.del(name), model.delete(name)]);
          if (operation === 'get') pending.push([cache.get(name), model.get(name)]);
        }
        const results = await Promise.all(pending.map(([promise]) => promise));
        expect(results.map((r) => JSON.stringify(r))).toEqual(
          pending.map(([, expected]) => JSON.stringify(expected)),
        );
      }),
      { numRuns: 60 },
    );
  });
});
