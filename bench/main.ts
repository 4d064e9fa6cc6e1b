/**
 * Entry point of `npm run bench` and `npm run bench:peers`. Prints tables, and writes the rows and
 * run metadata to `bench/results/latest.json` or `peers.json`.
 */
import { Command, Option } from 'commander';
import { LISTENERS } from '../src/config/config.js';
import { benchArenas } from './core/arenas.js';
import { benchScale } from './core/scale/main.js';
import { ORLOP, type PeerFlags, withPeerOptions } from './lib/binaries.js';
import {
  createPrinter,
  oneOf,
  positiveInteger,
  positiveNumber,
  runBench,
  selectedOr,
  startRun,
} from './lib/commandLine.js';
import { type Row, rowsJson, writeReport } from './lib/report.js';
import type { Settings } from './lib/settings.js';
import { benchLoad, type Target, withTargets } from './server/loadTest.js';
import { benchFloor, benchPeers } from './server/peers.js';
import { benchPortable, benchResp, benchValues } from './server/redisGoals.js';
import { benchEncryption } from './studies/encryption.js';
import { benchLimit } from './studies/limit/main.js';
import { benchPairs } from './studies/limit/pairs.js';
import { benchParts } from './studies/limit/parts.js';
import { benchRepair } from './studies/repair.js';

const BENCHES = [
  'micro',
  'scale',
  'limit',
  'arenas',
  'embedded',
  'repair',
  'encryption',
  'load',
  'http',
  'peers',
  'floor',
  'portable',
  'values',
  'resp',
  'tls',
  'roles',
  'console',
  'rpc',
  'startup',
  'collections',
  'near-cache',
] as const;
type Bench = (typeof BENCHES)[number];
const DEFAULT_BENCHES: readonly Bench[] = ['micro', 'scale', 'load', 'http'];

interface Flags extends PeerFlags {
  readonly baseline: readonly string[];
  readonly json: boolean;
  readonly keys: number;
  readonly threads: number;
  readonly node?: string;
  readonly listener: string;
  readonly scaleThreads: number;
  readonly arenas: number;
  readonly connections: number;
  readonly rounds: number;
  readonly seconds: number;
}

function commandLine(): Command {
  return new Command('bench')
    .description('Benchmarks Orlop on this machine and compares it with other servers.')
    .argument(
      '[benches...]',
      `any of ${BENCHES.join(', ')} (default: ${DEFAULT_BENCHES.join(', ')})`,
      oneOf('benches', BENCHES),
    )
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--keys <number>', 'number of keys', positiveInteger, 1_000_000)
    .option('--threads <number>', 'I/O threads of each server under load', positiveInteger, 1)
    .option('--node <path>', 'Node.js binary for Orlop under load (default: this one)')
    .addOption(
      new Option('--listener <kind>', 'listener of Orlop under load')
        .choices(LISTENERS)
        .default('auto'),
    )
    .option(
      '--scale-threads <number>',
      'maximum threads in the scale benchmark',
      positiveInteger,
      2,
    )
    .option('--arenas <number>', 'maximum arenas in the arenas benchmark', positiveInteger, 3)
    .option('--connections <number>', 'client connections', positiveInteger, 50)
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 3)
    .option('--seconds <number>', 'measured time per round and scenario', positiveNumber, 3)
    .option(
      '--baseline <dir>',
      'another built Orlop checkout to compare with; repeatable',
      (directory: string, previous: string[]) => [...previous, directory],
      [],
    )
    .addHelpText(
      'after',
      `
Examples:
  npm run bench                         micro, scale, load and http (about three minutes)
  npm run bench -- scale --rounds 5     only the thread scaling benchmark
  npm run bench -- limit                the core versus raw memory accesses (needs 5 GB)
  npm run bench -- embedded --rounds 5  the in-process cache; also takes --baseline DIR
  npm run bench:peers                   compare with Redis, Valkey and memcached
  npm run bench -- peers --baseline DIR also compare with the Orlop build in DIR
  npm run bench -- portable --node BIN  the portable listener on that Node, against Redis
  npm run bench -- values               4 KiB and 64 KiB values, against Redis
  npm run bench -- resp                 the Redis port, against Redis
  npm run bench -- tls --rounds 5       the CPU cost of TLS, against its cost in Redis
  npm run bench -- load --json >rows.json`,
    );
}

function settingsOf(flags: Flags): Settings {
  return {
    ...flags,
    measuredMs: flags.seconds * 1000,
    print: createPrinter(flags.json),
  };
}

function needsServer(bench: Bench): boolean {
  return bench === 'load' || bench === 'http';
}

/** `micro`, `embedded` and `http` are imported lazily: they need development dependencies. */
async function runOne(bench: Bench, settings: Settings, target?: Target): Promise<Row[]> {
  settings.print(`\n${bench}`);
  if (bench === 'micro') return (await import('./core/micro/main.js')).benchMicro(settings);
  if (bench === 'scale') return benchScale(settings);
  if (bench === 'limit') return benchAllLimits(settings);
  if (bench === 'arenas') return benchArenas(settings);
  if (bench === 'embedded') return (await import('./embedded/main.js')).benchEmbedded(settings);
  if (bench === 'repair') return benchRepair(settings);
  if (bench === 'encryption') return benchEncryption(settings);
  if (bench === 'peers') return benchPeers(settings);
  if (bench === 'floor') return benchFloor(settings);
  if (bench === 'portable') return benchPortable(settings);
  if (bench === 'values') return benchValues(settings);
  if (bench === 'resp') return benchResp(settings);
  if (bench === 'roles') return (await import('./server/roles.js')).benchRoles(settings);
  if (bench === 'console') return (await import('./server/console.js')).benchConsole(settings);
  if (bench === 'rpc') return (await import('./server/rpc.js')).benchRpc(settings);
  if (bench === 'startup') return (await import('./server/startup.js')).benchStartup(settings);
  if (bench === 'collections')
    return (await import('./server/collections.js')).benchCollections(settings);
  if (bench === 'near-cache')
    return (await import('./server/nearCache.js')).benchNearCache(settings);
  if (bench === 'tls') return (await import('./server/tls.js')).benchTls(settings);
  if (target === undefined) throw new Error(`${bench} needs a running node`);
  if (bench === 'load') return benchLoad(target, settings);
  return (await import('./server/http.js')).benchHttp(target, settings);
}

async function benchAllLimits(settings: Settings): Promise<Row[]> {
  const rows = [...benchLimit(settings), ...benchParts(settings)];
  return [...rows, ...(await benchPairs(settings))];
}

async function runAll(benches: readonly Bench[], settings: Settings): Promise<Row[]> {
  const rows: Row[] = [];
  for (const bench of benches.filter((bench) => !needsServer(bench))) {
    rows.push(...(await runOne(bench, settings)));
  }
  const onServer = benches.filter(needsServer);
  if (onServer.length === 0) return rows;
  return withTargets([ORLOP], settings, async ([target]) => {
    for (const bench of onServer) rows.push(...(await runOne(bench, settings, target)));
    return rows;
  });
}

async function main(): Promise<void> {
  const program = withPeerOptions(commandLine()).parse();
  const flags = program.opts<Flags>();
  const benches = selectedOr(program, DEFAULT_BENCHES);
  const settings = settingsOf(flags);
  const { about, seconds } = startRun(settings.print);
  const rows = await runAll(benches, settings);
  const name = benches.includes('peers') ? 'peers' : 'latest';
  writeReport(name, rows, about);
  settings.print(`\nwrote ${rows.length} rows to bench/results/${name}.json in ${seconds()} s`);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench', main);
