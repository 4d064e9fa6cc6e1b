/** Entry point of the job pool's threads. Piscina selects a task by its export name. */
import { workerData } from 'node:worker_threads';
import { systemClock } from '../src/base/clock.js';
import { pause } from '../src/base/futex.js';
import {
  type CompactResult,
  type CompactTask,
  compactFiles,
} from '../src/persistence/compaction/compact.js';
import {
  type RelocateTask,
  relocate as relocateValues,
} from '../src/persistence/compaction/relocate.js';
import { encryptedDevice, removeFiles } from '../src/persistence/disk/device.js';
import { DataKeys } from '../src/persistence/disk/encryption.js';
import type { DamageLocation } from '../src/persistence/format/damage.js';
import type { JobWorkerData } from '../src/persistence/jobs.js';
import { type LoadTask, loadFiles } from '../src/persistence/recovery/load.js';
import * as residents from '../src/persistence/recovery/residentFile.js';
import type { Residents } from '../src/persistence/recovery/residentSet.js';

const device = encryptedDevice(new DataKeys((workerData as JobWorkerData).secrets));
const deps = { device, clock: systemClock, pause };

export function load(task: LoadTask): DamageLocation | undefined {
  return loadFiles(task, deps);
}

export function compact(task: CompactTask): CompactResult {
  return compactFiles(task, deps);
}

export function relocate(task: RelocateTask): void {
  relocateValues(task, deps);
}

export function saveResidents(task: residents.SaveTask): void {
  residents.saveResidents(task, deps);
}

export function readResidents({ folder, isWanted }: residents.ReadTask): Residents | undefined {
  return residents.readResidents(folder, device, isWanted);
}

export function remove(paths: readonly string[]): void {
  removeFiles(device, paths);
}
