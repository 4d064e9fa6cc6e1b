/**
 * Removes a range of a sorted set from its tree by member, where the elements are scattered. For a
 * long range, the first visit of a leaf removes all that it has, so that it is copied only once.
 */
import { sameBytes } from "../base/bytes";
import { TYPE_SORTED_SET } from "../base/wire";
import { chargeBudget } from "../base/workBudget";
import {
  REFERENCE_BYTES, compareEntry, isReference, referredMemberHash, scoreOf,
} from "../memory/largeElement";
import { fixedHash, memberAt, memberLength, parsedScore, readElement } from "../memory/packed";
import { pathElement, pathNode, pathRank, rewritePath, seek, seekRank, splicePath } from "./path";
import { countBelow, filterLeaf } from "./splice";

/** The work for each element of a range. */
export const RANGE_REMOVAL_COST: u32 = 3;
const SHORT_RANGE_MAX: u32 = 16;
/** A range is also short below this fraction of all elements, because few share a leaf. */
const SHORT_RANGE_SHARE: u32 = 32;

/** The entries at the ends of the range, or 0 if it is short. Neither is a reference. */
let lowest: u32 = 0;
let highest: u32 = 0;

function entryAtRank(root: u32, rank: u32): u32 {
  seekRank(root, rank);
  return pathElement();
}

export function beginScoreRange(scoreRoot: u32, from: u32, to: u32): void {
  lowest = highest = 0;
  if (to - from <= SHORT_RANGE_MAX || to - from < countBelow(scoreRoot) / SHORT_RANGE_SHARE) return;
  while (from < to && isReference(entryAtRank(scoreRoot, from))) from++;
  while (from < to && isReference(entryAtRank(scoreRoot, to - 1))) to--;
  if (from == to) return;
  lowest = entryAtRank(scoreRoot, from);
  highest = entryAtRank(scoreRoot, to - 1);
}

function compareWithEnd(element: u32, end: u32): i32 {
  const score = scoreOf(element);
  readElement(TYPE_SORTED_SET, end);
  if (score != parsedScore()) return score < parsedScore() ? -1 : 1;
  return compareEntry(TYPE_SORTED_SET, element, memberAt, memberLength);
}

/** References are removed one by one, because their members are not in one piece. */
function isElementOfRange(entry: u32): bool {
  if (isReference(entry)) return false;
  return compareWithEnd(entry, highest) <= 0 && compareWithEnd(entry, lowest) >= 0;
}

/** Removes an entry of the range, unless it is gone already. Returns the new root, or 0. */
export function removeByMember(root: u32, entry: u32): u32 {
  chargeBudget(RANGE_REMOVAL_COST);
  if (isReference(entry)) {
    seekReference(root, entry);
    return splicePath(1, 0, 0, 0);
  }
  readElement(TYPE_SORTED_SET, entry);
  const hash = fixedHash(memberAt, memberLength);
  if (!seek(TYPE_SORTED_SET, root, hash, memberAt, memberLength)) return root;
  chargeBudget(4);
  if (lowest == 0) return splicePath(1, 0, 0, 0);
  return rewritePath(pathNode(0), filterLeaf(pathNode(0), isElementOfRange), false);
}

function seekReference(root: u32, reference: u32): void {
  seek(TYPE_SORTED_SET, root, referredMemberHash(reference), 0, 0);
  let rank = pathRank();
  while (!sameBytes(entryAtRank(root, rank), reference, REFERENCE_BYTES)) rank++;
}
