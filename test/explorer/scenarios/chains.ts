/** Races on bucket chains: free entries, overflow buckets, and eviction from a full chain. */

import type { Fixture } from '../fixture.js';
import { findKeys, placementOf } from '../keyPlacement.js';
import { filler, get, incr, remove, set, swap } from '../requests.js';
import { type CoverageGoal, type Scenario, sends, sendsFor } from '../scenario.js';

/** Entries per bucket, excluding overflow buckets. */
const BUCKET_ENTRIES = 15;

/** Two keys with the same tag and bucket for any bucket count below 4096. */
const COLLIDING = ['twin 29008', 'twin 45479'] as const;

/** Chooses `count` keys that hash to one bucket and sets the first `present` of them. */
export function fillBucket(fixture: Fixture, count: number, present: number): void {
  const { bucket } = placementOf(fixture.world, 'k');
  fixture.world.keys.push(
    ...findKeys(fixture.world, count, (placement) => placement.bucket === bucket),
  );
  for (const key of fixture.world.keys.slice(0, present)) fixture.run(0, set(key, `old ${key}`));
}

const key = (keys: readonly string[], n: number): string => keys[n] ?? '';

/** Sets up a full chain in a full arena. */
function fillBucketAndArena(fixture: Fixture): void {
  fixture.fillUntil(
    0,
    (n) => filler(n),
    () => fixture.evictions() > 0,
  );
  fixture.run(0, filler(9999));
  fillBucket(fixture, BUCKET_ENTRIES + 2, BUCKET_ENTRIES);
}

/**
 * Fills the first two buckets with items large enough that they share an overflow bucket. Each
 * bucket gets `BUCKET_ENTRIES + 1` keys, the last of which is not set yet.
 */
function fillAdjacentBuckets(fixture: Fixture): void {
  for (const home of [0, 1]) {
    const keys = findKeys(fixture.world, BUCKET_ENTRIES + 1, ({ bucket }) => bucket === home);
    fixture.world.keys.push(...keys);
    for (const key of keys.slice(0, BUCKET_ENTRIES))
      fixture.run(0, set(key, `old ${key}`.padEnd(300)));
  }
}

const lastOf = (keys: readonly string[], home: number): string =>
  key(keys, home * (BUCKET_ENTRIES + 1) + BUCKET_ENTRIES);

const overflows =
  (count: number): CoverageGoal =>
  (fixture) =>
    fixture.header('H_OVERFLOWS') === count;
const grew: CoverageGoal = (fixture) => fixture.header('H_OVERFLOWS') > 0;
const chainEvicted: CoverageGoal = (fixture) => fixture.countedSince('EVICTED_CHAIN') > 0;

export const CHAIN_SCENARIOS: readonly Scenario[] = [
  {
    name: 'the last free entry of a bucket',
    setup: (fixture) => fillBucket(fixture, BUCKET_ENTRIES + 1, BUCKET_ENTRIES - 1),
    actors: [
      sendsFor((keys) => [set(key(keys, 14), 'a'), get(key(keys, 15))]),
      sendsFor((keys) => [set(key(keys, 15), 'b'), get(key(keys, 14))]),
    ],
    coverage: { 'a bucket was linked': grew },
  },
  {
    name: 'an overflow bucket that two lanes link',
    setup: (fixture) => fillBucket(fixture, BUCKET_ENTRIES + 2, BUCKET_ENTRIES),
    actors: [
      sendsFor((keys) => [set(key(keys, 15), 'a'), get(key(keys, 16))]),
      sendsFor((keys) => [set(key(keys, 16), 'b'), get(key(keys, 15))]),
    ],
    coverage: { 'a bucket was linked': grew },
  },
  {
    name: 'an overflow bucket that two chains share',
    setup: fillAdjacentBuckets,
    actors: [
      sendsFor((keys) => [set(lastOf(keys, 0), 'a'), get(lastOf(keys, 1))]),
      sendsFor((keys) => [set(lastOf(keys, 1), 'b'), get(lastOf(keys, 0))]),
    ],
    coverage: { 'the chains share one': overflows(1), 'each chain has its own': overflows(2) },
  },
  {
    name: 'one key into a full bucket, twice',
    setup: (fixture) => fillBucket(fixture, BUCKET_ENTRIES + 1, BUCKET_ENTRIES),
    actors: [
      sendsFor((keys) => [incr(key(keys, 15)), get(key(keys, 15))]),
      sendsFor((keys) => [incr(key(keys, 15)), get(key(keys, 15))]),
    ],
    coverage: { 'a bucket was linked': grew },
  },
  {
    name: 'one key inserted into a bucket and its overflow bucket',
    setup: (fixture) => fillBucket(fixture, BUCKET_ENTRIES + 1, BUCKET_ENTRIES),
    actors: [
      sendsFor((keys) => [remove(key(keys, 3)), set(key(keys, 15), 'a')]),
      sendsFor((keys) => [set(key(keys, 15), 'b'), get(key(keys, 15))]),
    ],
  },
  {
    name: 'two keys with the same tag',
    setup: (fixture) => {
      const [a, b] = COLLIDING.map((twin) => placementOf(fixture.world, twin));
      if (a?.tag !== b?.tag || a?.bucket !== b?.bucket) throw new Error('the keys do not collide');
    },
    actors: [
      sends(set(COLLIDING[0], 'a'), remove(COLLIDING[0]), set(COLLIDING[0], 'c')),
      sends(set(COLLIDING[1], 'b'), get(COLLIDING[0])),
    ],
  },
  {
    name: 'chain eviction against overwrite',
    arena: { memoryBytes: 310_000, policy: 'fifo' },
    setup: fillBucketAndArena,
    actors: [
      sendsFor((keys) => [set(key(keys, 15), 'a')]),
      sendsFor((keys) => [swap(key(keys, 0), 'b'), get(key(keys, 0))]),
    ],
    coverage: { 'an item was evicted from the chain': chainEvicted },
  },
  {
    name: 'chain eviction by two lanes',
    arena: { memoryBytes: 310_000, policy: 'fifo' },
    setup: fillBucketAndArena,
    actors: [
      sendsFor((keys) => [set(key(keys, 15), 'a'), get(key(keys, 16))]),
      sendsFor((keys) => [set(key(keys, 16), 'b'), get(key(keys, 15))]),
    ],
    coverage: { 'an item was evicted from the chain': chainEvicted },
  },
  {
    name: 'chain eviction against delete and insert',
    arena: { memoryBytes: 310_000, policy: 'fifo' },
    setup: fillBucketAndArena,
    actors: [
      sendsFor((keys) => [set(key(keys, 15), 'a')]),
      sendsFor((keys) => [remove(key(keys, 0)), set(key(keys, 0), 'b')]),
    ],
    coverage: { 'an item was evicted from the chain': chainEvicted },
  },
  {
    name: 'scan against inserts and deletes',
    setup: (fixture) => fillBucket(fixture, 6, 4),
    actors: [
      function* (actor) {
        yield* actor.scan(2);
      },
      sendsFor((keys) => [
        remove(key(keys, 1)),
        set(key(keys, 4), 'b'),
        set(key(keys, 1), 'b'),
        remove(key(keys, 3)),
      ]),
    ],
  },
];
