/**
 * The change feed: a ring per lane in which it publishes its writes. It has up to two consumers,
 * the data log and replication, each with its own tail; the slower one determines the free space.
 * The change stream reads behind the tail of replication, also on a node without peers.
 * Without consumers it costs one load per write.
 *
 *   record   0 size u32, padded to 8 | 4 kind u8 | 5 encoding u8 | 6 key length u16
 *            8 version u64 | 16 expiry u64, Unix ms, 0 = never | 24 value length u32
 *            28 origin u16 | 30 tie u16 | 32 key | value
 *
 * The origin is 0 for a local write, and nonzero for one received from a peer, which is not
 * replicated again. `tie` is 1 if the put replaces another value of the same version, which the
 * disk tier must not load again.
 *
 * The edit of a tree has a record that applies only to the state that it names:
 *
 *   value    0 ticket u64 | 8 previous version u64 | 16 previous digest u32 | 20 new digest u32
 *            24 operations
 *
 * That of a renewal (`renewal.ts`) is replicated like an edit, and told from one by its length:
 *
 *   value    0 ticket u64 | 8 base version u64 | 16 digest u32
 *
 * Edits of one key may be in different feeds. Each takes its ticket between reserving its record
 * and its compare-and-swap, so a key's tickets increase, and a consumer can restore their order.
 *
 * Head and tail are byte positions that only grow, modulo 2^32; the ring size is a power of two.
 * Records never wrap: a FILLER record pads the end of the ring, also when an empty ring restarts at
 * its front.
 *
 * A ring has room for the largest value that a peer may send, but the memory plan has only its
 * front, the window. So the ring also restarts at the end of the window, unless a record is too
 * large for that, and the pages behind it stay untouched.
 *
 * A record is written before its change is applied and published afterwards, so no change lacks a
 * record. If the ring is full the write is deferred without being applied. L_FEED_PREPARED tells
 * `recoverLane` where the record of a thread that died in between ends. That record is published if
 * the table shows the change, and dropped otherwise. A record's size stays 0 until it is complete,
 * because stale ring contents are client-controlled and could pass for a record.
 */
import { copyBytes, copyVectors } from "../base/bytes";
import { COUNTER_FEED_DEFERRED, count } from "../base/counters";
import { CLEAR_ALL, databaseOf } from "../base/database";
import {
  FEED_KEYS_ONLY, FEED_LOG, FEED_PEERS, FEED_WATCH, H_FEED_CONSUMERS, H_TICKET, L_CACHE_RECORDS,
  L_EDITED, L_FEED_FILLER, L_FEED_HEAD, L_FEED_PEERS_TAIL, L_FEED_PREPARED, L_FEED_TAIL,
  RECORD_HEADER_BYTES, feedAt_, feedBytes_, feedRing, feedWindowBytes, laneAt, laneBlock,
} from "../base/layout";
import { PERMISSION_PEER } from "../base/permissions";
import {
  ENCODING_PART, STATUS_BUSY, STATUS_NO_SPACE, STATUS_OK, TYPE_SIBLINGS,
} from "../base/wire";
import { isBeyondHorizon } from "../memory/expiryHorizon";
import { hashKey, hashOfItem } from "../memory/hash";
import {
  ITEM_TOMBSTONE, itemDatabase, itemExpiryMs, itemFlags, itemKeyAt, itemKeyLength, itemKind,
  itemVersion, renewedBase, renewedDigest,
} from "../memory/item";
import { compareValue, copyValue, valueLength } from "../memory/itemStatus";
import { isPart } from "../memory/packed";
import { fitsArena } from "../memory/pendingItem";
import { durableDatabases, isDurable, isDurableItem } from "../memory/quota";
import { RENEWAL_MIN_BYTES, recordedDigest } from "../memory/renewal";
import { headBaseVersion, headDigest, isDraft, isTree, wasSeen } from "../memory/treeNode";
import {
  floorVersion, nowMs, raiseClearVersion, setReplicated, targetVersion,
} from "../memory/version";
import { beginDurableWrite, endDurableWrite } from "./consistentCut";
import { isLocking } from "./keyLocks";
import { entryItem, find, findItem, foundEntry } from "./table";

