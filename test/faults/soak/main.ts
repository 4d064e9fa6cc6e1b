/**
 * `npm run faults -- soak [--minutes N] [--seed N] [--light] [--full] [--bail]
 * [--memory-limit MIB]`
 *
 * Exits with 1 if a guarantee is violated.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { positiveInteger, positiveNumber } from '../../../bench/lib/commandLine.js';
import { MIB } from '../../../src/base/sizes.js';
import { buildRelease } from '../../e2e/support/releaseBuild.js';
import { recordViolations, takeViolations } from '../../support/violations.js';
import { networkProblem } from '../cluster/network.js';
import { parseSeed } from '../suite.js';
import { Report } from './report.js';
import { LIGHT_TICK_MS, runSoak } from './soak.js';

const FULL_TICK_MS = 200;

const command = new Command('npm run faults -- soak')
  .description('Runs every workload and every fault at once against a real cluster.')
  .option(
    '--minutes <number>',
    'duration; every kind of fault occurs in any case',
    positiveNumber,
    60,
  )
  .option('--seed <number>', 'random seed (default: random)', parseSeed)
  .option('--light', 'as in CI: a fifth of the load, and no earlier build', false)
  .option('--full', 'add skewed reads of far more data than fits; check the hit ratio', false)
  .option('--bail', 'stop after the first round with a violation', false)
  .option('--memory-limit <mib>', 'run each node in a cgroup with this limit', positiveInteger)
  .parse();
const flags = command.opts<{
  minutes: number;
  seed?: number;
  light: boolean;
  full: boolean;
  bail: boolean;
  memoryLimit?: number;
}>();
const { minutes, seed = Math.floor(Math.random() * 2 ** 31), light, full, bail } = flags;

const problem = networkProblem();
if (problem !== undefined) command.error(`not supported on this machine: ${problem}`);

const print = (text: string): void => void process.stdout.write(`${text}\n`);
const report = new Report(mkdtempSync(join(tmpdir(), 'orlop-soak-')), print);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
// It may come from the client library, and must not cost the rest of the hour.
process.on('uncaughtException', (error) => report.violation('exception', `${error.stack}`));

print(`seed ${seed}; logs and histories are in ${report.folder}`);
const size = light
  ? { tickMs: LIGHT_TICK_MS }
  : { tickMs: FULL_TICK_MS, earlierMain: await buildRelease() };
const memoryLimitBytes = flags.memoryLimit && flags.memoryLimit * MIB;
recordViolations();
await runSoak(report, { seed, minutes, full, bail, memoryLimitBytes, ...size });
for (const violation of takeViolations()) report.violation('invariant', violation);

for (const [name, count] of [...report.counts].sort()) print(`${`${count}`.padStart(9)}  ${name}`);
for (const violation of report.violations) print(`VIOLATION ${violation}`);
print(`${report.countOf('violations')} violations with seed ${seed}; see ${report.folder}`);
// A connection attempt to an address that is gone would keep the process alive.
process.exit(report.violations.length === 0 ? 0 : 1);
