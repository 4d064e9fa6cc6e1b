/** Evaluates the preconditions of a request: the item type, presence and an expected version. */
import {
  FLAG_IF_ABSENT, FLAG_IF_PRESENT, FLAG_RETURN_OLD, FLAG_VERSION, STATUS_EXISTS, STATUS_NOT_FOUND,
  STATUS_OK, STATUS_VERSION_MISMATCH,
} from "../base/wire";
import { itemType, itemVersion } from "../memory/item";
import { field, has } from "./request";
import { validItem } from "./response";

/** Whether the item is a plain value, or a tagged entry that has been found valid. */
@inline
export function hasPlainValue(item: u32): bool {
  return itemType(item) == 0 || item == validItem;
}

/** Whether the write would return the value of `current`, and that is not a plain value. */
@inline
export function returnsWrongType(current: u32): bool {
  return has(FLAG_RETURN_OLD) && current != 0 && !hasPlainValue(current);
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
