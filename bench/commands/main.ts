/**
 * Entry point of `npm run bench -- commands`: the server CPU time of every data command on the
 * Redis port, divided by that of Redis or of another build of Orlop.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { messageOf } from '../../src/base/errors.js';
import {
  type Binary,
  baselineAt,
  findPeers,
  ORLOP,
  type PeerFlags,
  withPeerOptions,
} from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import {
  createPrinter,
  positiveInteger,
  positiveNumber,
  runBench,
  startRun,
} from '../lib/commandLine.js';
import { type Compared, CpuComparison, type Side } from '../lib/cpuComparison.js';
import { cpuRow, geometricMean, type Row, rowsJson, writeReport } from '../lib/report.js';
import { deploy, type RunningSetup, SETUPS, type Setup } from './setups.js';
import { allWorkloads, type NamedWorkload } from './workloads.js';

const BENCH = 'commands';
const WORST_SHOWN = 5;
/** Logging and replication that continue after the last reply are part of the cost. */
const DRAIN_MS = 50;
/** In rounds. The examples share most of their code with earlier rows, so they need less. */
const WARM_UP = { example: 1, other: 5 };

type Print = (text: string) => void;

interface Flags extends PeerFlags {
  readonly only?: RegExp;
  readonly setup: readonly (keyof typeof SETUPS)[];
  readonly all: boolean;
  readonly baseline?: string;
  readonly rounds: number;
  readonly seconds: number;
  readonly keys: number;
  readonly json: boolean;
}

function commandLine(): Command {
  return new Command(`bench ${BENCH}`)
    .description('Compares the server CPU time of every data command with that of Redis.')
    .option('--only <regex>', 'measure only the rows with such names', (text) => new RegExp(text))
    .addOption(
      new Option('--setup <names...>', 'configurations to measure')
        .choices(Object.keys(SETUPS))
        .default(['node', 'arenas']),
    )
    .option('--all', 'measure all rows in every setup, not just the common ones', false)
    .option('--baseline <dir>', 'compare with another built Orlop checkout instead of Redis')
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 5)
    .option('--seconds <number>', 'measured time per round, row and server', positiveNumber, 0.1)
    .option('--keys <number>', 'number of keys for SCAN and DBSIZE', positiveInteger, 100_000)
    .option('--json', 'print the rows as JSON; tables go to stderr', false);
}

async function referenceOf(flags: Flags, print: Print): Promise<Binary> {
  if (flags.baseline !== undefined) return baselineAt(flags.baseline);
  const cluster = flags.setup.find((name) => 'isCluster' in SETUPS[name]);
  if (cluster !== undefined) throw new Error(`--setup ${cluster} needs --baseline`);
  const [redis] = await findPeers(flags, print, ['redis']);
  if (redis === undefined) throw new Error('there is nothing to compare with');
  return redis;
}

function selectedWorkloads(setup: Setup, { all, only, keys }: Flags): NamedWorkload[] {
  return allWorkloads(keys)
    .filter(({ isCommon }) => isCommon || all || setup === SETUPS.node)
    .map((row) => ({ ...row, name: row.name + setup.suffix }))
    .filter(({ name }) => only?.test(name) ?? true);
}

async function sideOf(
  { name, workload }: NamedWorkload,
  deployment: RunningSetup,
  setup: Setup,
  defer: Defer,
): Promise<Side> {
  const { binary, pids } = deployment;
  const fail = (error: unknown): never => {
    throw new Error(`${binary.name} failed the row "${name}": ${messageOf(error)}`);
  };
  const load = await workload(deployment, defer).catch(fail);
  const run = async (ms: number): Promise<number> => {
    const operations = await load(ms).catch(fail);
    if (setup.hasLog || setup.isCluster) await sleep(DRAIN_MS);
    return operations;
  };
  return { id: binary.id, name: binary.name, pids, run };
}

/** Prints the geometric mean and the worst ratios, and returns rows for the mean and the worst. */
function summarize(examples: Compared[], binaries: Binary[], setup: Setup, print: Print): Row[] {
  const worst = examples.toSorted((a, b) => b.ratio - a.ratio).slice(0, WORST_SHOWN);
  if (worst[0] === undefined) return [];
  const mean = `geometric mean of ${examples.length} data commands${setup.suffix}`;
  print(`${mean}: ${geometricMean(examples.map(({ ratio }) => ratio)).toFixed(2)}\nthe worst:`);
  for (const { workload, ratio } of worst) print(`  ${ratio.toFixed(2)}  ${workload}`);
  const rowsOf = (scenario: string, parts: readonly Compared[]): Row[] =>
    binaries.map(({ id, name }, side) => {
      const us = geometricMean(parts.map(({ micros }) => micros[side] ?? Number.NaN));
      const cpuRatio = geometricMean(parts.map(({ ratios }) => ratios[side] ?? 1));
      return { ...cpuRow(id, `${BENCH} ${scenario}`, us * 1000), server: name, cpuRatio };
    });
  return [...rowsOf(mean, examples), ...rowsOf(`the worst: ${worst[0].workload}`, [worst[0]])];
}

async function measure(setup: Setup, binaries: Binary[], flags: Flags, print: Print) {
  const workloads = selectedWorkloads(setup, flags);
  if (workloads.length === 0) return [];
  const measuredMs = flags.seconds * 1000;
  const comparison = new CpuComparison(BENCH, { rounds: flags.rounds, measuredMs });
  const examples: Compared[] = [];
  await withCleanup(async (deferStop) => {
    const deployments: RunningSetup[] = [];
    for (const binary of binaries) deployments.push(await deploy(binary, setup, deferStop));
    for (const row of workloads) {
      const compared = await withCleanup(async (defer) => {
        const sides: Side[] = [];
        for (const deployment of deployments)
          sides.push(await sideOf(row, deployment, setup, defer));
        const warmUpMs = measuredMs * (row.isExample ? WARM_UP.example : WARM_UP.other);
        return comparison.add(row.name, sides, warmUpMs);
      });
      if (row.isExample) examples.push(compared);
      if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${row.name}\r`);
    }
  });
  print(comparison.toString());
  return [...summarize(examples, binaries, setup, print), ...comparison.rows];
}

async function main(): Promise<void> {
  const command = withPeerOptions(commandLine(), ['redis']).parse();
  const flags = command.opts<Flags>();
  const print = createPrinter(flags.json);
  const { about, seconds } = startRun(print);
  const binaries = [ORLOP, await referenceOf(flags, print)];
  const rows: Row[] = [];
  for (const name of flags.setup)
    rows.push(...(await measure(SETUPS[name], binaries, flags, print)));
  if (rows.length === 0) throw new Error(`no row matches ${flags.only}`);
  // Only the first is published.
  const isComplete = !flags.only && !flags.baseline && flags.setup.includes('node');
  const name = isComplete ? BENCH : `${BENCH}-partial`;
  writeReport(name, rows, about);
  print(`\nwrote ${rows.length} rows to bench/results/${name}.json in ${seconds()} s`);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench(`bench ${BENCH}`, main);
