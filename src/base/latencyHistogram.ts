/**
 * Latency histograms with fixed buckets, ten for each power of ten from 10 µs to 10 s. They are
 * plain arrays of counts, so they can live in shared memory, and those of different threads, times
 * and nodes are merged by addition.
 */

const STEPS = [10, 12, 15, 20, 25, 30, 40, 50, 60, 80];
const DECADES = [1, 10, 100, 1000, 10_000, 100_000];

/** The inclusive upper bound of each bucket but the last, which has none. */
export const LATENCY_BOUNDS_US: readonly number[] = [
  ...DECADES.flatMap((decade) => STEPS.map((step) => step * decade)),
  10_000_000,
];
export const LATENCY_BUCKETS = LATENCY_BOUNDS_US.length + 1;
/** In memory, the buckets are followed by the sum of the latencies in microseconds. */
export const HISTOGRAM_WORDS = LATENCY_BUCKETS + 1;

export interface LatencyHistogram {
  /** `LATENCY_BUCKETS` counts, not cumulative. */
  readonly buckets: readonly number[];
  readonly sumUs: number;
}

/** The requests of a tick have the same latency, so the previous bucket is tried first. */
let lastBucket = 1;
const BOUNDS_US = Float64Array.from([
  Number.NEGATIVE_INFINITY,
  ...LATENCY_BOUNDS_US,
  Number.POSITIVE_INFINITY,
]);

function bucketOf(latencyUs: number): number {
  if (
    latencyUs > (BOUNDS_US[lastBucket] as number) &&
    latencyUs <= (BOUNDS_US[lastBucket + 1] as number)
  )
    return lastBucket;
  let low = 0;
  for (let high = LATENCY_BOUNDS_US.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (latencyUs > (BOUNDS_US[middle + 1] as number)) low = middle + 1;
    else high = middle;
  }
  lastBucket = low;
  return low;
}

/** Adds `count` observations to the histogram that starts at `words[at]`. */
export function recordLatency(words: Float64Array, at: number, latencyUs: number, count = 1): void {
  (words[at + bucketOf(latencyUs)] as number) += count;
  (words[at + LATENCY_BUCKETS] as number) += count * latencyUs;
}

/** A copy of the histogram that starts at `words[at]`. */
export function readHistogram(words: Float64Array, at: number): LatencyHistogram {
  const buckets: number[] = [];
  for (let n = 0; n < LATENCY_BUCKETS; n++) buckets.push(words[at + n] as number);
  return { buckets, sumUs: words[at + LATENCY_BUCKETS] ?? 0 };
}

export function mergeHistograms(all: readonly LatencyHistogram[]): LatencyHistogram {
  const buckets = new Array<number>(LATENCY_BUCKETS).fill(0);
  let sumUs = 0;
  for (const histogram of all) {
    for (let at = 0; at < LATENCY_BUCKETS; at++)
      (buckets[at] as number) += histogram.buckets[at] ?? 0;
    sumUs += histogram.sumUs;
  }
  return { buckets, sumUs };
}

/** Interpolates within a bucket, like Prometheus's `histogram_quantile`. NaN without counts. */
export function quantileUs(buckets: readonly number[], quantile: number): number {
  let rank = quantile * buckets.reduce((sum, count) => sum + count, 0);
  for (const [at, count] of buckets.entries()) {
    const lowUs = LATENCY_BOUNDS_US[at - 1] ?? 0;
    const highUs = LATENCY_BOUNDS_US[at] ?? lowUs;
    if (count > 0 && rank <= count) return Math.round(lowUs + ((highUs - lowUs) * rank) / count);
    rank -= count;
  }
  return Number.NaN;
}
