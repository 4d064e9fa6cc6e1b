/**
 * W-TinyLFU (Einziger, Friedman, Manes: "TinyLFU: a highly efficient cache admission policy", ACM
 * Transactions on Storage, 2017), following Caffeine. New items enter a window. An item leaving the
 * window is admitted to the main space only if it is more frequent than the victim:
 *
 *     new --> window --> probation <--> protected
 *                            |
 *                            `--> candidate against victim, by the sketch; the loser leaves
 *
 * A hit in probation promotes the item; when the protected region is full, its least recently used
 * item is demoted to probation. Caffeine uses three linked lists, a lock and a read buffer. This
 * version has no lists: `window.ts` finds the window's oldest item by walking segments, and
 * `sample.ts` finds victims and items to demote. `regions.ts` tracks regions, `sketch.ts`
 * frequencies and `hillClimber.ts` the window size; `admission.ts` evicts. A hit writes at most one
 * byte of the item, and the sketch until its counters saturate.
 *
 * Regions are rebalanced during eviction, and after each batch while the cache fills, so a
 * promotion does not pay for the demotion it causes. The work per eviction is bounded; the next
 * eviction does the rest.
 */
import { ITEM_POLICY_STATE, segmentOfItem } from "../memory/item";
import { POOL_MAIN, POOL_SMALL, segmentWord, wordPool } from "../memory/segment";
import { countRegion, regionOf } from "../table/regionCounts";
import { NO_POOL } from "./candidates";
import {
  capacity, climb, isFull, protectedCapacity, readCapacity, recordRequest, windowCapacity,
} from "./hillClimber";
import {
  AGE_MAX, REGION_OUT, REGION_PROBATION, REGION_PROTECTED, REGION_WINDOW, WINDOW_HIT, WINDOW_NEW,
  STAMP_MASK, ageOfItem, probationState, protectedState, readClocks, recordAdmission,
  recordPromotion, regionOfItem, swapPolicyState,
} from "./regions";
import { sketchAdd, sketchAge } from "./sketch";
import { leaveWindow, publishFillLevel } from "./window";

/** Items sampled per eviction or demotion. */
export const TINYLFU_SAMPLE: u32 = 16;
/** Candidate pools (`candidates.ts`). */
export const POOL_VICTIMS: u32 = 0;
export const POOL_DEMOTED: u32 = 1;

/** Base eviction scores, which order probation before window before protected. */
const SCORE_WINDOW: u32 = 64;
const SCORE_PROTECTED: u32 = 128;

export const TINYLFU_NEW: u32 = WINDOW_NEW;

export function tinylfuHit(hash: u64, item: u32): void {
  recordRequest(true);
  sketchAdd(hash);
  tinylfuAccess(item);
}

/** Moves an item to the region and position that a hit gives it. */
@inline
export function tinylfuAccess(item: u32): void {
  const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
  const after = stateAfterHit(policyState);
  if (after == policyState || !swapPolicyState(item, policyState, after)) return;
  if (regionOf(policyState) == REGION_PROBATION) recordPromotion(protectedCapacity);
}

export function tinylfuWritten(hash: u64, isNew: bool): void {
  recordRequest(!isNew);
  sketchAdd(hash);
  publishFillLevel();
}

@inline
function stateAfterHit(policyState: u32): u32 {
  const region = regionOf(policyState);
  if (region == REGION_OUT) return policyState;
  return region == REGION_WINDOW ? WINDOW_HIT : protectedState();
}

export function tinylfuStateAfter(policyState: u32): u32 {
  const region = regionOf(policyState);
  if (region == REGION_OUT) return WINDOW_NEW;
  if (region == REGION_PROBATION) recordPromotion(protectedCapacity);
  return stateAfterHit(policyState);
}

/** The pool for an item with this policy state. */
@inline
export function tinylfuPool(policyState: u32): u32 {
  return regionOf(policyState) == REGION_WINDOW ? POOL_SMALL : POOL_MAIN;
}

export function tinylfuBegin(): void {
  readClocks();
}

export function tinylfuEnd(requests: u32): void {
  readCapacity();
  sketchAge(capacity);
  climb();
  if (isFull) return;
  for (let n: u32 = 0; n < requests * 2 && countRegion(REGION_WINDOW) > windowCapacity; n++) {
    if (leaveWindow() == 0) return;
    recordAdmission();
  }
}

/** The eviction score, 0 to 255. */
export function tinylfuScore(item: u32): u32 {
  const region = regionOfItem(item);
  if (region == REGION_WINDOW || region == REGION_OUT) return SCORE_WINDOW;
  const score = AGE_MAX - ageOfItem(item);
  return region == REGION_PROTECTED ? SCORE_PROTECTED + score : score;
}

/** The inverse of `tinylfuScore`, except that an item of the window moves to probation. */
export function tinylfuStateOfScore(score: u32): u32 {
  const now = score >= SCORE_PROTECTED ? protectedState() : probationState();
  const age = AGE_MAX - min<u32>(score % SCORE_PROTECTED, AGE_MAX);
  return (now & ~STAMP_MASK) | ((now - age) & STAMP_MASK);
}

/**
 * The candidate pool for a sampled item. A window item whose segment has already moved to the main
 * pool would never be found by the walk, so it is moved to probation here.
 */
export function tinylfuCandidatePool(item: u32): u32 {
  const policyState = u32(load<u8>(item, ITEM_POLICY_STATE));
  const region = regionOf(policyState);
  if (region == REGION_PROBATION) return POOL_VICTIMS;
  if (region == REGION_PROTECTED) return POOL_DEMOTED;
  if (region == REGION_WINDOW && wordPool(segmentWord(segmentOfItem(item))) == POOL_MAIN) {
    swapPolicyState(item, policyState, probationState());
  }
  return NO_POOL;
}
