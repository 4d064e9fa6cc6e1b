/** Measures how the core scales from 1 to N threads on one arena, without sockets. */
import { Arena } from '../../../src/store/arena.js';
import { evictions } from '../../lib/evictions.js';
import { stolenSeconds } from '../../lib/processCpu.js';
import { median, medianRatio, type Row, table, UNMEASURED } from '../../lib/report.js';
import type { Settings } from '../../lib/settings.js';
import type { ThreadResult } from './messages.js';
import { Threads } from './threads.js';
import { FRAME_SIZES, WORKLOADS, type Workload } from './workloads.js';

const MIB = 1024 * 1024;
/** Three times an item's size: nothing is evicted, but overwrites still reclaim segments. */
const RESIDENT_BYTES_PER_KEY = 512;
/** Sizes the evicting arena to hold about `keys` items. */
const FULL_BYTES_PER_KEY = 176;
const ARENA_BYTES_MIN = 64 * MIB;
/** Duration of one run. */
const MEASURED_MS = 350;
/** A round is repeated, up to `TRIES_MAX` attempts, if steal time exceeds this fraction. */
const STOLEN_SHARE_MAX = 0.015;
const TRIES_MAX = 4;

/** All runs of one workload and frame size. */
interface Measured {
  readonly workload: Workload;
  readonly perFrame: number;
  /** Per-thread results, indexed by thread count and then by round. */
  readonly runs: ReadonlyMap<number, readonly (readonly ThreadResult[])[]>;
}

const rateOf = (run: readonly ThreadResult[]): number =>
  run.reduce((sum, { operations, seconds }) => sum + operations / seconds, 0);

const cpuUsOf = (run: readonly ThreadResult[]): number => {
  const operations = run.reduce((sum, done) => sum + done.operations, 0);
  return (Math.max(...run.map(({ cpuSeconds }) => cpuSeconds)) * 1e6) / operations;
};

/** Runs every workload on 1 to N threads, prints the table and returns the rows. */
export async function benchScale(settings: Settings): Promise<Row[]> {
  const lanes = settings.scaleThreads;
  const resident = arenaOf(settings.keys * RESIDENT_BYTES_PER_KEY, lanes);
  const full = arenaOf(settings.keys * FULL_BYTES_PER_KEY, lanes);
  const threads = new Threads(lanes, settings.keys, resident, full);
  try {
    await fillBoth(threads, settings, resident, full);
    const measured: Measured[] = [];
    for (const workload of WORKLOADS) {
      measured.push(...(await measureWorkload(threads, workload, settings)));
      if (workload.fresh) await threads.each(() => ({ kind: 'verify' }));
    }
    checkCounters(resident, full);
    settings.print(scaleTable(measured, lanes));
    return measured.flatMap(rowsOf);
  } finally {
    await threads.close();
  }
}

function arenaOf(bytes: number, lanes: number): Arena {
  return Arena.create({ memoryBytes: Math.max(ARENA_BYTES_MIN, bytes), lanes });
}

/** Stores all keys in the resident arena, and fills the other until it evicts. */
async function fillBoth(
  threads: Threads,
  settings: Settings,
  resident: Arena,
  full: Arena,
): Promise<void> {
  const { keys, print } = settings;
  print(`scale: storing ${keys} keys, and overfilling a second arena`);
  const share = (lane: number): number => Math.floor((keys * lane) / threads.count);
  // Write until every page has been touched, so that page faults are not measured.
  do await threads.each((lane) => ({ kind: 'store', from: share(lane), to: share(lane + 1) }));
  while (resident.stats().segmentsReclaimed === 0);
  if (resident.stats().items !== keys)
    throw new Error(`only ${resident.stats().items} keys remain after preloading`);
  do await threads.each(() => ({ kind: 'overflow', keys: Math.ceil(keys / threads.count) }));
  while (evictions(full) < keys);
  print(`scale: the full arena holds ${full.stats().items} keys`);
}

