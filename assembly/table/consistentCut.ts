/**
 * Lets a consumer of the feeds find a cut (`src/store/consistentCut.ts`). Each lane has a word that
 * works like a sequence lock, and that only changes of durable databases touch:
 *
 *   bits   0 a write is in progress | 1 number of open batches | 7 a commit is in progress
 *          8 number of all those ever begun
 *
 * A write lasts from before it is visible until its record is published. A batch of a peer's
 * records and the commit of a transaction are groups of writes, in any arenas, that no cut divides.
 *
 * The data log also keeps the transactions of other databases whole. A second word counts their
 * beginnings and ends, so that they do not look like changes of a durable database.
 */
import {
  FEED_LOG, FEED_PEERS, H_FEED_CONSUMERS, L_COMMIT_WORD, L_CUT_WORD, L_DECIDED, laneAt, laneBlock,
} from "../base/layout";

const WRITE: u32 = 1;
const BATCH: u32 = 2;
const COMMIT: u32 = 1 << 7;
const BEGUN: u32 = 1 << 8;
const OPEN_BATCHES: u32 = COMMIT - BATCH;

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
  if ((cutWord() & (OPEN_BATCHES | COMMIT)) != 0) return;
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

export function markCommit(isOfDurable: bool): void {
  if (isOfDurable) atomic.store<u32>(laneAt, cutWord() + BEGUN + COMMIT, L_CUT_WORD);
  else if (atomic.load<u32>(H_FEED_CONSUMERS) & FEED_LOG)
    atomic.store<u32>(laneAt, load<u32>(laneAt, L_COMMIT_WORD) + 1, L_COMMIT_WORD);
}

@inline
export function unmarkCommit(): void {
  if (cutWord() & COMMIT) atomic.store<u32>(laneAt, cutWord() - COMMIT, L_CUT_WORD);
  unmarkCacheCommit(laneAt);
}

export function unmarkCacheCommit(block: usize): void {
  const word = load<u32>(block, L_COMMIT_WORD);
  if (word & 1) atomic.store<u32>(block, word + 1, L_COMMIT_WORD);
}

/** Whether a data log or a replica has the state of an earlier cut, to which a node can return. */
export function areCutsKept(): bool {
  return (atomic.load<u32>(H_FEED_CONSUMERS) & (FEED_LOG | FEED_PEERS)) != 0;
}

/**
 * Follows `recoverFeed`. Returns false if dead lane `n` may have stored a part of a batch or of
 * a commit. That then stays open, so that no cut ever includes it.
 */
export function recoverCutWord(n: u32): bool {
  const word = load<u32>(laneBlock(n), L_CUT_WORD);
  const groups = load<u32>(laneBlock(n), L_DECIDED) == 0 ? OPEN_BATCHES : OPEN_BATCHES | COMMIT;
  if ((word & groups) != 0 && areCutsKept()) return false;
  atomic.store<u32>(laneBlock(n), word & ~(OPEN_BATCHES | COMMIT | WRITE), L_CUT_WORD);
  return true;
}
