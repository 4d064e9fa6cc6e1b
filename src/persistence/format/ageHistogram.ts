/**
 * Histogram of record bytes by write time, stored in each file's footer. Recovery combines the
 * histograms to find the cutoff time after which all records fit in memory.
 *
 * There are 64 buckets of equal width. The width doubles whenever a time falls beyond the last
 * bucket. Times before the first bucket are counted in the first.
 */

export const AGE_BUCKETS = 64;
const INITIAL_BUCKET_MS = 16;

export class AgeHistogram {
  /** Start of the first bucket, in Unix milliseconds. */
  baseMs = 0;
  bucketMs = INITIAL_BUCKET_MS;
  readonly bytes = new Float64Array(AGE_BUCKETS);
  #empty = true;

  add(timeMs: number, bytes: number): void {
    if (this.#empty) {
      this.#empty = false;
      this.baseMs = timeMs;
    }
    let bucket = Math.floor((timeMs - this.baseMs) / this.bucketMs);
    while (bucket >= AGE_BUCKETS) {
      this.#doubleWidth();
      bucket = Math.floor((timeMs - this.baseMs) / this.bucketMs);
    }
    const index = Math.max(0, bucket);
    this.bytes[index] = (this.bytes[index] ?? 0) + bytes;
  }

  #doubleWidth(): void {
    const { bytes } = this;
    for (let to = 0; to < AGE_BUCKETS / 2; to++) {
      bytes[to] = (bytes[2 * to] ?? 0) + (bytes[2 * to + 1] ?? 0);
    }
    bytes.fill(0, AGE_BUCKETS / 2);
    this.bucketMs *= 2;
  }

  /** Loads a decoded histogram. */
  restore(baseMs: number, bucketMs: number, bytes: ArrayLike<number>): void {
    this.#empty = baseMs === 0;
    this.baseMs = baseMs;
    this.bucketMs = Math.max(1, bucketMs);
    this.bytes.set(bytes);
  }
}
