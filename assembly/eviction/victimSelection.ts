/**
 * Selects the segments to clean next, and the cleaning mode. In order of preference:
 *   1. segments whose items are all dead or expired;
 *   2. segments of tree nodes that are mostly dead (`nodeCleaner.ts`);
 *   3. if overwrites and deletes have left too many dead bytes, the segments with the most. Their
 *      live items are all kept, and retain the segment's age (compaction);
 *   4. the oldest segment of tombstones, if many of them are excess (`tombstones.ts`);
 *   5. as in 3, if a sample shows that many items have expired and are not counted as dead yet;
 *   6. the oldest stub segment if stubs exceed their limits, or else the oldest segments of the
 *      pool that exceeds its share, in which the policy decides on each item.
 *
 * A scan of all segments reads every lane's dead-byte counters, cache lines that other cores write
 * constantly. So one scan selects several victims, each used only if its segment word is unchanged,
 * and it stops early once it has enough fully dead segments. Each lane resumes at its own position,
 * so that lanes choose different victims.
 *
 *   lists    four, of VICTIMS victims each, lowest key first: by live bytes, and by age in the
 *            small, main and stub pools
 *   victim   0 key u64 | 8 word u64 | 16 header u32 | 20 zero
 */
import {
  L_VICTIMS, allSegments, lane, laneAt, lanes, segmentBytes, tierMinBytes, usableSegments,
} from "../base/layout";
import { usesSampling } from "../base/policyKind";
import { removableUntil } from "../memory/expiryHorizon";
import {
  CURSOR_COMPACT_STUB, CURSOR_STUB, hasTrees, isShortOfStubSpace, sealCursor,
} from "../memory/allocator";
import { pooledPageBytes } from "../memory/pages";
import {
  POOL_MAIN, POOL_SMALL, POOL_STUB, POOL_TOMBSTONE, SEGMENT_ACTIVE, SEGMENT_EXPIRES_BY,
  SEGMENT_SEALED, isNodePool, isUnderPressure, segmentDead, segmentHeader, segmentUsed, segmentWord,
  setPressure, wordPool, wordStamp, wordState,
} from "../memory/segment";
import { STUB_SHARE_PERCENT, sealStubsEarly, tierIsFull } from "../memory/stub";
import { nowMs } from "../memory/version";
import { SMALL_SHARE_PERCENT, setCorrelatedPeriod } from "../policy/s3fifo";
import { NODES_ANY, NODES_DUE, findNodeVictim } from "./nodeCleaner";
import { sweepSample } from "./sweep";
import { shouldCleanTombstones } from "./tombstones";

export const MODE_POLICY: u32 = 0;
export const MODE_COMPACT: u32 = 1;
/** The segment has no live items, so cleaning it does not advance the policy's queue. */
export const MODE_DEAD: u32 = 2;
/**
 * Drops stubs until the tier has room, and keeps the rest. With large values, one segment of stubs
 * can reference the whole tier.
 */
export const MODE_TRIM: u32 = 3;

export const VICTIMS: u32 = 4;
export const VICTIM_BYTES: u32 = 24;
export const VICTIM_LISTS: u32 = 4;
const VICTIM_WORD: u32 = 8;
const VICTIM_HEADER: u32 = 16;

const LIST_ALIVE: u32 = 0;
const LIST_SMALL: u32 = 1;
const LIST_MAIN: u32 = 2;
const LIST_STUB: u32 = 3;

/** Compaction starts when dead bytes exceed this share of the arena. */
const DEAD_PERCENT_MAX: u32 = 4;
/** The share of dead bytes from which a segment is worth compacting. */
const SEGMENT_DEAD_PERCENT_MIN: u32 = 7;
/** For sampling policies: the compaction threshold, and the dead share that eviction aims for. */
const DEAD_PERCENT_SAMPLING: u32 = 12;
const DEAD_PERCENT_TARGET: u32 = 14;
/** The share of expired bytes from which compaction comes before eviction. */
const EXPIRED_PERCENT_MAX: u32 = 20;
const KEY_MAX: u64 = u64.MAX_VALUE - 1;
/** A scan selects at most 1/n of all segments. */
const SEGMENTS_PER_VICTIM: u32 = 64;
/** Sealing early wastes memory, so it stops when stubs have 1/n of all segments. */
const EARLY_SEAL_SHARE: u32 = 32;

