import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { MIB } from '../../src/base/sizes.js';
import { POLICIES } from '../../src/config/config.js';
import { createCache } from '../../src/embedded/index.js';
import { repeatUntilTimeout } from '../support/interruptions.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import type {
  InterruptedThreadData,
  InterruptedThreadReport,
} from './support/interruptedThread.js';

const FILE = 'test/model/embeddedInterruptions.test.ts';
const THREAD = new URL('../../dist/test/model/support/interruptedThread.js', import.meta.url);

async function runThread(workerData: InterruptedThreadData): Promise<InterruptedThreadReport> {
  // A small stack overflows sooner.
  const worker = new Worker(THREAD, { workerData, resourceLimits: { stackSizeMb: 0.5 } });
  onTestFinished(async () => void (await worker.terminate()));
  const [[report]] = await Promise.all([once(worker, 'message'), once(worker, 'exit')]);
  return report;
}

async function run(arenas: number): Promise<void> {
  const cache = createCache({ memory: arenas * 16 * MIB, arenas, maxThreads: 3, maxValue: '64kb' });
  const counters = createCache({ memory: '16mb', maxThreads: 3, maxValue: '64kb' });
  onTestFinished(() => [cache, counters].forEach((it) => void it.close()));
  const common = {
    handle: cache.handle(),
    counterHandle: counters.handle(),
    wanted: effort * bySet({ quick: 6, nightly: 300 }),
    clears: new Int32Array(new SharedArrayBuffer(8)),
  };
  const reports = await Promise.all([
    runThread({ ...common, name: 'a', seed, isClearing: true }),
    runThread({ ...common, name: 'b', seed: seed + 1, isClearing: false }),
  ]);
  const sum = (field: 'added' | 'perhapsAdded'): number => reports[0][field] + reports[1][field];
  expect(counters.incr('shared', 0)).toBeGreaterThanOrEqual(sum('added'));
  expect(counters.incr('shared', 0)).toBeLessThanOrEqual(sum('added') + sum('perhapsAdded'));
  // All memory can still be used.
  const keys = 16_000 * arenas;
  for (let n = 0; n < 2 * keys; n++) cache.set(`filler ${n}`, 'f'.repeat(1000));
  expect(cache.stats().items).toBeGreaterThan(0.7 * keys);
}

test.each(nightlyAfterFirst([1, 2]))(
  'interrupted calls on two threads agree with a model, with %i arenas',
  (arenas) =>
    run(arenas).catch((cause) => {
      throw new Error(replayLine(FILE), { cause });
    }),
);

/** The first chooses segments by their dead bytes, which makes it sensitive to half-empty ones. */
const policies = nightlyAfterFirst([...new Set(['lru', ...POLICIES] as const)]);

test.each(policies)('interrupted evictions lose no memory under %s', (policy) => {
  const random = seededRandom(seed);
  const cache = createCache({ memory: '8mb', maxThreads: 1, maxValue: '64kb', policy });
  onTestFinished(() => cache.close());
  const textOf = (n: number): string => `${n}`.padEnd(n % 100 === 0 ? 40_000 : 500, '.');
  const work = (): void => {
    const n = random.below(40_000);
    const found = cache.get(`key ${n}`);
    if (found === undefined || n % 3 === 0) cache.set(`key ${n}`, textOf(n));
    else if (found !== textOf(n)) throw new Error(`key ${n} is wrong; ${replayLine(FILE)}`);
  };
  const measureCapacity = (): number => {
    cache.clear();
    for (let n = 0; n < 30_000; n++) cache.set(`filler ${n}`, textOf(1));
    return new Set(cache.scan()).size;
  };
  const capacity = measureCapacity();
  for (let round = 0; round < effort * bySet({ quick: 150, nightly: 1500 }); round++) {
    work();
    repeatUntilTimeout(1, work);
  }
  expect(measureCapacity(), replayLine(FILE)).toBeGreaterThan(0.9 * capacity);
});
