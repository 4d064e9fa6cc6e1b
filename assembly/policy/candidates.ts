/**
 * Eviction candidate pools, as in Redis: the lowest-scoring items of earlier samples. W-TinyLFU
 * uses two pools (eviction and demotion), the other sampling policies one.
 *
 *   pool        0 count u32 | 16 candidates, 16 bytes each
 *   candidate   0 entry u64 | 8 offset of the entry u32 | 12 eviction score u32
 *
 * A candidate can go stale, so the caller must check that its entry is unchanged.
 */
import { L_CANDIDATES, laneAt, laneBlock, lanes } from "../base/layout";

export const CANDIDATE_POOLS: u32 = 2;
/** The pool of an item that is not a candidate. */
export const NO_POOL: u32 = 2;
const CANDIDATES: u32 = 16;
const CANDIDATE_BYTES: u32 = 16;
const CANDIDATE_AT: u32 = 8;
const CANDIDATE_SCORE: u32 = 12;
const POOL_BYTES: u32 = (CANDIDATES + 1) * CANDIDATE_BYTES;

@inline
function poolAt(pool: u32): u32 {
  return laneAt + L_CANDIDATES + pool * POOL_BYTES;
}

@inline
function firstOf(pool: u32): u32 {
  return poolAt(pool) + CANDIDATE_BYTES;
}

@inline
function endOf(pool: u32): u32 {
  return firstOf(pool) + load<u32>(poolAt(pool)) * CANDIDATE_BYTES;
}

/** The entry as it was when sampled. */
@inline
export function candidateEntry(slot: u32): u64 {
  return load<u64>(slot);
}

/** The offset of that entry in the table. */
@inline
export function candidateAt(slot: u32): u32 {
  return load<u32>(slot, CANDIDATE_AT);
}

@inline
export function candidateScore(slot: u32): u32 {
  return load<u32>(slot, CANDIDATE_SCORE);
}

export function resetCandidates(): void {
  resetPools(laneAt);
}

/** Empties the pools of all lanes. Requires the exclusive section. */
export function resetAllCandidates(): void {
  for (let n: u32 = 0; n < lanes; n++) resetPools(laneBlock(n));
}

function resetPools(block: u32): void {
  for (let pool: u32 = 0; pool < CANDIDATE_POOLS; pool++) {
    store<u32>(block + pool * POOL_BYTES, 0, L_CANDIDATES);
  }
}

/** Adds a candidate if the pool has space, or else in place of one with a higher score. */
export function offerCandidate(pool: u32, at: u32, entry: u64, score: u32): void {
  const first = firstOf(pool);
  const end = endOf(pool);
  let worst = first;
  for (let slot = first; slot < end; slot += CANDIDATE_BYTES) {
    if (candidateAt(slot) == at) return;
    if (candidateScore(slot) > candidateScore(worst)) worst = slot;
  }
  let slot = end;
  if (end == first + CANDIDATES * CANDIDATE_BYTES) {
    if (candidateScore(worst) <= score) return;
    dropCandidate(pool, worst);
    slot -= CANDIDATE_BYTES;
  }
  store<u64>(slot, entry);
  store<u32>(slot, at, CANDIDATE_AT);
  store<u32>(slot, score, CANDIDATE_SCORE);
  store<u32>(poolAt(pool), load<u32>(poolAt(pool)) + 1);
}

/** Removes a candidate. Order is preserved, so that ties go to the oldest candidate. */
export function dropCandidate(pool: u32, slot: u32): void {
  const next = slot + CANDIDATE_BYTES;
  memory.copy(slot, next, endOf(pool) - next);
  store<u32>(poolAt(pool), load<u32>(poolAt(pool)) - 1);
}

/** The candidate with the lowest score, or 0 if the pool is empty. */
export function lowestCandidate(pool: u32): u32 {
  const first = firstOf(pool);
  const end = endOf(pool);
  if (first == end) return 0;
  let lowest = first;
  for (let slot = first + CANDIDATE_BYTES; slot < end; slot += CANDIDATE_BYTES) {
    if (candidateScore(slot) < candidateScore(lowest)) lowest = slot;
  }
  return lowest;
}