/** The remaining victims of the last scan, and their cleaning mode. */
let next: u32 = 0;
let end: u32 = 0;
export let victimMode: u32 = 0;

/** The segment at which the next scan starts. */
let scanPosition: u32 = 0;
/** Totals of the last scan. */
let smallSegments: u32 = 0;
let mainSegments: u32 = 0;
let stubSegments: u32 = 0;
let deadBytes: u64 = 0;
/** The sealed segments of tombstones, their live bytes, and the oldest with its word. */
let tombstoneSegments: u32 = 0;
let tombstoneBytes: u64 = 0;
let oldestTombstones: u32 = 0;
let oldestTombstonesWord: u64 = 0;
/** Whether the last scan filled its list with fully dead segments. */
export let hasManyDeadSegments: bool = false;
/** Bytes to evict by sampling before a scan will find segments worth compacting. */
export let deadBytesNeeded: u64 = 0;

@inline
function listAt(list: u32): u32 {
  return laneAt + L_VICTIMS + list * VICTIMS * VICTIM_BYTES;
}

export function resetVictims(): void {
  next = end = 0;
  scanPosition = lane * allSegments() / lanes;
  deadBytesNeeded = 0;
  hasManyDeadSegments = false;
}

export function recordEvicted(bytes: u32): void {
  deadBytesNeeded -= isShortOfStubSpace() ? deadBytesNeeded : min<u64>(deadBytesNeeded, bytes);
}

/**
 * The header of the next victim whose word is unchanged, or 0. With `evicting`, selects a segment
 * to evict from even if memory is free.
 */
export function nextVictim(evicting: bool): u32 {
  while (true) {
    if (next == end && !choose(evicting)) return 0;
    const at = next;
    next += VICTIM_BYTES;
    const header = load<u32>(at, VICTIM_HEADER);
    if (segmentWord(header) == load<u64>(at, VICTIM_WORD)) return header;
  }
}

/** Whether the next victim is fully dead. Called only while such segments are plentiful. */
export function isNextVictimDead(): bool {
  if (next == end) {
    scanSegments();
    selectFrom(LIST_ALIVE, MODE_DEAD, 0);
  }
  return next != end && load<u64>(next) == 0;
}

/** Scans all segments once, or until enough fully dead ones are found. */
function scanSegments(): void {
  const limit = max<u32>(1, min<u32>(VICTIMS, usableSegments() / SEGMENTS_PER_VICTIM));
  smallSegments = mainSegments = stubSegments = tombstoneSegments = 0;
  deadBytes = tombstoneBytes = 0;
  for (let list: u32 = 0; list < VICTIM_LISTS; list++) clearList(listAt(list));
  const last = listAt(LIST_ALIVE) + (limit - 1) * VICTIM_BYTES;
  for (let i: u32 = 0; i < allSegments() && load<u64>(last) != 0; i++) {
    const header = segmentHeader(scanPosition);
    if (++scanPosition >= allSegments()) scanPosition = 0;
    const word = segmentWord(header);
    const state = wordState(word);
    if (state != SEGMENT_SEALED && state != SEGMENT_ACTIVE) continue;
    const pool = wordPool(word);
    if (pool == POOL_TOMBSTONE && state == SEGMENT_SEALED) rateTombstones(header, word, limit);
    if (pool == POOL_TOMBSTONE || isNodePool(pool)) continue;
    if (pool == POOL_SMALL) smallSegments++;
    else if (pool == POOL_MAIN) mainSegments++;
    else stubSegments++;
    if (state == SEGMENT_ACTIVE) continue;
    const list = pool == POOL_STUB ? LIST_STUB : pool == POOL_SMALL ? LIST_SMALL : LIST_MAIN;
    insertVictim(listAt(list), limit, wordStamp(word), word, header);
    rateByLiveBytes(header, word, limit);
  }
  hasManyDeadSegments = load<u64>(last) == 0;
}

