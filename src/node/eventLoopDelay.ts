/**
 * Publishes a thread's event loop delay over the last two seconds to its counters.
 *
 * Each sample wakes the thread, so sampling is suspended after a period in which the thread was
 * idle, and resumed after one in which it was not. Meanwhile the only sample of a period is the
 * lateness of the timer that ends it.
 */
import { type IntervalHistogram, monitorEventLoopDelay, performance } from 'node:perf_hooks';
import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import { COUNTER, type ThreadCounters } from '../pipeline/sharedState.js';

/** Node's measurements of the calling thread's event loop. */
export interface EventLoop {
  readonly delays: Pick<
    IntervalHistogram,
    'enable' | 'disable' | 'reset' | 'count' | 'percentile' | 'max'
  >;
  /** Total time spent outside the wait for events. */
  readonly activeMs: () => number;
}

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

export class EventLoopDelayMonitor {
  readonly #counters: ThreadCounters;
  readonly #clock: Clock;
  readonly #loop: EventLoop;
  #periodStartMs: number;
  #activeMs = 0;
  #batches = 0;

  /** Measures for the lifetime of the thread. */
  constructor(counters: ThreadCounters, clock: Clock, timers: Timers, loop = currentEventLoop()) {
    this.#counters = counters;
    this.#clock = clock;
    this.#loop = loop;
    this.#periodStartMs = clock.monotonicMs();
    loop.delays.enable();
    timers.every(PERIOD_MS, () => this.#endPeriod()).unref();
  }

  #endPeriod(): void {
    const { delays } = this.#loop;
    const nowMs = this.#clock.monotonicMs();
    const lateUs = Math.max(0, nowMs - this.#periodStartMs - PERIOD_MS) * US_PER_MS;
    this.#periodStartMs = nowMs;
    if (delays.count === 0) this.#publish(lateUs, lateUs, lateUs);
    else {
      const [p50, p99] = [delays.percentile(50), delays.percentile(99)];
      this.#publish(delayUs(p50), delayUs(p99), delayUs(delays.max));
    }
    // This also forgets the time of the last sample, so a suspension is not taken for a delay.
    delays.reset();
    if (this.#wasIdle()) delays.disable();
    else delays.enable();
  }

  #publish(p50Us: number, p99Us: number, maxUs: number): void {
    this.#counters[COUNTER.loopDelayP50Us] = p50Us;
    this.#counters[COUNTER.loopDelayP99Us] = p99Us;
    this.#counters[COUNTER.loopDelayMaxUs] = maxUs;
  }

  /** Whether the thread was idle since the last call. */
  #wasIdle(): boolean {
    const activeMs = this.#loop.activeMs();
    const batches = this.#counters[COUNTER.batches] ?? 0;
    const wasIdle = batches === this.#batches && activeMs - this.#activeMs < IDLE_ACTIVE_MS;
    this.#activeMs = activeMs;
    this.#batches = batches;
    return wasIdle;
  }
}

/** The histogram records the whole interval between samples, including the resolution. */
function delayUs(intervalNs: number): number {
  return Math.max(0, intervalNs / NS_PER_US - RESOLUTION_MS * US_PER_MS);
}
