/** The tables that pick single figures from the benchmarks, among them that of the README. */
import { MIB } from '../../src/base/sizes.js';
import { LIMIT_MIB } from '../cluster/container.js';
import { type Row, rateText } from '../lib/report.js';
import { caption, markdownTable } from './page.js';
import { readPublished } from './published.js';

interface Measure {
  readonly of: (row: Row) => number | null;
  readonly text: (value: number) => string;
}

const CPU: Measure = {
  of: (row) => row.cpuUsPerOp,
  text: (us) => `${us.toFixed(us < 10 ? 2 : 0)} µs`,
};
const RATE: Measure = { of: (row) => row.opsPerSecond, text: rateText };
const MS: Measure = { of: (row) => row.p50Us, text: (us) => `${(us / 1e3).toFixed(1)} ms` };
const SECONDS: Measure = { of: (row) => row.p50Us, text: (us) => `${(us / 1e6).toFixed(1)} s` };

type Line = readonly [title: string, bench: string, scenario: RegExp, measure: Measure];

const LINES: readonly Line[] = [
  ["**One node:** CPU per GET over Orlop's protocol, 16 at a time", 'peers', /depth 16$/, CPU],
  ['the same, one at a time', 'peers', /depth 1$/, CPU],
  [
    "the application's CPU per `get` with Orlop's client, against ioredis or node-redis",
    'application',
    /one node: get, small/,
    CPU,
  ],
  ["the same for all of the client's methods, as a mean", 'application', /one node: geo/, CPU],
  ['CPU per BullMQ job', 'jobs', /BullMQ, one node$/, CPU],
  [
    '**Three nodes with logs:** CPU per request of a Redis client that sends 2,000 a second',
    'everyday',
    /single requests.*with data logs/,
    CPU,
  ],
  ['CPU per BullMQ job; only Orlop waits for a second copy', 'jobs', /BullMQ, .* master$/, CPU],
  ['**Three nodes with five million keys:** p99 latency', 'cluster-large', /steady$/, MS],
  ['time until a restarted node is healthy', 'cluster-large', /restart$/, SECONDS],
  ['time until a fourth node has joined', 'cluster-large', /join$/, SECONDS],
  ['p99.9 latency during the restart or the join', 'cluster-large', /tail$/, MS],
];

/** The commands whose results are published under another name. */
const COMMANDS: Readonly<Record<string, string>> = {
  application: 'features',
  cluster: 'cluster replication',
  'cluster-large': 'cluster large',
  'cluster-quorum': 'cluster quorum',
};
const commandOf = (bench: string): string => `\`${COMMANDS[bench] ?? bench}\``;

function rowOf(bench: string, scenario: RegExp, system: string): Row {
  const { rows } = readPublished<Row>(bench);
  const row = rows.find((it) => it.system === system && scenario.test(it.scenario));
  if (row === undefined) throw new Error(`${bench} has no row ${scenario} of ${system}`);
  return row;
}

function cellsOf([title, bench, scenario, measure]: Line, peer = 'redis'): string[] {
  const { of, text } = measure;
  const figureOf = (system: string): number => of(rowOf(bench, scenario, system)) ?? Number.NaN;
  const [ours, theirs] = [figureOf('orlop'), figureOf(peer)];
  const { cpuRatio } = rowOf(bench, scenario, 'orlop');
  const ratio = measure === CPU && cpuRatio !== undefined ? cpuRatio : ours / theirs;
  return [title, text(ours), text(theirs), ratio.toFixed(2), commandOf(bench)];
}

function threadsSentence(): string {
  const rateOf = (scenario: RegExp): number => rowOf('threads', scenario, 'orlop').opsPerSecond;
  const [one, two] = [/ SETs, 1 /, / SETs, 2 /].map((it) => rateText(rateOf(it)));
  const subject = "A second thread raises one node's pipelined Redis commands";
  return `${subject} from ${one} to ${two} (\`threads\`).`;
}

export function summaryTable(): string {
  const redis = rowOf('peers', /./, 'redis').server ?? 'Redis';
  const head = ['', 'Orlop', redis, 'ratio', '`npm run bench --`'];
  const legend =
    'Medians of alternating rounds, on two cores that the servers share with the load. ' +
    "Ratios of the servers' CPU time are taken within each round";
  const table = markdownTable(
    head,
    LINES.map((line) => cellsOf(line)),
  );
  return [table, threadsSentence(), caption(legend, [readPublished('peers')])].join('\n\n');
}

