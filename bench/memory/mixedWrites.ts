/**
 * A write workload that maximizes fragmentation. Most writes replace a value with one of a
 * different size, the rest insert new keys, and many items expire.
 *
 *   keys    0 .. hotKeys-1                  overwritten repeatedly, by all threads
 *           10^9 (thread + 1) + 0, 1, ...   written once
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import { keyText } from '../lib/workload.js';

export interface Mix {
  readonly name: string;
  /** Value sizes are log-uniform between these bounds. */
  readonly valueBytesMin: number;
  readonly valueBytesMax: number;
  /** The hot keys take this fraction of the memory... */
  readonly hotShare: number;
  /** ...and receive this fraction of the writes. */
  readonly overwriteShare: number;
  /** The fraction of items with a TTL, which is log-uniform between the bounds. */
  readonly ttlShare: number;
  readonly ttlMsMin: number;
  readonly ttlMsMax: number;
}

const TTL_MIX = { ttlShare: 0.5, ttlMsMin: 500, ttlMsMax: 3_600_000 } as const;

/** Small values, with sizes spanning two orders of magnitude. */
export const SMALL_MIX: Mix = {
  name: '20 B to 2 kB',
  valueBytesMin: 20,
  valueBytesMax: 2000,
  hotShare: 0.6,
  overwriteShare: 0.7,
  ...TTL_MIX,
};

/** Values of all sizes up to 4 MiB. */
export const LARGE_MIX: Mix = {
  name: '50 B to 4 MiB',
  valueBytesMin: 50,
  valueBytesMax: 4 * 2 ** 20,
  hotShare: 0.6,
  overwriteShare: 0.7,
  ...TTL_MIX,
};

export interface Write {
  readonly key: string;
  readonly valueBytes: number;
  /** In milliseconds, or undefined for no expiry. */
  readonly ttl: number | undefined;
}

const FRESH_KEYS = 1_000_000_000;

/** The mean of a log-uniform distribution. */
export function logUniformMean(min: number, max: number): number {
  return (max - min) / Math.log(max / min);
}

/** The number of hot keys that fill `hotShare` of the memory. */
export function hotKeysOf(mix: Mix, memoryBytes: number): number {
  const meanBytes = logUniformMean(mix.valueBytesMin, mix.valueBytesMax);
  return Math.max(1, Math.round((memoryBytes * mix.hotShare) / meanBytes));
}

function logUniform(random: Random, min: number, max: number): number {
  return Math.floor(min * (max / min) ** random.fraction());
}

/** One thread's writes, deterministic for a given seed. */
export class MixedWrites {
  readonly #mix: Mix;
  readonly #hotKeys: number;
  readonly #random: Random;
  #fresh: number;

  constructor(mix: Mix, hotKeys: number, thread: number, seed: number) {
    this.#mix = mix;
    this.#hotKeys = hotKeys;
    this.#random = seededRandom(seed + thread);
    this.#fresh = FRESH_KEYS * (thread + 1);
  }

  next(): Write {
    const mix = this.#mix;
    const random = this.#random;
    const isOverwrite = random.fraction() < mix.overwriteShare;
    const expires = random.fraction() < mix.ttlShare;
    return {
      key: keyText(isOverwrite ? random.below(this.#hotKeys) : this.#fresh++),
      valueBytes: logUniform(random, mix.valueBytesMin, mix.valueBytesMax),
      ttl: expires ? logUniform(random, mix.ttlMsMin, mix.ttlMsMax) : undefined,
    };
  }
}
