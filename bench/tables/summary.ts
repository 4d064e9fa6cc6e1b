/** The tables that pick single figures from the benchmarks, among them that of the README. */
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
};
const commandOf = (bench: string): string => `\`${COMMANDS[bench] ?? bench}\``;

function rowOf(bench: string, scenario: RegExp, system: string): Row {
  const { rows } = readPublished<Row>(bench);
  const row = rows.find((it) => it.system === system && scenario.test(it.scenario));
  if (row === undefined) throw new Error(`${bench} has no row ${scenario} of ${system}`);
  return row;
}

function cellsOf([title, bench, scenario, { of, text }]: Line): string[] {
  const figureOf = (system: string): number => of(rowOf(bench, scenario, system)) ?? Number.NaN;
  const [ours, theirs] = [figureOf('orlop'), figureOf('redis')];
  return [title, text(ours), text(theirs), (ours / theirs).toFixed(2), commandOf(bench)];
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
  const legend = 'Medians of alternating rounds, on two cores that the servers share with the load';
  const table = markdownTable(head, LINES.map(cellsOf));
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
  ['three copies: CPU per request', 'cluster', /3 replicas$/, CPU, /1 node$/],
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
