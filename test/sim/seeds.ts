import { expect, it } from 'vitest';
import { effort } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { problemsOf } from './report.js';
import { getScenario } from './scenarios.js';
import { freeWorlds } from './world.js';

/** Seeds per scenario, weighted by coverage per second of run time. */
const SEEDS: Readonly<Record<string, number>> = {
  membership: bySet({ ci: 1, nightly: 100 }),
  consensus: bySet({ ci: 1, nightly: 100 }),
  bootstrap: bySet({ ci: 3, nightly: 400 }),
  rebalance: bySet({ ci: 1, nightly: 60 }),
  replication: bySet({ ci: 2, nightly: 40 }),
  edits: bySet({ ci: 1, nightly: 30 }),
  renewals: bySet({ ci: 1, nightly: 100 }),
  replaced: bySet({ ci: 1, nightly: 200 }),
  raft: bySet({ ci: 1, nightly: 300 }),
  strong: bySet({ ci: 1, nightly: 200 }),
  operator: bySet({ ci: 2, nightly: 200 }),
  combined: bySet({ ci: 1, nightly: 60 }),
  relay: bySet({ ci: 1, nightly: 100 }),
  handover: bySet({ ci: 1, nightly: 100 }),
  kills: bySet({ ci: 2, nightly: 200 }),
  crash: bySet({ ci: 1, nightly: 100 }),
  sending: bySet({ ci: 2, nightly: 400 }),
  queue: bySet({ ci: 1, nightly: 500 }),
  damage: bySet({ ci: 1, nightly: 100 }),
  links: bySet({ ci: 1, nightly: 100 }),
  zone: 1,
  full: bySet({ ci: 1, nightly: 15 }),
  siblings: bySet({ ci: 1, nightly: 30 }),
};
const AT_A_TIME = bySet({ ci: 2, nightly: 10 });
/** The first seed of each batch of these runs twice, to check that runs are deterministic. */
const REPEATED = bySet({ ci: ['kills'], nightly: Object.keys(SEEDS) });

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
