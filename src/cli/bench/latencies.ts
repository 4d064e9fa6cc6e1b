/** Latency recording in HDR histograms: 0.1 µs units, three significant digits, up to a minute. */
import { build, decodeFromCompressedBase64, type Histogram } from 'hdr-histogram-js';

/** Histogram units per millisecond. */
export const TICKS_PER_MS = 10_000;
export const TICKS_PER_US = 10;
/** Longer latencies are clamped to this value. */
export const TICKS_MAX = 60_000 * TICKS_PER_MS;

export function newLatencies(): Histogram {
  return build({
    lowestDiscernibleValue: 1,
    highestTrackableValue: TICKS_MAX,
    numberOfSignificantValueDigits: 3,
    bitBucketSize: 32,
  });
}

/** Latencies below this (26 ms) are counted in a flat array. */
const FLAT_TICKS = 1 << 18;

/**
 * A fast latency recorder. At depth 1 each request is recorded separately and histogram indexing
 * would be a large part of a load generator's work, so the histogram is built once at the end.
 */
export class LatencyCounts {
  readonly #counts = new Uint32Array(FLAT_TICKS);
  #outliers = newLatencies();

  /** Records `count` operations that took `ms` milliseconds. */
  record(ms: number, count: number): void {
    const ticks = Math.round(ms * TICKS_PER_MS);
    if (ticks < FLAT_TICKS) this.#counts[ticks] = (this.#counts[ticks] ?? 0) + count;
    else this.#outliers.recordValueWithCount(Math.min(TICKS_MAX, ticks), count);
  }

  clear(): void {
    this.#counts.fill(0);
    this.#outliers = newLatencies();
  }

  /** Builds a histogram of everything recorded. */
  histogram(): Histogram {
    const sum = newLatencies();
    sum.add(this.#outliers);
    for (const [ticks, count] of this.#counts.entries()) {
      if (count > 0) sum.recordValueWithCount(ticks, count);
    }
    return sum;
  }
}

/** Decodes and merges histograms received from other threads or processes. */
export function mergeHistograms(encoded: readonly string[]): Histogram {
  const sum = newLatencies();
  for (const histogram of encoded) sum.add(decodeFromCompressedBase64(histogram, 32));
  return sum;
}

/** The given percentile in microseconds. */
export function percentileUs(latencies: Histogram, percent: number): number {
  return latencies.getValueAtPercentile(percent) / TICKS_PER_US;
}

/** The latency fields of a result row, in microseconds. */
export function percentilesOf(latencies: Histogram): {
  readonly p50Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
} {
  return {
    p50Us: percentileUs(latencies, 50),
    p99Us: percentileUs(latencies, 99),
    p999Us: percentileUs(latencies, 99.9),
  };
}

/** The full distribution in microseconds, in the `.hgrm` format that HDR tools plot. */
export function distribution(latencies: Histogram, ticksPerHalf = 5): string {
  return latencies.outputPercentileDistribution(ticksPerHalf, TICKS_PER_US);
}
