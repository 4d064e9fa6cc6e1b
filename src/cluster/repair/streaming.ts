/**
 * Pulls keys from a peer that are missing or older locally. This covers everything replication did
 * not deliver: dropped writes, lost data, and newly owned partitions.
 *
 *   peer's keys and versions ─▶ local versions ─▶ older or absent ─▶ fetch from peer ─▶ merge
 *
 * Candidate keys come from a hash tree comparison (`repairSession.ts`) when the nodes mostly agree,
 * or from streaming, a paged scan of all the peer's keys, when this node has few of them.
 *
 * A key is fetched only if its version is above the local slot's eviction watermark, so deleted,
 * expired and evicted keys are not resurrected. The scan cursor stays valid while the peer is
 * running, so an interrupted stream can resume.
 */
import type { Timers } from '../../base/timers.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { entriesOf, type ScanEntry, type SendRequest, scanPages } from '../../pipeline/scan.js';
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_VERSION, OP_CLEAR } from '../../protocol/wire.js';
import {
  decodeReplicaResponse,
  isMerged,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
} from '../replication/replicaRequests.js';
import type { StreamPage, StreamRequest } from './operations.js';

export interface StreamDeps {
  readonly timers: Timers;
  /** Unix milliseconds. */
  readonly nowMs: () => number;
  /** Writes further than this in the future are deferred. Unlimited by default. */
  readonly maxSkewMs?: number;
  /** Sends a request to the peer's store. */
  readonly sendRemote: SendRequest;
  /** Sends a request to the local store. */
  readonly sendLocal: SendRequest;
  /** Fetches the latest CLEAR version that the peer knows; 0n if none. */
  readonly requestClearVersion: (callback: (version: bigint | undefined) => void) => void;
}

/** A `StreamRequest` with the extra page statistics that repair sessions need. */
export interface StreamOptions extends Omit<StreamRequest, 'source' | 'onPage'> {
  /** Set for newly owned partitions, where the local eviction watermark does not apply. */
  readonly ignoreWatermark?: boolean;
  readonly onPage: (page: StreamPage & FetchResult & { readonly keys: number }) => number;
}

/** The number and size of the items and tombstones applied locally. */
export interface FetchResult {
  readonly repaired: number;
  readonly bytes: number;
  /** Whether some keys remain unchecked because a request failed. */
  readonly failed: boolean;
  /**
   * The Unix time in milliseconds at which the first write deferred for its future timestamp
   * becomes acceptable; Infinity if none was deferred.
   */
  readonly deferredUntilMs: number;
}

const PAGE_KEYS = 512;
/** Maximum concurrent fetches. */
const FETCH_KEYS = 64;
/** After a batch larger than this, concurrency restarts at one. */
const FETCH_BYTES = 1024 * 1024;

/** Streams missing and newer keys from the peer. Never throws. */
export function streamFrom(deps: StreamDeps, options: StreamOptions): void {
  applyMissedClear(deps, ({ failed }) => {
    if (failed) options.done({ complete: false, cursor: options.cursor });
    else streamKeys(deps, options);
  });
}

function streamKeys(deps: StreamDeps, options: StreamOptions): void {
  const { shouldContinue, isWanted, onPage, done, ignoreWatermark = false } = options;
  let at = options.cursor;
  scanPages({
    timers: deps.timers,
    send: deps.sendRemote,
    cursor: options.cursor,
    pageKeys: PAGE_KEYS,
    shouldContinue,
    onPage: (page, next) => {
      const entries = entriesOf(page);
      const selected = entries.filter(({ key }) => isWanted(key));
      fetchMissing(deps, { listed: selected, ignoreWatermark, shouldContinue }, (fetched) => {
        if (!shouldContinue() || fetched.failed) {
          done({ complete: false, cursor: at });
          return;
        }
        at = page.cursor;
        next(onPage({ cursor: at, keys: entries.length, ...fetched }));
      });
    },
    done: (complete, cursor) => done({ complete, cursor }),
  });
}

/** Keys listed by the peer, and the options for checking them. */
export interface FetchRequest {
  readonly listed: readonly ScanEntry[];
  readonly ignoreWatermark: boolean;
  /** Whether the local copy has the same version but different contents. */
  readonly isTie?: (listed: ScanEntry) => boolean;
  readonly shouldContinue: () => boolean;
}

