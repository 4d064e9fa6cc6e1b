/**
 * The roles of a durable partition's owners, which follow from the topology alone.
 *
 * Let q be a majority of the owners, or 1 if there are two. A write is acknowledged by q in-sync
 * owners, and by both of two. The *sources* are the in-sync owners, filled up to q with those that
 * were demoted last. Writes stop below q in-sync owners, so one of the sources has every
 * acknowledged write, and none has a write that a later master has discarded.
 */
import { databasesIn, storedKey } from '../../base/databases.js';
import { partitionOf, rangeOf } from '../../topology/partition.js';
import { byOwners, placementOf } from '../../topology/placement.js';
import { inSyncOwners, lastInSync } from '../../topology/roles.js';
import { type Layout, type Member, memberOf, type Topology } from '../../topology/topology.js';

/** `size` of the `voters` must have a write. */
export interface Quorum {
  readonly voters: readonly string[];
  readonly size: number;
}

/** The owners under one layout. */
interface Group {
  readonly owners: readonly string[];
  readonly sources: readonly string[];
  readonly quorum: Quorum;
  /** Whether a single source may take over, so that all of them must acknowledge. */
  readonly needsAll: boolean;
  /** Whether an owner would cease to be a source if it were demoted. */
  readonly hasSpare: boolean;
}

/** Partitions with the same owners share one. `owners` includes those of a migration's target. */
export interface ReplicaSet extends Group {
  /** The first source. While it is demoted, it only brings the others up to date. */
  readonly master: string;
  readonly target: Group;
  /** The owners that the master has allowed to become sources by the next topology change. */
  readonly promised: Set<string>;
  /** The quorums of a write: `quorum`, and those that the promises may bring into force. */
  readonly quorums: Quorum[];
}

const idsOf = (members: readonly Member[]): string[] => members.map(({ id }) => id);
const hasData = ({ hasLostData }: Member): boolean => hasLostData !== true;

function groupOf(all: readonly Member[], { target }: Topology): Group {
  const remains = ({ id, demoted }: Member): boolean =>
    !demoted || memberOf(target, id) !== undefined;
  const owners = all.filter(remains);
  const needsAll = all.length <= 2;
  const count = needsAll ? 1 : Math.floor(all.length / 2) + 1;
  const last = lastInSync(all, count).filter(remains);
  // If all of these are gone or empty, an outdated copy is better than none.
  const sources = [last.filter(hasData), lastInSync(owners.filter(hasData), 1)].find(
    ({ length }) => length > 0,
  );
  const voters = idsOf(inSyncOwners(all));
  return {
    owners: idsOf(owners),
    sources: idsOf(sources ?? lastInSync(owners, 1)),
    quorum: {
      voters,
      size: Math.max(1, needsAll ? voters.length : Math.min(count, owners.length)),
    },
    needsAll,
    hasSpare: voters.length > count,
  };
}

function replicaSetOf(previous: Group, target: Group): ReplicaSet {
  const holders = previous.owners.length > 0 ? previous : target;
  return {
    ...holders,
    owners: [...new Set([...holders.owners, ...target.owners])],
    master: holders.sources[0] as string,
    target,
    promised: new Set(),
    quorums: [holders.quorum],
  };
}

/** The slot of the key `bytes[at, end)`, or the id of its range, which a split does not shift. */
export function durablePartitionOf(
  { target, partitioner }: Topology,
  bytes: Uint8Array,
  at = 0,
  end = bytes.length,
): number {
  const index = partitionOf(target, partitioner, bytes, at, end);
  return partitioner === 'hash' ? index : (target.ranges[index]?.id ?? 0);
}

/** By `durablePartitionOf`, for all partitions that can have keys of the `databases`. */
export function replicaSetsOf(topology: Topology, databases: number): Map<number, ReplicaSet> {
  const { target, previous = target, partitioner } = topology;
  const sets = new Map<number, ReplicaSet>();
  if (databases === 0) return sets;
  const groupsIn = (layout: Layout): ((index: number) => Group) =>
    byOwners(placementOf(layout, partitioner), (owners) => groupOf(owners, topology));
  const before = groupsIn(previous);
  const after = groupsIn(target);
  const shared = new Map<Group, Map<Group, ReplicaSet>>();
  const add = (partition: number, from: Group, to: Group): void => {
    const byTarget = shared.get(from) ?? new Map<Group, ReplicaSet>();
    const set = byTarget.get(to) ?? replicaSetOf(from, to);
    shared.set(from, byTarget.set(to, set));
    sets.set(partition, set);
  };
  if (partitioner === 'hash') {
    for (const slot of slotsOf(topology, databases)) add(slot, before(slot), after(slot));
  }
  for (const [index, { id, from }] of target.ranges.entries())
    add(id, before(rangeOf(previous.ranges, from)), after(index));
  return sets;
}

function slotsOf(topology: Topology, databases: number): Iterable<number> {
  const { target } = topology;
  if ((databases & ~(target.unsharded ?? 0)) !== 0)
    return new Array(placementOf(target, 'hash').partitions).keys();
  return databasesIn(databases).map((database) =>
    durablePartitionOf(topology, storedKey(database, Uint8Array.of(0))),
  );
}

/** Whether an owner is a source, or may have become one in a topology that is not known yet. */
export function mayBeSource({ sources, promised }: ReplicaSet, id: string): boolean {
  return sources.includes(id) || promised.has(id);
}

/** Whether the owners for which `has` is true make all quorums of a set. */
export function hasQuorum({ quorums }: ReplicaSet, has: (id: string) => boolean): boolean {
  return quorums.every(({ voters, size }) => voters.filter(has).length >= size);
}
