import { describe, expect, test } from 'vitest';
import { clearTarget, storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { POLICIES } from '../../../src/config/config.js';
import { ExclusiveSection } from '../../../src/store/exclusiveSection.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { Sweeper, shrinkStep } from '../../../src/store/sweeper.js';
import { auditArena } from '../../explorer/audit.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { Rig } from '../../support/rig.js';
import { replayLine, steadySeed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { decodeKeys, OP, type Request, textOf } from '../../support/wire.js';

const FILE = 'test/unit/core/shrink.ci.test.ts';
const ARENA_BYTES = 400_000;
/** More counters than an arena holds. */
const COUNTERS = 9000;
const TTL_MS = 60_000;

const open = (options: Partial<StoreOptions> = {}): Rig =>
  new Rig({
    memoryBytes: ARENA_BYTES * (options.arenas ?? 1),
    segmentBytes: 4096,
    maxValueBytes: 4096,
    ...options,
  });

function send(rig: Rig, count: number, request: (n: number) => Request): void {
  for (let first = 0; first < count; first += 500) {
    rig.run(Array.from({ length: Math.min(500, count - first) }, (_, n) => request(first + n)));
  }
}

const counterKey = (n: number): Uint8Array => storedKey(3, Buffer.from(`n${n}`));

function fillWithCounters(rig: Rig): void {
  const count = COUNTERS * rig.store.arenas.length;
  send(rig, count, (n) => ({ op: OP.SET, key: counterKey(n), value: '1', ttlMs: TTL_MS }));
}

/** Returns how many of the values the store holds. */
function fillWithValues(rig: Rig): number {
  const count = 1500 * rig.store.arenas.length;
  send(rig, count, (n) => ({ op: OP.SET, key: `value ${n}`, value: 'x'.repeat(700) }));
  return rig.scan('value', 10_000).length;
}

function startSweeper(rig: Rig): { timers: ManualTimers; sweeper: Sweeper } {
  const timers = new ManualTimers();
  const clock = { nowMs: () => rig.nowMs, monotonicMs: () => timers.monotonicMs() };
  const sweeper = new Sweeper(rig.lane, clock, timers, (error) => expect.unreachable(`${error}`));
  sweeper.start();
  return { timers, sweeper };
}

function audit({ arena }: Rig): string[] {
  const { buffer } = arena.handle.memory;
  const views = {
    bytes: new Uint8Array(buffer),
    words: new Uint32Array(buffer),
    longs: new BigUint64Array(buffer),
  };
  const constant = (name: string): number => arena.constant(name);
  return auditArena({ ...views, lanes: arena.geometry.lanes, constant }, []);
}

const wordAt = ({ arena }: Rig, at: number): number =>
  new Uint32Array(arena.handle.memory.buffer)[at / 4] ?? 0;

const isInPass = (rig: Rig): boolean => wordAt(rig, rig.arena.constant('H_SHRINK_CHAINS')) !== 0;

const REMOVALS: Readonly<Record<string, (rig: Rig) => unknown>> = {
  'a clear': (rig) => rig.clear(),
  'a clear of their database': (rig) => rig.call({ op: OP.CLEAR, encoding: clearTarget(3) }),
  expiry: (rig) => {
    rig.nowMs += TTL_MS;
  },
  deletes: (rig) => send(rig, COUNTERS, (n) => ({ op: OP.DELETE, key: counterKey(n) })),
  eviction: fillWithValues,
};

describe('the table and the ghost', () => {
  test.each([
    ...Object.keys(REMOVALS).map((removal) => ({ removal, arenas: 1 })),
    { removal: 'a clear', arenas: 2 },
  ])(
    'free their segments after $removal of small items ($arenas arenas)',
    ({ removal, arenas }) => {
      const rig = open({ arenas });
      const fresh = rig.store.stats().memory.parts;
      const { timers, sweeper } = startSweeper(rig);
      fillWithCounters(rig);
      timers.advance(1000);
      const grown = rig.store.stats();
      expect(grown.memory.parts.ghost).toBeGreaterThan(fresh.ghost);
      expect(grown.segments.overflow).toBeGreaterThan(10);

      REMOVALS[removal]?.(rig);
      timers.advance(12_000);
      sweeper.stop();
      expect(rig.store.stats().segments.overflow).toBe(0);
      expect(rig.store.stats().memory.parts).toMatchObject({
        table: fresh.table,
        ghost: fresh.ghost,
      });
      expect(fillWithValues(rig)).toBeGreaterThan(0.95 * fillWithValues(open({ arenas })));
    },
  );

  test('shrink right after a clear, although the sweeper was idle, and grow again', async () => {
    const rig = open();
    const { timers, sweeper } = startSweeper(rig);
    fillWithCounters(rig);
    const before = rig.store.stats().items;
    timers.advance(20_000);
    rig.clear();
    const overflowSegments = (): number => {
      timers.advance(1);
      return rig.store.stats().segments.overflow;
    };
    await expect.poll(overflowSegments, { interval: 1 }).toBe(0);
    expect(timers.monotonicMs() - new ManualTimers().monotonicMs()).toBeLessThan(20_100);
    sweeper.stop();
    fillWithCounters(rig);
    expect(rig.store.stats().items).toBeGreaterThan(0.95 * before);
    expect(rig.firstLane.needsShrink()).toBe(false);
    expect(audit(rig)).toEqual([]);
  });

  test.each(bySet({ quick: POLICIES.slice(0, 1), ci: [...POLICIES], nightly: [...POLICIES] }))(
    'shrink among writes, while a scan returns each lasting key once (%s)',
    (policy) => {
      const random = seededRandom(steadySeed);
      const rig = open({ policy, lanes: 2, memoryBytes: 2 * ARENA_BYTES });
      const writer = rig.onLane(1);
      const [count, lasting] = [7000, 1000 + random.below(4000)];
      send(writer, count, (n) => ({ op: OP.SET, key: `k${n}`, value: '1' }));
      const seen: number[] = [];
      let [cursor, passes] = [0n, 0];
      do {
        const page = rig.call({ op: OP.SCAN, cursor, limit: 1 + random.below(40) });
        seen.push(...decodeKeys(page.body).map((key) => Number(textOf(key)?.slice(1))));
        cursor = page.cursor ?? 0n;
        const write = random.below(2) === 0 ? { op: OP.DELETE } : { op: OP.SET, value: '2' };
        send(writer, 20, () => ({ ...write, key: `k${lasting + random.below(count - lasting)}` }));
        expect(shrinkStep(rig.firstLane, 1 + random.below(1000))).toBe(true);
        if (!isInPass(rig)) passes++;
      } while (cursor !== 0n);
      while (isInPass(rig)) shrinkStep(rig.firstLane);
      const expected = Array.from({ length: lasting }, (_, n) => n);
      const found = seen.filter((n) => n < lasting).sort((a, b) => a - b);
      expect(found, replayLine(FILE)).toEqual(expected);
      expect(passes, replayLine(FILE)).toBeGreaterThan(3);
      expect(audit(rig), replayLine(FILE)).toEqual([]);
    },
  );

  test('finish a pass that had to wait for free segments in a full arena', () => {
    const rig = open();
    fillWithCounters(rig);
    while (shrinkStep(rig.firstLane, 100)) expect(isInPass(rig)).toBe(true);
    for (let round = 0; isInPass(rig); round++) {
      expect(round).toBeLessThan(100);
      send(rig, 200, (n) => ({ op: OP.SET, key: `${round} ${n}`, value: '1' }));
      shrinkStep(rig.firstLane);
    }
    expect(audit(rig)).toEqual([]);
  });

  test('leave no lane with eviction candidates in freed buckets', () => {
    const rig = open({ policy: 'lru', lanes: 2 });
    fillWithCounters(rig.onLane(1));
    const at = (name: string): number => rig.arena.constant(name);
    const candidatesAt = wordAt(rig, at('H_LANES_AT')) + at('LANE_BYTES') + at('L_CANDIDATES');
    expect(wordAt(rig, candidatesAt)).toBeGreaterThan(0);
    rig.clear();
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
    while (rig.firstLane.needsShrink()) shrinkStep(rig.firstLane);
    expect(wordAt(rig, candidatesAt)).toBe(0);
  });
});

test('the exclusive section keeps out direct calls and shrinking', () => {
  const rig = open({ lanes: 2 });
  const section = new ExclusiveSection(rig.onLane(1).lane);
  const { firstLane: lane, arena, nowMs } = rig;
  const attempts = () => [
    lane.getDirect(1, nowMs),
    lane.setDirect(1, 1, 0, 0, nowMs),
    shrinkStep(lane),
  ];
  const fallback = arena.constant('DIRECT_FALLBACK');
  expect(section.enter()).toBe('entered');
  expect(attempts()).toEqual([fallback, fallback, false]);
  expect(arena.isInBatch(0)).toBe(false);
  section.leave();
  expect(attempts()).toEqual([
    arena.constant('DIRECT_MISS'),
    arena.constant('DIRECT_STORED'),
    true,
  ]);
});
