/** Per-lane item counts of the W-TinyLFU regions. Their sum over all lanes is the region size. */
import { L_REGIONS, laneAt, laneBlock, lanes } from "../base/layout";
import { ITEM_RANK } from "../memory/item";

export const REGION_SHIFT: u32 = 6;

@inline
export function regionOf(rank: u32): u32 {
  return rank >> REGION_SHIFT;
}

@inline
export function bump(region: u32, by: i64): void {
  const at = laneAt + L_REGIONS + (region << 3);
  store<i64>(at, load<i64>(at) + by);
}

/** About how many items are in a region. */
export function countRegion(region: u32): u32 {
  let items: i64 = 0;
  for (let n: u32 = 0; n < lanes; n++) {
    items += atomic.load<i64>(laneBlock(n) + L_REGIONS + (region << 3));
  }
  return u32(max<i64>(items, 0));
}

/** Counts an item that entered the table with this rank. */
@inline
export function joinRegion(rank: u32): void {
  bump(regionOf(rank), 1);
}

/** Counts an item that left the table. */
@inline
export function quitRegion(item: u32): void {
  bump(regionOf(u32(atomic.xchg<u8>(item, 0, ITEM_RANK))), -1);
}
