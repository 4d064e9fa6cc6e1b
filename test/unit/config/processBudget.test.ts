import { expect, test } from 'vitest';
import { WORKSPACE_BYTES } from '../../../src/base/frameLimit.js';
import type { Flags } from '../../../src/config/layers.js';
import { loadConfig } from '../../../src/config/load.js';
import { budgetWarning, isMemoryShort } from '../../../src/config/processBudget.js';
import { storeOptions } from '../../../src/persistence/storeOptions.js';
import { limitsOf } from '../../../src/pipeline/sessions/limits.js';
import { computeGeometry } from '../../../src/store/geometry.js';
import { sizeArenas } from '../../../src/store/sizing.js';
import { Store } from '../../../src/store/store.js';

const MIB = 1024 * 1024;

function configIn(limitMib: number, flags: Flags = {}, cores = 64) {
  return loadConfig({ machine: { cores, memoryBytes: limitMib * MIB }, flags }).config;
}

test.each([256, 300, 512, 1024, 2048, 16_384, 262_144])('the defaults fit in %i MiB', (limit) => {
  for (const flags of [{}, { dataDir: '/data' }]) {
    const config = configIn(limit, flags);
    expect(budgetWarning(config)).toBeUndefined();
    const { limitBytes, requiredBytes, maxStoredBytes, ...queues } = config.budget;
    const queueBytes = Object.values(queues).reduce((sum, bytes) => sum + bytes);
    const planned = { maxStoredBytes: config.maxValueBytes, feedBytes: 4 * config.maxValueBytes };
    const arena = { ...config, ...planned, lanes: config.threads + 1 };
    expect(maxStoredBytes).toBeGreaterThanOrEqual(config.maxValueBytes);
    const { pages, largeStagingBytes } = computeGeometry(arena);
    // The budget counts these with the heaps, whose place they take.
    const arenaBytes = pages * 65_536 - largeStagingBytes - arena.lanes * WORKSPACE_BYTES;
    const heapBytes = (config.threads + 1) * 24 * MIB;
    expect(arenaBytes + heapBytes + 2 * queueBytes).toBeLessThan(limit * MIB);
  }
});

test('a small container on a large host gets one thread and smaller values', () => {
  expect(configIn(256)).toMatchObject({ threads: 1, maxValueBytes: 2 * MIB });
  expect(configIn(2048, {}, 4)).toMatchObject({ threads: 3, maxValueBytes: 16 * MIB });
});

test('more memory for items leaves less for threads and queues', () => {
  const [usual, large] = [configIn(1024), configIn(1024, { memory: '640mb' })];
  expect(large.threads).toBeLessThan(usual.threads);
  const [one, other] = ['256mb', '512mb'].map((memory) => configIn(1024, { memory, threads: 1 }));
  expect(other?.budget.hintBytes).toBeLessThan(one?.budget.hintBytes ?? 0);
});

test.each<Flags>([{ memory: '200mb' }, { threads: 8 }, { maxValue: '16mb' }])(
  'a setting that cannot fit is kept, with a warning: %o',
  (flags) => {
    expect(budgetWarning(configIn(256, flags))).toMatch(
      /^the node may need \d+mb under load, but the memory limit is 256mb: lower memory/,
    );
  },
);

test.each<[number, string, boolean]>([
  [512, '128mb', true],
  // The default of the Helm chart.
  [1024, '554mb', true],
  [1024, '256mb', false],
  [12_288, '8gb', false],
])('with %i MiB and %s of items, garbage is freed early: %s', (limit, memory, isShort) => {
  const { budget } = configIn(limit, { memory, threads: 1, maxValue: '1mb', dataDir: '/data' });
  expect(isMemoryShort(budget)).toBe(isShort);
});

test.each([
  [256, 1, 2, 1],
  [1024, 4, 6, 4],
  [16_384, 4, 64, 4],
])('%i MiB and %i threads give tables of %i MiB and rings of %i', (limit, threads, table, ring) => {
  const config = configIn(limit, { threads, memory: '64mb', dataDir: '/data' });
  expect(limitsOf(config, threads, 1024).tableBytes).toBe(table * MIB);
  const { handle } = Store.create(storeOptions(config, threads));
  expect(Store.attach(handle).events?.ringBytes).toBe(ring * MIB);
});

test('a member with a data log refuses a limit that it could exceed after a fault', () => {
  const join = '127.0.0.1:7701';
  expect(() => configIn(383, { join, dataDir: '/data' })).toThrow('at least 384mb');
  expect(budgetWarning(configIn(384, { join, dataDir: '/data' }))).toBeUndefined();
  expect(budgetWarning(configIn(256, { join }))).toBeUndefined();
});

test('connection limits that cannot fit get a warning', () => {
  expect(budgetWarning(configIn(256, { maxPipelined: '200mb' }))).toMatch(/lower max-pipelined/);
});

test('the hit ratio curve counts in the budget unless it is off', () => {
  const [on, off] = ['true', 'false'].map((hitRatioCurve) => configIn(4096, { hitRatioCurve }, 2));
  expect([on?.hasHitRatioCurve, off?.hasHitRatioCurve]).toEqual([true, false]);
  expect((on?.budget.requiredBytes ?? 0) - (off?.budget.requiredBytes ?? 0)).toBe(8 * MIB);
});

test.each([
  [256, 1],
  [512, 8],
  [1024, 29],
  [16_384, 31],
])('in %i MiB, a node stores values of %i MiB, whatever its max-value', (limit, storedMib) => {
  for (const flags of [{}, { maxValue: '64kb' }]) {
    const config = configIn(limit, { ...flags, dataDir: '/data', threads: 1 });
    expect(config.maxStoredBytes).toBeGreaterThanOrEqual(storedMib * MIB);
    const lanes = config.threads + 2;
    const { limitBytes, requiredBytes } = config.budget;
    const extraBytes = lanes * 3 * (config.maxStoredBytes - config.maxValueBytes);
    expect(extraBytes).toBeLessThanOrEqual(limitBytes - requiredBytes);
  }
});

test('buffers for stored values never add an arena', () => {
  const config = configIn(65_536, { maxValue: '1mb', memory: '3500mb', threads: 8, dataDir: '/d' });
  expect(config.maxStoredBytes).toBeGreaterThan(MIB);
  expect(sizeArenas(storeOptions(config, config.threads))).toHaveLength(1);
});
