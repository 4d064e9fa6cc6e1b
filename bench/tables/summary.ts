/** The claims and the table of the README, which take figures from several benchmarks. */
import { sumOf } from '../../src/base/sum.js';
import { type Row, rateText } from '../lib/report.js';
import type { MemoryRow } from '../memory/rows.js';
import { labelOf, type MemoryRow as PeerMisses } from '../trace/peers/equalMemory.js';
import { markdownTable } from './page.js';
import { readPublished } from './published.js';

interface Measure {
  readonly of: (row: Row) => number | null;
  readonly text: (value: number) => string;
}

const CPU: Measure = {
  of: (row) => row.cpuUsPerOp,
  text: (us) => `${us.toFixed(us < 10 ? 2 : 0)} µs`,
};
const MS: Measure = { of: (row) => row.p50Us, text: (us) => `${(us / 1e3).toFixed(1)} ms` };
const SECONDS: Measure = { of: (row) => row.p50Us, text: (us) => `${(us / 1e6).toFixed(1)} s` };

type Line = readonly [title: string, bench: string, scenario: RegExp, measure: Measure];

const LINES = {
  native: ["**One node:** CPU per GET, Orlop's protocol, 16 in a frame", 'peers', /depth 16$/, CPU],
  node: [
    'CPU per Redis command, mean over data commands',
    'commands',
    /mean of \d+ data commands$/,
    CPU,
  ],
  single: ['CPU per Redis GET, not pipelined', 'commands', / GET, depth 1$/, CPU],
  job: ['CPU per BullMQ job', 'jobs', /BullMQ, one node$/, CPU],
  plain: [
    '**Three nodes, a plain Redis client:** CPU per command, mean of eight',
    'plain-client',
    /common commands, /,
    CPU,
  ],
  local: ['the same with local reads', 'plain-client', /with local reads, /, CPU],
  paced: [
    'CPU per request at 2,000 a second, not pipelined, with logs',
    'everyday',
    /single requests.*with data logs/,
    CPU,
  ],
  steady: ['p99 latency at that rate, with five million keys', 'cluster-large', /steady$/, MS],
  restart: ['restart of one node with five million keys', 'cluster-large', /restart$/, SECONDS],
} satisfies Record<string, Line>;

function rowOf(bench: string, scenario: RegExp, system: string): Row {
  const { rows } = readPublished<Row>(bench);
  const row = rows.find((it) => it.system === system && scenario.test(it.scenario));
  if (row === undefined) throw new Error(`${bench} has no row ${scenario} of ${system}`);
  return row;
}

/** Orlop's figure, that of Redis, and their ratio. */
function cellsOf([, bench, scenario, { of, text }]: Line): [string, string, string] {
  const figureOf = (system: string): number => of(rowOf(bench, scenario, system)) ?? Number.NaN;
  const [ours, theirs] = [figureOf('orlop'), figureOf('redis')];
  return [text(ours), text(theirs), (ours / theirs).toFixed(2)];
}

const redisName = (): string => rowOf('peers', /./, 'redis').server ?? 'Redis';

export function summaryTable(): string {
  const lines = Object.values<Line>(LINES).map((line) => [
    line[0],
    ...cellsOf(line),
    `\`${line[1].replace('cluster-', 'cluster ')}\``,
  ]);
  const rateOf = (scenario: RegExp): number => rowOf('threads', scenario, 'orlop').opsPerSecond;
  const [one, two] = [rateOf(/ SETs, 1 /), rateOf(/ SETs, 2 /)];
  const speedup = (two / one).toFixed(2);
  const threads = `**Two threads:** GETs and SETs at depth 256, ${speedup} times one thread's`;
  lines.push([threads, rateText(two), '–', '–', '`threads`']);
  return markdownTable(['', 'Orlop', redisName(), 'ratio', '`npm run bench --`'], lines);
}

/** In percent, as the mean over the traces. */
function savedMisses(policy: string): string {
  const { rows } = readPublished<PeerMisses>('trace-peers');
  const theirs = rows.filter((row) => labelOf(row) === `${redisName()} ${policy}`);
  const savingOver = ({ trace, capacity, misses }: PeerMisses): number => {
    const ours = rows.find(
      (it) => it.system === 'orlop' && it.trace === trace && it.capacity === capacity,
    );
    return 1 - (ours?.misses ?? Number.NaN) / misses;
  };
  return ((100 * sumOf(theirs, savingOver)) / theirs.length).toFixed(0);
}

function overheadOf(valueBytes: number): string {
  const { rows } = readPublished<Extract<MemoryRow, { bench: 'overhead' }>>('memory');
  const bytesOf = (system: string) =>
    rows
      .find((it) => it.system === system && it.valueBytes === valueBytes && it.ttl)
      ?.residentPerItem.toFixed(0);
  return `${bytesOf('orlop')} bytes against ${bytesOf('redis')}`;
}

export function claims(): string {
  const guide = 'docs/guides/benchmarks.md';
  const ratioOf = (line: Line): string => cellsOf(line)[2];
  const [lru, lfu] = ['allkeys-lru', 'allkeys-lfu'].map(savedMisses);
  const allCommands: Line = ['', 'plain-client', /all \d+ data commands, /, CPU];
  const [node, plain] = [LINES.node, allCommands].map(ratioOf);
  return `- **Fewer misses in the same memory.** On [traces of a shop](${guide}#miss-ratios),
  ${lru} % fewer than ${redisName()} with LRU, and ${lfu} % fewer than with LFU.
- **Less overhead for small items.** A 100-byte value with a TTL adds ${overheadOf(100)} in Redis.
  For 1 kB it is [${overheadOf(1000)}](${guide}#memory-per-item).
- **Your Redis clients work.** Averaged over the data commands, pipelines take ${node} of Redis'
  CPU time on one node, and ${plain} times as much through one address of three nodes.`;
}
