/**
 * Histogram of record bytes by write time, stored in each file's footer. Recovery combines the
 * histograms to find the cutoff time after which all records fit in memory.
 *
 * There are 64 buckets of equal width. The width doubles whenever a time falls beyond the last
 * bucket. Times before the first bucket are counted in the first.
 */

export const AGE_BUCKETS = 64;
const INITIAL_BUCKET_MS = 16;
/** The start of the first bucket, and the width, which is 0 until a time has been added. */
const BASE = 0;
const WIDTH = 1;
const SCALE_FIGURES = 2;
export const AGE_FIGURES = SCALE_FIGURES + AGE_BUCKETS;

export class AgeHistogram {
  readonly scale: Float64Array;
  readonly bytes: Float64Array;

  /** `figures` holds all of its state. Zeros are an empty histogram. */
  constructor(figures: Float64Array = new Float64Array(AGE_FIGURES)) {
    this.scale = figures.subarray(0, SCALE_FIGURES);
    this.bytes = figures.subarray(SCALE_FIGURES);
  }

  /** Start of the first bucket, in Unix milliseconds. */
  get baseMs(): number {
    return this.scale[BASE] as number;
  }

  get bucketMs(): number {
    return this.scale[WIDTH] || INITIAL_BUCKET_MS;
  }

  add(timeMs: number, bytes: number): void {
    if (this.scale[WIDTH] === 0) this.scale.set([timeMs, INITIAL_BUCKET_MS]);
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
    this.scale[WIDTH] = 2 * this.bucketMs;
  }

  /** Loads a decoded histogram. */
  restore(baseMs: number, bucketMs: number, bytes: ArrayLike<number>): void {
    const isEmpty = baseMs === 0 && bucketMs === INITIAL_BUCKET_MS;
    this.scale.set([baseMs, isEmpty ? 0 : Math.max(1, bucketMs)]);
    this.bytes.set(bytes);
  }
}
