/**
 * Group commit across shards. A round of replication or of ReadIndex costs a node about the same
 * for one request as for a hundred, in messages, wake-ups and syncs. So while a round is in flight,
 * new requests collect, and start together when it ends. A request on an idle node starts at once.
 */
import type { Timer, Timers } from '../base/timers.js';

/** A slow round, or a shard without a majority, delays the others by at most this. */
const MAX_WAIT_MS = 10;

export interface BatcherDeps<T> {
  readonly timers: Timers;
  readonly isRoundInFlight: () => boolean;
  readonly start: (item: T) => void;
  /** Has `release` called soon. */
  readonly wake: () => void;
}

export class Batcher<T> {
  readonly #deps: BatcherDeps<T>;
  #items: T[] = [];
  #timer: Timer | undefined;
  #isOverdue = false;

  constructor(deps: BatcherDeps<T>) {
    this.#deps = deps;
  }

  add(item: T): void {
    this.#items.push(item);
    this.#deps.wake();
  }

  /** Starts the collected items if their time has come. Call it whenever a round may have ended. */
  release(): void {
    if (this.#items.length === 0) return;
    const { timers, isRoundInFlight, start, wake } = this.#deps;
    if (!this.#isOverdue && isRoundInFlight()) {
      this.#timer ??= timers.after(MAX_WAIT_MS, () => {
        this.#isOverdue = true;
        wake();
      });
      return;
    }
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isOverdue = false;
    for (const item of this.#items.splice(0)) start(item);
  }
}