/** Fetches the listed keys that are absent or older locally. */
export function fetchMissing(
  deps: StreamDeps,
  { listed, ignoreWatermark, isTie = () => false, shouldContinue }: FetchRequest,
  done: (fetched: FetchResult) => void,
): void {
  mapConcurrently(listed, localLookup(deps), (local) => {
    const missing = listed.filter(
      (entry, at) => needsVersion(local[at], entry.version, ignoreWatermark) || isTie(entry),
    );
    const failed = local.includes(undefined);
    fetchAll(deps, missing, shouldContinue, (fetched) =>
      done(failed ? { ...fetched, failed } : fetched),
    );
  });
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

function localLookup({ sendLocal }: StreamDeps) {
  return ({ key }: ScanEntry, callback: (replica: ReplicaResponse | undefined) => void): void => {
    sendLocal(peekRequest(key, false), (response) =>
      callback(response && decodeReplicaResponse('', response)),
    );
  };
}

/**
 * Whether `replica` needs `version` of a key. The eviction watermark applies even if it has an
 * older tombstone: a restart with too little memory can load the tombstone but evict the later
 * write.
 */
export function needsVersion(
  replica: ReplicaResponse | undefined,
  version: bigint,
  ignoreWatermark: boolean,
): boolean {
  if (replica === undefined) return false;
  return (
    version > (replica.version ?? 0n) && (ignoreWatermark || version > replica.evictionWatermark)
  );
}

/** Fetches keys in batches, falling back to one at a time after large values or failures. */
function fetchAll(
  deps: StreamDeps,
  missing: readonly ScanEntry[],
  shouldContinue: () => boolean,
  done: (fetched: FetchResult) => void,
): void {
  const sum = { repaired: 0, bytes: 0, failed: false, deferredUntilMs: Number.POSITIVE_INFINITY };
  const step = (remaining: readonly ScanEntry[], count: number): void => {
    if (remaining.length === 0 || !shouldContinue()) {
      done({ ...sum, failed: remaining.length > 0 });
      return;
    }
    const batch = remaining.slice(0, count);
    const fetch = ({ key }: ScanEntry, callback: (result: KeyResult | undefined) => void): void =>
      fetchOne(deps, key, shouldContinue, callback);
    mapConcurrently(batch, fetch, (results) => {
      let bytes = 0;
      for (const result of results) {
        bytes += result?.bytes ?? 0;
        if (result?.bytes !== undefined) sum.repaired++;
        sum.deferredUntilMs = Math.min(
          sum.deferredUntilMs,
          result?.deferredUntilMs ?? Number.POSITIVE_INFINITY,
        );
      }
      sum.bytes += bytes;
      const retries = batch.filter((_, at) => results[at] === undefined);
      const rest = [...retries, ...remaining.slice(count)];
      if (count === 1 && retries.length > 0) done({ ...sum, failed: true });
      else if (retries.length > 0 || bytes > FETCH_BYTES) step(rest, 1);
      else step(rest, Math.min(FETCH_KEYS, count * 2));
    });
  };
  step(missing, FETCH_KEYS);
}

interface KeyResult {
  /** The size of the item or tombstone, if it was applied. */
  readonly bytes?: number;
  /** When a write with a future timestamp becomes acceptable, Unix ms. */
  readonly deferredUntilMs?: number;
}

/** Merge statuses that a retry would not change. */
const FINAL_STATUSES: readonly number[] = [STATUS.EXISTS, STATUS.TOO_LARGE, STATUS.NO_SPACE];

/** Fetches and merges one key. Calls back with undefined on failure or cancellation. */
function fetchOne(
  { sendRemote, sendLocal, nowMs, maxSkewMs = Number.POSITIVE_INFINITY }: StreamDeps,
  key: Uint8Array,
  shouldContinue: () => boolean,
  callback: (result: KeyResult | undefined) => void,
): void {
  sendRemote(peekRequest(key, true), (response) => {
    const replica = response && shouldContinue() ? decodeReplicaResponse('', response) : undefined;
    if (replica?.version === undefined) {
      callback(replica && {});
      return;
    }
    const dueMs = versionTimeMs(replica.version) - maxSkewMs;
    if (dueMs > nowMs()) {
      callback({ deferredUntilMs: dueMs });
      return;
    }
    sendLocal(mergeRequest(key, replica, nowMs()), (merged) => {
      if (merged?.status === STATUS.OK) callback({ bytes: key.length + replica.value.length });
      else callback(FINAL_STATUSES.includes(merged?.status ?? -1) ? {} : undefined);
    });
  });
}

export type ClearResult = Pick<FetchResult, 'failed' | 'deferredUntilMs'>;

function clearRequest(version: bigint): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_CLEAR, flags: FLAG_VERSION, version });
}

/**
 * Fetches the peer's latest CLEAR version and applies it locally. Never throws.
 *
 * CLEAR leaves no per-key tombstones, so comparing keys cannot detect a missed one. The cleared
 * keys would survive here and spread to new owners.
 */
export function applyMissedClear(deps: StreamDeps, done: (result: ClearResult) => void): void {
  const { requestClearVersion, sendLocal, nowMs, maxSkewMs = Number.POSITIVE_INFINITY } = deps;
  const finish = (failed: boolean, deferredUntilMs = Number.POSITIVE_INFINITY): void =>
    done({ failed, deferredUntilMs });
  requestClearVersion((version) => {
    const dueMs = versionTimeMs(version ?? 0n) - maxSkewMs;
    if (version === undefined) finish(true);
    else if (version === 0n) finish(false);
    else if (dueMs > nowMs()) finish(false, dueMs);
    else sendLocal(clearRequest(version), (response) => finish(!isMerged(response)));
  });
}
