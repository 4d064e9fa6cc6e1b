/** Renders each table in the documentation from the published results. */

import { type Row, rateText } from '../lib/report.js';
import type { MemberRow, MemoryRow } from '../memory/rows.js';
import { PIPELINED, SCENARIOS } from '../server/scenarios.js';
import { labelOf, type MemoryRow as PeerMisses } from '../trace/peers/equalMemory.js';
import type { TraceRow } from '../trace/point.js';
import { caption, markdownTable } from './page.js';
import { readPublished } from './published.js';
import { summaryTable } from './summary.js';

type View = () => string;

const MISSING = '–';

/** States the unit, and the machine and date of the measurement. */
function withCaption(name: string, tableText: string, legend: string): string {
  return `${tableText}\n\n${caption(readPublished(name), legend)}`;
}

const rate = (row: Row | undefined): string =>
  row === undefined ? MISSING : rateText(row.opsPerSecond);

function cpuText(row: Row | undefined): string {
  if (row?.cpuUsPerOp === undefined || row.cpuUsPerOp === null) return MISSING;
  return `${row.cpuUsPerOp.toFixed(2)} µs`;
}

const times = (ours: number, theirs: number): string => (ours / theirs).toFixed(2);

/** The names of the servers in `rows`, with versions, in order of appearance. */
function serversOf(rows: readonly Pick<Row, 'system' | 'server'>[]): string[] {
  return [...new Set(rows.map(({ server, system }) => server ?? system))];
}

/** Throughput and CPU time per request of each server. Only Orlop has the unbatched rows. */
const peers: View = () => {
  const { rows } = readPublished<Row>('peers');
  const servers = serversOf(rows);
  const lines = [...new Set([...PIPELINED, ...SCENARIOS])].map(({ name }) => [
    name,
    ...servers.flatMap((server) => {
      const found = rows.find((row) => row.server === server && row.scenario === `load ${name}`);
      return [rate(found), cpuText(found)];
    }),
  ]);
  const head = ['pipeline', ...servers.flatMap((server) => [server, 'CPU'])];
  return withCaption(
    'peers',
    markdownTable(head, lines),
    'Requests per second, and server CPU time per request',
  );
};

/** The server CPU time of Orlop and of one peer for the workloads of a benchmark. */
function cpuView(name: string, isShown = (_workload: string) => true): View {
  return () => {
    const rows = readPublished<Row>(name).rows.filter(({ scenario }) =>
      isShown(scenario.slice(name.length + 1)),
    );
    const lines = [...new Set(rows.map(({ scenario }) => scenario))].map((scenario) => {
      const [ours, theirs] = rows.filter((row) => row.scenario === scenario);
      const ratio = times(ours?.cpuUsPerOp ?? Number.NaN, theirs?.cpuUsPerOp ?? Number.NaN);
      return [scenario.slice(name.length + 1), cpuText(ours), cpuText(theirs), ratio];
    });
    const head = ['server CPU per operation', ...serversOf(rows), 'ratio'];
    return withCaption(
      name,
      markdownTable(head, lines),
      "The ratio is Orlop's CPU time divided by the other's",
    );
  };
}

const COMMON_COMMANDS = [
  /^(GET|SET|MGET|HSET|HGETALL|ZADD), depth 16$/,
  /^(GET|SET), depth 1$/,
  /^(EVAL\w* of a rate limiter|express-session with connect-redis|rate-limiter-flexible)$/,
];

/** The mean and the worst of all data commands on a plain node, and a few common rows. */
const commands = cpuView('commands', (workload) =>
  [/^geometric mean of \d+ data commands$/, /^the worst: .*, depth 16$/, ...COMMON_COMMANDS].some(
    (pattern) => pattern.test(workload),
  ),
);

const SCALE = /^scale (.*), frames of (\d+), (\d+) threads?$/;

/** Throughput on one and two threads, with 64 requests per frame. */
const scale: View = () => {
  const { rows } = readPublished<Row>('scale');
  const found = new Map<string, Map<string, number>>();
  for (const { scenario, opsPerSecond } of rows) {
    const [, work = '', perFrame, threads = ''] = SCALE.exec(scenario) ?? [];
    if (perFrame !== '64') continue;
    const of = found.get(work) ?? new Map<string, number>();
    found.set(work, of.set(threads, opsPerSecond));
  }
  const lines = [...found].map(([work, of]) => {
    const single = of.get('1') ?? Number.NaN;
    const dual = of.get('2') ?? Number.NaN;
    return [work, rateText(single), rateText(dual), times(dual, single)];
  });
  const head = ['operation', '1 thread', '2 threads', 'speedup'];
  return withCaption('scale', markdownTable(head, lines), 'Operations per second');
};

