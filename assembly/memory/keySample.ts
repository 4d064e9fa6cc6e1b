/**
 * Records the requests for a hashed sample of the keys, from which the host estimates the hit ratio
 * at other memory sizes (`src/store/curve/`). Any other key costs one comparison.
 *
 * It also picks a share of the reads of all keys, to count them by prefix: the sample of keys would
 * lack most hot keys. Lanes halve that share as they pick, and the host raises it as time passes.
 *
 * All lanes share one ring, so that a miss stays ahead of the write that follows it on another
 * thread. Writers never wait: they overwrite records that the host has not read.
 *
 *   ring     0 records written u32 | 4 reads picked u32 | 64 SAMPLE_RECORDS records
 *   record   0 position << 8 | event << 4 | database, u32, written last | 4 upper half of the hash
 *            8 footprint u32; of a pick, the limit | 12 TTL in ms u32, 0 = none
 *            16 expiry f64, 0 = none; of a miss, its time | 24 length u8, of a miss or a pick
 *            25 the start of the name
 */
import { databaseOf, prefixLength } from "../base/database";
import {
  H_PICK_LIMIT, H_SAMPLES_AT, H_SAMPLE_LIMIT, LINE_BYTES, L_SAMPLE_HITS, L_SAMPLE_MISSES,
  VERSION_COUNTER_BITS, laneAt,
} from "../base/layout";
import { itemBytesFor, itemExpiryMs, itemKeyLength, itemVersion } from "./item";
import { itemFootprint } from "./itemStatus";
import { NODE_CHARGE_FACTOR } from "./quota";
import { isStub, stubLength } from "./stub";
import { headNodeBytes, isTree } from "./treeNode";
import { nowMs } from "./version";

export const SAMPLE_RECORDS: u32 = 2048;
export const SAMPLE_RECORD_BYTES: u32 = 64;
const NAME_AT: u32 = 25;

export const SAMPLE_HIT: u32 = 1;
export const SAMPLE_MISS: u32 = 2;
/** A read of a value that is only in the disk tier. It counts as a miss of the memory. */
export const SAMPLE_DISK_READ: u32 = 3;
export const SAMPLE_WRITE: u32 = 4;
export const SAMPLE_DELETE: u32 = 5;
/** For these, a value in the disk tier is a hit. */
export const SAMPLE_PICKED_HIT: u32 = 6;
export const SAMPLE_PICKED_MISS: u32 = 7;

const PICKS_PER_HALVING: u32 = 64;
/** 2^32 over the golden ratio. Its multiples spread evenly, also if a key repeats periodically. */
const GOLDEN: u32 = 0x9e3779b1;

/** More equal records in a row change no eviction, and a very hot key would fill the ring. */
const REPEATS_MAX: u32 = 4;

/** A digest of this lane's last record, and how often it has been repeated. */
let lastDigest: u64 = 0;
let repeats: u32 = 0;

@inline
export function isSampled(hash: u64): bool {
  return u32(hash) >> 1 < load<u32>(H_SAMPLE_LIMIT);
}

/** `reads` counts up, so that each read of a key has its own chance. */
@inline
function isPicked(hash: u64, reads: u32): bool {
  return (reads * GOLDEN + u32(hash)) >> 1 < load<u32>(H_PICK_LIMIT);
}

/** Counts a client's read of a value in memory. */
@inline
export function sampleHit(hash: u64, keyAt: u32, keyLength: u32, item: u32): void {
  const hits = load<u32>(laneAt, L_SAMPLE_HITS) + 1;
  store<u32>(laneAt, hits, L_SAMPLE_HITS);
  if (isPicked(hash, hits)) pick(SAMPLE_PICKED_HIT, keyAt, keyLength);
  if (isSampled(hash)) record(SAMPLE_HIT, hash, keyAt, keyLength, item);
}

/** Counts a client's read that found nothing (`stub` is 0), or found a stub. */
@inline
export function sampleMiss(hash: u64, keyAt: u32, keyLength: u32, stub: u32): void {
  const misses = load<u32>(laneAt, L_SAMPLE_MISSES) + 1;
  store<u32>(laneAt, misses, L_SAMPLE_MISSES);
  if (isPicked(hash, misses)) {
    pick(stub == 0 ? SAMPLE_PICKED_MISS : SAMPLE_PICKED_HIT, keyAt, keyLength);
  }
  if (isSampled(hash)) {
    record(stub == 0 ? SAMPLE_MISS : SAMPLE_DISK_READ, hash, keyAt, keyLength, stub);
  }
}

