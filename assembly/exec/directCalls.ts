/**
 * GET and unconditional SET as plain function calls, for the embedded cache. A single request has
 * no cache misses to overlap with another's, so frames, batches and responses are pure overhead.
 * These calls use the same lookups and writes as requests do. They never wait or reject: they
 * return DIRECT_FALLBACK, and the host sends a request instead.
 *
 *   inbox    | key | value |                     the inbox must hold no frames
 *   outbox   | kind u32 | ASCII u32 | value |   1 if the host need not decode it as UTF-8
 *
 * Reading the clock is slow for the host, so it passes a time of 0 until a call returns
 * DIRECT_NEEDS_CLOCK. That happens when an item with an expiry is involved, on the first hits of a
 * new item, and once per batch of writes, when the cleaner runs. Versions do not need a current
 * clock to grow (`version.ts`).
 *
 * The host is trusted: it validates the key length, kind and TTL, and nothing is authorized.
 */
import { isAscii } from "../base/bytes";
import { COUNTER_GET_MISS, COUNTER_GET_OK, COUNTER_SET_OK, count } from "../base/counters";
import { inboxAt_, outboxAt_ } from "../base/layout";
import { readOnlyStatus, refreshReadOnlyStatus } from "../base/readOnly";
import { STATUS_OK } from "../base/wire";
import { resetBudget } from "../base/workBudget";
import { sealFull } from "../memory/allocator";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { hashKey } from "../memory/hash";
import {
  ITEM_LOCATED, ITEM_SHORT_KEY_MAX, itemExpiryMs, itemInlineAt, itemKind,
} from "../memory/item";
import { copyValue, isAlive, isIndirect, valueLength } from "../memory/itemStatus";
import { isLargeCollection } from "../memory/packed";
import { isStub } from "../memory/stub";
import { isTree } from "../memory/treeNode";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import { evictionWatermark } from "../table/evictionWatermark";
import { readFeedConsumers } from "../table/feed";
import { awaitUnlocked, beginKeyWrite, endKeyWrite, lockOf } from "../table/keyLocks";
import { entryItem, find, foundAt, foundEntry, setLookupHint } from "../table/table";
import { beginBatch, endBatch, hitNeedsClock, onHit } from "../policy/policy";
import { cleanIncrementally } from "../eviction/cleaner";
import { WRITTEN, beginWrite, checkFits, lookUp, nextVersion, write } from "../commands/write";
import { BATCH_SIZE } from "./batch";
import { fastLengthMax, overwrite } from "./fastPath";

/** The offset of the value in the outbox. */
export const DIRECT_VALUE_AT: u32 = 8;

export const DIRECT_STORED: i32 = 0;
export const DIRECT_MISS: i32 = -1;
/** Nothing was done: call again with the time. */
export const DIRECT_NEEDS_CLOCK: i32 = -2;
/** Nothing was stored or read: use `execute`. */
export const DIRECT_FALLBACK: i32 = -3;

/** The writes that may still run before the clock is read and the cleaner runs. */
let writesLeft: u32 = 0;

/** Pins the epoch, unless another lane is in the exclusive section. */
@inline
export function enter(): bool {
  pin();
  if (!isGateClosed()) return true;
  unpin();
  return false;
}

/** Copies a value to the outbox and returns its length, or a code above. `now` is Unix ms or 0. */
export function getDirect(keyLength: u32, now: f64): i32 {
  if (now != 0) setClock(u64(now));
  const hash = hashKey(inboxAt_, keyLength);
  if (!enter()) return DIRECT_FALLBACK;
  readClearVersion();
  beginBatch();
  const result = readValue(hash, keyLength, now != 0);
  if (result >= DIRECT_MISS) endBatch(1);
  unpin();
  return result;
}

