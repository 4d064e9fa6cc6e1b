/** Runs `thread.mjs` workers on one store and checks their merged logs. */
import { existsSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { packageFile } from '../../../src/base/packageRoot.js';
import type { Arena } from '../../../src/store/arena.js';
import { Store, type StoreOptions } from '../../../src/store/store.js';
import { shrinkStep } from '../../../src/store/sweeper.js';

const WORKER = new URL('./thread.mjs', import.meta.url);

/** The workload of each worker. */
export interface ThreadOptions {
  operations: number;
  hotKeys: number;
  tailKeys: number;
  counters: number;
  mergeKeys: number;
  /** The largest value in bytes. */
  largest: number;
  clears: boolean;
  /** `all`: every command over many keys. `inserts`: inserts and deletes of a few keys. */
  mix: 'all' | 'inserts';
}

/** The final report of a worker. */
export interface ThreadReport {
  operations: number;
  hits: number;
  misses: number;
  waits: number;
  /** Requests rejected with BUSY after waiting a second for memory. */
  busy: number;
  /** The longest gap between two `execute` calls, in milliseconds. */
  stallMs: number;
  /** Quadruples: key, version high and low, value. */
  counts: Float64Array;
  /** Triples: key, version high and low. */
  swaps: Float64Array;
}

export interface Thread {
  worker: Worker;
  lane: number;
  /** Resolves with the report, or undefined if the worker was terminated. Rejects if it throws. */
  ended: Promise<ThreadReport | undefined>;
}

export class WorkerGroup {
  readonly store: Store;
  readonly #options: ThreadOptions;
  readonly #shared: SharedArrayBuffer;
  readonly #progress: Int32Array;
  #writers = 0;

  constructor(storeOptions: StoreOptions, options: ThreadOptions) {
    if (!existsSync(packageFile('dist', 'src', 'store', 'arena.js'))) {
      throw new Error('workers run from dist/; run `npm run build` first');
    }
    this.store = Store.create(storeOptions);
    this.#options = options;
    this.#shared = new SharedArrayBuffer(4 * (storeOptions.lanes + 1));
    this.#progress = new Int32Array(this.#shared);
  }

  /** The first arena. */
  get arena(): Arena {
    const [arena] = this.store.arenas;
    if (arena === undefined) throw new Error('the store has no arena');
    return arena;
  }

  /** The number of operations that the worker on `lane` has completed. */
  progressOf(lane: number): number {
    return Atomics.load(this.#progress, lane);
  }

  /** Shrinks the table over and over on `lane`, needed or not, until `threads` have ended. */
  async shrinkDuring(
    threads: readonly Thread[],
    lane: number,
    stalls = new StallMonitor(),
  ): Promise<ThreadReport[]> {
    const { arenaLanes } = this.store.openLane(lane);
    const timer = setInterval(() => {
      stalls.tick();
      arenaLanes.every((each) => shrinkStep(each, 1000));
      stalls.tick();
    }, 10);
    try {
      return (await Promise.all(threads.map(({ ended }) => ended))) as ThreadReport[];
    } finally {
      clearInterval(timer);
    }
  }

  /** Asks all workers to stop. */
  stop(): void {
    Atomics.store(this.#progress, this.#progress.length - 1, 1);
  }

  start(lane: number, seed: number): Thread {
    this.#writers++;
    Atomics.store(this.#progress, lane, 0);
    const worker = new Worker(WORKER, {
      workerData: {
        handle: this.store.handle,
        laneIndex: lane,
        writer: this.#writers,
        seed: seed + this.#writers * 7919,
        options: this.#options,
        shared: this.#shared,
      },
    });
    const ended = new Promise<ThreadReport | undefined>((resolve, reject) => {
      let report: ThreadReport | undefined;
      worker.on('message', (message: ThreadReport) => {
        report = message;
      });
      worker.on('error', reject);
      worker.on('exit', () => resolve(report));
    });
    return { worker, lane, ended };
  }
}

/** Splits a flat array into rows of `width` numbers. */
function* rows(flat: Float64Array, width: number): Generator<Float64Array> {
  for (let at = 0; at < flat.length; at += width) yield flat.subarray(at, at + width);
}

/**
 * Checks that every increment took effect exactly once: in version order, each value is the
 * previous one plus 1, or 1 if the counter was removed. Returns the number of increments.
 */
export function checkIncrements(reports: readonly ThreadReport[]): number {
  const byKey = new Map<number, { version: bigint; value: number }[]>();
  for (const report of reports) {
    for (const [key = 0, high = 0, low = 0, value = 0] of rows(report.counts, 4)) {
      const list = byKey.get(key) ?? [];
      byKey.set(key, list);
      list.push({ version: (BigInt(high) << 32n) | BigInt(low), value });
    }
  }
  let count = 0;
  for (const [key, list] of byKey) {
    list.sort((a, b) => (a.version < b.version ? -1 : 1));
    list.forEach(({ version, value }, index) => {
      const before = list[index - 1];
      if (before?.version === version)
        throw new Error(`two increments of counter ${key} have version ${version}`);
      if (value !== 1 && value !== (before?.value ?? 0) + 1) {
        throw new Error(`counter ${key} goes from ${before?.value} to ${value} at ${version}`);
      }
    });
    count += list.length;
  }
  return count;
}

/** Checks that no two compare-and-sets replaced the same version, and returns their number. */
export function checkSwaps(reports: readonly ThreadReport[]): number {
  const replaced = new Set<string>();
  let count = 0;
  for (const report of reports) {
    for (const row of rows(report.swaps, 3)) {
      replaced.add(row.join());
      count++;
      if (replaced.size !== count) throw new Error(`version ${row.join()} was replaced twice`);
    }
  }
  return count;
}

/** A few stalls of this length can add up to the second for which a request waits for memory. */
const STALL_MS_MAX = 50;

/** Measures the longest gap between calls of `tick`. */
export class StallMonitor {
  /** The longest gap so far, in milliseconds. */
  stallMs = 0;
  #lastTickMs = performance.now();

  tick(): void {
    const nowMs = performance.now();
    this.stallMs = Math.max(this.stallMs, nowMs - this.#lastTickMs);
    this.#lastTickMs = nowMs;
  }
}

/**
 * Checks that no request got BUSY unless a thread stalled. A stalled worker blocks epoch
 * reclamation, and a stalled feed reader lets the feeds fill up. `mainStallMs` is the longest
 * stall of the main thread.
 */
export function checkNoStarvation(reports: readonly ThreadReport[], mainStallMs = 0): void {
  const stallMs = Math.max(mainStallMs, ...reports.map((report) => report.stallMs));
  const busy = reports.reduce((sum, report) => sum + report.busy, 0);
  if (busy > 0 && stallMs <= STALL_MS_MAX) {
    throw new Error(`${busy} requests got BUSY although no thread stalled`);
  }
}
