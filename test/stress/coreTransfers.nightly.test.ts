/** Threads commit transfers in a full store, and are killed: no reader sees a part of one. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../src/base/random.js';
import { TINY_TREES } from '../support/collections.js';
import { MIB, Rig } from '../support/rig.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { TestKeyspace } from '../support/testKeyspace.js';

const WORKER = new URL('../model/support/transferThread.mjs', import.meta.url);
const LANES = [1, 2, 3];
const ACCOUNTS = Array.from({ length: 8 }, (_, n) => `account ${n}`);
const KILLS = Math.ceil(bySet({ ci: 4, nightly: 40 }) * effort);
/** Of each thread, before each kill. */
const STEPS = 300;

test.each([
  { build: 'debug', arenas: 1, mode: 'noeviction' },
  { build: 'release', arenas: 3, mode: 'volatile' },
] as const)(
  'transfers stay whole ($build, $arenas arenas, $mode)',
  async ({ mode, ...options }) => {
    const memoryBytes = options.arenas * 4 * MIB;
    const quotas = [{ database: 1, bytes: Math.floor(memoryBytes / 3), mode }];
    const sizes = { memoryBytes, segmentBytes: 16_384, maxValueBytes: 4096, lanes: 4 };
    const rig = new Rig({ ...options, ...sizes, quotas, treeShape: TINY_TREES });
    const progress = new Int32Array(new SharedArrayBuffer(4 * (1 + LANES.length)));
    const random = seededRandom(seed);
    const workers = new Map<number, Worker>();
    let failure: Error | undefined;
    const start = (index: number): void => {
      const data = { handle: rig.store.handle, accounts: ACCOUNTS, shared: progress.buffer };
      const worker = new Worker(WORKER, {
        workerData: { ...data, index, seed: random.below(1e9) },
      });
      worker.on('error', (cause) => {
        failure ??= new Error(replayLine('test/stress/coreTransfers'), { cause });
      });
      workers.set(index, worker);
    };
    onTestFinished(async () => void (await Promise.all([...workers.values()].map(terminate))));
    LANES.forEach(start);
    for (let kills = 0; kills < KILLS || rig.store.stats().evicted.policy === 0; kills++) {
      const goals = LANES.map((lane) => Atomics.load(progress, lane) + STEPS);
      while (LANES.some((lane, n) => Atomics.load(progress, lane) < (goals[n] as number))) {
        if (failure) throw failure;
        await sleep(1);
      }
      const lane = 1 + random.below(LANES.length);
      await terminate(workers.get(lane) as Worker);
      rig.lane.recoverLane(lane, Date.now());
      start(lane);
    }
    Atomics.store(progress, 0, 1);
    await Promise.all([...workers.values()].map((it) => it.threadId < 0 || once(it, 'exit')));
    if (failure) throw failure;
    rig.nowMs = Date.now();
    const keyspace = new TestKeyspace(rig);
    keyspace.database = 1;
    const read = (...words: string[]) => Number(/(-?\d+)\r\n$/.exec(keyspace.reply(words))?.[1]);
    expect(ACCOUNTS.reduce((sum, account) => sum + read('GET', account), 0)).toBe(0);
    for (const lane of LANES) {
      expect(read('ZSCORE', `journal ${lane}`, 'transfers')).toBe(read('GET', `count ${lane}`));
      expect(read('GET', `count ${lane}`)).toBeGreaterThanOrEqual(Atomics.load(progress, lane));
    }
  },
);

const terminate = (worker: Worker): Promise<number> => worker.terminate();
