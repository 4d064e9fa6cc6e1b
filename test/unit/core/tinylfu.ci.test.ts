import { expect, test } from 'vitest';
import { type Random, seededRandom } from '../../../src/base/random.js';
import type { Policy } from '../../../src/config/config.js';
import type { Arena } from '../../../src/store/arena.js';
import { describeBuilds, type Open } from '../../support/builds.js';
import {
  addToRegion,
  countedRegions,
  probationTick,
  scannedRegions,
  sketchCounts,
  windowShare,
} from '../../support/regions.js';
import { MIB, type Rig } from '../../support/rig.js';
import { steadySeed } from '../../support/seed.js';
import { FLAG, OP, STATUS } from '../../support/wire.js';
import { zipf } from '../../support/zipf.js';

const PROBATION = 2;
const ITEMS = 400;
const BOUNDED = { memoryBytes: MIB, segmentBytes: 4096, maxItems: ITEMS };

/** Runs a cache-aside workload (every miss is followed by a write) and returns the hit count. */
function hitsOf(rig: Rig, keys: Iterable<number>): number {
  let hits = 0;
  for (const key of keys) {
    if (rig.call({ op: OP.GET, key: `key ${key}` }).status === STATUS.OK) hits++;
    else rig.call({ op: OP.SET, key: `key ${key}`, value: 'v'.repeat(60) });
  }
  return hits;
}

function* take(count: number, next: (index: number) => number): Generator<number> {
  for (let index = 0; index < count; index++) yield next(index);
}

function hitsUnder(open: Open, policy: Policy, keys: Iterable<number>): number {
  return hitsOf(open({ ...BOUNDED, policy }), keys);
}

/** Runs one random operation on one of `keys` keys. */
function runRandomOperation(rig: Rig, random: Random, keys: number): void {
  const key = `key ${random.below(keys)}`;
  const value = 'x'.repeat(random.below(random.below(30) === 0 ? 6000 : 200));
  const ttl = { flags: FLAG.TTL, ttlMs: 1 + random.below(3000) };
  rig.nowMs += random.below(3);
  const roll = random.below(100);
  if (roll < 45) rig.get(key);
  else if (roll < 70) rig.call({ op: OP.SET, key, value });
  else if (roll < 80) rig.call({ op: OP.SET, key, value, ...ttl });
  else if (roll < 88) rig.call({ op: OP.TOUCH, key, ...ttl });
  else if (roll < 93) rig.delete(key);
  else if (roll < 99) rig.firstLane.sweep(rig.nowMs, 16);
  else if (random.below(400) === 0) rig.clear();
}

/** Asserts that the region counters match the items' policy states and cover every item. */
function expectExactRegions(arena: Arena): void {
  const [out, ...regions] = countedRegions(arena);
  expect([0, ...regions]).toEqual(scannedRegions(arena));
  expect(out).toBe(0);
  expect(regions.reduce((sum, items) => sum + items, 0)).toBe(arena.stats().items);
}

