/**
 * A cache-aside reader of small values in a cache that also holds large ones. It reads random keys
 * in batches and reinserts those that miss.
 */
import type { Histogram } from 'hdr-histogram-js';
import { type Random, seededRandom } from '../../src/base/random.js';
import { newLatencies, TICKS_MAX, TICKS_PER_MS } from '../../src/cli/bench/latencies.js';
import type { Cache } from '../../src/embedded/index.js';
import { keyText } from '../lib/workload.js';

const VALUE_BYTES = 100;
const BATCH = 64;
/** Disjoint from the keys of the write workload. */
const FIRST_KEY = 900_000_000_000;

const VALUE = new Uint8Array(VALUE_BYTES).fill(3);

export function storeSmall(cache: Cache, keys: number): void {
  for (let key = 0; key < keys; key++) cache.set(keyText(FIRST_KEY + key), VALUE);
}

export class SmallReads {
  reads = 0;
  hits = 0;
  /** Per batch of 64 reads. */
  readonly latencies: Histogram = newLatencies();

  readonly #cache: Cache;
  readonly #keys: number;
  readonly #random: Random;

  constructor(cache: Cache, keys: number, seed: number) {
    this.#cache = cache;
    this.#keys = keys;
    this.#random = seededRandom(seed);
  }

  /** Reads and times one batch. Misses are reinserted outside the timed section. */
  batch(): void {
    const drawn = () => keyText(FIRST_KEY + this.#random.below(this.#keys));
    const keys = Array.from({ length: BATCH }, drawn);
    const startMs = performance.now();
    const values = this.#cache.getMany(keys);
    const ms = performance.now() - startMs;
    this.latencies.recordValue(Math.min(TICKS_MAX, Math.round(ms * TICKS_PER_MS)));
    this.reads += BATCH;
    values.forEach((value, index) => {
      if (value !== undefined) this.hits++;
      else this.#cache.set(keys[index] ?? '', VALUE);
    });
  }
}
