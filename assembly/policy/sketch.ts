/**
 * Estimates recent access frequencies with a count-min sketch of four-bit counters (Caffeine's
 * `FrequencySketch`; Cormode and Muthukrishnan, "An improved data stream summary", 2005).
 *
 *   block, a cache line   | 32 counters | 32 counters | 32 counters | 32 counters |
 *
 * A key has one counter in each quarter of a block, and its frequency is their minimum. Caffeine
 * has sixteen counters per item and increments all four. This sketch reuses the ghost's memory,
 * about 2.4 bytes per 160-byte item, where that would be too inaccurate. With fewer than sixteen
 * counters per item it therefore uses conservative update and increments only the minimal counters
 * (Estan and Varghese, "New directions in traffic measurement", SIGCOMM'02), which is as accurate
 * with a quarter of the counters. Only looping workloads do worse: all their keys are equally
 * frequent, and it is the estimation error that keeps some of them cached.
 *
 * Counters are packed two to a byte and accessed non-atomically, so a race may lose a count. After
 * ten increments per item all counters are halved. To avoid a pause, a hand halves some blocks
 * after each batch, and readers halve the values of blocks that it has not reached yet.
 */
import {
  H_SKETCH_COUNT, H_SKETCH_UNHALVED, LINE_BYTES, alignUp, ghostAt, ghostBuckets,
} from "../base/layout";

const COUNTER_MAX: u32 = 15;
const QUARTERS: u32 = 4;
const QUARTER_BYTES: u32 = 16;
const WORDS_PER_BLOCK: u32 = 8;
const INCREMENTS_PER_ITEM: u32 = 10;
/** Blocks halved per batch of requests. */
const CHUNK_BLOCKS: u32 = 64;
const ODD: u64 = 0x1111111111111111;
const HALVED: u64 = 0x7777777777777777;
/** The most increments a lane accumulates before flushing them. */
const BATCH_MAX: u32 = 64;
const BATCHES_PER_PERIOD: u32 = 256;

let sketchAt: u32 = 0;
let blocks: u32 = 0;
/** Whether there are sixteen counters for each item. */
let hasAmpleCounters: bool = false;
/** Increments not yet added to the shared count. */
let unflushed: u32 = 0;

/** Locates the sketch in the arena and sizes it for `items`; 0 uses all available space. */
export function openSketch(items: u32): void {
  sketchAt = alignUp(ghostAt, LINE_BYTES);
  blocks = (ghostAt + ghostBuckets * 8 - sketchAt) / LINE_BYTES;
  unflushed = 0;
  if (items == 0 || items > blocks * WORDS_PER_BLOCK) return;
  const words: u32 = 1 << (32 - clz(items - 1));
  blocks = max<u32>(1, min<u32>(blocks, words / WORDS_PER_BLOCK));
}

/** The block holding a key's counters, also used for prefetching. */
@inline
export function sketchBlock(hash: u64): u32 {
  return sketchAt + u32((u64(u32(hash >> 20)) * blocks) >> 32) * LINE_BYTES;
}

/** The byte holding a key's counter in one quarter. The lowest bit of `choice` picks the nibble. */
@inline
function counterByte(block: u32, choice: u32, quarter: u32): u32 {
  return block + quarter * QUARTER_BYTES + ((choice >> 1) & (QUARTER_BYTES - 1));
}

@inline
function choiceIn(hash: u64, quarter: u32): u32 {
  return u32(hash) >> (quarter * 5);
}

@inline
function counterIn(byte: u32, choice: u32): u32 {
  return (byte >> ((choice & 1) << 2)) & COUNTER_MAX;
}

@inline
function minCounter(block: u32, hash: u64): u32 {
  let lowest = COUNTER_MAX;
  for (let quarter: u32 = 0; quarter < QUARTERS; quarter++) {
    const choice = choiceIn(hash, quarter);
    lowest = min<u32>(lowest, counterIn(load<u8>(counterByte(block, choice, quarter)), choice));
  }
  return lowest;
}

/** The estimated recent frequency of a key, 0 to 15. */
export function sketchFrequency(hash: u64): u32 {
  const block = sketchBlock(hash);
  const isHalved = (block - sketchAt) / LINE_BYTES >= atomic.load<u32>(H_SKETCH_UNHALVED);
  return minCounter(block, hash) >> u32(!isHalved);
}

export function sketchAdd(hash: u64): void {
  const block = sketchBlock(hash);
  const lowest = minCounter(block, hash);
  if (lowest == COUNTER_MAX) return;
  const below = hasAmpleCounters ? COUNTER_MAX : lowest + 1;
  for (let quarter: u32 = 0; quarter < QUARTERS; quarter++) {
    const choice = choiceIn(hash, quarter);
    const at = counterByte(block, choice, quarter);
    const byte = u32(load<u8>(at));
    if (counterIn(byte, choice) < below) store<u8>(at, u8(byte + (u32(1) << ((choice & 1) << 2))));
  }
  unflushed++;
}

/** Ages the sketch of a cache with a capacity of `items`; called after each batch. */
export function sketchAge(items: u32): void {
  hasAmpleCounters = items <= blocks * WORDS_PER_BLOCK;
  const period = items * INCREMENTS_PER_ITEM;
  if (unflushed >= min<u32>(period / BATCHES_PER_PERIOD + 1, BATCH_MAX)) flushIncrements(period);
  const remaining = atomic.load<u32>(H_SKETCH_UNHALVED);
  if (remaining != 0) halveChunk(remaining);
}

/** Flushes this lane's increments. The lane that completes a period starts the halving. */
function flushIncrements(period: u32): void {
  const before = atomic.add<i64>(H_SKETCH_COUNT, unflushed);
  const after = before + unflushed;
  unflushed = 0;
  if (after < i64(period) || atomic.load<u32>(H_SKETCH_UNHALVED) != 0) return;
  if (atomic.cmpxchg<i64>(H_SKETCH_COUNT, after, after >> 1) != after) return;
  atomic.store<u32>(H_SKETCH_UNHALVED, blocks);
}

/** Halves the last chunk of the remaining blocks, correcting the count for odd counters. */
function halveChunk(remaining: u32): void {
  const first = remaining - min<u32>(remaining, CHUNK_BLOCKS);
  if (atomic.cmpxchg<u32>(H_SKETCH_UNHALVED, remaining, first) != remaining) return;
  let odd: i64 = 0;
  for (let at = sketchAt + first * LINE_BYTES; at < sketchAt + remaining * LINE_BYTES; at += 8) {
    const word = load<u64>(at);
    if (word == 0) continue;
    odd += popcnt(word & ODD);
    store<u64>(at, (word >> 1) & HALVED);
  }
  atomic.sub<i64>(H_SKETCH_COUNT, odd / (2 * QUARTERS));
}
