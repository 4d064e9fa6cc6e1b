/**
 * The lock-free hash table that maps a key's hash to its item.
 *
 *   bucket, 128 bytes: two cache lines
 *   +---+---+-- --+---+   +---+-- --+----+------+
 *   | 0 | 1 | ... | 7 |   | 8 | ... | 14 | link |
 *   +---+---+-- --+---+   +---+-- --+----+------+
 *   even line             odd line
 *
 *   entry, 64 bits
 *   63      48 47      33  32  31 30            0
 *   +---------+----------+----+---+---------------+
 *   |   tag   |  stamp   |tent| 0 |   item >> 1   |
 *   +---------+----------+----+---+---------------+
 *
 * An entry of 0 is empty. The tag is 16 bits of the hash, so a bucket can be searched without
 * loading unrelated items. `tent` marks a tentative entry, whose item may still be pending
 * (`insert.ts`); readers accept it only if the item is live. The stamp tells when the key last
 * changed (`changeStamp.ts`).
 *
 * Two adjacent cache lines cost little more to fetch than one and are searched together. Fifteen
 * entries also balance load better than seven: at 80% occupancy most buckets do not overflow.
 *
 * The link is the offset of an overflow bucket, or 0, in a u32. `chainDatabases.ts` uses the other
 * half of its word. New overflow buckets are linked at the front.
 * Only the exclusive section (`shrink.ts`, `rehash.ts`) unlinks buckets and moves entries.
 * So a chain can be walked while it grows, and all threads agree on which of two pending entries
 * comes first.
 *
 *   bucket 8 --> overflow C --> overflow B --.
 *   bucket 9 --------------------------------+-> overflow A     A was 8's first, and 9 shared it
 *
 * At normal load a private overflow bucket would be almost empty, so adjacent chains share their
 * first one (`overflow.ts`).
 */
import { LINE_BYTES, chainOf, tableAt } from "../base/layout";
import { hashOfItem } from "../memory/hash";
import { ITEM_ALIGN, STATE_DEAD, STATE_LIVE, itemHasKey, itemState } from "../memory/item";
import { isDraft } from "../memory/treeNode";
import { ENTRY_STAMP } from "./changeStamp";
import { evenTags, matches, oddTags } from "./tagMatch";

export const ENTRIES_PER_BUCKET: u32 = 15;
export const BUCKET_LINK: u32 = 120;
export const ENTRY_BYTES: u32 = 8;
const BUCKET_SHIFT: u32 = 7;
export const ENTRY_TAG_SHIFT: u64 = 48;
export const ENTRY_TENTATIVE: u64 = 1 << 32;
export const ENTRY_POINTER_MASK: u64 = 0x7fffffff;

/** The most overflow buckets of a chain that are prefetched. */
export const OVERFLOW_PREFETCH_MAX: u32 = 8;
/** The offset and value of the entry found by the last successful lookup. */
export let foundAt: u32 = 0;
export let foundEntry: u64 = 0;
/** The first empty entry the last `findForWrite` saw, or 0. */
export let freeAt: u32 = 0;

/** The key's bucket: the upper half of its hash picks it. */
@inline
export function bucketOf(hash: u64): u32 {
  return tableAt + (chainOf(hash >> 32) << BUCKET_SHIFT);
}

@inline
export function tagOf(hash: u64): u64 {
  return hash & 0xffff;
}

@inline
export function entryOf(hash: u64, item: u32): u64 {
  assert(item % ITEM_ALIGN == 0);
  return (hash << ENTRY_TAG_SHIFT) | u64(item >> 1);
}

@inline
function pointsAt(entry: u64, hash: u64, item: u32): bool {
  return (entry & ~(ENTRY_TENTATIVE | ENTRY_STAMP)) == entryOf(hash, item);
}

@inline
export function entryItem(entry: u64): u32 {
  return u32(entry & ENTRY_POINTER_MASK) << 1;
}

@inline
export function isTentative(entry: u64): bool {
  return (entry & ENTRY_TENTATIVE) != 0;
}

/** Whether an entry is neither empty nor tentative, which implies that its item is live. */
@inline
export function isCommitted(entry: u64): bool {
  return (entry & (ENTRY_TENTATIVE | ENTRY_POINTER_MASK)) - 1 < ENTRY_POINTER_MASK;
}

/** Prefetches both cache lines of a bucket. The result is meaningless. */
@inline
export function prefetchBucket(bucket: u32): u64 {
  return load<u64>(bucket) + load<u64>(bucket, LINE_BYTES);
}

/** A possibly stale item pointer from the entry at `at`. For prefetching only. */
@inline
export function peekItem(at: u32): u32 {
  return load<u32>(at) << 1;
}

@inline
export function loadEntry(at: u32): u64 {
  return atomic.load<u64>(at);
}

@inline
export function swapEntry(at: u32, from: u64, to: u64): bool {
  return atomic.cmpxchg<u64>(at, from, to) == from;
}

/** The next bucket of the chain, or 0. */
@inline
export function overflowOf(bucket: u32): u32 {
  return atomic.load<u32>(bucket + BUCKET_LINK);
}

/**
 * Whether an item found in `bucket` belongs to a chain other than `home`'s, which is possible
 * because overflow buckets are shared.
 */
@inline
export function belongsToOtherChain(item: u32, bucket: u32, home: u32): bool {
  return bucket != home && bucketOf(hashOfItem(item)) != home;
}

/**
 * Helps finish a tentative entry: clears the tentative bit if its item is live, or the entry if it
 * is dead. Returns the current entry, or 0 if the item is not live.
 */
