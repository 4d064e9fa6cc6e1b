/**
 * `npm run faults -- cluster [--json] [--scenario NAME] [--seconds N] [--small] [--seed N]
 * [--history FILE]`
 *
 * Runs fault scenarios against a cluster of real nodes. Exits with 1 if a guarantee is violated.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import { positiveNumber } from '../../../bench/lib/commandLine.js';
import { table } from '../../../bench/lib/report.js';
import { type Operation, toJsonLines } from '../../support/linearizability.js';
import { type Outcome, type Print, runSuite, type SuiteFlags, suiteCommand } from '../suite.js';
import type { Results } from './results.js';
import { runScenario, SCENARIOS, type Scenario } from './scenarios/index.js';

const flags = suiteCommand(
  'npm run faults -- cluster',
  'Runs fault scenarios against a real cluster.',
)
  .option('--seconds <number>', 'override the duration of each scenario', positiveNumber)
  .option('--history <file>', 'write each operation on strong keys as a line of JSON')
  .parse()
  .opts<SuiteFlags & { readonly seconds?: number; readonly history?: string }>();

if (flags.history !== undefined) writeFileSync(flags.history, '');

function onHistory(history: readonly Operation[]): void {
  if (flags.history !== undefined) appendFileSync(flags.history, toJsonLines(history));
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));

const COLUMNS = ['scenario', 'acked', 'lost', 'stale', 'failed', 'faultsFired'] as const;

interface Result extends Readonly<Record<(typeof COLUMNS)[number], string | number>> {
  readonly calls: number;
  readonly measurements: Readonly<Record<string, number>>;
  readonly problems: readonly string[];
  readonly seed: number;
  readonly seconds: number;
}

function resultOf({ name }: Scenario, results: Results, seed: number, seconds: number): Result {
  return { scenario: name, ...results, seed, seconds };
}

async function runOne(scenario: Scenario, seed: number, print: Print): Promise<Outcome<Result>> {
  const { name, small, large } = scenario;
  const seconds = flags.seconds ?? (flags.small ? small : large);
  const amount = { seed, seconds, idleMachine: !flags.small, onHistory };
  const results = await runScenario(scenario, amount);
  if (results === undefined) {
    print(`${name}: skipped, not supported on this machine`);
    return { result: undefined, clean: true };
  }
  const measurements = Object.entries(results.measurements).map((pair) => pair.join(' '));
  print(`${name}: ${measurements.join(', ')}`);
  for (const problem of results.problems) print(`  ${problem}`);
  const args = `--scenario ${name} --seconds ${seconds} --seed ${seed}`;
  const clean = results.problems.length === 0;
  if (!clean) print(`  reproduce with: npm run faults -- cluster ${args}`);
  return { result: resultOf(scenario, results, seed, seconds), clean };
}

function formatTable(results: readonly Result[]): string {
  const lines = results.map((result) =>
    [...COLUMNS.map((column) => result[column]), result.calls, result.problems.length].map(String),
  );
  return table([...COLUMNS, 'calls', 'problems'], lines);
}

await runSuite({ scenarios: SCENARIOS, flags, runOne, summary: formatTable });
