/**
 * Tracks whether the log can accept writes. Each transition is published to waiting threads through
 * `WalState`, to the store as a read-only status, and to the main thread as an event.
 */
import {
  ABANDONED,
  CLOSED,
  FAILED,
  FULL,
  LOW_SPACE,
  RUNNING,
  readOnlyStatusFor,
  type WalState,
  type WalStatus,
} from './walState.js';

export type WalEvent =
  | { readonly kind: 'full'; readonly reason: string }
  | { readonly kind: 'space' }
  | { readonly kind: 'abandoned'; readonly reason: string }
  | { readonly kind: 'failed'; readonly reason: string };

export interface WalHealthDeps {
  readonly walState: WalState;
  /** Makes the store reject writes with `status`, or accept them again if it is 0. */
  readonly setReadOnly?: (status: number) => void;
  readonly notify: (event: WalEvent) => void;
}

export class WalHealth {
  readonly #deps: WalHealthDeps;
  #status: WalStatus = RUNNING;

  constructor(deps: WalHealthDeps) {
    this.#deps = deps;
  }

  /** Whether new writes are rejected for lack of space. */
  get full(): boolean {
    return this.#status === FULL || this.#status === LOW_SPACE;
  }

  /** Whether even accepted writes cannot be written at present. */
  get blocked(): boolean {
    return this.#status === FULL;
  }

  /** Whether the log has failed permanently. */
  get failed(): boolean {
    return this.#status === FAILED;
  }

  /** Whether writes are accepted without being logged, which is permanent. */
  get abandoned(): boolean {
    return this.#status === ABANDONED;
  }

  /** Rejects new writes. `blocked` means that accepted writes cannot be written either. */
  markFull(reason: string, blocked: boolean): void {
    const status = blocked ? FULL : LOW_SPACE;
    if (status === this.#status) return;
    const becameFull = !this.full;
    if (becameFull) this.#deps.walState.add('diskFullEvents', 1);
    this.#transition(status);
    if (becameFull) this.#deps.notify({ kind: 'full', reason });
  }

  markSpaceAvailable(): void {
    if (!this.full) return;
    this.#transition(RUNNING);
    this.#deps.notify({ kind: 'space' });
  }

  markAbandoned(reason: string): void {
    if (!this.full) this.#deps.walState.add('diskFullEvents', 1);
    this.#transition(ABANDONED);
    this.#deps.notify({ kind: 'abandoned', reason });
  }

  markFailed(reason: string): void {
    this.#transition(FAILED);
    this.#deps.notify({ kind: 'failed', reason });
  }

  markClosed(): void {
    this.#transition(CLOSED);
  }

  #transition(state: WalStatus): void {
    this.#status = state;
    this.#deps.setReadOnly?.(readOnlyStatusFor(state));
    this.#deps.walState.status = state;
  }
}
