/** The requests of all clients as they arrive. The nodes record them only while this polls. */
import { useCallback, useRef, useState } from 'react';
import { DATABASE_NUMBERS } from '../../base/databases.js';
import { systemRandom } from '../../base/random.js';
import { inOrder, livePath, POLL_MS, quotedWords, skippedIn } from '../../prompt/liveRequests.js';
import type { LiveRequests } from '../../protocol/http/diagnostics.js';
import { HIDDEN_KEYS_NOTE } from '../../protocol/http/omissions.js';
import { requestJson } from '../api/http.js';
import { useDenial } from '../api/permissions.js';
import { type Loader, useResource } from '../api/resource.js';
import { formatTime, plural, printable } from '../format.js';
import { Button } from '../ui/button.tsx';
import { Filter, Select } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded, Notice, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const KEPT_ROWS = 1000;
const ALL = -1;
const VIEWER_ID = systemRandom.below(2 ** 32);

type Row = ReturnType<typeof inOrder>[number];
type Feed = Pick<LiveRequests, 'unreachable'> & { readonly rows: Row[]; readonly skipped: number };

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Request', kind: 'wide', cell: (row) => <code>{quotedWords(row)}</code> },
  { title: 'Database', cell: (row) => (row.strong ? 'strong' : (row.database ?? 0)) },
  { title: 'Client', cell: (row) => printable(row.client, 60) },
  { title: 'Protocol', cell: (row) => row.protocol },
  { title: 'Node', cell: (row) => row.node },
  { title: 'Time', cell: (row) => formatTime(row.time_ms) },
];

function useFeed(path: string, isPaused: boolean) {
  // A new loader would start with no rows.
  const paused = useRef(isPaused);
  paused.current = isPaused;
  const load = useCallback<Loader<Feed>>(
    async (signal, previous = { rows: [], skipped: 0, unreachable: [] }) => {
      if (paused.current) return previous;
      const page = await requestJson<LiveRequests>(path, { signal });
      const rows = [...inOrder(page).reverse(), ...previous.rows].slice(0, KEPT_ROWS);
      return { rows, skipped: previous.skipped + skippedIn(page), unreachable: page.unreachable };
    },
    [path],
  );
  return useResource(load, POLL_MS);
}

export function LiveRequestsCard() {
  const [isPaused, setPaused] = useState(false);
  const [prefix, setPrefix] = useState('');
  const [client, setClient] = useState('');
  const [database, setDatabase] = useState(ALL);
  const filter = { prefix, client, ...(database !== ALL && { database }) };
  const feed = useFeed(livePath({ id: VIEWER_ID, ...filter }), isPaused);
  const { rows = [], skipped, unreachable } = feed.data ?? {};
  const mayRead = useDenial()('GET', '/v1/keys/') === undefined;
  const emptyText = isPaused ? 'Paused' : 'Waiting for requests';
  const extent = skipped ? `A sample that skips ${plural(skipped, 'request')}` : 'As they arrive';
  const controls = (
    <>
      <Filter label="Key prefix" onChange={setPrefix} />
      <Filter label="Client" onChange={setClient} />
      <Select
        label="Database"
        options={[ALL, ...DATABASE_NUMBERS]}
        nameOf={(option) => (option === ALL ? 'All databases' : `Database ${option}`)}
        value={database}
        onChange={setDatabase}
      />
      <Button onClick={() => setPaused(!isPaused)}>{isPaused ? 'Resume' : 'Pause'}</Button>
    </>
  );
  return (
    <Card title="Live requests" subtitle={`${extent}, the newest first`} actions={controls}>
      <Loaded resource={feed}>
        <Unreachable nodes={unreachable} />
        {!mayRead && <Notice tone="warn">{HIDDEN_KEYS_NOTE}</Notice>}
        <Table label="live requests" columns={COLUMNS} rows={rows} emptyText={emptyText} />
      </Loaded>
    </Card>
  );
}
