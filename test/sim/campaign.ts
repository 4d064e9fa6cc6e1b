/**
 * `node dist/test/sim/campaign.js [--from S] [--count N] [--scenario NAME]` runs many seeds in one
 * process, typically for hours. Each seed picks a random scenario unless one is given. Prints
 * progress every minute, and prints each failing seed without stopping. One seed in a hundred runs
 * twice to check determinism. Exits with 1 if any seed failed.
 */
import { parseArgs } from 'node:util';
import { seededRandom } from '../../src/base/random.js';
import { recordViolations } from '../support/violations.js';
import { problemsOf } from './report.js';
import { getScenario } from './scenarios.js';
import { freeWorlds } from './world.js';

const RERUN_EVERY = 100;
const MINUTE_MS = 60_000;
/** Relative numbers of seeds. The first three scenarios are fast. */
const SHARES = {
  membership: 8,
  consensus: 8,
  bootstrap: 8,
  rebalance: 1,
  replication: 1,
  failover: 1,
  stale: 1,
  siblings: 1,
  combined: 2,
  relay: 2,
  queue: 2,
  damage: 1,
};
const WEIGHTED_SCENARIOS = Object.entries(SHARES).flatMap(([name, share]) =>
  Array<string>(share).fill(name),
);

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '1' },
    count: { type: 'string', default: '20000' },
    scenario: { type: 'string' },
  },
});

const first = Number(values.from);
const end = first + Number(values.count);
const runs = new Map<string, number>();
let [printedMs, acked, failed] = [0, 0, 0];

function printProgress(seed: number): void {
  printedMs = performance.now();
  const counts = [...runs].map(([name, count]) => `${count} ${name}`).join(', ');
  const minutes = Math.round(printedMs / MINUTE_MS);
  console.log(`${minutes} min: up to ${seed} (${counts}), ${acked} acknowledged, ${failed} failed`);
}

function scenarioOf(seed: number): string {
  return (
    values.scenario ??
    WEIGHTED_SCENARIOS[seededRandom(~seed).below(WEIGHTED_SCENARIOS.length)] ??
    ''
  );
}

async function checkSeed(name: string, seed: number): Promise<string[]> {
  const run = getScenario(name);
  runs.set(name, (runs.get(name) ?? 0) + 1);
  try {
    const report = await run(seed);
    acked += report.acked;
    const differs = seed % RERUN_EVERY === 0 && (await run(seed)).hash !== report.hash;
    return [...problemsOf(report), ...(differs ? ['a second run has a different trace'] : [])];
  } catch (error) {
    return [String(error)];
  }
}

recordViolations();
for (let seed = first; seed < end; seed++) {
  const name = scenarioOf(seed);
  const problems = await checkSeed(name, seed);
  if (problems.length > 0) {
    failed++;
    console.log([`npm run sim -- --scenario ${name} --seed ${seed}`, ...problems].join('\n  '));
  }
  if (seed === end - 1 || performance.now() - printedMs >= MINUTE_MS) printProgress(seed);
  await freeWorlds();
}
process.exitCode = failed === 0 ? 0 : 1;