@inline
function readValue(hash: u64, keyLength: u32, hasClock: bool): i32 {
  if (!awaitUnlocked(lockOf(hash))) return DIRECT_FALLBACK;
  if (!find(hash, inboxAt_, keyLength)) return miss();
  const item = entryItem(foundEntry);
  if (!hasClock && (itemExpiryMs(item) != 0 || hitNeedsClock(item))) return DIRECT_NEEDS_CLOCK;
  if (!isAlive(item)) return miss();
  if (isStub(item) || isTree(item)) return DIRECT_FALLBACK;
  onHit(hash, item);
  count(COUNTER_GET_OK);
  const length = valueLength(item);
  store<u32>(outboxAt_, itemKind(item));
  const mayBeAscii = length >= 16 && !isIndirect(item);
  store<u32>(outboxAt_, u32(mayBeAscii && isAscii(itemInlineAt(item), length)), 4);
  copyValue(outboxAt_ + DIRECT_VALUE_AT, item, length);
  return i32(length);
}

@inline
function miss(): i32 {
  count(COUNTER_GET_MISS);
  return DIRECT_MISS;
}

/**
 * Stores a value and returns one of the codes above. A `ttlMs` of 0 means no expiry. `now` is Unix
 * ms, and may be 0 only without a TTL.
 */
export function setDirect(keyLength: u32, length: u32, kind: u32, ttlMs: f64, now: f64): i32 {
  const hasClock = now != 0;
  refreshReadOnlyStatus();
  const isSimple = keyLength <= ITEM_SHORT_KEY_MAX && i32(length) <= fastLengthMax()
    && !isLargeCollection(kind, length);
  // A large value, or any write under an item limit, may evict, which looks for expired items.
  if (!hasClock && (!isSimple || writesLeft == 0)) return DIRECT_NEEDS_CLOCK;
  if (hasClock) setClock(u64(now));
  const hash = hashKey(inboxAt_, keyLength);
  const expiryMs: u64 = ttlMs == 0 ? 0 : nowMs + u64(ttlMs);
  resetBudget();
  if (!enter()) return DIRECT_FALLBACK;
  if (!beginKeyWrite(lockOf(hash))) {
    unpin();
    return DIRECT_FALLBACK;
  }
  readClearVersion();
  readFeedConsumers();
  beginBatch();
  let result = DIRECT_FALLBACK;
  if (isSimple && find(hash, inboxAt_, keyLength)) {
    if (!hasClock && itemExpiryMs(entryItem(foundEntry)) != 0) result = DIRECT_NEEDS_CLOCK;
    else if (overwrite(hash, foundAt, inboxAt_, keyLength, length, kind, expiryMs) != 0) {
      result = DIRECT_STORED;
    }
  }
  if (result == DIRECT_FALLBACK) result = writeAny(hash, keyLength, length, kind, expiryMs);
  endKeyWrite();
  if (result == DIRECT_STORED) finishWrite(hasClock);
  unpin();
  return result;
}

/** One attempt at the general write of `set.ts`. */
function writeAny(hash: u64, keyLength: u32, length: u32, kind: u32, expiryMs: u64): i32 {
  if (readOnlyStatus != STATUS_OK) return DIRECT_FALLBACK;
  if (checkFits(keyLength, length) != STATUS_OK) return DIRECT_FALLBACK;
  const keyAt = inboxAt_;
  beginWrite();
  setLookupHint(0, 0);
  lookUp(hash, keyAt, keyLength);
  const outcome = write(
    hash, keyAt, keyLength, keyAt + keyLength, length, kind, ITEM_LOCATED, nextVersion(hash),
    expiryMs,
  );
  return outcome == WRITTEN ? DIRECT_STORED : DIRECT_FALLBACK;
}

@inline
function finishWrite(hasClock: bool): void {
  count(COUNTER_SET_OK);
  endBatch(1);
  if (hasClock) {
    pin();
    cleanIncrementally();
    writesLeft = BATCH_SIZE;
  }
  writesLeft--;
  sealFull();
}

/** Whether the key at `at` has no entry, in a slot from which something has been evicted. */
export function mayHaveEvicted(at: u32, length: u32): bool {
  const hash = hashKey(at, length);
  pin();
  const isAbsent = !isGateClosed() && !find(hash, at, length);
  unpin();
  return isAbsent && evictionWatermark(hash, at, length) != 0;
}
