/**
 * The fast path for GETs and unconditional SETs with short keys and inline values, which make up
 * most cache traffic, and for the records that such SETs leave for the peers.
 *
 * `dispatch.ts` handles these too, but its generality costs a dozen calls and fifty branches, more
 * than the cache misses. The loops here only recognize the common case, from the decoded header
 * and the entry found by prefetching. They never reject, wait or retry: the first doubtful request
 * falls back to `dispatch.ts`, so both paths give the same responses.
 *
 * Each condition is a separate `if`, because V8 materializes `a || b` before branching on it.
 *
 * A new flag, level or namespace takes the general path by itself. A new kind of item must be added
 * to `ITEM_SPECIAL_FLAGS`.
 */
import { copyBytes, difference } from "../base/bytes";
import {
  COUNTER_GET_MISS, COUNTER_GET_OK, COUNTER_MERGE_OK, COUNTER_SET_OK, count,
} from "../base/counters";
import { databaseOf } from "../base/database";
import { FRAME_ARRIVAL, FRAME_PERMISSIONS } from "../base/frame";
import { itemsMax, valueBytesMax } from "../base/layout";
import { COMMAND_GET, COMMAND_SET, PERMISSION_PEER, authorize } from "../base/permissions";
import {
  followingDatabases, isFollowing, readOnlyDatabases, readOnlyStatus,
} from "../base/readOnly";
import {
  FLAG_TTL, FLAG_WITH_META, OP_GET, OP_MERGE, OP_SET, REQUEST_HEADER_BYTES, RESPONSE_HAS_VALUE,
  STATUS_NOT_FOUND, STATUS_OK,
} from "../base/wire";
import {
  ITEM_HEADER_BYTES, ITEM_MERGED, ITEM_SHORT_KEY_MAX, ITEM_SPECIAL_FLAGS, STATE_LIVE, STATE_PENDING,
  itemFlags, itemKind, itemVersion, shortKeyLength, shortValueLength,
} from "../memory/item";
import { isCleared, isExpiredByClock, isHidden } from "../memory/itemStatus";
import { sampleHit, sampleMiss, sampleWrite } from "../memory/keySample";
import { hasMasterLease } from "../memory/masterLease";
import { isLargeCollection } from "../memory/packed";
import { buildSimpleItem, simpleLengthMax } from "../memory/pendingItem";
import { mayExceedQuota } from "../memory/quota";
import {
  VERSION_MAX, clearVersion, nowMs, readFloor, recordIssued, versionAfter, versionOfInsert,
} from "../memory/version";
import { newStamp } from "../table/changeStamp";
import { accountSimpleReplace } from "../table/entry";
import { EVENTS_ALL, hasEvents } from "../table/events";
import { evictionWatermark } from "../table/evictionWatermark";
import {
  RECORD_ENCODING, RECORD_EXPIRY, RECORD_KIND, RECORD_PUT, RECORD_VALUE_LENGTH, RECORD_VERSION,
  publishRecord, setOrigin,
} from "../table/feed";
import { isLocked, lockOf, tryAnnounce, withdraw } from "../table/keyLocks";
import {
  entryItem, entryOf, find, isCommitted, loadEntry, setLookupHint, swapEntry, wasAbsent,
} from "../table/table";
import {
  initialPolicyState, onHit, onWritten, policyStateAfter, poolAfter, poolForNew,
} from "../policy/policy";
import { KIND_MAX, isPastDeadline } from "../commands/dispatch";
import { summarize, summarizeMiss } from "../commands/messageSummary";
import {
  TTL_MS_MAX, deadlineAt, flagsAt, idAt, isValidTtl, keyLengthOf, kindAt, opcodeAt, readRequest,
  requestSize, simpleOpcodeAt,
} from "../commands/request";
import {
  currentMessage, outboxFull, respondTo, respondValue, respondWrite, setConnection,
} from "../commands/response";
import { checkRecord } from "../commands/streamedRecord";
import { WRITTEN, abortWrite, checkFits, prepare, publish } from "../commands/write";
import {
  BATCH_SLOT_BYTES, SLOT_ENTRY, SLOT_FAST_OPCODE, SLOT_FRAME, SLOT_HASH, SLOT_KEY, SLOT_KEY_LENGTH,
  freeEntryOf,
} from "./slot";