/** Throughput, latency percentiles and server CPU time for each row of a benchmark. */
function latencyView(name: string): View {
  return () => {
    const { rows } = readPublished<Row>(name);
    const us = (value: number | null): string =>
      value === null ? MISSING : `${value.toFixed(0)} µs`;
    const isComparison = serversOf(rows).length > 1;
    const lines = rows.map((row) => [
      row.scenario.slice(name.length + 1),
      ...(isComparison ? [row.server ?? row.system] : []),
      rate(row),
      us(row.p50Us),
      us(row.p99Us),
      us(row.p999Us),
      cpuText(row),
    ]);
    const labels = isComparison ? ['scenario', 'server'] : ['scenario'];
    const head = [...labels, 'throughput', 'p50', 'p99', 'p99.9', 'server CPU'];
    const legend = 'Operations per second, latencies, and CPU time per operation';
    return withCaption(name, markdownTable(head, lines), legend);
  };
}

const LOG_LOAD = /^log (50 connections, .*|depth 64), (fsync \w+)$/;

/** The throughput of each server with a data log, on 50 connections. */
const logThroughput: View = () => {
  const rows = readPublished<Row>('log').rows.filter(({ scenario }) => LOG_LOAD.test(scenario));
  const servers = serversOf(rows);
  const lines = [...new Set(rows.map(({ scenario }) => scenario))].map((scenario) => [
    scenario.replace(/^log (50 connections, )?/, ''),
    ...servers.map((server) =>
      rate(rows.find((row) => row.server === server && row.scenario === scenario)),
    ),
  ]);
  return withCaption('log', markdownTable(['load', ...servers], lines), 'Operations per second');
};

const ARENAS = /^arenas (.*), frames of (\d+), (\d+) arenas?$/;

/** CPU time per operation by number of arenas. */
const arenas: View = () => {
  const { rows } = readPublished<Row>('arenas');
  const found = new Map<string, string[]>();
  for (const { scenario, cpuUsPerOp } of rows) {
    const [, work = '', perFrame = ''] = ARENAS.exec(scenario) ?? [];
    const key = `${work}, frames of ${perFrame}`;
    found.set(key, [...(found.get(key) ?? []), `${((cpuUsPerOp ?? 0) * 1000).toFixed(0)} ns`]);
  }
  const count = Math.max(...[...found.values()].map((cells) => cells.length));
  const head = Array.from({ length: count }, (_, i) => `${i + 1} arena${i === 0 ? '' : 's'}`);
  const lines = [...found].map(([work, cells]) => [work, ...cells]);
  return withCaption(
    'arenas',
    markdownTable(['operation', ...head], lines),
    'CPU time per operation',
  );
};

type OverheadRow = Extract<MemoryRow, { bench: 'overhead' }>;

/** Bytes per item beyond key and value: by resident set size and, in brackets, self-reported. */
const memory: View = () => {
  const { rows } = readPublished<OverheadRow>('memory');
  const servers = serversOf(rows);
  const lines = rows
    .filter(({ system }) => system === 'orlop')
    .map(({ valueBytes, ttl, fullPerItem }) => [
      `${valueBytes} B${ttl ? ', TTL' : ''}`,
      fullPerItem?.toFixed(1) ?? MISSING,
      ...servers.map((server) => {
        const found = rows.find(
          (row) => row.server === server && row.valueBytes === valueBytes && row.ttl === ttl,
        );
        if (found === undefined) return MISSING;
        return `${found.residentPerItem.toFixed(1)} (${found.accountedPerItem.toFixed(1)})`;
      }),
    ]);
  const legend =
    'Bytes per item beyond key and value, by resident memory (self-reported in brackets)';
  const head = ['value', 'Orlop, full cache', ...servers];
  return withCaption('memory', markdownTable(head, lines), legend);
};

type LiveRow = Extract<MemoryRow, { bench: 'live' }>;

/** The fraction of memory that holds live data after churn. */
const live: View = () => {
  const { rows } = readPublished<MemoryRow>('live');
  const lines = rows
    .filter((row): row is LiveRow => row.bench === 'live')
    .map((row) => [row.mix, row.through, `${(row.liveShare * 100).toFixed(1)} %`]);
  return withCaption(
    'live',
    markdownTable(['value sizes', 'measured on', 'live data'], lines),
    'Share of the segment memory',
  );
};

const member: View = () => {
  const lines = readPublished<MemberRow>('member').rows.flatMap((row) => [
    ['as the load ends', `${row.loadedMib}`],
    ['20 s later', `${row.restedMib}`],
  ]);
  return withCaption(
    'member',
    markdownTable(['after writes of 20 KB values', 'MiB beyond `--memory 64mb`'], lines),
    'Resident memory of the largest of three full members, with no container limit',
  );
};

function deviation({ misses, referenceMisses }: TraceRow): string {
  const part = (misses / referenceMisses - 1) * 100;
  return `${part < 0 ? '−' : '+'}${Math.abs(part).toFixed(2)} %`;
}

