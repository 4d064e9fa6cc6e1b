/**
 * An edit visits each element that it removes. A command that leaves little of a very large
 * collection stores the remainder as a new value instead, and the old tree is freed in steps.
 */
import { elementCount } from "../collection/collection";
import { hasBudgetFor } from "./context";
import {
  addElement, beginPacked, chargeElements, elementEnd, putPacked, readRank,
} from "./elements";
import { expiryMs, kind } from "./keyspace";
import { valueBytesLimit } from "./limits";

const REMOVED_MIN: u32 = 32_768;
const REMOVED_PER_KEPT_MIN: u32 = 16;
const REMAINDER_BYTES_MAX: u32 = 1 << 20;
/** The most work of reading one element, and that of copying the largest remainder. */
const ELEMENT_COST: u32 = 3;
const COPY_COST: u32 = 8 * (REMAINDER_BYTES_MAX >> 9);

/**
 * Keeps `kept` elements of the open key, which is argument 1: those from the rank `from` on, except
 * for `gap` elements at the rank `gapFrom`. Returns false if the caller has to make an edit.
 */
export function storeRemainder(kept: u32, from: u32, gapFrom: u32 = 0, gap: u32 = 0): bool {
  const removed = elementCount() - kept;
  if (kept == 0 || removed < REMOVED_MIN || kept > removed / REMOVED_PER_KEPT_MIN) return false;
  if (!hasBudgetFor(kept * ELEMENT_COST + COPY_COST)) return false;
  // The rest of a transaction may add to the value.
  let bytesLeft = min<u32>(REMAINDER_BYTES_MAX, valueBytesLimit() >> 2);
  chargeElements(kept);
  beginPacked();
  for (let rank = from; rank < from + kept; rank++) {
    const element = readRank(rank < gapFrom ? rank : rank + gap);
    if (elementEnd - element > bytesLeft) return false;
    bytesLeft -= elementEnd - element;
    addElement(element);
  }
  putPacked(1, kind, kept, expiryMs);
  return true;
}
