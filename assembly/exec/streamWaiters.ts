/**
 * Tells the host whether a blocked read of a stream would find something. At WAITERS_KEY
 * (`table/waiters.ts`), the stored key is followed by a member of the stream: that of the entry to
 * wait beyond, or that of a group.
 */
import { copyVectors } from "../base/bytes";
import { L_TEXT, lane, laneAt } from "../base/layout";
import { TYPE_STREAM } from "../base/wire";
import { pin, unpin } from "../memory/epoch";
import { isGateClosed } from "../memory/exclusiveSection";
import { hashKey } from "../memory/hash";
import { itemKind } from "../memory/item";
import { isAlive, isPaged } from "../memory/itemStatus";
import { chunkRoot, copyChunks, isReference, referredBytes } from "../memory/largeElement";
import { readElement, stringAt } from "../memory/packed";
import { isStub } from "../memory/stub";
import { readClearVersion, setClock } from "../memory/version";
import { entryItem, find, foundEntry } from "../table/table";
import { WAITERS_KEY, publishWaiters, startTurn, waitersAt } from "../table/waiters";
import { elementCount, findMember, openCollection, rankOfMember } from "../collection/collection";
import {
  GROUP_VALUE_BYTES, ID_BYTES, SECTION_ENTRY, SECTION_GROUP, STREAM_NAME_BYTES_MAX,
} from "../collection/streamLayout";

/** The element of a group is at most so large. A copy of it follows the member. */
const GROUP_BYTES_MAX: u32 = STREAM_NAME_BYTES_MAX + GROUP_VALUE_BYTES + 4;

/**
 * Whether the stream has entries for the waiter. A consumer must also learn that its group is gone.
 * Where that cannot be told here, the answer is yes, because a turn too many does no harm.
 */
export function isStreamReady(keyLength: u32, memberLength: u32, now: f64): bool {
  const keyAt = waitersAt(lane) + WAITERS_KEY;
  setClock(u64(now));
  pin();
  readClearVersion();
  const isReady = isGateClosed() || isReadyFor(keyAt, keyLength, keyAt + keyLength, memberLength);
  unpin();
  return isReady;
}

function isReadyFor(keyAt: u32, keyLength: u32, memberAt: u32, memberLength: u32): bool {
  const isConsumer = u32(load<u8>(memberAt)) == SECTION_GROUP;
  const item = find(hashKey(keyAt, keyLength), keyAt, keyLength) ? entryItem(foundEntry) : 0;
  if (item == 0 || !isAlive(item) || itemKind(item) != TYPE_STREAM) return isConsumer;
  if (isStub(item) || isPaged(item) || !openCollection(item, 0)) return true;
  if (!isConsumer) return hasEntryAfter(memberAt + 1);
  let group = findMember(memberAt, memberLength);
  if (group == 0) return true;
  if (isReference(group)) {
    if (referredBytes(group) > GROUP_BYTES_MAX) return true;
    copyChunks(chunkRoot, group, memberAt + memberLength, referredBytes(group));
    group = memberAt + memberLength;
  }
  const end = group + readElement(TYPE_STREAM, group);
  return end - stringAt != GROUP_VALUE_BYTES || hasEntryAfter(stringAt);
}

function hasEntryAfter(idAt: u32): bool {
  // The next member after the entry's is one byte longer.
  const at = laneAt + L_TEXT;
  store<u8>(at, u8(SECTION_ENTRY));
  copyVectors(at + 1, idAt, ID_BYTES);
  store<u8>(at + 1 + ID_BYTES, 0);
  return rankOfMember(at, ID_BYTES + 2) < elementCount();
}

/** Like `updateWaiters`, for the queue of a group's consumers. */
export function updateConsumers(
  slot: u32, keyLength: u32, memberLength: u32, count: u32, ticket: f64, now: f64,
): bool {
  return publishWaiters(slot, count, ticket) && isStreamReady(keyLength, memberLength, now)
    && startTurn();
}
