import { expect, test } from 'vitest';
import { evictions } from '../../../bench/lib/evictions.js';
import { seededRandom } from '../../../src/base/random.js';
import { POLICIES } from '../../../src/config/config.js';
import { describeBuilds } from '../../support/builds.js';
import { MIB, type Rig } from '../../support/rig.js';
import { bySet, nightlyAfterFirst } from '../../support/sets.js';
import { OP, STATUS } from '../../support/wire.js';
import { zipf } from '../../support/zipf.js';

/** Policies that never evict a new item before older ones. */
const ALWAYS_ADMITTING = ['s3fifo', 'lru', 'fifo'] as const;

/** Hit ratio of a cache-aside workload: every miss is followed by a write. */
function hitRatio(rig: Rig, keys: Iterable<number>): number {
  let hits = 0;
  let reads = 0;
  for (const key of keys) {
    reads++;
    if (rig.call({ op: OP.GET, key: `key ${key}` }).status === STATUS.OK) hits++;
    else rig.call({ op: OP.SET, key: `key ${key}`, value: 'v'.repeat(200) });
  }
  return hits / reads;
}

/** A Zipf workload interleaved with scans of keys that are requested only once. */
function* withScans(count: number): Generator<number> {
  const random = seededRandom(7);
  const draw = zipf(20_000, 0.9, random);
  let once = 1_000_000;
  for (let index = 0; index < count; index++) {
    if (index % 10_000 < 4000) yield once++;
    else yield draw();
  }
}

/** Writes keys `from` to `to` - 1 with values of `valueBytes` bytes. */
function fill(rig: Rig, from: number, to: number, valueBytes: number): void {
  const value = 'x'.repeat(valueBytes);
  for (let first = from; first < to; first += 100) {
    const keys = Array.from({ length: 100 }, (_, n) => `${first + n}`.padStart(16, '.'));
    rig.run(keys.map((key) => ({ op: OP.SET, key, value })));
  }
}

/** Mean number of buckets that a lookup of an absent key visits. */
function chainLength({ arena }: Rig): number {
  const words = new Uint32Array(arena.handle.memory.buffer);
  const wordAt = (at: number): number => words[at / 4] ?? 0;
  const chains = wordAt(arena.constant('H_TABLE_BUCKETS'));
  let buckets = 0;
  for (let n = 0; n < chains; n++) {
    let bucket = wordAt(arena.constant('H_TABLE_AT')) + n * arena.constant('BUCKET_BYTES');
    for (; bucket !== 0; bucket = wordAt(bucket + arena.constant('BUCKET_LINK'))) buckets++;
  }
  return buckets / chains;
}

describeBuilds('an arena that is not full', (open) => {
  test.each(POLICIES)('reuses overwritten segments before untouched ones (%s)', (policy) => {
    const rig = open({ memoryBytes: 16 * MIB, policy });
    rig.set('cold', 'kept');
    for (let round = 0; round < 40; round++) fill(rig, 0, 100, 1000);
    const { segments, items } = rig.arena.stats();
    // The rounds wrote 4 MB, of which 100 KB are live.
    expect((segments.total - segments.free) * segments.bytes).toBeLessThan(MIB);
    expect([items, rig.get('cold'), evictions(rig.arena)]).toEqual([101, 'kept', 0]);
  });
});

