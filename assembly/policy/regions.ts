/**
 * The three regions of W-TinyLFU. A linked list per region would need eight bytes per item and a
 * lock. Instead the policy state holds the item's region and a coarse timestamp:
 *
 *   policy state   7      6 5               0
 *                  +--------+---------------+
 *                  | region | stamp         |    0 is OUT: the item has left the table
 *                  +--------+---------------+
 *
 *   window      1 if the item was hit since it was placed, else 0
 *   probation   the time of entry, on a clock that counts admissions
 *   protected   the time of last access, on a clock that counts promotions
 *
 * Region sizes are sums of per-lane counts (`regionCounts.ts`), which requires counting each move
 * exactly once. The policy state therefore changes only by compare-and-swap, and the thread that
 * removes an item exchanges it for OUT and counts the old value. A late move finds OUT and fails.
 *
 * Both clocks count items passing through their region, not requests. Under any workload, a clock
 * advances by about the region's size while an item crosses the region, so six bits are enough to
 * identify the oldest few percent.
 *
 *   clock, 16 bytes    0 tick (32) | events in it (32), u64
 *                      8 events per tick u32, in 256ths; 0 = unknown
 */
import { H_PROBATION_CLOCK, H_PROTECTED_CLOCK } from "../base/layout";
import { ITEM_POLICY_STATE } from "../memory/item";
import { REGION_SHIFT, addToRegion, countRegion, regionOf } from "../table/regionCounts";

export const REGION_OUT: u32 = 0;
export const REGION_WINDOW: u32 = 1;
export const REGION_PROBATION: u32 = 2;
export const REGION_PROTECTED: u32 = 3;
export const REGIONS: u32 = 4;

export const STAMP_MASK: u32 = 63;
/** The policy states of an item in the window. */
export const WINDOW_NEW: u32 = 1 << 6;
export const WINDOW_HIT: u32 = (1 << 6) | 1;

/** Ages are clamped to this, so that stamps do not wrap around. */
export const AGE_MAX: u32 = 56;
/** The target age of protected items at demotion. */
const AGE_TARGET: u32 = 36;
/** Ticks per turnover of a region. For the protected region this only bounds the tick length. */
const TICKS_PROBATION: u32 = 22;
const TICKS_PROTECTED: u32 = 50;
const QUANTUM: u32 = 8;
const QUANTUM_SHIFT: u32 = 8;
const QUANTUM_MIN: u32 = 1 << 8;

/** This lane's view of the clocks. */
let probationTick: u32 = 0;
let protectedTick: u32 = 0;
/** The ages of the items this lane demoted since it last adjusted the protected clock. */
let agesSeen: u32 = 0;
let agesSum: u32 = 0;

@inline
export function regionOfItem(item: u32): u32 {
  return regionOf(u32(load<u8>(item, ITEM_POLICY_STATE)));
}

/** Compare-and-swaps the policy state and updates the region counts; returns whether it won. */
@inline
export function swapPolicyState(item: u32, from: u32, to: u32): bool {
  if (u32(atomic.cmpxchg<u8>(item, u8(from), u8(to), ITEM_POLICY_STATE)) != from) return false;
  if (regionOf(from) != regionOf(to)) {
    addToRegion(regionOf(from), -1);
    addToRegion(regionOf(to), 1);
  }
  return true;
}

/** Refreshes this lane's view of the clocks; called before each batch. */
export function readClocks(): void {
  probationTick = u32(atomic.load<u64>(H_PROBATION_CLOCK) >> 32);
  protectedTick = u32(atomic.load<u64>(H_PROTECTED_CLOCK) >> 32);
}

/** The policy state of an item entering probation now. */
@inline
export function probationState(): u32 {
  return (REGION_PROBATION << REGION_SHIFT) | (probationTick & STAMP_MASK);
}

/** The policy state of a protected item accessed now. */
@inline
export function protectedState(): u32 {
  return (REGION_PROTECTED << REGION_SHIFT) | (protectedTick & STAMP_MASK);
}

/** Counts one event on a clock with `quantum` / 256 events per tick; returns the tick. */
@inline
function advance(clock: u32, quantum: u32): u32 {
  const now = atomic.add<u64>(clock, 1) + 1;
  const tick = u32(now >> 32);
  if (u64(u32(now)) << QUANTUM_SHIFT < quantum) return tick;
  const next = u64(tick + 1) << 32;
  return atomic.cmpxchg<u64>(clock, now, next) == now ? tick + 1 : tick;
}

/** The quantum at which `items` events take `ticks` ticks. */
@inline
function quantumFor(items: u32, ticks: u32): u32 {
  return u32((u64(items) << QUANTUM_SHIFT) / ticks);
}

/** Counts an item admitted to probation. */
export function recordAdmission(): void {
  const quantum = quantumFor(countRegion(REGION_PROBATION), TICKS_PROBATION);
  probationTick = advance(H_PROBATION_CLOCK, quantum);
}

/** Promotions per tick of the protected clock, in 256ths, for a region of `capacity` items. */
function protectedQuantum(capacity: u32): u32 {
  const known = atomic.load<u32>(H_PROTECTED_CLOCK, QUANTUM);
  const longest = max<u32>(QUANTUM_MIN, quantumFor(capacity, TICKS_PROTECTED));
  return known == 0 ? longest : min<u32>(known, longest);
}

/** Counts a promotion. */
export function recordPromotion(capacity: u32): void {
  protectedTick = advance(H_PROTECTED_CLOCK, protectedQuantum(capacity));
}

/** The age in ticks, at most AGE_MAX, of a probation or protected item. */
export function ageOfItem(item: u32): u32 {
  const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
  const tick = regionOf(policyState) == REGION_PROTECTED ? protectedTick : probationTick;
  const age = (tick - policyState) & STAMP_MASK;
  if (age <= AGE_MAX) return age;
  // Another lane may be one tick ahead, which would make a new stamp look old.
  if (age == STAMP_MASK) return 0;
  swapPolicyState(item, policyState, (policyState & ~STAMP_MASK) | ((tick - AGE_MAX) & STAMP_MASK));
  return AGE_MAX;
}

/** Adjusts the protected clock to the ages of demoted items, to make full use of six bits. */
export function recordDemotedAge(age: u32, capacity: u32): void {
  agesSum += age;
  if (++agesSeen * 8 < countRegion(REGION_PROTECTED) + 8) return;
  const mean = agesSum / agesSeen;
  agesSeen = 0;
  agesSum = 0;
  const old = u64(protectedQuantum(capacity));
  // An eighth of the region has turned over, so correct an eighth of the deviation.
  const ratio = max<u32>(min<u32>(256 * mean / AGE_TARGET, 512), 128);
  const fresh = max<u64>(QUANTUM_MIN, old * (7 * 256 + ratio) / (8 * 256));
  atomic.store<u32>(H_PROTECTED_CLOCK, u32(fresh), QUANTUM);
}
