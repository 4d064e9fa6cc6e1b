/** Runs a load on the generator's threads, and combines their results. */
import { Piscina } from 'piscina';
import { formatDuration, MS_PER_S } from '../../base/durations.js';
import { bundleEntry } from '../../base/packageRoot.js';
import { systemRandom } from '../../base/random.js';
import { formatSize, MIB } from '../../base/sizes.js';
import { sumOf } from '../../base/sum.js';
import { systemTimers } from '../../base/timers.js';
import type { Client } from '../../client/index.js';
import {
  addError,
  type ErrorCount,
  IS_STOPPED,
  type Load,
  type Task,
  type ThreadResult,
  WARM_THREADS,
} from './generator.js';
import { mergeHistograms } from './latencies.js';
import { countText, plural, type Result } from './result.js';

/** A thread that is busier than this may be what limits the throughput. */
export const SATURATED = 0.9;
const POLL_MS = 10;
const STORES_IN_FLIGHT = 256;
const STORED_BYTES_IN_FLIGHT = 4 * MIB;

/**
 * Stores every key, so that reads hit. At the first error it deletes them again, and rejects: they
 * may have filled a quota, which would refuse an application's writes until they expire.
 */
export async function storeKeys(client: Client, load: Load, signal: AbortSignal): Promise<void> {
  const { prefix, keys, valueBytes, ttlMs } = load;
  const value = systemRandom.bytes(valueBytes);
  const length = Math.min(STORES_IN_FLIGHT, Math.ceil(STORED_BYTES_IN_FLIGHT / valueBytes));
  let count = 0;
  let failure: Error | undefined;
  const store = async (): Promise<void> => {
    while (count < keys && !signal.aborted && failure === undefined)
      await client.set(prefix + count++, value, { ttl: ttlMs }).catch((error: Error) => {
        failure ??= error;
      });
  };
  const remove = async (): Promise<void> => {
    while (count > 0 && !signal.aborted) await client.del(prefix + --count);
  };
  await Promise.all(Array.from({ length }, store));
  if (failure === undefined) return;
  await Promise.allSettled(Array.from({ length: STORES_IN_FLIGHT }, remove));
  failure.message = `cannot store the keys under "${prefix}": ${failure.message}`;
  throw failure;
}

export function describeData({ keys, valueBytes, writeShare }: Load): string {
  const writes = `${Number((writeShare * 100).toFixed(2))} % writes`;
  return `${plural(keys, 'key')}, values of ${formatSize(valueBytes)}, ${writes}`;
}

function combine(name: string, load: Load, threads: readonly ThreadResult[]): Result {
  const { connections, depth, rate } = load;
  const latencies = mergeHistograms(threads.map((thread) => thread.latencies));
  const elapsedMs = Math.max(...threads.map((thread) => thread.elapsedMs));
  const errors = new Map<string, ErrorCount>();
  for (const error of threads.flatMap((thread) => thread.errors)) addError(errors, error);
  const isBusy = ({ idleMs, elapsedMs }: ThreadResult) => 1 - idleMs / elapsedMs > SATURATED;
  const pace = rate === undefined ? 'as fast as possible' : `${countText(rate)} requests/s`;
  return {
    name,
    description:
      `${plural(connections, 'connection')} at depth ${depth} on ` +
      `${plural(load.threads, 'thread')}, ${pace}, for ${formatDuration(Math.round(elapsedMs))}`,
    requestsPerSecond: (latencies.totalCount * MS_PER_S) / elapsedMs,
    latencies,
    targetRate: rate,
    isGeneratorSaturated: rate === undefined && latencies.totalCount > 0 && threads.some(isBusy),
    misses: sumOf(threads, (thread) => thread.misses),
    errors: [...errors.values()],
  };
}

/**
 * Warms up, calls `onWarm`, and measures. Failed requests are counted in the result. `signal` ends
 * the run early, with what has been measured.
 */
export async function runLoad(
  name: string,
  load: Load,
  signal: AbortSignal,
  onWarm?: () => void,
): Promise<Result> {
  const { threads } = load;
  const state = new Int32Array(new SharedArrayBuffer(8));
  const filename = bundleEntry('bench');
  const pool = new Piscina({ filename, minThreads: threads, maxThreads: threads, execArgv: [] });
  let isWarm = false;
  const poll = systemTimers.every(POLL_MS, () => {
    if (signal.aborted) Atomics.store(state, IS_STOPPED, 1);
    if (signal.aborted || isWarm || Atomics.load(state, WARM_THREADS) < threads) return;
    isWarm = true;
    onWarm?.();
  });
  const runThread = (_: unknown, index: number): Promise<ThreadResult> => {
    const connections = Math.floor((load.connections + index) / threads);
    const rate = load.rate && (load.rate * connections) / load.connections;
    const task: Task = { load: { ...load, connections, rate }, state };
    return pool.run(task, { name: 'generate' });
  };
  try {
    return combine(name, load, await Promise.all(Array.from({ length: threads }, runThread)));
  } finally {
    poll.cancel();
    await pool.destroy();
  }
}