describeBuilds('a full arena in steady state', (open) => {
  test.each([100, 150])('averages two buckets per chain (%i-byte values)', (valueBytes) => {
    const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 4096 });
    fill(rig, 0, 100_000, valueBytes);
    const { evicted, memory, items } = rig.arena.stats();
    expect(chainLength(rig)).toBeLessThan(2.4);
    expect(memory.parts.table / items).toBeLessThan(14.5);
    expect(evicted.chain).toBeLessThan(evicted.policy / 15);
  });

  test('keeps densely packed hot items', () => {
    const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 16_384, policy: 's3fifo' });
    const hotKeys = Array.from({ length: 2000 }, (_, n) => `proved ${n}`);
    rig.run(hotKeys.map((key) => ({ op: OP.SET, key, value: 'x'.repeat(100) })));
    rig.run(hotKeys.map((key) => ({ op: OP.GET, key })));
    fill(rig, 0, 20_000, 100);
    const { evicted } = rig.arena.stats();
    expect(evicted.policy).toBeGreaterThan(5000);
    expect(evicted.forced).toBe(0);
  });

  test('never evicts a fresh write from a chain, despite a tiny small pool', () => {
    const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 4096 });
    let lost = 0;
    for (let first = 0; first < 120_000; first += 200) {
      fill(rig, first, first + 200, 100);
      // The reads promote these items and fill the main pool.
      const keys = Array.from({ length: 200 }, (_, n) => `${first + n}`.padStart(16, '.'));
      const responses = rig.run(keys.map((key) => ({ op: OP.GET, key })));
      lost += responses.filter(({ status }) => status !== STATUS.OK).length;
    }
    expect(rig.arena.stats().evicted.chain).toBeGreaterThan(100);
    expect(lost).toBe(0);
  });

  test('evicts unread items from a chain before items that had a hit', () => {
    const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 4096 });
    const hotKeys = Array.from({ length: 2000 }, (_, n) => `proved ${n}`);
    for (const key of hotKeys) {
      rig.set(key, 'x'.repeat(100));
      rig.get(key);
      rig.set(`beside ${key}`, 'x'.repeat(100));
    }
    fill(rig, 0, 100_000, 100);
    expect(rig.arena.stats().evicted.chain).toBeGreaterThan(100);
    expect(hotKeys.filter((key) => rig.get(key) === undefined)).toEqual([]);
  });
});

