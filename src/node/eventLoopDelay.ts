import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { Timers } from '../base/timers.js';
import { COUNTER, type ThreadCounters } from '../pipeline/counters.js';

/** The sampling interval. Each sample wakes an idle thread. */
const RESOLUTION_MS = 20;
const PERIOD_MS = 2000;
const NS_PER_US = 1000;

/** Publishes a thread's event loop delay over the last two seconds to its counters. */
export class EventLoopDelayMonitor {
  readonly #counters: ThreadCounters;
  readonly #histogram = monitorEventLoopDelay({ resolution: RESOLUTION_MS });

  /** Measures for the lifetime of the thread. */
  constructor(counters: ThreadCounters, timers: Timers) {
    this.#counters = counters;
    this.#histogram.enable();
    timers.every(PERIOD_MS, () => this.#publish()).unref();
  }

  #publish(): void {
    const histogram = this.#histogram;
    if (histogram.count === 0) return;
    this.#counters[COUNTER.loopDelayP50Us] = delayUs(histogram.percentile(50));
    this.#counters[COUNTER.loopDelayP99Us] = delayUs(histogram.percentile(99));
    this.#counters[COUNTER.loopDelayMaxUs] = delayUs(histogram.max);
    histogram.reset();
  }
}

/** The histogram records the whole interval between samples, including the resolution. */
function delayUs(intervalNs: number): number {
  return Math.max(0, intervalNs / NS_PER_US - RESOLUTION_MS * 1000);
}
