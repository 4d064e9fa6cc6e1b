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
}

/** Distance between adjacent slots on the ring. */
const SLOT_SPACING = RING_SIZE / SLOTS;

/** Ranges are few and are created by arbitrary splits, so their positions are hashed. */
function rangePosition(id: number): number {
  return murmur3(Uint8Array.of(id & 0xff, (id >> 8) & 0xff, (id >> 16) & 0xff, id >>> 24), 0);
}

/** For each partition, the first virtual node at or after its position. */
function startNodes(ring: Ring, { ranges }: Layout, partitioner: Partitioner): Uint32Array {
  if (partitioner === 'range') {
    return Uint32Array.from(ranges, ({ id }) => vnodeAt(ring, rangePosition(id)));
  }
  // Slots past the last virtual node wrap around to index 0.
  const starts = new Uint32Array(SLOTS);
  let from = 0;
  for (let vnode = 0; vnode < ring.positions.length; vnode++) {
    const to = Math.floor((ring.positions[vnode] as number) / SLOT_SPACING) + 1;
    starts.fill(vnode, from, to);
    from = to;
  }
  return starts;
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

/**
 * Walks the ring to assign owners. Every thread runs this on a topology change while its clients
 * wait, so the walk does not allocate.
 */
class RingWalker {
  readonly #ring: Ring;
  readonly #zones: Uint16Array;
  readonly #loads: Uint32Array;
  readonly #weighted: number;
  readonly #owners: Uint16Array;
  /** For each member, the last walk that visited it. */
  readonly #lastVisit: Uint32Array;
  #walks = 0;

  /** `owners` is the table being filled in by the caller. */
  constructor(ring: Ring, members: readonly Member[], zones: Uint16Array, owners: Uint16Array) {
    this.#owners = owners;
    this.#ring = ring;
    this.#zones = zones;
    this.#loads = new Uint32Array(members.length);
    this.#weighted = members.filter(({ weight }) => weight > 0).length;
    this.#lastVisit = new Uint32Array(members.length);
  }

  /**
   * Picks the next owner of a partition whose current owners are `owners[from, to)`. With
   * `newZone`, it must be in a zone without a replica.
   */
  next(start: number, from: number, to: number, newZone: boolean, bounds: Uint32Array): number {
    const { members } = this.#ring;
    this.#walks += 1;
    let first = -1;
    let remaining = this.#weighted;
    for (let at = start; remaining > 0; at = at + 1 === members.length ? 0 : at + 1) {
      const member = members[at] as number;
      if (this.#lastVisit[member] === this.#walks) continue;
      this.#lastVisit[member] = this.#walks;
      remaining -= 1;
      if (!this.#fits(member, from, to, newZone)) continue;
      if ((this.#loads[member] as number) < (bounds[member] as number)) return this.#take(member);
      if (first < 0) first = member;
    }
    return this.#take(first);
  }

  #take(member: number): number {
    this.#loads[member] = (this.#loads[member] as number) + 1;
    return member;
  }

  #fits(member: number, from: number, to: number, newZone: boolean): boolean {
    const zone = this.#zones[member];
    for (let at = from; at < to; at++) {
      const other = this.#owners[at] as number;
      if (other === member || (newZone && this.#zones[other] === zone)) return false;
    }
    return true;
  }
}

/**
 * The first owner of an unsharded database runs all its commands. So each in turn gets the owner
 * that is first for the fewest of them.
 */
function spreadUnsharded(owners: Uint16Array, copies: number, unsharded: number): void {
  const firsts: number[] = [];
  const load = (owner: number): number => firsts.filter((first) => first === owner).length;
  for (const slot of databasesIn(unsharded).map(slotOfDatabase)) {
    const list = owners.subarray(slot * copies, (slot + 1) * copies);
    list.set([...list].sort((a, b) => load(a) - load(b)));
    firsts.push(list[0] as number);
  }
}

/**
 * Returns the table with the demoted owners at the end of each list. Requests for their keys wait
 * while each thread runs this, so it sorts only the distinct lists, and notes the representatives.
 */
function withDemotedLast(placement: Placement): Uint16Array {
  const { members, copies, partitions } = placement;
  const owners = placement.owners.slice();
  const representatives = representativesOf(placement).slice();
  const firsts = new Map<string, number>();
  const rank = (owner: number): number => Number(members[owner]?.demoted);
  for (let partition = 0; partition < partitions; partition++) {
    const first = representatives[partition] as number;
    const at = partition * copies;
    if (first === partition) {
      const list = owners
        .subarray(at, at + copies)
        .sort((a, b) => rank(a) - rank(b))
        .join();
      if (!firsts.has(list)) firsts.set(list, partition);
      representatives[partition] = firsts.get(list) as number;
    } else {
      for (let n = 0; n < copies; n++) owners[at + n] = owners[first * copies + n] as number;
      representatives[partition] = representatives[first] as number;
    }
  }
  representativesByOwners.set(owners, representatives);
  return owners;
}

/** Capacity of `ownersCache`. */
const CACHE_SIZE = 8;
/** LRU cache of owner tables, keyed by all placement inputs. */
const ownersCache = new Map<string, Uint16Array>();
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
  const owners = cachedOwners(cacheKey, () => assignOwners(layout, partitioner, copies));
  const partitions = partitioner === 'hash' ? SLOTS : ranges.length;
  const placement = { members, partitions, copies, owners };
  const demotions = members.map(({ demoted }) => demoted);
  if (!demotions.includes(true)) return placement;
  const reordered = cachedOwners(cacheKey + demotions.join(), () => withDemotedLast(placement));
  return { members, partitions, copies, owners: reordered };
}

function cachedOwners(cacheKey: string, compute: () => Uint16Array): Uint16Array {
  const owners = ownersCache.get(cacheKey) ?? compute();
  ownersCache.delete(cacheKey);
  ownersCache.set(cacheKey, owners);
  for (const old of ownersCache.keys()) if (ownersCache.size > CACHE_SIZE) ownersCache.delete(old);
  return owners;
}

/** Computes `Placement.owners` as if no member were demoted. */
function assignOwners(layout: Layout, partitioner: Partitioner, copies: number): Uint16Array {
  const { members } = layout;
  const ring = buildRing(members);
  const starts = startNodes(ring, layout, partitioner);
  const zones = zoneNumbers(members);
  const weighted = members.map(({ weight }, at) => ({ weight, zone: zones[at] as number }));
  const zoneCount = countZones(weighted);
  const owners = new Uint16Array(starts.length * copies);
  const walker = new RingWalker(ring, members, zones, owners);
  for (let copy = 0; copy < copies; copy++) {
    const bounds = loadBounds(weighted, starts.length, copy + 1);
    for (let partition = 0; partition < starts.length; partition++) {
      const from = partition * copies;
      const to = from + copy;
      const start = starts[partition] as number;
      owners[to] = walker.next(start, from, to, copy < zoneCount, bounds);
    }
  }
  spreadUnsharded(owners, copies, layout.unsharded ?? 0);
  return owners;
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

const representativesByOwners = new WeakMap<Uint16Array, Uint32Array>();

/**
 * For each partition, the first one that has the same owners in the same order. A small cluster has
 * only a few such lists, so a question about the owners need not be asked for each of 16,384 slots.
 */
export function representativesOf({ members, partitions, copies, owners }: Placement): Uint32Array {
  const known = representativesByOwners.get(owners);
  if (known !== undefined) return known;
  const representatives = new Uint32Array(partitions);
  // Each round splits the partitions that agree so far by their next owner.
  for (let copy = 0; copy < copies; copy++) {
    const firsts = new Map<number, number>();
    for (let partition = 0; partition < partitions; partition++) {
      const owner = owners[partition * copies + copy] as number;
      const key = (representatives[partition] as number) * members.length + owner;
      const first = firsts.get(key);
      if (first === undefined) firsts.set(key, partition);
      representatives[partition] = first ?? partition;
    }
  }
  representativesByOwners.set(owners, representatives);
  return representatives;
}

/** Returns `compute` for a partition's owners, which runs once for each distinct list of them. */
export function byOwners<T extends NonNullable<unknown>>(
  placement: Placement,
  compute: (owners: Member[]) => T,
): (partition: number) => T {
  const representatives = representativesOf(placement);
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
  for (const owner of placement.owners) loads[owner] = (loads[owner] as number) + 1;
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

/** Whether some partition has only demoted owners. Checking its first owner is sufficient. */
export function hasFullyDemotedPartition({ members, owners, copies }: Placement): boolean {
  return owners.some((owner, at) => at % copies === 0 && members[owner]?.demoted === true);
}

/** Returns an allocation-free test of whether member `id` owns a partition. */
export function ownedBy(placement: Placement, id: string): (partition: number) => boolean {
  const { owners, copies, members } = placement;
  const index = members.findIndex((member) => member.id === id);
  return (partition) => {
    for (let at = partition * copies; at < (partition + 1) * copies; at++) {
      if (owners[at] === index) return true;
    }
    return false;
  };
}
