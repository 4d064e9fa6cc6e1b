/**
 * The ghost queue of S3-FIFO (SOSP'23). It remembers keys evicted from the small pool, so that a
 * key that returns soon goes straight to the main pool. Without it the policy is worse than LRU.
 *
 * A real queue of keys would cost more than it gains. This one stores two bytes per key, four to a
 * 64-bit bucket. Entries are written with plain stores, and one store sweeps two buckets. A race
 * loses an entry or two, which is harmless, whereas a compare-and-swap would make every eviction
 * wait for its store buffer to drain.
 *
 *   entry   15           4 3     0
 *           +-------------+-------+
 *           | fingerprint | stamp |    0 is empty; a fingerprint is never 0
 *           +-------------+-------+
 *
 *   clock   63         32 31               0     shape   63          32 31         0
 *           +------------+-----------------+             +-------------+------------+
 *           | period     | entries so far  |             | buckets     | quantum    |
 *           +------------+-----------------+             +-------------+------------+
 *
 * The stamp is the period in which the entry was added, modulo 16. A period lasts `quantum`
 * insertions, and an entry is valid for GHOST_LIVE_PERIODS. Expired entries must be erased before
 * their stamp is reused, so each insertion also advances a hand that sweeps the whole table within
 * three periods.
 *
 * The ghost covers 90% of the current item count. Surplus buckets are left unused, which keeps
 * sweeping cheap when items are few and large. When items are many and small, the ghost takes
 * segments for more buckets, as the table does, until `shrink.ts` frees them.
 *
 *   bucket n     n < ghostBuckets: at ghostAt      else: in a segment of H_GHOST_SEGMENTS
 */
import {
  GHOST_SEGMENTS_MAX, H_GHOST_CLOCK, H_GHOST_GROWN, H_GHOST_HAND, H_GHOST_SEGMENTS, H_GHOST_SHAPE,
  L_EVICTED, ghostAt, ghostBuckets, laneAt, policy, segmentBytes, segmentShift, usableSegments,
} from "../base/layout";
import { POLICY_S3FIFO } from "../base/policyKind";
import {
  POOL_MAIN, SEGMENT_OVERFLOW, claimSegment, retireSegment, segmentBase,
} from "../memory/segment";

export const GHOST_ENTRY_BITS: u32 = 16;
const ENTRY_SHIFT: u32 = 1;
export const GHOST_ENTRIES_PER_BUCKET: u32 = 4;
/** A bit for each entry of a bucket. */
const BUCKET_MASK: u32 = (1 << GHOST_ENTRIES_PER_BUCKET) - 1;
export const GHOST_STAMP_MASK: u32 = 15;
export const GHOST_LIVE_PERIODS: u32 = 12;
/** Buckets swept for each new entry: the whole table within three periods. */
const SWEEP_PER_ENTRY: u32 = 2;
const BUCKETS_MIN: u32 = 16;
const BUCKET_SHIFT: u32 = 3;
/** The ghost may take 1/n of the segments, so with tiny items it covers fewer keys. */
const SEGMENTS_SHARE: u32 = 12;
/** Free segments it must leave for items when growing. */
const SEGMENTS_RESERVE: u32 = 2;
/** Resizing loses all entries, so the ghost grows only by more than 1/n of its buckets. */
const BUCKETS_SLACK: u32 = 32;
/** The most a lane adds to the shared clock or hand at once; a multiple of SWEEP_PER_ENTRY. */
const BATCH_MAX: u32 = 64;
/** Evictions a lane buffers before writing them to the ghost. */
export const EVICTED_MAX: u32 = 64;

/** Insertions not yet added to the shared clock, and this lane's range of the sweep. */
let unflushed: u32 = 0;
let hand: u32 = 0;
let handRemaining: u32 = 0;
/** Hashes buffered at L_EVICTED. */
let buffered: u32 = 0;

@inline
function fingerprint(hash: u64): u32 {
  const bits = u32(hash >> 8) & 0xfff;
  return bits == 0 ? 1 : bits;
}

@inline
function bucketOf(hash: u64, buckets: u32): u32 {
  return bucketAt(u32((u64(u32(hash)) * u64(buckets)) >> 32));
}

/**
 * The offset of bucket `n`. Branchless, because either location is equally likely; for the initial
 * buckets the loaded `base` is unused.
 */
@inline
function bucketAt(n: u32): u32 {
  const isFirst = n < ghostBuckets;
  const at = (n - select<u32>(0, ghostBuckets, isFirst)) << BUCKET_SHIFT;
  const base = atomic.load<u32>(H_GHOST_SEGMENTS + ((at >> segmentShift) << 2));
  return select<u32>(ghostAt + at, base + (at & (segmentBytes - 1)), isFirst);
}

