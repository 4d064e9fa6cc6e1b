import type { StatusBackups } from '../../protocol/http/clusterDocuments.js';
import { formatBytes, formatDateTime } from '../format.js';
import { Badge, Card } from '../ui/layout.tsx';
import { type Column, Table } from '../ui/table.tsx';

const timeOf = (iso: string): string => formatDateTime(Date.parse(iso));

function State({ failing, running_on: node }: StatusBackups) {
  if (failing) return <Badge tone="bad">failing</Badge>;
  if (node === undefined) return <Badge tone="good">scheduled</Badge>;
  return <Badge tone="info">{`running on ${node}`}</Badge>;
}

const COLUMNS: readonly Column<StatusBackups>[] = [
  { title: 'State', cell: (backups) => <State {...backups} /> },
  { title: 'Last success', cell: ({ last_success: time }) => (time ? timeOf(time) : 'none yet') },
  { title: 'File', kind: 'name', cell: ({ location }) => location ?? '–' },
  { title: 'Size', kind: 'number', cell: ({ bytes }) => formatBytes(bytes) },
  { title: 'Next due', cell: ({ next }) => timeOf(next) },
];

export function BackupsCard({ backups }: { backups: StatusBackups }) {
  return (
    <Card title="Scheduled backups" subtitle="Each is verified before an older one is removed.">
      <Table label="scheduled backups" columns={COLUMNS} rows={[backups]} />
    </Card>
  );
}
