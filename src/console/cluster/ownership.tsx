/** Which node owns which partitions, and the progress of a migration. */
import { useEffect } from 'react';
import type {
  MembersDocument,
  PartitioningDocument,
  RangeDocument,
  StatusNode,
} from '../../protocol/http/clusterDocuments.js';
import { NODES_PATH } from '../api/clusterPaths.js';
import { type Resource, useJson } from '../api/resource.js';
import { formatBytes, formatCount, formatRate, plural, printable } from '../format.js';
import { decodeText, parseHex } from '../keys/encoding.js';
import { Card, Facts } from '../ui/layout.tsx';
import { Notice } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const POLL_MS = 2000;
const IDLE_POLL_MS = 30_000;

/** The body is large, so it is polled often only during a migration. */
export function usePartitioning(): Resource<PartitioningDocument> {
  const topology = useJson<MembersDocument>(NODES_PATH, POLL_MS).data?.topology;
  const intervalMs = topology?.migrating ? POLL_MS : IDLE_POLL_MS;
  const partitioning = useJson<PartitioningDocument>('/cache/partitioning', intervalMs);
  const { reload, data } = partitioning;
  const newer = data && topology && topology.version > data.topology_version && topology.version;
  useEffect(() => {
    if (newer) reload();
  }, [newer, reload]);
  return partitioning;
}

interface MigrationCardProps {
  readonly partitioning: PartitioningDocument;
  readonly nodes: readonly StatusNode[];
}

export function MigrationCard({ partitioning, nodes }: MigrationCardProps) {
  const { done = 0, total = 0, stuck = 0, bytes = 0, items = 0 } = partitioning.migration ?? {};
  const shares = nodes.flatMap((node) => node.progress_percent ?? []).map((it) => it / 100);
  const share = shares.length > 0 ? Math.min(...shares) : done / (total || 1);
  const facts = {
    Partitions: `${formatCount(done)} of ${formatCount(total)}`,
    Items: formatCount(items),
    Transferred: formatBytes(bytes),
    'Rate limit': `${formatBytes(partitioning.rebalance.rate)}/s`,
  };
  return (
    <Card title="Migration" subtitle="Partitions are being copied to their new owners.">
      <progress aria-label="Migrated partitions" value={share} />
      <Facts facts={facts} />
      {stuck > 0 && (
        <Notice tone="warn">No source is ready for {plural(stuck, 'partition')}.</Notice>
      )}
    </Card>
  );
}

type OwnedRange = RangeDocument & { readonly owners: readonly string[] };

function firstKeyOf({ from }: RangeDocument): string {
  if (from === '') return '(start)';
  return printable(decodeText(parseHex(from)) ?? `0x${from}`);
}

const RANGE_COLUMNS: readonly Column<OwnedRange>[] = [
  { title: 'First key', kind: 'wide', cell: (range) => <code>{firstKeyOf(range)}</code> },
  { title: 'Owners', cell: ({ owners }) => owners.join(', ') },
  { title: 'Size', kind: 'number', cell: ({ bytes }) => formatBytes(bytes) },
  { title: 'Requests', kind: 'number', cell: (range) => formatRate(range.requests_per_second) },
];

export function RangesCard({ partitioning }: { partitioning: PartitioningDocument }) {
  const rows = (partitioning.ranges ?? []).map((range, index) => {
    const run = partitioning.owners.find(({ to }) => index <= to);
    return { ...range, owners: run?.owners ?? [] };
  });
  return (
    <Card title="Ranges">
      <Table label="ranges" columns={RANGE_COLUMNS} rows={rows} />
    </Card>
  );
}
