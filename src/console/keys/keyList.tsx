/** One page of the keys with a prefix. */

import { useCallback, useState } from 'react';
import type { JsonKey } from '../../protocol/diagnostics.js';
import { useResource } from '../api/resource.js';
import { plural, printable } from '../format.js';
import { route } from '../route.js';
import { useStore } from '../store.js';
import { Loaded, Placeholder } from '../ui/states.tsx';
import { Pager } from '../ui/table.tsx';
import { identityOf, scanKeys } from './keyApi.js';

interface KeyListProps {
  readonly prefix: string;
  readonly selected: JsonKey | undefined;
  /** The identities of keys that were deleted after the scan. */
  readonly deleted: readonly string[];
  readonly onSelect: (key: JsonKey) => void;
}

export function KeyList({ prefix, selected, deleted, onSelect }: KeyListProps) {
  const { database } = useStore(route);
  // The cursors that lead to this page, because a scan cannot go backward.
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const start = cursors.at(-1) ?? null;
  const page = useResource(
    useCallback(
      (signal: AbortSignal) => scanKeys(database, prefix, start, signal),
      [database, prefix, start],
    ),
  );
  const keys = page.data?.keys.filter((key) => !deleted.includes(identityOf(key))) ?? [];
  const next = page.data?.cursor ?? null;
  const list = (
    <ul className="key-list">
      {keys.map((key) => (
        <li key={identityOf(key)}>
          <button
            type="button"
            aria-current={selected && identityOf(selected) === identityOf(key)}
            onClick={() => onSelect(key)}
          >
            {printable(key.key)}
          </button>
        </li>
      ))}
    </ul>
  );
  const empty =
    next === null ? (
      <Placeholder title={start === null ? 'No keys found' : 'No further keys'} />
    ) : (
      <Placeholder title="No match so far">Next continues the search.</Placeholder>
    );
  return (
    <>
      <Loaded resource={page}>{() => (keys.length > 0 ? list : empty)}</Loaded>
      <Pager
        previous={start !== null && (() => setCursors(cursors.slice(0, -1)))}
        next={next !== null && (() => setCursors([...cursors, next]))}
      >
        Page {cursors.length + 1}
        {page.data && `, ${plural(keys.length, 'key')}`}
      </Pager>
    </>
  );
}
