import { endpointOf } from '../../base/hosts.js';
import type {
  StatusDocument,
  StatusNode,
  StatusShard,
} from '../../protocol/http/clusterDocuments.js';
import { summarizeUnsharded } from '../../protocol/http/unshardedSummary.js';
import { STATUS_PATH } from '../api/clusterPaths.js';
import { useJson } from '../api/resource.js';
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatMilliseconds,
  formatPercent,
  formatRate,
} from '../format.js';
import { Health, isUp } from '../ui/health.tsx';
import { Badge, Card, Page, Swatch, type Tone } from '../ui/layout.tsx';
import { Loaded, Permitted } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import {
  AddNode,
  Backup,
  NodeActions,
  RaiseVersion,
  Rebalance,
  SetCopies,
  Unshard,
} from './actions.tsx';
import { BackupsCard } from './backups.tsx';
import { MigrationCard, RangesCard, usePartitioning } from './ownership.tsx';
import { RemotesCard } from './remotes.tsx';
import { Restore } from './restore.tsx';
import { Ring } from './ring.tsx';

const POLL_MS = 2000;
const TONES: Readonly<Record<string, Tone>> = { alive: 'good', suspect: 'warn', dead: 'bad' };

type NodeRow = StatusNode & { readonly color: number };

function twoLines(value: string, detail: string | false) {
  return (
    <div>
      {value}
      <small>{detail}</small>
    </div>
  );
}

function memoryCell({ memory_usage: usedBytes, memory_limit: limitBytes }: StatusNode) {
  if (usedBytes === null || limitBytes === null) return '–';
  const detail = `${formatBytes(usedBytes)} of ${formatBytes(limitBytes)}`;
  return twoLines(formatPercent((100 * usedBytes) / limitBytes), detail);
}

function stateCell(node: StatusNode) {
  if (node.status === 'alive' && !isUp(node)) return <Badge tone="warn">not responding</Badge>;
  return <Badge tone={TONES[node.status]}>{node.status}</Badge>;
}

const NODE_COLUMNS: readonly Column<NodeRow>[] = [
  {
    title: 'Node',
    kind: 'wide',
    cell: ({ id, host, port, zone, color }) => (
      <div className="node">
        <Swatch index={color} />
        <div>
          <strong>{id}</strong>
          <small>{endpointOf(host, port)}</small>
          {zone && <small>zone {zone}</small>}
        </div>
      </div>
    ),
  },
  { title: 'State', cell: stateCell },
  {
    title: 'Role',
    cell: ({ role, weight }) => twoLines(role === 'none' ? 'no member' : role, `weight ${weight}`),
  },
  {
    title: 'Load',
    kind: 'number',
    cell: ({ requests_per_second: rate, cpu_percent: cpu }) =>
      twoLines(formatRate(rate), cpu !== null && `${formatPercent(cpu)} CPU`),
  },
  {
    title: 'Lag',
    kind: 'number',
    cell: ({ lag_seconds: seconds }) => formatMilliseconds(seconds && seconds * 1000),
  },
  { title: 'Keys', kind: 'number', cell: ({ keys }) => formatCount(keys) },
  { title: 'Memory', kind: 'number', cell: memoryCell },
  {
    title: 'Version',
    cell: ({ version, uptime }) =>
      twoLines(version ?? '–', uptime !== null && `up ${formatDuration(uptime * 1000)}`),
  },
  { title: 'Actions', kind: 'actions', cell: (node) => <NodeActions node={node} /> },
];

const SHARD_COLUMNS: readonly Column<StatusShard>[] = [
  { title: 'Shard', cell: ({ shard }) => shard },
  { title: 'Leader', cell: ({ leader }) => leader ?? <Badge tone="bad">none</Badge> },
  {
    title: 'Voters',
    cell: ({ voters, learners }) =>
      [...voters, ...learners.map((id) => `${id} (learner)`)].join(', '),
  },
  { title: 'Term', kind: 'number', cell: ({ term }) => formatCount(term) },
  { title: 'Keys', kind: 'number', cell: ({ keys }) => formatCount(keys) },
  { title: 'Size', kind: 'number', cell: ({ bytes }) => formatBytes(bytes) },
];

function ClusterView({ status }: { status: StatusDocument }) {
  const partitioning = usePartitioning();
  const { data } = partitioning;
  const { copies, strategy } = status.replication;
  const version = status.cluster_version ?? 0;
  const maxVersion = status.max_cluster_version ?? 0;
  const placement = [
    `${copies} ${copies === 1 ? 'copy' : 'copies'} of each key`,
    strategy,
    ...summarizeUnsharded(status, ' › '),
  ].join(', ');
  const ids = status.nodes.map(({ id }) => id).sort();
  const nodes = status.nodes
    .map((node) => ({ ...node, color: ids.indexOf(node.id) }))
    .sort((a, b) => a.color - b.color);
  return (
    <>
      {(status.health.overall !== 'healthy' || status.backups?.failing) && (
        <Health health={status.health} />
      )}
      {data?.migrating && <MigrationCard partitioning={data} nodes={nodes} />}
      <Card
        title="Nodes"
        subtitle={version === 0 ? placement : `${placement}, cluster version ${version}`}
        actions={
          <div className="row">
            {maxVersion > version && <RaiseVersion version={maxVersion} />}
            <SetCopies factor={status.replication.factor} />
            {status.partitioning.algorithm !== 'range' && <Unshard />}
          </div>
        }
      >
        <div className="nodes">
          <Table label="nodes" columns={NODE_COLUMNS} rows={nodes} idOf={({ id }) => id} />
        </div>
      </Card>
      {status.backups && <BackupsCard backups={status.backups} />}
      {status.remotes && <RemotesCard remotes={status.remotes} />}
      <div className="split">
        <Card
          title={data?.ranges ? 'Key ranges' : 'Hash ring'}
          subtitle="The master is outside, further copies inside."
        >
          <Loaded resource={partitioning}>
            {(loaded) => <Ring partitioning={loaded} ids={ids} />}
          </Loaded>
        </Card>
        <Card title="Raft shards" subtitle="They hold the strong keyspace.">
          <Table
            label="shards"
            columns={SHARD_COLUMNS}
            rows={status.shards}
            emptyText="No shards"
          />
        </Card>
      </div>
      {data?.ranges && <RangesCard partitioning={data} />}
    </>
  );
}

function Cluster() {
  const status = useJson<StatusDocument>(STATUS_PATH, POLL_MS);
  return <Loaded resource={status}>{(data) => <ClusterView status={data} />}</Loaded>;
}

export function ClusterPage() {
  const actions = (
    <>
      <Backup />
      <Restore />
      <Rebalance />
      <AddNode />
    </>
  );
  return (
    <Page title="Cluster" subtitle="Nodes and the placement of data" actions={actions}>
      <Permitted path={STATUS_PATH}>
        <Cluster />
      </Permitted>
    </Page>
  );
}
