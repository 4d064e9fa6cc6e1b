/**
 * Decodes a batch of requests and prefetches their buckets and items: passes 1 to 4 of
 * `execute.ts`. The results go into one slot per request (`slot.ts`).
 *
 * The loops that prefetch contain only loads, and must cover every line that will be read later.
 * Each link of a chain that has to be followed stalls the whole batch. Prefetching the memory for
 * new items, or only the first line of a bucket, gains nothing, and batches of 32 are no faster.
 */
import { L_BATCH, RECORD_HEADER_BYTES, laneAt, policy } from "../base/layout";
import { POLICY_S3FIFO, POLICY_TINYLFU } from "../base/policyKind";
import { OP_GET, OP_MERGE, OP_SET, REQUEST_HEADER_BYTES } from "../base/wire";
import { hashKey } from "../memory/hash";
import { floorOf } from "../memory/version";
import { prefetchLock } from "../table/keyLocks";
import {
  ENTRY_BYTES, OVERFLOW_PREFETCH_MAX, bucketOf, overflowOf, peekItem, prefetchBucket, tagOf,
} from "../table/table";
import { evenTags, matches, oddTags } from "../table/tagMatch";
import { ghostBucketOf } from "../policy/ghost";
import { sketchBlock } from "../policy/sketch";
import { hasKey } from "../commands/dispatch";
import { keyLengthOf, keyOffsetOf, opcodeAt, requestSize } from "../commands/request";
import { isWholeRecord, recordKeyLength } from "../commands/streamedRecord";
import { fastPathOpcode } from "./fastPath";
import {
  BATCH_SLOT_BYTES, SLOT_BUCKET, SLOT_ENTRY, SLOT_FAST_OPCODE, SLOT_FRAME, SLOT_FREE, SLOT_HASH,
  SLOT_ITEM, SLOT_KEY, SLOT_KEY_LENGTH, SLOT_STRIDE,
} from "./slot";

export const BATCH_SIZE: u32 = 64;

/** The stride of an item's three prefetch loads: for the whole item, or for header and key. */
export const STRIDE_ITEM: u32 = 64;
const STRIDE_HEADER: u32 = 18;

/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

@inline
export function slotAt(n: u32): u32 {
  return laneAt + L_BATCH + n * BATCH_SLOT_BYTES;
}

/** The index of a slot in the batch. */
@inline
export function slotIndex(slot: u32): u32 {
  return (slot - slotAt(0)) / BATCH_SLOT_BYTES;
}

/** Whether a slot stands for the unparseable rest of a frame. */
@inline
export function isMalformed(slot: u32): bool {
  return load<u32>(slot, SLOT_KEY) == 0;
}

/**
 * Decodes the request at `at`, in a frame ending at `end`, and returns the offset of the next.
 * Makes the same checks as `isWellFramed`.
 */
@inline
export function decodeInto(slot: u32, frame: u32, at: u32, end: u32): u32 {
  store<u32>(slot, at);
  store<u32>(slot, frame, SLOT_FRAME);
  if (end - at < REQUEST_HEADER_BYTES) return markMalformed(slot, end);
  const size = requestSize(at);
  const keyOffset = keyOffsetOf(at);
  const keyLength = keyLengthOf(at);
  const op = opcodeAt(at);
  if (size > end - at) return markMalformed(slot, end);
  if (keyOffset + keyLength > size) return markMalformed(slot, end);
  store<u32>(slot, at + keyOffset, SLOT_KEY);
  store<u16>(slot, select<u32>(keyLength, 0, hasKey(op)), SLOT_KEY_LENGTH);
  store<u8>(slot, select<u32>(STRIDE_ITEM, STRIDE_HEADER, op == OP_GET), SLOT_STRIDE);
  store<u8>(slot, fastPathOpcode(at, frame), SLOT_FAST_OPCODE);
  return at + size;
}

/** Like `decodeInto`, for the record of a peer. */
@inline
export function decodeRecordInto(slot: u32, frame: u32, at: u32, end: u32): u32 {
  store<u32>(slot, at);
  store<u32>(slot, frame, SLOT_FRAME);
  if (!isWholeRecord(at, end - at)) return markMalformed(slot, end);
  store<u32>(slot, at + RECORD_HEADER_BYTES, SLOT_KEY);
  store<u16>(slot, recordKeyLength(at), SLOT_KEY_LENGTH);
  store<u8>(slot, STRIDE_HEADER, SLOT_STRIDE);
  store<u8>(slot, OP_MERGE, SLOT_FAST_OPCODE);
  return at + load<u32>(at);
}

@inline
export function isRecord(slot: u32): bool {
  return load<u8>(slot, SLOT_FAST_OPCODE) == OP_MERGE;
}

@inline
function markMalformed(slot: u32, end: u32): u32 {
  store<u32>(slot, 0, SLOT_KEY);
  store<u16>(slot, 0, SLOT_KEY_LENGTH);
  store<u8>(slot, 0, SLOT_FAST_OPCODE);
  return end;
}

