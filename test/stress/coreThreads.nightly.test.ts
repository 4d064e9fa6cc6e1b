import { describe, expect, test } from 'vitest';
import {
  checkIncrements,
  checkNoStarvation,
  checkSwaps,
  type ThreadReport,
  WorkerGroup,
} from '../model/support/threads.js';
import { seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

const THREADS = 4;
const OPERATIONS = bySet({ ci: 2_000_000, nightly: 24_000_000 });
/** `SOAK_OPERATIONS` raises the number of rounds. Each round uses a fresh arena. */
const ROUNDS = Math.ceil(Number(process.env.SOAK_OPERATIONS ?? 0) / OPERATIONS) || 1;
/**
 * The arena must be reclaimed completely at least once in this many operations, or the test does
 * not exercise eviction. About 10,000 are usual; the figure depends on thread scheduling.
 */
const OPERATIONS_PER_TURNOVER = 40_000;

const rounds = Array.from({ length: ROUNDS }, (_, round) => round);

const sum = (reports: readonly ThreadReport[], field: 'hits' | 'operations'): number =>
  reports.reduce((total, report) => total + report[field], 0);

describe.each([
  { build: 'release', policy: 's3fifo', share: 0.6 },
  { build: 'release', policy: 'fifo', share: 0.2 },
  { build: 'debug', policy: 's3fifo', share: 0.2 },
] as const)('many threads ($build, $policy)', ({ build, policy, share }) => {
  test.each(rounds)(
    'stay consistent on hot keys and a long tail in a full arena (%i)',
    async (round) => {
      const workers = new WorkerGroup(
        {
          build,
          policy,
          memoryBytes: 1_200_000,
          segmentBytes: 4096,
          lanes: THREADS,
          maxValueBytes: 16_384,
        },
        {
          operations: Math.ceil((OPERATIONS * share) / THREADS),
          hotKeys: 64,
          tailKeys: 100_000,
          counters: 4,
          mergeKeys: 100,
          largest: 9000,
          clears: true,
          mix: 'all',
        },
      );
      const threads = Array.from({ length: THREADS }, (_, lane) =>
        workers.start(lane, seed + round),
      );
      const reports = (await Promise.all(threads.map((thread) => thread.ended))) as ThreadReport[];
      expect(sum(reports, 'operations')).toBeGreaterThanOrEqual(OPERATIONS * share);
      expect(checkIncrements(reports)).toBeGreaterThan(OPERATIONS * share * 0.03);
      expect(checkSwaps(reports)).toBeGreaterThan(1000);
      checkNoStarvation(reports);
      const stats = workers.arena.stats();
      const turnovers = stats.segmentsReclaimed / stats.segments.total;
      expect(turnovers).toBeGreaterThan((OPERATIONS * share) / OPERATIONS_PER_TURNOVER);
    },
  );
});

describe.each(['debug', 'release'] as const)('many threads (%s)', (build) => {
  test('stay consistent while they reuse segments of an arena that is not full', async () => {
    const operations = bySet({ ci: 50_000, nightly: 1_000_000 });
    const workers = new WorkerGroup(
      { build, memoryBytes: 64_000_000, segmentBytes: 65_536, lanes: THREADS, maxValueBytes: 4096 },
      {
        operations,
        hotKeys: 64,
        tailKeys: 100,
        counters: 4,
        mergeKeys: 10,
        largest: 1000,
        clears: false,
        mix: 'all',
      },
    );
    const threads = Array.from({ length: THREADS }, (_, lane) => workers.start(lane, seed));
    const reports = (await Promise.all(threads.map((thread) => thread.ended))) as ThreadReport[];
    expect(checkIncrements(reports)).toBeGreaterThan(0);
    expect(checkSwaps(reports)).toBeGreaterThan(0);
    expect(workers.arena.stats().segmentsReclaimed).toBeGreaterThan(0);
  });

  test('never duplicate a key under concurrent inserts and deletes', async () => {
    const operations = bySet({ ci: 300_000, nightly: 2_000_000 });
    const workers = new WorkerGroup(
      {
        build,
        memoryBytes: 1_200_000,
        segmentBytes: 4096,
        lanes: THREADS + 1,
        maxValueBytes: 4096,
      },
      {
        operations,
        hotKeys: 3,
        tailKeys: 5000,
        counters: 3,
        mergeKeys: 1,
        largest: 1000,
        clears: false,
        mix: 'inserts',
      },
    );
    const threads = Array.from({ length: THREADS }, (_, lane) => workers.start(lane, seed));
    const reports = await workers.shrinkDuring(threads, THREADS);
    expect(checkIncrements(reports)).toBeGreaterThan(operations * THREADS * 0.15);
  });
});
