/**
 * The one way in which keys move in bulk, for repair, refills, migrations and remote clusters. The
 * source walks a selection of its keys, and the target executes each page as it is:
 *
 *   the target lacks many ─▶ records ─▶ merged
 *   it lacks few          ─▶ offers ─▶ compared ─▶ the missing ones are fetched and merged
 *
 * Pages follow the order of a random hash, so each is a sample that decides the kind of later ones.
 * Several are under way (`transferWindow.ts`), but they are executed one at a time and in order.
 * The cursor stays valid while the source is running, so an interrupted transfer can resume.
 */

import { sumOf } from '../../base/sum.js';
import { interrupt, pause, type Task } from '../../base/task.js';
import { firstVersionAt } from '../../base/versionTime.js';
import {
  OFFERS,
  type Selection,
  selectsNothing,
  type WalkOutput,
  type WalkPage,
} from '../../pipeline/walk.js';
import { NO_SPACE_STATUSES, STATUS } from '../../protocol/status.js';
import { FIELD_BYTES, OP_MERGE, REQUEST_HEADER_BYTES } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import { execute, itemBytesOf, noticeFrame, OFFER, requestsOf, type StoreLink } from './batches.js';
import { PageReader, type ReadPage } from './pageReader.js';
import { type Applied, RecordFetcher, type RecordFetcherDeps } from './recordFetcher.js';
import { TransferWindow } from './transferWindow.js';

export interface TransferDeps extends RecordFetcherDeps {
  readonly source: StoreLink;
  /** The target's. */
  readonly store: Pick<Store, 'hasEvicted'>;
}

/** The result of a page, or of a part of it. */
export interface TransferStep extends Applied {
  /** Of the first page that is not complete yet. */
  readonly cursor: bigint;
  /** While values are fetched: the cursor after their pages, and the share that is here. */
  readonly page?: { readonly end: bigint; readonly share: number };
  /** The keys that the source has sent or offered, and the items that it has loaded for that. */
  readonly keys: number;
  readonly examinedKeys: number;
}

export interface TransferOptions {
  readonly selection: Selection;
  readonly cursor?: bigint | undefined;
  /** Begins with records. */
  readonly expectsMissing?: boolean;
  /** Also copies keys that the target may have evicted: those of new partitions, or in use. */
  readonly ignoresWatermark?: boolean | undefined;
  /** Ends the transfer early once this many keys were offered and none was copied. */
  readonly maxEqualKeys?: number | undefined;
  /** Nothing is merged once this returns false. */
  readonly shouldContinue: () => boolean;
  /** Returns the pause before the next step, in milliseconds. */
  readonly onStep: (step: TransferStep) => number;
}

/** From this share of missing keys on, sending all small values costs less than asking for them. */
const RECORDS_SHARE = 0.25;
/** A page with fewer keys is no sample. */
const SAMPLE_KEYS = 16;
const RECORD_OVERHEAD_BYTES = REQUEST_HEADER_BYTES + FIELD_BYTES;

