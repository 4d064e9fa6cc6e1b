/**
 * Updates the digest of a list (`memory/packed.ts`) from the hashes in its leaves. An edit in the
 * middle shifts the terms of the elements behind it. Their sum is found from the nearer end or from
 * the previous edit, which costs no more than the search that has found the position.
 */
import { chargeBudget } from "../base/workBudget";
import { DIGEST_BASE, DIGEST_INVERSE, power } from "../memory/packed";
import { leafKey } from "../memory/treeNode";
import { pathIndex, pathNode, seekRank } from "./path";

/** The sum of the terms before a rank of the open list. */
let knownRank: u32 = 0;
let knownSum: u64 = 0;

@inline
export function forgetKnownSum(): void {
  knownRank = 0;
  knownSum = 0;
}

/** The sum of the terms of the ranks from `from` up to `to`, by Horner's method. */
function sumOfTerms(root: u32, from: u32, to: u32): u64 {
  if (from == to) return 0;
  let sum: u64 = 0;
  while (to != from) {
    seekRank(root, to - 1);
    const leaf = pathNode(0);
    for (let index = pathIndex(0) + 1; index != 0 && to != from; to--) {
      sum = sum * DIGEST_BASE + leafKey(leaf, --index);
    }
    chargeBudget(1);
  }
  return sum * power(DIGEST_BASE, from);
}

function sumBefore(root: u32, count: u32, digest: u64, rank: u32): u64 {
  if (rank <= knownRank >> 1) return sumOfTerms(root, 0, rank);
  if (rank <= knownRank) return knownSum - sumOfTerms(root, rank, knownRank);
  if (rank - knownRank < count - rank) return knownSum + sumOfTerms(root, knownRank, rank);
  return digest - sumOfTerms(root, rank, count);
}

/**
 * The digest of a list of `count` elements, once `added` elements with this hash, 0 or 1, have
 * replaced `removed` ones at `rank`. Overwrites the path.
 */
export function digestAfterSplice(
  root: u32, count: u32, digest: u64, rank: u32, removed: u32, added: u32, hash: u64,
): u64 {
  const kept = digest - sumOfTerms(root, rank, rank + removed);
  const term: u64 = added == 0 ? 0 : hash * power(DIGEST_BASE, rank);
  if (added == removed || rank + removed == count) {
    if (rank < knownRank) forgetKnownSum();
    return kept + term;
  }
  knownSum = sumBefore(root, count, digest, rank);
  knownRank = rank;
  const shift = added > removed ? DIGEST_BASE : power(DIGEST_INVERSE, removed - added);
  return knownSum + term + (kept - knownSum) * shift;
}
