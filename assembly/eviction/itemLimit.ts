/** Enforces the optional limit on the number of items. */
import { countNonTombstones } from "../base/counters";
import { itemsMax } from "../base/layout";
import { usesSampling } from "../base/policyKind";
import { evictBySampling } from "./admission";
import { evictNext } from "./cleaner";
import { sweepSample } from "./sweep";

/** The most evictions per insert, which bounds the cost of a write. */
const EVICTIONS_MAX: u32 = 64;

/** Evicts until one more item fits the limit or nothing is evictable. Tombstones do not count. */
export function enforceItemLimit(): void {
  for (let n: u32 = 0; n < EVICTIONS_MAX && countNonTombstones() >= itemsMax; n++) {
    if (sweepSample(0)) continue;
    if (usesSampling() ? evictBySampling() == 0 : !evictNext()) return;
  }
}
