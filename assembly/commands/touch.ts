import { COUNTER_TOUCH_MISS, COUNTER_TOUCH_OK, count } from "../base/counters";
import { FLAG_WITH_META, STATUS_NOT_FOUND, STATUS_OK, STATUS_VERSION_MISMATCH } from "../base/wire";
import { isStub } from "../memory/stub";
import { answerStatus, answerWrite } from "./answer";
import { awaitValue } from "./await";
import { checkConditions } from "./condition";
import { DEFERRED, DONE } from "./outcome";
import { expiryMs, has, keyAt, keyLength } from "./request";
import {
  NO_MEMORY, WROTE, beginWrite, current, lookUp, nextVersion, rewrite, written,
} from "./write";

/** Gives a key another expiry, or none. */
export function touch(hash: u64): u32 {
  beginWrite();
  while (true) {
    lookUp(hash, keyAt, keyLength);
    if (current == 0) {
      count(COUNTER_TOUCH_MISS);
      answerStatus(STATUS_NOT_FOUND);
      return DONE;
    }
    if (checkConditions(current) != STATUS_OK) {
      count(COUNTER_TOUCH_MISS);
      answerWrite(STATUS_VERSION_MISMATCH, current, true, 0);
      return DONE;
    }
    if (isStub(current)) return awaitValue(current);
    const wrote = rewrite(hash, nextVersion(hash), expiryMs());
    if (wrote == NO_MEMORY) return DEFERRED;
    if (wrote != WROTE) continue;
    count(COUNTER_TOUCH_OK);
    answerWrite(STATUS_OK, written, has(FLAG_WITH_META), 0);
    return DONE;
  }
}
