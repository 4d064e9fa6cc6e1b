/**
 * Sampled eviction, as in `evict.c` of Redis: evicts the item with the lowest eviction score among
 * a random sample and a pool of sixteen earlier candidates, which comes close to exact order. There
 * is no shared list, so a hit writes one byte and threads do not contend.
 */
import { COUNTER_EVICTED_POLICY, count } from "../base/counters";
import {
  BUCKET_BYTES, L_SCRATCH, laneAt, tableAt, tableBuckets, tierMinBytes,
} from "../base/layout";
import { randomBelow } from "../base/random";
import { hashOfItem } from "../memory/hash";
import { ITEM_TOMBSTONE, itemFlags, itemPolicyState } from "../memory/item";
import { isRemovable, isTombstone, itemFootprint } from "../memory/itemStatus";
import { isProtectedByQuota, refreshQuotas } from "../memory/quota";
import { isStub } from "../memory/stub";
import { poolOfItem, removeDead } from "../table/entry";
import {
  BUCKET_LINK, ENTRY_BYTES, entryItem, isTentative, loadEntry, overflowOf,
} from "../table/table";
import {
  NO_POOL, candidateAt, candidateEntry, candidateScore, dropCandidate, lowestCandidate,
  offerCandidate,
} from "../policy/candidates";
import { candidatePool, evictionScore, onEvicted, sampleSize } from "../policy/policy";
import { evictOrStub } from "./evictOrStub";

/** The most entries considered per chain. */
const CHAIN_MAX: u32 = 256;
/** The most chains per sample, and the most samples per eviction. */
const CHAINS_MAX: u32 = 256;
const SAMPLES_MAX: u32 = 16;

/** The union of the flags of the items that `collectChain` has found. */
let chainFlags: u32 = 0;

/** Evicts one item; returns its bytes, or 0 if none was found. */
export function evictSampled(): u32 {
  for (let tries: u32 = 0; tries < SAMPLES_MAX; tries++) {
    const reclaimed = sample();
    if (reclaimed != 0) return reclaimed;
    for (let slot = lowestValidCandidate(0); slot != 0; slot = lowestValidCandidate(0)) {
      const bytes = evictCandidate(0, slot);
      if (bytes != 0) return bytes;
    }
  }
  return 0;
}

/** Takes a sample; returns the bytes of the dead items it removed on the way. */
export function sample(): u32 {
  refreshQuotas();
  const wanted = sampleSize();
  let seen: u32 = 0;
  let reclaimed: u32 = 0;
  for (let n: u32 = 0; n < CHAINS_MAX && seen < wanted; n++) {
    const found = onlyValues(collectChain(tableAt + randomBelow(tableBuckets()) * BUCKET_BYTES));
    if (found == 0) continue;
    const from = randomBelow(found);
    const limit = min<u32>(found, wanted - seen);
    for (let i: u32 = 0; i < limit; i++) {
      reclaimed += consider(load<u32>(laneAt + L_SCRATCH + ((from + i) % found << 2)));
    }
    seen += limit;
  }
  return reclaimed;
}

/** Collects the offsets of a chain's entries and prefetches their items; returns the count. */
function collectChain(home: u32): u32 {
  let n: u32 = 0;
  let flags: u32 = 0;
  for (let bucket = home; bucket != 0; bucket = overflowOf(bucket)) {
    for (let at = bucket; at < bucket + BUCKET_LINK && n < CHAIN_MAX; at += ENTRY_BYTES) {
      const entry = loadEntry(at);
      if (entry == 0 || isTentative(entry)) continue;
      flags |= itemFlags(entryItem(entry));
      store<u32>(laneAt + L_SCRATCH + (n++ << 2), at);
    }
  }
  chainFlags = flags;
  return n;
}

/** Filters out stubs and tombstones, which sampling never evicts; returns the remaining count. */
function onlyValues(collected: u32): u32 {
  if (tierMinBytes == 0 && (chainFlags & ITEM_TOMBSTONE) == 0) return collected;
  let kept: u32 = 0;
  for (let i: u32 = 0; i < collected; i++) {
    const at = load<u32>(laneAt + L_SCRATCH + (i << 2));
    const entry = loadEntry(at);
    if (entry == 0 || isTentative(entry) || isStub(entryItem(entry))) continue;
    if (isTombstone(entryItem(entry))) continue;
    store<u32>(laneAt + L_SCRATCH + (kept++ << 2), at);
  }
  return kept;
}

/** Offers an entry as a candidate. If its item is dead, removes it and returns its bytes. */
function consider(at: u32): u32 {
  const entry = loadEntry(at);
  if (entry == 0 || isTentative(entry)) return 0;
  const item = entryItem(entry);
  if (isRemovable(item)) {
    return removeDead(at, entry, hashOfItem(item)) ? itemFootprint(item) : 0;
  }
  const pool = candidatePool(item);
  if (pool == NO_POOL || isTombstone(item) || isProtectedByQuota(item)) return 0;
  offerCandidate(pool, at, entry, evictionScore(item));
  return 0;
}

/**
 * The lowest-scoring candidate of a pool that is still valid, or 0. It may go stale again before
 * the caller uses it.
 */
export function lowestValidCandidate(pool: u32): u32 {
  let slot = lowestCandidate(pool);
  while (slot != 0 && !isStillValid(slot)) {
    dropCandidate(pool, slot);
    slot = lowestCandidate(pool);
  }
  return slot;
}

/** Whether a candidate's entry is unchanged and its score has not risen. */
@inline
function isStillValid(slot: u32): bool {
  const entry = candidateEntry(slot);
  if (loadEntry(candidateAt(slot)) != entry) return false;
  return evictionScore(entryItem(entry)) <= candidateScore(slot);
}

/** Evicts a candidate and drops it from its pool; returns its bytes, or 0 if it has changed. */
export function evictCandidate(pool: u32, slot: u32): u32 {
  const entry = candidateEntry(slot);
  const at = candidateAt(slot);
  dropCandidate(pool, slot);
  return evictEntry(at, entry);
}

/** Evicts the item of an entry; returns its bytes, or 0 if it has changed or is protected. */
export function evictEntry(at: u32, entry: u64): u32 {
  const item = entryItem(entry);
  if (isProtectedByQuota(item)) return 0;
  const hash = hashOfItem(item);
  const pool = poolOfItem(item);
  const policyState = itemPolicyState(item);
  const bytes = itemFootprint(item);
  if (!evictOrStub(at, entry, hash, item)) return 0;
  count(COUNTER_EVICTED_POLICY);
  onEvicted(hash, pool, policyState);
  return bytes;
}
