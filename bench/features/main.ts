/** `npm run bench -- features`: every method and adapter, beside its counterpart elsewhere. */
import { Command } from 'commander';
import { messageOf } from '../../src/base/errors.js';
import { findPeers, type PeerFlags, withPeerOptions } from '../lib/binaries.js';
import { withCleanup } from '../lib/cleanup.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  positiveNumber,
  runBench,
  startRun,
} from '../lib/commandLine.js';
import { rowsJson, writeReport } from '../lib/report.js';
import type { Feature } from './feature.js';
import { installLibraries } from './libraries.js';
import { Application, measureRow, type Timing } from './measure.js';
import { applicationRows, type Result, rowsOf, summaryOf, tableOf } from './report.js';
import { FEATURES } from './rows/all.js';
import { type Endpoints, type Environment, SETUPS, type SetupName } from './setups.js';
import { SIDES, type SideName } from './sides.js';

interface Flags extends PeerFlags {
  readonly json: boolean;
  readonly only?: RegExp;
  readonly setup?: readonly SetupName[];
  readonly side?: readonly SideName[];
  readonly rounds: number;
  readonly seconds: number;
  readonly etcd?: string;
  readonly profile?: string;
}

const SETUP_NAMES = Object.keys(SETUPS) as SetupName[];
const SIDE_NAMES = Object.keys(SIDES) as SideName[];
/** These warm up the servers. Orlop appends every write, so it first touches all of its memory. */
const WARM_UP = [
  'set, 18 KB',
  'get, small object',
  'set, small object',
  'hashes.incr',
  'strong.set',
];
const WARM_UP_TIMING: Timing = { rounds: 1, sliceMs: 150 };
const LEGEND = `Ratios to the cheapest rival, then µs per call: the CPU of the application / of the
servers, with 64 callers / the time with one caller.`;

function commandLine(): Command {
  return withPeerOptions(new Command('bench features'), ['redis'])
    .description('Times every method of the client and the in-process cache, and every adapter.')
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--only <regex>', 'run only the rows with such names', (text) => new RegExp(text))
    .option('--setup <names...>', SETUP_NAMES.join(', '), oneOf('setups', SETUP_NAMES))
    .option('--side <names...>', SIDE_NAMES.join(', '), oneOf('sides', SIDE_NAMES))
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 3)
    .option('--seconds <number>', 'measured time per round, row and side', positiveNumber, 0.04)
    .option('--etcd <path>', 'etcd binary (default: from conda-forge)')
    .option('--profile <dir>', 'write a CPU profile of each side, and skip the general warm-up');
}

async function runSetup(setup: SetupName, flags: Flags, environment: Environment) {
  const { has, start, title } = SETUPS[setup];
  const features = FEATURES.filter((row) => has(row) && (flags.only?.test(row.name) ?? true));
  const results: Result[] = [];
  if (features.length === 0) return results;
  const timing = { rounds: flags.rounds, sliceMs: flags.seconds * 1000 };
  await withCleanup(async (defer) => {
    const deployments = await start(environment, defer);
    const applications: Application[] = [];
    for (const [side, servers] of Object.entries(deployments) as [SideName, Endpoints][]) {
      if (!environment.isWanted(side)) continue;
      const application = await Application.start(side, servers, flags.profile);
      defer(() => application.stop());
      applications.push(application);
    }
    const measure = (feature: Feature, timing: Timing) =>
      measureRow(feature, applications, timing).catch((cause: unknown) => {
        throw new Error(`${title}, ${feature.name}, ${messageOf(cause)}`, { cause });
      });
    const warmUp = FEATURES.filter((row) => !flags.profile && WARM_UP.includes(row.name));
    for (const feature of warmUp.filter(has)) await measure(feature, WARM_UP_TIMING);
    for (const feature of features)
      results.push({ setup, feature, figures: await measure(feature, timing) });
  });
  environment.print(`\n${title}\n${tableOf(results)}`);
  return results;
}

async function main(): Promise<void> {
  const flags = commandLine().parse().opts<Flags>();
  const print = createPrinter(flags.json);
  const { about, seconds } = startRun(print);
  const [redis] = await findPeers(flags, print, ['redis']);
  if (redis === undefined) throw new Error('this benchmark needs Redis');
  installLibraries();
  // Each server has a listener that ends it with this process.
  process.setMaxListeners(Number.POSITIVE_INFINITY);
  print(`${redis.name}. ${LEGEND}`);
  const isWanted = (side: SideName): boolean => flags.side?.includes(side) ?? true;
  const results: Result[] = [];
  for (const setup of flags.setup ?? SETUP_NAMES)
    results.push(...(await runSetup(setup, flags, { redis, etcd: flags.etcd, print, isWanted })));
  print(`\n${summaryOf(results)}`);
  const rows = results.flatMap(rowsOf);
  writeReport('features', rows, about);
  writeReport('application', applicationRows(results), about);
  print(`wrote ${rows.length} rows to bench/results/features.json after ${seconds()} s`);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench features', main);
