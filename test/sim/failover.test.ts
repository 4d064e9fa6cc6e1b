/** Primary failover in virtual time: a demoted primary must not overwrite other replicas. */

import { describe, expect, it } from 'vitest';
import { byTier } from '../support/tier.js';
import { runFailover } from './failoverScenario.js';
import { problemsOf } from './report.js';

const SEEDS = Array.from({ length: byTier({ ci: 1, nightly: 4 }) }, (_, seed) => seed + 1);
/** In CI, other scenarios check that runs are deterministic: see `seeds.ts`. */
const REPEATED_SEEDS = byTier({ ci: 0, nightly: 1 });

describe('failover', () => {
  it.each(SEEDS)('never lets a lower epoch overwrite a higher one (seed %i)', (seed) => {
    const report = runFailover(seed);
    expect(problemsOf(report), `npm run sim -- --scenario failover --seed ${seed}`).toEqual([]);
    if (seed <= REPEATED_SEEDS) expect(runFailover(seed), 'a second run').toEqual(report);
  });
});
