import { describe, expect, test } from 'vitest';
import { type Quota, storedKey } from '../../../src/base/databases.js';
import { seededRandom } from '../../../src/base/random.js';
import { POLICIES } from '../../../src/config/config.js';
import { resizeSlice } from '../../../src/store/resizing.js';
import type { StoreOptions } from '../../../src/store/store.js';
import { ArenaMap } from '../../explorer/arenaMap.js';
import { auditArena } from '../../explorer/audit.js';
import { MIB, Rig } from '../../support/rig.js';
import { replayLine, seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { decodeKeys, OP, type Request, textOf } from '../../support/wire.js';

const FILE = 'test/unit/core/resize.ci.test.ts';
const DURABLE: Quota[] = [{ database: 1, bytes: 300_000, mode: 'noeviction' }];

const open = (options: Partial<StoreOptions> = {}): Rig =>
  new Rig({
    memoryBytes: 2 * MIB,
    maxMemoryBytes: 8 * MIB,
    segmentBytes: 8192,
    maxValueBytes: 16_384,
    lanes: 2,
    ...options,
  });

function send(rig: Rig, count: number, request: (n: number) => Request): void {
  for (let first = 0; first < count; first += 100) {
    const length = Math.min(100, count - first);
    const responses = rig.run(Array.from({ length }, (_, n) => request(first + n)));
    expect(responses.filter(({ status }) => status !== 0)).toEqual([]);
  }
}

const durableKey = (n: number): Uint8Array => storedKey(1, Buffer.from(`d${n}`));
const textFor = (n: number, bytes: number): string => `${n},`.repeat(bytes).slice(0, bytes);

const fill = (rig: Rig, prefix: string, count: number, bytes = 150): void =>
  send(rig, count, (n) => ({ op: OP.SET, key: `${prefix}${n}`, value: textFor(n, bytes) }));

function resize({ store }: Rig, bytes: number): void {
  store.checkSize(bytes, store.quotas);
  store.resize(bytes);
  store.setQuotas(store.quotas);
}

/** Returns whether there was anything left to do. */
function step(rig: Rig, steps?: number): boolean {
  const clock = { nowMs: () => rig.nowMs, monotonicMs: () => 0 };
  const lanes = rig.lane.arenaLanes.filter((lane) => lane.isResizing());
  for (const lane of lanes) expect(resizeSlice(lane, clock, steps)).toBe('progressed');
  return lanes.length > 0;
}

function resizeFully(rig: Rig, bytes: number): void {
  resize(rig, bytes);
  for (let slices = 0; step(rig); slices++) expect(slices).toBeLessThan(10_000);
}

function memoryOf({ arena }: Rig) {
  const { buffer } = arena.handle.memory;
  const bytes = new Uint8Array(buffer);
  const views = { bytes, words: new Uint32Array(buffer), longs: new BigUint64Array(buffer) };
  const constant = (name: string): number => arena.constant(name);
  return { ...views, lanes: arena.geometry.lanes, constant };
}

const audit = (rig: Rig): string[] => auditArena(memoryOf(rig), []);

describe('a store that is resized', () => {
  test.each([1, 2])(
    'keeps each key in growing, and then holds as many as a new one (%i arenas)',
    (arenas) => {
      const rig = open({ arenas });
      fill(rig, 'old', 15_000);
      const before = rig.scan('old', 10_000).sort();
      resizeFully(rig, 4 * MIB);
      fill(rig, 'new', 5000);
      expect(rig.scan('old', 10_000).sort()).toEqual(before);
      const fresh = open({ arenas, memoryBytes: 4 * MIB });
      for (const it of [rig, fresh]) fill(it, 'more', 25_000);
      expect(rig.store.stats().items / fresh.store.stats().items).toBeCloseTo(1, 1);
      expect(rig.store.stats().memory.storeBytes).toBe(4 * MIB);
    },
  );

  test.each(['s3fifo', 'lru'] as const)('evicts by its policy in shrinking (%s)', (policy) => {
    const rig = open({ policy });
    fill(rig, 'k', 8000);
    const hot = Array.from({ length: 500 }, (_, n) => `k${10 * n}`);
    const countHot = () => hot.filter((key) => rig.get(key) !== undefined).length;
    expect(countHot()).toBe(hot.length);
    resizeFully(rig, MIB);
    expect(countHot()).toBeGreaterThan(0.95 * hot.length);
    const { memory, items } = rig.store.stats();
    expect([memory.storeBytes, items > 3000]).toEqual([MIB, true]);
    expect(audit(rig)).toEqual([]);
  });

  test('evicts nothing if its keys fit, and moves them to the front', () => {
    const rig = open();
    fill(rig, 'gone', 6000);
    fill(rig, 'kept', 2500);
    send(rig, 6000, (n) => ({ op: OP.DELETE, key: `gone${n}` }));
    resizeFully(rig, MIB);
    expect(rig.scan('kept', 10_000)).toHaveLength(2500);
    const map = new ArenaMap(memoryOf(rig));
    const behind = map
      .entries()
      .entries.filter(({ item }) => item.segment * map.segmentBytes > MIB);
    expect(behind.length).toBeLessThan(100);
  });

  test('gathers the pages of large durable values, which pin every segment', () => {
    const rig = open({ quotas: [{ database: 1, bytes: 550_000, mode: 'noeviction' }] });
    const keyOf = (n: number) => (n % 3 === 0 ? durableKey(n) : `k${n}`);
    send(rig, 600, (n) => ({ op: OP.SET, key: keyOf(n), value: textFor(n, 2500) }));
    resizeFully(rig, MIB);
    for (let n = 0; n < 600; n += 3) expect(rig.get(durableKey(n))).toBe(textFor(n, 2500));
    expect(rig.scan('k', 10_000).length).toBeGreaterThan(50);
    expect(audit(rig)).toEqual([]);
  });

  test('finds the keys that expire, wherever they have moved', () => {
    const rig = open({ hasEvents: true });
    rig.store.setEventClasses(rig.store.constant('EVENTS_EXPIRED'));
    const sweepDue = () =>
      rig.firstLane.sweepDue(rig.nowMs, 0, rig.store.constant('EXPIRY_RANGES'));
    send(rig, 3000, (n) => ({ op: OP.SET, key: `k${n}`, value: '1', ttlMs: 1000 }));
    resize(rig, 4 * MIB);
    while (step(rig, 1)) sweepDue();
    rig.nowMs += 2000;
    sweepDue();
    expect(rig.store.stats().items).toBe(0);
  });

  test.each([
    [9 * MIB, 'can grow to at most 8mb'],
    [300_000, 'must be at least 1mb'],
    [520_000, 'has room for quotas of'],
  ])('refuses %i bytes', (bytes, message) => {
    expect(() => resize(open({ quotas: DURABLE }), bytes)).toThrow(message);
  });

  test('names the smallest size for all its arenas together', () => {
    const rig = open({ arenas: 2, memoryBytes: 4 * MIB });
    expect(() => resize(rig, 600_000)).toThrow(/^memory was 4mb at the start, .* at least 2mb /);
    resize(rig, 2 * MIB);
  });

  test.each(bySet({ quick: POLICIES.slice(0, 1), ci: [...POLICIES], nightly: [...POLICIES] }))(
    'keeps durable keys among writes, and a scan returns each once (%s)',
    (policy) => {
      const random = seededRandom(seed);
      const rig = open({ policy, quotas: DURABLE });
      const writer = rig.onLane(1);
      const sizes = Array.from({ length: 1500 }, (_, n) => (n % 100 === 0 ? 5000 : 20));
      const set = (n: number) => ({
        op: OP.SET,
        key: durableKey(n),
        value: textFor(n, sizes[n] ?? 0),
      });
      send(writer, sizes.length, set);
      const seen: string[] = [];
      let cursor = 0n;
      do {
        const limit = 1 + random.below(8);
        const page = rig.call({ op: OP.SCAN, key: storedKey(1, Buffer.of()), cursor, limit });
        seen.push(...decodeKeys(page.body).map((key) => textOf(key) ?? ''));
        cursor = page.cursor ?? 0n;
        send(writer, 60, () => {
          if (random.below(10) === 0) return set(random.below(sizes.length));
          const value = 'x'.repeat(random.below(50) === 0 ? 6000 : random.below(300));
          return { op: OP.SET, key: `k${random.below(30_000)}`, value };
        });
        const isResizing = step(rig, 1 + random.below(20));
        if (!isResizing || random.below(60) === 0) resize(rig, MIB + random.below(3 * MIB));
      } while (cursor !== 0n);
      resizeFully(rig, MIB);
      expect([seen.length, new Set(seen).size], replayLine(FILE)).toEqual([1500, 1500]);
      const wrong = sizes.filter((bytes, n) => writer.get(durableKey(n)) !== textFor(n, bytes));
      expect(wrong, replayLine(FILE)).toEqual([]);
      // A pass among writes leaves a few overflow buckets unused.
      const problems = audit(rig).filter((problem) => !problem.includes('overflow buckets'));
      expect(problems, replayLine(FILE)).toEqual([]);
    },
  );
});
