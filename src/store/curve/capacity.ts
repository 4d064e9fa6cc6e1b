/** The room for items in a store, at its own size or at another. */
import { KIB } from '../../base/sizes.js';
import type { ArenaStats } from '../stats.js';

/** Segments that are kept free or partly filled, for each lane and once more for the cleaner. */
const RESERVED_SEGMENTS = 3;
/** The core's `SEGMENTS_TARGET` and `SEGMENT_BYTES_AUTO_MIN`. */
const SEGMENTS_TARGET = 1024;
const SMALL_SEGMENT_BYTES = 128 * KIB;
/** Stubs that take this share of the segments are limited by the memory, and not by the disk. */
const STUB_SHARE_NEAR_LIMIT = 0.55;

/** The segments of item headers for each segment of pages: see the core's `pagedBytesMax`. */
function headersPerPages(segments: number): number {
  return 1 / Math.max(2, Math.min(32, Math.floor(segments / 32)));
}

function stubSegments({ segments }: ArenaStats, factor: number): number {
  const limit = STUB_SHARE_NEAR_LIMIT * segments.total;
  if (segments.stubs >= limit) return factor * segments.stubs;
  return Math.min(segments.stubs, factor * limit);
}

function arenaCapacity(arena: ArenaStats, lanes: number, factor: number): number {
  const { total, overflow, pages, small, main, bytes } = arena.segments;
  const totalBytes = factor * (total - overflow) * bytes;
  const segmentBytes = Math.max(Math.min(bytes, SMALL_SEGMENT_BYTES), totalBytes / SEGMENTS_TARGET);
  const reservedBytes = RESERVED_SEGMENTS * (lanes + 1) * segmentBytes;
  const usableBytes = totalBytes - reservedBytes - stubSegments(arena, factor) * bytes;
  const inlineSegments = Math.max(0, small + main - pages * headersPerPages(total));
  const pagedShare = pages && pages / (pages + inlineSegments);
  const overhead = 1 + pagedShare * headersPerPages(totalBytes / segmentBytes);
  return Math.max(segmentBytes, usableBytes / overhead);
}

/** The bytes that items with values could take if the memory were multiplied by `factor`. */
export function capacityOf(arenas: readonly ArenaStats[], lanes: number, factor: number): number {
  return arenas.reduce((sum, arena) => sum + arenaCapacity(arena, lanes, factor), 0);
}

export function evictionsOf({ evicted }: ArenaStats): number {
  return evicted.policy + evicted.chain + evicted.forced;
}

/** Lower readings come from deletes or expiry right after an eviction. */
const MIN_UTILIZATION = 0.4;

/**
 * The share of its computed capacity that a cache fills with live items. It depends on their sizes
 * and on the policy, and shows only while the cache evicts.
 */
export class Utilization {
  /** Undefined before the first eviction. */
  value: number | undefined;
  #evictions = 0;

  measure(stats: ArenaStats, liveShare: number): void {
    const evictions = evictionsOf(stats);
    if (evictions > this.#evictions && liveShare >= MIN_UTILIZATION) this.value = liveShare;
    this.#evictions = evictions;
  }
}
