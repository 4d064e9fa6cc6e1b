/** Evaluates the preconditions of a write: IF_ABSENT, IF_PRESENT and an expected version. */
import {
  FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_VERSION, STATUS_EXISTS, STATUS_NOT_FOUND, STATUS_OK,
  STATUS_VERSION_MISMATCH,
} from "../base/wire";
import { itemVersion } from "../memory/item";
import { field, has } from "./request";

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
