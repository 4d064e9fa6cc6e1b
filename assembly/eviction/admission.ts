/**
 * Eviction for the sampling policies, and the admission filter of W-TinyLFU: the oldest item of the
 * window competes with the victim from probation, and the less frequent of the two is evicted.
 */
import { itemsMax, policy } from "../base/layout";
import { POLICY_TINYLFU } from "../base/policyKind";
import { randomBelow } from "../base/random";
import { attachedLanes } from "../memory/allocator";
import { hashOfItem } from "../memory/hash";
import { ITEM_POLICY_STATE } from "../memory/item";
import { isProtectedByQuota } from "../memory/quota";
import { awaitsDisk } from "../memory/stub";
import { countRegion, regionOf } from "../table/regionCounts";
import { entryItem, findItem, foundAt, foundEntry, isTentative } from "../table/table";
import { candidateEntry, dropCandidate } from "../policy/candidates";
import { protectedCapacity, readCapacity, windowCapacity } from "../policy/hillClimber";
import {
  REGION_PROTECTED, REGION_WINDOW, ageOfItem, probationState, recordAdmission, recordDemotedAge,
  swapPolicyState,
} from "../policy/regions";
import { sketchFrequency } from "../policy/sketch";
import { POOL_DEMOTED, POOL_VICTIMS } from "../policy/tinylfu";
import { leaveWindow, reclaimedBytes } from "../policy/window";
import { evictCandidate, evictEntry, evictSampled, lowestValidCandidate, sample } from "./sample";

const SAMPLES_MAX: u32 = 16;
const TRIES_MAX: u32 = 16;
/** The most demotions and window exits per eviction. */
const DEMOTED_MAX: u32 = 16;
const WINDOW_EXITS_MAX: u32 = 8;
/** Without an item limit, the items each lane may add to the window beyond its capacity. */
const WINDOW_SLACK: u32 = 64;
/** Evictions for which the window may stay slightly over capacity. */
const OVERFULL_MAX: u32 = 256;
/** A losing candidate of this frequency is sometimes admitted, to resist hash flooding attacks. */
const RANDOM_ADMIT_FREQUENCY: u32 = 6;
const RANDOM_ADMIT_ONE_IN: u32 = 128;

/** Evictions since the window was last within its capacity. */
let overfull: u32 = 0;

/** Evicts one item by sampling; returns its bytes, or 0 if none was found. */
export function evictBySampling(): u32 {
  return policy == POLICY_TINYLFU ? evictTinylfu() : evictSampled();
}

/** Evicts one item; returns its bytes, or 0 if none was found. */
export function evictTinylfu(): u32 {
  readCapacity();
  const reclaimed = sample();
  demote();
  if (reclaimed != 0) return reclaimed;
  if (!shrinkWindow()) return reclaimedBytes;
  for (let n: u32 = 0; n < TRIES_MAX; n++) {
    const bytes = countRegion(REGION_WINDOW) >= windowCapacity ? admitNext() : evictVictim();
    if (bytes != 0) return bytes;
  }
  return 0;
}

/** Demotes the least recently used protected items while that region is over capacity. */
function demote(): void {
  for (let n: u32 = 0; n < DEMOTED_MAX; n++) {
    if (countRegion(REGION_PROTECTED) <= protectedCapacity) return;
    if (n > 0) sample();
    const slot = findCandidate(POOL_DEMOTED);
    if (slot == 0) return;
    const item = entryItem(candidateEntry(slot));
    dropCandidate(POOL_DEMOTED, slot);
    const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
    if (regionOf(policyState) != REGION_PROTECTED) continue;
    const age = ageOfItem(item);
    if (!swapPolicyState(item, u32(load<u8>(item, ITEM_POLICY_STATE)), probationState())) continue;
    recordDemotedAge(age, protectedCapacity);
    recordAdmission();
  }
}

/** Moves excess window items to probation. Returns false if that removed a dead item instead. */
function shrinkWindow(): bool {
  const slack = itemsMax == 0 ? attachedLanes() * WINDOW_SLACK : attachedLanes() - 1;
  for (let n: u32 = 0; n < WINDOW_EXITS_MAX && isWindowOverfull(slack); n++) {
    if (leaveWindow() == 0) return reclaimedBytes == 0;
    recordAdmission();
  }
  return true;
}

/**
 * Whether the window is over capacity. Between an eviction and its insert other lanes see a count
 * that is off by one, so an excess within `slack` counts only if it persists.
 */
function isWindowOverfull(slack: u32): bool {
  const items = countRegion(REGION_WINDOW);
  if (items <= windowCapacity) overfull = 0;
  else if (++overfull > OVERFULL_MAX) {
    overfull = 0;
    return true;
  }
  return items > windowCapacity + slack;
}

/** The best candidate of a pool, sampling more if it is empty; 0 if none is found. */
function findCandidate(pool: u32): u32 {
  let slot = lowestValidCandidate(pool);
  for (let n: u32 = 0; n < SAMPLES_MAX && slot == 0; n++) {
    sample();
    slot = lowestValidCandidate(pool);
  }
  return slot;
}

/** Compares the window's oldest item with the victim and evicts the loser; returns its bytes. */
function admitNext(): u32 {
  const item = leaveWindow();
  if (item == 0) return reclaimedBytes != 0 ? reclaimedBytes : evictVictim();
  const slot = findCandidate(POOL_VICTIMS);
  const victim = slot == 0 ? item : entryItem(candidateEntry(slot));
  if (victim == item || !isAdmitted(item, victim)) return evictItem(item);
  recordAdmission();
  return evictCandidate(POOL_VICTIMS, slot);
}

function isAdmitted(item: u32, victim: u32): bool {
  if (isProtectedByQuota(item)) return true;
  // The value is not on disk yet, so a read of its stub would have to wait for the log.
  if (awaitsDisk(item)) return true;
  const frequency = sketchFrequency(hashOfItem(item));
  if (frequency > sketchFrequency(hashOfItem(victim))) return true;
  return frequency >= RANDOM_ADMIT_FREQUENCY && randomBelow(RANDOM_ADMIT_ONE_IN) == 0;
}

/** Evicts an item; returns its bytes, or 0 if it is no longer in the table. */
function evictItem(item: u32): u32 {
  if (!findItem(hashOfItem(item), item) || isTentative(foundEntry)) return 0;
  return evictEntry(foundAt, foundEntry);
}

/** Evicts the oldest item of probation, else of the protected region, else of the window. */
function evictVictim(): u32 {
  const victim = findCandidate(POOL_VICTIMS);
  if (victim != 0) return evictCandidate(POOL_VICTIMS, victim);
  const unused = findCandidate(POOL_DEMOTED);
  if (unused != 0) return evictCandidate(POOL_DEMOTED, unused);
  const item = leaveWindow();
  return item == 0 ? reclaimedBytes : evictItem(item);
}
