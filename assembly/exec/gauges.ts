/**
 * Memory gauges, computed on demand from the segment headers. Each byte of a segment goes into one
 * gauge, so they add up even while other lanes write.
 */
import {
  BUCKET_BYTES, H_GAUGES, H_MIN_STORE_BYTES, H_STORE_BYTES, H_WANTED_BUCKETS, H_WANTED_SEGMENTS,
  allSegments, pageShift, segmentBytes, tableBuckets, usableSegments,
} from "../base/layout";
import { filledBytes } from "../memory/allocator";
import { freePagesIn } from "../memory/pages";
import {
  POOL_SMALL, POOL_STUB, SEGMENT_ACTIVE, SEGMENT_FREE, SEGMENT_KEPT, SEGMENT_OVERFLOW,
  SEGMENT_PAGES, SEGMENT_RELEASED, SEGMENT_RETIRED, isNodePool, segmentDead, segmentHeader,
  segmentWord, wordPool, wordState,
} from "../memory/segment";
import { overflowCount } from "../table/overflow";
import { ghostBytes } from "../policy/ghost";

export const GAUGE_SEGMENTS: u32 = 0;
export const GAUGE_SEGMENTS_FREE: u32 = 1;
export const GAUGE_SEGMENTS_SMALL: u32 = 2;
export const GAUGE_SEGMENTS_MAIN: u32 = 3;
export const GAUGE_SEGMENTS_OVERFLOW: u32 = 4;
export const GAUGE_SEGMENTS_PAGES: u32 = 5;
export const GAUGE_SEGMENTS_STUBS: u32 = 6;
export const GAUGE_SEGMENTS_NODES: u32 = 7;
export const GAUGE_SEGMENT_BYTES: u32 = 8;
export const GAUGE_STORE_BYTES: u32 = 9;
export const GAUGE_MIN_STORE_BYTES: u32 = 10;
export const GAUGE_TABLE_BYTES: u32 = 11;
export const GAUGE_GHOST_BYTES: u32 = 12;
export const GAUGE_ITEM_BYTES: u32 = 13;
export const GAUGE_PAGE_BYTES: u32 = 14;
export const GAUGE_NODE_BYTES: u32 = 15;
export const GAUGE_STUB_BYTES: u32 = 16;
export const GAUGE_DEAD_BYTES: u32 = 17;
export const GAUGE_SLACK_BYTES: u32 = 18;
export const GAUGE_FREE_BYTES: u32 = 19;
export const GAUGES: u32 = 20;

let free: u32 = 0;
let small: u32 = 0;
let main: u32 = 0;
let stubs: u32 = 0;
let nodes: u32 = 0;
let overflow: u32 = 0;
let pages: u32 = 0;

let itemBytes: u32 = 0;
let pageBytes: u32 = 0;
let nodeBytes: u32 = 0;
let stubBytes: u32 = 0;
let deadBytes: u32 = 0;
let slackBytes: u32 = 0;
let freeBytes: u32 = 0;

@inline
function put(gauge: u32, n: u64): void {
  store<u64>(H_GAUGES + (gauge << 3), n);
}

/**
 * Computes all gauges and returns their offset. Totals are accumulated in this instance and then
 * stored, so concurrent callers do not corrupt each other's results.
 */
export function collectGauges(): u32 {
  // These come first, so that a segment that they take meanwhile is not also counted as free.
  put(GAUGE_TABLE_BYTES, u64(tableBuckets()) * BUCKET_BYTES + overflowCount() * BUCKET_BYTES);
  put(GAUGE_GHOST_BYTES, ghostBytes());
  free = small = main = stubs = nodes = overflow = pages = 0;
  itemBytes = pageBytes = nodeBytes = stubBytes = deadBytes = slackBytes = freeBytes = 0;
  for (let n: u32 = 0; n < allSegments(); n++) countSegment(n);
  put(GAUGE_SEGMENTS, usableSegments());
  put(GAUGE_SEGMENTS_FREE, free);
  put(GAUGE_SEGMENTS_SMALL, small);
  put(GAUGE_SEGMENTS_MAIN, main);
  put(GAUGE_SEGMENTS_OVERFLOW, overflow);
  put(GAUGE_SEGMENTS_PAGES, pages);
  put(GAUGE_SEGMENTS_STUBS, stubs);
  put(GAUGE_SEGMENTS_NODES, nodes);
  put(GAUGE_SEGMENT_BYTES, segmentBytes);
  put(GAUGE_STORE_BYTES, load<u32>(H_STORE_BYTES) + excessBytes());
  put(GAUGE_MIN_STORE_BYTES, load<u32>(H_MIN_STORE_BYTES));
  put(GAUGE_ITEM_BYTES, itemBytes);
  put(GAUGE_PAGE_BYTES, pageBytes);
  put(GAUGE_NODE_BYTES, nodeBytes);
  put(GAUGE_STUB_BYTES, stubBytes);
  put(GAUGE_DEAD_BYTES, deadBytes);
  put(GAUGE_SLACK_BYTES, slackBytes);
  put(GAUGE_FREE_BYTES, freeBytes);
  return H_GAUGES;
}

/** What an arena that shrinks has yet to release. */
function excessBytes(): u32 {
  const excessSegments = max<i32>(usableSegments() - load<u32>(H_WANTED_SEGMENTS), 0);
  const excessBuckets = max<i32>(tableBuckets() - load<u32>(H_WANTED_BUCKETS), 0);
  return excessSegments * segmentBytes + excessBuckets * BUCKET_BYTES;
}

function countSegment(n: u32): void {
  const header = segmentHeader(n);
  const word = segmentWord(header);
  switch (wordState(word)) {
    case SEGMENT_FREE:
    case SEGMENT_RETIRED:
      free++;
      freeBytes += segmentBytes;
      break;
    case SEGMENT_RELEASED:
      break;
    case SEGMENT_KEPT:
      deadBytes += segmentBytes;
      break;
    case SEGMENT_OVERFLOW:
      overflow++;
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
  pages++;
  freeBytes += unused;
  pageBytes += segmentBytes - unused;
}

function countFilled(header: u32, word: u64): void {
  const filled = filledBytes(header, word);
  // The segment may have been reclaimed since its word was read.
  const dead = min<u32>(segmentDead(header), filled);
  deadBytes += dead;
  if (wordState(word) == SEGMENT_ACTIVE) freeBytes += segmentBytes - filled;
  else slackBytes += segmentBytes - filled;
  const pool = wordPool(word);
  if (pool == POOL_STUB) {
    stubs++;
    stubBytes += filled - dead;
  } else if (isNodePool(pool)) {
    nodes++;
    nodeBytes += filled - dead;
  } else {
    if (pool == POOL_SMALL) small++;
    else main++;
    itemBytes += filled - dead;
  }
}
