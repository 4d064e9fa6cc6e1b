/**
 * W-TinyLFU (Einziger, Friedman, Manes: "TinyLFU: a highly efficient cache admission policy", ACM
 * Transactions on Storage, 2017), as Caffeine has it. New items live in a window. What leaves it
 * enters the main part only if it was asked for more often than the item that would have to go:
 *
 *     new --> window --> probation <--> protected
 *                            |
 *                            `--> candidate against victim, by the sketch; the loser leaves
 *
 * A hit on probation promotes; when the protected region is full its least recently used item goes
 * back on probation. Caffeine keeps three linked lists behind a lock and a buffer of hits. Here
 * nothing is linked: `window.ts` finds the oldest of the window by walking segments, the others are
 * sampled (`sample.ts`), the victim among those on probation and the one to demote among the
 * protected; `regions.ts` tells who is where, `sketch.ts` who was asked for how often, and
 * `climber.ts` how large the window is. A hit writes a byte of the item, if it was not written
 * lately, and a count in the sketch until that is full.
 *
 * Regions are brought to their sizes where items are evicted, and, while the cache fills, after
 * each group of requests; a promotion does not pay for the demotion it calls for. The work of one
 * eviction is bounded, and what is left is done by the next.
 */
import { ITEM_RANK, segmentOfItem } from "../memory/item";
import { POOL_MAIN, POOL_SMALL, segmentWord, wordPool } from "../memory/segment";
import { countRegion, regionOf } from "../table/regionCounts";
import { NO_POOL } from "./candidates";
import { climb, isFull, noteRequest, protectedRoom, readRoom, room, windowRoom } from "./climber";
import {
  AGE_MAX, RANK_WINDOW, RANK_WINDOW_HIT, REGION_OUT, REGION_PROBATION, REGION_PROTECTED,
  REGION_WINDOW, ageOfItem, notePlaced, notePromoted, rankProbation, rankProtected, readClocks,
  regionOfItem, swapRank,
} from "./regions";
import { sketchAdd, sketchPass } from "./sketch";
import { leaveWindow, sayFilled } from "./window";

/** Items to look at for a victim, and for one to demote. */
export const TINYLFU_SAMPLE: u32 = 16;
/** Pools of candidates (`candidates.ts`). */
export const POOL_VICTIMS: u32 = 0;
export const POOL_DEMOTED: u32 = 1;

/** Where items stand that are neither victims nor to be demoted. */
const STANDING_WINDOW: u32 = 64;
const STANDING_PROTECTED: u32 = 128;

/** The rank of an item that replaces none. */
export const TINYLFU_NEW: u32 = RANK_WINDOW;

/** Told of a hit. */
export function tinylfuHit(hash: u64, item: u32): void {
  noteRequest(true);
  sketchAdd(hash);
  const rank = u32(load<u8>(item, ITEM_RANK));
  const after = rankAfterHit(rank);
  if (after == rank || !swapRank(item, rank, after)) return;
  if (regionOf(rank) == REGION_PROBATION) notePromoted(protectedRoom);
}

/** Told that a value was written for a key that was not there, or was. */
export function tinylfuWritten(hash: u64, isNew: bool): void {
  noteRequest(!isNew);
  sketchAdd(hash);
  sayFilled();
}

@inline
function rankAfterHit(rank: u32): u32 {
  const region = regionOf(rank);
  if (region == REGION_OUT) return rank;
  return region == REGION_WINDOW ? RANK_WINDOW_HIT : rankProtected();
}

/** The rank of the item that replaces one. */
export function tinylfuRankAfter(rank: u32): u32 {
  const region = regionOf(rank);
  if (region == REGION_OUT) return RANK_WINDOW;
  if (region == REGION_PROBATION) notePromoted(protectedRoom);
  return rankAfterHit(rank);
}

/** The pool in whose segments an item of this rank is written. */
@inline
export function tinylfuPool(rank: u32): u32 {
  return regionOf(rank) == REGION_WINDOW ? POOL_SMALL : POOL_MAIN;
}

/** Before a group of requests. */
export function tinylfuBegin(): void {
  readClocks();
}

/** After a group of so many. */
export function tinylfuEnd(requests: u32): void {
  readRoom();
  sketchPass(room);
  climb();
  if (isFull) return;
  for (let n: u32 = 0; n < requests * 2 && countRegion(REGION_WINDOW) > windowRoom; n++) {
    if (leaveWindow() == 0) return;
    notePlaced();
  }
}

/** Where an item stands, 0 to 255. */
export function tinylfuStanding(item: u32): u32 {
  const region = regionOfItem(item);
  if (region == REGION_WINDOW || region == REGION_OUT) return STANDING_WINDOW;
  const stands = AGE_MAX - ageOfItem(item);
  return region == REGION_PROTECTED ? STANDING_PROTECTED + stands : stands;
}

/**
 * The pool of candidates for an item that a sample met. One of the window that no walk will find,
 * because its segment was handed over before it was whole, goes on probation.
 */
export function tinylfuCandidatePool(item: u32): u32 {
  const rank = u32(load<u8>(item, ITEM_RANK));
  const region = regionOf(rank);
  if (region == REGION_PROBATION) return POOL_VICTIMS;
  if (region == REGION_PROTECTED) return POOL_DEMOTED;
  if (region == REGION_WINDOW && wordPool(segmentWord(segmentOfItem(item))) == POOL_MAIN) {
    swapRank(item, rank, rankProbation());
  }
  return NO_POOL;
}
