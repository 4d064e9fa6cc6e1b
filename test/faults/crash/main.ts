/**
 * `npm run faults -- crash [--json] [--scenario NAME] [--count N] [--small] [--seed N]`
 *
 * Runs crash recovery scenarios against the data log. Exits with 1 if any data is lost.
 */
import { positiveInteger } from '../../../bench/lib/commandLine.js';
import { type Outcome, type Print, runSuite, type SuiteFlags, suiteCommand } from '../suite.js';
import type { Results } from './oracle.js';
import { isClean, runScenario, SCENARIOS, type Scenario } from './scenarios/index.js';

const PROBLEMS_SHOWN = 20;

const flags = suiteCommand(
  'npm run faults -- crash',
  'Runs crash recovery scenarios against the data log.',
)
  .option('--count <number>', 'override the number of faults per scenario', positiveInteger)
  .parse()
  .opts<SuiteFlags & { readonly count?: number }>();

function resultOf({ name }: Scenario, results: Results, seed: number, seconds: number): object {
  const { acked, lost, stale, failed, faultsFired, checks, lossMs } = results;
  const counts = { acked, lost, stale, failed, faultsFired };
  return { scenario: name, ...counts, checks, lossMs: Math.round(lossMs), seed, seconds };
}

async function runOne(scenario: Scenario, seed: number, print: Print): Promise<Outcome<object>> {
  const { name, small, large } = scenario;
  const count = flags.count ?? (flags.small ? small : large);
  const startMs = performance.now();
  const results = await runScenario(scenario, { seed, count });
  if (results === undefined) {
    print(`${name}: skipped, not supported on this machine`);
    return { result: undefined, clean: true };
  }
  const result = resultOf(
    scenario,
    results,
    seed,
    Math.round((performance.now() - startMs) / 1000),
  );
  const pairs = Object.entries(result).map((pair) => pair.join(' '));
  print(pairs.join(', '));
  for (const problem of results.problems.slice(0, PROBLEMS_SHOWN)) print(`  ${problem}`);
  const clean = isClean(results);
  const args = `--scenario ${name} --count ${count} --seed ${seed}`;
  if (!clean) print(`  reproduce with: npm run faults -- crash ${args}`);
  return { result, clean };
}

await runSuite({ scenarios: SCENARIOS, flags, runOne });
