/**
 * Computes the migrations between two layouts: for each partition that gains an owner, the new
 * owner and its possible sources. Owners that stay receive nothing, which keeps the transfer
 * minimal, unless so few replicas remain that a majority of them could all have missed a write
 * acknowledged by a previous majority. Ranges are cut at the split points of both layouts, so no
 * migration spans a split.
 */
import { rangeOf, splitPointsOf } from './partition.js';
import { byOwners, forEachCommonRun, placementOf } from './placement.js';
import { compareKeys, idsOf, type Layout, type Partitioner, type Topology } from './topology.js';

/** A hash slot, or the key range [`from`, `to`). */
export type Partition =
  | { readonly kind: 'slot'; readonly slot: number }
  | { readonly kind: 'range'; readonly from: Uint8Array; readonly to: Uint8Array | undefined };

/** The transfer of a range, or of `count` consecutive slots, to one owner. */
export interface Migration {
  /** The first. */
  readonly partition: Partition;
  readonly count: number;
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

/** Consecutive partitions with the same owners, and the index of the first before and after. */
interface Piece {
  readonly first: Partition;
  readonly count: number;
  readonly fromIndex: number;
  readonly toIndex: number;
}

function piecesOf(before: Layout, after: Layout, partitioner: Partitioner): Piece[] {
  if (partitioner === 'range') {
    return splitPointsOf(before, after).map((from, at, cuts) => ({
      first: { kind: 'range', from, to: cuts[at + 1] },
      count: 1,
      fromIndex: rangeOf(before.ranges, from),
      toIndex: rangeOf(after.ranges, from),
    }));
  }
  const pieces: Piece[] = [];
  forEachCommonRun(placementOf(before, 'hash'), placementOf(after, 'hash'), (slot, to) => {
    pieces.push({
      first: { kind: 'slot', slot },
      count: to - slot,
      fromIndex: slot,
      toIndex: slot,
    });
  });
  return pieces;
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
  const targetsOf = byOwners(to, idsOf);
  const ownersOf = byOwners(to, (owners) => idsOf(owners).sort().join());
  // Whether owners that stay must stream too. With a lower replication factor they do, so that each
  // write is on a majority of them before the next change relies on that.
  const includesStayingOwners = mayMiss(from.copies, to.copies) || after.replicas < from.copies;
  const migrations: Migration[] = [];
  for (const { first, count, fromIndex, toIndex } of piecesOf(before, after, partitioner)) {
    const sources = sourcesOf(fromIndex);
    for (const target of targetsOf(toIndex)) {
      const stays = sources.includes(target);
      if (stays && !includesStayingOwners) continue;
      const others = stays ? sources.filter((id) => id !== target) : sources;
      migrations.push({
        partition: first,
        count,
        sources: others,
        target,
        owners: ownersOf(toIndex),
      });
    }
  }
  return migrations;
}

const migrationCache = new WeakMap<Topology, readonly Migration[]>();

/** The migrations that a topology requires, memoized. */
export function migrationsOf(topology: Topology): readonly Migration[] {
  const { previous, target, partitioner } = topology;
  if (previous === undefined) return [];
  let migrations = migrationCache.get(topology);
  if (migrations === undefined) {
    migrations = migrationsBetween(previous, target, partitioner);
    migrationCache.set(topology, migrations);
  }
  return migrations;
}

export function partitionsOf({ partition, count }: Migration): Partition[] {
  if (partition.kind === 'range') return [partition];
  return Array.from({ length: count }, (_, n) => ({ kind: 'slot', slot: partition.slot + n }));
}

export function isInRange({ from, to }: Partition & { kind: 'range' }, key: Uint8Array): boolean {
  return compareKeys(from, key) <= 0 && (to === undefined || compareKeys(key, to) < 0);
}
