/** Hash keys and workloads are seeded, so each test always gets the same figures. */
import { describe, expect, it, vi } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { Arena } from '../../../../src/store/arena.js';
import { HitRatioEstimator } from '../../../../src/store/curve/estimator.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { Disk } from '../../../model/support/disk.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { MIB, Rig } from '../../../support/rig.js';
import { SLOW } from '../../../support/tier.js';
import { bytesOf, FLAG, OP, type Request, STATUS } from '../../../support/wire.js';

const MEMORY_BYTES = 8 * MIB;
const VALUE = new Uint8Array(12_000);
/** About this many values fit. */
const CAPACITY = 550;

type Key = string | Uint8Array;

/** A cache-aside application. */
class Application {
  readonly timers = new ManualTimers();
  readonly random = seededRandom(1);
  readonly log = { warn: vi.fn() };
  readonly rig: Rig;
  readonly estimator: HitRatioEstimator;

  constructor(options: Partial<StoreOptions> = {}) {
    const { memoryBytes = MEMORY_BYTES } = options;
    this.rig = new Rig({ build: 'release', ...options, memoryBytes });
    const { timers, random, log } = this;
    this.estimator = new HitRatioEstimator(
      this.rig.store,
      { memoryBytes, policy: 's3fifo', promotion: 1, itemBytes: 2048 },
      { clock: timers, timers, random, log },
    );
    this.estimator.start();
    this.wait(0);
  }

  wait(spanMs: number): void {
    this.timers.advance(spanMs);
    this.rig.nowMs = this.timers.nowMs();
  }

  /** Reads the keys, writes those that missed, and lets a second pass. */
  read(keys: readonly Key[], write: Partial<Request> = {}): void {
    const responses = this.rig.run(keys.map((key) => ({ op: OP.GET, key, flags: FLAG.NO_VALUE })));
    for (const key of new Set(keys.filter((_, at) => responses[at]?.status !== STATUS.OK)))
      this.rig.set(key, VALUE, write);
    this.wait(1000);
  }

  randomKeys(keyCount: number, count = 100): string[] {
    return Array.from({ length: count }, () => `key:${this.random.below(keyCount)}`);
  }

  /** For each size, the hit ratio in points above that of the actual size. */
  gains(): number[] {
    const ratios = this.estimator.curve().points.map(({ hit_ratio }) => 100 * hit_ratio);
    return ratios.map((ratio) => Math.round(ratio - (ratios[1] ?? 0)));
  }
}

const near = (points: number) => expect.toSatisfy((gain) => Math.abs(gain - points) <= 4);
const keysOf = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, n) => `${name}:${n}`);

