/**
 * Estimates how overloaded this node or its cluster is, from the round trips of probes. Fixed
 * timeouts make an overload worse: late responses are discarded, requests are repeated, and each
 * false verdict of death starts a hand-over. So the timeouts of the control path follow the round
 * trips, as those of TCP do (Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988).
 *
 * The estimate is a median over several members. One slow member must not delay its own failover,
 * and a dead one does not respond at all.
 */

import type { Clock } from '../../base/clock.js';
import { setLatest } from '../../base/setLatest.js';

/** Up to this round trip, the default timeouts apply. */
const NORMAL_RTT_MS = 60;
const FACTOR_MAX = 16;
/** For each response, so that one pause does not slow the next failover much. */
const GROWTH_MAX = 2;
/** Backing off shortens the round trips, so the factor falls slowly, or it would oscillate. */
const HALF_LIFE_MS = 10_000;
const MEMBERS_MAX = 5;
/** A probe is remembered beyond its timeout, because the late responses are the evidence. */
const PROBES_MAX = 32;

export class Overload {
  readonly #clock: Clock;
  readonly #probes = new Map<number, { readonly id: string; readonly sentMs: number }>();
  /** The latest round trips to the members that have responded last. */
  readonly #rttsMs = new Map<string, number>();
  #peak = { factor: 1, atMs: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** By how much to lengthen a timeout: from 1 to `FACTOR_MAX`. */
  get factor(): number {
    const { factor, atMs } = this.#peak;
    return Math.max(1, factor / 2 ** ((this.#clock.monotonicMs() - atMs) / HALF_LIFE_MS));
  }

  onProbe(seq: number, id: string): void {
    setLatest(this.#probes, seq, { id, sentMs: this.#clock.monotonicMs() }, PROBES_MAX);
  }

  /** Only for the response to the first ping of a probe (Karn's rule). */
  onAck(seq: number): void {
    const probe = this.#probes.get(seq);
    if (probe === undefined) return;
    this.#probes.delete(seq);
    const atMs = this.#clock.monotonicMs();
    setLatest(this.#rttsMs, probe.id, atMs - probe.sentMs, MEMBERS_MAX);
    const sorted = [...this.#rttsMs.values()].sort((a, b) => a - b);
    const medianMs = sorted[(sorted.length - 1) >> 1] ?? 0;
    this.onDelay(medianMs);
  }

  /** Also for a timer of this node that fires late, which shows an overload sooner than an ack. */
  onDelay(delayMs: number): void {
    const factor = Math.min(FACTOR_MAX, GROWTH_MAX * this.factor, delayMs / NORMAL_RTT_MS);
    if (factor > this.factor) this.#peak = { factor, atMs: this.#clock.monotonicMs() };
  }
}
