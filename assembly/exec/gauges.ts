/**
 * Memory gauges, computed on demand from the segment headers. Each byte of a segment goes into one
 * gauge, so they add up even while other lanes write.
 *
 * They are globals of the instance, which the host reads after `collectGauges`, so concurrent
 * callers do not corrupt each other's results.
 */
import {
  BUCKET_BYTES, H_MIN_STORE_BYTES, H_STORE_BYTES, pageShift, segmentBytes, segments, tableBuckets,
} from "../base/layout";
import { filledBytes } from "../memory/allocator";
import { freePagesIn } from "../memory/pages";
import {
  POOL_SMALL, POOL_STUB, SEGMENT_ACTIVE, SEGMENT_FREE, SEGMENT_OVERFLOW, SEGMENT_PAGES,
  SEGMENT_RETIRED, isNodePool, segmentDead, segmentHeader, segmentWord, wordPool, wordState,
} from "../memory/segment";
import { overflowCount } from "../table/overflow";
import { ghostBytes } from "../policy/ghost";

export let GAUGE_SEGMENTS: u64 = 0;
export let GAUGE_SEGMENTS_FREE: u64 = 0;
export let GAUGE_SEGMENTS_SMALL: u64 = 0;
export let GAUGE_SEGMENTS_MAIN: u64 = 0;
export let GAUGE_SEGMENTS_OVERFLOW: u64 = 0;
export let GAUGE_SEGMENTS_PAGES: u64 = 0;
export let GAUGE_SEGMENTS_STUBS: u64 = 0;
export let GAUGE_SEGMENTS_NODES: u64 = 0;
export let GAUGE_SEGMENT_BYTES: u64 = 0;
export let GAUGE_STORE_BYTES: u64 = 0;
export let GAUGE_MIN_STORE_BYTES: u64 = 0;
export let GAUGE_TABLE_BYTES: u64 = 0;
export let GAUGE_GHOST_BYTES: u64 = 0;
export let GAUGE_ITEM_BYTES: u64 = 0;
export let GAUGE_PAGE_BYTES: u64 = 0;
export let GAUGE_NODE_BYTES: u64 = 0;
export let GAUGE_STUB_BYTES: u64 = 0;
export let GAUGE_DEAD_BYTES: u64 = 0;
export let GAUGE_SLACK_BYTES: u64 = 0;
export let GAUGE_FREE_BYTES: u64 = 0;

export function collectGauges(): void {
  // These come first, so that a segment that they take meanwhile is not also counted as free.
  GAUGE_TABLE_BYTES = u64(tableBuckets) * BUCKET_BYTES + overflowCount() * BUCKET_BYTES;
  GAUGE_GHOST_BYTES = ghostBytes();
  GAUGE_SEGMENTS = segments;
  GAUGE_SEGMENT_BYTES = segmentBytes;
  GAUGE_STORE_BYTES = load<u32>(H_STORE_BYTES);
  GAUGE_MIN_STORE_BYTES = load<u32>(H_MIN_STORE_BYTES);
  GAUGE_SEGMENTS_FREE = GAUGE_SEGMENTS_OVERFLOW = GAUGE_SEGMENTS_PAGES = 0;
  GAUGE_SEGMENTS_SMALL = GAUGE_SEGMENTS_MAIN = GAUGE_SEGMENTS_STUBS = GAUGE_SEGMENTS_NODES = 0;
  GAUGE_ITEM_BYTES = GAUGE_PAGE_BYTES = GAUGE_NODE_BYTES = GAUGE_STUB_BYTES = 0;
  GAUGE_DEAD_BYTES = GAUGE_SLACK_BYTES = GAUGE_FREE_BYTES = 0;
  for (let n: u32 = 0; n < segments; n++) countSegment(n);
}

function countSegment(n: u32): void {
  const header = segmentHeader(n);
  const word = segmentWord(header);
  switch (wordState(word)) {
    case SEGMENT_FREE:
    case SEGMENT_RETIRED:
      GAUGE_SEGMENTS_FREE++;
      GAUGE_FREE_BYTES += segmentBytes;
      break;
    case SEGMENT_OVERFLOW:
      GAUGE_SEGMENTS_OVERFLOW++;
      break;
    case SEGMENT_PAGES:
      countPages(n);
      break;
    default:
      countFilled(header, word);
  }
}

function countPages(segment: u32): void {
  const unused = freePagesIn(segment) << pageShift;
  GAUGE_SEGMENTS_PAGES++;
  GAUGE_FREE_BYTES += unused;
  GAUGE_PAGE_BYTES += segmentBytes - unused;
}

function countFilled(header: u32, word: u64): void {
  const filled = filledBytes(header, word);
  // The segment may have been reclaimed since its word was read.
  const dead = min<u32>(segmentDead(header), filled);
  GAUGE_DEAD_BYTES += dead;
  if (wordState(word) == SEGMENT_ACTIVE) GAUGE_FREE_BYTES += segmentBytes - filled;
  else GAUGE_SLACK_BYTES += segmentBytes - filled;
  const pool = wordPool(word);
  if (pool == POOL_STUB) {
    GAUGE_SEGMENTS_STUBS++;
    GAUGE_STUB_BYTES += filled - dead;
  } else if (isNodePool(pool)) {
    GAUGE_SEGMENTS_NODES++;
    GAUGE_NODE_BYTES += filled - dead;
  } else {
    if (pool == POOL_SMALL) GAUGE_SEGMENTS_SMALL++;
    else GAUGE_SEGMENTS_MAIN++;
    GAUGE_ITEM_BYTES += filled - dead;
  }
}