/**
 * The opcode of a well-framed request if its header qualifies for the fast path and it is
 * authorized and within its deadline; otherwise 0.
 */
@inline
export function fastPathOpcode(at: u32, frame: u32): u32 {
  const isSet = opcodeAt(at) == OP_SET;
  const op = simpleOpcodeAt(at, select<u32>(FLAG_TTL | FLAG_WITH_META, FLAG_WITH_META, isSet));
  const keyLength = keyLengthOf(at);
  if (op - OP_GET > OP_SET - OP_GET) return 0;
  if (keyLength - 1 >= ITEM_SHORT_KEY_MAX) return 0;
  if (kindAt(at) > KIND_MAX) return 0;
  if (isPastDeadline(deadlineAt(at), load<u32>(frame, FRAME_ARRIVAL))) return 0;
  const permissions = load<u32>(frame, FRAME_PERMISSIONS);
  const command = select<u32>(COMMAND_SET, COMMAND_GET, isSet);
  return select<u32>(op, 0, authorize(permissions, command));
}

/** Runs consecutive fast-path GETs from `slot` on; returns the next slot. */
export function runFastGets(slot: u32, end: u32): u32 {
  do {
    if (load<u8>(slot, SLOT_FAST_OPCODE) != OP_GET) break;
    const at = load<u32>(slot);
    const keyAt = at + REQUEST_HEADER_BYTES;
    const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
    if (requestSize(at) != REQUEST_HEADER_BYTES + keyLength) break;
    if (isLocked(lockOf(load<u64>(slot, SLOT_HASH)))) break;
    setConnection(load<u32>(load<u32>(slot, SLOT_FRAME)));
    const hint = load<u32>(slot, SLOT_ENTRY);
    if (hint != 0) {
      const entry = loadEntry(hint);
      const item = entryItem(entry);
      if (!isCommitted(entry)) break;
      if (shapeMismatch(item, keyLength) != 0) break;
      if (difference(item + ITEM_HEADER_BYTES, keyAt, keyLength) != 0) break;
      if (isHidden(item)) break;
      if (isExpiredByClock(item)) break;
      if (itemKind(item) > KIND_MAX) break;
      onHit(load<u64>(slot, SLOT_HASH), item);
      count(COUNTER_GET_OK);
      if (flagsAt(at) & FLAG_WITH_META) respondWithMeta(at, item);
      else respondHit(at, item, keyLength);
      sampleHit(load<u64>(slot, SLOT_HASH), keyAt, keyLength, item);
    } else {
      // The key may have been inserted since the prefetch.
      if (find(load<u64>(slot, SLOT_HASH), keyAt, keyLength)) break;
      count(COUNTER_GET_MISS);
      respondTo(idAt(at), OP_GET, STATUS_NOT_FOUND, 0, 0, 0);
      sampleMiss(load<u64>(slot, SLOT_HASH), keyAt, keyLength, 0);
      summarizeMiss(currentMessage);
    }
    summarize(currentMessage, OP_GET, REQUEST_HEADER_BYTES + keyLength, keyAt, keyLength);
    slot += BATCH_SLOT_BYTES;
    if (outboxFull()) break;
  } while (slot != end);
  return slot;
}

/** The longest value that a fast-path SET may have now, or -1 if there is no fast path. */
@inline
export function fastLengthMax(): i32 {
  const lengthMax = min<u32>(simpleLengthMax(), valueBytesMax);
  if (readOnlyStatus != STATUS_OK || itemsMax != 0 || hasEvents(EVENTS_ALL)) return -1;
  return checkFits(ITEM_SHORT_KEY_MAX, lengthMax) == STATUS_OK ? i32(lengthMax) : -1;
}