export const RECORD_FILLER: u32 = 0;
export const RECORD_PUT: u32 = 1;
export const RECORD_REMOVE: u32 = 2;
export const RECORD_CLEAR: u32 = 3;
/** Cleanup dropped a key that this node no longer owns. Kind 4 occurs only in files. */
export const RECORD_PURGE: u32 = 5;
/** The encoding of a purge whose key is the prefix of a scan. */
const PURGE_OF_PREFIX: u32 = 1;
export const RECORD_EDIT: u32 = 7;
/** A part of a collection. The last one, which changes the key, is a put. */
export const RECORD_PART: u32 = 8;
export const RECORD_RENEWAL: u32 = 10;

export const EDIT_PREVIOUS_VERSION: u32 = 8;
export const EDIT_PREVIOUS_DIGEST: u32 = 16;
export const EDIT_NEW_DIGEST: u32 = 20;
export const EDIT_HEADER_BYTES: u32 = 24;
export const RENEWAL_BYTES: u32 = 20;
/** The origin of a record that repeats a value for the disk tier: see `checkpoint.ts`. */
export const ORIGIN_CHECKPOINT: u32 = 1;

/** An empty ring restarts at its front once its head is past this offset. */
export const FEED_FRONT_BYTES: u32 = 1 << 20;

/**
 * A follower of a durable database that has lost a value before its renewal arrives must have all
 * its keys compared. So a value that is this close to its expiry is recorded whole.
 */
const RENEWAL_MARGIN_MS: u64 = 10000;

export const RECORD_KIND: u32 = 4;
export const RECORD_ENCODING: u32 = 5;
export const RECORD_KEY_LENGTH: u32 = 6;
export const RECORD_VERSION: u32 = 8;
export const RECORD_EXPIRY: u32 = 16;
export const RECORD_VALUE_LENGTH: u32 = 24;
export const RECORD_ORIGIN: u32 = 28;
const RECORD_TIE: u32 = 30;

/**
 * Whether the feed has consumers. Read once per batch, so that a prepared record is always
 * published.
 */
export let isFeedEnabled: bool = false;
/** Whether replication is a consumer; read together with `isFeedEnabled`. */
export let isReplicating: bool = false;
let batchConsumers: u32 = 0;
/** The origin of the next record. */
let origin: u32 = 0;
let tiedVersion: u64 = 0;
/** Whether the first record of the running commit starts at the front of the ring. */
let restartsCommit: bool = false;

@inline
export function readFeedConsumers(): void {
  const consumers = atomic.load<u32>(H_FEED_CONSUMERS);
  batchConsumers = consumers;
  isFeedEnabled = consumers != 0;
  isReplicating = (consumers & FEED_PEERS) != 0;
  setReplicated(isReplicating);
}

/** Sets the origin of subsequent records: 0 for this node. */
@inline
export function setOrigin(from: u32): void {
  origin = from;
}

/** Marks subsequent puts of this version as ties: 0 for none. */
@inline
export function setTiedVersion(version: u64): void {
  tiedVersion = version;
}

/** Sets the consumers as a mask of FEED_* bits. A nonzero mask requires feed rings. */
export function setFeedConsumers(consumers: u32): void {
  assert(consumers == 0 || feedBytes_ != 0);
  atomic.store<u32>(H_FEED_CONSUMERS, consumers);
}

/**
 * The tail of the slower consumer. A new consumer sets its bit and then moves its tail to the head,
 * so the mask is re-read for every record: anything written without regard to that consumer lies
 * before its tail. If the last consumer has left during this batch, its tail still applies.
 */