/** The rest of pass 1. A separate loop, because the hash needs all registers. */
export function hashBatch(n: u32): void {
  const end = slotAt(n);
  let slot = slotAt(0);
  do {
    const hash = hashKey(load<u32>(slot, SLOT_KEY), load<u16>(slot, SLOT_KEY_LENGTH));
    store<u64>(slot, hash, SLOT_HASH);
    store<u32>(slot, bucketOf(hash), SLOT_BUCKET);
    slot += BATCH_SLOT_BYTES;
  } while (slot != end);
}

/** Passes 2 to 4. */
export function prefetchBatch(n: u32): void {
  const first = slotAt(0);
  const end = slotAt(n);
  let loaded: u64 = 0;
  for (let slot = first; slot < end; slot += BATCH_SLOT_BYTES) {
    loaded += prefetchBucket(load<u32>(slot, SLOT_BUCKET));
    loaded += prefetchLock(load<u64>(slot, SLOT_HASH));
  }
  let missed: u64 = 0;
  let bit: u64 = 1;
  for (let slot = first; slot < end; slot += BATCH_SLOT_BYTES) {
    store<u32>(slot, 0, SLOT_FREE);
    missed |= probeBucket(slot, bit);
    bit <<= 1;
  }
  if (missed != 0) followChains(missed);
  for (let slot = first; slot < end; slot += BATCH_SLOT_BYTES) loaded += prefetchItem(slot);
  sink += loaded;
}

/**
 * Pass 4. A GET prefetches three cache lines, which a short key with a 100-byte value reaches.
 * Other commands prefetch only the header and a short key.
 */
@inline
function prefetchItem(slot: u32): u64 {
  const item = load<u32>(slot, SLOT_ITEM);
  const stride = u32(load<u8>(slot, SLOT_STRIDE));
  return load<u64>(item) + load<u64>(item + stride) + load<u64>(item + 2 * stride);
}

/**
 * Pass 3: searches one bucket of the key's chain for a candidate; returns `bit` if there is none.
 * Whether the bucket has a free entry is unpredictable, so that part is branchless.
 */
@inline
function probeBucket(slot: u32, bit: u64): u64 {
  const bucket = load<u32>(slot, SLOT_BUCKET);
  const even = evenTags(bucket);
  const odd = oddTags(bucket);
  const matched = matches(even, odd, tagOf(load<u64>(slot, SLOT_HASH)));
  if (matched != 0) {
    const at = bucket + ctz(matched) * ENTRY_BYTES;
    store<u32>(slot, at, SLOT_ENTRY);
    store<u32>(slot, peekItem(at), SLOT_ITEM);
    return 0;
  }
  const empty = matches(even, odd, 0);
  const free = load<u32>(slot, SLOT_FREE);
  const here = select<u32>(bucket + ctz(empty) * ENTRY_BYTES, 0, empty != 0);
  store<u32>(slot, select<u32>(free, here, free != 0), SLOT_FREE);
  store<u32>(slot, overflowOf(bucket), SLOT_BUCKET);
  store<u32>(slot, 0, SLOT_ENTRY);
  return bit;
}

/** The slot of the lowest bit set in `requests`. */
@inline
function slotOfLowest(first: u32, requests: u64): u32 {
  return first + u32(ctz(requests)) * BATCH_SLOT_BYTES;
}

/**
 * Repeats passes 2 and 3 along the chains of the `missed` requests (one bit each). Whether a chain
 * continues is unpredictable, so it is not branched on.
 */
function followChains(missed: u64): void {
  const first = slotAt(0);
  let absent: u64 = 0;
  let loaded: u64 = 0;
  for (let n: u32 = 0; missed != 0 && n < OVERFLOW_PREFETCH_MAX; n++) {
    let continuing: u64 = 0;
    for (let bits = missed; bits != 0; bits &= bits - 1) {
      const bucket = load<u32>(slotOfLowest(first, bits), SLOT_BUCKET);
      continuing |= select<u64>(bits & -bits, 0, bucket != 0);
      loaded += prefetchBucket(bucket);
    }
    absent |= missed & ~continuing;
    missed = 0;
    for (let bits = continuing; bits != 0; bits &= bits - 1) {
      missed |= probeBucket(slotOfLowest(first, bits), bits & -bits);
    }
  }
  for (let bits = absent | missed; bits != 0; bits &= bits - 1) {
    loaded += prefetchForAbsentKey(slotOfLowest(first, bits));
  }
  sink += loaded;
}

/**
 * For an absent key, makes pass 4 prefetch its sketch block or ghost bucket instead of an item.
 * Also prefetches its version floor.
 */
@inline
function prefetchForAbsentKey(slot: u32): u64 {
  const hash = load<u64>(slot, SLOT_HASH);
  let target = slot;
  if (policy == POLICY_TINYLFU) {
    target = sketchBlock(hash);
  } else if (policy == POLICY_S3FIFO) {
    const op = isRecord(slot) ? OP_MERGE : opcodeAt(load<u32>(slot));
    if (op == OP_SET || op == OP_MERGE) target = ghostBucketOf(hash);
  }
  store<u32>(slot, target, SLOT_ITEM);
  store<u8>(slot, 0, SLOT_STRIDE);
  return load<u64>(floorOf(hash));
}
