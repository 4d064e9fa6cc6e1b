/** A search field and the pages of its results, for strong keys or for locks. */
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { type Resource, useJson } from '../api/resource.js';
import { GlobSwitch, useSearched } from '../keys/globSwitch.tsx';
import { byName } from '../keys/keyRow.tsx';
import { setParameters, useParameter } from '../route.js';
import { Button } from '../ui/button.tsx';
import { SearchForm } from '../ui/form.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, pageParameterOf, Table } from '../ui/table.tsx';
import { listUrl } from './strongApi.js';

interface Page {
  readonly cursor: string | null;
}

export function useSearch<P extends Page>(path: string, intervalMs?: number): Resource<P> {
  const [cursor] = useParameter('cursor');
  return useJson<P>(listUrl(path, useSearched().pattern, cursor), intervalMs);
}

interface ListingProps<P, Row> {
  /** In the plural. */
  readonly noun: string;
  readonly search: Resource<P>;
  readonly rowsOf: (page: P) => readonly Row[];
  readonly columns: readonly Column<Row>[];
}

export function Listing<P extends Page, Row extends JsonKey>(props: ListingProps<P, Row>) {
  const { noun, search, rowsOf, columns } = props;
  const { data } = search;
  const { text } = useSearched();
  const isFirstPage = useParameter('cursor')[0] === '';
  const firstPage = { cursor: undefined, [pageParameterOf(noun)]: undefined };
  const start = (next: string): void => {
    setParameters({
      ...firstPage,
      search: next || undefined,
      ...(next !== text && { glob: undefined }),
    });
    search.reload();
  };
  const cursor = data?.cursor ?? undefined;
  const rows = data === undefined ? [] : rowsOf(data).toSorted(byName);
  const emptyText = cursor === undefined ? `No ${noun} found` : 'No match so far';
  return (
    <section className="card stack" aria-label="Search">
      <SearchForm
        aria-label="Prefix or pattern"
        placeholder="Prefix or pattern, such as job:*"
        searched={text}
        onSearch={start}
      />
      <GlobSwitch reset={firstPage} />
      <Loaded resource={search}>
        <Table label={noun} columns={columns} rows={rows} emptyText={emptyText} />
      </Loaded>
      {(cursor !== undefined || !isFirstPage) && (
        <div className="row pager">
          <span>This is one part of the search.</span>
          <Button onClick={() => setParameters({ ...firstPage, cursor })}>
            {cursor === undefined ? 'Start again' : 'Search further'}
          </Button>
        </div>
      )}
    </section>
  );
}
