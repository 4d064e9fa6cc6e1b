/**
 * A node can become the owner of a partition again before `cleanup.ts` has dropped its old copies.
 * It has missed the writes in between, and a stream cannot bring those that the source has evicted
 * since. So the copies of such keys are dropped first.
 */
import { scanPages, selectEntries } from '../../pipeline/scan.js';
import { FLAG_VERSION, OP_PURGE } from '../../protocol/wire.js';
import { frameFor } from './batches.js';
import type { StreamDeps } from './streaming.js';
import { compareVersions } from './versionComparison.js';

const PAGE_KEYS = 4096;

/** Drops the local keys of `isLeftover` that the source may have evicted. Never throws. */
export function dropEvictedLeftovers(
  { timers, sendLocal, sendLocalBatch, sendRemoteBatch }: StreamDeps,
  isLeftover: (key: Uint8Array) => boolean,
  shouldContinue: () => boolean,
  done: () => void,
): void {
  scanPages({
    timers,
    send: sendLocal,
    pageKeys: PAGE_KEYS,
    shouldContinue,
    onPage: (page, next) => {
      const entries = selectEntries(page, (bytes, at, end) => isLeftover(bytes.subarray(at, end)));
      compareVersions(sendRemoteBatch, page, entries, false, ({ evicted }) => {
        const frame = frameFor(page, evicted, OP_PURGE, FLAG_VERSION);
        if (evicted.length === 0) next(0);
        else sendLocalBatch({ frame, onResponse: () => {}, done: () => next(0) });
      });
    },
    done,
  });
}
