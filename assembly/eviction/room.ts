/** Room for one more item in an arena that bounds their number. */
import { countLiving } from "../base/counters";
import { itemsMax } from "../base/layout";
import { ordersByRank } from "../base/policyKind";
import { evictByRank } from "./admission";
import { evictNext } from "./cleaner";

/** Items that are evicted for one new item at most, so that a write stays bounded. */
const EVICTIONS_MAX: u32 = 64;

/** Evicts until one more item is allowed, tombstones aside, or nothing can be evicted. */
export function makeRoom(): void {
  for (let n: u32 = 0; n < EVICTIONS_MAX && countLiving() >= itemsMax; n++) {
    if (ordersByRank() ? evictByRank() == 0 : !evictNext()) return;
  }
}