/** Copies the selected keys that the target lacks. Returns 0, or the cursor of an early end. */
export function* transfer(deps: TransferDeps, options: TransferOptions): Task<bigint> {
  const { selection, shouldContinue, onStep, maxEqualKeys = Number.POSITIVE_INFINITY } = options;
  let { cursor = 0n, expectsMissing = false } = options;
  if (selectsNothing(selection)) return 0n;
  let totalKeys = 0;
  let totalCopied = 0;
  let fetching = { end: 0n, bytes: 0, totalBytes: 0 };
  const window = new TransferWindow(deps.clock);
  const fetcher = new RecordFetcher(deps, {
    window,
    shouldContinue,
    onBatch: ({ repaired, bytes, deferredUntilMs }) => {
      totalCopied += repaired;
      fetching.bytes += bytes;
      const page = { end: fetching.end, share: Math.min(1, fetching.bytes / fetching.totalBytes) };
      return onStep({ cursor, page, keys: 0, examinedKeys: 0, repaired, bytes, deferredUntilMs });
    },
  });
  // A merge does not look at the eviction watermark.
  const output = (): WalkOutput =>
    expectsMissing && (options.ignoresWatermark || !deps.store.hasEvicted)
      ? acceptableRecords(deps)
      : OFFERS;
  const reader = new PageReader(deps.source.send, window, { selection, cursor, output });
  do {
    const keysBefore = totalKeys;
    const copiedBefore = totalCopied;
    const pages: (ReadPage & Fetches)[] = [];
    fetching = { end: 0n, bytes: 0, totalBytes: 0 };
    // A fetch takes a round trip, so the pages of a window share one.
    do {
      const page = yield* reader.next();
      if (!shouldContinue()) interrupt();
      const { wanted, notices, ...step } = yield* applyPage(deps, options, page);
      pages.push({ ...page, wanted, notices });
      totalKeys += step.keys;
      totalCopied += step.repaired;
      fetching.end = page.cursor;
      fetching.totalBytes += sumOf(wanted, itemBytesOf);
      reader.valueBytes = fetching.totalBytes / pages.length;
      if (fetching.totalBytes === 0) cursor = page.cursor;
      yield* pause(deps.timers, onStep({ ...step, cursor }));
    } while (fetching.end !== cursor && fetching.end !== 0n && pages.length < reader.depth);
    yield* fetcher.fetch(pages.flatMap(({ wanted }) => wanted));
    for (const page of pages) {
      yield* execute(deps.target.sendBatch, noticeFrame(page.notices));
      reader.release(page);
    }
    const keys = totalKeys - keysBefore;
    if (keys >= SAMPLE_KEYS) expectsMissing = totalCopied - copiedBefore >= RECORDS_SHARE * keys;
    cursor = fetching.end;
  } while (cursor !== 0n && (totalCopied > 0 || totalKeys < maxEqualKeys));
  return cursor;
}

/** Records with future timestamps are only offered, and the fetcher defers them. */
function acceptableRecords({
  clock,
  maxSkewMs = Number.POSITIVE_INFINITY,
}: TransferDeps): WalkOutput {
  const limitMs = Math.floor(clock.nowMs() + maxSkewMs);
  return {
    kind: 'records',
    version: Number.isFinite(limitMs) ? firstVersionAt(limitMs) : undefined,
  };
}

interface Fetches {
  /** The requests whose keys must be fetched, and their notices, which came too early. */
  readonly wanted: readonly Uint8Array[];
  readonly notices: readonly Uint8Array[];
}

function* applyPage(
  { target, waitsForRoom }: TransferDeps,
  { selection, ignoresWatermark = false }: TransferOptions,
  { frame, examinedKeys }: WalkPage,
): Task<Fetches & Omit<TransferStep, 'cursor'>> {
  let repaired = 0;
  const statuses = yield* execute(target.sendBatch, frame, (_, { opcode, status }) => {
    if (opcode === OP_MERGE && status === STATUS.OK) repaired++;
  });
  // A record gets the first two statuses too. The fetcher retries one that has failed.
  const needsFetch = (status: number | undefined): boolean => {
    if (status === OFFER.equal || status === OFFER.newer) return false;
    if (status && NO_SPACE_STATUSES.includes(status)) return waitsForRoom !== undefined;
    return status !== OFFER.evicted || ignoresWatermark;
  };
  const requestsPerKey = selection.isInUseOnly ? 2 : 1;
  const isWanted = (index: number): boolean =>
    index % requestsPerKey === 0 && needsFetch(statuses[index]);
  const wanted = requestsOf(frame, isWanted);
  const notices = selection.isInUseOnly ? requestsOf(frame, (index) => isWanted(index - 1)) : [];
  const keys = statuses.length / requestsPerKey;
  const payloadBytes = frame.length - statuses.length * RECORD_OVERHEAD_BYTES;
  const bytes = repaired > 0 ? Math.round((payloadBytes * repaired) / keys) : 0;
  const deferredUntilMs = Number.POSITIVE_INFINITY;
  return { wanted, notices, keys, examinedKeys, repaired, bytes, deferredUntilMs };
}
