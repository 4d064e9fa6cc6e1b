/**
 * Compares the core with the hardware limit: the same random accesses over as much memory in plain
 * WebAssembly (`assembly/walk.ts`). The two alternate on one thread, and CPU time is measured to
 * reduce noise from other processes.
 */

import { seededRandom } from '../../../src/base/random.js';
import { Arena } from '../../../src/store/arena.js';
import { Job } from '../../core/job.js';
import { BenchLane } from '../../core/lane.js';
import { encodePool } from '../../lib/driver/pool.js';
import { evictions } from '../../lib/evictions.js';
import { orlopEncoder } from '../../lib/orlopRequests.js';
import { cpuRow, median, medianRatio, type Row, table } from '../../lib/report.js';
import {
  generateRequests,
  type RequestSequence,
  sequentialWrites,
} from '../../lib/requestSequence.js';
import type { Settings } from '../../lib/settings.js';
import { type Access, Walk } from './walk.js';
import { cpuNsPerOp, EVICTING_BYTES_PER_KEY, PER_FRAME, prepareEvicting } from './work.js';

const MIB = 1024 * 1024;
/** Duration of one run. */
const RUN_MS = 400;
const SEED = 47;
/** Maximum length of a request sequence. */
const REQUESTS_MAX = 2_000_000;
/** Keys encoded at a time while preloading. */
const FILL_STEP = 100_000;

/** A workload and its arena size. */
interface Scenario {
  readonly name: string;
  readonly keys: number;
  readonly memoryBytes: number;
  readonly access: Access;
  readonly distribution: 'uniform' | 'zipf';
}

/** CPU nanoseconds per operation, by round. */
interface Measured {
  readonly scenario: Scenario;
  readonly coreNs: readonly number[];
  readonly limitNs: readonly number[];
}

/** Uniform GETs use ten times `keys`, so that they miss all CPU caches. */
function scenariosFor(keys: number): readonly Scenario[] {
  const many = { keys: keys * 10, memoryBytes: keys * 10 * 200 };
  const resident = { keys, memoryBytes: keys * 512 };
  return [
    { name: 'GET uniform', ...many, access: 'read', distribution: 'uniform' },
    { name: 'GET zipf', ...resident, access: 'read', distribution: 'zipf' },
    { name: 'SET uniform', ...resident, access: 'write', distribution: 'uniform' },
    {
      name: 'SET new, evicting',
      keys,
      memoryBytes: keys * EVICTING_BYTES_PER_KEY,
      access: 'replace',
      distribution: 'uniform',
    },
  ];
}

/** Measures every scenario, prints the table and returns the rows. */
export function benchLimit(settings: Settings): Row[] {
  const measured = scenariosFor(settings.keys).map((scenario) => measure(scenario, settings));
  settings.print(tableOf(measured));
  return measured.flatMap(rowsOf);
}

function measure(scenario: Scenario, { rounds, print }: Settings): Measured {
  const mib = Math.round(scenario.memoryBytes / MIB);
  print(`limit: ${scenario.name}, ${scenario.keys} keys in ${mib} MiB`);
  const sequence = requestsOf(scenario);
  const tick = prepareCore(scenario, sequence);
  const walk = new Walk(scenario.memoryBytes, scenario.keys, sequence.keys, scenario.access);
  const core = (): number => cpuNsPerOp(tick, RUN_MS);
  const limit = (): number => cpuNsPerOp(() => walk.tick(), RUN_MS);
  core();
  limit();
  const coreNs: number[] = [];
  const limitNs: number[] = [];
  for (let round = 0; round < rounds; round++) {
    coreNs.push(core());
    limitNs.push(limit());
  }
  return { scenario, coreNs, limitNs };
}

function requestsOf({ keys, distribution, access }: Scenario): RequestSequence {
  const count = Math.min(keys, REQUESTS_MAX);
  const setShare = access === 'read' ? 0 : 1;
  if (keys <= REQUESTS_MAX) return generateRequests(keys, distribution, setShare, SEED);
  const random = seededRandom(SEED);
  const sets = new Uint8Array(count).fill(setShare);
  return { keys: Uint32Array.from({ length: count }, () => random.below(keys)), sets };
}

/** Fills an arena and returns a function that runs one tick of the scenario on it. */
function prepareCore(
  { keys, memoryBytes, access }: Scenario,
  sequence: RequestSequence,
): () => number {
  const arena = Arena.create({ memoryBytes, lanes: 1 });
  if (access === 'replace') return prepareEvicting(arena);
  const lane = new BenchLane(arena, 0);
  const store = (from: number, to: number): void => {
    new Job(lane, encodePool(sequentialWrites(from, to), 1, orlopEncoder)).pass(PER_FRAME);
  };
  for (let from = 0; from < keys; from += FILL_STEP) store(from, Math.min(keys, from + FILL_STEP));
  if (evictions(arena) > 0) throw new Error('the arena is too small for its keys');
  const job = new Job(lane, encodePool(sequence, 1, orlopEncoder));
  // Write until every page has been touched, so that page faults are not measured.
  if (access === 'write') while (arena.stats().segmentsReclaimed === 0) job.pass(PER_FRAME);
  return () => job.tick(PER_FRAME);
}

function rowsOf({ scenario, coreNs, limitNs }: Measured): Row[] {
  const label = `limit ${scenario.name}, ${scenario.keys} keys, frames of ${PER_FRAME}`;
  const core = cpuRow('orlop', label, median(coreNs));
  return [core, cpuRow('limit', label, median(limitNs))];
}

function tableOf(measured: readonly Measured[]): string {
  const head = ['CPU per operation', 'keys', 'core, ns', 'M/s', 'limit, ns', 'core / limit'];
  const lines = measured.map(({ scenario, coreNs, limitNs }) => {
    const rate = 1e9 / median(coreNs);
    const ratio = medianRatio(coreNs, limitNs);
    return [
      scenario.name,
      String(scenario.keys),
      median(coreNs).toFixed(0),
      (rate / 1e6).toFixed(2),
      median(limitNs).toFixed(0),
      ratio.toFixed(2),
    ];
  });
  return table(head, lines);
}
