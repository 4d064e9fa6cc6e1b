/** TOUCH: changes or removes a key's expiry. */
import { COUNTER_TOUCH_ERROR, COUNTER_TOUCH_MISS, COUNTER_TOUCH_OK, count } from "../base/counters";
import {
  FLAG_RETURN_OLD, FLAG_WITH_META, STATUS_NOT_FOUND, STATUS_OK, STATUS_WRONG_TYPE,
} from "../base/wire";
import { itemExpiryMs } from "../memory/item";
import { isDurableItem } from "../memory/quota";
import { isStub } from "../memory/stub";
import { versionOfTouch } from "../memory/version";
import { EVENTS_GENERIC, notifyWrite } from "../table/events";
import { checkConditions, returnsWrongType } from "./condition";
import { awaitValue } from "./pendingReads";
import { expiryMs, has, keyAt, keyLength } from "./request";
import { DEFERRED, finishWith, respondWrite } from "./response";
import { checkTags, pendingOutcome } from "./tagCheck";
import {
  NO_MEMORY, OVER_QUOTA, WRITTEN, beginWrite, current, lookUp, quotaStatus, rewrite, written,
} from "./write";

export function touch(hash: u64): u32 {
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (!checkTags(hash, COUNTER_TOUCH_ERROR)) return pendingOutcome;
    if (current == 0) return finishWith(COUNTER_TOUCH_MISS, STATUS_NOT_FOUND);
    if (returnsWrongType(current)) return finishWith(COUNTER_TOUCH_ERROR, STATUS_WRONG_TYPE);
    const status = checkConditions(current);
    const returned = has(FLAG_RETURN_OLD) ? current : 0;
    if (isStub(current) && (status == STATUS_OK || returned != 0)) return awaitValue(current);
    if (status != STATUS_OK) {
      count(COUNTER_TOUCH_MISS);
      return respondWrite(status, current, true, returned);
    }
    const result = rewrite(hash, versionOfTouch(current, isDurableItem(current)), expiryMs());
    if (result == NO_MEMORY) return DEFERRED;
    if (result == OVER_QUOTA) return finishWith(COUNTER_TOUCH_ERROR, quotaStatus);
    if (result != WRITTEN) continue;
    count(COUNTER_TOUCH_OK);
    if (expiryMs() != 0) notifyWrite(EVENTS_GENERIC, "expire", keyAt, keyLength);
    else if (itemExpiryMs(current) != 0) notifyWrite(EVENTS_GENERIC, "persist", keyAt, keyLength);
    return respondWrite(STATUS_OK, written, has(FLAG_WITH_META), returned);
  }
}
