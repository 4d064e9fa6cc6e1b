/**
 * SCAN: lists keys in the order of their hashes, with bounded work per request.
 *
 * A key's position is the upper half of its hash, so each chain holds one range of positions. The
 * cursor is the first position that has not been listed. It does not depend on where an entry is in
 * its chain, so a key that exists throughout the scan is returned even if the table grows or
 * shrinks. A scan of one database visits only the chains that have its keys (`chainDatabases.ts`).
 *
 * It lists the database of its prefix. With PEEK, used by peers, it lists all databases, tombstones
 * are included, and each key is followed by its version and its value fingerprint
 * (`fingerprint.ts`). With PEEK and WITH_META, only live keys are listed, and the length of the
 * value takes the place of the fingerprint. With WITH_EXPIRY too, it lists one database again, and
 * describes each item:
 *
 *   0 expiry u64 | 8 length of the value u32 | 12 bytes in memory u32 | 16 kind u8 | 17 is stub u8
 *
 * With WITH_RANK instead, it has the item's rank (`usage.ts`) in place of the version, and the
 * memory that loading it takes in place of the length. Both are 0 for a stub.
 *
 * With WITH_LEASES, it also lists the keys that have a lease, so that a client can void them.
 *
 * With PEEK and a value, it is a walk (`walk.ts`), whose limit counts the items that it loads.
 */
import { copyVectors, sameBytes } from "../base/bytes";
import { COUNTER_SCAN_ERROR, COUNTER_SCAN_OK, count } from "../base/counters";
import { databaseOf } from "../base/database";
import {
  BUCKET_BYTES, LINE_BYTES, POSITIONS, chainOf, firstPositionOf, segmentBytes, tableAt,
  tableBuckets,
} from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import {
  FIELD_BYTES, FLAG_CURSOR, FLAG_LIMIT, FLAG_PEEK, FLAG_WITH_EXPIRY, FLAG_WITH_LEASES,
  FLAG_WITH_META, FLAG_WITH_RANK, RESPONSE_CURSOR, SCAN_LIMIT_DEFAULT, SCAN_LIMIT_MAX,
  STATUS_BAD_REQUEST, STATUS_OK, TYPE_MASK,
} from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import { hasOnlyExpiredFields } from "../memory/deadlines";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { valueFingerprint } from "../memory/fingerprint";
import { hashOfItem } from "../memory/hash";
import {
  STATE_LIVE, itemBytes, itemDatabase, itemExpiryMs, itemKeyAt, itemKeyLength, itemKind, itemState,
} from "../memory/item";
import {
  isAlive, isLease, isVisibleToPeers, itemFootprint, replicatedVersion, valueLength,
} from "../memory/itemStatus";
import { NODE_CHARGE_FACTOR } from "../memory/quota";
import { isStub, stubLength } from "../memory/stub";
import { isDraft, isTree } from "../memory/treeNode";
import { readClearVersion, setClock } from "../memory/version";
import { hasDatabase, indexReads, nextChainOf, pruneDatabases } from "../table/chainDatabases";
import { changeTime, changedIn } from "../table/changeStamp";
import { readFeedConsumers } from "../table/feed";
import {
  ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf, peekItem,
} from "../table/table";
import { rankOf } from "../policy/usage";
import {
  field, flags, has, keyAt, keyLength, valueAt, valueLength as selectionBytes,
} from "./request";
import { DEFERRED, DONE, finishWith, respond, scratchAt } from "./response";
import { logScan, mustLogScan, noteScannedPrefix } from "./unlistedKeys";
import {
  appendWalked, beginWalk, changedSince, endPosition, endWalkPage, examined, isWalked, readsValues,
  walkedBytes,
} from "./walk";

const FINGERPRINT_BYTES: u32 = 4;
const DESCRIPTION_BYTES: u32 = 18;
const POSITION_BITS: u64 = 32;
/** The most chains visited per request. */
const CHAINS_MAX: u32 = 8192;
/** The buckets whose items are prefetched together. */
const PREFETCH_BUCKETS: u32 = 8;
/** The work budget charged per bucket; a keyed request costs 1. */
const BUCKET_COST: u32 = 2;
/** So many words of the index of databases cost as much to read as one chain. */
const INDEX_READS_PER_CHAIN: u32 = 16;
/** The largest body: it holds three of the longest keys, and fits a nearly full outbox. */
export const BODY_BYTES_MAX: u32 = 193 << 10;
/** The most chains that `listKeys` reads. */
const LIST_CHAINS_MAX: u32 = 1024;
/** The part of the result of `listKeys` that precedes the keys. */
export const LIST_HEADER_BYTES: u32 = 12;
/** A page of a walk begins with the number of items that it has loaded, and its `fill`. */
const WALK_HEADER_BYTES: u32 = 8;

