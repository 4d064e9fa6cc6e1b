/** Excess tombstones and expired items are evicted before any live key. */
import { describe, expect, test } from 'vitest';
import { POLICIES } from '../../../src/config/config.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { Disk } from '../../model/support/disk.js';
import { describeBuilds, type Open } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { FLAG, OP, type Request, STATUS } from '../../support/wire.js';

const PEEK = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
const ROUNDS = 400;
const BATCH = 100;
const KEYS_PER_ROUND = 3;
const KEYS = ROUNDS * KEYS_PER_ROUND;
const TTL_MS = 2;

const name = (kind: string, n: number): string => `${kind} ${n}`.padEnd(90, '.');
const times = <T>(count: number, make: (n: number) => T): T[] =>
  Array.from({ length: count }, (_, n) => make(n));

/** Two lanes of a replicated store, which take turns. */
class Lanes {
  readonly rig: Rig;
  readonly #rigs: readonly Rig[];
  #turn = 0;

  constructor(open: Open, options: Partial<StoreOptions>) {
    const geometry = { memoryBytes: 3 * MIB, segmentBytes: 8192, feedBytes: MIB, lanes: 2 };
    this.rig = open({ ...geometry, maxValueBytes: 4096, ...options });
    this.rig.store.publish(true, 'peers');
    if (options.tier !== undefined) {
      this.rig.disk = new Disk(options.tier.minValueBytes);
      this.rig.store.publish(true);
    }
    this.#rigs = [this.rig, this.rig.onLane(1)];
  }

  /** Runs the requests a millisecond after the previous ones. */
  run(requests: readonly Request[]) {
    const lane = this.#turn++ % 2;
    for (const rig of this.#rigs) rig.nowMs++;
    const responses = (this.#rigs[lane] as Rig).run(requests);
    for (const feed of this.rig.store.openFeeds(lane, 'peers')) {
      feed.skip();
      feed.release();
    }
    return responses;
  }

  /** Writes keys that are never read, each few followed by the requests of `flood`. */
  write(flood: (n: number) => Request, afterRound = (): void => {}): void {
    for (let round = 0; round < ROUNDS; round++) {
      const keys = times(KEYS_PER_ROUND, (n) => name('live', round * KEYS_PER_ROUND + n));
      this.run([
        ...keys.map((key) => ({ op: OP.SET, key, value: 'v'.repeat(300) })),
        ...times(BATCH, (n) => flood(round * BATCH + n)),
      ]);
      afterRound();
    }
  }

  peek(kind: string, first: number, count: number) {
    return this.run(times(count, (n) => ({ op: OP.GET, key: name(kind, first + n), flags: PEEK })));
  }

  /** The keys of `write` that are no longer in memory. */
  lost(): number {
    const missing = this.peek('live', 0, KEYS).filter(({ status }) => status !== STATUS.OK);
    return missing.length + this.rig.store.stats().tier.demoted;
  }

  tombstonesOf(kind: string, first: number, count: number): number {
    return this.peek(kind, first, count).filter(({ version }) => version !== undefined).length;
  }
}

const remove = (n: number): Request => ({ op: OP.DELETE, key: name('gone', n) });
const setBrief = (n: number): Request => {
  return { op: OP.SET, key: name('brief', n), value: 'v', ttlMs: TTL_MS };
};

const STORES: [string, Partial<StoreOptions>][] = [
  ...POLICIES.map((policy): [string, Partial<StoreOptions>] => [policy, { policy }]),
  ['an item limit', { maxItems: KEYS + 800 }],
  ['a disk tier', { tier: { minValueBytes: 256, stubs: 1000 } }],
];

describeBuilds('live keys', (open) => {
  describe.each(STORES)('with %s', (_, options) => {
    test('outlive deletes of absent keys, of which the newest stay', () => {
      const lanes = new Lanes(open, options);
      lanes.write(remove);
      expect(lanes.lost()).toBe(0);
      expect(lanes.tombstonesOf('gone', 0, 1000)).toBe(0);
      expect(lanes.tombstonesOf('gone', ROUNDS * BATCH - 1000, 1000)).toBe(1000);
    });

    test('outlive expired keys in the same segments', () => {
      const lanes = new Lanes(open, options);
      lanes.write(setBrief);
      expect(lanes.lost()).toBe(0);
    });

    test('outlive expiry tombstones, and so do older deletes', () => {
      const lanes = new Lanes(open, options);
      const { rig } = lanes;
      lanes.run(times(BATCH, remove));
      lanes.write(setBrief, () => rig.lane.sweep(rig.nowMs, rig.lane.sweepLines() >> 3));
      expect(rig.store.stats().tombstones).toBeGreaterThan(5000);
      expect(lanes.lost()).toBe(0);
      expect(lanes.tombstonesOf('gone', 0, BATCH)).toBe(BATCH);
    });
  });

  test.each(nightlyAfterFirst(POLICIES))(
    'at the item limit outlive deletes of absent keys (%s)',
    (policy) => {
      const lanes = new Lanes(open, { policy, maxItems: KEYS });
      lanes.write(remove);
      lanes.run(times(BATCH, (n) => ({ op: OP.SET, key: name('gone', ROUNDS * BATCH - 1 - n) })));
      const { items, tombstones, evicted } = lanes.rig.store.stats();
      expect(items - tombstones).toBe(KEYS);
      expect(evicted.chain).toBe(0);
    },
  );

  test('outlive expired keys in a table that takes long to sweep', () => {
    const lanes = new Lanes(open, { memoryBytes: 24 * MIB, segmentBytes: 128 * 1024 });
    lanes.write((n) => ({ ...setBrief(n), value: 'v'.repeat(600) }));
    expect(lanes.lost()).toBe(0);
  });

  test('outlive tombstones that fill the table before the memory', () => {
    const lanes = new Lanes(open, { memoryBytes: 2 * MIB });
    lanes.run(times(KEYS, (n) => ({ op: OP.SET, key: name('live', n) })));
    for (let high = 0; high < 255; high++)
      lanes.run(times(256, (low) => ({ op: OP.DELETE, key: Uint8Array.of(high, low) })));
    expect(lanes.rig.store.stats().evicted.chain).toBeGreaterThan(0);
    expect(lanes.lost()).toBe(0);
  });
});

describeBuilds('a full store', (open) => {
  test.each(nightlyAfterFirst(POLICIES))(
    'keeps the protected share of many tombstones (%s)',
    (policy) => {
      const lanes = new Lanes(open, { policy });
      lanes.write((n) => (n % 2 ? remove(n) : { op: OP.SET, key: name('new', n), value: 'v' }));
      const { items, tombstones } = lanes.rig.store.stats();
      expect(tombstones / items).toBeGreaterThan(0.12);
      expect(tombstones / items).toBeLessThan(0.18);
    },
  );
});
