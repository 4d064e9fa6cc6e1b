/**
 * A batch of items that a cleaner has met, and what it needs from memory to find their entries: for
 * `cleaner.ts` what `group.ts` is for requests.
 *
 *   slot, 24 bytes   0 item u32 | 4 bucket u32 | 8 hash u64 | 16 entry seen u32
 *                    20 where the ghost would remember it u32
 */
import { hashKey } from "../memory/hash";
import { itemKeyAt, itemKeyLength } from "../memory/item";
import { floorOf } from "../memory/version";
import { OVERFLOW_TOUCHED, bucketOf, candidateIn, overflowOf, touchBucket } from "../table/table";
import { ghostLine } from "../policy/ghost";

export const CLEAN_BATCH: u32 = 64;
export const BATCH_SLOT_BYTES: u32 = 24;
const BATCH_BUCKET: u32 = 4;
export const BATCH_HASH: u32 = 8;
export const BATCH_ENTRY: u32 = 16;
const BATCH_GHOST: u32 = 20;

/** Where the touching loop leaves what it loads, so that it is loaded. */
let sink: u64 = 0;

/** Puts an item into a slot; it is `haunted` if the ghost remembers what is evicted there. */
@inline
export function writeSlot(slot: u32, item: u32, haunted: bool): void {
  const hash = hashKey(itemKeyAt(item), itemKeyLength(item));
  store<u32>(slot, item);
  store<u32>(slot, bucketOf(hash), BATCH_BUCKET);
  store<u64>(slot, hash, BATCH_HASH);
  store<u32>(slot, haunted ? ghostLine(hash) : slot, BATCH_GHOST);
}

/** Touches the buckets where entries may be, the ghost, and the floors that evictions raise. */
export function touchBatch(first: u32, end: u32): void {
  let seen: u64 = 0;
  for (let at = first; at < end; at += BATCH_SLOT_BYTES) {
    seen += touchBucket(load<u32>(at, BATCH_BUCKET)) + load<u64>(load<u32>(at, BATCH_GHOST));
  }
  for (let at = first; at < end; at += BATCH_SLOT_BYTES) {
    seen += load<u64>(floorOf(load<u64>(at, BATCH_HASH)));
  }
  sink = seen;
  if (first == end) return;
  let open = u64.MAX_VALUE >> u64(CLEAN_BATCH - (end - first) / BATCH_SLOT_BYTES);
  for (let n: u32 = 0; n <= OVERFLOW_TOUCHED && open != 0; n++) open = touchNext(first, open);
}

/**
 * Looks for entries in the buckets touched last, and touches the next one where there is none. Of
 * the slots that are still `open`, a bit for each, returns those that stay so. Which do is chance,
 * and is not branched upon.
 */
function touchNext(first: u32, open: u64): u64 {
  let going: u64 = 0;
  for (; open != 0; open &= open - 1) {
    const at = first + u32(ctz(open)) * BATCH_SLOT_BYTES;
    const bucket = load<u32>(at, BATCH_BUCKET);
    const entry = candidateIn(bucket, load<u64>(at, BATCH_HASH));
    const next = select<u32>(overflowOf(bucket), 0, entry == 0);
    store<u32>(at, next, BATCH_BUCKET);
    store<u32>(at, entry, BATCH_ENTRY);
    going |= u64(next != 0) << ctz(open);
  }
  let seen: u64 = 0;
  for (open = going; open != 0; open &= open - 1) {
    seen += touchBucket(load<u32>(first + u32(ctz(open)) * BATCH_SLOT_BYTES, BATCH_BUCKET));
  }
  sink = seen;
  return going;
}
