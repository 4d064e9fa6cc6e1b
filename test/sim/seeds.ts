import { expect, it } from 'vitest';
import { effort } from '../support/seed.js';
import { byTier } from '../support/tier.js';
import { faultsOf } from './report.js';
import { SCENARIOS } from './scenarios.js';
import { freeWorlds } from './world.js';

/** As many as each scenario has to survive: those that say the most for the time they take. */
const SEEDS: Readonly<Record<string, number>> = {
  membership: byTier({ ci: 10, nightly: 100 }),
  council: byTier({ ci: 10, nightly: 100 }),
  moving: byTier({ ci: 4, nightly: 60 }),
  replication: byTier({ ci: 4, nightly: 40 }),
};
const AT_A_TIME = byTier({ ci: 2, nightly: 10 });

/** Runs all seeds of a scenario, some in each test, the first of each twice. */
export function survivesAllSeeds(name: string): void {
  const run = SCENARIOS[name];
  const firsts = Array.from(
    { length: Math.ceil(((SEEDS[name] ?? 0) / AT_A_TIME) * Math.max(1, effort)) },
    (_, n) => 1 + n * AT_A_TIME,
  );
  it.each(firsts)(`of ${AT_A_TIME} seeds from %i on violate nothing`, async (first) => {
    for (let seed = first; seed < first + AT_A_TIME; seed++) {
      const report = run?.(seed);
      const again = `npm run sim -- --scenario ${name} --seed ${seed}`;
      expect(report && faultsOf(report), again).toEqual([]);
      if (seed === first) expect(run?.(seed).hash, again).toBe(report?.hash);
      await freeWorlds();
    }
  });
}
