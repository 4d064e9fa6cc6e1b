/** Lays out a new arena: sizes its parts (see `layout.ts`) and writes the header. */
import {
  BUCKET_BYTES, BUFFER_ALIGN, FLOORS, GHOST_ITEM_PERCENT, HEADER_BYTES, H_BUFFERS_AT, H_COUNTS_AT,
  H_DEAD_AT, H_EPOCH, H_FEED_BYTES, H_FIRST_BUCKETS, H_FIRST_STORE_BYTES, H_FLOORS_AT, H_FREE_HINT,
  H_GHOST_AT, H_GHOST_BUCKETS, H_GHOST_SHAPE, H_INBOX_BYTES, H_ITEMS_MAX, H_KEY0, H_KEY1, H_LANES,
  H_LANES_AT, H_MAGIC, H_MIN_STORE_BYTES, H_OUTBOX_BYTES, H_PAGES_AT, H_POLICY, H_PROMOTION,
  H_RECENCY_QUANTUM, H_SEGMENTS, H_SEGMENTS_AT, H_SEGMENTS_MAX, H_SEGMENT_SEQUENCE, H_SEGMENT_SHIFT,
  H_STORE_AT, H_STORE_BYTES, H_TABLE_AT, H_TABLE_BUCKETS, H_TIER_MIB, H_TIER_MIN_BYTES,
  H_USABLE_SEGMENTS, H_VALUE_BYTES_MAX, H_WANTED_BUCKETS, H_WANTED_SEGMENTS,
  ITEMS_PER_BUCKET_TARGET, KEY_LOCKS_AT, LANES_MAX, LANE_BYTES, MAGIC, PAGES_PER_SEGMENT,
  SEGMENTS_MIN, SEGMENTS_TARGET, SEGMENT_BYTES_AUTO_MAX, SEGMENT_BYTES_AUTO_MIN, SEGMENT_BYTES_MIN,
  SEGMENT_HEADER_BYTES, STATIC_END, alignUp,
} from "../base/layout";
import { fillCrcTables } from "../base/slot";
import { groupCountsBytes } from "../table/chainDatabases";
import { firstGhostShape } from "../policy/ghost";

const WASM_PAGE_BYTES: u32 = 1 << 16;

/** The log2 of the segment size that gives an arena of `storeBytes` 512 to 1024 segments. */
function segmentShiftFor(storeBytes: u32): u32 {
  let bytes: u32 = SEGMENT_BYTES_AUTO_MIN;
  while (bytes < SEGMENT_BYTES_AUTO_MAX && u64(bytes) * SEGMENTS_TARGET < u64(storeBytes)) {
    bytes <<= 1;
  }
  return ctz(bytes);
}

/** Bytes per segment, including its header, page words and per-lane dead-byte counters. */
@inline
function segmentCost(shift: u32, lanes: u32): u32 {
  return (1 << shift) + SEGMENT_HEADER_BYTES + PAGES_PER_SEGMENT * 8 + lanes * 4;
}

/** The minimum segment count: four active segments per lane, with enough left over. */
@inline
function segmentsNeeded(lanes: u32): u32 {
  const forLanes = lanes * 8 + 16;
  return forLanes > SEGMENTS_MIN ? forLanes : SEGMENTS_MIN;
}

@inline
function baseBuckets(storeBytes: u32, itemBytes: u32, stubs: u32): u32 {
  return storeBytes / (itemBytes * ITEMS_PER_BUCKET_TARGET)
    + stubs / ITEMS_PER_BUCKET_TARGET + 1;
}

@inline
function ghostBucketsFor(storeBytes: u32, itemBytes: u32): u32 {
  const items = storeBytes / ((itemBytes * GHOST_ITEM_PERCENT + 50) / 100);
  // An even number, because buckets are swept in pairs.
  return (items * 9 / 10 / 3 & ~1) + 2;
}