function rateTombstones(header: u32, word: u64, limit: u32): void {
  if (tombstoneSegments++ == 0 || wordStamp(word) < wordStamp(oldestTombstonesWord)) {
    oldestTombstones = header;
    oldestTombstonesWord = word;
  }
  const used = segmentUsed(header);
  tombstoneBytes += used - min(used, segmentDead(header));
  rateByLiveBytes(header, word, limit);
}

@inline
function rateByLiveBytes(header: u32, word: u64, limit: u32): void {
  const dead = segmentDead(header);
  const used = segmentUsed(header);
  deadBytes += dead;
  const isDead = dead >= used || load<u64>(header, SEGMENT_EXPIRES_BY) <= removableUntil(nowMs);
  insertVictim(
    listAt(LIST_ALIVE), limit, isDead ? 0 : max<u32>(1, segmentBytes - dead), word, header,
  );
}

function clearList(list: u32): void {
  for (let i: u32 = 0; i < VICTIMS; i++) {
    store<u64>(list + i * VICTIM_BYTES, u64.MAX_VALUE);
  }
}

/** Inserts a victim into a sorted list of the `limit` lowest keys. */
function insertVictim(list: u32, limit: u32, key: u64, word: u64, header: u32): void {
  let at = list + (limit - 1) * VICTIM_BYTES;
  if (key >= load<u64>(at)) return;
  while (at > list && load<u64>(at - VICTIM_BYTES) > key) {
    memory.copy(at, at - VICTIM_BYTES, VICTIM_BYTES);
    at -= VICTIM_BYTES;
  }
  store<u64>(at, key);
  store<u64>(at, word, VICTIM_WORD);
  store<u32>(at, header, VICTIM_HEADER);
}

/** Selects the victims of a list whose keys are at most `keyMax`; false if there are none. */
function selectFrom(list: u32, mode: u32, keyMax: u64): bool {
  next = end = listAt(list);
  const last = next + VICTIMS * VICTIM_BYTES;
  while (end < last && load<u64>(end) <= keyMax) end += VICTIM_BYTES;
  victimMode = mode;
  return next != end;
}

/** Makes one segment the only victim. */
function selectOne(header: u32, word: u64, mode: u32): bool {
  next = listAt(LIST_STUB);
  end = next + VICTIM_BYTES;
  store<u64>(next, KEY_MAX);
  store<u64>(next, word, VICTIM_WORD);
  store<u32>(next, header, VICTIM_HEADER);
  victimMode = mode;
  return true;
}