/** Runs consecutive fast-path SETs from `slot` on; returns the next slot. */
export function runFastSets(slot: u32, end: u32): u32 {
  const lengthMax = fastLengthMax();
  if (lengthMax < 0 || !hasMasterLease() || readOnlyDatabases() != 0) return slot;
  do {
    if (load<u8>(slot, SLOT_FAST_OPCODE) != OP_SET) break;
    const at = load<u32>(slot);
    const keyAt = load<u32>(slot, SLOT_KEY);
    const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
    const length = at + requestSize(at) - keyAt - keyLength;
    if (length > u32(lengthMax)) break;
    if (followingDatabases() != 0 && isFollowing(databaseOf(keyAt, keyLength))) break;
    // A quota charges more than the length of these.
    if (isLargeCollection(kindAt(at), length) || mayExceedQuota(keyAt, keyLength, length)) break;
    let expiryMs: u64 = 0;
    if (flagsAt(at) & FLAG_TTL) {
      const ttlMs = load<u64>(at, REQUEST_HEADER_BYTES);
      if (!isValidTtl(ttlMs)) break;
      expiryMs = nowMs + ttlMs;
    }
    if (!tryAnnounce(lockOf(load<u64>(slot, SLOT_HASH)))) break;
    const hint = load<u32>(slot, SLOT_ENTRY);
    const item = hint != 0
      ? overwrite(load<u64>(slot, SLOT_HASH), hint, keyAt, keyLength, length, kindAt(at), expiryMs)
      : insert(slot, keyAt, keyLength, length, kindAt(at), expiryMs);
    if (item == 0) break;
    sampleWrite(load<u64>(slot, SLOT_HASH), keyAt, keyLength, item);

    count(COUNTER_SET_OK);
    setConnection(load<u32>(load<u32>(slot, SLOT_FRAME)));
    if (flagsAt(at) & FLAG_WITH_META) respondWithMeta(at, item);
    else respondTo(idAt(at), OP_SET, STATUS_OK, 0, 0, 0);
    summarize(currentMessage, OP_SET, requestSize(at), keyAt, keyLength);
    slot += BATCH_SLOT_BYTES;
    if (outboxFull()) break;
  } while (slot != end);
  withdraw();
  return slot;
}

/** Merges consecutive records of a peer from `slot` on; returns the next slot. */
export function runFastRecords(slot: u32, end: u32): u32 {
  const lengthMax = fastLengthMax();
  if (lengthMax < 0) return slot;
  setOrigin(PERMISSION_PEER);
  do {
    if (load<u8>(slot, SLOT_FAST_OPCODE) != OP_MERGE) break;
    const at = load<u32>(slot);
    const keyAt = load<u32>(slot, SLOT_KEY);
    const keyLength = u32(load<u16>(slot, SLOT_KEY_LENGTH));
    const length = load<u32>(at, RECORD_VALUE_LENGTH);
    const kind = u32(load<u8>(at, RECORD_ENCODING));
    const version = load<u64>(at, RECORD_VERSION);
    const expiryMs = load<u64>(at, RECORD_EXPIRY);
    if (load<u8>(at, RECORD_KIND) != RECORD_PUT) break;
    if (keyLength - 1 >= ITEM_SHORT_KEY_MAX) break;
    if (length > u32(lengthMax)) break;
    if (kind > KIND_MAX) break;
    if (version <= clearVersion) break;
    if (version > VERSION_MAX) break;
    if (expiryMs > nowMs + TTL_MS_MAX) break;
    if (checkRecord(at) != STATUS_OK) break;
    if (mayExceedQuota(keyAt, keyLength, length)) break;
    const hash = load<u64>(slot, SLOT_HASH);
    if (!tryAnnounce(lockOf(hash))) break;
    const hint = load<u32>(slot, SLOT_ENTRY);
    if (hint == 0 && version <= evictionWatermark(hash, keyAt, keyLength)) break;
    const item = hint != 0
      ? overwrite(hash, hint, keyAt, keyLength, length, kind, expiryMs, version)
      : insert(slot, keyAt, keyLength, length, kind, expiryMs, version);
    if (item == 0) break;
    sampleWrite(hash, keyAt, keyLength, item);
    count(COUNTER_MERGE_OK);
    slot += BATCH_SLOT_BYTES;
  } while (slot != end);
  withdraw();
  setOrigin(0);
  return slot;
}

