import type { ReactNode } from 'react';
import { formatCount } from '../format.js';
import { useParameter } from '../route.js';
import { Button } from './button.tsx';
import { Scrollable } from './layout.tsx';
import { Placeholder } from './states.tsx';

const PAGE_ROWS = 25;

export interface Column<Row> {
  readonly title: string;
  readonly cell: (row: Row) => ReactNode;
  /** `wide` cells wrap. On a narrow screen, they, `name` and `actions` get their own line. */
  readonly kind?: 'number' | 'name' | 'wide' | 'actions';
}

interface PagerProps {
  readonly children: ReactNode;
  readonly previous: (() => void) | false;
  readonly next: (() => void) | false;
}

export function Pager({ children, previous, next }: PagerProps) {
  return (
    <div className="row pager">
      <span>{children}</span>
      <Button
        onClick={() => previous !== false && previous()}
        disabledReason={previous ? undefined : 'This is the first page.'}
      >
        Previous
      </Button>
      <Button
        onClick={() => next !== false && next()}
        disabledReason={next ? undefined : 'This is the last page.'}
      >
        Next
      </Button>
    </div>
  );
}

interface OffsetPagerProps {
  readonly offset: number;
  /** The rows on this page, on a full page, and in all. */
  readonly shown: number;
  readonly pageRows: number;
  readonly length: number;
  readonly onMove: (offset: number) => void;
}

/** For rows that are loaded a page at a time. Their number may have shrunk below `offset`. */
export function OffsetPager({ offset, shown, pageRows, length, onMove }: OffsetPagerProps) {
  if (offset === 0 && length <= pageRows) return null;
  const first = Math.min(offset, length);
  const end = first + shown;
  return (
    <Pager
      previous={offset > 0 && (() => onMove(Math.max(0, first - pageRows)))}
      next={end < length && (() => onMove(end))}
    >
      {shown > 0 ? `${formatCount(first + 1)}–${formatCount(end)}` : 'None'} of{' '}
      {formatCount(length)}
    </Pager>
  );
}

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** Needed if a row has state, such as an open dialog, that must not pass to another row. */
  readonly idOf?: (row: Row) => string;
  /** Shown in place of a table without rows. */
  readonly emptyText?: string;
}

export function Table<Row>({ emptyText, ...table }: TableProps<Row>) {
  if (emptyText !== undefined && table.rows.length === 0) return <Placeholder title={emptyText} />;
  return <PagedTable {...table} />;
}

/** The parameter of the URL that has the page of the table with this label. */
export const pageParameterOf = (label: string): string => `${label.replaceAll(' ', '-')}-page`;

/** Renders one page of rows at a time. */
function PagedTable<Row>({ label, columns, rows, idOf }: TableProps<Row>) {
  const [number, setNumber] = useParameter(pageParameterOf(label));
  const wanted = Math.max(0, Number.parseInt(number, 10) - 1 || 0);
  const setPage = (index: number): void => setNumber(index === 0 ? '' : `${index + 1}`);
  const lastPage = Math.max(0, Math.ceil(rows.length / PAGE_ROWS) - 1);
  const page = Math.min(wanted, lastPage);
  const first = page * PAGE_ROWS;
  const visible = rows.slice(first, first + PAGE_ROWS);
  return (
    <>
      <Scrollable label={`Table of ${label}`}>
        <table>
          <thead>
            <tr>
              {columns.map(({ title, kind }) => (
                <th key={title} scope="col" className={kind}>
                  {title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {visible.map((row, index) => (
              <tr key={idOf?.(row) ?? index}>
                {columns.map(({ title, kind, cell }) => (
                  <td key={title} className={kind} data-label={title}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scrollable>
      {lastPage > 0 && (
        <Pager
          previous={page > 0 && (() => setPage(page - 1))}
          next={page < lastPage && (() => setPage(page + 1))}
        >
          {first + 1}–{first + visible.length} of {formatCount(rows.length)}
        </Pager>
      )}
    </>
  );
}
