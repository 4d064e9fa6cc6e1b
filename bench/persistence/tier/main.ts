/**
 * The tier bench's command line: `npm run bench:tier`. Two nodes of the same memory with a log, one
 * of them with a tier of ten times that, hold the same keys. Measured in turns: reads of keys that
 * both have in memory, and reads of any key, which the one with the tier gets from its files:
 * out of the page cache, and with that emptied.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { seededRandom } from '../../../src/base/random.js';
import { begin, positive, runBench, sayBeside, whole } from '../../lib/commandLine.js';
import { verdict } from '../../lib/goals.js';
import { percentilesOf } from '../../lib/latencies.js';
import { cpuSecondsOf } from '../../lib/processCpu.js';
import { readBytesOf } from '../../lib/processDisk.js';
import {
  figuresOf,
  median,
  medianRatio,
  type Row,
  rowsJson,
  table,
  usText,
  writeReport,
} from '../../lib/report.js';
import { Server } from '../../lib/servers.js';
import { type Ran, TierLoad } from './load.js';
import { dropFromPageCache } from './pageCache.js';
import { benchTierWrites } from './writes.js';

/** A tier is so many times the memory. */
const TIMES = 10;
/** Bytes of a record beyond key and value, about. */
const RECORD_EXTRA_BYTES = 32;
const KEY_BYTES = 16;
/** Of the memory, that the hot keys have. */
const HOT_SHARE = 0.05;
const SOCKETS = 16;
/** Of those that ask for one key after the other. */
const COLD_SOCKETS = 8;
/** The page cache is emptied so often meanwhile: too soon for many to find their block there. */
const UNCACHED_MS = 500;
const PER_FRAME = 16;
const MIB = 1024 * 1024;
const SHARE_GOAL = 0.9;
const P99_GOAL_US = 5000;

interface Flags {
  readonly json: boolean;
  readonly place: string;
  readonly memory: number;
  readonly value: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly writesOnly: boolean;
}

interface Target {
  readonly server: Server;
  readonly load: TierLoad;
  readonly folder: string;
}

interface Measured {
  readonly ran: Ran;
  readonly cpuUs: number;
}

async function openTarget(flags: Flags, tiered: boolean): Promise<Target> {
  const folder = mkdtempSync(join(flags.place, 'orlop-tier-'));
  const tier = ['--tier', `ssd:${flags.memory * TIMES * 2}mb`];
  const server = await Server.start('orlop', {
    threads: 1,
    memoryMb: flags.memory,
    data: { folder, fsync: 'everysec' },
    flags: ['--max-value', '1mb', '--data-file-size', '16mb', ...(tiered ? tier : [])],
  });
  const load = await TierLoad.open(server.port, SOCKETS, flags.value);
  return { server, load, folder };
}

async function measure(target: Target, work: (load: TierLoad) => Promise<Ran>): Promise<Measured> {
  const before = cpuSecondsOf(target.server.pid);
  const ran = await work(target.load);
  const cpuUs = ((cpuSecondsOf(target.server.pid) - before) * 1e6) / ran.operations;
  return { ran, cpuUs };
}

const rateOf = ({ ran }: Measured): number => ran.operations / ran.seconds;
const cpuUsOf = ({ cpuUs }: Measured): number => cpuUs;

function rowOf(scenario: string, all: readonly Measured[]): Row {
  const [first] = all;
  if (first === undefined) throw new Error('nothing was measured');
  const { latencies } = first.ran;
  for (const { ran } of all.slice(1)) latencies.add(ran.latencies);
  return {
    system: 'orlop',
    scenario,
    opsPerSecond: median(all.map(rateOf)),
    ...percentilesOf(latencies),
    cpuUsPerOp: median(all.map(cpuUsOf)),
    driverCpu: null,
  };
}

