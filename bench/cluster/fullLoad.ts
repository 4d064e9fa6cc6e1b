/** The load of `full.ts`: cache-aside with Zipf-distributed keys and values of 1 KB, over RESP. */
import { seededRandom } from '../../src/base/random.js';
import { type Pipeline, withPipeline } from '../lib/respCalls.js';
import { keyText } from '../lib/workload.js';
import { zipfRanks } from '../lib/zipf.js';

const KEYS = 400_000;
const SKEW = 0.99;
const PADDING = 'v'.repeat(1000 - keyText(0).length);
const PIPELINE_DEPTH = 200;
const MEASURED_READS = 40_000;
/** All measurements read the same keys, so that the sampling error cancels out in a difference. */
const MEASUREMENT_SEED = 1;
const LOAD_SEED = 2;

/** Reads a pipeline of keys, checks their values, and returns the keys that missed. */
async function read(pipeline: Pipeline, nextRank: () => number): Promise<string[]> {
  const keys = Array.from({ length: PIPELINE_DEPTH }, () => keyText(nextRank()));
  const values = await pipeline(keys.map((key) => ['GET', key]));
  return keys.filter((key, n) => {
    const value = values[n];
    if (value !== null && value !== key + PADDING) throw new Error(`${key} has a wrong value`);
    return value === null;
  });
}

/** The percentage of reads that hit. They refill nothing. */
export function measureHits(port: number): Promise<number> {
  const nextRank = zipfRanks(KEYS, SKEW, seededRandom(MEASUREMENT_SEED));
  return withPipeline(port, async (pipeline) => {
    let misses = 0;
    for (let n = 0; n < MEASURED_READS; n += PIPELINE_DEPTH)
      misses += (await read(pipeline, nextRank)).length;
    return 100 * (1 - misses / MEASURED_READS);
  });
}

/** An application that stores each key that it has missed. All send the same sequence of reads. */
export class CacheAside {
  readonly #nextRank = zipfRanks(KEYS, SKEW, seededRandom(LOAD_SEED));

  run(port: number, reads: number): Promise<void> {
    return withPipeline(port, async (pipeline) => {
      for (let n = 0; n < reads; n += PIPELINE_DEPTH) {
        const missed = new Set(await read(pipeline, this.#nextRank));
        await pipeline([...missed].map((key) => ['SET', key, key + PADDING]));
      }
    });
  }
}