/** Miss ratio by policy, with the deviation from the exact simulation on one and two threads. */
const trace: View = () => {
  const { rows } = readPublished<TraceRow>('trace');
  const policies = [...new Set(rows.map(({ policy }) => policy))];
  const points = [...new Set(rows.map((row) => `${row.trace ?? ''} @ ${row.capacity}`))];
  const lines = points.map((point) => [
    point,
    ...policies.map((policy) => {
      const cell = rows.filter(
        (row) => row.policy === policy && `${row.trace ?? ''} @ ${row.capacity}` === point,
      );
      const [first] = cell;
      if (first === undefined) return MISSING;
      const ratio = ((first.misses / first.requests) * 100).toFixed(2);
      return `${ratio} % (${cell.map(deviation).join(', ')})`;
    }),
  ]);
  return withCaption(
    'trace',
    markdownTable(['trace @ capacity', ...policies], lines),
    'Misses as a share of the requests; capacities in items',
  );
};

const percentOf = (part: number): string => `${(part * 100).toFixed(1)} %`;
const changeOf = (saved: number): string => `${saved < 0 ? '+' : '−'}${percentOf(Math.abs(saved))}`;

/** Miss ratios at equal memory, and Orlop's reduction in misses relative to each peer. */
const tracePeers: View = () => {
  const { rows } = readPublished<PeerMisses>('trace-peers');
  const others = [...new Set(rows.map(({ system }) => system))].filter(
    (value) => value !== 'orlop',
  );
  const own = rows.filter(({ system }) => system === 'orlop');
  const savings = own.map((ours) =>
    others.map((system) => {
      const theirs = rows.find(
        (row) =>
          row.system === system && row.trace === ours.trace && row.capacity === ours.capacity,
      );
      return { theirs, saved: theirs === undefined ? Number.NaN : 1 - ours.misses / theirs.misses };
    }),
  );
  const lines = own.map((ours, point) => [
    `${ours.trace} @ ${ours.capacity}`,
    `${(ours.requests / 1e6).toFixed(1)} M`,
    percentOf(ours.misses / ours.requests),
    ...(savings[point] ?? []).map(({ theirs, saved }) =>
      theirs === undefined
        ? MISSING
        : `${percentOf(theirs.misses / theirs.requests)} (${changeOf(saved)})`,
    ),
  ]);
  const means = others.map((_, column) => {
    const saved = savings.map((point) => point[column]?.saved ?? Number.NaN);
    return changeOf(saved.reduce((sum, value) => sum + value, 0) / saved.length);
  });
  const head = ['trace @ capacity', 'requests', ...new Set(rows.map(labelOf))];
  const all = [...lines, ['mean', '', '', ...means]];
  return withCaption(
    'trace-peers',
    markdownTable(head, all),
    'Misses as a share of the requests; capacities in items',
  );
};

const compression: View = () => {
  const { rows } = readPublished<Row>('compression');
  const nameOf = ({ scenario }: Row): string => scenario.replace(/^compression |,.*/g, '');
  const lines = [...new Set(rows.map(nameOf))].map((name) => {
    const own = rows.filter((row) => nameOf(row) === name);
    const [plain = 0, gzip = 0] = own.map(({ bytes }) => bytes);
    const costs = own.map(({ cpuUsPerOp }) => `${cpuUsPerOp?.toFixed(0)} µs`);
    return [name, `${plain}`, `${gzip}`, `${Math.round(100 * (1 - gzip / plain))} %`, ...costs];
  });
  const head = ['value', 'bytes', 'with gzip', 'saved', 'set', 'with gzip', 'get', 'with gzip'];
  return withCaption('compression', markdownTable(head, lines), 'Client CPU time per call');
};

const tracing: View = () => {
  const { rows } = readPublished<Row>('tracing');
  const lines = rows.map((row) => [row.scenario.replace('tracing ', ''), cpuText(row)]);
  return withCaption('tracing', markdownTable(['call', 'CPU'], lines), 'Client CPU time per call');
};

const VIEWS: Readonly<Record<string, View>> = {
  summary: summaryTable,
  peers,
  commands,
  collections: cpuView('collections'),
  forwarding: cpuView('forwarding'),
  'plain-client': cpuView('plain-client', (workload) => !workload.startsWith('other: ')),
  everyday: cpuView('everyday'),
  jobs: cpuView('jobs'),
  'redis-cluster': cpuView('redis-cluster'),
  scale,
  http: latencyView('http'),
  'http-cpu': cpuView('http'),
  load: latencyView('load'),
  log: latencyView('log'),
  'log-throughput': logThroughput,
  tier: latencyView('tier'),
  cluster: latencyView('cluster'),
  compression,
  tracing,
  arenas,
  memory,
  live,
  member,
  trace,
  'trace-peers': tracePeers,
};

/** Renders a table as Markdown. Throws if the name is unknown or its results are not published. */
export function drawTable(name: string): string {
  const view = VIEWS[name];
  if (view === undefined) {
    throw new Error(`no table ${name}; there are ${Object.keys(VIEWS).join(', ')}`);
  }
  return view();
}
