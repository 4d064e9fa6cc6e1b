/** The time limits of a shutdown, which grow with the node. */
import { GIB } from '../base/sizes.js';
import type { Config } from './config.js';

/** For closing connections, threads and files. */
const CLOSE_MS = 3_000;
/** For members that still lack writes after the drain. Successors wait about as long for them. */
export const SHUTDOWN_DELIVERY_MS = 20_000;
const MIN_SAVE_MS = 3_000;
/** A GiB holds up to about twenty million keys, and a slow core saves a million a second. */
const SAVE_MS_PER_GIB = 20_000;

/** How long a shutdown may save the resident set of a store of this size. */
export function shutdownSaveMs(memoryBytes: number): number {
  return MIN_SAVE_MS + Math.ceil((SAVE_MS_PER_GIB * memoryBytes) / GIB);
}

/** After this time, a shutdown counts as stuck. */
export function shutdownTimeoutMs(
  config: Pick<Config, 'drainMs' | 'dataDir' | 'memoryBytes'>,
): number {
  const savedBytes = config.dataDir === undefined ? 0 : config.memoryBytes;
  return config.drainMs + SHUTDOWN_DELIVERY_MS + CLOSE_MS + shutdownSaveMs(savedBytes);
}
