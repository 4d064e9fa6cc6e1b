/**
 * Epoch-based reclamation (Fraser, "Practical lock-freedom", 2004; modelled on crossbeam-epoch).
 *
 * There is one global epoch. A thread pins it before reading the table and unpins afterwards; while
 * pinned it may follow any entry it reads. A thread that retires a segment advances the epoch and
 * stamps the segment with the previous value. Once all pinned epochs are above the stamp, no thread
 * can hold a pointer into the segment: a thread that pinned later read the table after the entries
 * were removed.
 *
 * Pinning is one sequentially consistent store per batch. A thread that dies while pinned blocks
 * reclamation until `recoverLane` unpins it.
 */
import { H_EPOCH, H_REMOVED_TREES, L_EPOCH, laneAt, laneBlock, lanes } from "../base/layout";

export const UNPINNED: u64 = 0;

@inline
export function pin(): void {
  atomic.store<u64>(laneAt, atomic.load<u64>(H_EPOCH), L_EPOCH);
}

@inline
export function unpin(): void {
  atomic.store<u64>(laneAt, UNPINNED, L_EPOCH);
}

export function isLanePinned(): bool {
  return atomic.load<u64>(laneAt, L_EPOCH) != UNPINNED;
}

/** Unpins a dead lane. */
@inline
export function unpinLane(n: u32): void {
  atomic.store<u64>(laneBlock(n), UNPINNED, L_EPOCH);
}

/** Advances the epoch; returns the stamp for memory unlinked before this call. */
@inline
export function advanceEpoch(): u64 {
  return atomic.add<u64>(H_EPOCH, 1);
}

/** Memory stamped below this epoch is safe to reuse. */
export function safeEpoch(): u64 {
  let oldest = atomic.load<u64>(H_EPOCH);
  for (let n: u32 = 0; n < lanes; n++) {
    const pinned = atomic.load<u64>(laneBlock(n), L_EPOCH);
    if (pinned != UNPINNED && pinned < oldest) oldest = pinned;
  }
  // This comes last, because a lane pushes onto the stack before it unpins.
  return earlierOfRemoved(oldest, atomic.load<u64>(H_REMOVED_TREES));
}

/** The earlier of an epoch and the one that the stack of `removedTrees.ts` pins. */
export function earlierOfRemoved(epoch: u64, stack: u64): u64 {
  return u32(stack) == 0 ? epoch : epoch - u64(max<i32>(i32(epoch - (stack >> 32)), 0));
}