export function resolveTentative(at: u32, entry: u64): u64 {
  const state = itemState(entryItem(entry));
  if (state == STATE_LIVE) {
    swapEntry(at, entry, entry & ~ENTRY_TENTATIVE);
    return loadEntry(at);
  }
  if (state == STATE_DEAD) swapEntry(at, entry, 0);
  return 0;
}

/** A bit for each entry of a bucket whose tag is `tag`. Uses plain loads: see `tagMatch.ts`. */
@inline
export function matchesIn(bucket: u32, tag: u64): u32 {
  return matches(evenTags(bucket), oddTags(bucket), tag);
}

/** Prefetch hint: the candidate entry of the current key, or 0. */
let hintAt: u32 = 0;
/** Prefetch hint: an empty entry if the whole chain lacked the key, else 0. */
let hintFree: u32 = 0;

/** Sets the prefetch hints for the current key. */
@inline
export function setLookupHint(at: u32, free: u32): void {
  hintAt = at;
  hintFree = free;
}

/**
 * Whether the current key was absent during prefetch; `freeAt` is then an entry that was empty.
 * Only valid for an insert, which checks for conflicts before committing: the key may have been
 * added since, even by the same batch.
 */
@inline
export function wasAbsent(): bool {
  freeAt = hintFree;
  return hintFree != 0;
}

/**
 * Like `find`, but checks only the hinted entry. A key has at most one live entry, so a match is
 * conclusive.
 */
@inline
export function findAtHint(keyAt: u32, keyLength: u32): bool {
  const at = hintAt;
  if (at == 0) return false;
  const entry = loadEntry(at);
  if (!isCommitted(entry) || isDraft(entryItem(entry))) return false;
  if (!itemHasKey(entryItem(entry), keyAt, keyLength)) return false;
  foundAt = at;
  foundEntry = entry;
  return true;
}

/** Looks up a key without blocking. On success, sets `foundAt` and `foundEntry`. */
export function find(hash: u64, keyAt: u32, keyLength: u32): bool {
  const tag = tagOf(hash);
  let bucket = bucketOf(hash);
  do {
    if (findAmong(bucket, matchesIn(bucket, tag), tag, keyAt, keyLength)) return true;
    bucket = overflowOf(bucket);
  } while (bucket);
  return false;
}

/** Looks up a key among the entries of a bucket whose tags matched. */
@inline
function findAmong(bucket: u32, matched: u32, tag: u64, keyAt: u32, keyLength: u32): bool {
  for (let bits = matched; bits != 0; bits &= bits - 1) {
    const at = bucket + ctz(bits) * ENTRY_BYTES;
    const entry = loadEntry(at);
    if (entry >> ENTRY_TAG_SHIFT != tag || entry == 0) continue;
    if (isFound(at, entry, keyAt, keyLength)) return true;
  }
  return false;
}

/** Whether an entry with a matching tag holds the key. If so, sets `foundAt` and `foundEntry`. */
@inline
function isFound(at: u32, entry: u64, keyAt: u32, keyLength: u32): bool {
  if (!itemHasKey(entryItem(entry), keyAt, keyLength)) return false;
  if (isTentative(entry)) {
    entry = resolveTentative(at, entry);
    if (entry == 0 || isTentative(entry)) return false;
    if (!itemHasKey(entryItem(entry), keyAt, keyLength)) return false;
  }
  foundAt = at;
  foundEntry = entry;
  return true;
}

/** Like `find`, and also sets `freeAt` to the first empty entry seen, or 0. */
export function findForWrite(hash: u64, keyAt: u32, keyLength: u32): bool {
  const tag = tagOf(hash);
  let bucket = bucketOf(hash);
  freeAt = 0;
  do {
    const even = evenTags(bucket);
    const odd = oddTags(bucket);
    if (findAmong(bucket, matches(even, odd, tag), tag, keyAt, keyLength)) return true;
    if (freeAt == 0) freeAt = freeAmong(bucket, matches(even, odd, 0));
    bucket = overflowOf(bucket);
  } while (bucket);
  return false;
}

/** The first empty entry among those of a bucket whose tags are 0, or 0. */
@inline
function freeAmong(bucket: u32, matched: u32): u32 {
  for (let bits = matched; bits != 0; bits &= bits - 1) {
    const at = bucket + ctz(bits) * ENTRY_BYTES;
    if (loadEntry(at) == 0) return at;
  }
  return 0;
}

/** Looks up the entry that points at `item`. On success, sets `foundAt` and `foundEntry`. */
export function findItem(hash: u64, item: u32): bool {
  const tag = tagOf(hash);
  let bucket = bucketOf(hash);
  do {
    for (let bits = matchesIn(bucket, tag); bits != 0; bits &= bits - 1) {
      const at = bucket + ctz(bits) * ENTRY_BYTES;
      const entry = loadEntry(at);
      if (!pointsAt(entry, hash, item)) continue;
      foundAt = at;
      foundEntry = entry;
      return true;
    }
    bucket = overflowOf(bucket);
  } while (bucket);
  return false;
}

/** Like `findItem`, but first checks the entry at `hint`, unless that is 0. */
@inline
export function findItemWithHint(hint: u32, hash: u64, item: u32): bool {
  if (hint == 0) return findItem(hash, item);
  const entry = loadEntry(hint);
  if (!pointsAt(entry, hash, item)) return findItem(hash, item);
  foundAt = hint;
  foundEntry = entry;
  return true;
}

/** The first entry of a bucket with a matching tag, or 0. For tag 0 it may be an empty entry. */
@inline
export function candidateIn(bucket: u32, hash: u64): u32 {
  const matched = matchesIn(bucket, tagOf(hash));
  return select<u32>(bucket + ctz(matched) * ENTRY_BYTES, 0, matched != 0);
}
