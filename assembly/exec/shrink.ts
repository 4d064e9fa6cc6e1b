/**
 * Frees the segments of the table and the ghost once far fewer items remain than they were taken
 * for. Overflow buckets are scattered over their segments, so a pass replaces all of them:
 *
 *   begin    the ghost returns to its first buckets, and all OVERFLOW segments become obsolete
 *   chains   each chain moves the entries of its obsolete buckets forward, and unlinks them
 *   finish   the obsolete segments are retired
 *
 *   before   bucket --> new --> obsolete --> obsolete      new buckets are linked at the front
 *   after    bucket --> new
 *
 * The pass runs in steps of bounded work, each in the exclusive section. Between steps the table is
 * valid and may grow. An entry stays in its chain, so the cursors of scans and sweeps remain valid.
 * If the thread dies, only a move needs recovery: every other part of a step can be repeated.
 *
 * `sweep` and `recoverLane` do not read the gate, so they must run on the thread that shrinks.
 */
import { countItems } from "../base/counters";
import {
  BUCKET_BYTES, H_MOVING, H_SHRINK_CHAINS, allSegments, isRehashing, lane, segmentBytes, tableAt,
  tableBuckets,
} from "../base/layout";
import { isGateHeldBy } from "../memory/exclusiveSection";
import {
  POOL_MAIN, SEGMENT_OVERFLOW, retireSegment, segmentHeader, segmentWord, wordOf, wordStamp,
  wordState,
} from "../memory/segment";
import { countResident } from "../memory/stub";
import {
  STAMP_OBSOLETE, abandonOverflows, forgetAbandonedOverflows, isObsolete, newOverflow,
  overflowCount,
} from "../table/overflow";
import {
  BUCKET_LINK, ENTRIES_PER_BUCKET, ENTRY_BYTES, belongsToOtherChain, entryItem, loadEntry,
  overflowOf,
} from "../table/table";
import { resetAllCandidates } from "../policy/candidates";
import { abandonGhostSegments, isGhostOversized } from "../policy/ghost";

/**
 * The table shrinks when less than 1/n of its entries are in use. A table that is rebuilt at such a
 * load has almost no overflow buckets, so one pass does not cause another.
 */
const SPARSE_SHARE: u64 = 3;

/** The buckets and entries that the current step may still visit. */
let workLeft: i32 = 0;

/** Whether a pass is under way, or would free memory. */
export function needsShrink(): bool {
  if (atomic.load<u32>(H_SHRINK_CHAINS) != 0) return true;
  if (isRehashing()) return false;
  return isTableOversized() || isGhostOversized(countResident());
}

function isTableOversized(): bool {
  if (overflowCount() * BUCKET_BYTES < u64(segmentBytes / 2)) return false;
  return countItems() * SPARSE_SHARE < (overflowCount() + tableBuckets()) * ENTRIES_PER_BUCKET;
}

/**
 * Begins or continues a pass, and stops after the chain in which it has visited `work` buckets and
 * entries. Returns false if it has to wait for a free segment. Requires the exclusive section.
 */
export function shrink(work: i32): bool {
  assert(isGateHeldBy(lane));
  if (atomic.load<u32>(H_SHRINK_CHAINS) == 0) {
    markOverflowsObsolete();
    atomic.store<u32>(H_SHRINK_CHAINS, tableBuckets());
  }
  let chains = atomic.load<u32>(H_SHRINK_CHAINS);
  let hasMemory = true;
  for (workLeft = work; workLeft > 0 && chains != 0; chains--) {
    hasMemory = shrinkChain(tableAt + (tableBuckets() - chains) * BUCKET_BYTES);
    if (!hasMemory) break;
  }
  if (chains == 0) retireObsoleteOverflows();
  atomic.store<u32>(H_SHRINK_CHAINS, chains);
  return hasMemory;
}

/** Begins a pass. */
export function markOverflowsObsolete(): void {
  abandonGhostSegments();
  abandonOverflows();
  const obsolete = wordOf(SEGMENT_OVERFLOW, 0, POOL_MAIN, STAMP_OBSOLETE);
  for (let n: u32 = 0; n < allSegments(); n++) {
    const header = segmentHeader(n);
    if (wordState(segmentWord(header)) == SEGMENT_OVERFLOW) atomic.store<u64>(header, obsolete);
  }
}

/** Finishes a pass. */
export function retireObsoleteOverflows(): void {
  // Only candidates keep the offsets of entries from one batch to the next.
  resetAllCandidates();
  forgetAbandonedOverflows();
  for (let n: u32 = 0; n < allSegments(); n++) {
    const word = segmentWord(segmentHeader(n));
    if (wordState(word) != SEGMENT_OVERFLOW || wordStamp(word) != STAMP_OBSOLETE) continue;
    retireSegment(segmentHeader(n));
  }
}

/** The last bucket of a chain that is not obsolete. */
function lastKept(home: u32): u32 {
  let last = home;
  while (overflowOf(last) != 0 && !isObsolete(overflowOf(last))) last = overflowOf(last);
  return last;
}

/** Empties and unlinks the obsolete buckets of a chain. Returns false if it lacks a new bucket. */
function shrinkChain(home: u32): bool {
  workLeft--;
  for (let bucket = overflowOf(lastKept(home)); bucket != 0; bucket = overflowOf(bucket)) {
    workLeft--;
    const mayBeShared = overflowOf(bucket) == 0;
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0) continue;
      workLeft--;
      if (mayBeShared && belongsToOtherChain(entryItem(entry), bucket, home)) continue;
      const to = freeEntry(home);
      if (to == 0) return false;
      move(at, to);
    }
  }
  const last = lastKept(home);
  if (overflowOf(last) != 0) atomic.store<u32>(last, 0, BUCKET_LINK);
  return true;
}

/** An empty entry in front of the chain's obsolete buckets, in a new bucket if necessary; or 0. */
function freeEntry(home: u32): u32 {
  for (let bucket = home; bucket == home || !isObsolete(bucket); bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      if (loadEntry(at) == 0) return at;
    }
  }
  return linkOverflow(home);
}

/** Links a new bucket behind `home`, and returns it; 0 without memory. */
export function linkOverflow(home: u32): u32 {
  // Without the table's limit, or a pass that writers have overtaken could never finish.
  const fresh = newOverflow(false);
  if (fresh == 0) return 0;
  atomic.store<u32>(fresh, overflowOf(home), BUCKET_LINK);
  atomic.store<u32>(home, fresh, BUCKET_LINK);
  return fresh;
}

function move(from: u32, to: u32): void {
  atomic.store<u64>(H_MOVING, (u64(from) << 32) | to);
  atomic.store<u64>(to, loadEntry(from));
  atomic.store<u64>(from, 0);
  atomic.store<u64>(H_MOVING, 0);
}

/** If lane `n` died in a move, removes the second copy of the entry. Its gate is still closed. */
export function recoverMove(n: u32): void {
  const moving = isGateHeldBy(n) ? atomic.load<u64>(H_MOVING) : 0;
  if (moving == 0) return;
  if (loadEntry(u32(moving)) != 0) atomic.store<u64>(u32(moving >> 32), 0);
  atomic.store<u64>(H_MOVING, 0);
}
