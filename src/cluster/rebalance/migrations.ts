/**
 * Computes the migrations between two layouts: for each partition that gains an owner, the new
 * owner and its possible sources. Owners that stay receive nothing, which keeps the transfer
 * minimal, unless so few replicas remain that a majority of them could all have missed a write
 * acknowledged by a previous majority. Ranges are cut at the split points of both layouts, so no
 * migration spans a split.
 */
import { SLOTS } from '../../base/slot.js';
import { rangeOf, splitPointsOf } from '../../topology/partition.js';
import { byOwners, ownedBy, placementOf } from '../../topology/placement.js';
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

/** A partition, and the indexes of the partitions in which it lies before and after. */
type Piece = readonly [partition: Partition, fromIndex: number, toIndex: number];

function* piecesOf(before: Layout, after: Layout, partitioner: Partitioner): Generator<Piece> {
  if (partitioner === 'hash') {
    for (let slot = 0; slot < SLOTS; slot++) yield [{ kind: 'slot', slot }, slot, slot];
    return;
  }
  const cuts = splitPointsOf(before, after);
  for (const [at, from] of cuts.entries()) {
    const partition: Partition = { kind: 'range', from, to: cuts[at + 1] };
    yield [partition, rangeOf(before.ranges, from), rangeOf(after.ranges, from)];
  }
}

/** The migrations from one layout to another, in partition order. */
export function migrationsBetween(
  before: Layout,
  after: Layout,
  partitioner: Partitioner,
): Migration[] {
  const from = placementOf(before, partitioner);
  const to = placementOf(after, partitioner);
  const sourcesOf = byOwners(from, idsOf);
  const ownersOf = byOwners(to, (owners) => idsOf(owners).sort().join());
  // For each member of `to`, by index: whether it owns a given partition of `from`.
  const ownedBefore = to.members.map(({ id }) => ownedBy(from, id));
  // Whether owners that stay must stream too.
  const includesStayingOwners = mayMiss(from.copies, to.copies);
  const migrations: Migration[] = [];
  for (const [partition, fromIndex, toIndex] of piecesOf(before, after, partitioner)) {
    for (let at = toIndex * to.copies; at < (toIndex + 1) * to.copies; at++) {
      const owner = to.owners[at] as number;
      const stays = ownedBefore[owner]?.(fromIndex) === true;
      if (stays && !includesStayingOwners) continue;
      const target = (to.members[owner] as Member).id;
      const sources = sourcesOf(fromIndex);
      const others = stays ? sources.filter((id) => id !== target) : sources;
      migrations.push({ partition, sources: others, target, owners: ownersOf(toIndex) });
    }
  }
  return migrations;
}

export function isInRange({ from, to }: Partition & { kind: 'range' }, key: Uint8Array): boolean {
  return compareKeys(from, key) <= 0 && (to === undefined || compareKeys(key, to) < 0);
}
