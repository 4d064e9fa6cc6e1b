/** Worker pool for blocking log jobs: replay, compaction, the resident set and file removal. */
import { bundleEntry } from '../base/packageRoot.js';
import type { CompactResult, CompactTask } from './compaction/compact.js';
import type { RelocateTask } from './compaction/relocate.js';
import type { LoadResult, LoadTask } from './recovery/load.js';
import type { SaveTask } from './recovery/residentFile.js';
import type { Residents } from './recovery/residentSet.js';

export interface Jobs {
  load(task: LoadTask): Promise<LoadResult>;
  compact(task: CompactTask): Promise<CompactResult>;
  relocate(task: RelocateTask): Promise<void>;
  saveResidents(task: SaveTask): Promise<void>;
  readResidents(folder: string): Promise<Residents | undefined>;
  /** Removes files, ignoring those that do not exist. */
  remove(paths: readonly string[]): Promise<void>;
  /** Terminates the threads. */
  close(): Promise<void>;
}

/** The `workerData` of each pool thread. */
export interface JobWorkerData {
  /** Encryption keys; empty if the log is unencrypted. */
  readonly secrets: readonly Uint8Array[];
}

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
  });
  return {
    load: (task) => pool.run(task, { name: 'load' }) as Promise<LoadResult>,
    compact: (task) => pool.run(task, { name: 'compact' }) as Promise<CompactResult>,
    relocate: (task) => pool.run(task, { name: 'relocate' }) as Promise<void>,
    saveResidents: (task) => pool.run(task, { name: 'saveResidents' }),
    readResidents: (folder) => pool.run(folder, { name: 'readResidents' }),
    remove: (paths) => pool.run(paths, { name: 'remove' }) as Promise<void>,
    close: () => pool.destroy(),
  };
}
