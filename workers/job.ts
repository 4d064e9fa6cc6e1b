/** The tasks of the job pool; each is found by its name. */
import { workerData } from 'node:worker_threads';
import { systemClock } from '../src/base/clock.js';
import {
  type CompactResult,
  type CompactTask,
  compactFiles,
} from '../src/persistence/compaction/compact.js';
import {
  type RelocateTask,
  relocate as relocateValues,
} from '../src/persistence/compaction/relocate.js';
import { DataKeys } from '../src/persistence/disk/dataKeys.js';
import { encryptedDevice, removeFiles } from '../src/persistence/disk/device.js';
import type { JobStart } from '../src/persistence/jobs.js';
import { type LoadResult, type LoadTask, loadFiles } from '../src/persistence/recovery/load.js';

const device = encryptedDevice(new DataKeys((workerData as JobStart).secrets));
const pauseWords = new Int32Array(new SharedArrayBuffer(4));

function pause(ms: number): void {
  Atomics.wait(pauseWords, 0, 0, ms);
}

const parts = { device, clock: systemClock, pause };

/** Loads files of a log into a store. */
export function load(task: LoadTask): LoadResult {
  return loadFiles(task, parts);
}

/** Copies what counts of old files of a log into a new one. */
export function compact(task: CompactTask): CompactResult {
  return compactFiles(task, parts);
}

/** Tells the store where values lie that were copied. */
export function relocate(task: RelocateTask): void {
  relocateValues(task, parts);
}

/** Removes those of the files that are there. */
export function remove(paths: readonly string[]): void {
  removeFiles(device, paths);
}
