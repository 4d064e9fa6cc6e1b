/**
 * Retries an operation that failed because a peer has a newer topology: waits until this thread has
 * that topology too, or until the operation's deadline.
 */
import type { Unsubscribe } from '../../topology/view.js';
import type { ReplicaAccess } from './requestContext.js';

/** Tracks one attempt. */
export class TopologyRetry<T> {
  readonly #deps: ReplicaAccess;
  readonly #deadlineMs: number;
  readonly #done: (result: T | undefined) => void;
  readonly #topologyVersion: number | undefined;
  #unsubscribe: Unsubscribe | undefined;
  #isDone = false;

  /**
   * `deadlineMs` is on the monotonic clock. `done` is called once: with the attempt's result, or
   * with `undefined` if it should be retried.
   */
  constructor(deps: ReplicaAccess, deadlineMs: number, done: (result: T | undefined) => void) {
    this.#deps = deps;
    this.#deadlineMs = deadlineMs;
    this.#done = done;
    this.#topologyVersion = deps.view.topology?.version;
  }

  /** A peer reported a newer topology, which may already have arrived here. */
  markOutdated(): void {
    if (this.#isDone || this.#unsubscribe !== undefined) return;
    const { view } = this.#deps;
    this.#unsubscribe = view.onTopology(() => this.#finish(undefined));
    if (view.topology?.version !== this.#topologyVersion) this.#finish(undefined);
  }

  /** Ends the attempt. A failure is withheld until the deadline if a retry is expected. */
  end(result: T, succeeded: boolean): void {
    if (succeeded || this.#unsubscribe === undefined) {
      this.#finish(result);
      return;
    }
    const { clock, timers } = this.#deps;
    const remainingMs = Math.max(0, this.#deadlineMs - clock.monotonicMs());
    timers.after(remainingMs, () => this.#finish(result));
  }

  #finish(result: T | undefined): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#unsubscribe?.();
    this.#done(result);
  }
}
