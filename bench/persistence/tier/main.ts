/**
 * Entry point of `npm run bench -- tier`. Two nodes with a data log and the same memory are loaded
 * with ten times as much data as fits; one of them has an SSD tier. It measures reads of hot keys
 * that both have in memory, and uniform reads from the tier with a warm and a cold page cache.
 */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { seededRandom } from '../../../src/base/random.js';
import { percentilesOf } from '../../../src/cli/bench/latencies.js';
import { type Defer, temporaryDirectory, withCleanup } from '../../lib/cleanup.js';
import {
  createPrinter,
  positiveInteger,
  positiveNumber,
  runBench,
  startRun,
} from '../../lib/commandLine.js';
import { cpuSecondsOf } from '../../lib/processCpu.js';
import { readBytesOf } from '../../lib/processDisk.js';
import {
  median,
  medianRatio,
  metricCells,
  type Row,
  rowsJson,
  table,
  usText,
  writeReport,
} from '../../lib/report.js';
import { getJson, Server } from '../../lib/servers.js';
import { type ReadResult, TierLoad } from './load.js';
import { benchTierWrites } from './writeAmplification.js';

/** Data set size as a multiple of the memory. */
const DATA_TO_MEMORY = 10;
/** Approximate record overhead beyond key and value. */
const RECORD_EXTRA_BYTES = 32;
const KEY_BYTES = 16;
/** Fraction of the memory taken by hot keys. */
const HOT_SHARE = 0.05;
const SOCKETS = 16;
/** Connections for the uniform reads at depth 1. */
const COLD_SOCKETS = 8;
/** Interval between page cache drops; short enough that few reads find their block cached. */
const UNCACHED_MS = 500;
const PER_FRAME = 16;
const MIB = 1024 * 1024;

interface Flags {
  readonly json: boolean;
  readonly dir: string;
  readonly memory: number;
  readonly value: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly writesOnly: boolean;
}

interface Target {
  readonly server: Server;
  readonly load: TierLoad;
  readonly directory: string;
}

interface Measured {
  readonly result: ReadResult;
  readonly cpuUs: number;
}

async function openTarget(flags: Flags, tiered: boolean, defer: Defer): Promise<Target> {
  const directory = temporaryDirectory(defer, flags.dir);
  const tier = ['--tier', `ssd:${flags.memory * DATA_TO_MEMORY * 2}mb`];
  const server = await Server.start(
    'orlop',
    {
      threads: 1,
      memoryMb: flags.memory,
      data: { directory, fsync: 'everysec' },
      flags: ['--max-value', '1mb', '--data-file-size', '16mb', ...(tiered ? tier : [])],
    },
    defer,
  );
  const load = await TierLoad.open(server.port, SOCKETS, flags.value);
  defer(() => load.close());
  return { server, load, directory };
}

async function measure(
  target: Target,
  work: (load: TierLoad) => Promise<ReadResult>,
): Promise<Measured> {
  const before = cpuSecondsOf(target.server.pid);
  const result = await work(target.load);
  const cpuUs = ((cpuSecondsOf(target.server.pid) - before) * 1e6) / result.operations;
  return { result, cpuUs };
}

const rateOf = ({ result }: Measured): number => result.operations / result.seconds;
const cpuUsOf = ({ cpuUs }: Measured): number => cpuUs;

