/** The hit ratio of each key prefix, and why its reads miss. */
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import {
  combinePrefixReads,
  MISS_CAUSES,
  type MissCause,
  type PrefixOutcome,
} from '../../protocol/http/prefixReads.js';
import { useJson } from '../api/resource.js';
import { estimated, formatCompact, formatDuration, formatPercent, printable } from '../format.js';
import { useParameter } from '../route.js';
import { NodeSelect } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

export const PREFIXES_PATH = '/v1/diagnostics/prefixes';
const POLL_MS = 5000;
const MAX_SUMMARY_LENGTH = 1000;

function shareColumn(
  title: string,
  shareOf: (row: PrefixOutcome) => number | undefined,
): Column<PrefixOutcome> {
  const cell = (row: PrefixOutcome): string => {
    const share = shareOf(row);
    return estimated(formatPercent)(share && 100 * share);
  };
  return { title, kind: 'number', cell };
}

function prefixCell({ prefix, database }: PrefixOutcome) {
  return (
    <>
      {prefix === '' ? 'Other keys' : <code>{printable(prefix)}</code>}
      {database !== 0 && ` (database ${database})`}
    </>
  );
}

const COLUMNS: readonly Column<PrefixOutcome>[] = [
  { title: 'Prefix', kind: 'wide', cell: prefixCell },
  { title: 'Reads', kind: 'number', cell: ({ reads }) => estimated(formatCompact)(reads) },
  shareColumn('Hit ratio', (row) => row.hit_ratio),
  shareColumn('Of all misses', (row) => row.miss_share),
  ...Object.entries(MISS_CAUSES).map(([cause, label]) =>
    shareColumn(
      label.charAt(0).toUpperCase() + label.slice(1),
      (row) => row.causes?.[cause as MissCause],
    ),
  ),
];

export function HitRatioCard() {
  const report = useJson<ByNode<Diagnostics['prefixes']>>(PREFIXES_PATH, POLL_MS);
  const [node, setNode] = useParameter('node');
  const all = report.data?.nodes ?? [];
  const {
    summary,
    prefixes,
    window_ms: windowMs,
  } = combinePrefixReads(all.filter((one) => node === '' || one.node === node));
  const subtitle = `Sampled for ${formatDuration(windowMs)}; causes are shares of a row's misses`;
  const nodes = <NodeSelect nodes={all.map((one) => one.node)} value={node} onChange={setNode} />;
  return (
    <Card
      title="Hit ratio by prefix"
      subtitle={windowMs > 0 ? subtitle : undefined}
      actions={nodes}
    >
      <Loaded resource={report}>
        <Unreachable nodes={report.data?.unreachable} />
        <p>{printable(summary, MAX_SUMMARY_LENGTH)}</p>
        {prefixes.length > 0 && <Table label="prefixes" columns={COLUMNS} rows={prefixes} />}
      </Loaded>
    </Card>
  );
}
