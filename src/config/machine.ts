/** Detects the machine's resources, from which some defaults are derived. */
import { availableParallelism, totalmem } from 'node:os';
import { readCgroupLimits } from './cgroups.js';
import { readFile } from './readFile.js';

export interface Machine {
  /** CPUs available to this process, within its CPU quota. */
  readonly cores: number;
  /** Physical memory, or the cgroup limit if that is lower. */
  readonly memoryBytes: number;
}

/**
 * The file descriptor limit on Linux; infinity if unknown. `process.report` would also give it, but
 * blocks on a reverse DNS lookup for every open connection.
 */
export function openFilesMax(): number {
  try {
    const limits = readFile('/proc/self/limits', 'process limits');
    return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Linux chooses a new one at each start of the machine. Undefined on other systems. */
export function readBootId(): string | undefined {
  try {
    return readFile('/proc/sys/kernel/random/boot_id', 'boot id').trim();
  } catch {
    return undefined;
  }
}

/** Reads the current values; not cached. */
export function detectMachine(): Machine {
  const totalBytes = totalmem();
  // 0, undefined and values above physical memory all mean that there is no limit.
  const limitBytes = process.constrainedMemory() || totalBytes;
  const cgroup = readCgroupLimits();
  return {
    cores: Math.min(availableParallelism(), cgroup.cores),
    memoryBytes: Math.min(totalBytes, limitBytes, cgroup.memoryBytes),
  };
}
