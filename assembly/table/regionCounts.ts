/** Per-lane item counts of the W-TinyLFU regions. Their sum over all lanes is the region size. */
import { L_REGIONS, laneAt, sumOverLanes } from "../base/layout";
import { ITEM_POLICY_STATE } from "../memory/item";

export const REGION_SHIFT: u32 = 6;

@inline
export function regionOf(policyState: u32): u32 {
  return policyState >> REGION_SHIFT;
}

@inline
export function addToRegion(region: u32, by: i64): void {
  const at = laneAt + L_REGIONS + (region << 3);
  store<i64>(at, load<i64>(at) + by);
}

/** The approximate number of items in a region. */
export function countRegion(region: u32): u32 {
  return u32(max<i64>(sumOverLanes(L_REGIONS + (region << 3)), 0));
}

/** Counts an item that entered the table with this policy state. */
@inline
export function joinRegion(policyState: u32): void {
  addToRegion(regionOf(policyState), 1);
}

/** Counts an item that left the table, and sets its region to OUT. */
@inline
export function leaveRegion(item: u32): void {
  addToRegion(regionOf(u32(atomic.xchg<u8>(item, 0, ITEM_POLICY_STATE))), -1);
}
