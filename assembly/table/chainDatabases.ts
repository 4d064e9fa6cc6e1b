/**
 * An index of the chains that have keys of each database, so that a scan of one database skips the
 * others. It has no false negatives, and ignores tombstones.
 *
 *   behind the link of a chain's first bucket   31       16 15        0
 *                                               +----------+-----------+
 *                                               | checker  | databases |   a bit for each database
 *                                               +----------+-----------+
 *   behind the table, for each GROUP_BUCKETS    a u8 per database: the chains that have its bit
 *
 * A write sets its bit before its key becomes visible. That is one load from a bucket that it has
 * just searched, unless the key is the chain's first of its database. A count rises before a bit is
 * set and falls after it is cleared, so a thread that dies can only leave it too high.
 *
 * A removal clears nothing, since it would have to read the chain's other items. The sweep and
 * scans do: a lane stores its number plus 1 as the checker, reads the chain, and clears the unused
 * bits if it still is the checker. Every write that adds a key resets the checker, after it has
 * installed its tentative entry or, if it replaces a tombstone, announced that in L_REVIVING. So
 * the checker either sees the write or fails.
 */
import { DATABASES } from "../base/database";
import {
  BUCKET_BYTES, LINE_BYTES, L_REVIVING, alignUp, countsAt, lane, laneAt, laneBlock, lanes, tableAt,
  tableBuckets,
} from "../base/layout";
import { itemDatabase } from "../memory/item";
import { isTombstone } from "../memory/itemStatus";
import { BUCKET_LINK, ENTRY_BYTES, entryItem, loadEntry, overflowOf } from "./table";

export const BUCKET_DATABASES: u32 = BUCKET_LINK + 4;
export const GROUP_BUCKETS: u32 = 64;
const CHECKER_SHIFT: u32 = 16;
const DATABASES_MASK: u32 = (1 << CHECKER_SHIFT) - 1;

/** The words of the index that `nextChainOf` has read. It wraps. */
export let indexReads: u32 = 0;

/** The size of the counts of a table. */
export function groupCountsBytes(buckets: u32): u32 {
  return alignUp((buckets / GROUP_BUCKETS + 1) * DATABASES, LINE_BYTES);
}

@inline
function countAt(home: u32, database: u32): u32 {
  return countsAt + (home - tableAt) / (GROUP_BUCKETS * BUCKET_BYTES) * DATABASES + database;
}

@inline
function loadWord(home: u32): u32 {
  return atomic.load<u32>(home + BUCKET_DATABASES);
}

@inline
function swapWord(home: u32, from: u32, to: u32): bool {
  return atomic.cmpxchg<u32>(home + BUCKET_DATABASES, from, to) == from;
}

/** Whether the chain at `home` may have a key of the database. */
@inline
export function hasDatabase(home: u32, database: u32): bool {
  return ((loadWord(home) >> database) & 1) != 0;
}

/** The first chain from number `n` on that may have a key of the database, or `tableBuckets`. */
export function nextChainOf(database: u32, n: u32): u32 {
  for (; n < tableBuckets(); indexReads++) {
    const home = tableAt + n * BUCKET_BYTES;
    if (atomic.load<u8>(countAt(home, database)) == 0) n = alignUp(n + 1, GROUP_BUCKETS);
    else if (hasDatabase(home, database)) return n;
    else n++;
  }
  return tableBuckets();
}

/** Indexes an item whose tentative entry is in the chain at `home`. Must precede its commit. */
@inline
export function indexDatabase(home: u32, item: u32): void {
  const database = itemDatabase(item);
  const bit: u32 = 1 << database;
  if ((loadWord(home) & (bit | ~DATABASES_MASK)) != bit && !isTombstone(item)) mark(home, database);
}

function mark(home: u32, database: u32): void {
  const bit: u32 = 1 << database;
  while (true) {
    const word = loadWord(home);
    const isNew = (word & bit) == 0;
    if (isNew) atomic.add<u8>(countAt(home, database), 1);
    if (swapWord(home, word, (word & DATABASES_MASK) | bit)) return;
    if (isNew) atomic.sub<u8>(countAt(home, database), 1);
  }
}

/** Indexes a value that is about to replace a tombstone. `endRevival` must follow the swap. */
export function beginRevival(home: u32, item: u32): void {
  atomic.store<u32>(laneAt + L_REVIVING, home);
  indexDatabase(home, item);
}

export function endRevival(): void {
  atomic.store<u32>(laneAt + L_REVIVING, 0);
}

/** Clears the bits of the databases that have left a chain. The caller must be pinned. */
export function pruneDatabases(home: u32): void {
  const word = loadWord(home);
  const databases = word & DATABASES_MASK;
  if (databases == 0 || absentAmong(home, databases) == 0) return;
  const checked = databases | ((lane + 1) << CHECKER_SHIFT);
  if (!swapWord(home, word, checked)) return;
  for (let n: u32 = 0; n < lanes; n++) {
    if (atomic.load<u32>(laneBlock(n) + L_REVIVING) == home) return;
  }
  let absent = absentAmong(home, databases);
  if (!swapWord(home, checked, databases & ~absent)) return;
  for (; absent != 0; absent &= absent - 1) {
    const before = atomic.sub<u8>(countAt(home, ctz(absent)), 1);
    assert(before != 0);
  }
}

/** Clears all bits of a chain. Requires the exclusive section. */
export function forgetDatabases(home: u32): void {
  const word = atomic.xchg<u32>(home + BUCKET_DATABASES, 0);
  for (let bits = word & DATABASES_MASK; bits != 0; bits &= bits - 1) {
    atomic.sub<u8>(countAt(home, ctz(bits)), 1);
  }
}

/** Those of `databases` that have no key in the chain, or in an overflow bucket that it shares. */
function absentAmong(home: u32, databases: u32): u32 {
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0 || isTombstone(entryItem(entry))) continue;
      databases &= ~(1 << itemDatabase(entryItem(entry)));
      if (databases == 0) return 0;
    }
  }
  return databases;
}
