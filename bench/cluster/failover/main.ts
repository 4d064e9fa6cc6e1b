/** Entry point of `npm run bench -- failover`: what clients see when one node fails. */
import { Command } from 'commander';
import { ORLOP } from '../../lib/binaries.js';
import { type Defer, withCleanup } from '../../lib/cleanup.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  runBench,
  startRun,
} from '../../lib/commandLine.js';
import { median, table, writeResult } from '../../lib/report.js';
import { binariesOf, type Print } from '../benchmark.js';
import {
  deployOrlop,
  deployRedisCluster,
  deploySentinel,
  type Layout,
  type Setup,
} from './deployments.js';
import { runLoad, type Tally } from './load.js';

const SIGNALS = { kill: 'SIGKILL', freeze: 'SIGSTOP' } as const;
type Fault = keyof typeof SIGNALS;
const FAULTS = Object.keys(SIGNALS) as Fault[];

type Limit = readonly [failures: number, slowestMs?: number];
/** Orlop's limits. The first entry that matches the name of a kind applies. */
const LIMITS: readonly (Readonly<Record<Fault, Limit>> & { readonly kinds: RegExp })[] = [
  { kinds: /new write/, kill: [0], freeze: [0] },
  { kinds: /getOrSet/, kill: [0, 500], freeze: [0, 500] },
  { kinds: /native get/, kill: [0, 100], freeze: [0, 350] },
  { kinds: /native set/, kill: [2, 3500], freeze: [25, 3500] },
  { kinds: /GET/, kill: [0, 100], freeze: [0, 400] },
  { kinds: /SET|PUT/, kill: [0, 100], freeze: [0] },
  { kinds: /incr/i, kill: [2], freeze: [25] },
];

interface Flags extends Layout {
  readonly baseline?: string;
  readonly redis?: string | false;
  readonly fault?: readonly Fault[];
  readonly only?: RegExp;
  readonly rounds: number;
  readonly json: boolean;
}

interface System {
  readonly name: string;
  deploy(round: number, defer: Defer): Promise<Setup>;
}

/** One kind of request in one round. */
interface Result extends Tally {
  readonly system: string;
  readonly fault: Fault;
  readonly kind: string;
}

async function systemsOf(flags: Flags, print: Print): Promise<System[]> {
  return (await binariesOf(flags, print)).flatMap((binary): System[] => {
    const { name, system } = binary;
    if (system === 'orlop')
      return [{ name, deploy: (round, defer) => deployOrlop(binary, flags, round, defer) }];
    return [
      { name: `${name}, Sentinel`, deploy: (_, defer) => deploySentinel(binary, defer) },
      { name: `${name}, Cluster`, deploy: (_, defer) => deployRedisCluster(binary, defer) },
    ];
  });
}

function measure(system: System, fault: Fault, round: number, { only }: Flags): Promise<Result[]> {
  return withCleanup(async (defer) => {
    const { victim, kinds } = await system.deploy(round, defer);
    const selected = kinds.filter(({ name }) => only?.test(name) ?? true);
    const tallies = await runLoad(selected, () => process.kill(victim.pid, SIGNALS[fault]));
    await victim.stop('SIGKILL');
    return [...tallies].map(([kind, tally]) => ({ system: system.name, fault, kind, ...tally }));
  });
}

const seconds = (ms: number): string => (ms / 1000).toFixed(2);

function limitOf(kind: string, fault: Fault): Limit {
  return LIMITS.find(({ kinds }) => kinds.test(kind))?.[fault] ?? [0];
}

function exceedsLimit({ system, kind, fault, failures, slowestMs }: Result): boolean {
  const [maxFailures, maxMs = Number.POSITIVE_INFINITY] = limitOf(kind, fault);
  return system === ORLOP.name && (failures > maxFailures || slowestMs > maxMs);
}

function cellOf(rounds: readonly Result[]): string {
  if (rounds.length === 0) return '–';
  const summarize = (values: number[], format: (value: number) => string): string =>
    format(median(values)) + (rounds.length > 1 ? ` (${format(Math.max(...values))})` : '');
  const failures = rounds.map((round) => round.failures);
  const slowest = rounds.map((round) => round.slowestMs);
  return `${summarize(failures, String)}; ${summarize(slowest, seconds)} s`;
}

function tableOf(fault: Fault, systems: readonly System[], results: readonly Result[]): string {
  const lines = [...new Set(results.map(({ kind }) => kind))].map((kind) => {
    const rounds = results.filter((it) => it.kind === kind && it.fault === fault);
    const [failures, ms] = limitOf(kind, fault);
    return [
      kind,
      ...systems.map(({ name }) => cellOf(rounds.filter(({ system }) => system === name))),
      ms === undefined ? `${failures}` : `${failures}; ${seconds(ms)} s`,
      rounds.some(exceedsLimit) ? 'NO' : 'yes',
    ];
  });
  const names = systems.map(({ name }) => name);
  return table([`${fault}: failed; slowest`, ...names, 'limit', 'holds'], lines);
}

/** One line for each kind of error, with its count over all rounds. */
function errorLines(results: readonly Result[]): string[] {
  const counts = new Map<string, number>();
  for (const { system, fault, kind, errors } of results) {
    for (const [message, count] of errors) {
      const line = `${system}, ${fault}, ${kind}: ${message}`;
      counts.set(line, (counts.get(line) ?? 0) + count);
    }
  }
  return [...counts.keys()].sort().map((line) => `${`${counts.get(line)}`.padStart(6)} × ${line}`);
}

async function main(): Promise<void> {
  const flags = new Command('bench failover')
    .description('Counts the requests that fail or wait when one node is killed or frozen.')
    .option('--baseline <directory>', 'also measure the nodes of another built checkout')
    .option('--redis <path>', 'Redis binary (default: from conda-forge)')
    .option('--no-redis', 'measure only Orlop')
    .option('--fault <names...>', `${FAULTS.join(', ')} (default: both)`, oneOf('faults', FAULTS))
    .option('--only <regex>', 'send only the requests with such names', (text) => new RegExp(text))
    .option('--rounds <number>', 'rounds, each on a new cluster', positiveInteger, 1)
    .option('--nodes <number>', 'Orlop nodes', positiveInteger, 3)
    .option('--replicas <number>', "Orlop's copies of each key", positiveInteger, 3)
    .option('--memory-full', 'fill the Orlop nodes until they evict', false)
    .option('--json', 'print the results as JSON; tables go to stderr', false)
    .parse()
    .opts<Flags>();
  const print = createPrinter(flags.json);
  startRun(print);
  const systems = await systemsOf(flags, print);
  const faults = flags.fault ?? FAULTS;
  const results: Result[] = [];
  for (let round = 0; round < flags.rounds; round++)
    for (const fault of faults)
      for (const system of systems) results.push(...(await measure(system, fault, round, flags)));
  for (const fault of faults) print(tableOf(fault, systems, results));
  for (const line of errorLines(results)) print(line);
  const rows = results.map((it) => ({ ...it, errors: Object.fromEntries(it.errors) }));
  const json = `${JSON.stringify(rows, undefined, 2)}\n`;
  writeResult('failover-rounds.json', json);
  if (flags.json) process.stdout.write(json);
  const missed = new Set(results.filter(exceedsLimit).map((it) => `${it.kind} (${it.fault})`));
  if (missed.size > 0) throw new Error(`over the limit: ${[...missed].join(', ')}`);
}

runBench('bench failover', main);