describe('HitRatioEstimator', () => {
  it('creates nothing for an unused store, and has no figures for it', () => {
    const app = new Application();
    const create = vi.spyOn(Arena, 'create');
    app.wait(120_000);
    expect(app.estimator.curve()).toMatchObject({ state: 'collecting', points: [] });
    expect(create).not.toHaveBeenCalled();
    create.mockRestore();
  });

  it('has a flat curve for a store that has room to spare', () => {
    const app = new Application();
    for (let round = 0; round < 4; round++) app.read(keysOf('key', 50));
    const { points, summary } = app.estimator.curve();
    expect(points.map(({ hit_ratio }) => hit_ratio)).toEqual([0.75, 0.75, 0.75, 0.75]);
    expect(summary).toMatch(/^No\. .* Half the memory would do as well\.$/);
  });

  it('has no figures for a full store with few reads', () => {
    const app = new Application();
    app.read(keysOf('key', 900));
    expect(app.estimator.curve()).toMatchObject({ state: 'collecting', sampled_reads: 900 });
  });

  it.each([1, 3])('finds the curve of uniform reads, in %i arenas', SLOW, (arenas) => {
    const app = new Application({ arenas, memoryBytes: arenas * MEMORY_BYTES });
    const read = (): void => app.read(app.randomKeys(2 * arenas * CAPACITY, 20 * arenas));
    for (let second = 0; second < 200; second++) read();
    expect(app.estimator.curve().state).toBe('warming');
    // The window forgets the time in which the caches were filling.
    for (let second = 0; second < 1100; second++) read();
    expect(app.estimator.curve()).toMatchObject({
      state: 'ready',
      summary: expect.stringMatching(/^Yes/),
    });
    expect(app.gains()).toEqual([near(-28), 0, near(50), near(50)]);
  });

  it.each<[string, (app: Application, keys: string[]) => unknown, number]>([
    ['stay', () => {}, 67],
    ['expire', (app) => app.wait(60_000), 0],
    ['are deleted', (app, keys) => keys.map((key) => app.rig.delete(key)), 0],
    ['are cleared', (app) => app.rig.clear(), 0],
  ])('knows what a larger cache gains if the keys %s between reads', (_, remove, gain) => {
    const app = new Application();
    const keys = keysOf('key', 3 * CAPACITY);
    for (let round = 0; round < 3; round++) {
      app.read(keys, { ttlMs: 50_000 });
      remove(app, keys);
      app.wait(1000);
    }
    const { points } = app.estimator.curve();
    expect(100 * (points[3]?.hit_ratio ?? Number.NaN)).toEqual(near(gain));
  });

  it('does not renew a TTL in a cache that needed no refill', SLOW, () => {
    const app = new Application();
    for (let round = 0; round < 4; round++) {
      app.read(keysOf('key', 3 * CAPACITY), { ttlMs: 50_000 });
      app.wait(30_000);
    }
    expect(100 * (app.estimator.curve().points[3]?.hit_ratio ?? 0)).toEqual(near(50));
  });

  it('protects a quota from writes that are never read', SLOW, () => {
    const app = new Application({ quotas: [{ database: 1, bytes: 3 * MIB, mode: 'evict' }] });
    const keys = keysOf('key', 100).map((key) => storedKey(1, bytesOf(key)));
    for (let round = 0; round < 12; round++) {
      app.read(keys);
      for (const key of keysOf(`flood:${round}`, 2 * CAPACITY)) app.rig.set(key, VALUE);
      app.wait(1000);
    }
    expect(app.gains()).toEqual([0, 0, 0, 0]);
    expect(app.estimator.curve().points[0]?.hit_ratio).toBeCloseTo(11 / 12);
  });

  it('counts a read from the disk tier as a miss', SLOW, () => {
    const tier = { minValueBytes: 256, stubs: 2000 };
    const app = new Application({ tier, memoryBytes: 2 * MEMORY_BYTES });
    app.rig.disk = new Disk(tier.minValueBytes);
    for (const key of keysOf('key', 4 * CAPACITY)) {
      app.rig.set(key, VALUE);
      app.wait(2);
    }
    for (let second = 0; second < 50; second++) {
      for (const key of app.randomKeys(4 * CAPACITY)) expect(app.rig.get(key)).toBeDefined();
      app.wait(1000);
    }
    const ratios = app.estimator.curve().points.map(({ hit_ratio }) => 100 * hit_ratio);
    expect(ratios).toEqual([near(25), near(52), near(100), near(100)]);
  });

  it('samples fewer keys under load, and more again later', () => {
    const app = new Application();
    const reads = keysOf('key', 20_000).map((key) => ({ op: OP.GET, key }));
    for (let step = 0; step < 6; step++) {
      app.rig.run(reads);
      app.wait(100);
    }
    expect(app.estimator.rate).toBeLessThan(0.5);
    app.wait(3 * 3_600_000);
    expect(app.estimator.rate).toBeGreaterThan(0.5);
  });

  it('samples fewer keys if bursts overflow the ring', () => {
    const app = new Application();
    app.rig.run(keysOf('key', 5000).map((key) => ({ op: OP.GET, key })));
    app.wait(61_000);
    expect(app.estimator.rate).toBeCloseTo(0.5);
  });

  it('turns itself off if it cannot create its caches', () => {
    const app = new Application();
    const create = vi.spyOn(Arena, 'create').mockImplementation(() => {
      throw new RangeError('no address space');
    });
    app.read(['key']);
    create.mockRestore();
    expect(app.estimator.curve().state).toBe('off');
    expect(app.log.warn).toHaveBeenCalledOnce();
  });
});
