/**
 * Polls on behalf of requests that wait for replication: whenever a peer makes progress, and on a
 * timer to enforce deadlines. The poller is idle while no request waits.
 */
import type { Timer } from '../../base/timers.js';
import type { NodeContext } from './nodeContext.js';

export interface ProgressPollerDeps extends Pick<NodeContext, 'timers' | 'progress'> {
  /** Completes the requests that are ready or overdue. Returns true if others still wait. */
  readonly poll: () => boolean;
}

/** The granularity of deadlines. */
const POLL_INTERVAL_MS = 20;

export class ProgressPoller {
  readonly #deps: ProgressPollerDeps;
  #timer: Timer | undefined;

  constructor(deps: ProgressPollerDeps) {
    this.#deps = deps;
  }

  /** Polls now, and keeps polling until nothing waits. */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.#deps.timers.every(POLL_INTERVAL_MS, this.#deps.poll);
    this.#watch();
  }

  #watch(): void {
    const { progress, poll } = this.#deps;
    // Read before polling, so that no change in between is missed.
    const { value } = progress.wakeups.changed;
    if (poll()) progress.wakeups.changed.waitAsync(value, () => this.#watch());
    else {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
  }

  stop(): void {
    this.#timer?.cancel();
  }
}