/**
 * Overwrites the entry at `hint`; returns the new item, or 0 to fall back. `merged` is the version
 * of a peer's record, or 0 for a new write.
 */
@inline
export function overwrite(
  hash: u64, hint: u32, keyAt: u32, keyLength: u32, length: u32, kind: u32, expiryMs: u64,
  merged: u64 = 0,
): u32 {
  const entry = loadEntry(hint);
  const old = entryItem(entry);
  if (!isCommitted(entry)) return 0;
  if (shapeMismatch(old, keyLength) != 0) return 0;
  if (difference(old + ITEM_HEADER_BYTES, keyAt, keyLength) != 0) return 0;
  if (isLargeCollection(itemKind(old), shortValueLength(old))) return 0;
  readFloor(old, hash);
  if (isCleared(old)) return 0;
  if (isExpiredByClock(old)) return 0;
  if (merged != 0 && merged <= itemVersion(old)) return 0;
  const version = merged != 0 ? recordIssued(merged) : versionAfter(old);
  const state = STATE_LIVE | (merged != 0 ? ITEM_MERGED : 0);
  const policyState = policyStateAfter(old);
  const item = buildSimpleItem(
    poolAfter(old, policyState), version, expiryMs, state, keyAt, keyLength, length, kind,
    policyState,
  );
  if (item == 0) return 0;
  if (!prepare(item)) return 0;
  if (!swapEntry(hint, entry, entryOf(hash, item) | newStamp(item))) {
    abortWrite(item);
    return 0;
  }
  accountSimpleReplace(old, item, ITEM_HEADER_BYTES + keyLength + length, policyState);
  publishRecord();
  onWritten(hash, false);
  return item;
}

/** Like `overwrite`, into the empty entry that prefetching has found. */
@inline
function insert(
  slot: u32, keyAt: u32, keyLength: u32, length: u32, kind: u32, expiryMs: u64, merged: u64 = 0,
): u32 {
  const hash = load<u64>(slot, SLOT_HASH);
  setLookupHint(0, freeEntryOf(slot));
  if (!wasAbsent()) return 0;
  const version = merged != 0 ? recordIssued(merged) : versionOfInsert(hash);
  const state = STATE_PENDING | (merged != 0 ? ITEM_MERGED : 0);
  const policyState = initialPolicyState();
  const item = buildSimpleItem(
    poolForNew(hash), version, expiryMs, state, keyAt, keyLength, length, kind, policyState,
  );
  if (item == 0) return 0;
  if (publish(hash, item, 0, 0) != WRITTEN) return 0;
  onWritten(hash, true);
  return item;
}

@inline
function respondHit(at: u32, item: u32, keyLength: u32): void {
  const length = shortValueLength(item);
  const to = respondTo(idAt(at), OP_GET, STATUS_OK, RESPONSE_HAS_VALUE, itemKind(item), length);
  copyBytes(to, item + ITEM_HEADER_BYTES + keyLength, length);
}

function respondWithMeta(at: u32, item: u32): void {
  readRequest(at);
  if (opcodeAt(at) == OP_GET) respondValue(STATUS_OK, item, true);
  else respondWrite(STATUS_OK, item, true, 0);
}

/** Returns 0 if the item is simple and has a key of this length. */
@inline
function shapeMismatch(item: u32, keyLength: u32): u32 {
  return (shortKeyLength(item) ^ keyLength) | (itemFlags(item) & ITEM_SPECIAL_FLAGS);
}