/** The state of the current scan. */
let scanFlags: u32 = 0;
let isWalk: bool = false;
/** Only the entries that are at most `maxAge` older than this change time are looked at. */
let scanTime: u32 = 0;
let maxAge: u32 = 0;
let listedKeys: u32 = 0;
let prefixAt: u32 = 0;
let prefixBytes: u32 = 0;
let types: u32 = 0;
let bucket: u32 = 0;
let position: u64 = 0;
let positionsEnd: u64 = 0;
/** The first position of the chain at `bucket`. */
let chainStart: u64 = 0;
let prefetchedEnd: u32 = 0;
let isOneDatabase: bool = false;
/** Whether only the chains with keys of the database are visited. Leases do not count as such. */
let usesIndex: bool = false;
let database: u32 = 0;
/** The chains visited, and the value of `indexReads` at the start. */
let chains: u32 = 0;
let firstIndexRead: u32 = 0;
let bodyAt: u32 = 0;
let bodyBytes: u32 = 0;
let keysMax: u32 = 0;
/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

/** Responds with the next keys after the request's cursor. */
export function scan(): u32 {
  const cursor: u64 = has(FLAG_CURSOR) ? field(FLAG_CURSOR) : 0;
  const limit: u64 = has(FLAG_LIMIT) ? field(FLAG_LIMIT) : u64(SCAN_LIMIT_DEFAULT);
  if (cursor >= POSITIONS || limit == 0 || limit > u64(SCAN_LIMIT_MAX)) {
    return finishWith(COUNTER_SCAN_ERROR, STATUS_BAD_REQUEST);
  }
  begin(flags, keyAt, keyLength, u32.MAX_VALUE, cursor);
  isWalk = selectionBytes != 0;
  if (isWalk && !beginWalk(valueAt, selectionBytes)) {
    return finishWith(COUNTER_SCAN_ERROR, STATUS_BAD_REQUEST);
  }
  // Only a full body ends a walk's page within a chain.
  keysMax = isWalk ? u32.MAX_VALUE : u32(limit);
  if (isWalk) bodyBytes = WALK_HEADER_BYTES;
  if (isWalk && endPosition() != 0) positionsEnd = endPosition();
  const isByStamp = isWalk && changedSince() != 0;
  if (isByStamp) maxAge = scanTime - changedSince();
  // Keys are collected in scratch space and moved behind the header once their size is known.
  bodyAt = scratchAt();
  while (seekChain() && chains < CHAINS_MAX) {
    if (!visitChain() || (isWalk && examined >= u32(limit))) break;
  }
  // A stamp from after `scanTime` has looked very old. That time advances at most once a second.
  if (isByStamp && changeTime() != scanTime) return scan();
  if (isWalk) {
    store<u32>(bodyAt, examined);
    store<f32>(bodyAt, fill(u32(limit)), 4);
    const walked = bodyBytes - WALK_HEADER_BYTES;
    bodyBytes = WALK_HEADER_BYTES + endWalkPage(bodyAt + WALK_HEADER_BYTES, walked);
  }
  chargeBudget(workDone() * BUCKET_COST);
  if (needsRecord() && !logScan(prefixAt, prefixBytes)) return DEFERRED;
  const fieldsAt = respond(STATUS_OK, RESPONSE_CURSOR, 0, bodyBytes);
  assert(fieldsAt + FIELD_BYTES <= bodyAt);
  store<u64>(fieldsAt, position % POSITIONS);
  memory.copy(fieldsAt + FIELD_BYTES, bodyAt, bodyBytes);
  countPage();
  return DONE;
}

/** Whether the page ends a client's scan that the data log must know of. */
function needsRecord(): bool {
  return isOneDatabase && position == POSITIONS && mustLogScan(database);
}

function countPage(): void {
  count(COUNTER_SCAN_OK);
  if (isOneDatabase) noteScannedPrefix(database, prefixAt, prefixBytes);
}

/** How full a walk's page is: its largest share of any limit. */
function fill(itemsMax: u32): f32 {
  const work = max(f32(examined) / f32(itemsMax), f32(chains) / f32(CHAINS_MAX));
  return max(work, f32(bodyBytes) / f32(BODY_BYTES_MAX));
}

/** The uses of `listKeys`: see `ListingUse` in `src/store/lane.ts`. */
const USE_SAMPLE: u32 = 0;
const USE_DIRECT: u32 = 1;

/**
 * A plain SCAN as a function call, for Redis, whose `wanted` is a hint: the page ends with a chain,
 * so it needs no bisection. Bit n of `typeMask` selects the kinds from 16 n on. Writes
 * `| next cursor u32 | bytes u32 | work in chains u32 | body |` behind the prefix. False if the
 * gate is closed, or if the page needs a record that cannot be written.
 */
