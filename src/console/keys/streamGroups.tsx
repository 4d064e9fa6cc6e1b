/** The consumer groups of a stream and their pending entries, a page at a time. */
import { useCallback, useState } from 'react';
import type { JsonBytes } from '../../protocol/collections.js';
import type { GroupPage, PendingPage } from '../../protocol/http/diagnostics.js';
import { useLastData, useResource } from '../api/resource.js';
import { formatCount, formatDuration } from '../format.js';
import { Button } from '../ui/button.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, OffsetPager, Table } from '../ui/table.tsx';
import { Bytes } from './elementActions.tsx';
import { type Item, PAGE_ELEMENTS, readGroups, readPending } from './keyApi.js';

const PENDING_COLUMNS: readonly Column<PendingPage['entries'][number]>[] = [
  { title: 'ID', kind: 'name', cell: ({ id }) => <code>{id}</code> },
  { title: 'Consumer', kind: 'wide', cell: ({ consumer }) => <Bytes bytes={consumer} /> },
  { title: 'Idle', kind: 'number', cell: ({ idle_ms }) => formatDuration(idle_ms) },
  { title: 'Deliveries', kind: 'number', cell: ({ deliveries }) => formatCount(deliveries) },
];

/** Loads the page that starts at `offset`, and again whenever the key is reloaded. */
function usePage<Page>(read: (offset: number, signal: AbortSignal) => Promise<Page>) {
  const [offset, onMove] = useState(0);
  const load = useCallback(
    async (signal: AbortSignal) => ({ ...(await read(offset, signal)), offset }),
    [read, offset],
  );
  return { resource: useLastData(useResource(load)), pager: { pageRows: PAGE_ELEMENTS, onMove } };
}

function PendingEntries(props: { item: Item; group: JsonBytes; onClose: () => void }) {
  const { item, group, onClose } = props;
  const { resource, pager } = usePage(
    useCallback((offset, signal) => readPending(item, group, offset, signal), [item, group]),
  );
  return (
    <>
      <header className="heading">
        <h3>
          Pending in <Bytes bytes={group} />
        </h3>
        <Button onClick={onClose}>All groups</Button>
      </header>
      <Loaded resource={resource}>
        {({ offset, length, entries }) => (
          <>
            <Table
              label="pending entries"
              columns={PENDING_COLUMNS}
              rows={entries}
              emptyText={length === 0 ? 'No pending entries' : 'No entries on this page'}
            />
            <OffsetPager {...pager} offset={offset} shown={entries.length} length={length} />
          </>
        )}
      </Loaded>
    </>
  );
}

function groupColumns(onOpen: (group: JsonBytes) => void): Column<GroupPage['groups'][number]>[] {
  return [
    {
      title: 'Group',
      kind: 'wide',
      cell: ({ name, last_delivered_id }) => (
        <>
          <Bytes bytes={name} />
          <small>delivered up to {last_delivered_id}</small>
        </>
      ),
    },
    { title: 'Consumers', kind: 'number', cell: ({ consumers }) => formatCount(consumers) },
    {
      title: 'Pending',
      kind: 'number',
      cell: ({ name, pending }) =>
        pending === 0 ? (
          '0'
        ) : (
          <Button
            label={`List the pending entries: ${formatCount(pending)}`}
            onClick={() => onOpen(name)}
          >
            {formatCount(pending)}
          </Button>
        ),
    },
    { title: 'Lag', kind: 'number', cell: ({ lag }) => formatCount(lag) },
  ];
}

export function StreamGroups({ item }: { item: Item }) {
  const [group, setGroup] = useState<JsonBytes>();
  const { resource, pager } = usePage(
    useCallback((offset, signal) => readGroups(item, offset, signal), [item]),
  );
  return (
    <div className="stack stream-groups">
      {group === undefined ? (
        <Loaded resource={resource}>
          {({ offset, length, groups }) => (
            <>
              <Table
                label="groups"
                columns={groupColumns(setGroup)}
                rows={groups}
                emptyText={length === 0 ? 'No consumer groups' : 'No groups on this page'}
              />
              <OffsetPager {...pager} offset={offset} shown={groups.length} length={length} />
            </>
          )}
        </Loaded>
      ) : (
        <PendingEntries item={item} group={group} onClose={() => setGroup(undefined)} />
      )}
    </div>
  );
}
