import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/base/clock.js';
import {
  ClosedError,
  CounterOverflowError,
  createCache,
  InvalidArgumentError,
  NotANumberError,
  type SharedCache,
  TooLargeError,
  UnsafeIntegerError,
} from '../../../src/embedded/index.js';
import { testValueProperties } from '../../support/values.js';

const START_MS = 1_750_000_000_000;
const MIB = 1024 * 1024;

let nowMs = START_MS;
const clock: Clock = { nowMs: () => nowMs, monotonicMs: () => nowMs };

let cache: SharedCache;

afterEach(() => cache.close());

describe.each([1, 3])('an embedded cache with %i arenas', (arenas) => {
  beforeEach(() => {
    nowMs = START_MS;
    cache = createCache({ memory: '32mb', arenas, maxValue: '1mb', maxThreads: 2 }, { clock });
  });

  test('returns stored values with their types', () => {
    const values = [
      'text',
      '',
      'ünïcödé 鍵 🔑',
      Buffer.from([0, 255, 128]),
      Buffer.alloc(0),
      0,
      -1.5,
      12n ** 15n,
      true,
      null,
      [1, 'two', [3]],
      { a: { b: [null, { c: 'd' }] } },
      new Date(START_MS),
      new Set([1, 2]),
    ];
    values.forEach((value, index) => {
      expect(cache.set(`key ${index}`, value)).toBe(true);
    });
    values.forEach((value, index) => {
      expect(cache.get(`key ${index}`)).toEqual(value);
    });
    expect(cache.get('nothing')).toBeUndefined();
  });

  testValueProperties(() => cache);

  test('reports whether a key exists, and its remaining TTL', () => {
    cache.set('lasting', null);
    cache.set('brief', '', { ttl: '10s' });
    nowMs += 4000;
    const keys = ['lasting', 'brief', 'missing'];
    expect(keys.map((key) => cache.has(key))).toEqual([true, true, false]);
    expect(keys.map((key) => cache.ttl(key))).toEqual([Number.POSITIVE_INFINITY, 6000, undefined]);
    nowMs += 6000;
    expect([cache.has('brief'), cache.ttl('brief')]).toEqual([false, undefined]);
    expect(() => cache.has('')).toThrow(InvalidArgumentError);
  });

  test('copies values in and out', () => {
    const bytes = Uint8Array.from([1, 2, 3]);
    cache.set('bytes', bytes);
    bytes[0] = 9;
    const got = cache.get<Uint8Array>('bytes') as Uint8Array;
    expect(got).toEqual(Buffer.from([1, 2, 3]));
    got[1] = 9;
    expect(cache.get('bytes')).toEqual(Buffer.from([1, 2, 3]));
    expect(got.buffer).toBeInstanceOf(ArrayBuffer);
    cache.set('nested', { bytes: Uint8Array.from([4]) });
    const nested = cache.get<{ bytes: Uint8Array }>('nested');
    cache.set('nested', { bytes: Uint8Array.from([5]) });
    expect(nested?.bytes[0]).toBe(4);
  });

  test('accepts string and binary keys', () => {
    cache.set('ü', 'text');
    expect(cache.get(new TextEncoder().encode('ü'))).toBe('text');
    cache.set(Uint8Array.from([255]), 'bytes');
    expect(cache.get(Uint8Array.from([255]))).toBe('bytes');
    expect([...cache.scanBytes()].map((key) => key.length).sort()).toEqual([1, 2]);
  });

  test('supports ttl, expiresAt, touch and keepTtl', () => {
    cache.set('key', 'v', { ttl: '10s' });
    nowMs += 9_999;
    expect(cache.getWithMeta('key')).toMatchObject({ value: 'v', ttlMs: 1 });
    expect(cache.touch('key', '1m')).toBe(true);
    nowMs += 59_999;
    expect(cache.get('key')).toBe('v');
    expect(cache.set('key', 'w', { keepTtl: true })).toBe(true);
    nowMs += 1;
    expect(cache.get('key')).toBeUndefined();
    expect(cache.touch('key', 10)).toBe(false);
    cache.set('dated', 'v', { expiresAt: new Date(nowMs + 50) });
    expect(cache.touch('dated', 'never')).toBe(true);
    nowMs += 10 ** 12;
    expect(cache.get('dated')).toBe('v');
  });

  test('applies conditional writes and reports why they fail', () => {
    expect(cache.set('key', 1, { ifPresent: true })).toBe(false);
    expect(cache.set('key', 1, { ifAbsent: true })).toBe(true);
    expect(cache.set('key', 2, { ifAbsent: true })).toBe(false);
    const { version = 0n } = cache.getWithMeta('key') ?? {};
    expect(cache.set('key', 2, { ifVersion: version - 1n })).toBe(false);
    const result = cache.setWithMeta('key', 2, { ifVersion: version, returnOld: true });
    expect(result).toMatchObject({ stored: true, reason: undefined, old: 1 });
    const refused = cache.setWithMeta('key', 3, { ifVersion: version });
    expect(refused).toMatchObject({ stored: false, reason: 'version', version: result.version });
    expect(cache.del('key', { ifVersion: version })).toBe(false);
    expect(cache.delWithMeta('key', { returnOld: true })).toMatchObject({ deleted: true, old: 2 });
    expect(cache.delWithMeta('key')).toMatchObject({ deleted: false, reason: 'absent' });
  });

  test('increments with numbers and bigints', () => {
    expect(cache.incr('n')).toBe(1);
    expect(cache.incr('n', 41)).toBe(42);
    expect(cache.decr('n', 2n)).toBe(40n);
    expect(cache.decr('n')).toBe(39);
    expect(cache.incr('m', 5, { initial: 100, ttl: '1s' })).toBe(105);
    nowMs += 1000;
    expect(cache.incr('m', 1, { ifPresent: true })).toBeUndefined();
    cache.set('n', String(2n ** 62n));
    expect(() => cache.incr('n')).toThrow(UnsafeIntegerError);
    expect(cache.incr('n', 1n)).toBe(2n ** 62n + 2n);
    expect(() => cache.incr('n', 2n ** 62n + 2n ** 61n)).toThrow(CounterOverflowError);
    cache.set('word', 'w');
    expect(() => cache.incr('word')).toThrow(NotANumberError);
  });

  test('getOrSet loads on a miss and stores the value if it fits', () => {
    let loads = 0;
    const load = (): number => ++loads;
    expect([cache.getOrSet('n', load, { ttl: '1s' }), cache.getOrSet('n', load)]).toEqual([1, 1]);
    nowMs += 1000;
    expect(cache.getOrSet('n', load)).toBe(2);
    expect(() => cache.getOrSet('other', load, { ttl: 0 })).toThrow(InvalidArgumentError);
    expect(() => cache.getOrSet('other', load, { ifPresent: true } as object)).toThrow(
      /unknown option/,
    );
    expect(loads).toBe(2);
    const large = new Uint8Array(2 * MIB);
    expect(
      Buffer.compare(
        cache.getOrSet('large', () => large),
        large,
      ),
    ).toBe(0);
    expect(cache.getOrSet('none', () => undefined)).toBeUndefined();
    expect([...cache.scan()]).toEqual(['n']);
  });

  test.each([
    ['del', () => cache.del('k'), undefined],
    ['clear', () => cache.clear(), undefined],
    ['set', () => cache.set('k', 'new'), 'new'],
    ['another getOrSet', () => cache.getOrSet('k', () => 'new'), 'new'],
    ['del and getOrSet', () => [cache.del('k'), cache.getOrSet('k', () => 'new')], 'new'],
  ])('getOrSet stores nothing after %s during its load', (_, change, stored) => {
    const load = (): string => {
      change();
      return 'old';
    };
    expect([cache.getOrSet('k', load), cache.get('k')]).toEqual(['old', stored]);
  });

  test('is closed by Symbol.dispose', () => {
    cache[Symbol.dispose]();
    expect(() => cache.get('k')).toThrow(ClosedError);
  });

  test('types a counter as possibly undefined only with ifPresent', () => {
    const sure: number = cache.incr('n', 1, { initial: 5, ifPresent: false });
    const big: bigint = cache.incr('n', 1n, { ttl: '1d' });
    expect([sure, big]).toEqual([6, 7n]);
    const maybe: boolean = sure === 6;
    // @ts-expect-error There may be none.
    const unsure: number = cache.incr('other', 1, { ifPresent: maybe });
    expect(unsure).toBeUndefined();
    // @ts-expect-error There is no such option.
    expect(() => cache.incr('n', 1, { ttl: '1d', inital: 100 })).toThrow(/unknown option "inital"/);
  });

  test('runs multi-key commands in order', () => {
    const keys = Array.from({ length: 10_000 }, (_, index) => `key ${index}`);
    expect(cache.setMany(keys.map((key, index) => [key, index]))).toBe(10_000);
    expect(cache.getMany(keys)).toEqual(keys.map((_, index) => index));
    expect(cache.getMany(['key 5', 'no', 'key 3'])).toEqual([5, undefined, 3]);
    expect(
      cache.setMany(
        new Map([
          ['key 1', 'x'],
          ['new', 'x'],
        ]),
        { ifAbsent: true },
      ),
    ).toBe(1);
    expect(cache.delMany(['key 1', 'no', 'new'])).toBe(2);
    expect(cache.getMany([])).toEqual([]);
    expect([...cache.scan({ pageSize: 10 })].length).toBe(9_999);
  });

  test('reads more large values than fit in an outbox', () => {
    const large = (index: number) => new Uint8Array(900_000).fill(index);
    for (let index = 0; index < 10; index++) cache.set(`large ${index}`, large(index));
    const keys = Array.from({ length: 10 }, (_, index) => `large ${index}`);
    const values = cache.getMany<Uint8Array>(keys);
    expect(
      values.map((value, index) => Buffer.compare(value ?? new Uint8Array(0), large(index))),
    ).toEqual(keys.map(() => 0));
  });

  test('runs the rest of a batch when one write fails', () => {
    const tooLarge = new Uint8Array(MIB + 1);
    const farTooLarge = new Uint8Array(4 * MIB);
    expect(() =>
      cache.setMany([
        ['a', 1],
        ['b', tooLarge],
        ['c', farTooLarge],
        ['d', 2],
      ]),
    ).toThrow(TooLargeError);
    expect(cache.getMany(['a', 'b', 'c', 'd'])).toEqual([1, undefined, undefined, 2]);
    expect(() => cache.set('e', farTooLarge)).toThrow(TooLargeError);
    expect(() => cache.set('k'.repeat(65_536), 1)).toThrow(InvalidArgumentError);
    expect(cache.get('a')).toBe(1);
  });

  test('scans by prefix and clears', () => {
    for (let index = 0; index < 500; index++)
      cache.set(`${index % 2 ? 'odd' : 'even'} ${index}`, 1);
    expect([...cache.scan({ prefix: 'odd' })].length).toBe(250);
    for (const key of cache.scan()) cache.del(key);
    expect([...cache.scan()]).toEqual([]);
    cache.set('key', 1);
    cache.clear();
    expect(cache.get('key')).toBeUndefined();
  });

  test('reports stats', () => {
    cache.setMany([
      ['a', 1],
      ['b', 2],
    ]);
    cache.getMany(['a', 'b', 'c']);
    expect(cache.stats()).toMatchObject({ items: 2, hits: 2, misses: 1 });
  });

  test('rejects invalid arguments', () => {
    expect(() => cache.get('')).toThrow(InvalidArgumentError);
    expect(() => cache.set('key', undefined)).toThrow(InvalidArgumentError);
    expect(() => cache.set('key', () => 1)).toThrow(InvalidArgumentError);
    expect(() => cache.set('key', 1, { ttl: 0 })).toThrow(InvalidArgumentError);
    expect(() => cache.set('key', 1, { ttl: 5, keepTtl: true })).toThrow(InvalidArgumentError);
    expect(() => cache.incr('key', 1.5)).toThrow(InvalidArgumentError);
    expect(() => createCache({ memory: 'lots' })).toThrow(InvalidArgumentError);
    expect(() => createCache({ memory: '1mb' })).toThrow(/at least/);
    expect(() => createCache({ memory: '5gb', arenas: 1 })).toThrow(/at most/);
    expect(() => createCache({ memory: '1tb' })).toThrow(/at most/);
    expect(() => createCache({ memmory: '1gb' } as never)).toThrow(/unknown option "memmory"/);
    expect(() => cache.getMany('abc' as never)).toThrow(/an array/);
    expect(() => cache.setMany({ a: 1 } as never)).toThrow(/\[key, value\]/);
    expect(() => createCache({ maxThreads: 0 })).toThrow(InvalidArgumentError);
    expect(() => createCache({ policy: 'LRU' as never })).toThrow(/policy must be one of/);
  });

  test('sizes its table and ghost for itemSize', () => {
    const indexBytes = (itemSize?: string): number => {
      const sized = createCache({ memory: '16mb', itemSize });
      const { table, ghost } = sized.stats().memory.parts;
      sized.close();
      return table + ghost;
    };
    expect(indexBytes() / indexBytes('1040b')).toBeCloseTo(5, 1);
    expect(indexBytes('52b') / indexBytes()).toBeCloseTo(4, 1);
    expect(() => indexBytes('1mb')).toThrow(/itemSize must be from 32 to 2048 bytes/);
  });

  test('evicts when it is full', () => {
    for (let index = 0; index < 60_000; index++) cache.set(`key ${index}`, 'v'.repeat(1000));
    const { evicted, items } = cache.stats();
    expect(evicted.policy).toBeGreaterThan(20_000);
    expect(items).toBeGreaterThan(20_000);
  });

  test('stays closed after close', () => {
    cache.close();
    cache.close();
    expect(() => cache.get('key')).toThrow(ClosedError);
    expect(() => cache.getMany(['key'])).toThrow(ClosedError);
    expect(() => cache.handle()).toThrow(ClosedError);
    expect(() => cache.stats()).toThrow(ClosedError);
  });
});

test('a 9gb cache uses several arenas and commits memory lazily', () => {
  const large = createCache({ memory: '9gb', maxThreads: 2 }, { clock });
  const keys = Array.from({ length: 300 }, (_, index) => `key ${index}`);
  expect(large.setMany(keys.map((key, index) => [key, index]))).toBe(300);
  expect(large.getMany(keys)).toEqual(keys.map((_, index) => index));
  expect([...large.scan()].sort()).toEqual([...keys].sort());
  expect(large.stats()).toMatchObject({ items: 300, memory: { storeBytes: 9 * 1024 * MIB } });
  large.clear();
  expect(large.getMany(keys).every((value) => value === undefined)).toBe(true);
  large.close();
  expect(process.memoryUsage.rss()).toBeLessThan(2 * 1024 * MIB);
});
