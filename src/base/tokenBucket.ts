/**
 * A token bucket that paces background work. It never refuses: the caller may overdraw it, and then
 * waits until the debt is repaid.
 */
import type { Clock } from './clock.js';

export interface TokenBucketOptions {
  /** May be Infinity. */
  readonly perSecond: number;
  /** The bucket holds the tokens of this many seconds. May be 0 or Infinity. */
  readonly burstSeconds: number;
  /** By default, it starts full. */
  readonly startsEmpty?: boolean;
}

export class TokenBucket {
  readonly #clock: Clock;
  readonly #burstSeconds: number;
  #perSecond: number;
  /** Negative after an overdraft. */
  #tokens: number;
  #refilledMs: number;

  constructor(clock: Clock, { perSecond, burstSeconds, startsEmpty }: TokenBucketOptions) {
    this.#clock = clock;
    this.#burstSeconds = burstSeconds;
    this.#perSecond = perSecond;
    this.#tokens = startsEmpty ? 0 : this.#capacity();
    this.#refilledMs = clock.monotonicMs();
  }

  #capacity(): number {
    return this.#burstSeconds === 0 ? 0 : this.#perSecond * this.#burstSeconds;
  }

  get perSecond(): number {
    return this.#perSecond;
  }

  setRate(perSecond: number): void {
    this.#perSecond = perSecond;
    this.#tokens = Math.min(this.#tokens, this.#capacity());
  }

  /** Takes `count` tokens, and returns the milliseconds until the bucket is out of debt. */
  take(count: number): number {
    if (this.#perSecond === Number.POSITIVE_INFINITY) return 0;
    const nowMs = this.#clock.monotonicMs();
    const gained = ((nowMs - this.#refilledMs) * this.#perSecond) / 1000;
    this.#tokens = Math.min(this.#capacity(), this.#tokens + gained) - count;
    this.#refilledMs = nowMs;
    return this.#tokens >= 0 ? 0 : (-this.#tokens * 1000) / this.#perSecond;
  }
}
