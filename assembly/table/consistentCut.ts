/**
 * Lets a consumer of the feeds find a cut (`src/store/consistentCut.ts`). Each lane has a word that
 * works like a sequence lock, and that only changes of durable databases touch:
 *
 *   bits   0 a write is in progress | 1 number of open batches | 8 number of those ever begun
 *
 * A write lasts from before it is visible until its record is published. A batch is a group of
 * writes, in any arenas, that no cut may divide: the commit of a transaction, or a peer's records.
 */
import {
  FEED_LOG, FEED_PEERS, H_FEED_CONSUMERS, L_CUT_WORD, laneAt, laneBlock,
} from "../base/layout";

const WRITE: u32 = 1;
const BATCH: u32 = 2;
const BEGUN: u32 = 1 << 8;
const OPEN_BATCHES: u32 = BEGUN - BATCH;

/** Whether the requests are records of a peer's batch, of which none may be refused. */
export let isApplyingBatch: bool = false;

export function setApplyingBatch(isApplying: bool): void {
  isApplyingBatch = isApplying;
}

@inline
function cutWord(): u32 {
  return load<u32>(laneAt, L_CUT_WORD);
}

@inline
export function beginDurableWrite(): void {
  if ((cutWord() & OPEN_BATCHES) != 0) return;
  atomic.store<u32>(laneAt, cutWord() + BEGUN + WRITE, L_CUT_WORD);
}

/** May follow any write. */
@inline
export function endDurableWrite(): void {
  if (cutWord() & WRITE) atomic.store<u32>(laneAt, cutWord() - WRITE, L_CUT_WORD);
}

export function beginDurableBatch(): void {
  atomic.store<u32>(laneAt, cutWord() + BEGUN + BATCH, L_CUT_WORD);
}

export function endDurableBatch(): void {
  assert((cutWord() & OPEN_BATCHES) != 0);
  atomic.store<u32>(laneAt, cutWord() - BATCH, L_CUT_WORD);
}

/** Whether a data log or a replica has the state of an earlier cut, to which a node can return. */
export function areCutsKept(): bool {
  return (atomic.load<u32>(H_FEED_CONSUMERS) & (FEED_LOG | FEED_PEERS)) != 0;
}

/**
 * Follows `recoverFeed`. Returns false if dead lane `n` may have stored a part of a batch. That
 * batch then stays open, so that no cut ever includes it.
 */
export function recoverCutWord(n: u32): bool {
  const word = load<u32>(laneBlock(n), L_CUT_WORD);
  if ((word & OPEN_BATCHES) != 0 && areCutsKept()) return false;
  atomic.store<u32>(laneBlock(n), word & ~(OPEN_BATCHES | WRITE), L_CUT_WORD);
  return true;
}