function bucketCapacity(): u32 {
  return ghostBuckets + (atomic.load<u32>(H_GHOST_GROWN) << (segmentShift - BUCKET_SHIFT));
}

export function ghostBytes(): u64 {
  return u64(bucketCapacity()) << BUCKET_SHIFT;
}

@inline
function shapeBuckets(shape: u64): u32 {
  return u32(shape >> 32);
}

@inline
function entryIn(bucket: u64, i: u32): u32 {
  return u32(bucket >> u64(i * GHOST_ENTRY_BITS)) & 0xffff;
}

@inline
function ageOf(entry: u32, period: u32): u32 {
  return (period - entry) & GHOST_STAMP_MASK;
}

/** The bucket of `hash`, also used for prefetching. */
@inline
export function ghostBucketOf(hash: u64): u32 {
  return bucketOf(hash, shapeBuckets(atomic.load<u64>(H_GHOST_SHAPE)));
}

/** Whether `hash` was evicted recently. Removes its entry. */
@inline
export function ghostTake(hash: u64): bool {
  const at = ghostBucketOf(hash);
  const bucket = atomic.load<u64>(at);
  const fingerprints = i16x8.shr_u(i64x2.splat(bucket), 4);
  const matched = i16x8.bitmask(i16x8.eq(fingerprints, i16x8.splat(i16(fingerprint(hash)))));
  for (let bits = matched & BUCKET_MASK; bits != 0; bits &= bits - 1) {
    const period = u32(atomic.load<u64>(H_GHOST_CLOCK) >> 32);
    if (ageOf(entryIn(bucket, ctz(bits)), period) >= GHOST_LIVE_PERIODS) continue;
    store<u16>(at + (ctz(bits) << ENTRY_SHIFT), 0);
    return true;
  }
  return false;
}

/**
 * Records the eviction of `hash`. Writes are buffered, because the compare-and-swap of the next
 * eviction would otherwise wait for each of them.
 */
@inline
export function ghostAdd(hash: u64): void {
  store<u64>(laneAt + (buffered << 3), hash, L_EVICTED);
  if (++buffered == EVICTED_MAX) flushGhost();
}

/** Writes the buffered evictions to the ghost. */
export function flushGhost(): void {
  for (let n: u32 = 0; n < buffered; n++) insertEntry(load<u64>(laneAt + (n << 3), L_EVICTED));
  buffered = 0;
}

@inline
function insertEntry(hash: u64): void {
  const shape = atomic.load<u64>(H_GHOST_SHAPE);
  const period = tick(u32(shape));
  sweepGhost(shapeBuckets(shape), period);
  const at = bucketOf(hash, shapeBuckets(shape));
  const bucket = atomic.load<u64>(at);
  const entry = (fingerprint(hash) << 4) | (period & GHOST_STAMP_MASK);
  store<u16>(at + (victimIn(bucket, period) << ENTRY_SHIFT), u16(entry));
}

/** A sort key: the entry's age (highest if empty), above its index. */
@inline
function orderIn(bucket: u64, i: u32, period: u32): u32 {
  const entry = entryIn(bucket, i);
  return (select<u32>(GHOST_STAMP_MASK + 1, ageOf(entry, period), entry == 0) << 2) | i;
}

/** The index of an empty entry in the bucket, or else of the oldest. */
@inline
function victimIn(bucket: u64, period: u32): u32 {
  const victim = max(
    max(orderIn(bucket, 0, period), orderIn(bucket, 1, period)),
    max(orderIn(bucket, 2, period), orderIn(bucket, 3, period)),
  );
  return victim & (GHOST_ENTRIES_PER_BUCKET - 1);
}

/**
 * Counts an insertion and returns the current period. A lane updates the shared clock in batches
 * that are a small fraction of a period.
 */
function tick(quantum: u32): u32 {
  const batch = min<u32>(quantum / 64 + 1, BATCH_MAX);
  if (++unflushed < batch) return u32(atomic.load<u64>(H_GHOST_CLOCK) >> 32);
  const clock = atomic.add<u64>(H_GHOST_CLOCK, u64(unflushed)) + unflushed;
  unflushed = 0;
  if (u32(clock) >= quantum) {
    const next = ((clock >> 32) + 1) << 32;
    atomic.cmpxchg<u64>(H_GHOST_CLOCK, clock, next);
  }
  return u32(clock >> 32);
}

