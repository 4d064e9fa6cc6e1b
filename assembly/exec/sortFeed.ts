/**
 * Sorts the small puts and removes of a feed by route, which is a set of peers, and encodes them as
 * the MERGE requests of `src/cluster/replication/replicatedWrite.ts`. The host then copies whole
 * batches, and reads only the other records itself.
 *
 *   area    0 the route of each routing slot, a u8; 0 = the host has not set it
 *           SORT_FILLED_AT: the routes whose batches have requests, a u8 each, ended by 0
 *           then the batch of route n, at n x SORT_BATCH_BYTES behind SORT_FILLED_AT
 *   batch   0 bytes u32 | 4 requests u32 | 8 the requests, whose ids are 0
 *
 * An arena has one area, which only the replicator's thread uses.
 */
import { copyVectors } from "../base/bytes";
import { databaseOf } from "../base/database";
import { RECORD_HEADER_BYTES, feedBytes_, feedRing } from "../base/layout";
import { SLOTS, slotOf, slotOfDatabase } from "../base/slot";
import {
  FIELD_BYTES, FLAG_EXPIRY, FLAG_TOMBSTONE, FLAG_VERSION, OP_MERGE, REQUEST_HEADER_BYTES,
} from "../base/wire";
import {
  RECORD_ENCODING, RECORD_EXPIRY, RECORD_FILLER, RECORD_KEY_LENGTH, RECORD_KIND, RECORD_ORIGIN,
  RECORD_PUT, RECORD_REMOVE, RECORD_VALUE_LENGTH, RECORD_VERSION,
} from "../table/feed";

export const SORT_FILLED_AT: u32 = SLOTS;
export const SORT_BATCH_BYTES: u32 = 16 << 10;
export const SORT_REQUESTS_AT: u32 = 8;

/** Appends the request for `record` to `batch`. Returns false if it does not fit. */
@inline
function appendMerge(batch: u32, record: u32, tombstoneExpiryMs: u64): bool {
  const isRemoval = u32(load<u8>(record, RECORD_KIND)) == RECORD_REMOVE;
  let expiryMs = load<u64>(record, RECORD_EXPIRY);
  if (isRemoval && expiryMs == 0) expiryMs = tombstoneExpiryMs;
  const keyLength = u32(load<u16>(record, RECORD_KEY_LENGTH));
  const dataBytes = keyLength + load<u32>(record, RECORD_VALUE_LENGTH);
  const keyAt = REQUEST_HEADER_BYTES + (expiryMs != 0 ? 2 * FIELD_BYTES : FIELD_BYTES);
  const size = keyAt + dataBytes;
  const used = load<u32>(batch);
  if (SORT_REQUESTS_AT + used + size > SORT_BATCH_BYTES) return false;
  const at = batch + SORT_REQUESTS_AT + used;
  const flags = FLAG_VERSION | (expiryMs != 0 ? FLAG_EXPIRY : 0) | (isRemoval ? FLAG_TOMBSTONE : 0);
  const encoding = isRemoval ? 0 : u32(load<u8>(record, RECORD_ENCODING));
  // The header is drawn in `wire.ts`.
  store<u64>(at, u64(size));
  store<u32>(at, OP_MERGE, 8);
  store<u32>(at, flags | (keyLength << 16), 12);
  store<u32>(at, encoding << 16, 16);
  store<u64>(at, load<u64>(record, RECORD_VERSION), REQUEST_HEADER_BYTES);
  if (expiryMs != 0) store<u64>(at, expiryMs, REQUEST_HEADER_BYTES + FIELD_BYTES);
  copyVectors(at + keyAt, record + RECORD_HEADER_BYTES, dataBytes);
  store<u32>(batch, used + size);
  store<u32>(batch, load<u32>(batch, 4) + 1, 4);
  return true;
}

/**
 * Reads the feed of `lane` from `position` up to `head`, or for about `maxBytes`, and returns the
 * position of the first record that it has left to the host. It skips the records of peers, and the
 * puts and removes of the `skipped` databases. `skipped` and `unsharded` are masks. The batches
 * must be empty.
 */
export function sortFeed(
  area: u32, lane: u32, position: u32, head: u32, maxBytes: u32, skipped: u32, unsharded: u32,
  tombstoneExpiryMs: f64,
): u32 {
  const ring = feedRing(lane);
  const start = position;
  let filled = area + SORT_FILLED_AT;
  let record: u32 = 0;
  for (; position != head && position - start < maxBytes; position += load<u32>(record)) {
    record = ring + (position & (feedBytes_ - 1));
    const kind = u32(load<u8>(record, RECORD_KIND));
    // The host passes a filler, so that its size does not count as work.
    if (kind == RECORD_FILLER) break;
    if (load<u16>(record, RECORD_ORIGIN) != 0) continue;
    if (kind != RECORD_PUT && kind != RECORD_REMOVE) break;
    const keyAt = record + RECORD_HEADER_BYTES;
    const keyLength = u32(load<u16>(record, RECORD_KEY_LENGTH));
    const database = databaseOf(keyAt, keyLength);
    if ((skipped >> database) & 1) continue;
    const slot = (unsharded >> database) & 1 ? slotOfDatabase(database) : slotOf(keyAt, keyLength);
    const route = u32(load<u8>(area + slot));
    const batch = area + SORT_FILLED_AT + route * SORT_BATCH_BYTES;
    if (route == 0 || !appendMerge(batch, record, u64(tombstoneExpiryMs))) break;
    if (load<u32>(batch, 4) == 1) store<u8>(filled++, route);
  }
  store<u8>(filled, 0);
  return position;
}
