/**
 * Statistics counters. Each lane updates its own with plain stores and readers sum over all lanes,
 * so counting never contends.
 */
import { L_COUNTERS, laneAt, laneBlock, lanes, sumOverLanes } from "./layout";

/** Three counters per command (ok, miss, error), in the order of `permissions.ts`. */
export const COUNTER_GET_OK: u32 = 0;
export const COUNTER_GET_MISS: u32 = 1;
export const COUNTER_GET_ERROR: u32 = 2;
export const COUNTER_SET_OK: u32 = 3;
export const COUNTER_SET_MISS: u32 = 4;
export const COUNTER_SET_ERROR: u32 = 5;
export const COUNTER_DELETE_OK: u32 = 6;
export const COUNTER_DELETE_MISS: u32 = 7;
export const COUNTER_DELETE_ERROR: u32 = 8;
export const COUNTER_TOUCH_OK: u32 = 9;
export const COUNTER_TOUCH_MISS: u32 = 10;
export const COUNTER_TOUCH_ERROR: u32 = 11;
export const COUNTER_INCR_OK: u32 = 12;
export const COUNTER_INCR_MISS: u32 = 13;
export const COUNTER_INCR_ERROR: u32 = 14;
export const COUNTER_MERGE_OK: u32 = 15;
export const COUNTER_MERGE_MISS: u32 = 16;
export const COUNTER_MERGE_ERROR: u32 = 17;
export const COUNTER_SCAN_OK: u32 = 18;
export const COUNTER_SCAN_MISS: u32 = 19;
export const COUNTER_SCAN_ERROR: u32 = 20;
export const COUNTER_CLEAR_OK: u32 = 21;
export const COUNTER_CLEAR_MISS: u32 = 22;
export const COUNTER_CLEAR_ERROR: u32 = 23;
export const COUNTER_PING_OK: u32 = 24;
export const COUNTER_PING_MISS: u32 = 25;
export const COUNTER_PING_ERROR: u32 = 26;
export const COUNTER_UNKNOWN: u32 = 27;
export const COUNTER_EVICTED_POLICY: u32 = 28;
export const COUNTER_EVICTED_CHAIN: u32 = 29;
export const COUNTER_EVICTED_FORCED: u32 = 30;
export const COUNTER_EXPIRED: u32 = 31;
export const COUNTER_ITEMS_ADDED: u32 = 32;
export const COUNTER_ITEMS_REMOVED: u32 = 33;
export const COUNTER_BYTES_ADDED: u32 = 34;
export const COUNTER_BYTES_REMOVED: u32 = 35;
export const COUNTER_BUSY: u32 = 36;
export const COUNTER_SEGMENTS_RECLAIMED: u32 = 37;
export const COUNTER_RELOCATED: u32 = 38;
export const COUNTER_COMPACTED: u32 = 39;
export const COUNTER_FEED_DEFERRED: u32 = 40;
/** Stubs (`stub.ts`), and the bytes of their records on disk. */
export const COUNTER_STUBS_ADDED: u32 = 41;
export const COUNTER_STUBS_REMOVED: u32 = 42;
export const COUNTER_STUB_BYTES_ADDED: u32 = 43;
export const COUNTER_STUB_BYTES_REMOVED: u32 = 44;
/** Evictions that left a stub; reads and other requests that needed its value; their outcomes. */
export const COUNTER_TIER_DEMOTED: u32 = 45;
export const COUNTER_TIER_READS: u32 = 46;
export const COUNTER_TIER_BLOCKED: u32 = 47;
export const COUNTER_TIER_PROMOTED: u32 = 48;
export const COUNTER_TIER_DROPPED: u32 = 49;
/** Tombstones. They also count as items. */
export const COUNTER_TOMBSTONES_ADDED: u32 = 50;
export const COUNTER_TOMBSTONES_REMOVED: u32 = 51;
/** The subset of tombstones left by deletes rather than by expiry. */
export const COUNTER_DELETED_ADDED: u32 = 52;
export const COUNTER_DELETED_REMOVED: u32 = 53;
/** Trees built from packed values, and their nodes that the cleaner has moved. */
export const COUNTER_TREES_BUILT: u32 = 54;
export const COUNTER_NODES_MOVED: u32 = 55;
export const COUNTERS: u32 = 56;

@inline
export function count(counter: u32): void {
  const at = laneAt + (counter << 3);
  store<u64>(at, load<u64>(at, L_COUNTERS) + 1, L_COUNTERS);
}

@inline
export function countBy(counter: u32, n: u64): void {
  const at = laneAt + (counter << 3);
  store<u64>(at, load<u64>(at, L_COUNTERS) + n, L_COUNTERS);
}

/** The sum of a counter over all lanes. */
export function countTotal(counter: u32): u64 {
  return u64(sumOverLanes(L_COUNTERS + (counter << 3)));
}

/** The sum of `added` minus `removed` over all lanes; approximate under concurrent updates. */
export function countNet(added: u32, removed: u32): u64 {
  let net: i64 = 0;
  for (let n: u32 = 0; n < lanes; n++) {
    const block = laneBlock(n) + L_COUNTERS;
    net += i64(atomic.load<u64>(block + (added << 3)));
    net -= i64(atomic.load<u64>(block + (removed << 3)));
  }
  return u64(max<i64>(net, 0));
}

/** The approximate number of tombstones. */
export function countTombstones(): u64 {
  return countNet(COUNTER_TOMBSTONES_ADDED, COUNTER_TOMBSTONES_REMOVED);
}

/** The approximate number of items, excluding tombstones. */
export function countNonTombstones(): u64 {
  const items = countItems();
  const tombstones = countTombstones();
  return items > tombstones ? items - tombstones : 0;
}

/** The approximate number of items, including tombstones. */
export function countItems(): u64 {
  return countNet(COUNTER_ITEMS_ADDED, COUNTER_ITEMS_REMOVED);
}
