/** Threads edit the same trees in a full arena: no edit is lost, and the trees stay consistent. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { storedKey } from '../../src/base/databases.js';
import { memoryOf } from '../explorer/arenaMap.js';
import { auditArena } from '../explorer/audit.js';
import { TINY_TREES } from '../support/collections.js';
import { describeKey } from '../support/edits.js';
import { MIB, Rig } from '../support/rig.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';

const WORKER = new URL('../model/support/collectionThread.mjs', import.meta.url);
const THREADS = [1, 2, 3];
const steps = Math.ceil(bySet({ ci: 10_000, nightly: 500_000 }) * effort);

test.each([
  ['debug', 's3fifo'],
  ['release', 'tinylfu'],
] as const)('three threads on one sorted set and one list (%s, %s)', async (build, policy) => {
  const quotas = [{ database: 1, bytes: 1_200_000, mode: 'noeviction' as const }];
  const sizes = { memoryBytes: 2.5 * MIB, segmentBytes: 4096, maxValueBytes: 4096, lanes: 4 };
  const rig = new Rig({ ...sizes, build, policy, quotas, treeShape: TINY_TREES });
  const reports = await Promise.all(
    THREADS.map(async (index) => {
      const workerData = { handle: rig.store.handle, index, seed, steps, members: 200 };
      const [report] = await once(new Worker(WORKER, { workerData }), 'message');
      return report as Record<'scored' | 'listed', number>;
    }),
  ).catch((cause) => {
    throw new Error(replayLine('test/stress/coreCollections'), { cause });
  });
  const countOf = (name: string) => describeKey(rig, storedKey(1, Buffer.from(name)))?.count;
  const total = (name: 'scored' | 'listed'): number =>
    reports.reduce((sum, report) => sum + report[name], 0);
  expect(countOf('z')).toBe(total('scored'));
  expect(countOf('l')).toBe(total('listed'));
  expect(auditArena(memoryOf(rig.arena), [])).toEqual([]);
  const { trees, evicted } = rig.arena.stats();
  expect(Math.min(trees.nodesMoved, evicted.policy)).toBeGreaterThan(0);
});
