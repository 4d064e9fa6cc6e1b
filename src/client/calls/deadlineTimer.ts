import type { Clock } from '../../base/clock.js';
import type { Timer, Timers } from '../../base/timers.js';

/** Minimum timer delay in milliseconds; deadlines closer together share one sweep. */
const MIN_DELAY_MS = 2;
/** Pausing for nine times the length of a sweep limits sweeps to 10% of the time. */
const PAUSE_FACTOR = 9;
/** Caps that pause, and so how late a timeout can be reported, in milliseconds. */
const MAX_PAUSE_MS = 50;

/**
 * One timer for the deadlines of all calls; a timer per call would cost more than the call. It
 * fires at the earliest known deadline, and the owner then sweeps its calls and returns the next
 * one. A completed call needs no cancellation.
 */
export class DeadlineTimer {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #expire: (nowMs: number) => number;
  #timer: Timer | undefined;
  #atMs = Number.POSITIVE_INFINITY;
  /** The earliest time of the next sweep, on the monotonic clock. */
  #pausedUntilMs = 0;

  /** `expire` fails overdue calls and returns the earliest remaining deadline, or Infinity. */
  constructor(clock: Clock, timers: Timers, expire: (nowMs: number) => number) {
    this.#clock = clock;
    this.#timers = timers;
    this.#expire = expire;
  }

  /** Registers a deadline on the monotonic clock. */
  schedule(deadlineMs: number, nowMs: number): void {
    if (deadlineMs >= this.#atMs) return;
    const delayMs = Math.max(
      MIN_DELAY_MS,
      Math.ceil(Math.max(deadlineMs, this.#pausedUntilMs) - nowMs),
    );
    // In this order, a call that is interrupted leaves the others with a timer.
    const replaced = this.#timer;
    this.#timer = this.#timers.after(delayMs, () => this.#fire());
    this.#atMs = deadlineMs;
    replaced?.cancel();
  }

  /**
   * After an event-loop stall, timers fire before pending I/O is read. The sweep is deferred so
   * that responses which have already arrived are not reported as timeouts.
   */
  #fire(): void {
    const firedMs = this.#clock.monotonicMs();
    this.#timers.soon(() => this.#sweep(firedMs));
  }

  #sweep(firedMs: number): void {
    // Calls submitted during `expire` register their own deadlines; it returns the others.
    this.#atMs = Number.POSITIVE_INFINITY;
    const startMs = this.#clock.monotonicMs();
    const nextMs = this.#expire(firedMs);
    const nowMs = this.#clock.monotonicMs();
    this.#pausedUntilMs = nowMs + Math.min(MAX_PAUSE_MS, PAUSE_FACTOR * (nowMs - startMs));
    this.schedule(nextMs, nowMs);
  }

  /** Cancels the timer. */
  stop(): void {
    this.#timer?.cancel();
    this.#atMs = Number.POSITIVE_INFINITY;
  }
}
