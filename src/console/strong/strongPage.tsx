/** The strong keyspace: its keys, and the locks that are held. */
import { useEffect, useState } from 'react';
import type { LockPage, StrongKeyPage } from '../../protocol/http/diagnostics.js';
import { formatBytes, formatCount, formatDuration, printable } from '../format.js';
import { SelectionCard } from '../keys/keyView.tsx';
import { useSelection } from '../keys/selection.js';
import { route } from '../route.js';
import { useStore } from '../store.js';
import { Page } from '../ui/layout.tsx';
import { Permitted } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Listing, useSearch } from './listing.tsx';
import { KEYS_PATH, type ListedKey, LOCKS_PATH } from './strongApi.js';
import { CreateStrongKey, formatExpiry, StrongKey } from './strongKey.tsx';

type ListedLock = LockPage['locks'][number];

const LOCKS_POLL_MS = 2000;

function Keys({ creations }: { creations: number }) {
  const search = useSearch<StrongKeyPage>(KEYS_PATH);
  const { reload } = search;
  const [selected, select] = useSelection();
  useEffect(() => {
    if (creations > 0) reload();
  }, [creations, reload]);
  const onDeleted = (): void => {
    select(undefined);
    reload();
  };
  const nameOf = (row: ListedKey) => (
    <button
      type="button"
      className="name-button"
      aria-current={row.key === selected?.key}
      onClick={() => select(row)}
    >
      {printable(row.key)}
    </button>
  );
  const columns: Column<ListedKey>[] = [
    { title: 'Key', kind: 'wide', cell: nameOf },
    { title: 'Type', cell: ({ type }) => type },
    { title: 'Size', kind: 'number', cell: ({ bytes }) => formatBytes(bytes) },
    { title: 'Expires', kind: 'number', cell: ({ ttl_ms }) => formatExpiry(ttl_ms) },
  ];
  return (
    <div className="split even">
      <Listing noun="strong keys" search={search} rowsOf={({ keys }) => keys} columns={columns} />
      <SelectionCard selected={selected}>
        {(listed) => (
          <StrongKey key={listed.key} listed={listed} onChanged={reload} onDeleted={onDeleted} />
        )}
      </SelectionCard>
    </div>
  );
}

function Waiters({ lock: { waiters, waiter_count: count } }: { lock: ListedLock }) {
  if (count === 0) return 'none';
  return (
    <>
      <ol className="waiters">
        {waiters.map((waiter) => (
          <li key={waiter}>
            <code>{printable(waiter)}</code>
          </li>
        ))}
      </ol>
      {count > waiters.length && <small>and {formatCount(count - waiters.length)} more</small>}
    </>
  );
}

const LOCK_COLUMNS: readonly Column<ListedLock>[] = [
  { title: 'Lock', kind: 'name', cell: ({ key }) => <code>{printable(key, 60)}</code> },
  {
    title: 'Holder',
    cell: ({ holder }) => (holder ? <code>{printable(holder)}</code> : 'a value'),
  },
  { title: 'Fencing token', cell: ({ holder, token }) => (holder ? token : '–') },
  { title: 'Lease left', kind: 'number', cell: ({ ttl_ms }) => formatDuration(ttl_ms) },
  { title: 'Waiters', cell: (lock) => <Waiters lock={lock} /> },
];

function Locks() {
  const search = useSearch<LockPage>(LOCKS_PATH, LOCKS_POLL_MS);
  return (
    <div className="locks">
      <Listing noun="locks" search={search} rowsOf={({ locks }) => locks} columns={LOCK_COLUMNS} />
    </div>
  );
}

export function StrongPage() {
  const showsLocks = useStore(route).tab === 'locks';
  const [creations, setCreations] = useState(0);
  return (
    <Page
      title="Strong keys"
      subtitle="Linearizable keys and locks, apart from the cache"
      actions={!showsLocks && <CreateStrongKey onCreated={() => setCreations(creations + 1)} />}
    >
      <nav className="tabs" aria-label="Strong keyspace">
        <a href="#/strong" aria-current={showsLocks ? undefined : 'page'}>
          Values
        </a>
        <a href="#/strong/locks" aria-current={showsLocks ? 'page' : undefined}>
          Locks
        </a>
      </nav>
      <Permitted path={KEYS_PATH}>
        {showsLocks ? <Locks /> : <Keys creations={creations} />}
      </Permitted>
    </Page>
  );
}