const RESTARTS: readonly Line[] = [
  ['p99 latency in the steady state', 'cluster-large', /steady$/, MS],
  ['time until a restarted node is healthy', 'cluster-large', /restart$/, SECONDS],
  ['time until a fourth node has joined', 'cluster-large', /join$/, SECONDS],
  ['p99.9 latency during the restart or the join', 'cluster-large', /tail$/, MS],
];

export function restartsTable(): string {
  const redis = rowOf('cluster-large', /./, 'redis').server ?? 'Redis';
  const lines = RESTARTS.map((line) => cellsOf(line).slice(0, -1));
  const table = markdownTable(['', 'Orlop', redis, 'ratio'], lines);
  return `${table}\n\n${caption('Medians of the rounds', [readPublished('cluster-large')])}`;
}

/** A `Line`, and the scenario of the same benchmark without that choice. */
type Choice = readonly [...Line, without: RegExp];

const CHOICES: readonly Choice[] = [
  ['a second thread: Redis commands a second', 'threads', / SETs, 2 /, RATE, / SETs, 1 /],
  ['three copies, via any node: CPU per request', 'cluster', /3 replicas$/, CPU, /1 node$/],
  ['the level `quorum`: CPU per GET', 'cluster-quorum', /GET, 64 .*quorum$/, CPU, /GET, 64 .*one$/],
  ['the same per SET', 'cluster-quorum', /SET, 64 .*quorum$/, CPU, /SET, 64 .*one$/],
  [
    'a near cache: time per read of a small object',
    'near-cache',
    /^near cache hit, object$/,
    CPU,
    /remote read, object$/,
  ],
  ['a data log: CPU per request', 'log', /everysec$/, CPU, /^log depth 64, no persistence$/],
  [
    '`--fsync always`: requests a second, without pipelining',
    'log',
    / 50 connections, depth 1, fsync always$/,
    RATE,
    / 50 connections, depth 1, no persistence$/,
  ],
  ['a disk tier: CPU per read from memory', 'tier', /with tier$/, CPU, /no tier$/],
  ['a single read from disk, against those pipelined ones', 'tier', /uncached$/, CPU, /no tier$/],
];

export function ratiosTable(): string {
  const lines = CHOICES.map(([title, bench, scenario, { of, text }, without]) => {
    const figureOf = (pattern: RegExp): number => of(rowOf(bench, pattern, 'orlop')) ?? Number.NaN;
    const [chosen, plain] = [figureOf(scenario), figureOf(without)];
    return [title, text(chosen), text(plain), (chosen / plain).toFixed(2), commandOf(bench)];
  });
  const table = markdownTable(['', 'with', 'without', 'ratio', '`npm run bench --`'], lines);
  const results = CHOICES.map(([, bench]) => readPublished(bench));
  return `${table}\n\n${caption('Medians of the rounds', results)}`;
}

const LIBRARIES: readonly (readonly [Line, peer: string])[] = [
  [['GETs a second with 64 callers, against node-redis', 'client', /^read/, RATE], 'redis'],
  [['the same for SETs', 'client', /^write/, RATE], 'redis'],
  [
    ['in-process: CPU per `get` of a string, against `lru-cache`', 'embedded', /get random/, CPU],
    'lru-cache',
  ],
  [['the same per `set`', 'embedded', /set random/, CPU], 'lru-cache'],
];

export function librariesTable(): string {
  const lines = LIBRARIES.map(([line, peer]) => cellsOf(line, peer));
  const table = markdownTable(['', 'Orlop', 'other', 'ratio', '`npm run bench --`'], lines);
  const results = LIBRARIES.map(([[, bench]]) => readPublished(bench));
  return `${table}\n\n${caption('Medians of the rounds', results)}`;
}

export function containerSentence(): string {
  const results = readPublished<Row>('container');
  const peakMib = Math.max(...results.rows.map(({ bytes = Number.NaN }) => bytes)) / MIB;
  const subject = `Under floods, a node with a memory limit of ${LIMIT_MIB} MiB`;
  const note = caption("Resident memory, including Node's binary", [results]);
  const command = '`npm run bench -- container`';
  return `${subject} peaks at ${peakMib.toFixed(0)} MiB (${command}).\n\n${note}`;
}
