/** Primary failover in virtual time: a demoted primary must not overwrite other replicas. */

import { describe, expect, it } from 'vitest';
import { byTier } from '../support/tier.js';
import { runFailover } from './failoverScenario.js';
import { problemsOf } from './report.js';

const SEEDS = Array.from({ length: byTier({ ci: 1, nightly: 4 }) }, (_, seed) => seed + 1);

describe('failover', () => {
  it.each(SEEDS)('never lets a lower epoch overwrite a higher one (seed %i)', (seed) => {
    const report = runFailover(seed);
    expect(problemsOf(report), `npm run sim -- --scenario failover --seed ${seed}`).toEqual([]);
    if (seed === 1) expect(runFailover(seed), 'a second run').toEqual(report);
  });
});
