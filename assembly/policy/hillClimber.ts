/**
 * Adapts the window size of W-TinyLFU by hill climbing (Einziger, Eytan, Friedman, Manes: "Adaptive
 * software cache management", Middleware'18). After ten requests per item of capacity the window
 * grows or shrinks by one step. It keeps its direction unless the hit ratio fell. Steps decay, and
 * reset when the hit ratio changes sharply. The window grows at the expense of the protected
 * region.
 *
 *   state, 64 bytes   0 requests at the last step u64 | 8 hits at the last step u64 | 16 step f64
 *                     24 previous hit ratio f64 | 32 window share f64
 *
 * Step and share are fractions of the capacity; 0 means the initial value. The lane that wins the
 * compare-and-swap on the request count takes the step.
 */
import { H_CLIMB, L_HITS, L_MISSES, itemsMax, laneAt, sumOverLanes } from "../base/layout";
import { isMemoryLow } from "../memory/allocator";
import { countResident } from "../memory/stub";

const CLIMB_HITS: u32 = 8;
const CLIMB_STEP: u32 = 16;
const CLIMB_RATIO: u32 = 24;
export const CLIMB_SHARE: u32 = 32;

const MAIN_SHARE: f64 = 0.99;
const PROTECTED_SHARE: f64 = 0.8;
const STEP: f64 = 0.0625;
const STEP_DECAY: f64 = 0.98;
/** A change in hit ratio of this size resets the step. */
const RESTART_CHANGE: f64 = 0.05;
const REQUESTS_PER_ITEM: u32 = 10;
/** Without an item limit, the sampling period assumes at least this capacity. */
const ITEMS_MIN: u32 = 1024;

/** Capacities in items as of the last `readCapacity`: total, window and protected region. */
export let capacity: u32 = 0;
export let windowCapacity: u32 = 0;
export let protectedCapacity: u32 = 0;
export let isFull: bool = false;

@inline
function readShared(at: u32): f64 {
  return reinterpret<f64>(atomic.load<u64>(H_CLIMB + at));
}

@inline
function writeShared(at: u32, value: f64): void {
  atomic.store<u64>(H_CLIMB + at, reinterpret<u64>(value));
}

/** Counts a hit, or a write of a new key as a miss. */
@inline
export function recordRequest(isHit: bool): void {
  const at = laneAt + (isHit ? L_HITS : L_MISSES);
  store<u64>(at, load<u64>(at) + 1);
}

/** Refreshes the capacity and its division into regions. */
export function readCapacity(): void {
  const items = u32(countResident());
  const isLow = isMemoryLow();
  capacity = max<u32>(1, itemsMax == 0 || isLow ? items : itemsMax);
  isFull = isLow || (itemsMax != 0 && items >= itemsMax);
  divideCapacity();
}

function divideCapacity(): void {
  const initialWindow = capacity - u32(f64(capacity) * MAIN_SHARE);
  const share = readShared(CLIMB_SHARE);
  windowCapacity = share == 0 ? initialWindow : max<u32>(1, u32(share * f64(capacity) + 0.5));
  const windowAndProtected = initialWindow + u32(f64(capacity - initialWindow) * PROTECTED_SHARE);
  protectedCapacity = windowAndProtected - min<u32>(windowAndProtected, windowCapacity);
}

/** Takes a step if a full sampling period has passed. */
export function climb(): void {
  const hits = u64(sumOverLanes(L_HITS));
  const requests = hits + u64(sumOverLanes(L_MISSES));
  const before = atomic.load<u64>(H_CLIMB);
  const items = itemsMax == 0 ? max<u32>(capacity, ITEMS_MIN) : capacity;
  if (requests < before + u64(items) * REQUESTS_PER_ITEM) return;
  if (atomic.cmpxchg<u64>(H_CLIMB, before, requests) != before) return;
  const hitsBefore = atomic.xchg<u64>(H_CLIMB + CLIMB_HITS, hits);
  takeStep(f64(hits - hitsBefore) / f64(requests - before));
}

function takeStep(ratio: f64): void {
  const change = ratio - readShared(CLIMB_RATIO);
  const step = readShared(CLIMB_STEP);
  const forward = step == 0 ? -STEP : step;
  const amount = change >= 0 ? forward : -forward;
  const isJump = abs(change) >= RESTART_CHANGE;
  writeShared(CLIMB_STEP, isJump ? copysign(STEP, amount) : amount * STEP_DECAY);
  writeShared(CLIMB_RATIO, ratio);
  resize(i32(amount * f64(capacity)));
}

/** Moves the boundary between the window and the protected region by `by` items. */
function resize(by: i32): void {
  const limit = by > 0 ? i32(protectedCapacity) : i32(windowCapacity) - 1;
  const window = i32(windowCapacity) + (by > 0 ? min<i32>(by, limit) : -min<i32>(-by, limit));
  writeShared(CLIMB_SHARE, f64(window) / f64(capacity));
  divideCapacity();
}
