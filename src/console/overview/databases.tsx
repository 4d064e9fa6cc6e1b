/** The keys, memory and quota of each database, for one node or for the cluster. */
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { useJson } from '../api/resource.js';
import { estimated, formatBytes, formatCount, formatPercent } from '../format.js';
import { Badge, Card } from '../ui/layout.tsx';
import { Loaded, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { type DatabaseUsage, databaseUsage } from './databaseUsage.js';

export const DATABASES_PATH = '/v1/diagnostics/databases';
const POLL_MS = 5000;
const QUOTA_TONES = { 'nearly full': 'warn', full: 'bad' } as const;

function quotaCell({ fullest }: DatabaseUsage) {
  if (fullest === undefined) return 'No quota';
  const { ratio, state, quota_bytes, mode, node } = fullest;
  const tone = state && QUOTA_TONES[state];
  return (
    <>
      <span>
        {formatPercent(Math.floor(100 * ratio))} of {formatBytes(quota_bytes)} on {node} ({mode})
      </span>{' '}
      {state && <Badge tone={tone}>{state}</Badge>}
      <progress aria-hidden="true" className={tone} value={ratio} />
    </>
  );
}

function nameCell({ database, isDurable }: DatabaseUsage) {
  return (
    <>
      Database {database} {isDurable && <Badge tone="info">durable</Badge>}
    </>
  );
}

/** `node` is empty for the whole cluster. */
export function DatabasesPanel({ node }: { node: string }) {
  const report = useJson<ByNode<Diagnostics['databases']>>(DATABASES_PATH, POLL_MS);
  const isSelected = (name: string): boolean => node === '' || name === node;
  const rows = databaseUsage(report.data?.nodes.filter((it) => isSelected(it.node)) ?? []);
  const keys = node === '' ? 'keys' : 'keysWithCopies';
  // The keys of the other nodes are then a sample of all.
  const isEstimate = node === '' && Boolean(report.data?.unreachable.length);
  const formatKeys = isEstimate ? estimated(formatCount) : formatCount;
  const columns: Column<DatabaseUsage>[] = [
    { title: 'Database', kind: 'name', cell: nameCell },
    { title: 'Keys', kind: 'number', cell: (row) => formatKeys(row[keys]) },
    { title: 'Memory', kind: 'number', cell: (row) => formatBytes(row.bytes) },
    { title: 'Evicted', kind: 'number', cell: (row) => formatCount(row.evicted) },
    { title: 'Refused', kind: 'number', cell: (row) => formatCount(row.refused) },
    { title: 'Quota', kind: 'wide', cell: quotaCell },
  ];
  const combined = 'Keys without copies, memory with copies, and the quota of the fullest node';
  return (
    <Card title="Databases" subtitle={node === '' ? combined : 'On this node'}>
      <Loaded resource={report}>
        <Unreachable nodes={report.data?.unreachable.filter(isSelected)} />
        <Table label="databases" columns={columns} rows={rows} />
      </Loaded>
    </Card>
  );
}