@inline
function slowerTail(head: u32): u32 {
  const current = atomic.load<u32>(H_FEED_CONSUMERS);
  const consumers = current == 0 ? batchConsumers : current;
  const log = atomic.load<u32>(laneAt, L_FEED_TAIL);
  if ((consumers & (FEED_PEERS | FEED_WATCH)) == 0) return log;
  const peers = atomic.load<u32>(laneAt, L_FEED_PEERS_TAIL);
  if ((consumers & FEED_LOG) == 0) return peers;
  return head - log > head - peers ? log : peers;
}

@inline
export function recordBytes(keyLength: u32, length: u32): u32 {
  return (RECORD_HEADER_BYTES + keyLength + length + 7) & ~7;
}

/** How many bytes of a value of `length` bytes its record holds. */
@inline
export function recordedLength(length: u32): u32 {
  return batchConsumers & FEED_KEYS_ONLY ? 0 : length;
}

/** Whether a record of this shape could ever be published. */
@inline
export function fitsFeed(keyLength: u32, length: u32): bool {
  return !isFeedEnabled || recordBytes(keyLength, recordedLength(length)) <= feedBytes_ / 2;
}

/**
 * Returns STATUS_OK if the ring has room for the records of a commit, STATUS_BUSY if it will have,
 * and otherwise STATUS_NO_SPACE.
 */
export function checkCommitFits(recordBytes: u64, largestRecord: u32): u32 {
  restartsCommit = false;
  if (atomic.load<u32>(H_FEED_CONSUMERS) == 0) return STATUS_OK;
  // Records do not wrap, so the end of the ring can waste almost one.
  const bytes = recordBytes + largestRecord;
  const limit = largestRecord > feedWindowBytes / 2 ? feedBytes_ : feedWindowBytes;
  if (bytes > limit) return STATUS_NO_SPACE;
  const head = load<u32>(laneAt, L_FEED_HEAD);
  const at = head & (feedBytes_ - 1);
  restartsCommit = at >= feedWindowBytes && bytes <= at;
  const filler = restartsCommit ? feedBytes_ - at : 0;
  return u64(head - slowerTail(head)) + filler + bytes <= feedBytes_ ? STATUS_OK : STATUS_BUSY;
}

/** Whether this lane has a record that it has neither published nor dropped. */
export function hasPreparedRecord(): bool {
  return load<u32>(laneAt, L_FEED_PREPARED) != load<u32>(laneAt, L_FEED_HEAD);
}

/**
 * Reserves `bytes` for a record; returns its offset, or 0 if a consumer is too far behind.
 *
 * An empty ring restarts at its front, so while consumers keep up only the front is used and it
 * stays in the CPU cache. It does not during a commit, which relies on `checkCommitFits`.
 */
function reserveRecord(bytes: u32, isOfDurable: bool): u32 {
  if (!ASC_NO_ASSERT) assert(!hasPreparedRecord());
  let head = load<u32>(laneAt, L_FEED_HEAD);
  const tail = slowerTail(head);
  const at = head & (feedBytes_ - 1);
  const restarts = isLocking ? restartsCommit && at >= feedWindowBytes
    : bytes <= at && (at + bytes > feedWindowBytes || (head == tail && at >= FEED_FRONT_BYTES));
  const filler = restarts || at + bytes > feedBytes_ ? feedBytes_ - at : 0;
  if (head - tail + filler + bytes > feedBytes_) {
    count(COUNTER_FEED_DEFERRED);
    return 0;
  }
  if (filler != 0) {
    store<u64>(feedAt_ + at, u64(filler) | (u64(RECORD_FILLER) << 32));
    head += filler;
  }
  const record = feedAt_ + (head & (feedBytes_ - 1));
  if (record == feedAt_) store<u32>(laneAt, filler, L_FEED_FILLER);
  store<u32>(record, 0);
  store<u32>(laneAt, head + bytes, L_FEED_PREPARED);
  if (isOfDurable) beginDurableWrite();
  else store<u32>(laneAt, load<u32>(laneAt, L_CACHE_RECORDS) + u32(origin == 0), L_CACHE_RECORDS);
  return record;
}

