/**
 * Waits for a later configuration when another node knows one, and for no longer than something
 * else takes: then what was begun under the one that is known here can begin anew.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import type { ClusterView, Unlisten } from '../topology/view.js';

/** What is waited with. */
export interface PatienceDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly timers: Timers;
}

/** For one attempt; see the top of this file. */
export class Patience<T> {
  readonly #deps: PatienceDeps;
  readonly #untilMs: number;
  readonly #done: (result: T | undefined) => void;
  readonly #number: number | undefined;
  #unlisten: Unlisten | undefined;
  #over = false;

  /**
   * `untilMs` is on the monotonic clock. `done` is called once: with what the attempt has come to,
   * or with nothing when it should begin anew.
   */
  constructor(deps: PatienceDeps, untilMs: number, done: (result: T | undefined) => void) {
    this.#deps = deps;
    this.#untilMs = untilMs;
    this.#done = done;
    this.#number = deps.view.configuration?.number;
  }

  /** There is a later configuration, and it may be known here already. */
  begin(): void {
    if (this.#over || this.#unlisten !== undefined) return;
    const { view } = this.#deps;
    this.#unlisten = view.onConfiguration(() => this.#settle(undefined));
    if (view.configuration?.number !== this.#number) this.#settle(undefined);
  }

  /** The attempt has ended; where it has failed, another one may succeed. */
  end(result: T, isGood: boolean): void {
    if (isGood || this.#unlisten === undefined) {
      this.#settle(result);
      return;
    }
    const { clock, timers } = this.#deps;
    const leftMs = Math.max(0, this.#untilMs - clock.monotonicMs());
    timers.after(leftMs, () => this.#settle(result));
  }

  #settle(result: T | undefined): void {
    if (this.#over) return;
    this.#over = true;
    this.#unlisten?.();
    this.#done(result);
  }
}
