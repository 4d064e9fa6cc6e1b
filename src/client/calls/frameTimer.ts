/**
 * Decides when the connections of one router send their frames, which is at the end of the tick.
 *
 * In a cluster, each node's responses lead to calls for all nodes. If these left at once, frames
 * would get ever smaller, and a frame costs both sides as much as a dozen calls. So after a short
 * tick with responses, the frames wait for those of other nodes that have arrived meanwhile. The
 * thread never sleeps for that, and a call that is alone does not wait at all.
 */
import type { Clock } from '../../base/clock.js';
import { coalesce } from '../../base/coalesce.js';
import type { Runtime } from '../../base/runtime.js';

/** Frames that are this old wait for no further tick, in milliseconds. */
const MAX_WAIT_MS = 0.5;

export class FrameTimer {
  /** The monotonic time of the last responses, unless frames have been due since. */
  respondedMs = Number.NEGATIVE_INFINITY;
  /** The number of frames that have been sent. */
  sentCount = 0;
  readonly #clock: Clock;
  readonly #expectsResponses: () => boolean;
  readonly #checkSoon: () => void;
  #flushes: (() => void)[] = [];
  #sinceMs = 0;

  /** `expectsResponses` says whether any node of a cluster has requests to respond to. */
  constructor(
    { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
    expectsResponses = (): boolean => false,
  ) {
    this.#clock = clock;
    this.#expectsResponses = expectsResponses;
    this.#checkSoon = coalesce(timers, () => this.#check());
  }

  /** Runs `flush` when the frames are due. */
  soon(flush: () => void): void {
    // In this order, a call that is interrupted leaves no flush without a check.
    this.#checkSoon();
    if (this.#flushes.length === 0) this.#sinceMs = this.#clock.monotonicMs();
    this.#flushes.push(flush);
  }

  #check(): void {
    const startMs = Math.min(this.#sinceMs, this.respondedMs);
    this.respondedMs = Number.NEGATIVE_INFINITY;
    if (this.#expectsResponses() && this.#clock.monotonicMs() - startMs < MAX_WAIT_MS) {
      this.#checkSoon();
      return;
    }
    const flushes = this.#flushes;
    this.#flushes = [];
    for (const flush of flushes) flush();
  }
}
