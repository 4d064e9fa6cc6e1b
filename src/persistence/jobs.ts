/** Worker pool for blocking log jobs: replay, compaction, the resident set and file removal. */
import { bundleEntry } from '../base/packageRoot.js';
import type { CompactionJobs } from './compaction/compactor.js';
import type { DamageLocation } from './format/damage.js';
import type { LoadTask } from './recovery/load.js';
import type { ReadTask } from './recovery/residentFile.js';
import type { Residents } from './recovery/residentSet.js';

export interface Jobs extends CompactionJobs {
  load(task: LoadTask): Promise<DamageLocation | undefined>;
  readResidents(task: ReadTask): Promise<Residents | undefined>;
  /** Terminates the threads. */
  close(): Promise<void>;
}

/** The `workerData` of each pool thread. */
export interface JobWorkerData {
  /** Encryption keys; empty if the log is unencrypted. */
  readonly secrets: readonly Uint8Array[];
}

/** By default, V8 grows the young generation of each thread to 48 MiB. */
export const LOG_THREAD_LIMITS = { maxYoungGenerationSizeMb: 6 };

/** Idle threads exit after this time, except for the last one. */
const IDLE_MS = 10_000;

/** Creates a pool of up to `threads` threads, started on demand. */
export async function openJobs(threads: number, workerData: JobWorkerData): Promise<Jobs> {
  // Imported lazily, because a node without a log does not need it.
  const { Piscina } = await import('piscina');
  const pool = new Piscina({
    filename: bundleEntry('job'),
    workerData,
    // Starting a thread needs file descriptors, which may be exhausted when a job arrives.
    minThreads: 1,
    maxThreads: threads,
    idleTimeout: IDLE_MS,
    // Do not inherit the host program's flags, such as a loader or --eval.
    execArgv: [],
    resourceLimits: LOG_THREAD_LIMITS,
  });
  return {
    load: (task) => pool.run(task, { name: 'load' }),
    compact: (task) => pool.run(task, { name: 'compact' }),
    relocate: (task) => pool.run(task, { name: 'relocate' }),
    saveResidents: (task) => pool.run(task, { name: 'saveResidents' }),
    readResidents: (task) => pool.run(task, { name: 'readResidents' }),
    remove: (paths) => pool.run(paths, { name: 'remove' }),
    close: () => pool.destroy(),
  };
}
