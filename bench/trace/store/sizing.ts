/**
 * Sizes items and segments so that eviction is driven by the item limit rather than by memory.
 *
 * Policies evict whole segments, so a segment must be a small part of the capacity: the target is
 * 1/128 and the limit 1/64. The smallest segment is 4096 bytes, so below about 8,000 items the
 * items must be padded. Padding goes into the value, unless fewer than four items fill a segment:
 * such a value would be stored out of line in pages, so the key is padded instead.
 */

export interface Sizing {
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly segmentBytes: number;
  readonly memoryBytes: number;
  readonly itemsPerSegment: number;
  /** Requests per frame. */
  readonly frame: number;
}

/** Per-item overhead beyond the key and value. */
export const ITEM_HEADER_BYTES = 18;
/** Extra header bytes for a key longer than 255 bytes. */
const LONG_KEY_EXTRA_BYTES = 4;
/** Unpadded sizes. */
export const KEY_BYTES = 16;
export const VALUE_BYTES = 32;

const ITEM_BYTES = ITEM_HEADER_BYTES + KEY_BYTES + VALUE_BYTES;
/** Values are compared word by word. */
const VALUE_ALIGN = 4;
const SEGMENT_BYTES_MIN = 4096;
const SEGMENTS = 128;
/** An item larger than a segment divided by this may have its value stored out of line. */
const INLINE_DIVISOR = 4;
/** The table is sized from memory; this much per item keeps it half empty. */
const MEMORY_PER_ITEM = 512;
/** Fixed overhead of a small arena: tables, version floors and each lane's active segments. */
const FIXED_OVERHEAD_BYTES = 512 * 1024;
const SEGMENTS_PER_LANE = 16;
const FRAME_MAX = 64;
/**
 * A frame is at most the capacity divided by this. Batching and concurrent threads reorder
 * requests, which changes the miss ratio if a frame is a large share of the cache.
 */
const FRAMES = 512;

/** The item size at which `perSegment` items fill the smallest segment. */
function itemBytesFor(perSegment: number): number {
  const padding = SEGMENT_BYTES_MIN / perSegment - ITEM_BYTES;
  return ITEM_BYTES + Math.max(0, Math.floor(padding / VALUE_ALIGN) * VALUE_ALIGN);
}

function segmentBytesFor(perSegment: number, itemBytes: number): number {
  return Math.max(SEGMENT_BYTES_MIN, 2 ** Math.floor(Math.log2(perSegment * itemBytes)));
}

/** The sizes for a replay limited to `capacity` items, with `lanes` threads. */
export function sizingFor(capacity: number, lanes: number): Sizing {
  const perSegment = Math.max(1, Math.floor(capacity / SEGMENTS));
  const itemBytes = itemBytesFor(perSegment);
  const segmentBytes = segmentBytesFor(perSegment, itemBytes);
  const padding = itemBytes - ITEM_BYTES;
  const isInline = itemBytes <= segmentBytes / INLINE_DIVISOR;
  const segments = (2 * capacity * itemBytes) / segmentBytes + lanes * SEGMENTS_PER_LANE;
  return {
    keyBytes: KEY_BYTES + (isInline ? 0 : padding - LONG_KEY_EXTRA_BYTES),
    valueBytes: VALUE_BYTES + (isInline ? padding : 0),
    segmentBytes,
    memoryBytes:
      Math.max(segments * segmentBytes, capacity * MEMORY_PER_ITEM) + FIXED_OVERHEAD_BYTES,
    itemsPerSegment: Math.floor(segmentBytes / itemBytes),
    frame: Math.max(1, Math.min(FRAME_MAX, Math.floor(capacity / FRAMES))),
  };
}

/**
 * The segment count for a memory-limited replay. A 64 MiB node has twice as many, but with less
 * memory that many segment headers would be a disproportionate overhead.
 */
const MEMORY_SEGMENTS = 256;

/** The sizes for a memory-limited replay, with unpadded items. */
export function sizingForMemory(memoryBytes: number): Sizing {
  const segmentBytes = Math.max(
    SEGMENT_BYTES_MIN,
    2 ** Math.floor(Math.log2(memoryBytes / MEMORY_SEGMENTS)),
  );
  return {
    keyBytes: KEY_BYTES,
    valueBytes: VALUE_BYTES,
    segmentBytes,
    memoryBytes,
    itemsPerSegment: Math.floor(segmentBytes / ITEM_BYTES),
    frame: FRAME_MAX,
  };
}
