/** Renders each table in the documentation from the published results. */

import { type Row, rateText } from '../lib/report.js';
import type { MemoryRow } from '../memory/rows.js';
import { PIPELINED, SCENARIOS } from '../server/scenarios.js';
import { labelOf, type MemoryRow as PeerMisses } from '../trace/peers/equalMemory.js';
import { caption, markdownTable } from './page.js';
import { readPublished } from './published.js';
import {
  containerSentence,
  librariesTable,
  ratiosTable,
  restartsTable,
  summaryTable,
} from './summary.js';

type View = () => string;

const MISSING = '–';

/** States the unit, and the machine and date of the measurement. */
function withCaption(name: string, tableText: string, legend: string): string {
  return `${tableText}\n\n${caption(legend, [readPublished(name)])}`;
}

const rate = (row: Row | undefined): string =>
  row === undefined ? MISSING : rateText(row.opsPerSecond);

function cpuText(row: Row | undefined): string {
  if (row?.cpuUsPerOp === undefined || row.cpuUsPerOp === null) return MISSING;
  return `${row.cpuUsPerOp.toFixed(2)} µs`;
}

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

/** The CPU time with Orlop and with one peer for the workloads of a benchmark. */
function cpuView(name: string, isShown = (_workload: string) => true, whose = 'server'): View {
  return () => {
    const rows = readPublished<Row>(name).rows.filter(({ scenario }) =>
      isShown(scenario.slice(name.length + 1)),
    );
    const lines = [...new Set(rows.map(({ scenario }) => scenario))].map((scenario) => {
      const [ours, theirs] = rows.filter((row) => row.scenario === scenario);
      const ratio =
        ours?.cpuRatio ?? (ours?.cpuUsPerOp ?? Number.NaN) / (theirs?.cpuUsPerOp ?? Number.NaN);
      return [scenario.slice(name.length + 1), cpuText(ours), cpuText(theirs), ratio.toFixed(2)];
    });
    const head = [`${whose} CPU per operation`, ...serversOf(rows), 'ratio'];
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

/** The means over many commands, and a few common rows. */
const plainClient = cpuView('plain-client', (workload) =>
  /geometric mean$|: (GET|SET)$|^MGET of|rate limiter$/.test(workload),
);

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

const VIEWS: Readonly<Record<string, View>> = {
  summary: summaryTable,
  peers,
  application: cpuView('application', undefined, 'application'),
  libraries: librariesTable,
  commands,
  'plain-client': plainClient,
  everyday: cpuView('everyday'),
  jobs: cpuView('jobs'),
  memory,
  container: containerSentence,
  'trace-peers': tracePeers,
  'cluster-large': restartsTable,
  ratios: ratiosTable,
};

/** Renders a table as Markdown. Throws if the name is unknown or its results are not published. */
export function drawTable(name: string): string {
  const view = VIEWS[name];
  if (view === undefined) {
    throw new Error(`no table ${name}; there are ${Object.keys(VIEWS).join(', ')}`);
  }
  return view();
}
