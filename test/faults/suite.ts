/**
 * The command line shared by the fault suites. A suite runs all of its scenarios, or the named one,
 * with a single seed, and exits with 1 on failure. With `--json`, stdout is an array with one
 * object per scenario and all other output goes to stderr.
 */
import { Command, InvalidArgumentError } from 'commander';
import { recordViolations, takeViolations } from '../support/violations.js';

/** `result` is undefined if the scenario was skipped. */
export interface Outcome<R> {
  readonly result: R | undefined;
  readonly clean: boolean;
}

export type Print = (text: string) => void;

export interface SuiteFlags {
  readonly json: boolean;
  readonly small: boolean;
  readonly scenario?: string;
  readonly seed?: number;
}

export function parseSeed(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  throw new InvalidArgumentError('must be a non-negative integer');
}

export function suiteCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('--json', 'print the results as JSON; other output goes to stderr', false)
    .option('--small', 'run a short version', false)
    .option('--scenario <name>', 'run only this scenario')
    .option('--seed <number>', 'random seed (default: random)', parseSeed);
}

export interface Suite<S, R> {
  readonly scenarios: readonly S[];
  readonly flags: SuiteFlags;
  readonly runOne: (scenario: S, seed: number, print: Print) => Promise<Outcome<R>>;
  /** Formats the final summary. */
  readonly summary?: (results: readonly R[]) => string;
}

/** Runs a suite and sets the exit code: 1 on failure, 2 for an unknown scenario. */
export async function runSuite<S extends { readonly name: string }, R>(
  suite: Suite<S, R>,
): Promise<void> {
  const { scenarios, flags, runOne, summary } = suite;
  const stream = flags.json ? process.stderr : process.stdout;
  const print: Print = (text) => void stream.write(`${text}\n`);
  const selected = scenarios.filter(({ name }) => [undefined, name].includes(flags.scenario));
  if (selected.length === 0) {
    const names = scenarios.map(({ name }) => name).join(', ');
    print(`unknown scenario ${flags.scenario}; expected one of: ${names}`);
    process.exitCode = 2;
    return;
  }
  const seed = flags.seed ?? Math.floor(Math.random() * 2 ** 31);
  const results: R[] = [];
  recordViolations();
  for (const scenario of selected) {
    const { result, clean } = await runOne(scenario, seed, print);
    if (result !== undefined) results.push(result);
    const violations = takeViolations();
    for (const violation of violations) print(`${scenario.name}, seed ${seed}: ${violation}`);
    if (!clean || violations.length > 0) process.exitCode = 1;
  }
  if (flags.json) process.stdout.write(`${JSON.stringify(results)}\n`);
  else if (summary !== undefined) print(summary(results));
}

/** Pairs each scenario with the title of its test: its name, which a mark may follow. */
export function withTitles<S extends { readonly name: string }>(
  scenarios: readonly S[],
  titles: readonly string[],
): [title: string, scenario: S][] {
  if (titles.length > scenarios.length) throw new Error('a title names no scenario');
  return scenarios.map((scenario) => {
    const title = titles.find((one) => one.split(' ')[0] === scenario.name);
    if (title === undefined) throw new Error(`add the scenario ${scenario.name} to the titles`);
    return [title, scenario];
  });
}
