/**
 * Selects keys for a walk by their partitions. During a migration, ranges are cut at the split
 * points of both layouts. Durable databases are left to their masters.
 */
import { ALL_DATABASES } from '../../base/databases.js';
import { SLOTS } from '../../base/slot.js';
import { bitMask, type Partitioning, type Selection, setBit } from '../../pipeline/walk.js';
import { splitPointsOf } from '../../topology/partition.js';
import { forEachCommonRun } from '../../topology/placement.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';

/** A result of `ClusterView.groupsOf`: the owners that hold the data come first. */
export type MemberGroups = readonly (readonly Member[])[];

/** A routing slot, or the first key of a range. */
export type PartitionFilter = (partition: number | Uint8Array) => boolean;

export function partitionCount({ ranges = [] }: Selection): number {
  return ranges.length || SLOTS;
}

export function selectAll({ topology, unsharded, durable }: ClusterView): Selection & Partitioning {
  const { target, previous = target, partitioner } = topology ?? {};
  const ranges =
    partitioner === 'range' && target && previous ? splitPointsOf(previous, target) : [];
  return { unsharded, ranges, databases: ALL_DATABASES & ~durable };
}

export function selectPartitions(view: ClusterView, isSelected: PartitionFilter): Selection {
  const all = selectAll(view);
  const { ranges } = all;
  const isSet =
    ranges.length === 0 ? isSelected : (n: number) => isSelected(ranges[n] as Uint8Array);
  return { ...all, mask: bitMask(partitionCount(all), isSet) };
}

export function selectByOwners(
  view: ClusterView,
  isSelected: (groups: MemberGroups) => boolean,
): Selection {
  const { placement, previousPlacement = placement } = view;
  if (!placement || !previousPlacement || view.topology?.partitioner === 'range')
    return selectPartitions(view, (it) =>
      isSelected(typeof it === 'number' ? [] : view.groupsOf(it)),
    );
  const mask = new Uint8Array(SLOTS / 8);
  // There are thousands of slots, but few distinct lists of owners.
  const results = new Map<number, boolean>();
  forEachCommonRun(previousPlacement, placement, (from, to) => {
    const before = previousPlacement.representatives[from] as number;
    const owners = before * SLOTS + (placement.representatives[from] as number);
    if (!results.has(owners)) results.set(owners, isSelected(view.groupsOfSlot(from)));
    if (results.get(owners)) for (let slot = from; slot < to; slot++) setBit(mask, slot);
  });
  return { ...selectAll(view), mask };
}

export function isAmong(owners: readonly Member[] | undefined, id: string): boolean {
  return owners?.some((owner) => owner.id === id) === true;
}
