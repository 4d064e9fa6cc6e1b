import { describe, expect, test } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import { attachCache, type Cache, createCache } from '../../src/embedded/index.js';
import { effort, replayLine, seed } from '../support/seed.js';

const FILE = 'test/model/embeddedModel.test.ts';
const KEYS = 400;
const STEPS = 6000;
const MIB = 1024 * 1024;

interface Item {
  readonly value: unknown;
  /** Unix ms, 0 for never. */
  readonly expiryMs: number;
}

/** Map-based model of the embedded cache. The test is sized so that nothing is evicted. */
class Oracle {
  readonly #items = new Map<string, Item>();
  nowMs = 1_750_000_000_000;

  get(key: string): unknown {
    const item = this.#items.get(key);
    if (item === undefined) return undefined;
    return item.expiryMs !== 0 && item.expiryMs <= this.nowMs ? undefined : item.value;
  }

  set(key: string, value: unknown, ttlMs: number): void {
    this.#items.set(key, { value, expiryMs: ttlMs === 0 ? 0 : this.nowMs + ttlMs });
  }

  del(key: string): boolean {
    const existed = this.get(key) !== undefined;
    this.#items.delete(key);
    return existed;
  }

  clear(): void {
    this.#items.clear();
  }

  keys(): string[] {
    return [...this.#items.keys()].filter((key) => this.get(key) !== undefined).sort();
  }
}

/** Applies the same operations to the model and to one cache, through two attachments. */
class Run {
  readonly oracle = new Oracle();
  readonly #random: Random;
  readonly #caches: readonly Cache[];

  constructor(random: Random, arenas: number) {
    this.#random = random;
    const clock = { nowMs: () => this.oracle.nowMs, monotonicMs: () => this.oracle.nowMs };
    const memory = arenas * 32 * MIB;
    const host = createCache({ memory, arenas, maxThreads: 2, maxValue: '1mb' }, { clock });
    this.#caches = [host, attachCache(host.handle(), { clock })];
  }

  close(): void {
    for (const cache of this.#caches) cache.close();
  }

  #key(): string {
    const number = this.#random.below(KEYS);
    return number % 5 === 0 ? `{tag ${number % 3}} ${number}` : `key ${number}`;
  }

  #keys(): string[] {
    return Array.from({ length: this.#random.below(90) }, () => this.#key());
  }

  #value(): unknown {
    const kind = this.#random.below(4);
    if (kind === 0) return this.#random.below(1000);
    if (kind === 1) return { nested: [this.#random.below(9), 'text'] };
    return 'x'.repeat(this.#random.below(kind === 2 ? 100 : 20_000));
  }

  step(): void {
    const cache = this.#caches[this.#random.below(2)] as Cache;
    const ttlMs = this.#random.below(3) === 0 ? 1 + this.#random.below(500) : 0;
    this.oracle.nowMs += this.#random.below(20);
    const roll = this.#random.below(1000);
    if (roll < 300) this.#get(cache);
    else if (roll < 550) this.#set(cache, ttlMs);
    else if (roll < 650) this.#del(cache);
    else if (roll < 750) this.#incr(cache);
    else if (roll < 980) this.#many(cache, ttlMs);
    else if (roll < 998) expect([...new Set(cache.scan())].sort()).toEqual(this.oracle.keys());
    else this.#clear(cache);
  }

  #get(cache: Cache): void {
    const key = this.#key();
    expect(cache.get(key)).toEqual(this.oracle.get(key));
  }

  #set(cache: Cache, ttlMs: number): void {
    const key = this.#key();
    const value = this.#value();
    expect(cache.set(key, value, ttlMs === 0 ? {} : { ttl: ttlMs })).toBe(true);
    this.oracle.set(key, value, ttlMs);
  }

  #del(cache: Cache): void {
    const key = this.#key();
    expect(cache.del(key)).toBe(this.oracle.del(key));
  }

  #incr(cache: Cache): void {
    const key = `n ${this.#random.below(20)}`;
    const sum = Number(this.oracle.get(key) ?? 0) + 3;
    expect(cache.incr(key, 3)).toBe(sum);
    this.oracle.set(key, String(sum), 0);
  }

  #many(cache: Cache, ttlMs: number): void {
    const keys = this.#keys();
    const kind = this.#random.below(3);
    if (kind === 0) {
      expect(cache.getMany(keys)).toEqual(keys.map((key) => this.oracle.get(key)));
    } else if (kind === 1) {
      const entries = keys.map((key) => [key, this.#value()] as const);
      expect(cache.setMany(entries, ttlMs === 0 ? {} : { ttl: ttlMs })).toBe(keys.length);
      for (const [key, value] of entries) this.oracle.set(key, value, ttlMs);
    } else {
      const existed = keys.map((key) => this.oracle.del(key));
      expect(cache.delMany(keys)).toBe(existed.filter((each) => each).length);
    }
  }

  #clear(cache: Cache): void {
    cache.clear();
    this.oracle.clear();
  }
}

describe.each([1, 3])('an embedded cache with %i arenas', (arenas) => {
  test('matches a Map model for every command', () => {
    const run = new Run(seededRandom(seed), arenas);
    let steps = 0;
    try {
      for (; steps < STEPS * effort; steps++) run.step();
    } catch (cause) {
      throw new Error(`step ${steps}; ${replayLine(FILE)}`, { cause });
    } finally {
      run.close();
    }
  });
});
