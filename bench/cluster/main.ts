/** Entry point of `npm run bench -- cluster`, which runs the named cluster benchmarks. */
import { Command } from 'commander';
import { POLICIES } from '../../src/config/config.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  positiveNumber,
  runBench,
  selectedOr,
  startRun,
} from '../lib/commandLine.js';
import { type Row, rowsJson, writeReport } from '../lib/report.js';
import { type Benchmark, EVENT_NAMES, type Flags, PHASES } from './benchmark.js';
import { benchConsistency } from './consistency.js';
import { benchFull } from './full.js';
import { benchIdle } from './idle.js';
import { benchJoin } from './join.js';
import { benchLocks } from './locks.js';
import { benchQuorum } from './quorum.js';
import { benchReplication } from './replication.js';
import { benchSizes } from './sizes.js';
import { benchSlots } from './slots.js';
import { benchBesideEtcd, benchFailover, benchStrong } from './strong.js';

/** The benchmarks that run by default. */
const BENCHMARKS = {
  replication: benchReplication,
  quorum: benchQuorum('GET', 'SET'),
  idle: benchIdle,
  join: benchJoin,
  strong: benchStrong,
  locks: benchLocks,
  consistency: benchConsistency,
} satisfies Record<string, Benchmark>;

/** Also has the benchmarks, and parts of the default ones, that run only when named. */
const ALL = {
  ...BENCHMARKS,
  full: benchFull,
  sizes: benchSizes,
  slots: benchSlots,
  'quorum-get': benchQuorum('GET'),
  'quorum-set': benchQuorum('SET'),
  'strong-load': benchBesideEtcd,
  'strong-failover': benchFailover,
};
type Name = keyof typeof ALL;

/** The benchmarks with many series per round run fewer rounds. */
function defaultRoundsOf(name: Name): number {
  return ['consistency', 'locks', 'sizes'].includes(name) || name.startsWith('strong') ? 5 : 9;
}

async function main(): Promise<void> {
  const names = Object.keys(ALL) as Name[];
  const defaults = Object.keys(BENCHMARKS) as Name[];
  const program = new Command('bench cluster')
    .description('Measures clusters of nodes on this machine.')
    .argument(
      '[benches...]',
      `any of ${names.join(', ')} (default: ${defaults.join(', ')})`,
      oneOf('benches', names),
    )
    .option('--baseline <directory>', 'idle, full: also measure another built checkout')
    .option('--redis <path>', 'full: Redis binary (default: from conda-forge)')
    .option('--no-redis', 'full: measure only Orlop')
    .option('--policy <names...>', 'full: (default: s3fifo, lru)', oneOf('policies', POLICIES))
    .option('--phase <names...>', `full: ${PHASES.join(', ')}`, oneOf('phases', PHASES))
    .option('--event <names...>', `full: ${EVENT_NAMES.join(', ')}`, oneOf('events', EVENT_NAMES))
    .option('--etcd <path>', 'strong: etcd binary (default: from conda-forge)')
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--keys <number>', 'number of keys', positiveInteger, 100_000)
    .option(
      '--rounds <number>',
      'rounds; the median is reported (default: 9 or 5)',
      positiveInteger,
    )
    .option('--seconds <number>', 'measured time per round', positiveNumber, 2)
    .parse();
  const flags = program.opts<Omit<Flags, 'rounds'> & { readonly rounds?: number }>();
  const print = createPrinter(flags.json);
  const { about } = startRun(print);
  const all: Row[] = [];
  for (const name of selectedOr(program, defaults)) {
    const rounds = flags.rounds ?? defaultRoundsOf(name);
    const rows = await ALL[name]({ ...flags, rounds }, print);
    if (rows.length > 0)
      writeReport(name === 'replication' ? 'cluster' : `cluster-${name}`, rows, about);
    all.push(...rows);
  }
  if (flags.json) process.stdout.write(rowsJson(all));
}

runBench('bench cluster', main);
