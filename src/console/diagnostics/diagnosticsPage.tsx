import { sumOf } from '../../base/sum.js';
import type {
  ClientDescription,
  Diagnostics,
  OptionalKey,
} from '../../protocol/http/diagnostics.js';
import { combineBigKeys, combineHotKeys, describeBigKeys } from '../../protocol/http/keyReports.js';
import { describeWait } from '../../protocol/http/waitCauses.js';
import { useDenial } from '../api/permissions.js';
import {
  estimated,
  formatBytes,
  formatCount,
  formatDateTime,
  formatDuration,
  formatMilliseconds,
  formatPercent,
  formatRate,
  plural,
  printable,
} from '../format.js';
import { addressProblem } from '../keys/encoding.js';
import { keyLink, route } from '../route.js';
import { useStore } from '../store.js';
import { Badge, Page, type Tone } from '../ui/layout.tsx';
import { Permitted } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { HitRatioCard, PREFIXES_PATH } from './hitRatio.tsx';
import { LiveRequestsCard } from './liveRequests.tsx';
import { type NodeRow, type Nodes, Report, type ReportSpec, rowsByNode } from './report.tsx';

const MAX_LOG_TEXT = 1000;
const LEVEL_TONES: Readonly<Record<string, Tone>> = {
  info: 'info',
  warn: 'warn',
  error: 'bad',
  fatal: 'bad',
};

function KeyName({ name }: { name: OptionalKey }) {
  const mayRead = useDenial()('GET', '/v1/keys/') === undefined;
  const { key, database } = name;
  if (key === undefined) return '–';
  const text = (
    <>
      <code>{printable(name.key_truncated ? `${key}…` : key)}</code>
      {database !== undefined && ` (database ${database})`}
      {name.strong && ' (strong)'}
    </>
  );
  if (!mayRead || name.strong || addressProblem({ ...name, key })) return text;
  return <a href={keyLink(key, database)}>{text}</a>;
}

const KEY = {
  title: 'Key',
  kind: 'wide',
  cell: (row: OptionalKey) => <KeyName name={row} />,
} as const;
const NODE = { title: 'Node', cell: (row: { node: string }) => row.node };
const NODES = { ...NODE, title: 'Nodes' };
const TIME = { title: 'Time', cell: (row: { time_ms: number }) => formatDateTime(row.time_ms) };

/** Hides a report's types, so that all of them fit into one list. */
function tabOf<Name extends keyof Diagnostics, Row extends NodeRow>(spec: ReportSpec<Name, Row>) {
  const { name, title } = spec;
  const content = <Report key={title} {...spec} />;
  return { name, title, path: `/v1/diagnostics/${name}`, content };
}

const HOT_KEYS = tabOf({
  name: 'hotkeys',
  title: 'Hot keys',
  isLive: true,
  describe: () => 'Estimated from sampled requests of about the last minute',
  emptyText: 'No requests were sampled',
  rowsOf: combineHotKeys,
  rankOf: (row) => row.per_second,
  columns: [
    KEY,
    NODES,
    { title: 'Requests', kind: 'number', cell: (row) => estimated(formatRate)(row.per_second) },
    {
      title: 'Writes',
      kind: 'number',
      cell: (row) => estimated(formatPercent)(100 * row.write_share),
    },
  ],
});

const LARGE_KEYS = tabOf({
  name: 'bigkeys',
  title: 'Large keys',
  isLive: false,
  isScanned: ({ complete }) => complete,
  describe: describeBigKeys,
  emptyText: 'No keys were found',
  rowsOf: combineBigKeys,
  rankOf: (row) => row.bytes,
  columns: [KEY, NODES, { title: 'Size', kind: 'number', cell: (row) => formatBytes(row.bytes) }],
});

const SLOW_REQUESTS = tabOf({
  name: 'slowlog',
  title: 'Slow requests',
  isLive: true,
  describe: (nodes) =>
    `Requests that took longer than ${formatMilliseconds(nodes[0]?.threshold_ms)}`,
  emptyText: 'No slow requests',
  rowsOf: (nodes: Nodes<'slowlog'>) => rowsByNode(nodes, ({ requests }) => requests),
  rankOf: (row) => row.time_ms,
  columns: [
    TIME,
    NODE,
    { title: 'Command', cell: (row) => row.command },
    KEY,
    { title: 'Client', cell: (row) => printable(row.client, 40) },
    { title: 'Protocol', cell: (row) => row.protocol },
    { title: 'Batch', kind: 'number', cell: (row) => formatCount(row.batch) },
    { title: 'Duration', kind: 'number', cell: (row) => formatMilliseconds(row.duration_ms) },
    { title: 'Waited for', cell: (row) => printable(describeWait(row), 60) },
  ],
});

