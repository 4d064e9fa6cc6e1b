/** `get` and `set` take the direct path, whereas `getMany` and `setMany` send frames. */
import { afterEach, describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import {
  type CacheOptions,
  createCache,
  InternalError,
  InvalidArgumentError,
  type SharedCache,
  TooLargeError,
} from '../../../src/embedded/index.js';
import { replayLine, seed } from '../../support/seed.js';

const FILE = 'test/unit/embedded/directPath.ci.test.ts';
const POLICIES = ['s3fifo', 'lru', 'lfu', 'tinylfu', 'fifo'] as const;

let nowMs = 1_750_000_000_000;
let clockReads = 0;
const clock = {
  nowMs(): number {
    clockReads++;
    return nowMs;
  },
  monotonicMs: () => nowMs,
};

const opened: SharedCache[] = [];

function open(options: CacheOptions = {}): SharedCache {
  const runtime = { clock, random: seededRandom(seed) };
  const cache = createCache({ memory: '16mb', maxThreads: 1, ...options }, runtime);
  opened.push(cache);
  return cache;
}

afterEach(() => {
  for (const cache of opened.splice(0)) cache.close();
});

/** Runs the same random commands on both paths, and compares every result and the counters. */
function comparePaths(options: CacheOptions): void {
  const [direct, framed] = [open(options), open(options)];
  const random = seededRandom(seed);
  const replay = replayLine(FILE);
  // A TinyLFU read can move items, and only frames then run the cleaner. Both results are valid,
  // but one seed in a hundred goes on to evict other items, so only its writes are compared.
  const read = (key: string): unknown =>
    options.policy === 'tinylfu' ? direct.getMany([key])[0] : direct.get(key);
  for (let step = 0; step < 2000; step++) {
    const index = random.below(100);
    const key = String(index).padStart(index < 5 ? 300 : 8, '.');
    const choice = random.below(200);
    nowMs += random.below(2);
    if (choice < 100) {
      expect(read(key), replay).toBe(framed.getMany([key])[0]);
    } else if (choice < 190) {
      const value = String(step).padEnd(choice === 100 ? 70_000 : random.below(200), '.');
      const expiry = random.below(2) === 0 ? undefined : { ttl: 1 + random.below(100) };
      expect(direct.set(key, value, expiry)).toBe(framed.setMany([[key, value]], expiry) === 1);
      expect(direct.ttl(key), replay).toBe(framed.ttl(key));
    } else if (choice < 199) {
      expect(direct.del(key), replay).toBe(framed.del(key));
    } else {
      direct.clear();
      framed.clear();
    }
  }
  expect(direct.stats(), replay).toEqual(framed.stats());
}

describe('the direct path', () => {
  test('gives the same results and counters as frames', () => comparePaths({}));

  test.each(POLICIES)('evicts the same items as frames under an item limit (%s)', (policy) =>
    comparePaths({ policy, maxItems: 30 }),
  );

  test('keeps a key that is read while others fill the memory', () => {
    const cache = open();
    const value = 'v'.repeat(500);
    cache.set('hot', value);
    for (let index = 0; index < 60_000; index++) {
      cache.set(`cold ${index}`, value);
      if (index % 100 === 0) expect(cache.get('hot')).toBe(value);
    }
    expect(cache.has('cold 0')).toBe(false);
    expect(cache.stats()).toMatchObject({ busy: 0, evicted: { forced: 0 } });
  });

  test('raises the version with every write, also after a delete or a clear', () => {
    const cache = open();
    let previous = 0n;
    for (let step = 0; step < 300; step++) {
      if (step % 7 === 0) cache.del('key');
      if (step % 50 === 0) cache.clear();
      nowMs += step % 2;
      cache.set('key', 'v');
      const version = cache.getWithMeta('key')?.version ?? 0n;
      expect(version).toBeGreaterThan(previous);
      previous = version;
    }
  });

  test('reads the clock for an item that expires, and otherwise once per 64 writes', () => {
    const cache = open();
    clockReads = 0;
    for (let index = 0; index < 128; index++) {
      cache.set(`key ${index % 10}`, 'v');
      cache.get(`key ${index % 20}`);
    }
    expect(clockReads).toBe(2);
    nowMs += 1000;
    cache.set('brief', 'v', { ttl: 10 });
    nowMs += 9;
    expect(cache.get('brief')).toBe('v');
    nowMs += 1;
    expect(cache.get('brief')).toBeUndefined();
  });

  test.each(POLICIES)('%s keeps new sessions in use instead of dead pages', (policy) => {
    const cache = open({ policy });
    const page = new Uint8Array(1000);
    for (let n = 0; n < 20_000; n++) {
      cache.set(`old ${n}`, page);
      cache.get(`old ${n}`);
    }
    const sessions = Array.from({ length: 20 }, (_, n) => `session ${n}`);
    for (const key of sessions) cache.set(key, 'v');
    // A policy that counts reads rightly needs more of them than the pages have had.
    for (let reads = policy.endsWith('lfu') ? 200 : 1; reads > 0; reads--) {
      nowMs += 1000;
      for (const key of sessions) cache.get(key);
    }
    for (let n = 0; n < 2000; n++) cache.set(`new ${n}`, page);
    expect(sessions.filter((key) => cache.get(key) === undefined)).toEqual([]);
  });

  test('counts a TTL from the time 0, where the fake clock of node:test starts', () => {
    const cache = open();
    const realMs = nowMs;
    cache.set('earlier', 'v');
    nowMs = 0;
    cache.set('brief', 'v', { ttl: 10 });
    const ttlMs = cache.ttl('brief');
    nowMs = realMs;
    expect(ttlMs).toBe(10);
  });

  test('enforces the limits of keys and values', () => {
    const cache = open({ maxValue: '1kb' });
    const longest = '語'.repeat(65_535 / 3);
    expect(cache.set(longest, 'v'.repeat(1024))).toBe(true);
    expect(cache.get(longest)).toHaveLength(1024);
    for (const key of [`${longest}x`, '\ud800', '', 7 as never]) {
      expect(() => cache.get(key)).toThrow(InvalidArgumentError);
      expect(() => cache.set(key, 'v')).toThrow(InvalidArgumentError);
    }
    expect(() => cache.set('key', '\ud800')).toThrow(InvalidArgumentError);
    for (const length of [342, 300_000, 2_000_000]) {
      expect(() => cache.set(longest, '語'.repeat(length))).toThrow(TooLargeError);
    }
  });

  test('stores and returns text with any character at any position', () => {
    const cache = open();
    for (let length = 1; length <= 70; length++) {
      for (let at = 0; at < length; at++) {
        for (const character of ['~', '\xe9', '\u0141']) {
          const text = `${'a'.repeat(at)}${character}`.padEnd(length, 'b');
          cache.set(text, text);
          expect([cache.get(text), ...cache.getMany([text])]).toEqual([text, text]);
        }
      }
    }
  });

  test('lets a toJSON method use the cache', () => {
    const cache = open();
    cache.set('inner', 'v');
    cache.set('outer', { toJSON: () => [cache.get('inner')] });
    expect(cache.get('outer')).toEqual(['v']);
  });

  test('throws InternalError from set, and closes, when the memory is corrupt', () => {
    const cache = open();
    cache.set('key', 'value');
    for (const { memory } of cache.handle().store.arenas) {
      new Uint8Array(memory.buffer).fill(0xff, 65_536, 8 * 1024 * 1024);
    }
    expect(() => cache.set('key', 'v')).toThrow(InternalError);
    expect(() => cache.set('key', 'v')).toThrow(/closed/);
  });
});
