/**
 * Whether a log takes changes. Whoever waits is told by its signals, the store by a status with
 * which it refuses changes, and the node by news.
 */
import {
  CLOSED,
  FAILED,
  FULL,
  type LogState,
  RUNNING,
  refusalIn,
  SHORT,
  type Signals,
} from './signals.js';

/** What the node is told of it. */
export type StandingNews =
  | { readonly kind: 'full'; readonly reason: string }
  | { readonly kind: 'room' }
  | { readonly kind: 'failed'; readonly reason: string };

/** Who is told. */
export interface StandingDeps {
  readonly signals: Signals;
  /** Has changes refused with a status, or taken with 0; without it they are always taken. */
  readonly refuse?: (status: number) => void;
  readonly tell: (news: StandingNews) => void;
}

/** See the top of this file. */
export class Standing {
  readonly #deps: StandingDeps;
  #state: LogState = RUNNING;

  constructor(deps: StandingDeps) {
    this.#deps = deps;
  }

  /** There is no room for more changes. */
  get full(): boolean {
    return this.#state === FULL || this.#state === SHORT;
  }

  /** What was taken can't be written yet. */
  get stuck(): boolean {
    return this.#state === FULL;
  }

  /** Nothing is written any more. */
  get failed(): boolean {
    return this.#state === FAILED;
  }

  /** No more changes are taken; `stuck` if those that were taken can't be written either. */
  noteFull(reason: string, stuck: boolean): void {
    const state = stuck ? FULL : SHORT;
    if (state === this.#state) return;
    const isNews = !this.full;
    if (isNews) this.#deps.signals.add('fulls', 1);
    this.#become(state);
    if (isNews) this.#deps.tell({ kind: 'full', reason });
  }

  noteRoom(): void {
    if (!this.full) return;
    this.#become(RUNNING);
    this.#deps.tell({ kind: 'room' });
  }

  noteFailure(reason: string): void {
    this.#become(FAILED);
    this.#deps.tell({ kind: 'failed', reason });
  }

  noteEnd(): void {
    this.#become(CLOSED);
  }

  #become(state: LogState): void {
    this.#state = state;
    this.#deps.refuse?.(refusalIn(state));
    this.#deps.signals.state = state;
  }
}
