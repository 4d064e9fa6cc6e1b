/**
 * Deletes the keys that match a search, after a preview. The page lists and deletes them in
 * batches, so each one is authorized and replicated like any other delete.
 */

import { useEffect, useState } from 'react';
import { messageOf } from '../../base/errors.js';
import type { PrefixPage } from '../../protocol/http/diagnostics.js';
import { formatBytes, formatCount, plural, printable } from '../format.js';
import { Action } from '../ui/action.tsx';
import { Button } from '../ui/button.tsx';
import { textOf } from '../ui/form.tsx';
import type { Outcome } from '../ui/outcomes.tsx';
import { Notice } from '../ui/states.tsx';
import { deleteKeys, identityOf } from './keyApi.js';
import { byName } from './keyRow.tsx';
import { addPage, EMPTY_LEVEL, type Level } from './prefixLevel.js';
import { countKeys, listKeys, type Search, useScan } from './scan.js';
import { formatProgress, ScanStatus } from './scanStatus.tsx';

const BATCH_KEYS = 1000;
const EXAMPLES = 8;

function Preview({ search }: { search: Search }) {
  const scan = useScan<PrefixPage, Level>({
    initial: EMPTY_LEVEL,
    fetch: (cursor, signal) =>
      countKeys(search, { separator: '', limit: `${EXAMPLES}`, cursor }, signal),
    add: addPage,
  });
  const { count, memory_bytes: memoryBytes } = scan.result.leaves;
  const examples = scan.result.examples.slice(0, EXAMPLES).sort(byName);
  return (
    <>
      <ScanStatus scan={scan}>
        <strong>
          {scan.cursor !== null && 'At least '}
          {plural(count, 'key')}
        </strong>{' '}
        with {formatBytes(memoryBytes)} of memory
      </ScanStatus>
      {count > 0 && (
        <ul className="examples" aria-label="Examples">
          {examples.map((key) => (
            <li key={identityOf(key)}>{printable(key.key)}</li>
          ))}
          {count > examples.length && <li className="muted">…</li>}
        </ul>
      )}
      <input type="hidden" name="found" value={count} />
    </>
  );
}

interface Totals {
  readonly deleted: number;
  readonly failed: number;
  /** The reason for the last failure. */
  readonly reason?: string | undefined;
  readonly progress: number;
}

function summaryOf({ deleted, failed, reason }: Totals): string {
  const summary = `${plural(deleted, 'key')} deleted`;
  return failed === 0 ? summary : `${summary}, ${formatCount(failed)} failed (${reason})`;
}

/** Resolves to a summary. A stop waits for the current batch, so that the count is exact. */
async function deleteAll(
  search: Search,
  signal: AbortSignal,
  onProgress: (totals: Totals) => void,
): Promise<string | Outcome> {
  let totals: Totals = { deleted: 0, failed: 0, progress: 0 };
  try {
    for (let cursor: string | null = ''; cursor !== null; ) {
      const page = await listKeys(search, BATCH_KEYS, cursor);
      if (signal.aborted)
        return { text: `Stopped: ${summaryOf(totals)}.`, details: ['More keys may match.'] };
      const batch = page.keys.length > 0 ? await deleteKeys(search.database, page.keys) : undefined;
      totals = {
        deleted: totals.deleted + (batch?.deleted ?? 0),
        failed: totals.failed + (batch?.failures.length ?? 0),
        reason: batch?.failures[0] ?? totals.reason,
        progress: page.progress,
      };
      onProgress(totals);
      cursor = page.cursor;
    }
  } catch (error) {
    throw new Error(`Interrupted: ${summaryOf(totals)}. ${messageOf(error)}`);
  }
  if (totals.failed > 0) throw new Error(`${summaryOf(totals)}.`);
  return `${summaryOf(totals)}.`;
}

interface Run {
  readonly totals: Totals;
  readonly controller: AbortController;
}

function Progress({ totals, controller }: Run) {
  // Closing the dialog or leaving the page stops the deletion too.
  useEffect(() => () => controller.abort(), [controller]);
  return (
    <div className="scan-status">
      <span>
        {summaryOf(totals)}, {formatProgress(totals.progress)} scanned
      </span>
      <progress aria-label="Deletion" value={totals.progress} />
      <Button onClick={() => controller.abort()}>Stop</Button>
    </div>
  );
}

interface BulkDeleteProps {
  readonly search: Search;
  /** False while the search field shows another pattern than that of `search`. */
  readonly isSearched: boolean;
  readonly onDone: () => void;
}

export function BulkDelete({ search, isSearched, onDone }: BulkDeleteProps) {
  const [run, setRun] = useState<Run>();
  const { database, pattern, type, prefix } = search;
  const start = async (form: FormData): Promise<string | Outcome> => {
    if (textOf(form, 'found') === '0') throw new Error('No matching key has been found.');
    const controller = new AbortController();
    const show = (totals: Totals): void => setRun({ totals, controller });
    show({ deleted: 0, failed: 0, progress: 0 });
    try {
      return await deleteAll(search, controller.signal, show);
    } finally {
      setRun(undefined);
      onDone();
    }
  };
  return (
    <Action
      button="Delete matching"
      variant="danger"
      title="Delete the matching keys"
      confirm="Delete"
      needs={['POST', '/v1/batch/delete']}
      disabledReason={isSearched ? undefined : 'Search for the new pattern first.'}
      run={start}
    >
      <p>
        All {type} keys of database {database} that match <code>{printable(pattern)}</code>
        {prefix && ' and start with '}
        {prefix && <code>{printable(prefix)}</code>} are deleted. This cannot be undone.
      </p>
      {pattern === '*' && !type && !prefix && (
        <Notice tone="warn">The search has no filter, so this empties the database.</Notice>
      )}
      {run === undefined ? <Preview search={search} /> : <Progress {...run} />}
    </Action>
  );
}
