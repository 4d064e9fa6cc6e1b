/**
 * Active expiry: removes expired items that are never read again. A pass over the whole table takes
 * about ten seconds, in slices short enough not to delay requests. Like Redis's active expire
 * cycle, it runs more often while it finds many expired items.
 */

import type { Clock } from '../base/clock.js';
import type { Timer, Timers } from '../base/timers.js';
import type { StoreLane } from '../store/lane.js';

/** Target duration of a pass over the whole table. */
const PASS_MS = 10_000;
/** Delay between slices; a shorter one makes the slices smaller. */
const PERIOD_MS = 50;
/** Delay between slices while many expired items are found. */
const EAGER_PERIOD_MS = 5;
/** Time budget of one slice. */
const SLICE_MS = 1;
/** Table lines swept between clock reads. */
const STEP_LINES = 256;
/** More than one expired item per this many lines selects the eager period. */
const EAGER_LINES = 16;

export class Sweeper {
  readonly #lane: StoreLane;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #onFailure: (error: unknown) => void;
  #timer: Timer | undefined;

  constructor(lane: StoreLane, clock: Clock, timers: Timers, onFailure: (error: unknown) => void) {
    this.#lane = lane;
    this.#clock = clock;
    this.#timers = timers;
    this.#onFailure = onFailure;
  }

  start(): void {
    this.#schedule(PERIOD_MS);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#timers.after(delayMs, () => this.#sweep()).unref();
  }

  #sweep(): void {
    try {
      this.#schedule(this.slice() ? EAGER_PERIOD_MS : PERIOD_MS);
    } catch (error) {
      this.#onFailure(error);
    }
  }

  /** Sweeps one slice. Returns true if the next one should follow after the eager period. */
  slice(): boolean {
    const lines = Math.ceil((this.#lane.sweepLines() * PERIOD_MS) / PASS_MS);
    const endMs = this.#clock.monotonicMs() + SLICE_MS;
    let swept = 0;
    let removed = 0;
    while (swept < lines) {
      const step = Math.min(STEP_LINES, lines - swept);
      removed += this.#lane.sweep(this.#clock.nowMs(), step);
      swept += step;
      if (this.#clock.monotonicMs() >= endMs) break;
    }
    return removed * EAGER_LINES > swept;
  }
}
