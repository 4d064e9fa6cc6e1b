import { expect, it } from 'vitest';
import { estimatedRun, realRun, type Workload } from '../../../../bench/trace/curve/replay.js';
import { seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../../src/base/sizes.js';
import { POLICIES, type Policy } from '../../../../src/config/config.js';
import { bySet, nightlyAfterFirst } from '../../../support/sets.js';

const KEY_COUNT = 200_000;
const REQUESTS = 60_000;
const TRIED_POLICIES = bySet<readonly Policy[]>({ quick: ['s3fifo', 'lru'], nightly: POLICIES });

/** Skewed reads, of which a third are for one key. The seeds fix the result. */
function workloadOf(policy: Policy, seed: number): Workload {
  const random = seededRandom(1);
  const keys = Uint32Array.from({ length: REQUESTS }, (_, n) =>
    n % 3 === 0 ? 0 : KEY_COUNT * random.fraction() ** 6,
  );
  const copies = { count: 1, keyCount: KEY_COUNT, requests: REQUESTS };
  return { keys, copies, policy, valueBytes: 800, readsPerSecond: 2000, seed };
}

it.each(nightlyAfterFirst(TRIED_POLICIES))(
  'the curve of %s is within 3 points of real runs',
  (policy) => {
    const workload = workloadOf(policy, 1 + POLICIES.indexOf(policy));
    const { curve, rate } = estimatedRun(workload, 12 * MIB);
    expect(rate).toBeLessThan(0.7);
    expect(curve.points).toHaveLength(4);
    const reads = Math.round((curve.reads_per_second * curve.window_ms) / 1000);
    for (const { memory_bytes, hit_ratio } of curve.points) {
      const hits = realRun(workload, memory_bytes).subarray(-reads);
      expect(Math.abs(hit_ratio - hits.reduce((sum, hit) => sum + hit) / reads)).toBeLessThan(0.03);
    }
  },
);