/** Chooses the next victims; false if there are none. */
function choose(evicting: bool): bool {
  scanSegments();
  const wasUnderPressure = isUnderPressure();
  if (!evicting) setPressure(false);
  if (selectFrom(LIST_ALIVE, MODE_DEAD, 0)) return true;
  setCorrelatedPeriod(smallSegments, mainSegments);
  if (!evicting && selectNodes(NODES_DUE)) return true;
  const percent = u64(usableSegments()) * segmentBytes / 100;
  const limit = percent * (usesSampling() ? DEAD_PERCENT_SAMPLING : DEAD_PERCENT_MAX);
  const liveBytesMax = segmentBytes - segmentBytes / 100 * SEGMENT_DEAD_PERCENT_MIN;
  if (deadBytes > limit && !evicting && selectFrom(LIST_ALIVE, MODE_COMPACT, liveBytesMax)) {
    return true;
  }
  if (!evicting && shouldCleanTombstones(tombstoneSegments, tombstoneBytes)) {
    // In a full arena this alternates with evictions, and must not let the table grow in between.
    setPressure(wasUnderPressure);
    return selectOne(oldestTombstones, oldestTombstonesWord, MODE_POLICY);
  }
  if (!evicting && selectExpired(percent * EXPIRED_PERCENT_MAX)) return true;
  if (!evicting) setPressure(true);
  if (tierMinBytes != 0 && selectExcessStubs()) return true;
  if (usesSampling()) {
    // Sampling frees no segment, but its stubs take some, so compaction cannot always wait.
    if (isShortOfStubSpace() && selectFrom(LIST_ALIVE, MODE_COMPACT, segmentBytes - 1)) return true;
    deadBytesNeeded = max<u64>(percent * DEAD_PERCENT_TARGET, deadBytes + segmentBytes) - deadBytes;
    return false;
  }
  if (selectItemSegments()) return true;
  // A few paged items, all in active segments, can fill the whole arena.
  if (tierMinBytes != 0 && sealItemSegments()) {
    scanSegments();
    if (selectItemSegments()) return true;
  }
  return selectFrom(LIST_STUB, MODE_POLICY, KEY_MAX);
}

/**
 * Selects segments to compact if the arena seems to have over `bytes` of expired items. Those that
 * the sample has removed make their segments the ones with the most dead bytes.
 */
function selectExpired(bytes: u64): bool {
  if (!sweepSample(bytes)) return false;
  scanSegments();
  return selectFrom(LIST_ALIVE, MODE_COMPACT, segmentBytes - 1);
}

/** Selects the oldest stub segment if stubs exceed their share of memory, or the tier's limit. */
function selectExcessStubs(): bool {
  if (stubSegments <= usableSegments() / EARLY_SEAL_SHARE) sealStubsEarly();
  const isOverShare = stubSegments * 100 > usableSegments() * STUB_SHARE_PERCENT;
  if (!isOverShare && !tierIsFull()) return false;
  while (!selectFrom(LIST_STUB, isOverShare ? MODE_POLICY : MODE_TRIM, KEY_MAX)) {
    if (!sealCursor(CURSOR_COMPACT_STUB) && !sealCursor(CURSOR_STUB)) return false;
    scanSegments();
  }
  // One segment may be enough, since small stubs reference a lot of disk data.
  end = next + VICTIM_BYTES;
  return true;
}

/**
 * Makes a segment of nodes the next victim; false if `scope` has none. With NODES_ANY, the trees
 * that have nodes in it are evicted.
 */
export function selectNodes(scope: u32): bool {
  const header = hasTrees() ? findNodeVictim(scope) : 0;
  if (header == 0) return false;
  const word = segmentWord(header);
  if (!isNodePool(wordPool(word))) return false;
  return selectOne(header, word, scope == NODES_ANY ? MODE_POLICY : MODE_COMPACT);
}

/** Selects victims from the small or main pool; false if there are none. */
function selectItemSegments(): bool {
  const first = isSmallPoolOverShare() ? LIST_SMALL : LIST_MAIN;
  return selectFrom(first, MODE_POLICY, KEY_MAX) || selectFrom(first ^ 3, MODE_POLICY, KEY_MAX);
}

/** Seals this lane's active segments of items, but not of stubs; returns whether there were any. */
function sealItemSegments(): bool {
  let sealed = false;
  for (let cursor: u32 = 0; cursor < CURSOR_STUB; cursor++) {
    if (sealCursor(cursor)) sealed = true;
  }
  return sealed;
}

function isSmallPoolOverShare(): bool {
  const small = u64(smallSegments) * segmentBytes + pooledPageBytes(POOL_SMALL);
  const main = u64(mainSegments) * segmentBytes + pooledPageBytes(POOL_MAIN);
  return small * 100 >= (small + main) * SMALL_SHARE_PERCENT;
}
