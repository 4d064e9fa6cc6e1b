import { expect, test } from 'vitest';
import { GIB, MIB } from '../../../src/base/sizes.js';
import { readCgroupLimits } from '../../../src/config/cgroups.js';
import { loadConfig } from '../../../src/config/load.js';

const NONE = Number.POSITIVE_INFINITY;

function limitsWith(membership: string, files: Record<string, string | number>) {
  return readCgroupLimits((path) => {
    if (path === '/proc/self/cgroup') return membership;
    const text = files[path.replace('/sys/fs/cgroup/', '')];
    return text === undefined ? '' : `${text}\n`;
  });
}

test('the lowest limits of a cgroup and its ancestors apply', () => {
  const files = {
    'memory.max': GIB,
    'task/memory.max': 512 * MIB,
    'task/cpu.max': '250000 100000',
    'task/node/memory.max': 'max',
    'task/node/cpu.max': 'max 100000',
    'other/memory.high': 256 * MIB,
    'other/cpu.max': '25000 100000',
  };
  expect(limitsWith('0::/task/node\n', files)).toEqual({ memoryBytes: 512 * MIB, cores: 2 });
  expect(limitsWith('0::/other\n', files)).toEqual({ memoryBytes: 256 * MIB, cores: 1 });
  expect(limitsWith('0::/\n', files)).toEqual({ memoryBytes: GIB, cores: NONE });
  expect(limitsWith('0::/../outside\n', files)).toEqual({ memoryBytes: NONE, cores: NONE });
  expect(limitsWith('', files)).toEqual({ memoryBytes: NONE, cores: NONE });
});

test('a container on version 1 sees its own cgroup at the root', () => {
  const membership = '5:cpuset:/\n4:memory:/ecs/task/node\n3:cpu,cpuacct:/ecs/task/node\n0::/\n';
  const files = {
    'memory/memory.stat': `cache 0\nhierarchical_memory_limit ${512 * MIB}`,
    'cpu/cpu.cfs_quota_us': 300_000,
    'cpu/cpu.cfs_period_us': 100_000,
  };
  expect(limitsWith(membership, files)).toEqual({ memoryBytes: 512 * MIB, cores: 3 });
  expect(limitsWith(membership, { ...files, 'cpu/cpu.cfs_quota_us': -1 }).cores).toBe(NONE);
});

test('memory-limit gives the same configuration as a detected limit', () => {
  const load = (memoryBytes: number, flags = {}) => {
    return { ...loadConfig({ flags, machine: { cores: 8, memoryBytes } }).config, settings: [] };
  };
  const stated = load(64 * GIB, { memoryLimit: '512mb' });
  expect(stated.memoryBytes).toBe(128 * MIB);
  expect(stated).toEqual(load(512 * MIB));
});
