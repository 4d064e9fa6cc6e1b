/**
 * Replica placement: computes the owners of every partition from a layout, using consistent hashing
 * with bounded loads (Mirrokni, Thorup and Zadimoghaddam).
 *
 * On a plain ring, shares vary by about 8 %, and with fifty nodes the largest is 25 % above the
 * mean. So replicas are assigned in rounds. In each round every partition, in order, walks the ring
 * from its position to the first member that
 *
 *   1. does not already own it,
 *   2. is in a zone without a replica, if such a zone exists,
 *   3. is below this round's load bound (`loadBounds.ts`).
 *
 * If every member satisfying 1 and 2 is at its bound, the first of them is used. Slots are spaced
 * evenly on the ring, because hashing them would add variance to that of the virtual nodes. A full
 * member keeps its earliest partitions, so adding or removing a node moves little more than that
 * node's share. Demoted members are ordered after the other owners.
 */
import { databasesIn } from '../base/databases.js';
import { setLatest } from '../base/setLatest.js';
import { SLOTS, slotOfDatabase } from '../base/slot.js';
import { countZones, loadBounds } from './loadBounds.js';
import { murmur3 } from './murmur.js';
import { buildRing, RING_SIZE, type Ring, vnodeAt } from './ring.js';
import { copiesOf, type Layout, type Member, type Partitioner } from './topology.js';

/** The owners of every partition of a layout. */
export interface Placement {
  readonly members: readonly Member[];
  readonly partitions: number;
  /** Owners per partition. */
  readonly copies: number;
  /** Indexes into `members`. The owners of partition p start at p * copies, in preference order. */
  readonly owners: Uint16Array;
  /**
   * The same as runs, in order. A small cluster has a few hundred, and requests wait while a thread
   * applies a topology, so work for all partitions should use these.
   */
  readonly runs: readonly Run[];
  /** For each partition, the first one that has the same owners in the same order. */
  readonly representatives: Uint32Array;
}

/** The partitions `[from, to)`, which have the same owners. */
export interface Run {
  readonly from: number;
  readonly to: number;
  readonly owners: readonly number[];
}

/** A run whose partitions all begin their walk at the virtual node `start`. */
interface RingRun extends Run {
  readonly start: number;
}

type OwnerTable = Pick<Placement, 'owners' | 'runs' | 'representatives'>;

/** Distance between adjacent slots on the ring. */
const SLOT_SPACING = RING_SIZE / SLOTS;

/** Ranges are few and are created by arbitrary splits, so their positions are hashed. */
function rangePosition(id: number): number {
  return murmur3(Uint8Array.of(id & 0xff, (id >> 8) & 0xff, (id >> 16) & 0xff, id >>> 24), 0);
}

/** Groups the partitions by the first virtual node at or after their position. */
function startRuns(ring: Ring, { ranges }: Layout, partitioner: Partitioner): RingRun[] {
  if (partitioner === 'range') {
    const starts = ranges.map(({ id }) => vnodeAt(ring, rangePosition(id)));
    return starts.map((start, from) => ({ from, to: from + 1, owners: [], start }));
  }
  const runs: RingRun[] = [];
  let from = 0;
  for (let start = 0; start < ring.positions.length; start++) {
    const to = Math.floor((ring.positions[start] as number) / SLOT_SPACING) + 1;
    if (to > from) runs.push({ from, to, owners: [], start });
    from = to;
  }
  // Slots past the last virtual node wrap around.
  if (from < SLOTS) runs.push({ from, to: SLOTS, owners: [], start: 0 });
  return runs;
}

/** Maps each member's zone to an index, in order of first appearance. */
function zoneNumbers(members: readonly Member[]): Uint16Array {
  const numbers = new Map<string, number>();
  return Uint16Array.from(members, ({ zone }) => {
    const number = numbers.get(zone) ?? numbers.size;
    numbers.set(zone, number);
    return number;
  });
}

/** Walks the ring to assign owners. */
class RingWalker {
  readonly #ring: Ring;
  readonly #zones: Uint16Array;
  readonly #loads: Uint32Array;
  readonly #weighted: number;
  /** For each member, the last walk that visited it. */
  readonly #lastVisit: Uint32Array;
  #walks = 0;

  constructor(ring: Ring, members: readonly Member[], zones: Uint16Array) {
    this.#ring = ring;
    this.#zones = zones;
    this.#loads = new Uint32Array(members.length);
    this.#weighted = members.filter(({ weight }) => weight > 0).length;
    this.#lastVisit = new Uint32Array(members.length);
  }

