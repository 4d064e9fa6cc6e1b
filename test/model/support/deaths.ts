/** Kills threads in mid-operation, recovers their lanes, and checks the store afterwards. */
import { expect } from 'vitest';
import { evictions } from '../../../bench/lib/evictions.js';
import { seededRandom } from '../../../src/base/random.js';
import { Arena } from '../../../src/store/arena.js';
import { DONE, type Lane, WAIT } from '../../../src/store/lane.js';
import type { Store, StoreOptions } from '../../../src/store/store.js';
import { shrinkStep } from '../../../src/store/sweeper.js';
import { ALL_PERMISSIONS, MIB, Rig } from '../../support/rig.js';
import { wallLimit } from '../../support/wallLimit.js';
import { decodeResponses, encodeFrame, OP, type Request, STATUS } from '../../support/wire.js';
import { LastChanges } from './replay.js';
import {
  checkNoStarvation,
  StallMonitor,
  type Thread,
  type ThreadReport,
  WorkerGroup,
} from './threads.js';

export interface DeathOptions {
  build: 'debug' | 'release';
  kills: number;
  seed: number;
  /** Enables the change feeds and compares the store with them. */
  publish: boolean;
  /** Defaults to 1. */
  arenas?: number;
}

const THREADS = 3;
/** A thread that makes no progress for so long hangs. */
const HANG_MS = wallLimit(60_000);
/** Half of the time for which a request waits for the memory of a dead lane. */
const DOWN_MS_MAX = 500;

/** Segments that may be unusable at the end: partly filled ones and the cleaner's free reserve. */
const SEGMENTS_LOST_MAX = 6;

/** Options per arena. */
const ARENA: StoreOptions = {
  memoryBytes: 3_000_000,
  segmentBytes: 16_384,
  lanes: THREADS + 1,
  maxValueBytes: 16_384,
};

const sleep = (delayMs: number) => new Promise((resolve) => setTimeout(resolve, delayMs));

async function waitForProgress(workers: WorkerGroup, lanes: readonly number[]): Promise<void> {
  const before = lanes.map((lane) => workers.progressOf(lane));
  const endMs = performance.now() + HANG_MS;
  while (lanes.some((lane, index) => workers.progressOf(lane) <= (before[index] ?? 0))) {
    if (performance.now() > endMs) throw new Error('a surviving thread makes no progress');
    await sleep(1);
  }
}

/** Runs requests on `lane` and returns the statuses and the number of waits. */
function run(lane: Lane, requests: readonly Request[]): { statuses: number[]; waits: number } {
  lane.push(1, ALL_PERMISSIONS, Date.now(), encodeFrame(requests));
  const statuses: number[] = [];
  let waits = 0;
  for (;;) {
    const result = lane.execute(Date.now());
    while (lane.next()) {
      statuses.push(...decodeResponses(lane.message()).map((response) => response.status));
    }
    if (result === DONE) return { statuses, waits };
    if (result === WAIT) waits++;
  }
}

/** After all other lanes are recovered, the remaining lane must be able to use every segment. */
function checkRecovery(arena: Arena, lane: Lane): void {
  const { segments } = arena.stats();
  const { free, small, main, overflow, pages, total } = segments;
  expect(free + small + main + overflow + pages).toBe(total);
  for (let round = 0; round < 60; round++) {
    const requests = Array.from({ length: 100 }, (_, index) => ({
      op: OP.SET,
      key: `after ${round} ${index}`,
      value: new Uint8Array((index * 97) % 700),
    }));
    const { statuses, waits } = run(lane, requests);
    expect(waits).toBe(0);
    expect(statuses.every((status) => status === STATUS.OK)).toBe(true);
  }
  for (let round = 0; round < 400; round++) {
    const large = { op: OP.SET, key: `large ${round % 30}`, value: new Uint8Array(16_000) };
    expect(run(lane, [large])).toEqual({ statuses: [STATUS.OK], waits: 0 });
  }
  checkCapacity(arena, lane);
}

