/**
 * Who owns each partition, computed from a layout and from nothing else.
 *
 * The plain circle gives each node a share that differs by 8 % from the next, and with fifty nodes
 * the fullest has a quarter more than the mean. So loads are bounded: round by round each
 * partition, in their order, takes its next owner by walking on from its place to the first member
 * that
 *
 *   1. does not own it already,
 *   2. is in a zone that has no copy yet, as long as there is such a zone,
 *   3. is below the bound of this round (`bounds.ts`),
 *
 * and if all members of 1 and 2 have reached their bound, the first of them. Slots lie evenly on
 * the circle, slot by slot, rather than hashed: hashing them would add their own noise to that of
 * the points. Since a full member keeps the partitions that came first, a node more or less moves
 * little besides its own share. Members that are passed over go behind the other owners.
 */
import { SLOTS } from '../../base/slot.js';
import { boundsOf, zonesOf } from './bounds.js';
import type { Layout, Member, Partitioner } from './configuration.js';
import { murmur3 } from './murmur.js';
import { type Circle, circleOf, PLACES, pointAt } from './ring.js';

/** The owners of all partitions of a layout. */
export interface Placement {
  readonly members: readonly Member[];
  readonly partitions: number;
  /** How many owners each partition has. */
  readonly copies: number;
  /** Indexes into `members`: those of partition p are at p * copies and behind, the first first. */
  readonly owners: Uint16Array;
}

/** How far slots are from each other on the circle. */
const SLOT_PLACES = PLACES / SLOTS;

/** Ranges are few, and any number of them may be neighbours; their places are hashed. */
function placeOfRange(id: number): number {
  return murmur3(Uint8Array.of(id & 0xff, (id >> 8) & 0xff, (id >> 16) & 0xff, id >>> 24), 0);
}

/** The point at which the walk of each partition begins: the first at or behind its place. */
function startsOf(circle: Circle, { ranges }: Layout, partitioner: Partitioner): Uint32Array {
  if (partitioner === 'range') {
    return Uint32Array.from(ranges, ({ id }) => pointAt(circle, placeOfRange(id)));
  }
  // Behind the last point it is the first one again.
  const starts = new Uint32Array(SLOTS);
  let from = 0;
  for (let point = 0; point < circle.places.length; point++) {
    const to = Math.floor((circle.places[point] as number) / SLOT_PLACES) + 1;
    starts.fill(point, from, to);
    from = to;
  }
  return starts;
}

/** The zones of the members as numbers, in the order in which they are met. */
function zoneNumbers(members: readonly Member[]): Uint16Array {
  const numbers = new Map<string, number>();
  return Uint16Array.from(members, ({ zone }) => {
    const number = numbers.get(zone) ?? numbers.size;
    numbers.set(zone, number);
    return number;
  });
}

/**
 * The walk that gives partitions their owners. Every thread of every node takes it at each step of
 * the configuration, while its clients wait, so it makes no objects on its way.
 */
class Walk {
  readonly #circle: Circle;
  readonly #zones: Uint16Array;
  readonly #loads: Uint32Array;
  readonly #weighted: number;
  readonly #owners: Uint16Array;
  /** The walk in which a member was last met. */
  readonly #met: Uint32Array;
  #walks = 0;

  /** `owners` is where the owners of each partition stand that it has so far. */
  constructor(circle: Circle, members: readonly Member[], zones: Uint16Array, owners: Uint16Array) {
    this.#owners = owners;
    this.#circle = circle;
    this.#zones = zones;
    this.#loads = new Uint32Array(members.length);
    this.#weighted = members.filter(({ weight }) => weight > 0).length;
    this.#met = new Uint32Array(members.length);
  }

