import { describe, expect, test } from 'vitest';
import { seed } from '../support/seed.js';
import { nightlyAfterFirst } from '../support/sets.js';
import {
  checkIncrements,
  checkNoStarvation,
  checkSwaps,
  StallMonitor,
  type ThreadReport,
  WorkerGroup,
} from './support/threads.js';

const THREADS = 3;

const CASES = [
  { build: 'debug', arenas: 1 },
  { build: 'release', arenas: 3 },
  { build: 'release', arenas: 1 },
] as const;

describe.each(nightlyAfterFirst(CASES))(
  'threads on $arenas arenas ($build)',
  ({ build, arenas }) => {
    test('see untorn values, increasing versions and each write once', async () => {
      const workers = new WorkerGroup(
        {
          build,
          arenas,
          memoryBytes: arenas * 900_000,
          segmentBytes: 4096,
          lanes: THREADS + 1,
          maxValueBytes: 16_384,
        },
        {
          operations: 150_000,
          hotKeys: 64,
          tailKeys: 20_000,
          counters: 4,
          mergeKeys: 50,
          largest: 9000,
          clears: true,
          mix: 'all',
        },
      );
      const threads = Array.from({ length: THREADS }, (_, lane) => workers.start(lane, seed));
      const shrinker = new StallMonitor();
      const reports = await workers.shrinkDuring(threads, THREADS, shrinker);
      expect(checkIncrements(reports)).toBeGreaterThan(5000);
      expect(checkSwaps(reports)).toBeGreaterThan(500);
      checkNoStarvation(reports, shrinker.stallMs);
      expect(reports.reduce((sum, report) => sum + report.hits, 0)).toBeGreaterThan(50_000);
      for (const stats of workers.store.arenaStats()) {
        expect(stats.segmentsReclaimed).toBeGreaterThan((stats.segments.total * 10) / arenas);
      }
    });

    test('never duplicate a key under concurrent inserts and deletes', async () => {
      const workers = new WorkerGroup(
        {
          build,
          arenas,
          memoryBytes: arenas * 900_000,
          segmentBytes: 4096,
          lanes: THREADS,
          maxValueBytes: 4096,
        },
        {
          operations: 300_000,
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
      const reports = (await Promise.all(threads.map((thread) => thread.ended))) as ThreadReport[];
      expect(checkIncrements(reports)).toBeGreaterThan(100_000);
    });
  },
);
