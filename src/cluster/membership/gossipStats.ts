/** Counters and the probe latency histogram of the membership protocol. */

/** Upper bounds of the probe latency buckets. */
export const PROBE_BOUNDS_MS = [0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 5_000] as const;

/** Membership statistics, exported as metrics. */
export class GossipStats {
  /** Probes that got no direct or indirect ack. */
  failedProbes = 0;
  /** Updates about this node that it refuted. */
  refutations = 0;
  /** Bodies that could not be parsed. */
  malformed = 0;
  /** Total latency of successful probes. */
  probeMs = 0;
  /** Successful probes per latency bucket. The last bucket is unbounded. */
  readonly buckets = new Float64Array(PROBE_BOUNDS_MS.length + 1);

  /** Records a successful probe. */
  recordProbe(tookMs: number): void {
    this.probeMs += tookMs;
    let at = 0;
    while (at < PROBE_BOUNDS_MS.length && tookMs > (PROBE_BOUNDS_MS[at] as number)) at++;
    this.buckets[at] = (this.buckets[at] ?? 0) + 1;
  }
}