/** How many reads a node has answered from its tier. */
async function foundBy({ server }: Target): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${server.port}/v1/stats`);
  return ((await response.json()) as { tier: { found: number } }).tier.found;
}

type Say = (text: string) => void;

const random = seededRandom(7);
const below = (limit: number) => (): number => random.below(limit);

async function run(flags: Flags, say: Say): Promise<Row[]> {
  const bytes = flags.value + KEY_BYTES + RECORD_EXTRA_BYTES;
  const keys = Math.floor((flags.memory * MIB * TIMES) / bytes);
  const hot = Math.floor((keys / TIMES) * HOT_SHARE);
  const plain = await openTarget(flags, false);
  const tiered = await openTarget(flags, true);
  try {
    say(`storing ${keys} keys with values of ${flags.value} bytes in ${flags.memory} MiB`);
    for (const { load } of [plain, tiered]) {
      await load.store(keys, PER_FRAME);
      // The hot ones are stored anew, and read twice, so that both nodes have them in memory.
      await load.store(hot, PER_FRAME);
      for (let pass = 0; pass < 3; pass++) await load.read(below(hot), PER_FRAME, 300);
    }
    const rows = [
      ...(await readHot(plain, tiered, hot, flags, say)),
      await readAny(tiered, keys, 'cached', flags, say),
      await readAny(tiered, keys, 'uncached', flags, say),
    ];
    const lines = rows.map((row) => [row.scenario, ...figuresOf(row)]);
    say(table(['reads', 'throughput', 'p50', 'p99', 'p99.9', 'server CPU'], lines));
    return rows;
  } finally {
    for (const { server, load, folder } of [plain, tiered]) {
      load.close();
      await server.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  }
}

/** Reads of the first `hot` keys from both nodes in turns. */
async function readHot(
  plain: Target,
  tiered: Target,
  hot: number,
  { rounds, seconds }: Flags,
  say: Say,
): Promise<Row[]> {
  const read = (load: TierLoad): Promise<Ran> => load.read(below(hot), PER_FRAME, seconds * 1000);
  const ofPlain: Measured[] = [];
  const ofTiered: Measured[] = [];
  for (let round = 0; round < rounds; round++) {
    ofPlain.push(await measure(plain, read));
    ofTiered.push(await measure(tiered, read));
  }
  const ratio = medianRatio(ofTiered.map(rateOf), ofPlain.map(rateOf));
  const cpu = medianRatio(ofPlain.map(cpuUsOf), ofTiered.map(cpuUsOf));
  const met = verdict(ratio >= SHARE_GOAL, '≥ 0.9');
  say(`hot reads with a tier to without: ${ratio.toFixed(2)} ${met}, by CPU ${cpu.toFixed(2)}`);
  return [rowOf('tier hot reads, without', ofPlain), rowOf('tier hot reads, with', ofTiered)];
}

/** Reads of any key, one at a time on each socket; the files are in the page cache, or not. */
async function readAny(
  tiered: Target,
  keys: number,
  files: 'cached' | 'uncached',
  { rounds, seconds, value }: Flags,
  say: Say,
): Promise<Row> {
  const { server, folder } = tiered;
  const turnMs = files === 'cached' ? seconds * 1000 : UNCACHED_MS;
  const alone = { ...tiered, load: await TierLoad.open(server.port, COLD_SOCKETS, value) };
  const [foundBefore, bytesBefore] = [await foundBy(tiered), readBytesOf(server.pid)];
  const turns: Measured[] = [];
  for (let ms = 0; ms < rounds * seconds * 1000; ms += turnMs) {
    if (files === 'uncached') dropFromPageCache(folder);
    turns.push(await measure(alone, (load) => load.read(below(keys), 1, turnMs)));
  }
  alone.load.close();
  const reads = turns.reduce((sum, { ran }) => sum + ran.operations, 0);
  const misses = turns.reduce((sum, { ran }) => sum + ran.misses, 0);
  const share = (part: number): string => `${((part / reads) * 100).toFixed(1)} %`;
  const found = share((await foundBy(tiered)) - foundBefore);
  const kib = ((readBytesOf(server.pid) - bytesBefore) / reads / 1024).toFixed(1);
  const row = rowOf(`tier any reads, depth 1, ${files}`, turns);
  const p99 = row.p99Us ?? Number.POSITIVE_INFINITY;
  say(`${reads} reads of any key, ${files}: ${found} from the tier, ${share(misses)} missed`);
  const met = verdict(p99 <= P99_GOAL_US, '≤ 5 ms');
  say(`  ${kib} KiB from the device for each; p99 ${usText(p99)} µs ${met}`);
  return row;
}

async function main(): Promise<void> {
  const program = new Command('bench:tier')
    .description('Measures reads of what only the disk has, and of what memory has beside that.')
    .option('--json', 'print only the rows, as JSON; tables go to standard error', false)
    .option('--place <folder>', 'a folder on the disk to measure', tmpdir())
    .option('--memory <mib>', 'memory of each node', whole, 64)
    .option('--value <bytes>', 'bytes of a value', whole, 1024)
    .option('--rounds <number>', 'rounds, of which the median counts', whole, 3)
    .option('--seconds <number>', 'measured part of a round', positive, 2)
    .option('--writes-only', 'only what is written to the disk', false)
    .parse();
  const flags = program.opts<Flags>();
  const say = sayBeside(flags.json);
  const { about } = begin(say);
  if (flags.writesOnly) {
    await benchTierWrites(flags.place, flags.value, say);
    return;
  }
  const rows = await run(flags, say);
  await benchTierWrites(flags.place, flags.value, say);
  writeReport('tier', rows, about);
  if (flags.json) process.stdout.write(rowsJson(rows));
}

runBench('bench:tier', main);
