/** Eviction by rank, and the admission filter of W-TinyLFU. */
import { chanceBelow } from "../base/chance";
import { itemsMax, policy } from "../base/layout";
import { POLICY_TINYLFU } from "../base/policyKind";
import { attachedLanes } from "../memory/allocator";
import { hashOfItem } from "../memory/hash";
import { ITEM_RANK } from "../memory/item";
import { awaitsDisk } from "../memory/stub";
import { countRegion, regionOf } from "../table/regionCounts";
import { entryItem, findItem, foundAt, foundEntry, isTentative } from "../table/table";
import { candidateEntry, dropCandidate } from "../policy/candidates";
import { protectedRoom, readRoom, windowRoom } from "../policy/climber";
import {
  REGION_PROTECTED, REGION_WINDOW, ageOfItem, learnAge, notePlaced, rankProbation, swapRank,
} from "../policy/regions";
import { sketchFrequency } from "../policy/sketch";
import { POOL_DEMOTED, POOL_VICTIMS } from "../policy/tinylfu";
import { endedBytes, leaveWindow } from "../policy/window";
import { evictCandidate, evictEntry, evictSampled, lowestOf, sample } from "./sample";

const SAMPLES_MAX: u32 = 16;
const TRIES_MAX: u32 = 16;
/** What one eviction may put right beside. */
const DEMOTED_MAX: u32 = 16;
const LEAVES_MAX: u32 = 8;
/** Items a lane may bring into the window before others leave it, where items are not bounded. */
const GROUP: u32 = 64;
/** Evictions for which the window may hold a little too much. */
const CROWDED_MAX: u32 = 256;
/** From this frequency on a candidate that loses is admitted by chance, against attackers. */
const LUCKY_FREQUENCY: u32 = 6;
const LUCKY_ONE_IN: u32 = 128;

/** Evictions since the window was last not too full. */
let crowded: u32 = 0;

/** Evicts one item by rank; returns the bytes it took, 0 when none was found. */
export function evictByRank(): u32 {
  return policy == POLICY_TINYLFU ? evictTinylfu() : evictSampled();
}

/** Evicts one item; returns the bytes it took, 0 when none was found. */
export function evictTinylfu(): u32 {
  readRoom();
  const ended = sample();
  demote();
  if (ended != 0) return ended;
  if (!shrinkWindow()) return endedBytes;
  for (let n: u32 = 0; n < TRIES_MAX; n++) {
    const bytes = countRegion(REGION_WINDOW) >= windowRoom ? admitNext() : evictVictim();
    if (bytes != 0) return bytes;
  }
  return 0;
}

/** Puts the protected items of longest disuse on probation while there are too many. */
function demote(): void {
  for (let n: u32 = 0; n < DEMOTED_MAX; n++) {
    if (countRegion(REGION_PROTECTED) <= protectedRoom) return;
    if (n > 0) sample();
    const slot = findCandidate(POOL_DEMOTED);
    if (slot == 0) return;
    const item = entryItem(candidateEntry(slot));
    dropCandidate(POOL_DEMOTED, slot);
    const rank = u32(load<u8>(item, ITEM_RANK));
    if (regionOf(rank) != REGION_PROTECTED) continue;
    const age = ageOfItem(item);
    if (!swapRank(item, u32(load<u8>(item, ITEM_RANK)), rankProbation())) continue;
    learnAge(age, protectedRoom);
    notePlaced();
  }
}

/** Lets what is too much in the window go on probation; false when room was made instead. */
function shrinkWindow(): bool {
  const slack = itemsMax == 0 ? attachedLanes() * GROUP : attachedLanes() - 1;
  for (let n: u32 = 0; n < LEAVES_MAX && isTooMuch(slack); n++) {
    if (leaveWindow() == 0) return endedBytes == 0;
    notePlaced();
  }
  return true;
}

/**
 * Whether the window holds more than it should. Between an eviction and the insert it was for other
 * lanes see one less or one more; that is taken for too much only when it stays.
 */
function isTooMuch(slack: u32): bool {
  const items = countRegion(REGION_WINDOW);
  if (items <= windowRoom) crowded = 0;
  else if (++crowded > CROWDED_MAX) {
    crowded = 0;
    return true;
  }
  return items > windowRoom + slack;
}

/** A candidate of a pool, looked for in some more samples if there is none; 0 = none. */
function findCandidate(pool: u32): u32 {
  let slot = lowestOf(pool);
  for (let n: u32 = 0; n < SAMPLES_MAX && slot == 0; n++) {
    sample();
    slot = lowestOf(pool);
  }
  return slot;
}

/** Lets the oldest of the window and the victim compete; returns the bytes of who left. */
function admitNext(): u32 {
  const item = leaveWindow();
  if (item == 0) return endedBytes != 0 ? endedBytes : evictVictim();
  const slot = findCandidate(POOL_VICTIMS);
  const victim = slot == 0 ? item : entryItem(candidateEntry(slot));
  if (victim == item || !isAdmitted(item, victim)) return evictItem(item);
  notePlaced();
  return evictCandidate(POOL_VICTIMS, slot);
}

function isAdmitted(item: u32, victim: u32): bool {
  // What the disk does not have yet could not be read again.
  if (awaitsDisk(item)) return true;
  const frequency = sketchFrequency(hashOfItem(item));
  if (frequency > sketchFrequency(hashOfItem(victim))) return true;
  return frequency >= LUCKY_FREQUENCY && chanceBelow(LUCKY_ONE_IN) == 0;
}

/** Evicts an item wherever its entry is; 0 when it has left meanwhile. */
function evictItem(item: u32): u32 {
  if (!findItem(hashOfItem(item), item) || isTentative(foundEntry)) return 0;
  return evictEntry(foundAt, foundEntry);
}

/** Evicts who has been on probation longest, else who would be demoted, else of the window. */
function evictVictim(): u32 {
  const victim = findCandidate(POOL_VICTIMS);
  if (victim != 0) return evictCandidate(POOL_VICTIMS, victim);
  const unused = findCandidate(POOL_DEMOTED);
  if (unused != 0) return evictCandidate(POOL_DEMOTED, unused);
  const item = leaveWindow();
  return item == 0 ? endedBytes : evictItem(item);
}
