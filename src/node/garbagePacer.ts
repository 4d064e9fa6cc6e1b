/**
 * Collects a thread's garbage earlier than V8 would, and returns the memory after a load. V8 lets
 * 32 MiB of dead buffers pile up in each thread, and keeps its peak for minutes.
 */
import { PerformanceObserver, performance } from 'node:perf_hooks';
import { getHeapStatistics } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { type Clock, systemClock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import { residentBytes } from '../base/residentMemory.js';
import { MIB } from '../base/sizes.js';
import { systemTimers, type Timers } from '../base/timers.js';
import { COUNTER, increment, type ThreadCounters } from '../pipeline/sharedState.js';
import { releaseFreeMemory } from './mallocOptions.js';

/** Shared by all threads. */
interface Pacing {
  /** The memory limit of the process. */
  readonly limitBytes: number;
  /** One word: the monotonic second in which a thread was last busy. */
  readonly busyAt: Int32Array;
}

const PACING_KEY = 'orlop.pacing';
/** The growth of buffers that is worth a minor collection. */
const GROWTH_BYTES = 3 * MIB;
/** The growth of old buffers that is worth a full one: a share of the free memory, or the least. */
const OLD_GROWTH = { share: 1 / 8, minBytes: 8 * MIB };
/** The growth of buffers after which V8 starts a full collection itself. */
const V8_GROWTH_BYTES = 64 * MIB;
const POLL_MS = { min: 10, max: 320 };
/** A thread is busy if its event loop works for this share of a window. */
const BUSY_SHARE = 0.03;
const WINDOW_MS = 5000;
/** The time without a busy thread that ends a load. Each thread has ended a window by then. */
const QUIET_SECONDS = 8;
const WINDOWS_PER_TRIM = 12;
/** Less work may be that of a collection itself, or not justify the pause of compacting. */
const MIN_WORK_MS = { pace: 30, compact: 500 };

const { eventLoopUtilization } = performance;
const bufferBytes = (): number => getHeapStatistics().external_memory;
/** New contexts have it once `setV8Flags` has run. */
let gc: ((options?: { type: 'minor' }) => void) | undefined;

/**
 * A buffer that has waited in a queue is old, so only a full collection frees it. That takes about
 * a tenth of a second of CPU time, so it comes earlier than V8's own only near the limit. Returns
 * whether it has run or begun.
 */
function collectOldBuffers(growthBytes: number, limitBytes: number): boolean {
  if (growthBytes < OLD_GROWTH.minBytes) return false;
  const freeBytes = limitBytes - residentBytes();
  if (growthBytes < OLD_GROWTH.share * freeBytes) return false;
  if (freeBytes < V8_GROWTH_BYTES) {
    // The pause is better than being killed, and no buffer is added during it.
    gc?.();
    releaseFreeMemory();
    return true;
  }
  // This buffer takes no pages, and makes V8 start a collection in small steps.
  return new ArrayBuffer(V8_GROWTH_BYTES).byteLength > 0;
}

/** Waits for all threads, because the requests of a busy one may need any other. */
async function paceUntilQuiet(pacing: Pacing, timers: Timers, clock: Clock): Promise<void> {
  const { busyAt, limitBytes } = pacing;
  const seconds = (): number => Math.floor(clock.monotonicMs() / 1000);
  Atomics.store(busyAt, 0, seconds());
  let bytes = bufferBytes();
  let liveBytes = bytes;
  /** The least size of the buffers since the last full collection. */
  let leastBytes = bytes;
  let delayMs = POLL_MS.min;
  for (let windows = 1; seconds() - Atomics.load(busyAt, 0) < QUIET_SECONDS; windows++) {
    const start = eventLoopUtilization();
    let isTrimDue = windows % WINDOWS_PER_TRIM === 0;
    for (let waitedMs = 0; waitedMs < WINDOW_MS; waitedMs += delayMs) {
      await new Promise<void>((resolve) => timers.after(delayMs, resolve).unref());
      const lastBytes = bytes;
      bytes = bufferBytes();
      const isFast = Math.abs(bytes - lastBytes) > GROWTH_BYTES / 2;
      // Near the limit, the first burst after a pause must not wait for a long poll.
      const isNearLimit = limitBytes - residentBytes() < 2 * V8_GROWTH_BYTES;
      delayMs = isFast || isNearLimit ? POLL_MS.min : Math.min(2 * delayMs, POLL_MS.max);
      liveBytes = Math.min(liveBytes, bytes);
      leastBytes = Math.min(leastBytes, bytes);
      if (bytes < liveBytes + GROWTH_BYTES) continue;
      gc ??= runInNewContext('globalThis.gc');
      gc?.({ type: 'minor' });
      liveBytes = bytes = bufferBytes();
      isTrimDue = true;
      if (collectOldBuffers(bytes - leastBytes, limitBytes))
        leastBytes = Math.min(bytes, bufferBytes());
    }
    if (eventLoopUtilization(start).utilization >= BUSY_SHARE) Atomics.store(busyAt, 0, seconds());
    if (isTrimDue) releaseFreeMemory();
  }
}

/** Unlike `gc`, the inspector also shrinks the heap. Its session opens no port. */
async function compactHeap(counters: ThreadCounters, timers: Timers, clock: Clock): Promise<void> {
  const session = new (await import('node:inspector/promises')).Session();
  session.connect();
  const startMs = clock.monotonicMs();
  await session.post('HeapProfiler.collectGarbage');
  increment(counters, COUNTER.heapCompactions);
  increment(counters, COUNTER.heapCompactionMs, clock.monotonicMs() - startMs);
  // The inspector may still be in its callback, and must not lose the session there.
  timers.after(0, () => session.disconnect());
}

/** Turns `paceGarbage` on for this thread and those that it starts later. */
export function enableGarbagePacing(
  limitBytes: number,
  busyAt = new Int32Array(new SharedArrayBuffer(4)),
): void {
  setEnvironmentData(PACING_KEY, { limitBytes, busyAt } satisfies Pacing);
}

/**
 * Paces the calling thread, if the process has enabled that. At rest the thread has no timer, and
 * looks only after V8's own collections.
 */
export function paceGarbage(
  counters: ThreadCounters,
  timers = systemTimers,
  clock = systemClock,
): void {
  const pacing = getEnvironmentData(PACING_KEY) as Pacing | undefined;
  if (pacing === undefined) return;
  let since = eventLoopUtilization();
  const observer = new PerformanceObserver(async () => {
    const { active, utilization } = eventLoopUtilization(since);
    if (active < MIN_WORK_MS.pace) return;
    if (utilization >= BUSY_SHARE) {
      observer.disconnect();
      await paceUntilQuiet(pacing, timers, clock);
      const hasWorked = eventLoopUtilization(since).active >= MIN_WORK_MS.compact;
      // Node may have been built without the inspector, or forbid its use.
      if (hasWorked) await compactHeap(counters, timers, clock).catch(ignore);
      releaseFreeMemory();
      observer.observe({ type: 'gc' });
    }
    since = eventLoopUtilization();
  });
  observer.observe({ type: 'gc' });
}
