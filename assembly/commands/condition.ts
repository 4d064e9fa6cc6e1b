/** Evaluates the preconditions of a request: the item type, presence and an expected version. */
import { count } from "../base/counters";
import {
  FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_RETURN_OLD, FLAG_VERSION, STATUS_EXISTS, STATUS_NOT_FOUND,
  STATUS_OK, STATUS_VERSION_MISMATCH, STATUS_WRONG_TYPE,
} from "../base/wire";
import { itemType, itemVersion } from "../memory/item";
import { DONE } from "./outcome";
import { field, has } from "./request";
import { respondStatus } from "./response";

/** Whether the write would return the value of `current`, and that is not a plain value. */
@inline
export function returnsWrongType(current: u32): bool {
  return has(FLAG_RETURN_OLD) && current != 0 && itemType(current) != 0;
}

/** Responds with `status` alone, and counts that in `counter`. */
export function rejectWith(counter: u32, status: u32): u32 {
  count(counter);
  respondStatus(status);
  return DONE;
}

export function rejectWrongType(errorCounter: u32): u32 {
  return rejectWith(errorCounter, STATUS_WRONG_TYPE);
}

/** Returns STATUS_OK if the conditions hold for `current`, the key's live item or 0. */
@inline
export function checkConditions(current: u32): u32 {
  if (!has(FLAG_IF_ABSENT | FLAG_IF_PRESENT | FLAG_VERSION)) return STATUS_OK;
  if (current == 0) return has(FLAG_IF_PRESENT | FLAG_VERSION) ? STATUS_NOT_FOUND : STATUS_OK;
  if (has(FLAG_IF_ABSENT)) return STATUS_EXISTS;
  if (has(FLAG_VERSION) && itemVersion(current) != field(FLAG_VERSION)) {
    return STATUS_VERSION_MISMATCH;
  }
  return STATUS_OK;
}
