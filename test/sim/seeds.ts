import { expect, it } from 'vitest';
import { effort } from '../support/seed.js';
import { byTier } from '../support/tier.js';
import { problemsOf } from './report.js';
import { getScenario } from './scenarios.js';
import { freeWorlds } from './world.js';

/** Seeds per scenario, weighted by coverage per second of run time. */
const SEEDS: Readonly<Record<string, number>> = {
  membership: byTier({ ci: 2, nightly: 100 }),
  consensus: byTier({ ci: 2, nightly: 100 }),
  bootstrap: byTier({ ci: 8, nightly: 400 }),
  rebalance: byTier({ ci: 1, nightly: 60 }),
  replication: byTier({ ci: 2, nightly: 40 }),
  edits: byTier({ ci: 3, nightly: 30 }),
  renewals: byTier({ ci: 2, nightly: 100 }),
  replaced: byTier({ ci: 3, nightly: 200 }),
  raft: byTier({ ci: 4, nightly: 300 }),
  strong: byTier({ ci: 2, nightly: 200 }),
  operator: byTier({ ci: 12, nightly: 200 }),
  combined: byTier({ ci: 2, nightly: 60 }),
  relay: byTier({ ci: 2, nightly: 100 }),
  handover: byTier({ ci: 3, nightly: 100 }),
  crash: byTier({ ci: 2, nightly: 100 }),
  queue: byTier({ ci: 2, nightly: 500 }),
  damage: byTier({ ci: 3, nightly: 100 }),
  links: byTier({ ci: 1, nightly: 100 }),
  zone: 1,
  full: byTier({ ci: 1, nightly: 15 }),
  siblings: byTier({ ci: 2, nightly: 30 }),
};
const AT_A_TIME = byTier({ ci: 2, nightly: 10 });
/** The first seed of each batch of these runs twice, to check that runs are deterministic. */
const REPEATED = byTier({ ci: ['combined', 'strong'], nightly: Object.keys(SEEDS) });

/** Defines tests that run a scenario's seeds in batches. */
export function testAllSeeds(name: string): void {
  const run = getScenario(name);
  const last = Math.ceil((SEEDS[name] ?? 0) * Math.max(1, effort));
  const firsts = Array.from({ length: Math.ceil(last / AT_A_TIME) }, (_, n) => 1 + n * AT_A_TIME);
  it.each(firsts)('the seeds from %i keep all invariants', async (first) => {
    for (let seed = first; seed < first + AT_A_TIME && seed <= last; seed++) {
      const report = await run(seed);
      const again = `npm run sim -- --scenario ${name} --seed ${seed}`;
      expect(problemsOf(report), again).toEqual([]);
      if (seed === first && REPEATED.includes(name))
        expect((await run(seed)).hash, again).toBe(report.hash);
      await freeWorlds();
    }
  });
}
