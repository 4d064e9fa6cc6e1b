/**
 * `npm run bench -- curve`: compares a node's estimates of its hit ratio at other memory sizes with
 * real runs at those sizes, over the requests of the estimator's last window.
 */
import { Command, Option } from 'commander';
import { MIB, parseSize } from '../../../src/base/sizes.js';
import { POLICIES, type Policy } from '../../../src/config/config.js';
import { MEMORY_FACTORS } from '../../../src/protocol/http/hitRatioCurve.js';
import { positiveInteger, runBench, startRun } from '../../lib/commandLine.js';
import { table } from '../../lib/report.js';
import { itemsFor, parseCapacity } from '../capacity.js';
import { readTraceFile } from '../formats/traceFile.js';
import { ITEM_HEADER_BYTES, KEY_BYTES } from '../store/sizing.js';
import type { Stream } from '../stream.js';
import { estimatedRun, realRun, type Workload } from './replay.js';

interface Flags {
  readonly trace: readonly string[];
  readonly capacity: readonly string[];
  readonly policy: readonly Policy[];
  readonly memory: number;
  readonly copies: number;
  readonly rate: number;
  readonly requests: number;
  readonly seed: number;
}

/** About this share of a node's memory holds items. */
const ITEM_SHARE = 0.87;

const percent = (ratio: number): string => (100 * ratio).toFixed(1);
const print = (text: string): void => void process.stdout.write(`${text}\n`);

function commandLine(): Command {
  return new Command('bench curve')
    .description('Compares the estimated hit ratios at other memory sizes with real runs.')
    .requiredOption('--trace <files...>', 'trace files')
    .option('--capacity <sizes...>', 'items, or a percentage of the keys', ['1%', '10%'])
    .addOption(new Option('--policy <names...>').choices(POLICIES).default(['s3fifo']))
    .option('--memory <size>', 'of the node; values are sized to fill it', parseSize, 16 * MIB)
    .option('--copies <number>', 'interleaved copies of a trace', positiveInteger, 1)
    .option('--rate <number>', 'reads per second of simulated time', positiveInteger, 1000)
    .option('--requests <number>', 'maximum length of a replay', positiveInteger, 5_000_000)
    .option('--seed <number>', 'seed of the hash function', positiveInteger, 1);
}

function workloadOf(stream: Stream, capacity: string, policy: Policy, flags: Flags): Workload {
  const { keys, keyCount } = stream;
  const items = flags.copies * itemsFor(parseCapacity(capacity), keyCount);
  const itemBytes = Math.floor((ITEM_SHARE * flags.memory) / items);
  const requests = Math.min(flags.requests, flags.copies * keys.length);
  return {
    keys,
    copies: { count: flags.copies, keyCount, requests },
    policy,
    valueBytes: Math.max(0, itemBytes - ITEM_HEADER_BYTES - KEY_BYTES),
    readsPerSecond: flags.rate,
    seed: flags.seed,
  };
}

/** The cells of a row, and the worst error unless there is no estimate. */
function compare(workload: Workload, memoryBytes: number): { cells: string[]; error?: number } {
  const { hits, curve, rate } = estimatedRun(workload, memoryBytes);
  const about = [`1 in ${(1 / rate).toFixed(1)}`, curve.state];
  if (curve.points.length === 0) return { cells: [...about, ...MEMORY_FACTORS.map(() => ''), ''] };
  const reads = Math.round((curve.reads_per_second * curve.window_ms) / 1000);
  const pairs = curve.points.map(({ memory_factor, memory_bytes, hit_ratio: estimated }) => {
    const window = (memory_factor === 1 ? hits : realRun(workload, memory_bytes)).subarray(-reads);
    return { estimated, real: window.reduce((sum, hit) => sum + hit, 0) / window.length };
  });
  const error = Math.max(...pairs.map(({ estimated, real }) => Math.abs(estimated - real)));
  const ratios = pairs.map(({ estimated, real }) => `${percent(estimated)} / ${percent(real)}`);
  return { cells: [...about, ...ratios, percent(error)], error };
}

runBench('bench curve', async () => {
  const flags = commandLine().parse().opts<Flags>();
  const streams = flags.trace.map((path) => readTraceFile(path));
  const { seconds } = startRun(print);
  const sizes = MEMORY_FACTORS.map((factor) => `${factor}x`);
  for (const policy of flags.policy) {
    const rows = streams.flatMap((stream) =>
      flags.capacity.map((capacity) => ({
        name: `${stream.name} ${capacity}`,
        ...compare(workloadOf(stream, capacity, policy, flags), flags.memory),
      })),
    );
    const lines = rows.map(({ name, cells }) => [name, ...cells]);
    print(`\n${policy}: hit ratios in percent, estimated / real`);
    print(table(['trace', 'sample', 'state', ...sizes, 'error, points'], lines));
    const errors = rows.flatMap(({ error }) => error ?? []);
    const worst = percent(Math.max(0, ...errors));
    print(`${errors.length} of ${rows.length} estimated; worst error ${worst} points`);
  }
  print(`\nfinished in ${seconds()} s`);
});
