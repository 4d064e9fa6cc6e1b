/** A table of one diagnostic route, with the rows of all nodes and filters for them. */
import { useState } from 'react';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { useJson } from '../api/resource.js';
import { Button } from '../ui/button.tsx';
import { Filter, NodeSelect } from '../ui/form.tsx';
import { Icon } from '../ui/icon.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded, Placeholder, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const POLL_MS = 5000;

export type Nodes<Name extends keyof Diagnostics> = ByNode<Diagnostics[Name]>['nodes'];

export interface ReportSpec<Name extends keyof Diagnostics, Row> {
  readonly name: Name;
  readonly title: string;
  /** False for a report that is costly or constant, and so is loaded only on request. */
  readonly isLive: boolean;
  readonly describe: (nodes: Nodes<Name>) => string;
  readonly emptyText: string;
  readonly rowsOf: (nodes: Nodes<Name>) => Row[];
  readonly columns: readonly Column<NoInfer<Row>>[];
}

function matches(row: object, filter: string): boolean {
  const texts = Object.values(row).map((it) => (typeof it === 'string' ? it : JSON.stringify(it)));
  return texts.join(' ').toLowerCase().includes(filter.toLowerCase());
}

export function Report<Name extends keyof Diagnostics, Row extends object>({
  spec,
}: {
  spec: ReportSpec<Name, Row>;
}) {
  const [isPaused, setPaused] = useState(false);
  const intervalMs = spec.isLive && !isPaused ? POLL_MS : undefined;
  const report = useJson<ByNode<Diagnostics[Name]>>(`/v1/diagnostics/${spec.name}`, intervalMs);
  const [node, setNode] = useState('');
  const [filter, setFilter] = useState('');
  const all = report.data?.nodes ?? [];
  const nodes = all.filter((one) => node === '' || one.node === node);
  const rows = spec.rowsOf(nodes).filter((row) => filter === '' || matches(row, filter));
  const controls = (
    <>
      <Filter onChange={setFilter} />
      <NodeSelect nodes={all.map((one) => one.node)} value={node} onChange={setNode} />
      {spec.isLive ? (
        <Button onClick={() => setPaused(!isPaused)}>{isPaused ? 'Resume' : 'Pause'}</Button>
      ) : (
        <Button label="Reload" onClick={report.reload}>
          <Icon name="refresh" />
        </Button>
      )}
    </>
  );
  return (
    <Card title={spec.title} subtitle={report.data && spec.describe(nodes)} actions={controls}>
      <Loaded resource={report}>
        {({ unreachable }) => (
          <>
            <Unreachable nodes={unreachable} />
            {rows.length === 0 ? (
              <Placeholder title={filter === '' ? spec.emptyText : 'Nothing matches the filter'} />
            ) : (
              <Table label={spec.title.toLowerCase()} columns={spec.columns} rows={rows} />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
