/**
 * Gives a store the keys that another owner has in use, with what its eviction policy knows of them
 * (docs/adr/0072-owners-learn-of-reads.md):
 *
 *   notices ─▶ the keys that the store lacks ─▶ copy them ─▶ their notices again
 *
 * The eviction watermark does not apply, because the store evicted these keys by mistake. A copy is
 * a merge, so it passes neither a tombstone nor a clear.
 */
import type { KeyFilter, Page, SendRequest } from '../../pipeline/scan.js';
import { scanPages, selectEntries } from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_PEEK, FLAG_USAGE, OP_GET } from '../../protocol/wire.js';
import { type Batch, frameFor, type SendBatch } from './batches.js';
import type { RecordFetcher, RecordFetcherDeps } from './recordFetcher.js';

/** A page's copies get their usage only at its end, and until then are the first to be evicted. */
const PAGE_KEYS = 2048;

/** Sends a page's `entries` as read notices. Calls back with those whose keys the store lacks. */
export function sendNotices(
  send: SendBatch,
  page: Page,
  entries: readonly number[],
  done: (absent: number[]) => void,
): void {
  const absent: number[] = [];
  const frame = frameFor(page, entries, OP_GET, FLAG_PEEK | FLAG_USAGE);
  const onResponse: Batch['onResponse'] = (index, { status }) => {
    if (status === STATUS.NOT_FOUND) absent.push(entries[index] as number);
  };
  if (entries.length === 0) done(absent);
  else send({ frame, onResponse, done: () => done(absent) });
}

/**
 * Pulls the wanted keys that a peer has in use. Never throws, and reports no failure: what it
 * misses is no lost write, and arrives with later notices.
 *
 * Callers run it before they copy the peer's other keys, and again afterwards. Those may not all
 * fit, and a policy that goes by recency then evicts the keys that came first.
 */
export function pullKeysInUse(
  { timers, sendRemote, sendLocalBatch }: RecordFetcherDeps & { readonly sendRemote: SendRequest },
  fetcher: RecordFetcher,
  isWanted: KeyFilter,
  shouldContinue: () => boolean,
  done: () => void,
): void {
  scanPages({
    timers,
    send: sendRemote,
    pageKeys: PAGE_KEYS,
    isInUseOnly: true,
    shouldContinue,
    onPage: (page, next) =>
      sendNotices(sendLocalBatch, page, selectEntries(page, isWanted), (absent) =>
        fetcher.fetch(page, absent, () => sendNotices(sendLocalBatch, page, absent, () => next(0))),
      ),
    done,
  });
}
