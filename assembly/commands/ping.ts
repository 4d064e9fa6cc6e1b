/** PING: echoes the request's body. */
import { COUNTER_PING_OK, count } from "../base/counters";
import { valueBytesMax } from "../base/layout";
import { RESPONSE_HAS_VALUE, STATUS_OK, STATUS_TOO_LARGE } from "../base/wire";
import { kind, valueAt, valueLength } from "./request";
import { DONE, respond, respondStatus } from "./response";

/** The body is limited to the maximum value size, which the outbox is sized for. */
export function ping(): u32 {
  if (valueLength > valueBytesMax) return respondStatus(STATUS_TOO_LARGE);
  count(COUNTER_PING_OK);
  memory.copy(respond(STATUS_OK, RESPONSE_HAS_VALUE, kind(), valueLength), valueAt, valueLength);
  return DONE;
}
