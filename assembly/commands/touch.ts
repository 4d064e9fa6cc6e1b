/** TOUCH: changes or removes a key's expiry. */
import { COUNTER_TOUCH_ERROR, COUNTER_TOUCH_MISS, COUNTER_TOUCH_OK, count } from "../base/counters";
import {
  FLAG_IF_EXPIRING, FLAG_IF_PERSISTENT, FLAG_NO_SIBLINGS, FLAG_RETURN_OLD, FLAG_VERSION,
  FLAG_WITH_META, STATUS_EXISTS, STATUS_NOT_FOUND, STATUS_NO_SPACE, STATUS_OK,
  STATUS_VERSION_MISMATCH, STATUS_WRONG_TYPE, TYPE_SIBLINGS,
} from "../base/wire";
import { itemExpiryMs, itemType, itemVersion } from "../memory/item";
import { isStub } from "../memory/stub";
import { versionOfTouch } from "../memory/version";
import { rejectWith, rejectWrongType, returnsWrongType } from "./condition";
import { DEFERRED, DONE } from "./outcome";
import { awaitValue } from "./pendingReads";
import { expiryMs, field, has, keyAt, keyLength } from "./request";
import { respondStatus, respondWrite } from "./response";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, current, lookUp, rewrite, written,
} from "./write";

export function touch(hash: u64): u32 {
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (current == 0) {
      count(COUNTER_TOUCH_MISS);
      respondStatus(STATUS_NOT_FOUND);
      return DONE;
    }
    const status = checkTouch(current);
    if (status == STATUS_WRONG_TYPE) return rejectWrongType(COUNTER_TOUCH_ERROR);
    const returned = has(FLAG_RETURN_OLD) ? current : 0;
    if (isStub(current) && (status == STATUS_OK || returned != 0)) return awaitValue(current);
    if (status != STATUS_OK) {
      count(COUNTER_TOUCH_MISS);
      const meta = status == STATUS_VERSION_MISMATCH || has(FLAG_WITH_META);
      respondWrite(status, current, meta, returned);
      return DONE;
    }
    const result = rewrite(hash, versionOfTouch(current), expiryMs());
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return rejectWith(COUNTER_TOUCH_ERROR, STATUS_NO_SPACE);
    if (result != WRITTEN) continue;
    count(COUNTER_TOUCH_OK);
    respondWrite(STATUS_OK, written, has(FLAG_WITH_META), returned);
    return DONE;
  }
}

/** Returns STATUS_OK if the request's conditions hold for the live `item`. */
function checkTouch(item: u32): u32 {
  if (returnsWrongType(item)) return STATUS_WRONG_TYPE;
  if (has(FLAG_VERSION) && itemVersion(item) != field(FLAG_VERSION)) return STATUS_VERSION_MISMATCH;
  if (has(itemExpiryMs(item) == 0 ? FLAG_IF_EXPIRING : FLAG_IF_PERSISTENT)) return STATUS_EXISTS;
  return has(FLAG_NO_SIBLINGS) && itemType(item) == TYPE_SIBLINGS ? STATUS_WRONG_TYPE : STATUS_OK;
}