/** The number of segments that can be filled after a clear before the first eviction. */
function capacityOf(arena: Arena, lane: Lane): number {
  run(lane, [{ op: OP.CLEAR }]);
  lane.sweep(Date.now(), lane.sweepLines() + 16);
  const before = evictions(arena);
  const { total, bytes } = arena.stats().segments;
  const perSegment = Math.floor(bytes / 900);
  for (let written = 0; written < total * perSegment; written++) {
    const request = { op: OP.SET, key: `last ${written}`, value: new Uint8Array(860) };
    expect(run(lane, [request])).toEqual({ statuses: [STATUS.OK], waits: 0 });
    if (evictions(arena) > before) return written / perSegment;
  }
  return total;
}

/** Capacity must match a fresh arena, minus the segments that overflow buckets hold. */
function checkCapacity(arena: Arena, lane: Lane): void {
  const fresh = Arena.create(ARENA);
  const freshSegments = capacityOf(fresh, fresh.openLane(0));
  const overflow = arena.stats().segments.overflow;
  expect(capacityOf(arena, lane)).toBeGreaterThan(freshSegments - overflow - SEGMENTS_LOST_MAX);
}

/** The store must match the last feed record of each key, regardless of thread deaths. */
function checkChanges(store: Store, changes: LastChanges): void {
  changes.drain();
  const rig = new Rig({}, 0, store);
  rig.nowMs = Date.now();
  // A clear leaves few keys but never none, because the clearing thread keeps writing.
  expect(changes.check(rig)).toBeGreaterThan(10);
  store.publish(false);
}

/** Kills `kills` threads at random times and returns the reports of the final threads. */
export async function runDeaths(options: DeathOptions): Promise<ThreadReport[]> {
  const { build, kills, seed, publish, arenas = 1 } = options;
  const memoryBytes = arenas * ARENA.memoryBytes;
  const random = seededRandom(seed);
  const workers = new WorkerGroup(
    { ...ARENA, arenas, memoryBytes, build, feedBytes: publish ? (4 * MIB) / arenas : 0 },
    {
      operations: Number.MAX_SAFE_INTEGER,
      hotKeys: 64,
      tailKeys: 20_000,
      counters: 2,
      mergeKeys: 50,
      largest: 12_000,
      clears: true,
      mix: 'all',
    },
  );
  const mainLane = workers.store.openLane(0);
  const changes = publish ? new LastChanges(workers.store) : undefined;
  const reader = new StallMonitor();
  const draining = setInterval(() => {
    reader.tick();
    changes?.drain();
  }, 1);
  const shrinking = setInterval(() => mainLane.arenaLanes.every((lane) => shrinkStep(lane)), 20);
  const threads = new Map<number, Thread>();
  for (let lane = 1; lane <= THREADS; lane++) threads.set(lane, workers.start(lane, seed));
  await waitForProgress(workers, [...threads.keys()]);
  let downMs = 0;
  for (let kill = 0; kill < kills; kill++) {
    await waitForProgress(workers, [...threads.keys()]);
    await sleep(random.below(15));
    const lane = 1 + random.below(THREADS);
    const victim = threads.get(lane) as Thread;
    const killedMs = performance.now();
    await victim.worker.terminate();
    await victim.ended;
    await sleep(random.below(5));
    mainLane.recoverLane(lane, Date.now());
    downMs = Math.max(downMs, performance.now() - killedMs);
    const survivors = [...threads.keys()].filter((other) => other !== lane);
    await waitForProgress(workers, survivors);
    threads.set(lane, workers.start(lane, seed));
    await waitForProgress(workers, [lane]);
  }
  workers.stop();
  const reports = await Promise.all([...threads.values()].map((thread) => thread.ended));
  clearInterval(draining);
  clearInterval(shrinking);
  for (const lane of threads.keys()) mainLane.recoverLane(lane, Date.now());
  if (changes !== undefined) checkChanges(workers.store, changes);
  // Check each arena separately: an arena's own lane stores any key there, whatever its slot.
  for (const [index, lane] of mainLane.arenaLanes.entries()) {
    checkRecovery(workers.store.arenas[index] ?? workers.arena, lane);
  }
  const ended = reports.filter((report) => report !== undefined);
  if (downMs < DOWN_MS_MAX) checkNoStarvation(ended, reader.stallMs);
  return ended;
}