const TRAFFIC: readonly Column<ClientDescription>[] = [
  { title: 'Age', kind: 'number', cell: (row) => formatDuration(row.age_ms) },
  { title: 'Frames', kind: 'number', cell: (row) => formatCount(row.frames) },
];

const CLIENTS = tabOf({
  name: 'clients',
  title: 'Clients',
  isLive: true,
  describe: (nodes, listed) => {
    const all = sumOf(nodes, (n) => n.total - n.peer_links);
    return `${formatCount(listed)} of ${plural(all, 'connection')}; HTTP is not listed`;
  },
  emptyText: 'No clients are connected',
  rowsOf: (nodes: Nodes<'clients'>) =>
    rowsByNode(nodes, ({ clients }) => clients.filter(({ kind }) => kind === 'client')),
  rankOf: (row) => row.age_ms,
  columns: [
    { title: 'Name', kind: 'wide', cell: (row) => printable(row.name) || '–' },
    { title: 'Protocol', cell: (row) => row.protocol },
    { title: 'Address', cell: (row) => row.address },
    { title: 'User', cell: (row) => printable(row.user ?? '–', 40) },
    { title: 'Key ID', cell: (row) => row.key_id ?? '–' },
    NODE,
    ...TRAFFIC,
    { title: 'Buffered', kind: 'number', cell: (row) => formatBytes(row.buffered_bytes) },
  ],
});

const LINKS = tabOf({
  name: 'clients',
  title: 'Node links',
  isLive: true,
  describe: (nodes, listed) => {
    const all = sumOf(nodes, (n) => n.peer_links);
    return `${formatCount(listed)} of ${plural(all, 'link')} between nodes`;
  },
  emptyText: 'No other node is connected',
  rowsOf: (nodes: Nodes<'clients'>) =>
    rowsByNode(nodes, ({ clients }) => clients.filter(({ kind }) => kind === 'peer')),
  rankOf: (row) => row.age_ms,
  columns: [
    { title: 'From', kind: 'name', cell: (row) => printable(row.name) || '–' },
    { title: 'Address', cell: (row) => row.address },
    { ...NODE, title: 'To' },
    ...TRAFFIC,
  ],
});

function LogMessage({ line }: { line: Diagnostics['logs']['lines'][number] }) {
  // The table has a column for the node, and the cluster is the same on every line.
  const fields = Object.entries(line.fields)
    .filter(([name]) => name !== 'node' && name !== 'cluster')
    .map(([name, it]) => `${name}=${JSON.stringify(it)}`);
  return (
    <>
      {printable(line.message, MAX_LOG_TEXT)}
      <small className="fields">{printable(fields.join(' '), MAX_LOG_TEXT)}</small>
    </>
  );
}

const LOGS = tabOf({
  name: 'logs',
  title: 'Logs',
  isLive: true,
  describe: () => 'The most recent lines of each node, the newest first',
  emptyText: 'Nothing was logged',
  rowsOf: (nodes: Nodes<'logs'>) => rowsByNode(nodes, ({ lines }) => lines),
  rankOf: (row) => row.time_ms,
  columns: [
    TIME,
    NODE,
    { title: 'Level', cell: ({ level }) => <Badge tone={LEVEL_TONES[level]}>{level}</Badge> },
    { title: 'Message', kind: 'wide', cell: (line) => <LogMessage line={line} /> },
  ],
});

const PEER_LINKS = { ...LINKS, name: 'links' };
const LIVE_REQUESTS = {
  path: '/v1/diagnostics/requests',
  name: 'requests',
  title: 'Live requests',
  content: <LiveRequestsCard />,
};

const HIT_RATIO = {
  path: PREFIXES_PATH,
  name: 'prefixes',
  title: 'Hit ratio',
  content: <HitRatioCard />,
};

const TABS = [
  HOT_KEYS,
  LARGE_KEYS,
  HIT_RATIO,
  SLOW_REQUESTS,
  LIVE_REQUESTS,
  CLIENTS,
  PEER_LINKS,
  LOGS,
];

export function DiagnosticsPage() {
  const { tab } = useStore(route);
  const current = TABS.find(({ name }) => name === tab) ?? HOT_KEYS;
  return (
    <Page title="Diagnostics" subtitle="What the nodes are doing">
      <nav className="tabs" aria-label="Diagnostics">
        {TABS.map(({ name, title }) => (
          <a
            key={name}
            href={`#/diagnostics/${name}`}
            aria-current={name === current.name ? 'page' : undefined}
          >
            {title}
          </a>
        ))}
      </nav>
      <Permitted path={current.path}>{current.content}</Permitted>
    </Page>
  );
}
