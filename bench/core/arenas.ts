/**
 * Measures the overhead of multiple arenas: one thread on stores of 1 to N arenas with the same
 * keys and total memory. The stores alternate, so that machine noise affects all of them alike.
 */
import { Store } from '../../src/store/store.js';
import { encodePool, type Pool } from '../lib/driver/pool.js';
import { orlopEncoder } from '../lib/orlopRequests.js';
import { median, type Row, table, UNMEASURED } from '../lib/report.js';
import { generateRequests, sequentialWrites } from '../lib/requestSequence.js';
import type { Settings } from '../lib/settings.js';
import { Job } from './job.js';
import { BenchLane } from './lane.js';

const MIB = 1024 * 1024;
const BYTES_PER_KEY = 512;
const MEMORY_BYTES_MIN = 192 * MIB;
const MEASURED_MS = 200;
const FRAME_SIZES = [64, 16, 1] as const;
const SEED = 43;

interface Workload {
  readonly name: string;
  readonly setShare: number;
}

const WORKLOADS: readonly Workload[] = [
  { name: 'GET uniform', setShare: 0 },
  { name: '90/10 uniform', setShare: 0.1 },
];

interface Rate {
  readonly perSecond: number;
  /** CPU time per operation. Unlike wall time, it excludes time spent descheduled. */
  readonly cpuNs: number;
}

/** Results of one workload and frame size, indexed by store and then by round. */
interface Measured {
  readonly workload: Workload;
  readonly perFrame: number;
  readonly rates: readonly (readonly Rate[])[];
}

/** Measures stores of 1 to `arenas` arenas, prints the table and returns the rows. */
export function benchArenas(settings: Settings): Row[] {
  const { keys, arenas, print } = settings;
  const counts = Array.from({ length: arenas }, (_, index) => index + 1);
  const lanes = counts.map((count) => filledLane(keys, count));
  print(`arenas: ${keys} keys in each of ${arenas} stores`);
  const measured = WORKLOADS.flatMap((workload) => {
    const pool = encodePool(
      generateRequests(keys, 'uniform', workload.setShare, SEED),
      1,
      orlopEncoder,
    );
    return FRAME_SIZES.map((perFrame) => measure(lanes, pool, workload, perFrame, settings.rounds));
  });
  print(tableOf(measured, counts));
  return measured.flatMap(rowsOf);
}

function filledLane(keys: number, arenas: number): BenchLane {
  const memoryBytes = Math.max(MEMORY_BYTES_MIN, keys * BYTES_PER_KEY);
  const store = Store.create({ memoryBytes, arenas, lanes: 1 });
  const lane = new BenchLane(store, 0);
  const job = new Job(lane, encodePool(sequentialWrites(0, keys), 1, orlopEncoder));
  // Write until every page has been touched, so that page faults are not measured.
  do job.pass(FRAME_SIZES[0]);
  while (store.arenaStats().some(({ segmentsReclaimed }) => segmentsReclaimed === 0));
  return lane;
}

function measure(
  lanes: readonly BenchLane[],
  pool: Pool,
  workload: Workload,
  perFrame: number,
  rounds: number,
): Measured {
  const jobs = lanes.map((lane) => new Job(lane, pool));
  for (const job of jobs) rateOf(job, perFrame);
  const rates = jobs.map((): Rate[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [index, job] of jobs.entries()) rates[index]?.push(rateOf(job, perFrame));
  }
  return { workload, perFrame, rates };
}

function rateOf(job: Job, perFrame: number): Rate {
  const before = process.cpuUsage();
  const startMs = performance.now();
  let operations = 0;
  let nowMs = startMs;
  for (; nowMs < startMs + MEASURED_MS; nowMs = performance.now()) operations += job.tick(perFrame);
  const { user, system } = process.cpuUsage(before);
  const perSecond = (operations * 1000) / (nowMs - startMs);
  return { perSecond, cpuNs: ((user + system) * 1000) / operations };
}

function rowsOf({ workload, perFrame, rates }: Measured): Row[] {
  return rates.map((rounds, index) => ({
    ...UNMEASURED,
    system: 'orlop',
    scenario: `arenas ${workload.name}, frames of ${perFrame}, ${index + 1} arenas`,
    opsPerSecond: median(rounds.map(({ perSecond }) => perSecond)),
    cpuUsPerOp: median(rounds.map(({ cpuNs }) => cpuNs)) / 1000,
  }));
}

/** Tabulates CPU time per operation and the overhead relative to one arena. */
function tableOf(measured: readonly Measured[], counts: readonly number[]): string {
  const more = counts.slice(1);
  const head = [
    'CPU, ns per operation',
    'frames of',
    ...counts.map((count) => `${count} ar.`),
    ...more.map((count) => `${count} ar.: extra`),
  ];
  const lines = measured.map(({ workload, perFrame, rates }) => [
    workload.name,
    String(perFrame),
    ...rates.map((rounds) => median(rounds.map(({ cpuNs }) => cpuNs)).toFixed(0)),
    ...more.map((count) => extraNs(rates[0], rates[count - 1]).toFixed(0)),
  ]);
  return table(head, lines);
}

/** The median per-round difference from a single arena. */
function extraNs(single: readonly Rate[] = [], several: readonly Rate[] = []): number {
  return median(several.map(({ cpuNs }, round) => cpuNs - (single[round]?.cpuNs ?? Number.NaN)));
}
