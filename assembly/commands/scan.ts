/**
 * SCAN: lists keys in table order, with bounded work per request.
 *
 *   cursor   63               16 15        0
 *            +------------------+----------+
 *            | bucket           | position |    position: entries of its chain already visited
 *            +------------------+----------+
 *
 * A key that exists throughout the scan is always returned, because entries never move and chains
 * grow at the front, which only pushes unvisited entries further back. A key that is deleted and
 * set again may be returned twice or not at all.
 *
 * It lists the database of its prefix. With PEEK, used by peers, it lists all databases, tombstones
 * are included, and each key is followed by its version and its value fingerprint
 * (`fingerprint.ts`). With PEEK and WITH_META, only live keys are listed, and the length of the
 * value takes the place of the fingerprint.
 */
import { copyBytes, sameBytes } from "../base/bytes";
import { COUNTER_SCAN_ERROR, COUNTER_SCAN_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import { BUCKET_BYTES, LINE_BYTES, tableAt, tableBuckets } from "../base/layout";
import {
  FIELD_BYTES, FLAG_CURSOR, FLAG_LIMIT, FLAG_PEEK, FLAG_WITH_META, RESPONSE_CURSOR,
  SCAN_LIMIT_DEFAULT, SCAN_LIMIT_MAX, STATUS_BAD_REQUEST, STATUS_OK,
} from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { STATE_LIVE, itemDatabase, itemKeyAt, itemKeyLength, itemState } from "../memory/item";
import { isAlive, isVisibleToPeers, replicatedVersion, valueLength } from "../memory/itemStatus";
import { isStub, stubLength } from "../memory/stub";
import {
  BUCKET_LINK, ENTRY_BYTES, belongsToOtherChain, entryItem, isTentative, loadEntry, overflowOf,
  peekItem,
} from "../table/table";
import { valueFingerprint } from "./fingerprint";
import { DONE } from "./outcome";
import { field, has, keyAt, keyLength } from "./request";
import { respond, respondStatus, scratchAt } from "./response";

const FINGERPRINT_BYTES: u32 = 4;
const POSITION_BITS: u64 = 16;
const POSITION_MASK: u64 = 0xffff;
/** The most buckets visited per request. */
const BUCKETS_MAX: u32 = 8192;
/** The buckets whose items are prefetched together. */
const PREFETCH_BUCKETS: u32 = 8;
/** The work budget charged per bucket; a keyed request costs 1. */
const BUCKET_COST: u32 = 2;
/** A request stops at this body size, so that one more key still fits a nearly full outbox. */
const BODY_BYTES_TARGET: u32 = 176 << 10;

/** The state of the current scan. */
let bucket: u32 = 0;
let chainPosition: u32 = 0;
let bodyAt: u32 = 0;
let bodyBytes: u32 = 0;
let keysLeft: u32 = 0;
/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

/** Responds with the next keys after the request's cursor. */
export function scan(): u32 {
  const cursor: u64 = has(FLAG_CURSOR) ? field(FLAG_CURSOR) : 0;
  const limit: u64 = has(FLAG_LIMIT) ? field(FLAG_LIMIT) : u64(SCAN_LIMIT_DEFAULT);
  if ((cursor >> POSITION_BITS) >= u64(tableBuckets) || limit == 0 || limit > u64(SCAN_LIMIT_MAX)) {
    count(COUNTER_SCAN_ERROR);
    respondStatus(STATUS_BAD_REQUEST);
    return DONE;
  }
  bucket = u32(cursor >> POSITION_BITS);
  chainPosition = u32(cursor & POSITION_MASK);
  keysLeft = u32(limit);
  bodyBytes = 0;
  // Keys are collected in scratch space and moved behind the header once their size is known.
  bodyAt = scratchAt();
  const first = bucket;
  const bucketEnd = min<u32>(bucket + BUCKETS_MAX, tableBuckets);
  for (; bucket < bucketEnd; bucket++, chainPosition = 0) {
    if ((bucket - first) % PREFETCH_BUCKETS == 0) prefetchItems(bucketEnd);
    if (!scanChain()) break;
  }
  chargeBudget((bucket - first) * BUCKET_COST);
  const next: u64 =
    bucket == tableBuckets ? 0 : (u64(bucket) << POSITION_BITS) | u64(chainPosition);
  const fieldsAt = respond(STATUS_OK, RESPONSE_CURSOR, 0, bodyBytes);
  assert(fieldsAt + FIELD_BYTES <= bodyAt);
  store<u64>(fieldsAt, next);
  memory.copy(fieldsAt + FIELD_BYTES, bodyAt, bodyBytes);
  count(COUNTER_SCAN_OK);
  return DONE;
}

/**
 * Loads the items of the next buckets, so that their cache misses overlap. With PEEK, that includes
 * the start of the value, for its fingerprint. An empty entry loads the arena's header.
 */
function prefetchItems(bucketEnd: u32): void {
  const stride: u32 = has(FLAG_PEEK) ? LINE_BYTES : 16;
  const end = tableAt + min<u32>(bucket + PREFETCH_BUCKETS, bucketEnd) * BUCKET_BYTES;
  let loaded: u64 = 0;
  for (let home = tableAt + bucket * BUCKET_BYTES; home < end; home += BUCKET_BYTES) {
    for (let at = home; at < home + BUCKET_LINK; at += ENTRY_BYTES) {
      const item = peekItem(at);
      loaded += load<u64>(item) + load<u64>(item + stride) + load<u64>(item + 2 * stride);
    }
  }
  sink += loaded;
}

function storedLength(item: u32): u32 {
  return isStub(item) ? stubLength(item) : valueLength(item);
}

/** Appends the chain's keys from `chainPosition` on; returns false when a limit is reached. */
function scanChain(): bool {
  const home = tableAt + bucket * BUCKET_BYTES;
  let from = home;
  let position: u32 = 0;
  do {
    const end = from + BUCKET_LINK;
    for (let at = from; at < end; at += ENTRY_BYTES, position++) {
      if (position < chainPosition) continue;
      if (keysLeft == 0 || bodyBytes >= BODY_BYTES_TARGET) {
        chainPosition = position;
        return false;
      }
      append(loadEntry(at), home, from);
    }
    from = overflowOf(from);
  } while (from);
  return true;
}

/**
 * Appends an entry's key if it is visible and has the request's prefix. Keys of other chains in a
 * shared overflow bucket are skipped.
 */
function append(entry: u64, home: u32, from: u32): void {
  if (entry == 0) return;
  const item = entryItem(entry);
  if (belongsToOtherChain(item, from, home)) return;
  if (isTentative(entry) && itemState(item) != STATE_LIVE) return;
  const length = itemKeyLength(item);
  if (length < keyLength || !sameBytes(itemKeyAt(item), keyAt, keyLength)) return;
  if (!has(FLAG_PEEK) && itemDatabase(item) != databaseOf(keyAt, keyLength)) return;
  if (has(FLAG_PEEK) && !has(FLAG_WITH_META) ? !isVisibleToPeers(item) : !isAlive(item)) return;
  const to = bodyAt + bodyBytes;
  store<u16>(to, u16(length));
  copyBytes(to + 2, itemKeyAt(item), length);
  bodyBytes += 2 + length;
  keysLeft--;
  if (!has(FLAG_PEEK)) return;
  store<u64>(to + 2 + length, replicatedVersion(item));
  const last = has(FLAG_WITH_META) ? storedLength(item) : valueFingerprint(item);
  store<u32>(to + 2 + length + FIELD_BYTES, last);
  bodyBytes += FIELD_BYTES + FINGERPRINT_BYTES;
}
