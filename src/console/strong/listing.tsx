/** A search field and the pages of its results, for strong keys or for locks. */
import { useState } from 'react';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { type Resource, useJson } from '../api/resource.js';
import { byName } from '../keys/keyRow.tsx';
import { Button } from '../ui/button.tsx';
import { SearchForm } from '../ui/form.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { listUrl } from './strongApi.js';

interface Page {
  readonly cursor: string | null;
}

export interface Search<P> {
  readonly page: Resource<P>;
  readonly isFirstPage: boolean;
  readonly start: (text: string) => void;
  readonly continueAt: (cursor: string | undefined) => void;
}

export function useSearch<P extends Page>(path: string, intervalMs?: number): Search<P> {
  const [text, setText] = useState('');
  const [cursor, continueAt] = useState<string>();
  const page = useJson<P>(listUrl(path, text, cursor), intervalMs);
  const start = (next: string): void => {
    setText(next);
    continueAt(undefined);
    page.reload();
  };
  return { page, isFirstPage: cursor === undefined, start, continueAt };
}

interface ListingProps<P, Row> {
  /** In the plural. */
  readonly noun: string;
  readonly search: Search<P>;
  readonly rowsOf: (page: P) => readonly Row[];
  readonly columns: readonly Column<Row>[];
}

export function Listing<P extends Page, Row extends JsonKey>(props: ListingProps<P, Row>) {
  const { noun, search, rowsOf, columns } = props;
  const { data } = search.page;
  const cursor = data?.cursor ?? undefined;
  const rows = data === undefined ? [] : rowsOf(data).toSorted(byName);
  const emptyText = cursor === undefined ? `No ${noun} found` : 'No match so far';
  return (
    <section className="card stack" aria-label="Search">
      <SearchForm
        aria-label="Prefix or pattern"
        placeholder="Prefix or pattern, such as job:*"
        onSearch={search.start}
      />
      <Loaded resource={search.page}>
        <Table label={noun} columns={columns} rows={rows} emptyText={emptyText} />
      </Loaded>
      {(cursor !== undefined || !search.isFirstPage) && (
        <div className="row pager">
          <span>This is one part of the search.</span>
          <Button onClick={() => search.continueAt(cursor)}>
            {cursor === undefined ? 'Start again' : 'Search further'}
          </Button>
        </div>
      )}
    </section>
  );
}
