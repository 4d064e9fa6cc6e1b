/**
 * The reads and writes of a CALL, as plain function calls. Each depends on the one before it, so
 * there is nothing to batch. Like those of `directCalls.ts`, they respect the exclusive section.
 * They never wait: they return DIRECT_FALLBACK. The inbox must hold no frames.
 *
 *   readItem     inbox    | key |
 *                outbox   | kind u32 | length u32 | version u64 | expiry f64, 0 = never |
 *                         | footprint u32 | charge u32 | value |
 *   runRequest   inbox    | request |
 *                outbox   | message header | response |
 */
import { COUNTER_GET_MISS, COUNTER_GET_OK, count } from "../base/counters";
import { inboxAt_, outboxAt_, packedBytesMax } from "../base/layout";
import { refreshReadOnlyStatus } from "../base/readOnly";
import { resetBudget } from "../base/workBudget";
import { sealFull } from "../memory/allocator";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { hashKey } from "../memory/hash";
import { itemExpiryMs, itemKind, itemVersion } from "../memory/item";
import { copyValue, isAlive, itemFootprint, valueLength } from "../memory/itemStatus";
import { sampleRead } from "../memory/keySample";
import { followQuotas, storedValueCharge } from "../memory/quota";
import { isStub, stubLength } from "../memory/stub";
import { nowMs, readClearVersion, setClock } from "../memory/version";
import { evictionWatermark } from "../table/evictionWatermark";
import { readFeedConsumers } from "../table/feed";
import { entryItem, find, foundEntry, setLookupHint } from "../table/table";
import { beginBatch, endBatch, onHit } from "../policy/policy";
import { cleanIncrementally } from "../eviction/cleaner";
import { dispatch } from "../commands/dispatch";
import { DONE } from "../commands/outcome";
import { keyAt, keyLength, opcode, readRequest } from "../commands/request";
import { openOutbox } from "../commands/response";
import { DIRECT_FALLBACK, DIRECT_MISS } from "./directCalls";

export const READ_ITEM_LENGTH: u32 = 4;
export const READ_ITEM_VERSION: u32 = 8;
export const READ_ITEM_EXPIRY: u32 = 16;
export const READ_ITEM_FOOTPRINT: u32 = 24;
/** The bytes that a quota charges for a value in memory. */
export const READ_ITEM_CHARGE: u32 = 28;
export const READ_ITEM_VALUE: u32 = 32;

/** The item is described, or the request has its response. */
export const DIRECT_DONE: i32 = 0;
/** The item is described, and its value is only on disk. */
export const DIRECT_ON_DISK: i32 = 1;

/**
 * Describes an item of any type, and copies its value if that has at most `copyBytesMax` bytes. A
 * peek counts neither as a hit nor as an access. `now` is Unix ms.
 */
export function readItem(keyBytes: u32, isPeek: bool, copyBytesMax: u32, now: f64): i32 {
  setClock(u64(now));
  const hash = hashKey(inboxAt_, keyBytes);
  pin();
  let result = DIRECT_FALLBACK;
  if (!isGateClosed()) {
    readClearVersion();
    beginBatch();
    const item = find(hash, inboxAt_, keyBytes) ? entryItem(foundEntry) : 0;
    const isFound = item != 0 && isAlive(item);
    if (!isPeek) count(isFound ? COUNTER_GET_OK : COUNTER_GET_MISS);
    // A value read from disk is new to the policy once it is promoted.
    if (isFound && !isPeek && !isStub(item)) onHit(hash, item);
    if (!isPeek) sampleRead(hash, inboxAt_, keyBytes, isFound ? item : 0);
    result = isFound ? describe(item, copyBytesMax) : DIRECT_MISS;
    endBatch(1);
  }
  unpin();
  return result;
}

/** Whether the key at `at` has no entry, in a slot from which something has been evicted. */
export function mayHaveEvicted(at: u32, length: u32): bool {
  const hash = hashKey(at, length);
  pin();
  const isAbsent = !isGateClosed() && !find(hash, at, length);
  unpin();
  return isAbsent && evictionWatermark(hash, at, length) != 0;
}

function describe(item: u32, copyBytesMax: u32): i32 {
  const length = isStub(item) ? stubLength(item) : valueLength(item);
  store<u32>(outboxAt_, itemKind(item));
  store<u32>(outboxAt_, length, READ_ITEM_LENGTH);
  store<u64>(outboxAt_, itemVersion(item), READ_ITEM_VERSION);
  store<f64>(outboxAt_, f64(itemExpiryMs(item)), READ_ITEM_EXPIRY);
  store<u32>(outboxAt_, itemFootprint(item), READ_ITEM_FOOTPRINT);
  const charge: i64 = length <= packedBytesMax || isStub(item) ? length : storedValueCharge(item);
  store<u32>(outboxAt_, u32(min<i64>(charge, u32.MAX_VALUE)), READ_ITEM_CHARGE);
  if (isStub(item)) return DIRECT_ON_DISK;
  if (length <= copyBytesMax) copyValue(outboxAt_ + READ_ITEM_VALUE, item, length);
  return DIRECT_DONE;
}

/**
 * Makes one attempt at a well-framed request with a key. After DIRECT_FALLBACK it has had no
 * effect, and `execute` knows how to make room for it. `now` is Unix ms.
 */
export function runRequest(permissions: u32, now: f64): i32 {
  setClock(u64(now));
  openOutbox();
  resetBudget();
  readRequest(inboxAt_);
  const hash = hashKey(keyAt, keyLength);
  pin();
  const isDone = !isGateClosed() && attempt(hash, permissions);
  if (isDone) {
    pin();
    cleanIncrementally();
    sealFull();
  }
  unpin();
  return isDone ? DIRECT_DONE : DIRECT_FALLBACK;
}

function attempt(hash: u64, permissions: u32): bool {
  readClearVersion();
  readFeedConsumers();
  refreshReadOnlyStatus();
  followQuotas();
  beginBatch();
  setLookupHint(0, 0);
  const isDone = dispatch(opcode(), hash, permissions, u32(nowMs)) == DONE;
  endBatch(u32(isDone));
  return isDone;
}
