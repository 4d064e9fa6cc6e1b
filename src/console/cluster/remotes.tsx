import type { StatusRemote } from '../../protocol/http/clusterDocuments.js';
import { formatCount, formatDuration, formatMilliseconds } from '../format.js';
import { Badge, Card, type Tone } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';

const TONES: Readonly<Partial<Record<StatusRemote['state'], Tone>>> = {
  replicating: 'good',
  resyncing: 'info',
  degraded: 'warn',
};

const COLUMNS: readonly Column<StatusRemote>[] = [
  { title: 'Cluster', kind: 'name', cell: ({ name }) => <strong>{name}</strong> },
  {
    title: 'State',
    cell: ({ state }) => <Badge tone={TONES[state] ?? 'bad'}>{state.replace('_', ' ')}</Badge>,
  },
  {
    title: 'Connected nodes',
    kind: 'number',
    cell: ({ nodes, connected_nodes }) => (nodes === 0 ? '–' : `${connected_nodes} of ${nodes}`),
  },
  { title: 'Queued writes', kind: 'number', cell: (remote) => formatCount(remote.lag_records) },
  {
    title: 'Lag',
    kind: 'number',
    cell: ({ lag_seconds: seconds }) =>
      (seconds < 60 ? formatMilliseconds : formatDuration)(seconds * 1000),
  },
];

export function RemotesCard({ remotes }: { remotes: readonly StatusRemote[] }) {
  return (
    <Card title="Remote clusters" subtitle="Writes made here are replicated to them.">
      <Table label="remote clusters" columns={COLUMNS} rows={remotes} idOf={({ name }) => name} />
    </Card>
  );
}
