/**
 * What has to move from one layout to the next: for each partition that gets an owner, who that is
 * and from whom it can have the data. Nothing moves between owners that stay, so the bytes are the
 * least there can be; unless so few are left that all of them may have missed what a majority of
 * the former owners has. Ranges of both layouts are cut where either of them is, so that no move
 * spans a split.
 */
import { SLOTS } from '../../base/slot.js';
import {
  compareKeys,
  type Layout,
  type Member,
  type Partitioner,
} from '../topology/configuration.js';
import { rangeOf } from '../topology/partition.js';
import { ownedBy, ownersOf, type Placement, placementOf } from '../topology/placement.js';

/** A slot, or the keys from `from` up to, but without, `to`. */
export type Stretch =
  | { readonly kind: 'slot'; readonly slot: number }
  | { readonly kind: 'range'; readonly from: Uint8Array; readonly to: Uint8Array | undefined };

/** One partition on its way to one owner. */
export interface Move {
  readonly stretch: Stretch;
  /** Ids of the owners that have it, the first to ask first. */
  readonly sources: readonly string[];
  /** The id of the owner that gets it. */
  readonly target: string;
  /** Who is to own it in the end: their ids in one text. */
  readonly owners: string;
}

/** Whether a majority of so few owners may lack what a majority of the former ones has. */
function mayMiss(before: number, after: number): boolean {
  const lacking = before - (Math.floor(before / 2) + 1);
  return Math.floor(after / 2) + 1 <= lacking;
}

function idsOf(placement: Placement, partition: number): string[] {
  return ownersOf(placement, partition).map(({ id }) => id);
}

/** Two placements, and what the later one's members own in the former one. */
class Passage {
  readonly #from: Placement;
  readonly #to: Placement;
  /** By the place of a member among those of `to`, whether it owns a partition of `from`. */
  readonly #had: readonly ((partition: number) => boolean)[];
  /** Those who stay get something, too. */
  readonly #forAll: boolean;

  constructor(from: Placement, to: Placement) {
    this.#from = from;
    this.#to = to;
    this.#forAll = mayMiss(from.copies, to.copies);
    this.#had = to.members.map(({ id }) => ownedBy(from, id));
  }

  /** Adds the moves of a stretch, which is or lies in the partitions `old` and `now`. */
  add(moves: Move[], stretch: () => Stretch, old: number, now: number): void {
    const { owners, copies, members } = this.#to;
    let sources: string[] | undefined;
    let all = '';
    for (let at = now * copies; at < (now + 1) * copies; at++) {
      const owner = owners[at] as number;
      const stays = this.#had[owner]?.(old) === true;
      if (stays && !this.#forAll) continue;
      const target = (members[owner] as Member).id;
      if (sources === undefined) {
        sources = idsOf(this.#from, old);
        all = idsOf(this.#to, now).sort().join();
      }
      const others = stays ? sources.filter((id) => id !== target) : sources;
      moves.push({ stretch: stretch(), sources: others, target, owners: all });
    }
  }
}

/** The moves from one layout to another, in the order of the partitions. */
export function movesBetween(before: Layout, after: Layout, partitioner: Partitioner): Move[] {
  const moves: Move[] = [];
  const passage = new Passage(placementOf(before, partitioner), placementOf(after, partitioner));
  if (partitioner === 'hash') {
    for (let slot = 0; slot < SLOTS; slot++) {
      passage.add(moves, () => ({ kind: 'slot', slot }), slot, slot);
    }
    return moves;
  }
  const froms = [...before.ranges, ...after.ranges].map(({ from }) => from).sort(compareKeys);
  const cuts = froms.filter((from, at) => at === 0 || compareKeys(froms[at - 1] ?? from, from) < 0);
  for (const [at, from] of cuts.entries()) {
    const stretch: Stretch = { kind: 'range', from, to: cuts[at + 1] };
    passage.add(moves, () => stretch, rangeOf(before.ranges, from), rangeOf(after.ranges, from));
  }
  return moves;
}

/** Whether a key lies in a stretch of the order of keys. */
export function isWithin({ from, to }: Stretch & { kind: 'range' }, key: Uint8Array): boolean {
  return compareKeys(from, key) <= 0 && (to === undefined || compareKeys(key, to) < 0);
}
