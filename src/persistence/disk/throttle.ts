/** Rate limit for background jobs, so that their reads do not saturate the disk. */
import type { Clock } from '../../base/clock.js';

export class Throttle {
  readonly #clock: Clock;
  readonly #pause: (ms: number) => void;
  readonly #bytesPerSecond: number;
  readonly #startMs: number;
  #bytes = 0;

  constructor(clock: Clock, pause: (ms: number) => void, bytesPerSecond: number) {
    this.#clock = clock;
    this.#pause = pause;
    this.#bytesPerSecond = bytesPerSecond;
    this.#startMs = clock.monotonicMs();
  }

  /** Accounts for bytes read, and sleeps if the job is ahead of its rate. */
  consume(bytes: number): void {
    this.#bytes += bytes;
    const dueMs = (this.#bytes / this.#bytesPerSecond) * 1000;
    const aheadMs = dueMs - (this.#clock.monotonicMs() - this.#startMs);
    if (aheadMs >= 1) this.#pause(aheadMs);
  }
}
