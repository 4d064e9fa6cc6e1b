/**
 * A client's scan lists no evicted key, and the client may delete all that it lists. An unlisted
 * key must then come back neither from a peer nor from the data log. So a scan leaves two traces:
 *
 * - Each page adds its prefix to H_SCANNED_PREFIXES, from where the host tells the peers.
 * - The last page logs a purge of the prefix, if the saved resident set may have keys that have
 *   been evicted since. That record counts until the host has saved the set again.
 */
import {
  FEED_LOG, H_CLIENT_SCANS, H_FEED_CONSUMERS, H_LOGGED_SCANS, H_SCANNED_PREFIXES, SCANNED_PREFIXES,
} from "../base/layout";
import { readOnlyStatus } from "../base/readOnly";
import { STATUS_OK } from "../base/wire";
import { isDurable } from "../memory/quota";
import { highestVersion, recordIssued } from "../memory/version";
import { preparePrefixPurge, publishRecord } from "../table/feed";
import { hasUnsavedEvictions } from "../table/incompleteDatabases";

/** For these, see `src/base/scannedPrefix.ts`. */
const ANY_PREFIX: u32 = 1;
const LENGTH_MAX: u32 = 31;
const FNV_BASIS: u32 = 0x811c9dc5;
const FNV_PRIME: u32 = 0x01000193;

export function noteScannedPrefix(database: u32, prefixAt: u32, prefixBytes: u32): void {
  if (isDurable(database)) return;
  const length = min<u32>(prefixBytes, LENGTH_MAX);
  let hash = (FNV_BASIS ^ database) * FNV_PRIME;
  for (let n: u32 = 0; n < length; n++) hash = (hash ^ u32(load<u8>(prefixAt + n))) * FNV_PRIME;
  addWord((hash << 6) | (LENGTH_MAX + 1) | length);
  atomic.add<u32>(H_CLIENT_SCANS, 1);
  atomic.notify(H_CLIENT_SCANS, 1);
}

function addWord(word: u32): void {
  for (let n: u32 = 0; n < SCANNED_PREFIXES; n++) {
    const found = atomic.cmpxchg<u32>(H_SCANNED_PREFIXES + (n << 2), 0, word);
    if (found == 0 || found == word) return;
  }
  atomic.store<u32>(H_SCANNED_PREFIXES, ANY_PREFIX);
}

/** Whether a start might load keys that a scan of the database would not list now. */
export function mustLogScan(database: u32): bool {
  return hasUnsavedEvictions(database) && !isDurable(database)
    && (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_LOG) != 0;
}

/**
 * Returns false if the feed is full. The record gets a version of its own, by which recovery tells
 * whether the resident set was saved after it.
 */
export function logScan(prefixAt: u32, prefixBytes: u32): bool {
  // A log that takes no writes must not stop scans, and no delete can follow them.
  if (readOnlyStatus == STATUS_OK) {
    const version = recordIssued(highestVersion() + 1);
    if (!preparePrefixPurge(prefixAt, min<u32>(prefixBytes, LENGTH_MAX), version)) return false;
    publishRecord();
  }
  atomic.add<u32>(H_LOGGED_SCANS, 1);
  return true;
}