@inline
function fixedBytes(storeBytes: u32, lanes: u32, shift: u32, itemBytes: u32, stubs: u32): u32 {
  const buckets = baseBuckets(storeBytes, itemBytes, stubs);
  return HEADER_BYTES + lanes * LANE_BYTES + FLOORS * 8 + ghostBucketsFor(storeBytes, itemBytes) * 8
    + buckets * BUCKET_BYTES + groupCountsBytes(buckets) + (1 << shift) + 256;
}

/** The smallest `storeBytes` that leaves space for items with these lanes and segments. */
function minStoreBytes(lanes: u32, shift: u32, itemBytes: u32, stubs: u32): u32 {
  const wanted = u64(segmentsNeeded(lanes)) * segmentCost(shift, lanes);
  let bytes = wanted;
  while (bytes < wanted + fixedBytes(u32(bytes), lanes, shift, itemBytes, stubs)) bytes += 1 << 16;
  return u32(bytes);
}

/**
 * Formats a zeroed memory that has room for the static data, `storeBytes` and the buffers. The
 * table is sized for items of `itemBytes`, and with a disk tier (`tierMinBytes` not 0) for `stubs`
 * additional entries. The arena can grow to `maxBytes`, for which it needs as many bytes and a page
 * from `behindAt` on, unless that is 0. Returns 0, or the minimum `storeBytes` if it is too small.
 */
export function format(
  storeBytes: u32, lanes: u32, inboxBytes: u32, outboxBytes: u32, feedBytes: u32,
  segmentBytes: u32, valueBytesMax: u32, policy: u32, promotion: u32,
  itemsMax: u32, itemBytes: u32, tierMinBytes: u32, tierMib: u32, stubs: u32,
  key0: u32, key1: u32, key2: u32, key3: u32, maxBytes: u32, behindAt: u32,
): u32 {
  assert(u32(__heap_base) <= KEY_LOCKS_AT);
  assert(lanes > 0 && lanes <= LANES_MAX);
  assert((inboxBytes | outboxBytes | feedBytes) % BUFFER_ALIGN == 0);
  assert((feedBytes & (feedBytes - 1)) == 0);
  const shift = segmentBytes == 0 ? segmentShiftFor(storeBytes) : ctz(segmentBytes);
  assert(u32(1 << shift) >= SEGMENT_BYTES_MIN);
  const minBytes = minStoreBytes(lanes, shift, itemBytes, stubs);
  if (storeBytes < minBytes) return minBytes;
  store<u32>(H_MIN_STORE_BYTES, minBytes);
  store<u32>(H_LANES, lanes);
  store<u32>(H_SEGMENT_SHIFT, shift);
  store<u32>(H_STORE_BYTES, storeBytes);
  store<u32>(H_INBOX_BYTES, inboxBytes);
  store<u32>(H_OUTBOX_BYTES, outboxBytes);
  store<u32>(H_FEED_BYTES, feedBytes);
  store<u32>(H_VALUE_BYTES_MAX, valueBytesMax);
  store<u32>(H_POLICY, policy);
  store<u32>(H_PROMOTION, promotion);
  store<u32>(H_ITEMS_MAX, itemsMax);
  store<u32>(H_TIER_MIN_BYTES, tierMinBytes);
  store<u32>(H_TIER_MIB, tierMib);
  store<u64>(H_KEY0, u64(key0) | (u64(key1) << 32));
  store<u64>(H_KEY1, u64(key2) | (u64(key3) << 32));
  const buckets = baseBuckets(storeBytes, itemBytes, stubs);
  writeSizes(storeBytes, buckets, ghostBucketsFor(storeBytes, itemBytes));
  writeOffsets(maxBytes, behindAt, lanes, shift);
  fillCrcTables();
  store<u32>(H_MAGIC, MAGIC);
  return 0;
}

