/** INCR: atomically adds to a counter stored as decimal text. */
import { COUNTER_INCR_ERROR, COUNTER_INCR_MISS, COUNTER_INCR_OK, count } from "../base/counters";
import { NUMBER_TEXT_MAX, parseNumber, parsed, sumOverflows, writeNumber } from "../base/decimal";
import { L_TEXT, laneAt } from "../base/layout";
import {
  ENCODING_UTF8, FLAG_DELTA, FLAG_IF_PRESENT, FLAG_INITIAL, FLAG_WITH_META, STATUS_NOT_A_NUMBER,
  STATUS_NOT_FOUND, STATUS_OK, STATUS_OVERFLOW, STATUS_WRONG_TYPE, TYPE_TAGGED,
} from "../base/wire";
import { itemEncoding, itemExpiryMs, itemInlineAt } from "../memory/item";
import { isPaged, valueLength } from "../memory/itemStatus";
import { isStub } from "../memory/stub";
import { headerBytes, innerAt, innerKind, innerLength, wrapValue } from "../memory/taggedValue";
import { EVENTS_GENERIC, EVENTS_STRING, notifyWrite } from "../table/events";
import { hasPlainValue } from "./condition";
import { expiryMs, field, has, keyAt, keyLength } from "./request";
import { DEFERRED, finishWith, respondValue, scratchAt, setValidItem, validItem } from "./response";
import { checkTags, pendingOutcome } from "./tagCheck";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, checkFits, current, lookUp, nextVersion, quotaStatus,
  write, written,
} from "./write";

/** Creates the counter if it is absent. An existing counter keeps its expiry and its tags. */
export function incr(hash: u64): u32 {
  let fit = checkFits(keyLength, NUMBER_TEXT_MAX);
  if (fit != STATUS_OK) return reject(fit);
  const delta: i64 = has(FLAG_DELTA) ? i64(field(FLAG_DELTA)) : 1;
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (!checkTags(hash, COUNTER_INCR_ERROR)) return pendingOutcome;
    if (current == 0 && has(FLAG_IF_PRESENT)) {
      return finishWith(COUNTER_INCR_MISS, STATUS_NOT_FOUND);
    }
    if (current != 0 && !hasPlainValue(current)) return reject(STATUS_WRONG_TYPE);
    if (!readCounter(current)) return reject(STATUS_NOT_A_NUMBER);
    if (sumOverflows(parsed, delta)) return reject(STATUS_OVERFLOW);
    const text = laneAt + L_TEXT;
    let length = writeNumber(text, parsed + delta);
    const isWrapped = current != 0 && current == validItem;
    if (isWrapped) fit = checkFits(keyLength, headerBytes + length);
    if (fit != STATUS_OK) return reject(fit);
    if (isWrapped) length = wrapValue(scratchAt(), ENCODING_UTF8, text, length);
    const expiry = current != 0 ? itemExpiryMs(current) : expiryMs();
    const version = nextVersion(hash);
    const result = write(
      hash, keyAt, keyLength, isWrapped ? scratchAt() : text, length,
      isWrapped ? TYPE_TAGGED : ENCODING_UTF8, 0, version, expiry,
    );
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return reject(quotaStatus);
    if (result != WRITTEN) continue;
    count(COUNTER_INCR_OK);
    notifyWrite(EVENTS_STRING, "incrby", keyAt, keyLength);
    if (current == 0 && expiry != 0) notifyWrite(EVENTS_GENERIC, "expire", keyAt, keyLength);
    if (isWrapped) setValidItem(written);
    return respondValue(STATUS_OK, written, has(FLAG_WITH_META));
  }
}

/** Parses the counter in `item`, or the initial value if `item` is 0, into `parsed`. */
function readCounter(item: u32): bool {
  if (item != 0 && item == validItem) {
    return innerKind <= ENCODING_UTF8 && parseNumber(innerAt(), innerLength);
  }
  if (item != 0) return canBeDecimal(item) && parseNumber(itemInlineAt(item), valueLength(item));
  const initial: i64 = has(FLAG_INITIAL) ? i64(field(FLAG_INITIAL)) : 0;
  return parseNumber(laneAt + L_TEXT, writeNumber(laneAt + L_TEXT, initial));
}

/**
 * Whether an item's value can be decimal text. Stubbed and paged values are too long, and a
 * serialized value can look like digits: MessagePack encodes 49 as the byte of "1".
 */
@inline
function canBeDecimal(item: u32): bool {
  return itemEncoding(item) <= ENCODING_UTF8 && !isStub(item) && !isPaged(item);
}

function reject(status: u32): u32 {
  return finishWith(COUNTER_INCR_ERROR, status);
}
