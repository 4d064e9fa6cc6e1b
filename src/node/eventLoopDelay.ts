/**
 * Publishes a thread's event loop delay over the last two seconds to its counters.
 *
 * Each sample wakes the thread, so sampling is suspended after a period in which the thread was
 * idle, and resumed after one in which it was not. Meanwhile the only sample of a period is the
 * lateness of the timer that ends it.
 */

import { type IntervalHistogram, monitorEventLoopDelay, performance } from 'node:perf_hooks';
import { COUNTER } from '../pipeline/sharedState.js';
import type { ServerThread } from '../server/serverThread.js';

/** Node's measurements of the calling thread's event loop. */
export interface EventLoop {
  readonly delays: Pick<
    IntervalHistogram,
    'enable' | 'disable' | 'reset' | 'count' | 'percentile' | 'max'
  >;
  /** Total time spent outside the wait for events. */
  readonly activeMs: () => number;
}

type Thread = Pick<ServerThread, 'counters' | 'clock' | 'timers'>;

const RESOLUTION_MS = 20;
const PERIOD_MS = 2000;
/** A thread is idle if it executed no request and was active for less than this in a period. */
const IDLE_ACTIVE_MS = 100;
const NS_PER_US = 1000;
const US_PER_MS = 1000;

function currentEventLoop(): EventLoop {
  return {
    delays: monitorEventLoopDelay({ resolution: RESOLUTION_MS }),
    activeMs: () => performance.eventLoopUtilization().active,
  };
}

/** Measures for the lifetime of the thread. */
export function publishEventLoopDelay(thread: Thread, loop = currentEventLoop()): void {
  const { counters, clock, timers } = thread;
  const { delays } = loop;
  let start = { timeMs: clock.monotonicMs(), activeMs: 0, batches: 0 };
  const endPeriod = (): void => {
    const batches = counters[COUNTER.batches] ?? 0;
    const end = { timeMs: clock.monotonicMs(), activeMs: loop.activeMs(), batches };
    const lateUs = Math.max(0, end.timeMs - start.timeMs - PERIOD_MS) * US_PER_MS;
    const hasSamples = delays.count > 0;
    counters[COUNTER.loopDelayP50Us] = hasSamples ? delayUs(delays.percentile(50)) : lateUs;
    counters[COUNTER.loopDelayP99Us] = hasSamples ? delayUs(delays.percentile(99)) : lateUs;
    counters[COUNTER.loopDelayMaxUs] = hasSamples ? delayUs(delays.max) : lateUs;
    // This also forgets the time of the last sample, so a suspension is not taken for a delay.
    delays.reset();
    const wasIdle = batches === start.batches && end.activeMs - start.activeMs < IDLE_ACTIVE_MS;
    if (wasIdle) delays.disable();
    else delays.enable();
    start = end;
  };
  delays.enable();
  timers.every(PERIOD_MS, endPeriod).unref();
}

/** The histogram records the whole interval between samples, including the resolution. */
function delayUs(intervalNs: number): number {
  return Math.max(0, intervalNs / NS_PER_US - RESOLUTION_MS * US_PER_MS);
}
