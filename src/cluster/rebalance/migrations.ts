/**
 * Computes the migrations between two layouts: for each partition that gains an owner, the new
 * owner and its possible sources. Owners that stay receive nothing, which keeps the transfer
 * minimal, unless so few replicas remain that a majority of them could all have missed a write
 * acknowledged by a previous majority. Ranges are cut at the split points of both layouts, so no
 * migration spans a split.
 */
import { SLOTS } from '../../base/slot.js';
import { rangeOf } from '../../topology/partition.js';
import { byOwners, ownedBy, type Placement, placementOf } from '../../topology/placement.js';
import {
  compareKeys,
  type Layout,
  type Member,
  type Partitioner,
} from '../../topology/topology.js';

/** A hash slot, or the key range [`from`, `to`). */
export type Partition =
  | { readonly kind: 'slot'; readonly slot: number }
  | { readonly kind: 'range'; readonly from: Uint8Array; readonly to: Uint8Array | undefined };

/** The transfer of one partition to one owner. */
export interface Migration {
  readonly partition: Partition;
  /** Ids of the previous owners, in order of preference. */
  readonly sources: readonly string[];
  /** Id of the receiving owner. */
  readonly target: string;
  /** Ids of all target owners, sorted and joined for comparison. */
  readonly owners: string;
}

/** Whether a majority of `after` replicas can miss a write held by a majority of `before`. */
function mayMiss(before: number, after: number): boolean {
  const missing = before - (Math.floor(before / 2) + 1);
  return Math.floor(after / 2) + 1 <= missing;
}

function idsOf(owners: readonly Member[]): string[] {
  return owners.map(({ id }) => id);
}

/** Compares the ownership of two placements. */
class PlacementDiff {
  readonly #to: Placement;
  readonly #sourcesOf: (fromIndex: number) => readonly string[];
  readonly #ownersOf: (toIndex: number) => string;
  /** For each member of `to`, by index: whether it owns a given partition of `from`. */
  readonly #ownedBefore: readonly ((partition: number) => boolean)[];
  /** Whether owners that stay must stream too. */
  readonly #includesStayingOwners: boolean;

  constructor(from: Placement, to: Placement) {
    this.#to = to;
    this.#sourcesOf = byOwners(from, idsOf);
    this.#ownersOf = byOwners(to, (owners) => idsOf(owners).sort().join());
    this.#includesStayingOwners = mayMiss(from.copies, to.copies);
    this.#ownedBefore = to.members.map(({ id }) => ownedBy(from, id));
  }

  /** Adds the migrations of a partition that lies in `fromIndex` before and `toIndex` after. */
  add(
    migrations: Migration[],
    partition: () => Partition,
    fromIndex: number,
    toIndex: number,
  ): void {
    const { owners, copies, members } = this.#to;
    for (let at = toIndex * copies; at < (toIndex + 1) * copies; at++) {
      const owner = owners[at] as number;
      const stays = this.#ownedBefore[owner]?.(fromIndex) === true;
      if (stays && !this.#includesStayingOwners) continue;
      const target = (members[owner] as Member).id;
      const sources = this.#sourcesOf(fromIndex);
      const all = this.#ownersOf(toIndex);
      const others = stays ? sources.filter((id) => id !== target) : sources;
      migrations.push({ partition: partition(), sources: others, target, owners: all });
    }
  }
}

/** The migrations from one layout to another, in partition order. */
export function migrationsBetween(
  before: Layout,
  after: Layout,
  partitioner: Partitioner,
): Migration[] {
  const migrations: Migration[] = [];
  const diff = new PlacementDiff(placementOf(before, partitioner), placementOf(after, partitioner));
  if (partitioner === 'hash') {
    for (let slot = 0; slot < SLOTS; slot++) {
      diff.add(migrations, () => ({ kind: 'slot', slot }), slot, slot);
    }
    return migrations;
  }
  const starts = [...before.ranges, ...after.ranges].map(({ from }) => from).sort(compareKeys);
  const cuts = starts.filter(
    (from, at) => at === 0 || compareKeys(starts[at - 1] ?? from, from) < 0,
  );
  for (const [at, from] of cuts.entries()) {
    const partition: Partition = { kind: 'range', from, to: cuts[at + 1] };
    diff.add(
      migrations,
      () => partition,
      rangeOf(before.ranges, from),
      rangeOf(after.ranges, from),
    );
  }
  return migrations;
}

export function isInRange({ from, to }: Partition & { kind: 'range' }, key: Uint8Array): boolean {
  return compareKeys(from, key) <= 0 && (to === undefined || compareKeys(key, to) < 0);
}
