/** Reads W-TinyLFU state from arena memory: region counts, the sketch and the hill climber. */
import type { Arena } from '../../src/store/arena.js';

const WORD_BYTES = 8;
const LINE_BYTES = 64;

/** Item counts per region: none, window, probation, protected. */
export type Regions = readonly number[];

function words(arena: Arena): BigInt64Array {
  return new BigInt64Array(arena.handle.memory.buffer);
}

function geometry(arena: Arena, name: string): number {
  return new Uint32Array(arena.handle.memory.buffer)[arena.constant(name) / 4] ?? 0;
}

/** Adds `items` to the first lane's counter for a region. */
export function addToRegion(arena: Arena, region: number, items: number): void {
  const at = geometry(arena, 'H_LANES_AT') + arena.constant('L_REGIONS');
  const all = words(arena);
  all[at / WORD_BYTES + region] = (all[at / WORD_BYTES + region] ?? 0n) + BigInt(items);
}

/** The current tick of the clock that stamps items on probation. */
export function probationTick(arena: Arena): number {
  return Number((words(arena)[arena.constant('H_PROBATION_CLOCK') / WORD_BYTES] ?? 0n) >> 32n);
}

/** Region sizes according to the counters of all lanes. */
export function countedRegions(arena: Arena): Regions {
  const lanes = geometry(arena, 'H_LANES');
  const all = words(arena);
  return Array.from({ length: arena.constant('REGIONS') }, (_, region) => {
    let items = 0n;
    for (let lane = 0; lane < lanes; lane++) {
      const block = geometry(arena, 'H_LANES_AT') + lane * arena.constant('LANE_BYTES');
      items += all[(block + arena.constant('L_REGIONS')) / WORD_BYTES + region] ?? 0n;
    }
    return Number(items);
  });
}

/** Region sizes according to the policy state of every item in the table. */
export function scannedRegions(arena: Arena): Regions {
  const regions = Array.from({ length: arena.constant('REGIONS') }, () => 0);
  const bytes = new Uint8Array(arena.handle.memory.buffer);
  const bucketBytes = arena.constant('BUCKET_BYTES');
  const count = (entry: bigint): void => {
    if (entry === 0n) return;
    const item = Number(entry & BigInt(arena.constant('ENTRY_POINTER_MASK'))) * 2;
    const policyState = bytes[item + arena.constant('ITEM_POLICY_STATE')] ?? 0;
    const region = policyState >> arena.constant('REGION_SHIFT');
    regions[region] = (regions[region] ?? 0) + 1;
  };
  const seen = new Set<number>();
  for (let bucket = 0; bucket < geometry(arena, 'H_TABLE_BUCKETS'); bucket++) {
    const at = geometry(arena, 'H_TABLE_AT') + bucket * bucketBytes;
    for (const entry of entriesOf(arena, at, seen)) count(entry);
  }
  return regions;
}

/** The entries of a bucket and of its overflow buckets, skipping shared ones already in `seen`. */
function* entriesOf(arena: Arena, bucket: number, seen: Set<number>): Generator<bigint> {
  const all = words(arena);
  const link = arena.constant('BUCKET_LINK');
  for (let at = 0; at < link; at += WORD_BYTES) yield all[(bucket + at) / WORD_BYTES] ?? 0n;
  let overflow = Number(BigInt.asUintN(32, all[(bucket + link) / WORD_BYTES] ?? 0n));
  while (overflow !== 0 && !seen.has(overflow)) {
    seen.add(overflow);
    for (let at = 0; at < link; at += WORD_BYTES) yield all[(overflow + at) / WORD_BYTES] ?? 0n;
    overflow = Number(all[(overflow + link) / WORD_BYTES] ?? 0n);
  }
}

/** The window's share of the cache as set by hill climbing; 0 before the first adjustment. */
export function windowShare(arena: Arena): number {
  const at = arena.constant('H_CLIMB') + arena.constant('CLIMB_SHARE');
  return new Float64Array(arena.handle.memory.buffer)[at / WORD_BYTES] ?? 0;
}

/** A non-zero sketch counter and its position. */
export interface SketchCount {
  readonly block: number;
  readonly quarter: number;
  readonly count: number;
}

/** All non-zero counters of the frequency sketch. */
export function sketchCounts(arena: Arena): SketchCount[] {
  const from = Math.ceil(geometry(arena, 'H_GHOST_AT') / LINE_BYTES) * LINE_BYTES;
  const end = geometry(arena, 'H_GHOST_AT') + geometry(arena, 'H_GHOST_BUCKETS') * WORD_BYTES;
  const bytes = new Uint8Array(arena.handle.memory.buffer);
  const counts: SketchCount[] = [];
  for (let at = from; at < end; at++) {
    const position = {
      block: Math.floor((at - from) / LINE_BYTES),
      quarter: ((at - from) % 64) >> 4,
    };
    const both = bytes[at] ?? 0;
    for (const count of [both & 15, both >> 4]) if (count > 0) counts.push({ ...position, count });
  }
  return counts;
}
