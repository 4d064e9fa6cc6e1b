/**
 * Reads the limits of this process's cgroup and of its ancestors. Node reads only the memory limit
 * of the cgroup itself, and Node 20 no CPU quota, but ECS and systemd slices limit a parent.
 */
import { posix } from 'node:path';
import { readFile } from './readFile.js';

const MOUNT = '/sys/fs/cgroup';

/** Returns the text of a file, or the empty string if it cannot be read. */
export type ReadText = (path: string) => string;

function readOrEmpty(path: string): string {
  try {
    return readFile(path, 'cgroup file');
  } catch {
    return '';
  }
}

/**
 * The folders of the process's cgroup and its ancestors, for a controller of version 1, or for
 * version 2 with the empty string. A container may see only the last, which is then its own.
 */
function foldersOf(membership: string, controller: string): string[] {
  const lines = membership.split('\n').map((line) => /^\d+:([^:]*):(\/.*)$/.exec(line));
  const path = lines.find((line) => line?.[1]?.split(',').includes(controller))?.[2];
  const names = path?.split('/').filter((name) => name !== '');
  // Such a path lies outside the cgroup namespace, so no visible cgroup is an ancestor.
  if (names === undefined || names.includes('..')) return [];
  return Array.from({ length: names.length + 1 }, (_, depth) =>
    posix.join(MOUNT, controller, ...names.slice(0, depth)),
  );
}

/** `max`, -1 and a missing file all mean that there is no limit. */
const lowest = (limits: number[]): number => Math.min(...limits.filter((limit) => limit > 0));

/** Each limit is infinite if there is none. */
export function readCgroupLimits(read: ReadText = readOrEmpty) {
  const membership = read('/proc/self/cgroup');
  const unified = foldersOf(membership, '');
  const memoryBytes = lowest([
    ...unified.map((folder) => Number(read(`${folder}/memory.max`))),
    ...unified.map((folder) => Number(read(`${folder}/memory.high`))),
    // This figure includes the ancestors that a container cannot see.
    ...foldersOf(membership, 'memory').map((folder) =>
      Number(/^hierarchical_memory_limit (\d+)/m.exec(read(`${folder}/memory.stat`))?.[1]),
    ),
  ]);
  const quotas = [
    ...unified.map((folder) => read(`${folder}/cpu.max`).split(' ')),
    ...foldersOf(membership, 'cpu').map((folder) =>
      ['quota', 'period'].map((name) => read(`${folder}/cpu.cfs_${name}_us`)),
    ),
  ];
  const cpus = lowest(quotas.map(([quota, period]) => Number(quota) / Number(period)));
  // Rounded down, because a thread too many gets the whole process throttled.
  return { memoryBytes, cores: Math.max(1, Math.floor(cpus)) };
}