  /**
   * Gives each partition one more owner, with `newZone` in a zone without a replica. The walks of a
   * run are alike until the chosen member reaches its bound, so the run is split there.
   */
  round(runs: readonly RingRun[], newZone: boolean, bounds: Uint32Array): RingRun[] {
    const result: RingRun[] = [];
    for (const run of runs) {
      for (let from = run.from, to = from; from < run.to; from = to) {
        const member = this.#walk(run, newZone, bounds);
        const load = this.#loads[member] as number;
        const room = (bounds[member] as number) - load;
        to = room > 0 ? Math.min(run.to, from + room) : run.to;
        this.#loads[member] = load + to - from;
        result.push({ from, to, owners: [...run.owners, member], start: run.start });
      }
    }
    return result;
  }

  #walk({ start, owners }: RingRun, newZone: boolean, bounds: Uint32Array): number {
    const { members } = this.#ring;
    this.#walks += 1;
    let first = -1;
    let remaining = this.#weighted;
    for (let at = start; remaining > 0; at = at + 1 === members.length ? 0 : at + 1) {
      const member = members[at] as number;
      if (this.#lastVisit[member] === this.#walks) continue;
      this.#lastVisit[member] = this.#walks;
      remaining -= 1;
      if (newZone ? this.#sharesZone(member, owners) : owners.includes(member)) continue;
      if ((this.#loads[member] as number) < (bounds[member] as number)) return member;
      if (first < 0) first = member;
    }
    return first;
  }

  #sharesZone(member: number, owners: readonly number[]): boolean {
    return owners.some((other) => this.#zones[other] === this.#zones[member]);
  }
}

/**
 * The first owner of an unsharded database runs all its commands. So each in turn gets the owner
 * that is first for the fewest of them.
 */
function spreadUnsharded(runs: Run[], unsharded: number): void {
  const firsts: number[] = [];
  const load = (owner: number): number => firsts.filter((first) => first === owner).length;
  for (const slot of databasesIn(unsharded).map(slotOfDatabase)) {
    const at = runs.findIndex(({ to }) => to > slot);
    const run = runs[at];
    if (run === undefined) continue;
    const owners = run.owners.toSorted((a, b) => load(a) - load(b));
    const own = { from: slot, to: slot + 1, owners };
    const parts = [{ ...run, to: own.from }, own, { ...run, from: own.to }];
    runs.splice(at, 1, ...parts.filter(({ from, to }) => from < to));
    firsts.push(owners[0] as number);
  }
}

function withDemotedLast({ runs, representatives }: OwnerTable, demoted: boolean[]): Run[] {
  const compare = (a: number, b: number): number => Number(demoted[a]) - Number(demoted[b]);
  const sorted = new Map<number | undefined, number[]>();
  return runs.map(({ from, to, owners }) => {
    if (representatives[from] === from) sorted.set(from, owners.toSorted(compare));
    return { from, to, owners: sorted.get(representatives[from]) as number[] };
  });
}

function tableOf(runs: readonly Run[]): OwnerTable {
  const { to: partitions, owners: last } = runs.at(-1) as Run;
  const copies = last.length;
  const table = new Uint16Array(partitions * copies);
  const representatives = new Uint32Array(partitions);
  const firsts = new Map<string, number>();
  for (const { from, to, owners } of runs) {
    const list = String.fromCharCode(...owners);
    if (!firsts.has(list)) firsts.set(list, from);
    representatives.fill(firsts.get(list) as number, from, to);
    const at = from * copies;
    const length = (to - from) * copies;
    table.set(owners, at);
    // Each copy doubles the part that is filled.
    for (let filled = copies; filled < length; filled *= 2)
      table.copyWithin(at + filled, at, at + Math.min(filled, length - filled));
  }
  return { owners: table, runs, representatives };
}

/** Capacity of `ownersCache`. */
const CACHE_SIZE = 8;
/** LRU cache of owner tables, keyed by all placement inputs. */
const ownersCache = new Map<string, OwnerTable>();
const placementsByLayout = {
  hash: new WeakMap<Layout, Placement>(),
  range: new WeakMap<Layout, Placement>(),
};

/**
 * The placement of a valid layout. Computing it blocks a thread for several milliseconds, so
 * results are cached by layout object and by content. The latter covers a target layout that
 * becomes the previous one, a demotion, and the commit of a migration.
 */
export function placementOf(layout: Layout, partitioner: Partitioner): Placement {
  const placements = placementsByLayout[partitioner];
  if (!placements.has(layout)) placements.set(layout, computePlacement(layout, partitioner));
  return placements.get(layout) as Placement;
}

function computePlacement(layout: Layout, partitioner: Partitioner): Placement {
  const { members, ranges, unsharded } = layout;
  const copies = copiesOf(layout);
  const inputs = members.map(({ id, weight, zone }) => [id, weight, zone]);
  const ids = ranges.map(({ id }) => id);
  const cacheKey = JSON.stringify([partitioner, copies, inputs, ids, unsharded]);
  const inSync = cachedOwners(cacheKey, () => assignOwners(layout, partitioner, copies));
  const demotions = members.map(({ demoted }) => demoted);
  const table = demotions.includes(true)
    ? cachedOwners(cacheKey + demotions.join(), () => withDemotedLast(inSync, demotions))
    : inSync;
  const { owners, runs, representatives } = table;
  return { members, partitions: representatives.length, copies, owners, runs, representatives };
}

function cachedOwners(cacheKey: string, compute: () => Run[]): OwnerTable {
  const owners = ownersCache.get(cacheKey) ?? tableOf(compute());
  setLatest(ownersCache, cacheKey, owners, CACHE_SIZE);
  return owners;
}

/** Computes `Placement.runs` as if no member were demoted. */
function assignOwners(layout: Layout, partitioner: Partitioner, copies: number): Run[] {
  const { members } = layout;
  const ring = buildRing(members);
  const partitions = partitioner === 'hash' ? SLOTS : layout.ranges.length;
  const zones = zoneNumbers(members);
  const weighted = members.map(({ weight }, at) => ({ weight, zone: zones[at] as number }));
  const zoneCount = countZones(weighted);
  const walker = new RingWalker(ring, members, zones);
  let runs = startRuns(ring, layout, partitioner);
  for (let copy = 0; copy < copies; copy++)
    runs = walker.round(runs, copy < zoneCount, loadBounds(weighted, partitions, copy + 1));
  spreadUnsharded(runs, layout.unsharded ?? 0);
  return runs;
}

/** The owners of a partition, in preference order. */
export function ownersOf(placement: Placement, partition: number): Member[] {
  const { owners, copies, members } = placement;
  const list: Member[] = [];
  for (let at = partition * copies; at < (partition + 1) * copies; at++) {
    list.push(members[owners[at] as number] as Member);
  }
  return list;
}

/** One run for each distinct list of owners. */
export function distinctRuns({ runs, representatives }: Placement): Run[] {
  return runs.filter(({ from }) => representatives[from] === from);
}

/** Visits the runs `[from, to)` of slots that have the same owners in each of two placements. */
export function forEachCommonRun(
  first: Placement,
  second: Placement,
  visit: (from: number, to: number) => void,
): void {
  for (let a = 0, b = 0, from = 0; from < SLOTS; ) {
    const endOfA = (first.runs[a] as Run).to;
    const endOfB = (second.runs[b] as Run).to;
    const to = Math.min(endOfA, endOfB);
    visit(from, to);
    if (endOfA === to) a++;
    if (endOfB === to) b++;
    from = to;
  }
}

/** Returns `compute` for a partition's owners, which runs once for each distinct list of them. */
export function byOwners<T extends NonNullable<unknown>>(
  placement: Placement,
  compute: (owners: Member[]) => T,
): (partition: number) => T {
  const { representatives } = placement;
  const results = new Map<number, T>();
  return (partition) => {
    const first = representatives[partition] as number;
    let result = results.get(first);
    if (result === undefined) {
      result = compute(ownersOf(placement, first));
      results.set(first, result);
    }
    return result;
  };
}

/** The number of partitions each member owns, in member order. */
export function loadsOf(placement: Placement): Uint32Array {
  const loads = new Uint32Array(placement.members.length);
  for (const { from, to, owners } of placement.runs)
    for (const owner of owners) loads[owner] = (loads[owner] as number) + to - from;
  return loads;
}

/** The history asks for a share every two seconds. */
const knownLoads = new WeakMap<Placement, Uint32Array>();

/** The share of all partitions, from 0 to 1, that member `id` owns. */
export function keyspaceShareOf(placement: Placement, id: string): number {
  const index = placement.members.findIndex((member) => member.id === id);
  if (!knownLoads.has(placement)) knownLoads.set(placement, loadsOf(placement));
  return (knownLoads.get(placement)?.[index] ?? 0) / placement.partitions;
}

/** Whether every member that is no standby owns every partition. */
export function isFullyReplicated(placement: Placement | undefined): boolean {
  const owners = placement?.members.filter(({ weight }) => weight > 0);
  return owners !== undefined && placement?.copies === owners.length;
}

/** Whether some partition has only demoted owners. Checking its first owner is sufficient. */
export function hasFullyDemotedPartition({ members, runs }: Placement): boolean {
  return runs.some(({ owners }) => members[owners[0] as number]?.demoted === true);
}
