/**
 * The LRU clock: an item's last access time in its eight bits of policy state.
 *
 * A linked list would cost eight bytes per item and three item writes per read. Like Redis, this
 * stamps items with a coarse clock instead. Eight bits are few, so the tick length adapts until
 * evicted items are about half the clock's range old. A tick is then under 1% of an item's
 * residence time, and an item must go unsampled for as long again before its stamp wraps around and
 * looks recent. To prevent that, sampling clamps ages to AGE_MAX.
 *
 *   clock    63       32 31              0      lanes add their accesses in batches
 *            +----------+----------------+
 *            | tick     | accesses in it |
 *            +----------+----------------+
 *   quantum  accesses per tick, in 256ths
 */
import { COUNTER_EVICTED_POLICY, countTotal } from "../base/counters";
import { H_RECENCY_CLOCK, H_RECENCY_QUANTUM } from "../base/layout";
import { ITEM_POLICY_STATE } from "../memory/item";
import { countResident } from "../memory/stub";

export const AGE_MAX: u32 = 224;
/** The target age of evicted items, in ticks. */
export const AGE_TARGET: u64 = 112;
/** An age showing that the clock would wrap around before items are evicted. */
const AGE_ALARM: u32 = 160;
/** The minimum ticks between two such corrections. */
const ALARM_TICKS: u32 = 64;
/** Before the first eviction, as many accesses as there are items take at most this many ticks. */
const FILL_TICKS: u64 = 64;
const QUANTUM_SHIFT: u32 = 8;
const QUANTUM_MAX: u64 = 0xf0000000;
const BATCH_MAX: u32 = 64;

/** This lane's view of the tick, its unflushed accesses, and their limit. */
let tick: u32 = 0;
let unflushed: u32 = 0;
let batch: u32 = 0;
/** The ages of the items this lane evicted since it last adjusted the quantum. */
let agesSeen: u32 = 0;
let agesSum: u64 = 0;

@inline
function quantum(): u32 {
  return max<u32>(1, atomic.load<u32>(H_RECENCY_QUANTUM) >> QUANTUM_SHIFT);
}

/** Refreshes this lane's view of the clock; called before each batch. */
@inline
export function readRecency(): void {
  tick = u32(atomic.load<u64>(H_RECENCY_CLOCK) >> 32);
}

/** Counts an access and returns the current stamp. */
@inline
export function stampAccess(): u32 {
  if (++unflushed > batch) flushAccesses();
  return tick & 0xff;
}

/** Adds this lane's accesses to the shared clock. */
function flushAccesses(): void {
  const q = quantum();
  const clock = atomic.add<u64>(H_RECENCY_CLOCK, u64(unflushed)) + unflushed;
  unflushed = 0;
  batch = min<u32>(q >> 4, BATCH_MAX);
  tick = u32(clock >> 32);
  if (u32(clock) < q) return;
  const next = tick + u32(clock) / q;
  if (atomic.cmpxchg<u64>(H_RECENCY_CLOCK, clock, u64(next) << 32) == clock) tick = next;
  if (countTotal(COUNTER_EVICTED_POLICY) == 0) followFill();
}

/**
 * Lengthens the ticks while the arena fills. Otherwise the stamps would have wrapped around many
 * times by the first eviction, and a node that a peer has refilled would evict at random.
 */
function followFill(): void {
  const least = u32(min<u64>((countResident() << QUANTUM_SHIFT) / FILL_TICKS, QUANTUM_MAX));
  if (atomic.load<u32>(H_RECENCY_QUANTUM) < least) atomic.store<u32>(H_RECENCY_QUANTUM, least);
}

@inline
export function ageOfStamp(stamp: u32): u32 {
  return (tick - stamp) & 0xff;
}

@inline
export function stampOfAge(age: u32): u32 {
  return (tick - age) & 0xff;
}

/** Returns an item's age, restamping it at AGE_MAX so that it cannot wrap around. */
@inline
export function clampAge(item: u32): u32 {
  const stamp = u32(load<u8>(item, ITEM_POLICY_STATE));
  // Another lane may have stamped it with a later tick, which would make it look the oldest.
  readRecency();
  const age = ageOfStamp(stamp);
  if (age <= AGE_MAX) return age;
  store<u8>(item, u8(stampOfAge(AGE_MAX)), ITEM_POLICY_STATE);
  return AGE_MAX;
}

/** Feeds the age of an evicted item into the adjustment of the quantum. */
export function recordEvictedAge(age: u32): void {
  agesSum += age;
  if (++agesSeen * 8 < u32(min<u64>(countResident(), 1 << 20)) + 8) return;
  const mean = agesSum / agesSeen;
  agesSum = 0;
  agesSeen = 0;
  // An eighth of the items was evicted, so correct an eighth of the deviation.
  scale(max<u64>(min<u64>(256 * mean / AGE_TARGET, 512), 128));
}

/** Moves the quantum an eighth of the way to `ratio` (in 256ths) of itself. */
function scale(ratio: u64): void {
  const old = u64(atomic.load<u32>(H_RECENCY_QUANTUM));
  const fresh = old * (7 * 256 + ratio) / (8 * 256) + 1;
  atomic.store<u32>(H_RECENCY_QUANTUM, u32(min<u64>(max<u64>(fresh, 256), QUANTUM_MAX)));
}

/** The tick at which this lane last doubled the quantum. */
let alarmed: u32 = 0;

/** Doubles the tick length when resident items get close to wrapping around. */
export function checkWraparound(age: u32): void {
  if (age < AGE_ALARM || tick - alarmed < ALARM_TICKS) return;
  alarmed = tick;
  const old = u64(atomic.load<u32>(H_RECENCY_QUANTUM));
  atomic.store<u32>(H_RECENCY_QUANTUM, u32(min<u64>(old * 2, QUANTUM_MAX)));
}
