/**
 * Notices I/O threads that do not answer pings. It counts unanswered pings and does not read the
 * clock, so a pause of the whole process, however long, costs a thread only one of them.
 */
import type { Timer, Timers } from '../base/timers.js';

const PINGS_PER_TIMEOUT = 10;

export interface HeartbeatDeps {
  /** The threads are on lanes 1 to `count`. */
  readonly count: number;
  readonly timeoutMs: number;
  readonly timers: Timers;
  readonly ping: (lane: number) => void;
  /** Called for each `timeoutMs` that passes without a `reset` of the lane. */
  readonly onTimeout: (lane: number) => void;
}

export class Heartbeats {
  readonly #deps: HeartbeatDeps;
  readonly #unanswered = new Map<number, number>();
  readonly #timer: Timer;

  constructor(deps: HeartbeatDeps) {
    this.#deps = deps;
    this.#timer = deps.timers.every(deps.timeoutMs / PINGS_PER_TIMEOUT, () => this.#tick()).unref();
  }

  reset(lane: number): void {
    this.#unanswered.delete(lane);
  }

  stop(): void {
    this.#timer.cancel();
  }

  #tick(): void {
    const { count, ping, onTimeout } = this.#deps;
    for (let lane = 1; lane <= count; lane++) {
      const unanswered = this.#unanswered.get(lane) ?? 0;
      this.#unanswered.set(lane, (unanswered % PINGS_PER_TIMEOUT) + 1);
      ping(lane);
      if (unanswered === PINGS_PER_TIMEOUT) onTimeout(lane);
    }
  }
}