describeBuilds('a full arena', (open) => {
  test('evicts and never fails a write that fits', () => {
    for (const policy of nightlyAfterFirst(POLICIES)) {
      const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 8192, policy });
      const random = seededRandom(11);
      for (let index = 0; index < 30_000; index++) {
        const length = random.below(random.below(20) === 0 ? 20_000 : 300);
        const response = rig.call({ op: OP.SET, key: `key ${index}`, value: 'x'.repeat(length) });
        expect(response.status).toBe(STATUS.OK);
      }
      expect(evictions(rig.arena)).toBeGreaterThan(10_000);
      expect(rig.get('key 29999')).toBeDefined();
    }
  });

  test.each(bySet({ quick: POLICIES.slice(0, 1), nightly: [...POLICIES] }))(
    'never exceeds maxItems (%s)',
    (policy) => {
      const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 4096, policy, maxItems: 500 });
      const random = seededRandom(3);
      const draw = zipf(5000, 0.9, random);
      let maxCount = 0;
      for (let index = 0; index < bySet({ ci: 4000, nightly: 20_000 }); index++) {
        const key = `key ${draw()}`;
        if (rig.call({ op: OP.GET, key }).status === STATUS.OK) continue;
        expect(rig.call({ op: OP.SET, key, value: 'x'.repeat(random.below(300)) }).status).toBe(0);
        maxCount = Math.max(maxCount, rig.arena.stats().items);
      }
      expect(maxCount).toBe(500);
    },
  );

  test('stays within its budget and is mostly filled with live items', () => {
    const rig = open({ memoryBytes: 4 * MIB, segmentBytes: 8192 });
    for (let index = 0; index < 100_000; index++) {
      rig.call({ op: OP.SET, key: `key ${index}`, value: 'x'.repeat(100 + (index % 100)) });
    }
    const { itemBytes, memory } = rig.arena.stats();
    expect(itemBytes).toBeLessThanOrEqual(memory.storeBytes);
    expect(itemBytes).toBeGreaterThan(memory.storeBytes * 0.6);
  });

  test('does not evict other keys when a few are overwritten repeatedly', () => {
    const rig = open({ memoryBytes: 4 * MIB, segmentBytes: 8192 });
    const value = 'x'.repeat(200);
    for (let index = 0; index < 8000; index++) {
      rig.call({ op: OP.SET, key: `key ${index}`, value });
    }
    expect(evictions(rig.arena)).toBe(0);
    for (let index = 0; index < 200_000; index++) {
      rig.call({ op: OP.SET, key: `key ${index % 500}`, value });
    }
    let remaining = 0;
    for (let index = 0; index < 8000; index++) {
      if (rig.call({ op: OP.GET, key: `key ${index}` }).status === STATUS.OK) remaining++;
    }
    expect(remaining).toBeGreaterThan(7200);
  });

  test.each(bySet({ quick: ALWAYS_ADMITTING.slice(0, 1), nightly: [...ALWAYS_ADMITTING] }))(
    'serves a key right after its write (%s)',
    (policy) => {
      const rig = open({ memoryBytes: 2 * MIB, segmentBytes: 8192, policy });
      let lost = 0;
      for (let index = 0; index < 20_000; index++) {
        rig.call({ op: OP.SET, key: `key ${index}`, value: 'x'.repeat(300) });
        if (rig.call({ op: OP.GET, key: `key ${index}` }).status !== STATUS.OK) lost++;
      }
      expect(lost).toBe(0);
    },
  );

  test('s3fifo ignores a hit that closely follows the insert, but not a later one', () => {
    const rig = open({ memoryBytes: MIB, segmentBytes: 4096 });
    fill(rig, 0, 4000, 300);
    for (const key of ['early', 'late']) rig.set(key, 'v');
    rig.get('early');
    fill(rig, 4000, 4200, 300);
    rig.get('late');
    fill(rig, 4200, 8000, 300);
    expect([rig.get('early'), rig.get('late')]).toEqual([undefined, 'v']);
  });

  test.each([
    { reads: 20, pauseMs: 0 },
    { reads: 1, pauseMs: 1000 },
  ])('s3fifo keeps a new key with $reads reads after $pauseMs ms', ({ reads, pauseMs }) => {
    const rig = open({ memoryBytes: MIB, segmentBytes: 4096 });
    fill(rig, 0, 4000, 300);
    rig.set('session', 'v');
    rig.nowMs += pauseMs;
    for (let read = 0; read < reads; read++) rig.get('session');
    fill(rig, 4000, 8000, 300);
    expect(rig.get('session')).toBe('v');
  });

  test('s3fifo has a higher hit ratio than fifo on a workload with scans', () => {
    const memory = { memoryBytes: MIB, segmentBytes: 4096 };
    const s3fifo = hitRatio(open({ ...memory, policy: 's3fifo' }), withScans(60_000));
    const fifo = hitRatio(open({ ...memory, policy: 'fifo' }), withScans(60_000));
    expect(s3fifo).toBeGreaterThan(fifo * 1.1);
  });

  test('bounds the cleaning work of a single write', () => {
    const rig = open({ memoryBytes: 4 * MIB, segmentBytes: 8192 });
    for (let index = 0; index < 60_000; index++) {
      rig.call({ op: OP.SET, key: `key ${index}`, value: 'x'.repeat(100) });
      rig.call({ op: OP.GET, key: `key ${index}` });
      rig.call({ op: OP.GET, key: `key ${index}` });
    }
    let worst = 0;
    for (let index = 0; index < 3000; index++) {
      const before = rig.arena.stats();
      rig.call({ op: OP.SET, key: `late ${index}`, value: 'x'.repeat(100) });
      const after = rig.arena.stats();
      worst = Math.max(worst, after.segmentsReclaimed - before.segmentsReclaimed);
    }
    expect(worst).toBeLessThanOrEqual(16);
  });

  test('rejects a value that can never fit and keeps serving', () => {
    const rig = open({ memoryBytes: MIB, segmentBytes: 4096, maxValueBytes: 8 * MIB });
    for (let round = 0; round < 20; round++) {
      const { status } = rig.set('huge', new Uint8Array(3 * MIB));
      expect([STATUS.NO_SPACE, STATUS.TOO_LARGE]).toContain(status);
      expect(rig.set('small', 'v').status).toBe(STATUS.OK);
      expect(rig.get('small')).toBe('v');
    }
  });
});