  /**
   * The next owner of a partition whose others stand from `from` up to `to`; `fresh` asks for a
   * zone without a copy.
   */
  next(start: number, from: number, to: number, fresh: boolean, bounds: Uint32Array): number {
    const { members } = this.#circle;
    this.#walks += 1;
    let first = -1;
    let left = this.#weighted;
    for (let at = start; left > 0; at = at + 1 === members.length ? 0 : at + 1) {
      const member = members[at] as number;
      if (this.#met[member] === this.#walks) continue;
      this.#met[member] = this.#walks;
      left -= 1;
      if (!this.#fits(member, from, to, fresh)) continue;
      if ((this.#loads[member] as number) < (bounds[member] as number)) return this.#take(member);
      if (first < 0) first = member;
    }
    return this.#take(first);
  }

  #take(member: number): number {
    this.#loads[member] = (this.#loads[member] as number) + 1;
    return member;
  }

  #fits(member: number, from: number, to: number, fresh: boolean): boolean {
    const zone = this.#zones[member];
    for (let at = from; at < to; at++) {
      const other = this.#owners[at] as number;
      if (other === member || (fresh && this.#zones[other] === zone)) return false;
    }
    return true;
  }
}

/** Puts owners that are passed over behind the others, and leaves the order as it is otherwise. */
function demote(owners: Uint16Array, copies: number, members: readonly Member[]): void {
  const rank = (owner: number): number => (members[owner]?.passedOver === true ? 1 : 0);
  for (let at = 0; at < owners.length; at += copies) {
    const some = owners.subarray(at, at + copies);
    some.set([...some].sort((a, b) => rank(a) - rank(b)));
  }
}

/** How many lists of owners are kept for layouts to come. */
const KEPT = 4;
/** The lists that were needed last, by all that decides them. */
const kept = new Map<string, Uint16Array>();
const known = new WeakMap<Layout, Map<Partitioner, Placement>>();

/**
 * The owners of a layout without flaws. Computing them takes each thread of each node some
 * milliseconds, in which its clients wait. So it is done once for each layout, and not at all where
 * a step of the configuration has one that was there before: the one that is being left, or the one
 * that moves have come to.
 */
export function placementOf(layout: Layout, partitioner: Partitioner): Placement {
  let placements = known.get(layout);
  if (placements === undefined) {
    placements = new Map();
    known.set(layout, placements);
  }
  let placement = placements.get(partitioner);
  if (placement === undefined) {
    placement = place(layout, partitioner);
    placements.set(partitioner, placement);
  }
  return placement;
}

function place(layout: Layout, partitioner: Partitioner): Placement {
  const { members, replicas, ranges } = layout;
  const copies = Math.min(replicas, members.filter(({ weight }) => weight > 0).length);
  const deciding = members.map(({ id, weight, zone, passedOver }) => {
    return [id, weight, zone, passedOver];
  });
  const name = JSON.stringify([partitioner, copies, deciding, ranges.map(({ id }) => id)]);
  const owners = kept.get(name) ?? distribute(layout, partitioner, copies);
  kept.delete(name);
  kept.set(name, owners);
  for (const old of kept.keys()) if (kept.size > KEPT) kept.delete(old);
  const partitions = partitioner === 'hash' ? SLOTS : ranges.length;
  return { members, partitions, copies, owners };
}

/** The owners of all partitions, as a placement has them. */
function distribute(layout: Layout, partitioner: Partitioner, copies: number): Uint16Array {
  const { members } = layout;
  const circle = circleOf(members);
  const starts = startsOf(circle, layout, partitioner);
  const zones = zoneNumbers(members);
  const weighted = members.map(({ weight }, at) => ({ weight, zone: zones[at] as number }));
  const zoneCount = zonesOf(weighted);
  const owners = new Uint16Array(starts.length * copies);
  const walk = new Walk(circle, members, zones, owners);
  for (let copy = 0; copy < copies; copy++) {
    const bounds = boundsOf(weighted, starts.length, copy + 1);
    for (let partition = 0; partition < starts.length; partition++) {
      const from = partition * copies;
      const to = from + copy;
      const start = starts[partition] as number;
      owners[to] = walk.next(start, from, to, copy < zoneCount, bounds);
    }
  }
  if (members.some(({ passedOver }) => passedOver)) demote(owners, copies, members);
  return owners;
}

/** The owners of a partition, the first first. */
export function ownersOf(placement: Placement, partition: number): Member[] {
  const { owners, copies, members } = placement;
  const list: Member[] = [];
  for (let at = partition * copies; at < (partition + 1) * copies; at++) {
    list.push(members[owners[at] as number] as Member);
  }
  return list;
}

/** How many partitions each member owns, in their order. */
export function loadsOf(placement: Placement): Uint32Array {
  const loads = new Uint32Array(placement.members.length);
  for (const owner of placement.owners) loads[owner] = (loads[owner] as number) + 1;
  return loads;
}

/** Whether there are partitions all of whose owners are passed over: then the first one is. */
export function isOrphaned({ members, owners, copies }: Placement): boolean {
  return owners.some((owner, at) => at % copies === 0 && members[owner]?.passedOver === true);
}

/** Tells whether a member is one of the owners of a partition, and makes no list of them. */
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