export function writeRecordHeader(
  at: u32, kind: u32, encoding: u32, keyLength: u32, version: u64, expiryMs: u64, length: u32,
): void {
  store<u32>(at, kind | (encoding << 8) | (keyLength << 16), RECORD_KIND);
  store<u64>(at, version, RECORD_VERSION);
  store<u64>(at, expiryMs, RECORD_EXPIRY);
  store<u64>(at, u64(length) | (u64(origin) << 32), RECORD_VALUE_LENGTH);
}

/**
 * Writes the record of an item about to be published; false if the ring is full. A peer's write
 * gets none if the only consumer is replication, which would skip it.
 */
@inline
export function prepareItem(item: u32): bool {
  return !isFeedEnabled || (origin != 0 && batchConsumers == FEED_PEERS) || prepareRecordOf(item);
}

function prepareRecordOf(item: u32): bool {
  const keyLength = itemKeyLength(item);
  const length = recordedLength(valueLength(item));
  const bytes = recordBytes(keyLength, length);
  const at = reserveRecord(bytes, isDurableItem(item));
  if (at == 0) return false;
  const kind = itemFlags(item) & ITEM_TOMBSTONE ? RECORD_REMOVE : RECORD_PUT;
  const encoding = itemKind(item);
  const expiry = itemExpiryMs(item);
  writeRecordHeader(at, kind, encoding, keyLength, itemVersion(item), expiry, length);
  if (itemVersion(item) == tiedVersion) store<u16>(at, 1, RECORD_TIE);
  copyBytes(at + RECORD_HEADER_BYTES, itemKeyAt(item), keyLength);
  if (length != 0) copyValue(at + RECORD_HEADER_BYTES + keyLength, item, length);
  store<u32>(at, bytes);
  return true;
}

/** Writes the record of the edit that turns `old` into `head`; false if the ring is full. */
export function prepareEdit(old: u32, head: u32, operationsAt: u32, operationBytes: u32): bool {
  if (!isFeedEnabled) return true;
  const keyLength = itemKeyLength(head);
  const length = EDIT_HEADER_BYTES + recordedLength(operationBytes);
  const digest = recordedDigest(headDigest(old));
  const at = beginEditRecord(RECORD_EDIT, head, length, itemVersion(old), digest);
  if (at == 0) return false;
  const valueAt = at + RECORD_HEADER_BYTES + keyLength;
  store<u32>(valueAt, recordedDigest(headDigest(head)), EDIT_NEW_DIGEST);
  copyVectors(valueAt + EDIT_HEADER_BYTES, operationsAt, length - EDIT_HEADER_BYTES);
  store<u32>(at, recordBytes(keyLength, length));
  return true;
}

/**
 * Whether a new expiry for an item that is no tree is recorded as a renewal. Siblings are not,
 * because a peer joins them with its own.
 */
export function isRenewable(item: u32): bool {
  const length = valueLength(item);
  if (!isFeedEnabled || recordedLength(length) < RENEWAL_MIN_BYTES) return false;
  const expiryMs = itemExpiryMs(item);
  if (expiryMs < nowMs + RENEWAL_MARGIN_MS && isBeyondHorizon(itemDatabase(item), expiryMs)) {
    return false;
  }
  return itemKind(item) != TYPE_SIBLINGS
    && fitsArena(itemKeyLength(item), length, true) == STATUS_OK;
}

/** Writes the record of a renewed item about to be published; false if the ring is full. */
export function prepareRenewal(item: u32): bool {
  const digest = renewedDigest(item);
  const at = beginEditRecord(RECORD_RENEWAL, item, RENEWAL_BYTES, renewedBase(item), digest);
  if (at != 0) store<u32>(at, recordBytes(itemKeyLength(item), RENEWAL_BYTES));
  return at != 0;
}