/** Measures every frame size. Thread counts alternate within each round. */
async function measureWorkload(
  threads: Threads,
  workload: Workload,
  settings: Settings,
): Promise<Measured[]> {
  await threads.each(() => ({ kind: 'prepare', workload }));
  const measured: Measured[] = [];
  for (const perFrame of FRAME_SIZES) {
    const runs = new Map<number, ThreadResult[][]>();
    for (let round = 0; round < settings.rounds; round++) {
      for (const [index, done] of (await measureRound(threads, perFrame)).entries()) {
        runs.set(index + 1, [...(runs.get(index + 1) ?? []), done]);
      }
    }
    measured.push({ workload, perFrame, runs });
  }
  return measured;
}

/** Runs one round on 1 to N threads, and repeats it if steal time distorted it. */
async function measureRound(threads: Threads, perFrame: number): Promise<ThreadResult[][]> {
  for (let tries = 1; ; tries++) {
    const before = stolenSeconds();
    const done: ThreadResult[][] = [];
    for (let count = 1; count <= threads.count; count++) {
      done.push(await threads.run(count, perFrame, MEASURED_MS));
    }
    const measuredSeconds = (MEASURED_MS / 1000) * threads.count;
    const stolenShare = (stolenSeconds() - before) / measuredSeconds;
    if (stolenShare <= STOLEN_SHARE_MAX || tries === TRIES_MAX) return done;
  }
}

/** Checks that the core counted no misses or errors and evicted no resident key. */
function checkCounters(resident: Arena, full: Arena): void {
  for (const [name, arena] of Object.entries({ resident, full })) {
    const { get, set } = arena.stats().commands;
    const wrong = get.miss + get.error + set.miss + set.error;
    if (wrong > 0) throw new Error(`${wrong} operations on the ${name} arena missed or failed`);
  }
  if (evictions(resident) > 0) throw new Error('the resident arena evicted keys');
}

function rowsOf({ workload, perFrame, runs }: Measured): Row[] {
  const label = `scale ${workload.name}, frames of ${perFrame}`;
  return [...runs].map(([count, rounds]) => ({
    ...UNMEASURED,
    system: 'orlop',
    scenario: `${label}, ${count} thread${count === 1 ? '' : 's'}`,
    opsPerSecond: median(rounds.map(rateOf)),
    cpuUsPerOp: median(rounds.map(cpuUsOf)),
  }));
}

function scaleTable(measured: readonly Measured[], lanes: number): string {
  const counts = Array.from({ length: lanes }, (_, index) => index + 1);
  const head = ['M/s per thread', 'frames of', ...counts.map((count) => `${count} thr`)];
  const lines = measured.map((result) => [
    result.workload.name,
    String(result.perFrame),
    ...counts.map((count) => perThread(result, count)),
    speedupOf(result),
    waitsOf(result, lanes),
  ]);
  const drawn = table([...head, '2 thr / 1', 'waits'], lines);
  const waits = `pauses for memory held by another thread, per million ops on ${lanes} threads`;
  return `${drawn}\nwaits: ${waits}`;
}

/** Pauses for memory held by another thread, per million operations. */
function waitsOf(result: Measured, count: number): string {
  const all = (result.runs.get(count) ?? []).flat();
  const sum = (pick: (done: ThreadResult) => number): number =>
    all.reduce((total, done) => total + pick(done), 0);
  return ((sum(({ waits }) => waits) * 1e6) / sum(({ operations }) => operations)).toFixed(1);
}

function ratesOf(result: Measured, count: number): number[] {
  return (result.runs.get(count) ?? []).map(rateOf);
}

function perThread(result: Measured, count: number): string {
  return (median(ratesOf(result, count)) / count / 1e6).toFixed(2);
}

/** The throughput of two threads divided by that of one. */
function speedupOf(result: Measured): string {
  const both = ratesOf(result, 2);
  return both.length === 0 ? '–' : medianRatio(both, ratesOf(result, 1)).toFixed(2);
}
