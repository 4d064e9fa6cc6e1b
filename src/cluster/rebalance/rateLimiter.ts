/** A token bucket that limits bytes per second, with a burst of one second's worth. */
import type { Clock } from '../../base/clock.js';

export class RateLimiter {
  #bytesPerSecond: number;
  readonly #clock: Clock;
  /** Bytes that may be transferred now; negative after an overdraft. */
  #tokens: number;
  #refilledMs: number;

  constructor(bytesPerSecond: number, clock: Clock) {
    this.#bytesPerSecond = bytesPerSecond;
    this.#clock = clock;
    this.#tokens = bytesPerSecond;
    this.#refilledMs = clock.monotonicMs();
  }

  get bytesPerSecond(): number {
    return this.#bytesPerSecond;
  }

  setRate(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond;
    this.#tokens = Math.min(this.#tokens, bytesPerSecond);
  }

  /** Accounts for transferred bytes and returns the pause before the next transfer, in ms. */
  pauseAfter(bytes: number): number {
    const nowMs = this.#clock.monotonicMs();
    const gained = ((nowMs - this.#refilledMs) * this.#bytesPerSecond) / 1000;
    this.#tokens = Math.min(this.#bytesPerSecond, this.#tokens + gained) - bytes;
    this.#refilledMs = nowMs;
    return this.#tokens >= 0 ? 0 : Math.ceil((-this.#tokens * 1000) / this.#bytesPerSecond);
  }
}
