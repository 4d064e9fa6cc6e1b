/** Maps each eviction policy of the store to its reference simulation. */
import { seededRandom } from '../../../src/base/random.js';
import type { Policy } from '../../../src/config/config.js';
import { median } from '../../lib/report.js';
import type { Stream } from '../stream.js';
import { Fifo } from './fifo.js';
import { Lfu } from './lfu.js';
import { Lru } from './lru.js';
import { Opt } from './opt.js';
import { RedisLfu } from './redisLfu.js';
import { S3Fifo } from './s3fifo.js';
import { countMisses, type Simulation } from './simulation.js';
import { TinyLfu } from './tinylfu.js';

/** The store's default for the hits that `s3fifo` requires for promotion. */
const PROMOTION_DEFAULT = 1;

/** Randomized simulations report the median of this many runs. */
const RUNS = 5;

interface SimulationOptions {
  readonly seed: number;
  readonly promotion: number;
}

type Simulate = (stream: Stream, capacity: number, options: SimulationOptions) => Simulation;

const SIMULATIONS: Readonly<Record<Policy, Simulate>> = {
  s3fifo: ({ keyCount }, capacity, { promotion }) => new S3Fifo(capacity, keyCount, promotion),
  lru: ({ keyCount }, capacity) => new Lru(capacity, keyCount),
  lfu: ({ keyCount }, capacity, { seed }) => new RedisLfu(capacity, keyCount, seededRandom(seed)),
  tinylfu: ({ keyCount }, capacity, { seed }) =>
    new TinyLfu(capacity, keyCount, seededRandom(seed)),
  fifo: ({ keyCount }, capacity) => new Fifo(capacity, keyCount),
};

const RANDOMIZED: readonly Policy[] = ['lfu', 'tinylfu'];

/** The misses of the reference simulation for `policy`. `promotion` applies only to `s3fifo`. */
export function referenceMisses(
  policy: Policy,
  stream: Stream,
  capacity: number,
  promotion = PROMOTION_DEFAULT,
): number {
  const runs = RANDOMIZED.includes(policy) ? RUNS : 1;
  const misses = Array.from({ length: runs }, (_, run) =>
    countMisses(SIMULATIONS[policy](stream, capacity, { seed: run + 1, promotion }), stream.keys),
  );
  return median(misses);
}

/** The lower bound on misses for any policy. */
export function optimalMisses({ keys, keyCount }: Stream, capacity: number): number {
  return countMisses(new Opt(capacity, keyCount, keys), keys);
}

/** The misses of LFU without aging. */
export function pureLfuMisses({ keys, keyCount }: Stream, capacity: number): number {
  return countMisses(new Lfu(capacity, keyCount), keys);
}
