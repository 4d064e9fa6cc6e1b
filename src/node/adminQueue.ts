/**
 * Limits the time that admin operations take in one turn of the main thread's event loop. Clients
 * and peers can ask for them at any rate, and the probes and leases of the same thread must not
 * wait behind them.
 */
import type { Clock } from '../base/clock.js';
import { Fifo } from '../base/fifo.js';
import type { Timers } from '../base/timers.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';

/** No further operation starts in a turn that has spent this long on them. */
export const TURN_MS = 2;
const MAX_PER_TURN = 32;
/** A connection has one operation at a time, so thousands of connections may ask at once. */
export const MAX_WAITING = 16_384;

export class AdminQueue {
  readonly #clock: Clock;
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #waiting = new Fifo<() => void>();
  #isScheduled = false;
  #turnEndMs: number | undefined;

  constructor({ clock, timers }: { clock: Clock; timers: Pick<Timers, 'soon'> }) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** Resolves when the caller may start, in the order of the calls. Rejects if too many wait. */
  admit(): Promise<void> {
    if (this.#waiting.length >= MAX_WAITING)
      return Promise.reject(new StatusError(STATUS.BUSY, 'too many admin requests are waiting'));
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      if (!this.#isScheduled) this.#scheduleTurn();
    });
  }

  /**
   * Each operation gets a task of its own. Promises are settled between tasks, so the time of an
   * operation includes what it does after an `await` that needs no I/O.
   */
  #scheduleTurn(): void {
    const count = Math.min(this.#waiting.length, MAX_PER_TURN);
    this.#isScheduled = count > 0;
    this.#turnEndMs = undefined;
    if (count === 0) return;
    for (let n = 0; n < count; n++) this.#timers.soon(this.#startNext);
    this.#timers.soon(() => this.#scheduleTurn());
  }

  readonly #startNext = (): void => {
    const nowMs = this.#clock.monotonicMs();
    this.#turnEndMs ??= nowMs + TURN_MS;
    if (nowMs < this.#turnEndMs) this.#waiting.shift()?.();
  };
}
