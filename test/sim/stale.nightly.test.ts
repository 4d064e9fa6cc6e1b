/** One owner misses a topology change: its writes count only if the new owners receive them. */

import { describe, expect, it } from 'vitest';
import { bySet } from '../support/sets.js';
import { problemsOf } from './report.js';
import { runStale } from './staleScenario.js';

const SEEDS = Array.from({ length: bySet({ ci: 1, nightly: 8 }) }, (_, seed) => seed + 1);
/** In CI, other scenarios check that runs are deterministic: see `seeds.ts`. */
const REPEATED_SEEDS = bySet({ ci: 0, nightly: 1 });

describe('a topology change', () => {
  it.each(SEEDS)('loses no write that a stale owner acknowledged (seed %i)', (seed) => {
    const report = runStale(seed);
    expect(problemsOf(report), `npm run sim -- --scenario stale --seed ${seed}`).toEqual([]);
    if (seed <= REPEATED_SEEDS) expect(runStale(seed), 'a second run').toEqual(report);
  });
});
