/**
 * Moves the table to the number of chains that `resize.ts` wants, in place and a chain at a time.
 * A key's position is the upper half of its hash. During a pass, the positions below the *split*
 * are spread over the lower number of chains, and the others over the higher (`chainOf`):
 *
 *   positions   0 ------------ split --------------------- 2^32
 *               |             /     \                         \
 *   chains      0 -----------+ empty +------------------------- tableBuckets
 *
 * The split falls while the table grows, and rises while it shrinks. So each chain always holds one
 * range of positions, in order, and the cursors of scans remain valid.
 *
 * All overflow buckets are replaced, as in `shrink.ts`, and the two passes never overlap. A bucket
 * that a writer adds to a chain before its move stays unused until the next pass of either kind.
 *
 * Each step runs in the exclusive section. It cannot be recovered, so only a node's main thread may
 * take it.
 */
import {
  BUCKET_BYTES, H_DUE_FIELDS_AT, H_IS_TABLE_GROWING, H_LOW_BUCKETS, H_SPLIT, H_TABLE_BUCKETS,
  H_WANTED_BUCKETS, L_SCRATCH, POSITIONS, chainOf, firstPositionOf, isRehashing, laneAt, tableAt,
  tableBuckets,
} from "../base/layout";
import { hashOfItem } from "../memory/hash";
import { hasFreeSegments } from "../memory/segment";
import { forgetDatabases, indexDatabase } from "../table/chainDatabases";
import { fieldsDue, lowerFieldsDue, makeAllFieldsDue } from "../table/dueFields";
import { bucketsPerRange, dueTimeAt, lowerDueTime, makeAllDue } from "../table/events";
import { OVERFLOW_RESERVE, growChain } from "../table/overflow";
import {
  BUCKET_LINK, ENTRY_BYTES, entryItem, loadEntry, overflowOf, peekItem,
} from "../table/table";
import { linkOverflow, markOverflowsObsolete, retireObsoleteOverflows } from "./shrink";

/** A chain that has been taken apart cannot wait for memory. */
const REHASH_FREE_SEGMENTS: u32 = OVERFLOW_RESERVE + 2;

/** The buckets and entries that the current step may still visit. */
let workLeft: i32 = 0;
/** The range of due times (`events.ts`) of the chain that is being moved. */
let sourceRange: u32 = 0;
/** Keeps the compiler from removing the prefetches. */
let sink: u64 = 0;

export function needsRehash(): bool {
  return isRehashing() || load<u32>(H_WANTED_BUCKETS) != tableBuckets();
}

/** Begins or continues a pass, and stops after the chain in which it has done `work`. */
export function rehash(work: i32): void {
  if (!isRehashing()) beginPass();
  const isGrowing = load<u32>(H_IS_TABLE_GROWING) != 0;
  for (workLeft = work; workLeft > 0 && hasFreeSegments(REHASH_FREE_SEGMENTS);) {
    const chain = chainOf(load<u64>(H_SPLIT) - u64(isGrowing));
    const from = firstPositionOf(chain);
    const to = firstPositionOf(chain + 1);
    store<u64>(H_SPLIT, isGrowing ? from : to);
    moveChain(chain, from, to);
    if (isGrowing ? from == 0 : to == POSITIONS) return finishPass(isGrowing);
  }
}

function beginPass(): void {
  markOverflowsObsolete();
  const wanted = load<u32>(H_WANTED_BUCKETS);
  const isGrowing = wanted > tableBuckets();
  store<u32>(H_IS_TABLE_GROWING, u32(isGrowing));
  store<u32>(H_LOW_BUCKETS, min(wanted, tableBuckets()));
  store<u64>(H_SPLIT, isGrowing ? POSITIONS : 0);
  if (isGrowing) setTableBuckets(wanted);
}

function finishPass(isGrowing: bool): void {
  if (!isGrowing) setTableBuckets(load<u32>(H_LOW_BUCKETS));
  store<u64>(H_SPLIT, 0);
  store<u32>(H_LOW_BUCKETS, 0);
  retireObsoleteOverflows();
}

@inline
function hasDueTimes(): bool {
  return load<u32>(H_DUE_FIELDS_AT) != 0;
}

/** The ranges of due times then cover other chains. */
function setTableBuckets(buckets: u32): void {
  store<u32>(H_TABLE_BUCKETS, buckets);
  if (!hasDueTimes()) return;
  makeAllDue();
  makeAllFieldsDue();
}

/** Empties a chain, which held the positions from `from` up to `to`, and enters its keys anew. */
function moveChain(chain: u32, from: u64, to: u64): void {
  const home = tableAt + chain * BUCKET_BYTES;
  const copy = laneAt + L_SCRATCH;
  sourceRange = chain / bucketsPerRange();
  forgetDatabases(home);
  memory.copy(copy, home, BUCKET_BYTES);
  memory.fill(home, 0, BUCKET_BYTES);
  for (let bucket = copy; bucket != 0; bucket = overflowOf(bucket)) {
    workLeft--;
    const end = bucket + BUCKET_LINK;
    for (let at = bucket; at < end; at += ENTRY_BYTES) sink += load<u64>(peekItem(at));
    for (let at = bucket; at < end; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0) continue;
      workLeft--;
      const hash = hashOfItem(entryItem(entry));
      // An overflow bucket may be shared with other chains.
      if (hash >> 32 < from || hash >> 32 >= to) continue;
      atomic.store<u64>(at, 0);
      enter(entry, chainOf(hash >> 32));
    }
  }
}

function enter(entry: u64, chain: u32): void {
  const home = tableAt + chain * BUCKET_BYTES;
  let at = emptyEntry(home);
  for (; at == 0; at = emptyEntry(home)) {
    if (!growChain(home) && linkOverflow(home) == 0) unreachable();
  }
  atomic.store<u64>(at, entry);
  indexDatabase(home, entryItem(entry));
  if (!hasDueTimes()) return;
  const range = chain / bucketsPerRange();
  lowerDueTime(range, atomic.load<u64>(dueTimeAt(sourceRange)));
  lowerFieldsDue(range, fieldsDue(sourceRange));
}

function emptyEntry(home: u32): u32 {
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      if (loadEntry(at) == 0) return at;
    }
  }
  return 0;
}
