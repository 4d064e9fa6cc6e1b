/**
 * Lifeguard's dynamic suspicion timeout. A single report may come from a node with a bad
 * connection, so the timeout starts long. Each independent confirmation shortens it, the first ones
 * most:
 *
 *   timeout = max - (max - min) * log(confirmations + 1) / log(expected + 1)
 *
 * `confirmations` excludes the first report, and `expected` confirmations give the minimum.
 */
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { Overload } from './overload.js';

/** The minimum timeout in a cluster of up to ten nodes, with the default `--failure-timeout`. */
export const SUSPICION_MS = 1_500;
/** Added per tenfold increase in nodes, because updates take longer to spread. */
const PER_DECADE_MS = 500;
/** Ratio of the unconfirmed timeout to the minimum. */
const MAX_MULTIPLIER = 3;
/** The same ratio if no other node could confirm. */
const UNCONFIRMABLE_MULTIPLIER = 2;
/** Confirmations needed to reach the minimum timeout. */
const EXPECTED_CONFIRMATIONS = 3;
/** A timer that fires later than this indicates that this process was paused. */
export const LATE_MS = 300;

/** The range of a suspicion timeout. */
export interface SuspicionBounds {
  readonly minMs: number;
  readonly maxMs: number;
  /** Confirmations needed to reach the minimum timeout. */
  readonly expected: number;
}

/** The bounds for a cluster of `nodes` live nodes, including the suspect. */
export function suspicionBounds(nodes: number, timeoutScale = 1): SuspicionBounds {
  const minMs = timeoutScale * SUSPICION_MS + PER_DECADE_MS * Math.log10(Math.max(10, nodes) / 10);
  // Neither this node nor the suspect can confirm.
  const expected = Math.min(EXPECTED_CONFIRMATIONS, Math.max(0, nodes - 2));
  const maxMs = minMs * (expected === 0 ? UNCONFIRMABLE_MULTIPLIER : MAX_MULTIPLIER);
  return { minMs, maxMs, expected };
}

/** The total timeout after the given number of confirmations. */
export function suspicionMs(bounds: SuspicionBounds, confirmations: number): number {
  if (bounds.expected === 0) return bounds.maxMs;
  const share = Math.log(confirmations + 1) / Math.log(bounds.expected + 1);
  return Math.max(bounds.minMs, bounds.maxMs - share * (bounds.maxMs - bounds.minMs));
}

export interface SuspicionDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly bounds: SuspicionBounds;
  readonly overload: Pick<Overload, 'factor'>;
  /** Called when the suspicion times out. */
  readonly onTimeout: () => void;
}

/** A final delay, so that datagrams already received are processed first. */
const GRACE_MS = 50;

/** The timer for one suspect. */
export class Suspicion {
  readonly #deps: SuspicionDeps;
  readonly #startedMs: number;
  readonly #suspectedBy = new Set<string>();
  #endMs = 0;
  #timer: Timer | undefined;

  constructor(deps: SuspicionDeps, suspectedBy: string) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
    this.#suspectedBy.add(suspectedBy);
    this.#arm(this.#startedMs + deps.bounds.maxMs);
  }

  /** Records a confirmation, and returns whether it counted. */
  confirm(suspectedBy: string): boolean {
    const { bounds } = this.#deps;
    if (this.#suspectedBy.has(suspectedBy) || this.#suspectedBy.size > bounds.expected)
      return false;
    this.#suspectedBy.add(suspectedBy);
    this.#arm(this.#startedMs + suspicionMs(bounds, this.#suspectedBy.size - 1));
    return true;
  }

  /** Cancels the timer without calling `onTimeout`. */
  cancel(): void {
    this.#timer?.cancel();
  }

  #arm(endMs: number): void {
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#timer?.cancel();
    this.#endMs = Math.max(nowMs, endMs);
    this.#timer = timers.after(this.#endMs - nowMs, () => this.#expire());
  }

  /**
   * After a pause, timers fire before queued refutations are read, so the timeout is extended. It
   * is also extended under overload, which may have begun since the suspicion.
   */
  #expire(): void {
    const { clock, timers, bounds, overload, onTimeout } = this.#deps;
    const nowMs = clock.monotonicMs();
    const leftMs = this.#startedMs + overload.factor * bounds.minMs - nowMs;
    if (nowMs - this.#endMs > LATE_MS) this.#arm(nowMs + bounds.minMs);
    else if (leftMs > GRACE_MS) this.#arm(nowMs + Math.min(leftMs, bounds.minMs));
    else this.#timer = timers.after(GRACE_MS, onTimeout);
  }
}