function sweepGhost(buckets: u32, period: u32): void {
  if (handRemaining == 0) {
    hand = atomic.add<u32>(H_GHOST_HAND, BATCH_MAX);
    handRemaining = BATCH_MAX;
  }
  const at = bucketAt(hand % (buckets / SWEEP_PER_ENTRY) * SWEEP_PER_ENTRY);
  hand++;
  handRemaining--;
  const entries = v128.load(at);
  v128.store(at, v128.andnot(entries, deadEntries(entries, period)));
}

/** A mask of the expired entries in two buckets. */
@inline
function deadEntries(entries: v128, period: u32): v128 {
  const ages = v128.and(
    i16x8.sub(i16x8.splat(i16(period)), entries), i16x8.splat(i16(GHOST_STAMP_MASK)),
  );
  const old = i16x8.gt_s(ages, i16x8.splat(i16(GHOST_LIVE_PERIODS) - 1));
  return v128.andnot(old, i16x8.eq(entries, i16x8.splat(0)));
}

/**
 * Resizes the ghost for `items`. Called once per cleaned segment; the ghost takes one segment per
 * call and starts using them once it has all it needs.
 */
export function resizeGhost(items: u32): void {
  const window = items / 10 * 9 + 1;
  const shape = atomic.load<u64>(H_GHOST_SHAPE);
  let buckets = shapeBuckets(shape);
  if (buckets * 3 < window && policy == POLICY_S3FIFO) buckets = bucketsFor(buckets, window);
  while (buckets > BUCKETS_MIN && buckets * 3 / 4 > window) buckets = buckets / 2;
  // Buckets are swept in pairs.
  buckets &= ~1;
  const quantum = min<u32>(window, buckets * 3) / GHOST_LIVE_PERIODS + 1;
  const fresh = (u64(buckets) << 32) | u64(quantum);
  if (fresh != shape) atomic.cmpxchg<u64>(H_GHOST_SHAPE, shape, fresh);
}

/** Whether the ghost has segments, and `items` need less than half of its buckets. */
export function isGhostOversized(items: u64): bool {
  const wanted = items / 10 * 9 / 3;
  return bucketCapacity() > ghostBuckets && wanted * 2 < u64(bucketCapacity());
}

/** Returns to the first buckets. Requires the exclusive section; the caller frees the segments. */
export function abandonGhostSegments(): void {
  if (shapeBuckets(atomic.load<u64>(H_GHOST_SHAPE)) > ghostBuckets) {
    atomic.store<u64>(H_GHOST_SHAPE, firstGhostShape(ghostBuckets));
  }
  atomic.store<u32>(H_GHOST_GROWN, 0);
  memory.fill(H_GHOST_SEGMENTS, 0, GHOST_SEGMENTS_MAX << 2);
}

/** The shape that uses `buckets` fully, until the next `resizeGhost`. */
export function firstGhostShape(buckets: u32): u64 {
  return (u64(buckets) << 32) | (buckets * 3 / GHOST_LIVE_PERIODS + 1);
}

/** The new bucket count for `window`, or the current one if the gain would not justify a reset. */
function bucketsFor(buckets: u32, window: u32): u32 {
  const wanted = window / 3 + window / 3 / BUCKETS_SLACK + 2;
  const missing = i64(wanted) - i64(bucketCapacity());
  // A segment that would stay half empty is better used for items.
  if (missing << BUCKET_SHIFT > i64(segmentBytes / 2) && growGhost()) return buckets;
  const fresh = min<u32>(wanted, bucketCapacity());
  return fresh > buckets + buckets / BUCKETS_SLACK ? fresh : buckets;
}

/** Tries to take another segment; false once the ghost has reached its limit. */
function growGhost(): bool {
  const grown = atomic.load<u32>(H_GHOST_GROWN);
  if (grown >= min<u32>(GHOST_SEGMENTS_MAX, usableSegments() / SEGMENTS_SHARE)) return false;
  const header = claimSegment(SEGMENT_OVERFLOW, POOL_MAIN, 0, SEGMENTS_RESERVE);
  if (header == 0) return true;
  const base = segmentBase(header);
  memory.fill(base, 0, segmentBytes);
  if (atomic.cmpxchg<u32>(H_GHOST_SEGMENTS + (grown << 2), 0, base) != 0) retireSegment(header);
  // Also helps a thread that installed a segment and stalled before counting it.
  atomic.cmpxchg<u32>(H_GHOST_GROWN, grown, grown + 1);
  return true;
}
