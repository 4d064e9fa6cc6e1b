/**
 * Lock-free insertion of a new key, guaranteeing at most one live entry per key.
 *
 * A plain compare-and-swap on a free entry lets two threads insert the same key into different
 * entries. FASTER (SIGMOD'18) marks the entry tentative, rescans, and backs off on finding another
 * tentative entry for the key, but two threads can livelock that way.
 *
 * Here the item's state decides instead. The item is complete and PENDING when its tentative entry
 * is installed. The chain is then rescanned for the same key:
 *   - a live entry: this insert aborts, and the write retries as an overwrite;
 *   - a pending entry later in the chain: that insert is aborted;
 *   - a pending entry earlier in the chain: this insert aborts and helps that one finish;
 *   - none: this insert commits, unless the version floor has reached its version meanwhile.
 * Commit and abort are one compare-and-swap on the item's state, so exactly one of the helping
 * threads decides. Entries never move, so all threads agree on their order. `test/spin`
 * checks a model of this protocol exhaustively.
 *
 * A full chain grows or evicts an item: see `chainEviction.ts`.
 */
import { L_INSERTING, laneAt } from "../base/layout";
import { isLanePinned } from "../memory/epoch";
import {
  ITEM_MERGED, STATE_DEAD, STATE_LIVE, STATE_PENDING, decideItem, itemBytes, itemFlags, itemHasKey,
  itemKeyAt, itemKeyLength, itemPolicyState, itemState, itemVersion, segmentOfItem,
} from "../memory/item";
import { isCleared } from "../memory/itemStatus";
import { addDead } from "../memory/segment";
import { floorVersion, readClearVersion } from "../memory/version";
import { indexDatabase } from "../table/chainDatabases";
import { ENTRY_STAMP, newStamp } from "../table/changeStamp";
import { accountInsert } from "../table/entry";
import { countInSlot } from "../table/keyCounts";
import { growChain } from "../table/overflow";
import {
  BUCKET_LINK, ENTRY_BYTES, ENTRY_TAG_SHIFT, ENTRY_TENTATIVE, bucketOf, entryItem, entryOf, freeAt,
  isTentative, loadEntry, matchesIn, overflowOf, swapEntry, tagOf,
} from "../table/table";
import { evictFromChain, mayGrow } from "../eviction/chainEviction";

/** The item that `resolve` is deciding on, and the offset of its entry. */
let current: u32 = 0;
let currentAt: u32 = 0;

/** Whether the last insert was aborted because its chain could neither grow nor evict. */
export let wasChainFull: bool = false;

const SCAN_NO_CONFLICT: u32 = 0;
const SCAN_RETRY: u32 = 1;
const SCAN_LOST: u32 = 2;

/**
 * Inserts the complete, pending `item`. Returns false if it was aborted; the caller then looks the
 * key up again.
 */
export function insertItem(hash: u64, item: u32): bool {
  if (!ASC_NO_ASSERT) assert(isLanePinned() && itemState(item) == STATE_PENDING);
  const word = entryOf(hash, item) | newStamp(item) | ENTRY_TENTATIVE;
  const policyState = itemPolicyState(item);
  store<u32>(laneAt, item, L_INSERTING);
  const at = freeAt != 0 && swapEntry(freeAt, 0, word) ? freeAt : installEntry(hash, word);
  wasChainFull = at == 0;
  if (wasChainFull) {
    store<u32>(laneAt, 0, L_INSERTING);
    decideItem(item, STATE_DEAD);
    addDead(segmentOfItem(item), itemBytes(item));
    return false;
  }
  current = item;
  currentAt = at;
  do {
    resolve(hash);
    current = item;
    currentAt = at;
  } while (itemState(item) == STATE_PENDING);
  store<u32>(laneAt, 0, L_INSERTING);
  if (itemState(item) == STATE_LIVE) {
    // `resolve` has usually cleared the bit, and a failed swap costs as much as a successful one.
    if (loadEntry(at) == word) swapEntry(at, word, word & ~ENTRY_TENTATIVE);
    accountInsert(item, policyState, false);
    countInSlot(0, item);
    return true;
  }
  swapEntry(at, word, 0);
  addDead(segmentOfItem(item), itemBytes(item));
  return false;
}

/** Installs `word` in an empty entry, making one if necessary; returns its offset, or 0. */
function installEntry(hash: u64, word: u64): u32 {
  const home = bucketOf(hash);
  while (true) {
    const at = installInChain(home, word);
    if (at != 0) return at;
    if (mayGrow(home) && growChain(home)) continue;
    if (!evictFromChain(home) && !growChain(home)) return 0;
  }
}

/** Installs `word` in an empty entry of the chain at `home`; returns its offset, or 0. */
function installInChain(home: u32, word: u64): u32 {
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      if (loadEntry(at) == 0 && swapEntry(at, 0, word)) return at;
    }
  }
  return 0;
}

