import type { Config } from '../../src/config/config.js';
import type { Flags } from '../../src/config/layers.js';
import { loadConfig } from '../../src/config/load.js';

/** Defaults and queue limits follow the machine, and a seed must replay the same on every one. */
const MACHINE = { cores: 2, memoryBytes: 16 * 1024 ** 3 };

/** The configuration of a simulated node. It holds no value above its `max-value`, as if full. */
export function simulatedConfig(flags: Flags): Config {
  const { config } = loadConfig({ flags, machine: MACHINE });
  return { ...config, maxStoredBytes: config.maxValueBytes };
}
