/**
 * Batched prefetching for the cleaner: loads the buckets, ghost entries and version floors of up to
 * 64 items ahead of use, as `exec/batch.ts` does for requests.
 *
 *   slot, 24 bytes   0 item u32 | 4 bucket u32 | 8 hash u64 | 16 candidate entry u32
 *                    20 ghost bucket u32
 */
import { hashOfItem } from "../memory/hash";
import { floorOf } from "../memory/version";
import {
  OVERFLOW_PREFETCH_MAX, bucketOf, candidateIn, overflowOf, prefetchBucket,
} from "../table/table";
import { ghostBucketOf } from "../policy/ghost";

export const CLEANER_BATCH_SIZE: u32 = 64;
export const CLEANER_SLOT_BYTES: u32 = 24;
const CLEANER_SLOT_BUCKET: u32 = 4;
export const CLEANER_SLOT_HASH: u32 = 8;
export const CLEANER_SLOT_ENTRY: u32 = 16;
const CLEANER_SLOT_GHOST: u32 = 20;

/** Receives prefetched words, so that the compiler keeps the loads. */
let sink: u64 = 0;

/** Fills a slot. `usesGhost` says whether evicting the item would write to the ghost. */
@inline
export function writeSlot(slot: u32, item: u32, usesGhost: bool): void {
  const hash = inline.always(hashOfItem(item));
  store<u32>(slot, item);
  store<u32>(slot, bucketOf(hash), CLEANER_SLOT_BUCKET);
  store<u64>(slot, hash, CLEANER_SLOT_HASH);
  store<u32>(slot, usesGhost ? ghostBucketOf(hash) : slot, CLEANER_SLOT_GHOST);
}

/** Prefetches the items' buckets, their ghost buckets and the floors that eviction raises. */
export function prefetchCleanerBatch(first: u32, end: u32): void {
  let loaded: u64 = 0;
  for (let at = first; at < end; at += CLEANER_SLOT_BYTES) {
    loaded += prefetchBucket(load<u32>(at, CLEANER_SLOT_BUCKET))
      + load<u64>(load<u32>(at, CLEANER_SLOT_GHOST));
  }
  for (let at = first; at < end; at += CLEANER_SLOT_BYTES) {
    loaded += load<u64>(floorOf(load<u64>(at, CLEANER_SLOT_HASH)));
  }
  sink = loaded;
  if (first == end) return;
  let open = u64.MAX_VALUE >> u64(CLEANER_BATCH_SIZE - (end - first) / CLEANER_SLOT_BYTES);
  for (let n: u32 = 0; n <= OVERFLOW_PREFETCH_MAX && open != 0; n++) {
    open = prefetchNext(first, open);
  }
}

/**
 * Searches the buckets prefetched last and, where there is no match, prefetches the next bucket of
 * the chain. `open` has a bit per unresolved slot; returns those still unresolved. The outcome is
 * unpredictable, so the code is branchless.
 */
function prefetchNext(first: u32, open: u64): u64 {
  let unresolved: u64 = 0;
  for (; open != 0; open &= open - 1) {
    const at = first + u32(ctz(open)) * CLEANER_SLOT_BYTES;
    const bucket = load<u32>(at, CLEANER_SLOT_BUCKET);
    const entry = candidateIn(bucket, load<u64>(at, CLEANER_SLOT_HASH));
    const next = select<u32>(overflowOf(bucket), 0, entry == 0);
    store<u32>(at, next, CLEANER_SLOT_BUCKET);
    store<u32>(at, entry, CLEANER_SLOT_ENTRY);
    unresolved |= u64(next != 0) << ctz(open);
  }
  let loaded: u64 = 0;
  for (open = unresolved; open != 0; open &= open - 1) {
    loaded += prefetchBucket(
      load<u32>(first + u32(ctz(open)) * CLEANER_SLOT_BYTES, CLEANER_SLOT_BUCKET),
    );
  }
  sink = loaded;
  return unresolved;
}
