/**
 * SIEVE (Zhang, Yang, Yue, Vigfusson, Rashmi: "SIEVE is simpler than LRU", NSDI'24): one queue, a
 * visited bit set by hits, and a hand that moves from the oldest item to the newest. The hand
 * evicts unvisited items; visited items lose their bit and stay in place.
 *
 * The queue is one pool's segments in age order, and the hand is an age. Surviving items move to a
 * segment of the same age, which preserves their queue position.
 */
import { H_SIEVE_HAND, H_SIEVE_HEAD } from "../base/layout";
import { ITEM_POLICY_STATE } from "../memory/item";

/** Added to ages behind the hand, so that they sort last. */
const PASSED: u64 = 1 << 40;

/** Sets the visited bit, without a write if it is already set. */
@inline
export function sieveHit(item: u32): void {
  if (load<u8>(item, ITEM_POLICY_STATE) == 0) store<u8>(item, 1, ITEM_POLICY_STATE);
}

/** The order in which the hand reaches segments, lowest first. */
@inline
export function sieveOrder(age: u64): u64 {
  return age >= atomic.load<u64>(H_SIEVE_HAND) ? age : age + PASSED;
}

/** Moves the hand past a claimed segment. */
export function sieveAdvance(age: u64): void {
  atomic.store<u64>(H_SIEVE_HAND, age + 1);
}

/**
 * Whether each new item should be sealed into its own segment at once. This applies with an item
 * limit, when the hand has reached the newest items, which other threads may be writing. The hand
 * stays there and evicts new items as they arrive, as long as none of them is hit.
 */
@inline
export function sieveIsAtHead(): bool {
  return atomic.load<u32>(H_SIEVE_HEAD) != 0;
}

/** Records whether the hand is at the newest items or wraps around to the oldest. */
export function setSieveAtHead(atHead: bool): void {
  if (sieveIsAtHead() != atHead) atomic.store<u32>(H_SIEVE_HEAD, u32(atHead));
}

/** Whether the hand has passed all segments, given the lowest order among them. */
@inline
export function sieveHasPassed(order: u64): bool {
  return order >= PASSED;
}

/** The highest order that may be selected together with `order` without wrapping around. */
@inline
export function sieveLimit(order: u64): u64 {
  return order < PASSED ? PASSED - 1 : u64.MAX_VALUE - 1;
}