export function listKeys(
  at: u32, length: u32, typeMask: u32, cursor: u32, wanted: u32, now: f64, use: u32,
): bool {
  setClock(u64(now));
  begin(0, at, length, typeMask, cursor);
  keysMax = SCAN_LIMIT_MAX;
  bodyAt = at + length + LIST_HEADER_BYTES;
  pin();
  const isOpen = !isGateClosed();
  if (isOpen) store<u32>(at + length, listChains(wanted), 8);
  unpin();
  store<u32>(at + length, u32(position));
  store<u32>(at + length, bodyBytes, 4);
  if (!isOpen || use == USE_SAMPLE) return isOpen;
  if (needsRecord()) {
    readFeedConsumers();
    refreshReadOnlyStatus();
    if (use == USE_DIRECT || !logScan(at, length)) return false;
  }
  countPage();
  return true;
}

/** Returns the work, counted in chains. */
function listChains(wanted: u32): u32 {
  readClearVersion();
  while (seekChain() && listedKeys < wanted && chains < LIST_CHAINS_MAX) {
    if (!visitChain()) break;
  }
  return workDone();
}

/** Moves past the chains that have no key of the scan's database. False at the end of the table. */
function seekChain(): bool {
  const next = usesIndex ? nextChainOf(database, bucket) : bucket;
  if (next != bucket) position = chainStart = firstPositionOf(next);
  bucket = next;
  return bucket < tableBuckets();
}

/** Appends the keys of the current chain, and moves to the next. False if they do not all fit. */
function visitChain(): bool {
  if (bucket >= prefetchedEnd) prefetchItems();
  const keysBefore = listedKeys;
  chains++;
  if (!scanChain(chainStart)) return false;
  if (usesIndex && listedKeys == keysBefore) pruneDatabases(tableAt + bucket * BUCKET_BYTES);
  chainStart = position;
  bucket++;
  return true;
}

function workDone(): u32 {
  return chains + (indexReads - firstIndexRead) / INDEX_READS_PER_CHAIN;
}

function begin(requestFlags: u32, at: u32, length: u32, typeMask: u32, cursor: u64): void {
  scanFlags = requestFlags;
  prefixAt = at;
  prefixBytes = length;
  types = typeMask;
  position = cursor;
  positionsEnd = POSITIONS;
  bucket = chainOf(cursor);
  chainStart = firstPositionOf(bucket);
  isOneDatabase = !lists(FLAG_PEEK) || lists(FLAG_WITH_EXPIRY);
  usesIndex = isOneDatabase && !lists(FLAG_WITH_LEASES);
  database = databaseOf(at, length);
  prefetchedEnd = chains = 0;
  firstIndexRead = indexReads;
  bodyBytes = 0;
  listedKeys = 0;
  isWalk = false;
  scanTime = changeTime();
  maxAge = u32.MAX_VALUE;
}

@inline
function lists(flag: u32): bool {
  return (scanFlags & flag) != 0;
}

/**
 * Loads the items of the next buckets, so that their cache misses overlap. With PEEK, that includes
 * the start of the value, for its fingerprint.
 */
function prefetchItems(): void {
  const stride: u32 = (isWalk ? readsValues() : lists(FLAG_PEEK)) ? LINE_BYTES : 16;
  prefetchedEnd = min<u32>(bucket + PREFETCH_BUCKETS, tableBuckets());
  const end = tableAt + prefetchedEnd * BUCKET_BYTES;
  let loaded: u64 = 0;
  for (let home = tableAt + bucket * BUCKET_BYTES; home < end; home += BUCKET_BYTES) {
    if (usesIndex && !hasDatabase(home, database)) continue;
    for (let bits = changedIn(home, scanTime, maxAge); bits != 0; bits &= bits - 1) {
      const item = peekItem(home + ctz(bits) * ENTRY_BYTES);
      loaded += load<u64>(item) + load<u64>(item + stride) + load<u64>(item + 2 * stride);
    }
  }
  sink += loaded;
}

function storedLength(item: u32): u32 {
  return isStub(item) ? stubLength(item) : valueLength(item);
}

/**
 * Appends the keys from `position` on of the chain that begins at position `start`. If they do not
 * all fit, it finds the end of the page by bisection. Returns false if the page ends in the chain.
 */
function scanChain(start: u64): bool {
  const end = firstPositionOf(bucket + 1);
  let limit = min(end, positionsEnd);
  for (let to = limit; position < limit && listedKeys < keysMax; to = (position + limit + 1) >> 1) {
    const keysBefore = listedKeys;
    const bytesBefore = bodyBytes;
    if (appendRange(to, position == start && to == end)) {
      position = to;
      continue;
    }
    listedKeys = keysBefore;
    bodyBytes = bytesBefore;
    chargeBudget(BUCKET_COST);
    if (to == position + 1) {
      if (listedKeys == 0) appendTie();
      return false;
    }
    limit = to;
  }
  return position == end;
}

