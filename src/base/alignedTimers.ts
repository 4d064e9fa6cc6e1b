/**
 * Lets the periodic tasks of a thread share their wake-ups, which cost an idle thread more than
 * most tasks do. They run at multiples of half a second on the monotonic clock.
 */
import type { Clock } from './clock.js';
import type { Timer, Timers } from './timers.js';

const GRID_MS = 500;
/** A timer can fire a little before its time on the clock, and must not fire at that time again. */
const EARLY_MS = 5;

/**
 * The delay until the last time of the grid within `periodMs`. A period that is no multiple of the
 * grid is returned as it is.
 */
export function alignedDelayMs(clock: Clock, periodMs: number): number {
  if (periodMs % GRID_MS !== 0) return periodMs;
  return Math.ceil(periodMs + EARLY_MS - ((clock.monotonicMs() + EARLY_MS) % GRID_MS));
}

/** Aligns the tasks of `every`, whose first run is then up to half a second early. */
export function alignedTimers(timers: Timers, clock: Clock): Timers {
  const every = (periodMs: number, task: () => void): Timer => {
    if (periodMs % GRID_MS !== 0) return timers.every(periodMs, task);
    let isRef = true;
    const run = (): void => {
      next = timers.after(alignedDelayMs(clock, periodMs), run);
      if (!isRef) next.unref();
      task();
    };
    let next = timers.after(alignedDelayMs(clock, periodMs), run);
    const timer: Timer = {
      cancel: () => next.cancel(),
      unref: () => {
        isRef = false;
        next.unref();
        return timer;
      },
    };
    return timer;
  };
  return { ...timers, every };
}
