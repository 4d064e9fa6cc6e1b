import { openSync, readSync } from 'node:fs';

const NS_PER_MS = 1e6;
/** Three counters of up to 20 digits. */
const LINE_BYTES = 64;

let descriptor: number | undefined;

/**
 * Returns a function that reads how many milliseconds the calling thread has waited for a core,
 * also under a container's CPU limit. Only Linux counts that; elsewhere the result is undefined.
 */
export function runDelayReader(): (() => number) | undefined {
  const line = Buffer.alloc(LINE_BYTES);
  const read = (): number => {
    // Each thread has its own instance of this module, and its files are closed when it ends.
    descriptor ??= openSync('/proc/thread-self/schedstat', 'r');
    const length = readSync(descriptor, line, 0, LINE_BYTES, 0);
    return Number(line.toString('latin1', 0, length).split(' ')[1]) / NS_PER_MS;
  };
  try {
    return Number.isFinite(read()) ? read : undefined;
  } catch {
    return undefined;
  }
}