/**
 * No cursor lies between keys with the same position, so they share a page whatever its limit. The
 * body is too small only for four of the longest keys, whose keyed hashes do not collide.
 */
function appendTie(): void {
  keysMax = SCAN_LIMIT_MAX;
  appendRange(position + 1, false);
  position++;
}

/**
 * Appends the chain's keys from `position` up to `to`; returns false if one does not fit. This also
 * skips the keys of other chains in a shared overflow bucket.
 */
function appendRange(to: u64, isWholeChain: bool): bool {
  let from = tableAt + bucket * BUCKET_BYTES;
  let checksPosition = !isWholeChain;
  do {
    for (let bits = changedIn(from, scanTime, maxAge); bits != 0; bits &= bits - 1) {
      const entry = loadEntry(from + ctz(bits) * ENTRY_BYTES);
      if (entry == 0 || !isListed(entry)) continue;
      const item = entryItem(entry);
      if (checksPosition && !isInRange(hashOfItem(item) >> POSITION_BITS, to)) continue;
      const bytes = isWalk ? walkedBytes(item) : listedBytes(item);
      if (listedKeys == keysMax || bodyBytes + bytes > BODY_BYTES_MAX) return false;
      if (isWalk) appendWalked(bodyAt + bodyBytes, item, listedKeys);
      else append(item);
      bodyBytes += bytes;
      listedKeys++;
    }
    from = overflowOf(from);
    checksPosition = true;
  } while (from);
  return true;
}

@inline
function isInRange(keyPosition: u64, to: u64): bool {
  return keyPosition >= position && keyPosition < to;
}

/** Whether an entry's key is visible and has the request's prefix. */
@inline
function isListed(entry: u64): bool {
  const item = entryItem(entry);
  if (isTentative(entry) && itemState(item) != STATE_LIVE) return false;
  if (isDraft(item)) return false;
  if (isWalk) return isWalked(item);
  if (itemKeyLength(item) < prefixBytes) return false;
  if (!sameBytes(itemKeyAt(item), prefixAt, prefixBytes)) return false;
  if (((types >> ((itemKind(item) & TYPE_MASK) >> 4)) & 1) == 0) return false;
  if (isOneDatabase && itemDatabase(item) != database) return false;
  if (lists(FLAG_PEEK) && !lists(FLAG_WITH_META)) return isVisibleToPeers(item);
  if (lists(FLAG_WITH_LEASES) && isLease(item)) return true;
  return isAlive(item) && !hasOnlyExpiredFields(item);
}

@inline
function listedBytes(item: u32): u32 {
  if (lists(FLAG_WITH_EXPIRY)) return 2 + itemKeyLength(item) + DESCRIPTION_BYTES;
  return 2 + itemKeyLength(item) + (lists(FLAG_PEEK) ? FIELD_BYTES + FINGERPRINT_BYTES : 0);
}

function append(item: u32): void {
  const length = itemKeyLength(item);
  const to = bodyAt + bodyBytes;
  store<u16>(to, u16(length));
  copyVectors(to + 2, itemKeyAt(item), length);
  if (lists(FLAG_WITH_EXPIRY)) describeItem(to + 2 + length, item);
  else if (lists(FLAG_WITH_RANK)) describeRank(to + 2 + length, item);
  else if (lists(FLAG_PEEK)) {
    store<u64>(to + 2 + length, replicatedVersion(item));
    const last = lists(FLAG_WITH_META) ? storedLength(item) : valueFingerprint(item);
    store<u32>(to + 2 + length + FIELD_BYTES, last);
  }
}

/** The memory includes an entry, the slack of a segment, and the dead space between nodes. */
function describeRank(at: u32, item: u32): void {
  if (isStub(item)) return memory.fill(at, 0, FIELD_BYTES + FINGERPRINT_BYTES);
  const others = (itemFootprint(item) - itemBytes(item)) * (isTree(item) ? NODE_CHARGE_FACTOR : 1);
  store<u64>(at, rankOf(item));
  store<u32>(at, ENTRY_BYTES + segmentBytes / (segmentBytes / itemBytes(item)) + others, 8);
}

function describeItem(at: u32, item: u32): void {
  store<u64>(at, itemExpiryMs(item));
  store<u32>(at, storedLength(item), 8);
  store<u32>(at, itemFootprint(item), 12);
  store<u8>(at, itemKind(item), 16);
  store<u8>(at, u8(isStub(item)), 17);
}