/** Commits or aborts `current`, and any earlier conflicting insert. */
@inline
function resolve(hash: u64): void {
  while (itemState(current) == STATE_PENDING) {
    const result = isOnlyTagMatch(hash) ? SCAN_NO_CONFLICT : scanConflicts(hash);
    if (result == SCAN_LOST) return;
    if (result == SCAN_RETRY) continue;
    if (isOutdated(hash, current)) {
      decideItem(current, STATE_DEAD);
      return;
    }
    indexDatabase(bucketOf(hash), current);
    decideItem(current, STATE_LIVE);
  }
  const word = entryOf(hash, current) | (load<u64>(currentAt) & ENTRY_STAMP);
  if (itemState(current) == STATE_LIVE) swapEntry(currentAt, word | ENTRY_TENTATIVE, word);
}

/**
 * Aborts undecided inserts of a key. They may have read the floor before it was raised, and will
 * re-read it on retry. As in `scanConflicts`, the atomic load orders the plain tag loads after the
 * floor update.
 */
export function abortInserts(hash: u64, keyAt: u32, keyLength: u32): void {
  const tag = tagOf(hash);
  let bucket = bucketOf(hash);
  loadEntry(bucket);
  do {
    for (let bits = matchesIn(bucket, tag); bits != 0; bits &= bits - 1) {
      const entry = loadEntry(bucket + ctz(bits) * ENTRY_BYTES);
      if (!isTentative(entry) || entry >> ENTRY_TAG_SHIFT != tag) continue;
      const item = entryItem(entry);
      if (itemHasKey(item, keyAt, keyLength)) decideItem(item, STATE_DEAD);
    }
    bucket = overflowOf(bucket);
  } while (bucket);
}

/**
 * Whether a removal or clear has reached the version of `item` since it was assigned. Refreshes the
 * clear version, because a retry using the batch's stale one would never succeed.
 */
function isOutdated(hash: u64, item: u32): bool {
  const version = itemVersion(item);
  readClearVersion();
  if (isCleared(item)) return true;
  return (itemFlags(item) & ITEM_MERGED) == 0 && floorVersion(hash) >= version;
}

/**
 * Whether exactly one entry in the chain has the tag, which is the common case. While `current` is
 * pending that entry is its own, so there is no conflict. For the atomic load, see `scanConflicts`.
 */
@inline
function isOnlyTagMatch(hash: u64): bool {
  let bucket = bucketOf(hash);
  let entries: u32 = 0;
  loadEntry(currentAt);
  do {
    entries += popcnt(matchesIn(bucket, tagOf(hash)));
    bucket = overflowOf(bucket);
  } while (bucket);
  return entries == 1;
}

/**
 * Scans the chain once for other entries with `current`'s key. Two concurrent inserters each
 * install their entry before scanning, so at least one sees the other, provided that the plain
 * loads of `tagMatch.ts` are not reordered before the swap. The atomic load in between acts as that
 * fence.
 */
function scanConflicts(hash: u64): u32 {
  const tag = tagOf(hash);
  const keyAt = itemKeyAt(current);
  const keyLength = itemKeyLength(current);
  let bucket = bucketOf(hash);
  let before = true;
  loadEntry(currentAt);
  do {
    for (let bits = matchesIn(bucket, tag); bits != 0; bits &= bits - 1) {
      const at = bucket + ctz(bits) * ENTRY_BYTES;
      if (at == currentAt) {
        before = false;
        continue;
      }
      const entry = loadEntry(at);
      if (entry == 0 || entry >> ENTRY_TAG_SHIFT != tag) continue;
      if (!itemHasKey(entryItem(entry), keyAt, keyLength)) continue;
      const result = resolveConflict(at, entry, before);
      if (result != SCAN_NO_CONFLICT) return result;
    }
    bucket = overflowOf(bucket);
  } while (bucket);
  return SCAN_NO_CONFLICT;
}

/** Resolves a conflict between `current` and another entry with the same key. */
function resolveConflict(at: u32, entry: u64, before: bool): u32 {
  const other = entryItem(entry);
  const state = isTentative(entry) ? itemState(other) : STATE_LIVE;
  if (state == STATE_LIVE) {
    decideItem(current, STATE_DEAD);
    return SCAN_LOST;
  }
  if (state == STATE_DEAD) {
    swapEntry(at, entry, 0);
    return SCAN_NO_CONFLICT;
  }
  if (before) {
    decideItem(current, STATE_DEAD);
    current = other;
    currentAt = at;
    return SCAN_RETRY;
  }
  return decideItem(other, STATE_DEAD) ? SCAN_NO_CONFLICT : SCAN_RETRY;
}
