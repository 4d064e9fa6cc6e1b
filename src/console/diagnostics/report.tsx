/** A table of one diagnostic route, with the rows of all nodes and filters for them. */
import { useEffect, useState } from 'react';
import { systemRandom } from '../../base/random.js';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { HIDDEN_KEYS_NOTE, NO_RESPONSE_NOTE } from '../../protocol/http/omissions.js';
import { useJson } from '../api/resource.js';
import { useParameter } from '../route.js';
import { Button } from '../ui/button.tsx';
import { Filter, NodeSelect } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded, Notice, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const POLL_MS = 5000;

export type NodeRow = { readonly node: string };

export type Nodes<Name extends keyof Diagnostics> = ByNode<Diagnostics[Name]>['nodes'];

/** The rows of a report in which each belongs to one node. */
export function rowsByNode<Part extends NodeRow, Row>(
  nodes: readonly Part[],
  rowsOf: (report: Part) => readonly Row[],
): (Row & NodeRow)[] {
  return nodes.flatMap((one) => rowsOf(one).map((row) => ({ ...row, node: one.node })));
}

export interface ReportSpec<Name extends keyof Diagnostics, Row extends NodeRow> {
  readonly name: Name;
  readonly title: string;
  /** False for a report that is costly or constant, and so is loaded only on request. */
  readonly isLive: boolean;
  /** Set if the nodes can scan all keys in place of a sample. False while one is at it. */
  readonly isScanned?: (report: Diagnostics[Name]) => boolean | undefined;
  readonly describe: (nodes: readonly Diagnostics[Name][], rowCount: number) => string;
  readonly emptyText: string;
  readonly rowsOf: (nodes: Nodes<Name>) => Row[];
  /** Rows are shown from the highest rank down. */
  readonly rankOf: (row: Row) => number;
  readonly columns: readonly Column<NoInfer<Row>>[];
}

function matches(row: object, filter: string): boolean {
  const texts = Object.values(row).map((it) => (typeof it === 'string' ? it : JSON.stringify(it)));
  return texts.join(' ').toLowerCase().includes(filter.toLowerCase());
}

export function Report<Name extends keyof Diagnostics, Row extends NodeRow>(
  spec: ReportSpec<Name, Row>,
) {
  const { title, columns, rankOf } = spec;
  const [isPaused, setPaused] = useState(false);
  const intervalMs = spec.isLive && !isPaused ? POLL_MS : undefined;
  const [scanQuery, setScanQuery] = useState('');
  const path = `/v1/diagnostics/${spec.name}${scanQuery}`;
  const report = useJson<ByNode<Diagnostics[Name]>>(path, intervalMs);
  const { data, reload } = report;
  const { isScanned } = spec;
  // Each request advances the scan.
  useEffect(() => {
    if (data?.nodes.some((one) => isScanned?.(one) === false)) reload();
  }, [data, reload, isScanned]);
  const scan = (): void => setScanQuery(`?scan=${systemRandom.below(2 ** 32)}`);
  const [node, setNode] = useParameter('node');
  const [filter, setFilter] = useState('');
  const all = report.data?.nodes ?? [];
  const nodes = all.filter((one) => node === '' || one.node === node);
  const ranked = spec.rowsOf(nodes).sort((a, b) => rankOf(b) - rankOf(a));
  const rows = ranked.filter((row) => filter === '' || matches(row, filter));
  const hasHidden = nodes.some((one) => 'hidden' in one && Boolean(one.hidden));
  const unfilteredText = hasHidden ? 'No key that you may read' : spec.emptyText;
  const noRowsText = filter === '' ? unfilteredText : 'Nothing matches the filter';
  const emptyText = nodes.length === 0 ? NO_RESPONSE_NOTE : noRowsText;
  const subtitle = nodes.length === 0 ? undefined : spec.describe(nodes, ranked.length);
  const controls = (
    <>
      <Filter onChange={setFilter} />
      <NodeSelect nodes={all.map((one) => one.node)} value={node} onChange={setNode} />
      {spec.isLive ? (
        <Button onClick={() => setPaused(!isPaused)}>{isPaused ? 'Resume' : 'Pause'}</Button>
      ) : (
        <Button icon="refresh" label="Reload" onClick={scanQuery ? scan : reload} />
      )}
      {isScanned && <Button onClick={scan}>Scan all keys</Button>}
    </>
  );
  return (
    <Card title={title} subtitle={subtitle} actions={controls}>
      <Loaded resource={report}>
        <Unreachable nodes={report.data?.unreachable} />
        {hasHidden && <Notice tone="warn">{HIDDEN_KEYS_NOTE}</Notice>}
        <Table label={title.toLowerCase()} columns={columns} rows={rows} emptyText={emptyText} />
      </Loaded>
    </Card>
  );
}
