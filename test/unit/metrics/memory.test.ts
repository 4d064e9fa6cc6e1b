/** The parts of memory add up and hold what their names say, and every output has the same ones. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { History } from '../../../src/admin/diagnostics/history.js';
import { seededRandom } from '../../../src/base/random.js';
import { collectNodeMetrics } from '../../../src/metrics/prometheus.js';
import { takeSnapshot } from '../../../src/metrics/snapshot.js';
import { statsDocument } from '../../../src/metrics/stats.js';
import { TYPE_SET } from '../../../src/protocol/wire.js';
import { Disk } from '../../model/support/disk.js';
import { pack } from '../../support/collections.js';
import { edit } from '../../support/edits.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { metricSourcesOf } from '../../support/metricSources.js';
import { MIB, Rig } from '../../support/rig.js';
import { bytesOf, OP } from '../../support/wire.js';

const LARGE_BYTES = 40_000;
const MEMBERS = 1000;

const memberOf = (n: number): Uint8Array => bytesOf(String(n).padStart(20, '0'));

function open(arenas: number, hasTier = false): Rig {
  const tier = hasTier && { feedBytes: MIB, tier: { minValueBytes: 256, stubs: 10_000 } };
  const sizes = { memoryBytes: arenas * 2 * MIB, segmentBytes: 16_384, maxValueBytes: 65_536 };
  const rig = new Rig({ arenas, ...sizes, ...tier });
  if (hasTier) {
    rig.store.publish(true);
    rig.disk = new Disk(256);
  }
  return rig;
}

function setMany(rig: Rig, count: number, bytes: number): void {
  const value = 'x'.repeat(bytes);
  for (let from = 0; from < count; from += 100)
    rig.run(Array.from({ length: 100 }, (_, n) => ({ op: OP.SET, key: `${from + n}`, value })));
}

/** Stores a set as a tree, and replaces random members with themselves. */
function rewriteTree(rig: Rig, writes: number): void {
  const members = Array.from({ length: MEMBERS }, (_, n) => ({ member: memberOf(n) }));
  rig.call({ op: OP.SET, key: 'tree', encoding: TYPE_SET, value: pack(TYPE_SET, members) });
  const random = seededRandom(1);
  for (let write = 0; write < writes; write++) {
    const member = memberOf(random.below(MEMBERS));
    for (const kind of ['remove', 'put'] as const) edit(rig, TYPE_SET, 'tree', [{ kind, member }]);
  }
}

function expectConsistentOutputs({ store }: Rig): void {
  const { memory, itemBytes, items, segments } = store.stats();
  const arenas = store.arenas.length;
  const { storeBytes, usedBytes, dataBytes, parts } = memory;
  expect(Math.min(...Object.values(parts))).toBeGreaterThanOrEqual(0);
  expect(Object.values(parts).reduce((a, b) => a + b)).toBe(storeBytes);
  // The overhead is the remainder, so bytes that no gauge counts would show here.
  const headerBytes = arenas * (48 * 1024 + segments.bytes) + segments.total * 200;
  expect(parts.overhead).toBeLessThan(headerBytes + arenas * segments.bytes);
  // The counters of the items are independent of the segment headers, and leave out padding.
  expect(dataBytes).toBeGreaterThanOrEqual(itemBytes);
  expect(dataBytes).toBeLessThanOrEqual(itemBytes + 16 * items + 0.05 * parts.large);

  const timers = new ManualTimers();
  const sources = metricSourcesOf(store, timers);
  const stats = statsDocument(sources);
  const totals = { store_bytes: storeBytes, used_bytes: usedBytes };
  expect(stats.memory).toMatchObject({ ...totals, data_bytes: dataBytes, bytes: parts });
  expect(stats.arenas.reduce((sum, arena) => sum + arena.used_bytes, 0)).toBe(usedBytes);

  const families = collectNodeMetrics(sources);
  const valuesOf = (name: string): number[] =>
    families.find((family) => family.name === name)?.samples.map(({ value }) => value) ?? [];
  expect(valuesOf('orlop_bytes')).toEqual(Object.values(parts));
  expect(valuesOf('orlop_memory_used_bytes')).toEqual([usedBytes]);
  expect(valuesOf('orlop_memory_limit_bytes')).toEqual([storeBytes]);
  expect(valuesOf('orlop_arena_used_bytes').reduce((a, b) => a + b)).toBe(usedBytes);

  const history = new History({ lagMs: () => 0, clock: timers, timers });
  history.start(() => takeSnapshot(sources));
  timers.advance(4000);
  const fields = Object.entries(parts).map(([name, bytes]) => [`${name}_bytes`, bytes]);
  expect(history.latest).toMatchObject({ ...totals, ...Object.fromEntries(fields) });
}

test.each([1, 3])('counts items, large values, trees and garbage in %i arenas', (arenas) => {
  const rig = open(arenas);
  const memory = () => rig.store.stats().memory;
  const empty = memory();
  expectConsistentOutputs(rig);

  setMany(rig, 1000, 100);
  for (let n = 0; n < 10; n++) rig.set(`large ${n}`, 'x'.repeat(LARGE_BYTES));
  rewriteTree(rig, 1);
  const filled = memory();
  expect(filled.parts.items).toBeGreaterThan(1000 * 100);
  expect(filled.parts.large).toBeGreaterThanOrEqual(10 * LARGE_BYTES);
  expect(filled.parts.trees).toBeGreaterThan(MEMBERS * 20);
  expectConsistentOutputs(rig);

  setMany(rig, 1000, 100);
  rewriteTree(rig, 300);
  expect(memory().parts.garbage).toBeGreaterThan(1000 * 100);
  expect(memory().usedBytes / filled.usedBytes).toBeCloseTo(1, 1);
  expectConsistentOutputs(rig);

  for (let n = 0; n < arenas * 100; n++) rig.set(`large ${n}`, 'x'.repeat(LARGE_BYTES));
  expect(rig.store.stats().evicted.policy).toBeGreaterThan(0);
  expect(memory().usedBytes).toBeGreaterThan(0.7 * empty.storeBytes);
  expectConsistentOutputs(rig);
});

test('counts the stubs of the disk tier, and not their values', () => {
  const rig = open(1, true);
  setMany(rig, 3000, 1000);
  const { tier, memory } = rig.store.stats();
  expect(tier.items).toBeGreaterThan(1000);
  expect(memory.parts.stubs / tier.items).toBeGreaterThan(30);
  expect(memory.parts.stubs / tier.items).toBeLessThan(40);
  expectConsistentOutputs(rig);
});

test('reports the peak of the resident memory while no file descriptor is left', () => {
  const sources = metricSourcesOf(open(1).store, new ManualTimers());
  const usage = vi.spyOn(process, 'resourceUsage');
  usage.mockReturnValue({ ...process.resourceUsage(), maxRSS: 300 * 1024 });
  const rss = vi.spyOn(process.memoryUsage, 'rss').mockImplementation(() => {
    throw new Error('EMFILE: too many open files, uv_resident_set_memory');
  });
  onTestFinished(() => {
    for (const spy of [usage, rss]) spy.mockRestore();
  });
  expect(statsDocument(sources).memory.resident_bytes).toBe(300 * MIB);
  const families = collectNodeMetrics(sources);
  const resident = families.find(({ name }) => name === 'process_resident_memory_bytes');
  expect(resident?.samples).toMatchObject([{ value: 300 * MIB }]);
});
