/** The elements of a hash, list, set or sorted set. */
import type { CollectionPage, JsonBytes, JsonElement } from '../../protocol/collections.js';
import { formatCount, printable } from '../format.js';
import { Notice } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

type Row = JsonElement & { readonly position: number };

function show(bytes: JsonBytes = ''): string {
  return printable(typeof bytes === 'string' ? bytes : `base64:${bytes.base64}`, 500);
}

const valueColumn = (title: string): Column<Row> => ({
  title,
  kind: 'wide',
  cell: ({ value }) => show(value),
});

const COLUMNS: Readonly<Record<CollectionPage['type'], readonly Column<Row>[]>> = {
  hash: [{ title: 'Field', kind: 'wide', cell: ({ field }) => show(field) }, valueColumn('Value')],
  list: [{ title: 'Index', kind: 'number', cell: (row) => row.position }, valueColumn('Value')],
  set: [valueColumn('Member')],
  zset: [valueColumn('Member'), { title: 'Score', kind: 'number', cell: ({ score }) => score }],
};

export function Elements({ page: { type, length, elements } }: { page: CollectionPage }) {
  const rows = elements.map((element, position) => ({ ...element, position }));
  return (
    <>
      {length > rows.length && (
        <Notice tone="warn">Only the first {formatCount(rows.length)} elements are shown.</Notice>
      )}
      <Table label="elements" columns={COLUMNS[type]} rows={rows} />
    </>
  );
}
