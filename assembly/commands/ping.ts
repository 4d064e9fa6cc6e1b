import { COUNTER_PING_OK, count } from "../base/counters";
import { valueBytesMax } from "../base/layout";
import { ANSWER_HAS_VALUE, STATUS_OK, STATUS_TOO_LARGE } from "../base/wire";
import { answer, answerStatus } from "./answer";
import { DONE } from "./outcome";
import { kind, valueAt, valueLength } from "./request";

/** Answers with the request's own body, which may be as long as a value: more has no room. */
export function ping(): u32 {
  if (valueLength > valueBytesMax) {
    answerStatus(STATUS_TOO_LARGE);
    return DONE;
  }
  count(COUNTER_PING_OK);
  memory.copy(answer(STATUS_OK, ANSWER_HAS_VALUE, kind(), valueLength), valueAt, valueLength);
  return DONE;
}
