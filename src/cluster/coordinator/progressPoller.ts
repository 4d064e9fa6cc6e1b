/**
 * Polls on behalf of requests that wait for replication: whenever a peer makes progress, and on a
 * timer to enforce deadlines. The poller is idle while no request waits.
 */
import type { Timer, Timers } from '../../base/timers.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';

export interface ProgressPollerDeps {
  readonly progress: Pick<ReplicationProgress, 'changeCount' | 'whenChanged'>;
  readonly timers: Timers;
  /** Completes the requests that are ready or overdue. Returns true if others still wait. */
  readonly poll: () => boolean;
}

/** The granularity of deadlines. */
const POLL_INTERVAL_MS = 20;

export class ProgressPoller {
  readonly #deps: ProgressPollerDeps;
  #watching = false;
  #timer: Timer | undefined;

  constructor(deps: ProgressPollerDeps) {
    this.#deps = deps;
  }

  /** Polls now, and keeps polling until nothing waits. */
  start(): void {
    if (this.#watching) return;
    this.#watching = true;
    this.#timer = this.#deps.timers.every(POLL_INTERVAL_MS, this.#deps.poll);
    this.#watch();
  }

  #watch(): void {
    const { progress, poll } = this.#deps;
    // Read before polling, so that no change in between is missed.
    const { changeCount } = progress;
    if (poll()) progress.whenChanged(changeCount, () => this.#watch());
    else {
      this.#watching = false;
      this.#timer?.cancel();
    }
  }

  stop(): void {
    this.#timer?.cancel();
  }
}
