/** The elements of a collection, a page at a time. */
import { useCallback, useMemo } from 'react';
import type { CollectionType } from '../../protocol/collections.js';
import { useLastData, useResource } from '../api/resource.js';
import { formatCount, formatDateTime } from '../format.js';
import { route, setParameters } from '../route.js';
import { useStore } from '../store.js';
import { SearchForm } from '../ui/form.tsx';
import { Loaded, Placeholder } from '../ui/states.tsx';
import { type Column, OffsetPager, Pager, Table } from '../ui/table.tsx';
import {
  AddElement,
  Bytes,
  type CollectionProps,
  ElementActions,
  type ElementRow,
} from './elementActions.tsx';
import {
  type ElementPage,
  PAGE_ELEMENTS,
  type Position,
  readElements,
  type StreamPosition,
} from './keyApi.js';
import { NO_POSITION } from './selection.js';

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

function Rows({ page, ...collection }: CollectionProps & { page: ElementPage }) {
  const { position, elements } = page;
  if (elements.length === 0) return <Placeholder title="No such element" />;
  const offset = 'offset' in position ? position.offset : 0;
  const rows = elements.map((element, at) => ({ ...element, index: offset + at }));
  const actions: Column<ElementRow> = {
    title: 'Actions',
    kind: 'actions',
    cell: (row) => <ElementActions {...collection} page={page} row={row} />,
  };
  const expiry = elements.some((it) => it.expiry_ms !== undefined) ? [EXPIRY_COLUMN] : [];
  return (
    <Table label="elements" columns={[...COLUMNS[page.type], ...expiry, actions]} rows={rows} />
  );
}

function ElementPager({ page, onMove }: { page: ElementPage; onMove: (at: Position) => void }) {
  const { position, older, length, elements } = page;
  if ('member' in position) return null;
  if ('offset' in position) {
    const rows = { offset: position.offset, shown: elements.length, pageRows: PAGE_ELEMENTS };
    return <OffsetPager {...rows} length={length} onMove={(offset) => onMove({ offset })} />;
  }
  const { newer } = position;
  if (newer === undefined && older === undefined) return null;
  return (
    <Pager
      previous={newer !== undefined && (() => onMove(newer))}
      next={older !== undefined && (() => onMove(older))}
    >
      {elements.length} of {formatCount(length)}, newest first
    </Pager>
  );
}

/** The `before` of a page of a stream, and of all newer pages. */
const trailOf = ({ before, newer }: StreamPosition): string =>
  newer === undefined ? before : `${trailOf(newer)} ${before}`;

function setPosition(position: Position): void {
  const parameters =
    'before' in position
      ? { before: trailOf(position) }
      : 'offset' in position
        ? { offset: `${position.offset}` }
        : position;
  setParameters({ ...NO_POSITION, ...parameters });
}

function usePosition(type: CollectionType): Position {
  const { parameters } = useStore(route);
  const member = parameters.get('member');
  const offset = Number(parameters.get('offset'));
  const trail = parameters.get('before') ?? 'end';
  return useMemo(() => {
    if (member !== null && type !== 'list') return { member };
    if (type !== 'stream') return { offset };
    const pages = trail.split(' ').map((before): StreamPosition => ({ before }));
    return pages.reduce((newer, { before }) => ({ before, newer }));
  }, [type, member, offset, trail]);
}

export function Elements(props: CollectionProps) {
  const { type, item, onChanged } = props;
  const position = usePosition(type);
  const member = 'member' in position ? position.member : '';
  const resource = useLastData(
    useResource(
      useCallback((signal: AbortSignal) => readElements(item, position, signal), [item, position]),
    ),
  );
  const find = (text: string): void => {
    if (text === '') setParameters(NO_POSITION);
    else setPosition(type === 'list' ? { offset: Number(text) } : { member: text });
  };
  return (
    <div className="stack elements">
      <div className="row">
        <SearchForm
          verb="Find"
          searched={member}
          aria-label={FIND_LABELS[type]}
          placeholder={FIND_LABELS[type]}
          pattern={FIND_PATTERNS[type]}
          autoComplete="off"
          onSearch={find}
        />
        <AddElement type={type} item={item} onChanged={onChanged} />
      </div>
      <Loaded resource={resource}>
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
