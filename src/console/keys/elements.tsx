/** The elements of a collection, a page at a time. */
import { useCallback, useRef, useState } from 'react';
import type { CollectionType } from '../../protocol/collections.js';
import { useResource } from '../api/resource.js';
import { formatCount, formatDateTime } from '../format.js';
import { SearchForm } from '../ui/form.tsx';
import { Loaded, Placeholder } from '../ui/states.tsx';
import { type Column, Pager, Table } from '../ui/table.tsx';
import {
  AddElement,
  Bytes,
  type CollectionProps,
  ElementActions,
  type ElementRow,
} from './elementActions.tsx';
import { type ElementPage, PAGE_ELEMENTS, type Position, readElements } from './keyApi.js';

const valueColumn = (title: string): Column<ElementRow> => ({
  title,
  kind: 'wide',
  cell: ({ value }) => <Bytes bytes={value} />,
});

const SHOWN_FIELDS = 20;

function EntryFields({ entry: { fields = [] } }: { entry: ElementRow }) {
  const numbered = fields.slice(0, SHOWN_FIELDS).map((pair, position) => ({ ...pair, position }));
  return (
    <>
      {numbered.map(({ field, value, position }) => (
        <div key={position}>
          <strong>
            <Bytes bytes={field} />
          </strong>{' '}
          <Bytes bytes={value} />
        </div>
      ))}
      {fields.length > SHOWN_FIELDS && `and ${formatCount(fields.length - SHOWN_FIELDS)} more`}
    </>
  );
}

const COLUMNS: Readonly<Record<CollectionType, readonly Column<ElementRow>[]>> = {
  hash: [
    { title: 'Field', kind: 'wide', cell: ({ field }) => <Bytes bytes={field} /> },
    valueColumn('Value'),
  ],
  list: [{ title: 'Index', kind: 'number', cell: ({ index }) => index }, valueColumn('Value')],
  set: [valueColumn('Member')],
  zset: [valueColumn('Member'), { title: 'Score', kind: 'number', cell: ({ score }) => score }],
  stream: [
    { title: 'ID', cell: ({ value }) => <Bytes bytes={value} /> },
    { title: 'Fields', kind: 'wide', cell: (entry) => <EntryFields entry={entry} /> },
  ],
};

const EXPIRY_COLUMN: Column<ElementRow> = {
  title: 'Expires',
  cell: ({ expiry_ms }) => (expiry_ms === undefined ? 'Never' : formatDateTime(expiry_ms)),
};

const FIND_LABELS: Readonly<Record<CollectionType, string>> = {
  hash: 'Find a field',
  list: 'Go to an index',
  set: 'Find a member',
  zset: 'Find a member',
  stream: 'Find an ID',
};

const FIND_PATTERNS: Readonly<Partial<Record<CollectionType, string>>> = {
  list: '[0-9]{1,9}',
  stream: '[0-9]{1,19}(-[0-9]{1,19})?',
};

interface ElementsProps extends CollectionProps {
  /** Called in place of `onChanged` when the last element, and so the key, is removed. */
  readonly onEmptied: () => void;
}

function Rows({ page, onEmptied, ...collection }: ElementsProps & { page: ElementPage }) {
  const { position, version, length, elements } = page;
  if (elements.length === 0) return <Placeholder title="No such element" />;
  const offset = 'offset' in position ? position.offset : 0;
  const rows = elements.map((element, at) => ({ ...element, index: offset + at, version }));
  const onRemoved = length === 1 && page.type !== 'stream' ? onEmptied : collection.onChanged;
  const actions: Column<ElementRow> = {
    title: 'Actions',
    kind: 'actions',
    cell: (row) => <ElementActions {...collection} row={row} onRemoved={onRemoved} />,
  };
  const expiry = elements.some((it) => it.expiry_ms !== undefined) ? [EXPIRY_COLUMN] : [];
  return (
    <Table label="elements" columns={[...COLUMNS[page.type], ...expiry, actions]} rows={rows} />
  );
}

function ElementPager({ page, onMove }: { page: ElementPage; onMove: (at: Position) => void }) {
  const { position, length, elements } = page;
  if (!('offset' in position) || (position.offset === 0 && length <= PAGE_ELEMENTS)) return null;
  const offset = Math.min(position.offset, length);
  const end = offset + elements.length;
  return (
    <Pager
      previous={offset > 0 && (() => onMove({ offset: Math.max(0, offset - PAGE_ELEMENTS) }))}
      next={end < length && (() => onMove({ offset: end }))}
    >
      {end > offset ? `${formatCount(offset + 1)}–${formatCount(end)}` : 'None'} of{' '}
      {formatCount(length)}
    </Pager>
  );
}

export function Elements(props: ElementsProps) {
  const { type, item, onChanged } = props;
  const [position, setPosition] = useState<Position>({ offset: 0 });
  const resource = useResource(
    useCallback((signal: AbortSignal) => readElements(item, position, signal), [item, position]),
  );
  // The last page stays until the next one has arrived, so that the buttons keep their places.
  const last = useRef(resource.data);
  last.current = resource.data ?? last.current;
  const find = (text: string): void =>
    setPosition(type === 'list' || text === '' ? { offset: Number(text) } : { member: text });
  return (
    <div className="stack elements">
      <div className="row">
        <SearchForm
          verb="Find"
          aria-label={FIND_LABELS[type]}
          placeholder={FIND_LABELS[type]}
          pattern={FIND_PATTERNS[type]}
          autoComplete="off"
          onSearch={find}
        />
        <AddElement type={type} item={item} onChanged={onChanged} />
      </div>
      <Loaded resource={{ ...resource, data: last.current }}>
        {(page) => (
          <>
            <Rows key={JSON.stringify(page.position)} {...props} page={page} />
            <ElementPager page={page} onMove={setPosition} />
          </>
        )}
      </Loaded>
    </div>
  );
}
