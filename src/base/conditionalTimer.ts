import type { Timer, Timers } from './timers.js';

/**
 * A periodic timer that runs only while it is needed, so that an idle thread is not woken. It
 * suspends itself at the first tick that is not needed. The owner must call `resume` after every
 * event that can make `isNeeded` true.
 */
export class ConditionalTimer {
  readonly #timers: Timers;
  readonly #periodMs: number;
  readonly #isNeeded: () => boolean;
  readonly #task: () => void;
  #timer: Timer | undefined;
  #started = false;

  constructor(timers: Timers, periodMs: number, isNeeded: () => boolean, task: () => void) {
    this.#timers = timers;
    this.#periodMs = periodMs;
    this.#isNeeded = isNeeded;
    this.#task = task;
  }

  start(): void {
    this.#started = true;
    this.resume();
  }

  /** Has no effect before `start`, after `stop`, or while the timer runs. */
  resume(): void {
    if (!this.#started) return;
    this.#timer ??= this.#timers.every(this.#periodMs, () => this.#tick()).unref();
  }

  stop(): void {
    this.#started = false;
    this.#suspend();
  }

  #tick(): void {
    if (this.#isNeeded()) this.#task();
    else this.#suspend();
  }

  #suspend(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
