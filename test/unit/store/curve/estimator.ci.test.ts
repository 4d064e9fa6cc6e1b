/** Hash keys and workloads are seeded, so each test always gets the same figures. */
import { describe, expect, it, vi } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { combinePrefixReads } from '../../../../src/protocol/http/prefixReads.js';
import { Arena } from '../../../../src/store/arena.js';
import { HitRatioEstimator } from '../../../../src/store/curve/estimator.js';
import type { StoreOptions } from '../../../../src/store/store.js';
import { Disk } from '../../../model/support/disk.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { MIB, Rig } from '../../../support/rig.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { bytesOf, FLAG, OP, type Request, STATUS } from '../../../support/wire.js';

const MEMORY_BYTES = 8 * MIB;
const VALUE = new Uint8Array(4000);
/** About this many values fit. */
const CAPACITY = 1700;
const BATCH_KEYS = 200;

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

  /** Reads the keys and writes those that missed, one batch each second. */
  read(keys: readonly Key[], write: Partial<Request> = {}): void {
    for (let at = 0; at < keys.length; at += BATCH_KEYS) {
      const batch = keys.slice(at, at + BATCH_KEYS);
      const found = this.rig.run(batch.map((key) => ({ op: OP.GET, key, flags: FLAG.NO_VALUE })));
      const missed = batch.filter((_, n) => found[n]?.status !== STATUS.OK);
      this.write([...new Set(missed)], write);
    }
  }

  write(keys: readonly Key[], write: Partial<Request> = {}): void {
    this.rig.run(keys.map((key) => ({ op: OP.SET, key, value: VALUE, ...write })));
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

function deleteKey(app: Application, key: string): void {
  app.rig.delete(key);
  app.wait(1);
}

describe('HitRatioEstimator', () => {
  it('creates nothing for an unused store, and has no figures for it', () => {
    const app = new Application();
    const create = vi.spyOn(Arena, 'create');
    app.wait(120_000);
    expect(app.estimator.curve()).toMatchObject({ state: 'collecting', points: [] });
    expect(create).not.toHaveBeenCalled();
    create.mockRestore();
  });

  it('has a flat curve for a store that has room to spare and has stopped growing', () => {
    const app = new Application();
    app.read(keysOf('key', 150));
    app.wait(20 * 60_000);
    // Enough reads for the window to forget the filling. Those that miss store nothing.
    for (let round = 0; round < 8; round++)
      app.read([...keysOf('key', 150), ...keysOf('absent', 50)], {
        op: OP.DELETE,
        value: new Uint8Array(),
      });
    const { points, summary } = app.estimator.curve();
    expect(points.map(({ hit_ratio }) => hit_ratio)).toEqual([0.75, 0.75, 0.75, 0.75]);
    expect(summary).toMatch(/^No\. .* Half the memory would do as well\.$/);
  });

  it.each(
    nightlyAfterFirst([
      ['a third full', 0.3],
      ['more than half full', 0.55],
    ]),
  )('gives no advice to shrink a store that is %s and still filling slowly', (_, share) => {
    const app = new Application();
    const keys = keysOf('key', share * CAPACITY);
    app.read(keys);
    const runFor = (minutes: number, newKeys: number) => {
      for (let minute = 0; minute < minutes; minute++) {
        app.read([...keys.slice(0, 100), ...keysOf(`new:${minute}`, newKeys)]);
        app.wait(59_000);
      }
      return app.estimator.curve();
    };
    expect(runFor(20, 2)).toMatchObject({
      state: 'warming',
      summary: expect.not.stringContaining('would do as well'),
    });
    expect(runFor(20, 0).state).toBe('ready');
  });

  it('has no figures for a well-filled store with few reads', () => {
    const app = new Application();
    app.read(keysOf('key', 900), { value: new Uint8Array(5000) });
    expect(app.estimator.curve()).toMatchObject({ state: 'collecting', sampled_reads: 900 });
  });

  it.each(nightlyAfterFirst([1, 2]))('finds the curve of uniform reads, in %i arenas', (arenas) => {
    const app = new Application({ arenas, memoryBytes: arenas * MEMORY_BYTES });
    const keyCount = 1.7 * arenas * CAPACITY;
    app.read(app.randomKeys(keyCount, 5 * keyCount));
    expect(app.estimator.curve().state).toBe('warming');
    // The window forgets the time in which the caches were filling.
    app.wait(20 * 60_000);
    app.read(app.randomKeys(keyCount, 5000));
    expect(app.estimator.curve()).toMatchObject({
      state: 'ready',
      summary: expect.stringMatching(/^Yes/),
    });
    expect(app.gains()).toEqual([near(-31), 0, near(42), near(42)]);
  });

  it.each<[string, (app: Application, keys: string[]) => unknown, number]>([
    ['stay', () => {}, 67],
    ['expire', (app) => app.wait(120_000), 0],
    ['are deleted', (app, keys) => keys.map((key) => deleteKey(app, key)), 0],
    ['are cleared', (app) => app.rig.clear(), 0],
  ])('knows what a larger cache gains if the keys %s between reads', (_, remove, gain) => {
    const app = new Application();
    const keys = keysOf('key', 3 * CAPACITY);
    for (let round = 0; round < 3; round++) {
      app.read(keys, { ttlMs: 100_000 });
      remove(app, keys);
      app.wait(1000);
    }
    const { points } = app.estimator.curve();
    expect(100 * (points[3]?.hit_ratio ?? Number.NaN)).toEqual(near(gain));
  });

  it('does not renew a TTL in a cache that needed no refill', () => {
    const app = new Application();
    for (let round = 0; round < 4; round++) {
      app.read(keysOf('key', 3 * CAPACITY), { ttlMs: 100_000 });
      app.wait(40_000);
    }
    expect(100 * (app.estimator.curve().points[3]?.hit_ratio ?? 0)).toEqual(near(50));
  });

  it('protects a quota from writes that are never read', () => {
    const app = new Application({ quotas: [{ database: 1, bytes: 3 * MIB, mode: 'evict' }] });
    const keys = keysOf('key', 200).map((key) => storedKey(1, bytesOf(key)));
    for (let round = 0; round < 6; round++) {
      app.read(keys);
      for (let batch = 0; batch < 15; batch++) app.write(keysOf(`${round}:${batch}`, BATCH_KEYS));
    }
    expect(app.gains()).toEqual([0, 0, 0, 0]);
    expect(app.estimator.curve().points[0]?.hit_ratio).toBeCloseTo(5 / 6);
  });

  it('gives an estimate again after a quota has changed', () => {
    const app = new Application();
    const run = (): number[] => {
      for (let second = 0; second < 300; second++) app.read(app.randomKeys(1.5 * CAPACITY));
      return app.gains();
    };
    const before = run();
    expect(before).toHaveLength(4);
    app.rig.store.setQuotas([{ database: 1, bytes: MIB, mode: 'evict' }]);
    expect(run()).toEqual(before.map(near));
    expect(app.log.warn).not.toHaveBeenCalled();
  });

  it('counts a read from the disk tier as a miss', () => {
    const tier = { minValueBytes: 256, stubs: 4000 };
    const app = new Application({ tier, feedBytes: 4 * MIB });
    app.rig.store.publish(true);
    app.rig.disk = new Disk(tier.minValueBytes);
    const keyCount = 1.5 * CAPACITY;
    for (const key of keysOf('key', keyCount)) {
      app.rig.set(key, VALUE);
      app.wait(2);
    }
    for (let second = 0; second < 30; second++) {
      for (const key of app.randomKeys(keyCount)) expect(app.rig.get(key)).toBeDefined();
      app.wait(1000);
    }
    const ratios = app.estimator.curve().points.map(({ hit_ratio }) => 100 * hit_ratio);
    expect(ratios).toEqual([near(30), near(66), near(100), near(100)]);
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

describe('the reads by prefix', () => {
  function reportOf({ estimator }: Application) {
    const node = { enabled: true, window_ms: 0, prefixes: [], ...estimator.readsByPrefix() };
    const { summary, prefixes } = combinePrefixReads([node]);
    return { summary, rows: Object.fromEntries(prefixes.map((row) => [row.prefix, row])) };
  }

  it('tell the causes of misses apart', () => {
    const app = new Application();
    const miss = (keys: readonly Key[]) => app.rig.run(keys.map((key) => ({ op: OP.GET, key })));
    const cleared = keysOf('cleared', 20).map((key) => storedKey(3, bytesOf(key)));
    app.write(keysOf('evicted', 20));
    for (let n = 0; n < 20; n++) app.write(keysOf(`filler:${1000 + n}`, BATCH_KEYS));
    app.write(keysOf('expired', 20), { ttlMs: 1500 });
    app.write([...keysOf('deleted', 20), ...cleared]);
    for (const key of keysOf('deleted', 20)) deleteKey(app, key);
    app.rig.run([{ op: OP.CLEAR, encoding: 4 }]);
    app.wait(5000);
    miss([...['evicted', 'expired', 'deleted', 'new'].flatMap((it) => keysOf(it, 20)), ...cleared]);
    app.wait(1000);
    expect(reportOf(app).rows).toMatchObject({
      'evicted:': { causes: { evicted: 1 } },
      'expired:': { causes: { expired: 1 } },
      'deleted:': { causes: { deleted: 1 } },
      'cleared:': { database: 3, causes: { deleted: 1 } },
      'new:': { hit_ratio: 0, causes: { never_stored: 1 } },
    });
    app.wait(15 * 60_000);
    expect(reportOf(app)).toEqual({ summary: expect.stringMatching(/^No key was read/), rows: {} });
  });

  it('count one hot key as well as many cold ones, and name the cause', () => {
    const app = new Application();
    app.write(['product:1']);
    for (let n = 0; n < 200; n++) {
      const keys = keysOf(`search:${1000 + n}`, 100).flatMap((key) => [key, 'product:1']);
      app.rig.run(keys.map((key) => ({ op: OP.GET, key, flags: FLAG.NO_VALUE })));
      app.wait(50);
    }
    const { summary, rows } = reportOf(app);
    const reads = expect.toSatisfy((count) => Math.abs(count - 20_000) < 3000);
    expect(rows).toMatchObject({
      'product:': { reads, hit_ratio: 1 },
      'search:': { reads, hit_ratio: 0 },
    });
    expect(summary).toMatch(/"search:" cause 100% of the misses.*never stored/);
  });
});