function rowOf(scenario: string, all: readonly Measured[]): Row {
  const [first] = all;
  if (first === undefined) throw new Error('no measurements');
  const { latencies } = first.result;
  for (const { result } of all.slice(1)) latencies.add(result.latencies);
  return {
    system: 'orlop',
    scenario,
    opsPerSecond: median(all.map(rateOf)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(all.map(cpuUsOf)),
    driverCpu: null,
  };
}

/** The number of reads a node has served from its tier. */
async function tierHitsOf({ server }: Target): Promise<number> {
  return (await getJson<{ tier: { hits: number } }>(server, '/v1/stats')).tier.hits;
}

type Print = (text: string) => void;

const random = seededRandom(7);
const below = (limit: number) => (): number => random.below(limit);

async function run(flags: Flags, print: Print, defer: Defer): Promise<Row[]> {
  const bytes = flags.value + KEY_BYTES + RECORD_EXTRA_BYTES;
  const keys = Math.floor((flags.memory * MIB * DATA_TO_MEMORY) / bytes);
  const hot = Math.floor((keys / DATA_TO_MEMORY) * HOT_SHARE);
  const plain = await openTarget(flags, false, defer);
  const tiered = await openTarget(flags, true, defer);
  print(`storing ${keys} keys with values of ${flags.value} bytes in ${flags.memory} MiB`);
  for (const { load } of [plain, tiered]) {
    await load.store(keys, PER_FRAME);
    // Rewrite and read the hot keys, so that both nodes have them in memory.
    await load.store(hot, PER_FRAME);
    for (let pass = 0; pass < 3; pass++) await load.read(below(hot), PER_FRAME, 300);
  }
  const rows = [
    ...(await readHot(plain, tiered, hot, flags, print)),
    await readUniform(tiered, keys, 'cached', flags, print),
    await readUniform(tiered, keys, 'uncached', flags, print),
  ];
  const lines = rows.map((row) => [row.scenario, ...metricCells(row)]);
  print(
    table(['reads', 'throughput', 'p50 µs', 'p99 µs', 'p99.9 µs', 'server CPU µs per op'], lines),
  );
  return rows;
}

/** Reads the first `hot` keys from the two nodes alternately. */
async function readHot(
  plain: Target,
  tiered: Target,
  hot: number,
  { rounds, seconds }: Flags,
  print: Print,
): Promise<Row[]> {
  const read = (load: TierLoad): Promise<ReadResult> =>
    load.read(below(hot), PER_FRAME, seconds * 1000);
  const ofPlain: Measured[] = [];
  const ofTiered: Measured[] = [];
  for (let round = 0; round < rounds; round++) {
    ofPlain.push(await measure(plain, read));
    ofTiered.push(await measure(tiered, read));
  }
  const ratio = medianRatio(ofTiered.map(rateOf), ofPlain.map(rateOf));
  const cpu = medianRatio(ofPlain.map(cpuUsOf), ofTiered.map(cpuUsOf));
  print(`hot reads, tier / no tier: throughput ${ratio.toFixed(2)}, by CPU ${cpu.toFixed(2)}`);
  return [rowOf('tier hot reads, no tier', ofPlain), rowOf('tier hot reads, with tier', ofTiered)];
}

/**
 * Evicts the clean pages of a directory's files from the page cache. Node.js has no
 * `posix_fadvise`; GNU `dd` calls it and needs no privileges. Files may be deleted concurrently.
 * Without this, a benchmark machine could cache the whole tier in RAM.
 */
function dropFromPageCache(directory: string): void {
  for (const name of readdirSync(directory)) {
    const { error } = spawnSync('dd', [`if=${join(directory, name)}`, 'iflag=nocache', 'count=0']);
    if (error !== undefined) throw error;
  }
}

/** Reads uniformly random keys at depth 1, with a warm or cold page cache. */
async function readUniform(
  tiered: Target,
  keys: number,
  files: 'cached' | 'uncached',
  { rounds, seconds, value }: Flags,
  print: Print,
): Promise<Row> {
  const { server, directory } = tiered;
  const runMs = files === 'cached' ? seconds * 1000 : UNCACHED_MS;
  const alone = { ...tiered, load: await TierLoad.open(server.port, COLD_SOCKETS, value) };
  const [hitsBefore, bytesBefore] = [await tierHitsOf(tiered), readBytesOf(server.pid)];
  const runs: Measured[] = [];
  for (let ms = 0; ms < rounds * seconds * 1000; ms += runMs) {
    if (files === 'uncached') dropFromPageCache(directory);
    runs.push(await measure(alone, (load) => load.read(below(keys), 1, runMs)));
  }
  alone.load.close();
  const reads = runs.reduce((sum, { result }) => sum + result.operations, 0);
  const misses = runs.reduce((sum, { result }) => sum + result.misses, 0);
  const share = (part: number): string => `${((part / reads) * 100).toFixed(1)} %`;
  const found = share((await tierHitsOf(tiered)) - hitsBefore);
  const kib = ((readBytesOf(server.pid) - bytesBefore) / reads / 1024).toFixed(1);
  const row = rowOf(`tier uniform reads, depth 1, ${files}`, runs);
  const p99 = row.p99Us ?? Number.POSITIVE_INFINITY;
  print(`${reads} uniform reads, ${files}: ${found} from the tier, ${share(misses)} missed`);
  print(`  ${kib} KiB read from disk per request; p99 ${usText(p99)} µs`);
  return row;
}

async function main(): Promise<void> {
  const program = new Command('bench tier')
    .description('Measures reads from the SSD tier, and its effect on reads from memory.')
    .option('--json', 'print the rows as JSON; tables go to stderr', false)
    .option('--dir <path>', 'a directory on the disk under test', tmpdir())
    .option('--memory <mib>', 'memory of each node', positiveInteger, 64)
    .option('--value <bytes>', 'value size', positiveInteger, 1024)
    .option('--rounds <number>', 'rounds; the median is reported', positiveInteger, 3)
    .option('--seconds <number>', 'measured time per round', positiveNumber, 2)
    .option('--writes-only', 'measure only write amplification', false)
    .parse();
  const flags = program.opts<Flags>();
  const print = createPrinter(flags.json);
  const { about } = startRun(print);
  if (flags.writesOnly) {
    await withCleanup((defer) => benchTierWrites(flags.dir, flags.value, print, defer));
    return;
  }
  const rows = await withCleanup((defer) => run(flags, print, defer));
  await withCleanup((defer) => benchTierWrites(flags.dir, flags.value, print, defer));
  writeReport('tier', rows, about);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench tier', main);