/** Counts a client's read. `item` is the key's live item or stub, or 0. */
export function sampleRead(hash: u64, keyAt: u32, keyLength: u32, item: u32): void {
  if (item != 0 && !isStub(item)) sampleHit(hash, keyAt, keyLength, item);
  else sampleMiss(hash, keyAt, keyLength, item);
}

/** A tagged entry was invalid. More memory would not have helped, so the sample keeps its hit. */
export function turnHitIntoMiss(): void {
  store<u32>(laneAt, load<u32>(laneAt, L_SAMPLE_HITS) - 1, L_SAMPLE_HITS);
  store<u32>(laneAt, load<u32>(laneAt, L_SAMPLE_MISSES) + 1, L_SAMPLE_MISSES);
}

/** Notes a write from any source. `item` is the key's item afterwards, or 0 if it was deleted. */
@inline
export function sampleWrite(hash: u64, keyAt: u32, keyLength: u32, item: u32): void {
  if (isSampled(hash)) {
    record(item == 0 ? SAMPLE_DELETE : SAMPLE_WRITE, hash, keyAt, keyLength, item);
  }
}

function record(event: u32, hash: u64, keyAt: u32, keyLength: u32, item: u32): void {
  const bytes = item == 0 ? 0 : residentBytes(item);
  const digest = hash ^ ((u64(bytes) << 8) | event);
  repeats = digest == lastDigest ? min<u32>(repeats + 1, REPEATS_MAX) : 0;
  lastDigest = digest;
  if (repeats == REPEATS_MAX) return;
  const position = atomic.add<u32>(load<u32>(H_SAMPLES_AT), 1);
  const at = recordAt(position);
  store<u32>(at, u32(hash >> 32), 4);
  store<u32>(at, bytes, 8);
  store<u32>(at, item == 0 ? 0 : ttlOf(item, event), 12);
  store<f64>(at, f64(item == 0 ? nowMs : itemExpiryMs(item)), 16);
  publish(position, event, keyAt, keyLength);
}

/** Lanes that race for the limit only give a few reads a wrong weight. */
function pick(event: u32, keyAt: u32, keyLength: u32): void {
  const ring = load<u32>(H_SAMPLES_AT);
  const limit = load<u32>(H_PICK_LIMIT);
  if (limit == 0) return;
  if ((atomic.add<u32>(ring, 1, 4) + 1) % PICKS_PER_HALVING == 0) {
    atomic.cmpxchg<u32>(H_PICK_LIMIT, limit, (limit + 1) >> 1);
  }
  const position = atomic.add<u32>(ring, 1);
  store<u32>(recordAt(position), limit, 8);
  publish(position, event, keyAt, keyLength);
}

@inline
function recordAt(position: u32): u32 {
  return load<u32>(H_SAMPLES_AT) + LINE_BYTES + (position % SAMPLE_RECORDS) * SAMPLE_RECORD_BYTES;
}

function publish(position: u32, event: u32, keyAt: u32, keyLength: u32): void {
  const at = recordAt(position);
  const nameAt = prefixLength(keyAt, keyLength);
  const hasName = event == SAMPLE_MISS || event >= SAMPLE_PICKED_HIT;
  const length = hasName ? min<u32>(keyLength - nameAt, SAMPLE_RECORD_BYTES - NAME_AT) : 0;
  store<u8>(at, length, NAME_AT - 1);
  if (hasName) memory.copy(at + NAME_AT, keyAt + nameAt, length);
  atomic.store<u32>(at, (position << 8) | (event << 4) | databaseOf(keyAt, keyLength));
}

/** The memory that an item takes while its value is not on disk. */
function residentBytes(item: u32): u32 {
  if (isStub(item)) return itemBytesFor(itemKeyLength(item), stubLength(item));
  return itemFootprint(item) + (isTree(item) ? (NODE_CHARGE_FACTOR - 1) * headNodeBytes(item) : 0);
}

/** For a read it is the TTL that the item was written with, which a refill would get too. */
function ttlOf(item: u32, event: u32): u32 {
  if (itemExpiryMs(item) == 0) return 0;
  const writtenMs = min<u64>(itemVersion(item) >> VERSION_COUNTER_BITS, nowMs);
  const ttlMs = i64(itemExpiryMs(item) - (event == SAMPLE_WRITE ? nowMs : writtenMs));
  return u32(min<i64>(max<i64>(ttlMs, 1), i64(u32.MAX_VALUE)));
}
