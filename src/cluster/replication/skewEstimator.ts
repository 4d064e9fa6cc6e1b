/**
 * Estimates this node's clock skew. Each CLOCK response gives a sample with an error of at most
 * half its round-trip time (Cristian's algorithm), and the fastest of a peer's recent samples is
 * used. The median of all clocks, including the local one, is taken as the true time, so one wrong
 * clock among three or more has no effect. With an even count the nearer middle value is used, so
 * neither of two disagreeing nodes considers itself wrong.
 *
 * Samples are stored as offsets from the local monotonic clock, so a jump of the local wall clock
 * shows immediately.
 */

interface Sample {
  /** The peer's wall clock minus the local monotonic clock. */
  readonly offsetMs: number;
  readonly rttMs: number;
}

/** Samples kept per peer. */
const SAMPLES = 4;
/** Allows for drift between samples, and for clock readings in whole milliseconds. */
const TOLERANCE_MS = 5;

export class SkewEstimator {
  readonly #samples = new Map<string, Sample[]>();
  /** The local clock is the median while its offset lies between these two peer offsets. */
  #earliestMs = Number.NEGATIVE_INFINITY;
  #latestMs = Number.POSITIVE_INFINITY;
  /** The bounds of all peers' offsets, including their errors. */
  #lowestMs = Number.POSITIVE_INFINITY;
  #highestMs = Number.NEGATIVE_INFINITY;

  /** Adds a peer's clock reading, taken between two local monotonic times. */
  addSample(id: string, peerMs: number, sentMs: number, receivedMs: number): void {
    const offsetMs = peerMs - (sentMs + receivedMs) / 2;
    const rttMs = receivedMs - sentMs;
    // Samples that contradict the new one were taken before the peer's clock was set.
    const samples = (this.#samples.get(id) ?? []).filter(
      (old) => Math.abs(old.offsetMs - offsetMs) <= (old.rttMs + rttMs) / 2 + TOLERANCE_MS,
    );
    this.#samples.set(id, [...samples, { offsetMs, rttMs }].slice(-SAMPLES));
    this.#updateBounds();
  }

  /** Drops the samples of all peers not in `ids`. */
  retain(ids: ReadonlySet<string>): void {
    for (const id of [...this.#samples.keys()]) if (!ids.has(id)) this.#samples.delete(id);
    this.#updateBounds();
  }

  #updateBounds(): void {
    const fastest = [...this.#samples.values()].map((samples) =>
      samples.reduce((a, b) => (b.rttMs < a.rttMs ? b : a)),
    );
    const clocks = fastest.map(({ offsetMs }) => offsetMs).sort((a, b) => a - b);
    this.#lowestMs = Math.min(...fastest.map(({ offsetMs, rttMs }) => offsetMs - rttMs / 2));
    this.#highestMs = Math.max(...fastest.map(({ offsetMs, rttMs }) => offsetMs + rttMs / 2));
    this.#earliestMs = clocks[Math.floor(clocks.length / 2) - 1] ?? Number.NEGATIVE_INFINITY;
    this.#latestMs = clocks[Math.ceil(clocks.length / 2)] ?? Number.POSITIVE_INFINITY;
  }

  /** An upper bound on the difference between any two clocks, the local one included. */
  spreadMs(nowMs: number, monotonicMs: number): number {
    const ownMs = nowMs - monotonicMs;
    return Math.max(ownMs, this.#highestMs) - Math.min(ownMs, this.#lowestMs) + TOLERANCE_MS;
  }

  /** How far the local clock is ahead of the median, in milliseconds; negative if behind. */
  skewMs(nowMs: number, monotonicMs: number): number {
    const ownMs = nowMs - monotonicMs;
    return ownMs - Math.min(Math.max(ownMs, this.#earliestMs), this.#latestMs);
  }
}
