/** Allocates overflow buckets and links them into chains. `table.ts` describes the structure. */
import { COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED, countItems, countNet } from "../base/counters";
import { shouldInjectFault } from "../base/faultInjection";
import {
  BUCKET_BYTES, H_OBSOLETE_OVERFLOWS, H_OVERFLOWS, H_OVERFLOW_BUMP, H_WANTED_BUCKETS,
  L_SPARE_BUCKET, laneAt, laneBlock, lanes, segmentBytes, tableAt, tableBuckets, usableSegments,
} from "../base/layout";
import { segmentOfItem } from "../memory/item";
import {
  POOL_MAIN, SEGMENT_OVERFLOW, claimSegment, retireSegment, segmentBase, segmentWord, wordStamp,
} from "../memory/segment";
import { BUCKET_LINK, overflowOf } from "./table";

/** The most chains that share one overflow bucket. */
const SHARERS_MAX: u32 = 32;
/**
 * With a mean of m items per chain, about (m - SPILL_FROM)^2 / 25 do not fit the first bucket (a
 * parabola fitted to Erlang's loss formula for fifteen entries). Enough chains share an overflow
 * bucket to keep it about two thirds full.
 */
const SPILL_FROM: f64 = 7;
const SPILL_SHARED: f64 = 265;
/** Approximate bytes per item taken by overflow buckets, the ghost and free segments. */
const OVERHEAD_BYTES: u64 = 8;
/** Overflow buckets may take 1/n of the segments. */
export const OVERFLOW_SHARE: u32 = 4;
/** Free segments to leave for items when claiming one for overflow buckets. */
export const OVERFLOW_RESERVE: u32 = 2;
/** The stamp of an OVERFLOW segment that `shrink.ts` is emptying. */
export const STAMP_OBSOLETE: u64 = 1;

/**
 * Allocates an overflow bucket; returns 0 if none is available. Buckets are bump-allocated from
 * dedicated segments. H_OVERFLOW_BUMP holds the segment's header offset above the bytes used.
 * With `isLimited`, OVERFLOW_SHARE applies.
 */
export function newOverflow(isLimited: bool): u32 {
  if (shouldInjectFault()) return 0;
  while (true) {
    const word = atomic.load<u64>(H_OVERFLOW_BUMP);
    const used = u32(word);
    if (word != 0 && used + BUCKET_BYTES <= segmentBytes) {
      if (atomic.cmpxchg<u64>(H_OVERFLOW_BUMP, word, word + BUCKET_BYTES) != word) continue;
      const bucket = segmentBase(u32(word >> 32)) + used;
      memory.fill(bucket, 0, BUCKET_BYTES);
      atomic.add<u64>(H_OVERFLOWS, 1);
      return bucket;
    }
    if (!growOverflow(word, isLimited)) return 0;
  }
}

@inline
export function overflowCount(): u64 {
  return atomic.load<u64>(H_OVERFLOWS);
}

@inline
export function isObsolete(overflow: u32): bool {
  return wordStamp(segmentWord(segmentOfItem(overflow))) == STAMP_OBSOLETE;
}

/** Makes all further buckets come from new segments. Requires the exclusive section. */
export function abandonOverflows(): void {
  atomic.store<u64>(H_OVERFLOW_BUMP, 0);
  for (let n: u32 = 0; n < lanes; n++) store<u32>(laneBlock(n), 0, L_SPARE_BUCKET);
  atomic.store<u64>(H_OBSOLETE_OVERFLOWS, overflowCount());
}

/** Stops counting the abandoned buckets, once no chain links to them. */
export function forgetAbandonedOverflows(): void {
  atomic.sub<u64>(H_OVERFLOWS, atomic.xchg<u64>(H_OBSOLETE_OVERFLOWS, 0));
}

/** Replaces the full overflow segment. Returns true if this or another thread did. */
function growOverflow(full: u64, isLimited: bool): bool {
  const bytes = (overflowCount() - atomic.load<u64>(H_OBSOLETE_OVERFLOWS)) * BUCKET_BYTES;
  if (isLimited && bytes >= u64(usableSegments() / OVERFLOW_SHARE) * segmentBytes) return false;
  const header = claimSegment(SEGMENT_OVERFLOW, POOL_MAIN, 0, OVERFLOW_RESERVE);
  if (header == 0) return atomic.load<u64>(H_OVERFLOW_BUMP) != full;
  if (atomic.cmpxchg<u64>(H_OVERFLOW_BUMP, full, u64(header) << 32) == full) return true;
  retireSegment(header);
  return true;
}

/**
 * Links a new bucket directly after `home`; returns false if none is available. A chain's first
 * overflow bucket may be shared with neighbouring chains.
 */
export function growChain(home: u32): bool {
  const at = home + BUCKET_LINK;
  const first = atomic.load<u32>(at);
  const shared = first == 0 ? neighboursOverflow(home) : 0;
  if (shared != 0) {
    atomic.cmpxchg<u32>(at, first, shared);
    return true;
  }
  let fresh = load<u32>(laneAt, L_SPARE_BUCKET);
  // Clear the spare before linking it, or the successor of a dead lane would link it again.
  if (fresh != 0) store<u32>(laneAt, 0, L_SPARE_BUCKET);
  else fresh = newOverflow(true);
  if (fresh == 0) return atomic.load<u32>(at) != first;
  atomic.store<u32>(fresh, first, BUCKET_LINK);
  if (atomic.cmpxchg<u32>(at, first, fresh) != first) {
    store<u32>(laneAt, fresh, L_SPARE_BUCKET);
  }
  return true;
}

/**
 * How many adjacent chains share their first overflow bucket. Sharing pays off while few entries
 * spill. With small items each chain fills several buckets, and sharing would double its length.
 * Chains are rarely restructured, so this uses the load projected for a full arena at the current
 * mean item size.
 */
function sharers(): u32 {
  const itemBytes = countNet(COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED) / (countItems() + 1);
  const fitting = f64(u64(usableSegments()) * segmentBytes / (itemBytes + OVERHEAD_BYTES));
  const beyond = max<f64>(fitting / load<u32>(H_WANTED_BUCKETS) - SPILL_FROM, 1);
  return max<u32>(1, min<u32>(SHARERS_MAX, u32(SPILL_SHARED / (beyond * beyond))));
}

/** The first overflow bucket of any chain that `home` shares with, or 0. */
function neighboursOverflow(home: u32): u32 {
  const span = sharers() * BUCKET_BYTES;
  const from = home - (home - tableAt) % span;
  const to = min<u32>(from + span, tableAt + tableBuckets() * BUCKET_BYTES);
  for (let bucket = from; bucket < to; bucket += BUCKET_BYTES) {
    let last = bucket;
    for (let next = overflowOf(last); next != 0; next = overflowOf(last)) last = next;
    if (last != bucket && !isObsolete(last)) return last;
  }
  return 0;
}
