/**
 * Entry point of `npm run bench -- log`. Prints tables, and writes the rows and run metadata to
 * `bench/results/log.json`.
 */
import { tmpdir } from 'node:os';
import { Command } from 'commander';
import { findPeers, type PeerFlags, withPeerOptions } from '../../lib/binaries.js';
import { withCleanup } from '../../lib/cleanup.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  positiveNumber,
  runBench,
  selectedOr,
  startRun,
} from '../../lib/commandLine.js';
import { benchRecovery } from './recovery.js';
import { type LogRow, logJson, writeLogReport } from './rows.js';
import type { LogSettings } from './settings.js';
import { benchThroughput, comparisonsOf } from './throughput.js';
import { benchWrites } from './writeAmplification.js';

const PARTS = ['everysec', 'always', 'recovery', 'writes'] as const;
type Part = (typeof PARTS)[number];

/** memcached has no persistence to compare with. */
const PEERS = ['redis', 'valkey'] as const;

interface Flags extends PeerFlags {
  readonly json: boolean;
  readonly dir: string;
  readonly keys: number;
  readonly records: number;
  readonly writes: number;
  readonly threads: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly syncMs: number;
  readonly dataKeyFile?: string;
}

function commandLine(): Command {
  return new Command('bench log')
    .description('Compares the data log with no persistence and with the AOF of Redis and Valkey.')
    .argument('[parts...]', `any of ${PARTS.join(', ')} (default: all)`, oneOf('parts', PARTS))
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--dir <path>', 'a directory on the disk under test', tmpdir())
    .option('--keys <number>', 'number of keys in the throughput parts', positiveInteger, 1_000_000)
    .option('--records <number>', 'number of records to recover', positiveInteger, 5_000_000)
    .option(
      '--writes <number>',
      'number of writes in the write amplification part',
      positiveInteger,
      8_000_000,
    )
    .option('--threads <number>', 'I/O threads of each server', positiveInteger, 1)
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 3)
    .option('--seconds <number>', 'measured time per round', positiveNumber, 5)
    .option('--sync-ms <number>', 'fsync latency of the simulated slow disk', positiveNumber, 1)
    .option('--data-key-file <file>', 'encrypt the data log with the keys in this file');
}

async function settingsOf(flags: Flags): Promise<LogSettings> {
  const { dataKeyFile } = flags;
  const print = createPrinter(flags.json);
  return {
    ...flags,
    measuredMs: flags.seconds * 1000,
    flags: dataKeyFile === undefined ? [] : ['--data-key-file', dataKeyFile],
    peers: await findPeers(flags, print, PEERS),
    print,
  };
}

async function runPart(part: Part, settings: LogSettings): Promise<LogRow[]> {
  settings.print(`\n${part}`);
  if (part === 'recovery') return withCleanup((defer) => benchRecovery(settings, defer));
  if (part === 'writes') return withCleanup((defer) => benchWrites(settings, defer));
  const rows: LogRow[] = [];
  for (const comparison of comparisonsOf(part, settings))
    rows.push(...(await withCleanup((defer) => benchThroughput(comparison, settings, defer))));
  return rows;
}

async function main(): Promise<void> {
  const program = withPeerOptions(commandLine(), PEERS).parse();
  const flags = program.opts<Flags>();
  const settings = await settingsOf(flags);
  const { about, seconds } = startRun(settings.print);
  const rows: LogRow[] = [];
  for (const part of selectedOr(program, PARTS)) rows.push(...(await runPart(part, settings)));
  writeLogReport(rows, about);
  settings.print(`\nwrote ${rows.length} rows to bench/results/log.json in ${seconds()} s`);
  if (flags.json) process.stdout.write(logJson(rows));
}

runBench('bench log', main);