/** The table keeps its share of the arena at any size. */
export function bucketsAtSize(storeBytes: u32): u32 {
  const buckets = u64(load<u32>(H_FIRST_BUCKETS)) * storeBytes / load<u32>(H_FIRST_STORE_BYTES);
  return max<u32>(u32(buckets), 1);
}

/** The segments that fit in `storeBytes` beside the other parts, with a table of `buckets`. */
export function segmentsBeside(storeBytes: u32, buckets: u32): u32 {
  const lanes = load<u32>(H_LANES);
  const ghostEnd = lanes * LANE_BYTES + FLOORS * 8 + load<u32>(H_GHOST_BUCKETS) * 8;
  const tableBytes = buckets * BUCKET_BYTES + groupCountsBytes(buckets);
  const others = HEADER_BYTES + alignUp(ghostEnd, BUCKET_BYTES) + tableBytes + BUCKET_BYTES;
  return (storeBytes - min(others, storeBytes)) / segmentCost(load<u32>(H_SEGMENT_SHIFT), lanes);
}

/** Writes the offset of each part, with room for `maxBytes`. See `format` for `behindAt`. */
function writeOffsets(maxBytes: u32, behindAt: u32, lanes: u32, shift: u32): void {
  const floorsEnd = STATIC_END + lanes * LANE_BYTES + FLOORS * 8;
  store<u32>(H_LANES_AT, STATIC_END);
  store<u32>(H_FLOORS_AT, floorsEnd - FLOORS * 8);
  let at = behindAt == 0 ? floorsEnd : behindAt;
  store<u32>(H_GHOST_AT, at);
  at = alignUp(at + load<u32>(H_GHOST_BUCKETS) * 8, BUCKET_BYTES);
  const buckets = bucketsAtSize(maxBytes);
  store<u32>(H_TABLE_AT, at);
  at += buckets * BUCKET_BYTES;
  store<u32>(H_COUNTS_AT, at);
  at += groupCountsBytes(buckets);
  const segments = segmentsBeside(maxBytes, buckets);
  store<u32>(H_SEGMENTS_MAX, segments);
  store<u32>(H_SEGMENTS_AT, at);
  at += segments * SEGMENT_HEADER_BYTES;
  store<u32>(H_PAGES_AT, at);
  at += segments * PAGES_PER_SEGMENT * 8;
  store<u32>(H_DEAD_AT, at);
  // Aligned for overflow buckets, which are allocated from segments, or for the host to discard.
  at = alignUp(at + segments * lanes * 4, behindAt == 0 ? BUCKET_BYTES : WASM_PAGE_BYTES);
  store<u32>(H_STORE_AT, at);
  const buffersAt = behindAt == 0 ? at + (segments << shift) : floorsEnd;
  store<u32>(H_BUFFERS_AT, alignUp(buffersAt, BUFFER_ALIGN));
}

/** Writes the sizes of the parts, and the initial values of the shared words. */
function writeSizes(storeBytes: u32, buckets: u32, ghostBuckets: u32): void {
  store<u32>(H_GHOST_BUCKETS, ghostBuckets);
  store<u32>(H_FIRST_STORE_BYTES, storeBytes);
  store<u32>(H_FIRST_BUCKETS, buckets);
  store<u32>(H_TABLE_BUCKETS, buckets);
  store<u32>(H_WANTED_BUCKETS, buckets);
  const segments = segmentsBeside(storeBytes, buckets);
  store<u32>(H_SEGMENTS, segments);
  store<u32>(H_USABLE_SEGMENTS, segments);
  store<u32>(H_WANTED_SEGMENTS, segments);
  atomic.store<u32>(H_RECENCY_QUANTUM, 256);
  atomic.store<u64>(H_EPOCH, 1);
  atomic.store<u64>(H_SEGMENT_SEQUENCE, 1);
  atomic.store<u32>(H_FREE_HINT, segments);
  atomic.store<u64>(H_GHOST_SHAPE, firstGhostShape(ghostBuckets));
}
