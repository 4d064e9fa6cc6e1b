/**
 * Measures how well two threads can scale on this machine, by running the core's memory accesses
 * (`assembly/walk.ts`) on one and two threads over the same memory. The threads use no atomics and
 * neither reads what the other writes, so any shortfall is due to the memory system. A second
 * variant adds enough computation to make one thread about as fast as the core.
 *
 * It also measures the core-to-core round trip: a hypervisor may place the threads on CPUs that do
 * or do not share a cache, and may change that at any time.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { median, medianRatio, type Row, table } from '../../lib/report.js';
import type { Settings } from '../../lib/settings.js';
import { BARRIER_BYTES, type PairCommand, type PairData } from './pairMessages.js';
import { type Access, walkMemory } from './walk.js';

const ENTRY = new URL('./pairThread.js', import.meta.url);
const BYTES_PER_KEY = 512;
const MEASURED_MS = 350;
const PASS_MS = 30;
const THREADS = 2;

/** One row of the table. */
interface Pair {
  readonly name: string;
  readonly access: Access;
  /** Multiplications per operation, about a nanosecond each. */
  readonly rounds: number;
}

const PAIRS: readonly Pair[] = [
  { name: 'read', access: 'read', rounds: 0 },
  { name: 'read, and 40 multiplications', access: 'read', rounds: 40 },
  { name: 'write', access: 'write', rounds: 0 },
  { name: 'write, and 70 multiplications', access: 'write', rounds: 70 },
];

/** Operations per second on one and two threads, by round. */
interface Measured {
  readonly pair: Pair;
  readonly one: readonly number[];
  readonly two: readonly number[];
  /** Core-to-core round trip time. */
  readonly tripNs: readonly number[];
}

/** Measures all variants, prints the table and returns the rows. */
export async function benchPairs({ keys, rounds, print }: Settings): Promise<Row[]> {
  const measured: Measured[] = [];
  for (const pair of PAIRS) measured.push(await measure(pair, keys, rounds));
  print(tableOf(measured));
  return measured.flatMap(rowsOf);
}

/** Two worker threads that start together. */
class ThreadPair {
  readonly #workers: readonly Worker[];
  #arrivals = 0;

  constructor(access: Access, keys: number) {
    const memoryBytes = keys * BYTES_PER_KEY;
    const memory = walkMemory(memoryBytes, keys, THREADS);
    const barrier = new SharedArrayBuffer(BARRIER_BYTES);
    this.#workers = Array.from({ length: THREADS }, (_, index) => {
      const share = { memory, index, count: THREADS };
      const workerData: PairData = { memoryBytes, keys, access, share, barrier };
      return new Worker(ENTRY, { workerData });
    });
  }

  /** Runs a command on the first `count` threads and returns their rates. */
  run(count: number, command: (startsAt: number) => PairCommand): Promise<number[]> {
    this.#arrivals += count;
    const startsAt = this.#arrivals;
    return Promise.all(
      this.#workers.slice(0, count).map((worker) => request(worker, command(startsAt))),
    );
  }

  async close(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.terminate()));
  }
}

async function measure(pair: Pair, keys: number, rounds: number): Promise<Measured> {
  const threads = new ThreadPair(pair.access, keys);
  const walk = async (count: number): Promise<number> => {
    const rates = await threads.run(count, (startsAt) => {
      return { kind: 'walk', startsAt, measuredMs: MEASURED_MS, rounds: pair.rounds };
    });
    return rates.reduce((sum, rate) => sum + rate, 0);
  };
  try {
    const one: number[] = [];
    const two: number[] = [];
    const tripNs: number[] = [];
    await walk(THREADS);
    for (let round = 0; round < rounds; round++) {
      one.push(await walk(1));
      two.push(await walk(THREADS));
      const [trips = Number.NaN] = await threads.run(THREADS, (startsAt) => {
        return { kind: 'pass', startsAt, measuredMs: PASS_MS };
      });
      tripNs.push(1e9 / trips);
    }
    return { pair, one, two, tripNs };
  } finally {
    await threads.close();
  }
}

/** Rejects if the thread throws. */
async function request(worker: Worker, command: PairCommand): Promise<number> {
  const response = once(worker, 'message');
  worker.postMessage(command);
  const [rate] = (await response) as [number];
  return rate;
}

function rowsOf({ pair, one, two }: Measured): Row[] {
  const row = (opsPerSecond: number, threads: string): Row => ({
    system: 'limit',
    scenario: `pairs ${pair.name}, ${threads}`,
    opsPerSecond,
    p50Us: null,
    p99Us: null,
    p999Us: null,
    cpuUsPerOp: null,
    driverCpu: null,
  });
  return [row(median(one), '1 thread'), row(median(two), '2 threads')];
}

function tableOf(measured: readonly Measured[]): string {
  const lines = measured.map(({ pair, one, two, tripNs }) => {
    const ratio = medianRatio(two, one);
    const rates = [median(one), median(two) / THREADS].map((rate) => (rate / 1e6).toFixed(2));
    return [pair.name, ...rates, ratio.toFixed(2), median(tripNs).toFixed(0)];
  });
  return table(
    ['plain accesses, M/s per thread', '1 thr', '2 thr', '2 thr / 1', 'round trip, ns'],
    lines,
  );
}