/** Writes what an edit and a renewal have in common. Returns the record's offset, or 0. */
@inline
function beginEditRecord(kind: u32, item: u32, length: u32, previous: u64, digest: u32): u32 {
  const keyLength = itemKeyLength(item);
  const at = reserveRecord(recordBytes(keyLength, length), isDurableItem(item));
  if (at == 0) return 0;
  const expiry = itemExpiryMs(item);
  writeRecordHeader(at, kind, itemKind(item), keyLength, itemVersion(item), expiry, length);
  copyVectors(at + RECORD_HEADER_BYTES, itemKeyAt(item), keyLength);
  const valueAt = at + RECORD_HEADER_BYTES + keyLength;
  store<u64>(valueAt, atomic.add<u64>(H_TICKET, 1));
  store<u64>(valueAt, previous, EDIT_PREVIOUS_VERSION);
  store<u32>(valueAt, digest, EDIT_PREVIOUS_DIGEST);
  store<u32>(laneAt, item, L_EDITED);
  return at;
}

/** Writes the record of the part that leads to `head`; false if the ring is full. */
export function preparePart(head: u32, partAt: u32, partBytes: u32): bool {
  store<u32>(laneAt, head, L_EDITED);
  if (!isFeedEnabled) return true;
  const keyLength = itemKeyLength(head);
  const length = recordedLength(partBytes);
  const bytes = recordBytes(keyLength, length);
  const at = reserveRecord(bytes, isDurableItem(head));
  if (at == 0) return false;
  const kind = isDraft(head) ? RECORD_PART : RECORD_PUT;
  const expiry = isDraft(head) ? 0 : itemExpiryMs(head);
  const encoding = itemKind(head) | ENCODING_PART;
  writeRecordHeader(at, kind, encoding, keyLength, itemVersion(head), expiry, length);
  copyVectors(at + RECORD_HEADER_BYTES, itemKeyAt(head), keyLength);
  copyVectors(at + RECORD_HEADER_BYTES + keyLength, partAt, length);
  store<u32>(at, bytes);
  return true;
}

/** Writes the record of an upcoming removal or purge; false if the ring is full. */
export function prepareRemoval(
  keyAt: u32, keyLength: u32, version: u64, kind: u32 = RECORD_REMOVE,
): bool {
  if (!isFeedEnabled) return true;
  const bytes = recordBytes(keyLength, 0);
  const at = reserveRecord(bytes, isDurable(databaseOf(keyAt, keyLength)));
  if (at == 0) return false;
  writeRecordHeader(at, kind, 0, keyLength, version, 0, 0);
  memory.copy(at + RECORD_HEADER_BYTES, keyAt, keyLength);
  store<u32>(at, bytes);
  return true;
}

/**
 * Writes the record of `unlistedKeys.ts`; false if the ring is full. It counts as a local write,
 * which is logged before the response, but its origin keeps it from being replicated.
 */
export function preparePrefixPurge(prefixAt: u32, prefixBytes: u32, version: u64): bool {
  if (!isFeedEnabled) return true;
  const bytes = recordBytes(prefixBytes, 0);
  const at = reserveRecord(bytes, false);
  if (at == 0) return false;
  writeRecordHeader(at, RECORD_PURGE, PURGE_OF_PREFIX, prefixBytes, version, 0, 0);
  store<u16>(at, PERMISSION_PEER, RECORD_ORIGIN);
  memory.copy(at + RECORD_HEADER_BYTES, prefixAt, prefixBytes);
  store<u32>(at, bytes);
  return true;
}

/** Reserves the record of a clear; false if the ring is full. */
export function prepareClear(target: u32): bool {
  const isOfDurable = target == CLEAR_ALL ? durableDatabases != 0 : isDurable(target - 1);
  return !isFeedEnabled || reserveRecord(RECORD_HEADER_BYTES, isOfDurable) != 0;
}

/** Writes the record of an upcoming clear into the space reserved by `prepareClear`. */
export function writeClear(target: u32, version: u64): void {
  if (!isFeedEnabled) return;
  const end = load<u32>(laneAt, L_FEED_PREPARED);
  const at = feedAt_ + ((end - RECORD_HEADER_BYTES) & (feedBytes_ - 1));
  writeRecordHeader(at, RECORD_CLEAR, target, 0, version, 0, 0);
  store<u32>(at, RECORD_HEADER_BYTES);
}