describeBuilds('tinylfu', (open) => {
  test.each([300, undefined])('keeps exact region counts (maxItems %s)', (maxItems) => {
    const memory = { memoryBytes: 900_000, segmentBytes: 4096, lanes: 2 };
    const first = open({ ...memory, policy: 'tinylfu', maxItems });
    const random = seededRandom(steadySeed);
    const second = first.onLane(1);
    for (let index = 0; index < 40_000; index++) {
      const rig = random.below(3) === 0 ? second : first;
      rig.nowMs = Math.max(first.nowMs, second.nowMs);
      runRandomOperation(rig, random, 12_000);
      if (index % 4000 === 0) expectExactRegions(first.arena);
    }
    expectExactRegions(first.arena);
    expect(first.arena.stats().evicted.policy).toBeGreaterThan(200);
  });

  test('keeps a valid probation clock with more than 2^24 items', () => {
    const rig = open({ ...BOUNDED, policy: 'tinylfu' });
    addToRegion(rig.arena, PROBATION, 2 ** 24 + 1);
    for (let n = 0; n < 100; n++) rig.set(`key ${n}`, 'v');
    expect(probationTick(rig.arena)).toBe(0);
  });

  test('has a 1% window and protects at most 80% of the rest', () => {
    const rig = open({ ...BOUNDED, policy: 'tinylfu' });
    const draw = zipf(2000, 0.9, seededRandom(steadySeed));
    // Fewer than the ten requests per item after which hill climbing starts.
    hitsOf(rig, take(ITEMS * 9, draw));
    expect(windowShare(rig.arena)).toBe(0);
    const [, window, probation, protected_] = countedRegions(rig.arena);
    expect(window).toBe(ITEMS / 100);
    expect(protected_).toBeLessThanOrEqual(0.8 * 0.99 * ITEMS + 16);
    expect(probation).toBeGreaterThanOrEqual(0.2 * 0.99 * ITEMS - 16);
  });

  test('counts a key once per quarter of a block, saturating at 15', () => {
    const rig = open({ ...BOUNDED, policy: 'tinylfu' });
    rig.set('key', 'v');
    for (let reads = 0; reads < 6; reads++) rig.get('key');
    const counts = sketchCounts(rig.arena);
    expect(counts.map(({ quarter, count }) => [quarter, count])).toEqual([
      [0, 7],
      [1, 7],
      [2, 7],
      [3, 7],
    ]);
    expect(new Set(counts.map(({ block }) => block)).size).toBe(1);
    for (let reads = 0; reads < 20; reads++) rig.get('key');
    expect(sketchCounts(rig.arena).map(({ count }) => count)).toEqual([15, 15, 15, 15]);
  });

  test('halves all counters after ten requests per item', () => {
    const rig = open({ ...BOUNDED, maxItems: 100, policy: 'tinylfu' });
    const sum = () => sketchCounts(rig.arena).reduce((all, { count }) => all + count, 0);
    let peak = 0;
    let before = 0;
    let index = 0;
    for (let now = sum(); now >= before && index < 2000; now = sum()) {
      before = now;
      peak = Math.max(peak, before);
      // A sum is costly, so it follows each write only where the halving is expected.
      const end = index + (index < 980 ? 20 : 1);
      while (index < end) rig.set(`key ${index++}`, 'v');
    }
    expect(index).toBeGreaterThan(990);
    expect(index).toBeLessThan(1010);
    expect(sum()).toBeLessThan(peak * 0.55);
  });

  test('hits on a loop slightly larger than the cache, unlike lru', () => {
    const keys = Math.round(ITEMS * 1.25);
    const loop = () => take(keys * 40, (index) => index % keys);
    expect(hitsUnder(open, 'lru', loop())).toBeLessThan(keys * 40 * 0.02);
    expect(hitsUnder(open, 'tinylfu', loop())).toBeGreaterThan(keys * 40 * 0.6);
  });

  test('is scan resistant', () => {
    const popular = () => zipf(4000, 0.9, seededRandom(steadySeed));
    const withScans = (draw = popular()) =>
      take(40_000, (index) => (index % 2000 < 800 ? 10_000 + index : draw()));
    // The same reads without the scans. Over 40 seeds, the ratio was 0.962 ± 0.006.
    const quiet = hitsUnder(open, 'tinylfu', take(24_000, popular()));
    const through = hitsUnder(open, 'tinylfu', withScans());
    expect(through).toBeGreaterThan(quiet * 0.92);
    expect(through).toBeGreaterThan(hitsUnder(open, 'lru', withScans()) * 1.15);
  });

  test('grows the window more for recency than for frequency workloads @nightly', () => {
    const recent = open({ ...BOUNDED, policy: 'tinylfu' });
    // Each key is hot for a short time and then never requested again.
    const random = seededRandom(steadySeed);
    hitsOf(
      recent,
      take(150_000, (index) => Math.floor(index / 8) - random.below(ITEMS)),
    );
    expect(windowShare(recent.arena)).toBeGreaterThan(0.3);
    const popular = open({ ...BOUNDED, policy: 'tinylfu' });
    hitsOf(popular, take(150_000, zipf(5000, 1, seededRandom(steadySeed))));
    expect(windowShare(popular.arena)).toBeLessThan(windowShare(recent.arena));
  });
});
