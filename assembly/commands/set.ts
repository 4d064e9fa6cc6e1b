/** SET: stores a value, subject to the request's preconditions. */
import { COUNTER_SET_ERROR, COUNTER_SET_MISS, COUNTER_SET_OK, count } from "../base/counters";
import { storedBytesMax, valueBytesMax } from "../base/layout";
import { COMMAND_MERGE } from "../base/permissions";
import {
  FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_KEEP_TTL, FLAG_RETURN_OLD, FLAG_VERSION, FLAG_WITH_META,
  STATUS_NOT_FOUND, STATUS_OK, STATUS_VERSION_MISMATCH, STATUS_WRONG_TYPE, TYPE_MASK, TYPE_TAGGED,
} from "../base/wire";
import { ITEM_LOCATED, itemExpiryMs } from "../memory/item";
import { isStub } from "../memory/stub";
import { headerBytes, wrapValue } from "../memory/taggedValue";
import { EVENTS_GENERIC, EVENTS_STRING, notifyWrite } from "../table/events";
import { checkConditions, returnsWrongType } from "./condition";
import { awaitValue } from "./pendingReads";
import { expiryMs, has, keyAt, keyLength, kind, valueAt, valueLength } from "./request";
import { DEFERRED, finishWith, respondWrite, scratchAt, validItem } from "./response";
import { checkTags, pendingOutcome } from "./tagCheck";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, checkFits, current, lookUp, lookUpForBlindWrite,
  nextVersion, quotaStatus, write, written,
} from "./write";

/** Flags that make the outcome depend on the existing item. */
const CONDITIONAL_FLAGS: u32 = FLAG_VERSION | FLAG_IF_ABSENT | FLAG_IF_PRESENT | FLAG_KEEP_TTL
  | FLAG_RETURN_OLD;

/** A restore has no limit but the node's, and a peer has checked the SET of its own client. */
export function set(hash: u64, permissions: u32): u32 {
  const isOfClient = (permissions & (1 << COMMAND_MERGE)) == 0;
  const lengthMax = isOfClient ? valueBytesMax : storedBytesMax;
  let fit = checkFits(keyLength, valueLength, lengthMax);
  if (fit != STATUS_OK) return finishWith(COUNTER_SET_ERROR, fit);
  beginWrite();
  let isBlind = !has(CONDITIONAL_FLAGS);
  while (true) {
    if (isBlind) lookUpForBlindWrite(hash, keyAt, keyLength);
    else lookUp(hash, keyAt, keyLength);
    isBlind = false;
    if (has(CONDITIONAL_FLAGS) && !checkTags(hash, COUNTER_SET_ERROR)) return pendingOutcome;
    const old = current;
    if (returnsWrongType(old)) return finishWith(COUNTER_SET_ERROR, STATUS_WRONG_TYPE);
    if (old != 0 && has(FLAG_RETURN_OLD) && isStub(old)) return awaitValue(old);
    const status = checkConditions(old);
    if (status != STATUS_OK) return reject(status, old);
    const expiry = has(FLAG_KEEP_TTL) && old != 0 ? itemExpiryMs(old) : expiryMs();
    const isWrapped = keepsTags(old);
    if (isWrapped) fit = checkFits(keyLength, headerBytes + valueLength, lengthMax);
    if (fit != STATUS_OK) return finishWith(COUNTER_SET_ERROR, fit);
    const length = isWrapped ? wrapValue(scratchAt(), kind(), valueAt, valueLength) : valueLength;
    const result = write(
      hash, keyAt, keyLength, isWrapped ? scratchAt() : valueAt, length,
      isWrapped ? TYPE_TAGGED : kind(), ITEM_LOCATED, nextVersion(hash), expiry,
    );
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return finishWith(COUNTER_SET_ERROR, quotaStatus);
    if (result != WRITTEN) continue;
    count(COUNTER_SET_OK);
    notifySet();
    return respondWrite(STATUS_OK, written, has(FLAG_WITH_META), has(FLAG_RETURN_OLD) ? old : 0);
  }
}

/** A write that keeps the expiry also keeps the tags, unless it brings its own. */
@inline
function keepsTags(old: u32): bool {
  return has(FLAG_KEEP_TTL) && old != 0 && old == validItem && (kind() & TYPE_MASK) == 0;
}

/** Reports that the request has stored a value. */
export function notifySet(): void {
  notifyWrite(EVENTS_STRING, "set", keyAt, keyLength);
  if (expiryMs() != 0) notifyWrite(EVENTS_GENERIC, "expire", keyAt, keyLength);
}

function reject(status: u32, old: u32): u32 {
  count(COUNTER_SET_MISS);
  const returned = has(FLAG_RETURN_OLD) ? old : 0;
  const meta = status == STATUS_VERSION_MISMATCH
    || (has(FLAG_WITH_META) && status != STATUS_NOT_FOUND);
  return respondWrite(status, old, meta, returned);
}