/** Publishes the prepared record, after its change was applied. */
@inline
export function publishRecord(): void {
  if (!isFeedEnabled) return;
  restartsCommit = false;
  atomic.store<u32>(laneAt, load<u32>(laneAt, L_FEED_PREPARED), L_FEED_HEAD);
  endDurableWrite();
}

/** Drops the prepared record, because its change was not applied. */
@inline
export function dropRecord(): void {
  store<u32>(laneAt, load<u32>(laneAt, L_FEED_HEAD), L_FEED_PREPARED);
  endDurableWrite();
}

/** Publishes the record prepared by dead lane `n`, if the table shows that it was applied. */
export function recoverFeed(n: u32): void {
  const block = laneBlock(n);
  let position = load<u32>(block, L_FEED_HEAD);
  const end = load<u32>(block, L_FEED_PREPARED);
  while (i32(end - position) > 0) {
    const at = feedRing(n) + (position & (feedBytes_ - 1));
    const bytes = load<u32>(at);
    if (bytes == 0 || !wasApplied(n, at)) break;
    position += bytes;
    atomic.store<u32>(block, position, L_FEED_HEAD);
  }
  store<u32>(block, position, L_FEED_PREPARED);
}

/**
 * Whether the table reflects the record at `at` or a later write. The version of a failed write may
 * have been reused by another, so an item of the same version must also match in content.
 *
 * A later edit does not make a record harmless, as a later whole value does: a missing record and
 * a false one both keep the edits after it from being applied.
 */
function wasApplied(n: u32, at: u32): bool {
  const kind = u32(load<u8>(at, RECORD_KIND));
  if (kind == RECORD_FILLER) return true;
  if (kind == RECORD_EDIT || kind == RECORD_RENEWAL || isPart(load<u8>(at, RECORD_ENCODING))) {
    const edited = load<u32>(laneBlock(n), L_EDITED);
    return findItem(hashOfItem(edited), edited) || wasSeen(edited);
  }
  if (kind == RECORD_CLEAR) {
    const cleared = targetVersion(u32(load<u8>(at, RECORD_ENCODING)));
    // The thread may have died between the two steps of `clearUpTo`.
    raiseClearVersion(cleared);
    return cleared >= load<u64>(at, RECORD_VERSION);
  }
  const keyAt = at + RECORD_HEADER_BYTES;
  const keyLength = u32(load<u16>(at, RECORD_KEY_LENGTH));
  const hash = hashKey(keyAt, keyLength);
  const present = find(hash, keyAt, keyLength);
  // The item may have been visible and then evicted; eviction raises the floor first.
  if (!present) return kind != RECORD_PUT || floorVersion(hash) >= load<u64>(at, RECORD_VERSION);
  const item = entryItem(foundEntry);
  const version = load<u64>(at, RECORD_VERSION);
  if (isTree(item) && headBaseVersion(item) < version) return false;
  if (itemVersion(item) != version) return itemVersion(item) > version;
  // A watcher may get a change twice, but must not miss one.
  return (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_KEYS_ONLY) != 0 || matchesItem(at, item);
}

/** Whether the record at `at` has the content of `item`, given equal keys and versions. */
function matchesItem(at: u32, item: u32): bool {
  const kind = itemFlags(item) & ITEM_TOMBSTONE ? RECORD_REMOVE : RECORD_PUT;
  const head = kind | (itemKind(item) << 8) | (itemKeyLength(item) << 16);
  const length = load<u32>(at, RECORD_VALUE_LENGTH);
  if (load<u32>(at, RECORD_KIND) != head || length != valueLength(item)) return false;
  if (load<u64>(at, RECORD_EXPIRY) != itemExpiryMs(item)) return false;
  return compareValue(at + RECORD_HEADER_BYTES + itemKeyLength(item), item, length) == 0;
}
