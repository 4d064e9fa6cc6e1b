/**
 * The gate of the exclusive section, in which one lane executes requests and the others wait. The
 * steps of `shrink.ts` and a replica's batches take it, and calls as their last resort
 * (`redis/commit.ts`, `src/redis/calls/`).
 *
 * A lane pins the epoch and then reads the gate; the holder closes the gate and then reads each
 * lane's epoch. All four accesses are sequentially consistent, so a lane that was seen unpinned
 * after the gate closed starts no further batch.
 */
import { H_GATE, L_COMMIT, L_EPOCH, lane, laneBlock, lanes } from "../base/layout";
import { UNPINNED } from "./epoch";

/** Otherwise the word is the holder's lane plus 1. */
const OPEN: u32 = 0;

/** The first lane that has not been seen unpinned since this lane closed the gate. */
let awaitedLane: u32 = 0;

/** Whether another lane holds the gate. Unless the caller is pinned, it is only a hint. */
@inline
export function isGateClosed(): bool {
  const word = atomic.load<u32>(H_GATE);
  return word != OPEN && word != lane + 1;
}

@inline
export function isGateHeldBy(n: u32): bool {
  return atomic.load<u32>(H_GATE) == n + 1;
}

@inline
export function holdsGate(): bool {
  return isGateHeldBy(lane);
}

/** Closes the gate unless another lane holds it. Returns whether this lane holds it. */
export function closeGate(): bool {
  if (atomic.cmpxchg<u32>(H_GATE, OPEN, lane + 1) == OPEN) awaitedLane = 0;
  return holdsGate();
}

/** After `closeGate`: whether all other lanes have finished the batches that they had started. */
export function haveLanesLeft(): bool {
  for (; awaitedLane < lanes; awaitedLane++) {
    if (awaitedLane == lane) continue;
    if (atomic.load<u64>(laneBlock(awaitedLane), L_EPOCH) != UNPINNED) return false;
    // The commit of a dead lane is finished after the lane has been unpinned.
    if (atomic.load<u32>(laneBlock(awaitedLane), L_COMMIT) != 0) return false;
  }
  return true;
}

/** Opens the gate if lane `n` holds it. */
export function openGate(n: u32): void {
  atomic.cmpxchg<u32>(H_GATE, n + 1, OPEN);
}
