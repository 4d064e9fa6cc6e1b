/**
 * Pulls keys from a peer that are missing or older locally. This covers everything replication did
 * not deliver: dropped writes, lost data, and newly owned partitions.
 *
 *   peer's keys and versions ─▶ local versions ─▶ older or absent ─▶ fetch from peer ─▶ merge
 *
 * Each step handles a batch of keys in one frame (`versionComparison.ts`, `recordFetcher.ts`).
 * Candidate keys come from a hash tree comparison (`repairSession.ts`) when the nodes mostly agree,
 * or from streaming, a paged scan of all the peer's keys, when this node has few of them.
 *
 * A key is fetched only if its version is above the local slot's eviction watermark, so deleted,
 * expired and evicted keys are not resurrected. The scan cursor stays valid while the peer is
 * running, so an interrupted stream can resume.
 */
import { type ClearVersions, clearVersionOf, databaseOf, NO_CLEARS } from '../../base/databases.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { type KeyFilter, type SendRequest, scanPages, selectEntries } from '../../pipeline/scan.js';
import { isMerged, replicatedClearRequest } from '../replication/replicaRequests.js';
import { pullKeysInUse } from './keysInUse.js';
import type { StreamPage, StreamRequest } from './operations.js';
import { type Applied, RecordFetcher, type RecordFetcherDeps } from './recordFetcher.js';
import { compareVersions } from './versionComparison.js';

export interface StreamDeps extends RecordFetcherDeps {
  /** Sends a request to the peer's store. */
  readonly sendRemote: SendRequest;
  /** Sends a request to the local store. */
  readonly sendLocal: SendRequest;
  /** Fetches the latest clears that the peer knows. */
  readonly requestClearVersions: (callback: (versions: ClearVersions | undefined) => void) => void;
}

/** A `StreamRequest` with the extra page statistics that repair sessions need. */
export interface StreamOptions extends Omit<StreamRequest, 'source' | 'onPage'> {
  /** Set for newly owned partitions, where the local eviction watermark does not apply. */
  readonly ignoreWatermark?: boolean;
  /** Also takes over the peer's keys in use; see `pullKeysInUse`. */
  readonly pullsKeysInUse?: boolean;
  /** Keys that these clears have removed are skipped. */
  readonly cleared?: ClearVersions;
  readonly onPage: (page: StreamPage & Applied & { readonly keys: number }) => number;
}

const PAGE_KEYS = 4096;
const NOTHING_APPLIED = { repaired: 0, bytes: 0, deferredUntilMs: Number.POSITIVE_INFINITY };

/** Streams missing and newer keys from the peer. Never throws. */
export function streamFrom(deps: StreamDeps, options: StreamOptions): void {
  applyMissedClear(deps, ({ failed }) => {
    if (failed) options.done({ complete: false, cursor: options.cursor });
    else streamKeys(deps, options);
  });
}

function streamKeys(deps: StreamDeps, options: StreamOptions): void {
  const { shouldContinue, isWanted, onPage, done, ignoreWatermark = false } = options;
  const { cleared = NO_CLEARS } = options;
  let cursor = options.cursor;
  const fetcher = new RecordFetcher(deps, {
    shouldContinue,
    // A page of large values is far more than the rate limit allows at once.
    onBatch: ({ repaired, bytes, deferredUntilMs }) =>
      onPage({ cursor, keys: 0, repaired, bytes, deferredUntilMs }),
  });
  const isListed: KeyFilter = (bytes, start, end) => isWanted(bytes.subarray(start, end));
  const pull = (next: () => void): void =>
    options.pullsKeysInUse ? pullKeysInUse(deps, fetcher, isListed, shouldContinue, next) : next();
  const scan: Parameters<typeof scanPages>[0] = {
    timers: deps.timers,
    send: deps.sendRemote,
    cursor,
    pageKeys: PAGE_KEYS,
    shouldContinue,
    onPage: (page, next) => {
      let keys = 0;
      const view = new DataView(page.body.buffer, page.body.byteOffset, page.body.byteLength);
      const wanted = selectEntries(page, (bytes, start, end) => {
        keys++;
        const clearVersion = clearVersionOf(cleared, databaseOf(bytes, start, end));
        if (clearVersion > 0n && view.getBigUint64(end, true) <= clearVersion) return false;
        return isListed(bytes, start, end);
      });
      compareVersions(deps.sendLocalBatch, page, wanted, ignoreWatermark, ({ missing, known }) => {
        fetcher.fetch(page, missing, (isComplete) => {
          if (!isComplete || missing.length + known.length < wanted.length || !shouldContinue()) {
            done({ complete: false, cursor });
            return;
          }
          cursor = page.cursor;
          next(onPage({ cursor, keys, ...NOTHING_APPLIED }));
        });
      });
    },
    done: (complete, stoppedAt) =>
      complete ? pull(() => done({ complete, cursor: 0n })) : done({ complete, cursor: stoppedAt }),
  };
  pull(() => scanPages(scan));
}

/** Runs `task` on all items concurrently, then calls back with the results in order. */
export function mapConcurrently<T, R>(
  items: readonly T[],
  task: (item: T, callback: (result: R) => void) => void,
  done: (results: R[]) => void,
): void {
  const results: R[] = new Array(items.length);
  let remaining = items.length;
  if (remaining === 0) done(results);
  for (const [at, item] of items.entries()) {
    task(item, (result) => {
      results[at] = result;
      if (--remaining === 0) done(results);
    });
  }
}

interface ClearResult extends Pick<Applied, 'deferredUntilMs'> {
  /** Whether the peer's clears could not be fetched, or one of them could not be applied. */
  readonly failed: boolean;
}

/**
 * Fetches the peer's latest clears and applies them locally. Never throws.
 *
 * CLEAR leaves no per-key tombstones, so comparing keys cannot detect a missed one. The cleared
 * keys would survive here and spread to new owners.
 */
export function applyMissedClear(deps: StreamDeps, done: (result: ClearResult) => void): void {
  const { requestClearVersions, sendLocal, clock, maxSkewMs = Number.POSITIVE_INFINITY } = deps;
  requestClearVersions((versions) => {
    let deferredUntilMs = Number.POSITIVE_INFINITY;
    const requests: Uint8Array[] = [];
    for (const [target, version] of versions?.entries() ?? []) {
      if (version === 0n) continue;
      const dueMs = versionTimeMs(version) - maxSkewMs;
      if (dueMs > clock.nowMs()) deferredUntilMs = Math.min(deferredUntilMs, dueMs);
      else requests.push(replicatedClearRequest(target, version));
    }
    mapConcurrently<Uint8Array, boolean>(
      requests,
      (request, callback) => sendLocal(request, (response) => callback(isMerged(response))),
      (merged) =>
        done({ failed: versions === undefined || merged.includes(false), deferredUntilMs }),
    );
  });
}
