/** The keys that match a search, a hundred at a time. */

import { type ReactNode, useContext } from 'react';
import type { DescribedKey } from '../../protocol/http/diagnostics.js';
import { plural } from '../format.js';
import { Placeholder } from '../ui/states.tsx';
import { identityOf } from './keyApi.js';
import { byName, SelectionContext } from './keyRow.tsx';
import { type DescribedPage, listKeys, type Search, useScan } from './scan.js';
import { ScanStatus } from './scanStatus.tsx';

const PAGE_KEYS = 100;

interface KeyListProps {
  readonly search: Search;
  readonly noun: 'key' | 'tag';
  readonly row: (key: DescribedKey) => ReactNode;
}

export function KeyList({ search, noun, row }: KeyListProps) {
  const { updates } = useContext(SelectionContext);
  const scan = useScan<DescribedPage, readonly DescribedKey[]>({
    initial: [],
    fetch: (cursor, signal) => listKeys(search, PAGE_KEYS, cursor, signal),
    add: (keys, page) => [...keys, ...page.keys].sort(byName),
    // A page may fall short of its limit by a few keys.
    isEnough: (keys, before) => keys.length - before.length >= PAGE_KEYS / 2,
  });
  const keys = scan.result.filter((key) => updates.get(identityOf(key)) !== null);
  const emptyTitle = scan.cursor === null ? `No ${noun}s found` : 'No match so far';
  return (
    <>
      {keys.length > 0 && <ul className="key-list">{keys.map(row)}</ul>}
      {keys.length === 0 && scan.progress > 0 && <Placeholder title={emptyTitle} />}
      <ScanStatus scan={scan} resumeLabel="Load more">
        {plural(keys.length, noun)}
      </ScanStatus>
    </>
  );
}
