/**
 * Overflow buckets: where they come from, and how a chain gets another one. `table.ts` says what
 * a chain is.
 */
import {
  COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED, countItems, countLeft,
} from "../base/counters";
import { failsOnPurpose } from "../base/failing";
import {
  BUCKET_BYTES, H_OVERFLOWS, H_OVERFLOW_BUMP, L_SPARE_BUCKET, laneAt, segmentBytes, segments,
  tableAt, tableBuckets, tableEnd,
} from "../base/layout";
import {
  POOL_MAIN, SEGMENT_LINES, claimSegment, retireSegment, segmentBase,
} from "../memory/segment";
import { BUCKET_LINK, overflowOf } from "./table";

/** So many chains share an overflow bucket at most. */
const SHARERS_MAX: u32 = 32;
/**
 * Where a chain has m items in the mean, about (m - SPILL_FROM)^2 / 25 of them have found no room
 * in its first bucket: a parabola through Erlang's loss formula for fifteen places. Chains share an
 * overflow bucket as far as that keeps it two thirds full.
 */
const SPILL_FROM: f64 = 7;
const SPILL_SHARED: f64 = 265;
/** About what overflow buckets, ghost and free segments take of all segments for each item. */
const BESIDE_BYTES: u64 = 8;
/** Overflow buckets may take one segment in this many. */
export const LINES_SHARE: u32 = 4;
/** Free segments that a new segment of lines leaves to items. */
export const LINES_RESERVE: u32 = 2;

/**
 * A fresh overflow bucket, or 0 when they have had their share. They come from whole segments; the
 * place in the newest one is a word of its header's offset above the bytes used.
 */
export function newOverflow(): u32 {
  if (failsOnPurpose()) return 0;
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
    if (!growOverflow(word)) return 0;
  }
}

/** Overflow buckets there are. */
@inline
export function overflows(): u64 {
  return atomic.load<u64>(H_OVERFLOWS);
}

/** Puts a fresh segment in the place of a full one; true when anybody did. */
function growOverflow(full: u64): bool {
  const bytes = overflows() * BUCKET_BYTES;
  if (bytes >= u64(segments / LINES_SHARE) * segmentBytes) return false;
  const header = claimSegment(SEGMENT_LINES, POOL_MAIN, 0, LINES_RESERVE);
  if (header == 0) return atomic.load<u64>(H_OVERFLOW_BUMP) != full;
  if (atomic.cmpxchg<u64>(H_OVERFLOW_BUMP, full, u64(header) << 32) == full) return true;
  retireSegment(header);
  return true;
}

/**
 * Gives the chain that begins at the bucket `home` another bucket, in front of its overflow
 * buckets; false when none is to be had. Its first one may be a neighbour's.
 */
export function growChain(home: u32): bool {
  const at = home + BUCKET_LINK;
  const first = atomic.load<u64>(at);
  const shared = first == 0 ? neighboursOverflow(home) : 0;
  if (shared != 0) {
    atomic.cmpxchg<u64>(at, first, u64(shared));
    return true;
  }
  let fresh = load<u32>(laneAt, L_SPARE_BUCKET);
  // Not to spare any more before it is linked: whoever takes a dead lane over would link it again.
  if (fresh != 0) store<u32>(laneAt, 0, L_SPARE_BUCKET);
  else fresh = newOverflow();
  if (fresh == 0) return atomic.load<u64>(at) != first;
  atomic.store<u64>(fresh, first, BUCKET_LINK);
  if (atomic.cmpxchg<u64>(at, first, u64(fresh)) != first) {
    store<u32>(laneAt, fresh, L_SPARE_BUCKET);
  }
  return true;
}

/**
 * How many chains side by side have the same first overflow bucket. Sharing pays while few entries
 * do not fit their own bucket; where items are small, each chain would fill several by itself, and
 * with a part of each it is twice as long. Chains stay as they were made, so this goes by the load
 * that the table will have when the arena is full of items like those there are.
 */
function sharers(): u32 {
  const itemBytes = countLeft(COUNTER_BYTES_ADDED, COUNTER_BYTES_REMOVED) / (countItems() + 1);
  const fitting = f64(u64(segments) * segmentBytes / (itemBytes + BESIDE_BYTES));
  const beyond = max<f64>(fitting / tableBuckets - SPILL_FROM, 1);
  return max<u32>(1, min<u32>(SHARERS_MAX, u32(SPILL_SHARED / (beyond * beyond))));
}

/** The first overflow bucket that one of those got with whom `home` is to share, or 0. */
function neighboursOverflow(home: u32): u32 {
  const span = sharers() * BUCKET_BYTES;
  const from = home - (home - tableAt) % span;
  const to = min<u32>(from + span, tableEnd);
  for (let bucket = from; bucket < to; bucket += BUCKET_BYTES) {
    let last = bucket;
    for (let over = overflowOf(last); over != 0; over = overflowOf(last)) last = over;
    if (last != bucket) return last;
  }
  return 0;
}
