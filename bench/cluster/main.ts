/** Entry point of `npm run bench -- cluster`, which runs the named cluster benchmarks. */
import { Command, Option } from 'commander';
import { POLICIES } from '../../src/config/config.js';
import { withCleanup } from '../lib/cleanup.js';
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
import { type Benchmark, EVENT_NAMES, type Flags, LARGE_ROWS, PHASES } from './benchmark.js';
import { benchConsistency } from './consistency.js';
import { benchFull } from './full.js';
import { benchIdle } from './idle.js';
import { benchJoin } from './join.js';
import { benchLarge } from './large/large.js';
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
  large: benchLarge,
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
  if (name === 'large') return 3;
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
    .option('--baseline <directory>', 'idle, full, large: also measure another built checkout')
    .option('--redis <path>', 'full, large: Redis binary (default: from conda-forge)')
    .option('--no-redis', 'full, large: measure only Orlop')
    .option('--policy <names...>', 'full: (default: s3fifo, lru)', oneOf('policies', POLICIES))
    .option('--phase <names...>', `full: ${PHASES.join(', ')}`, oneOf('phases', PHASES))
    .option('--event <names...>', `full: ${EVENT_NAMES.join(', ')}`, oneOf('events', EVENT_NAMES))
    .option('--row <names...>', `large: ${LARGE_ROWS.join(', ')}`, oneOf('rows', LARGE_ROWS))
    .option('--memory-full', 'large: too little memory for the keys; prints hit ratios')
    .option('--single <gib>', 'large: measure only one full node of this size', positiveNumber)
    .option('--hashes', 'large: hashes of five fields instead of strings')
    .addOption(
      new Option('--repair [minutes]', 'large: measure only periodic repair')
        .preset('20')
        .argParser(positiveNumber),
    )
    .option('--etcd <path>', 'strong: etcd binary (default: from conda-forge)')
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--keys <number>', 'number of keys (default: 100000; large: 5000000)', positiveInteger)
    .option(
      '--rounds <number>',
      'rounds; the median is reported (default: 9, 5 or 3)',
      positiveInteger,
    )
    .option('--seconds <number>', 'measured time per round', positiveNumber, 2)
    .parse();
  const flags = program.opts<Omit<Flags, 'rounds' | 'keys'> & Partial<Flags>>();
  const print = createPrinter(flags.json);
  const { about } = startRun(print);
  const all: Row[] = [];
  for (const name of selectedOr(program, defaults)) {
    const rounds = flags.rounds ?? defaultRoundsOf(name);
    const keys = flags.keys ?? (name === 'large' ? 5_000_000 : 100_000);
    const benchmark: Benchmark = ALL[name];
    const rows = await withCleanup((defer) => benchmark({ ...flags, rounds, keys }, print, defer));
    if (rows.length > 0)
      writeReport(name === 'replication' ? 'cluster' : `cluster-${name}`, rows, about);
    all.push(...rows);
  }
  if (flags.json) process.stdout.write(rowsJson(all));
}

runBench('bench cluster', main);
