/**
 * The roles and quorums of a durable partition's owners, which follow from the topology alone.
 * docs/internals/cluster.md#quorums has the protocol.
 *
 * A write needs a majority of all owners, and a takeover the answers of a majority that has kept
 * its data. So the two always have an owner in common. Two owners are the exception, because one
 * must be able to go on alone: a write needs those that are in sync, as in Kafka.
 */
import { databasesIn, storedKey } from '../base/databases.js';
import { partitionOf, rangeOf } from './partition.js';
import { byOwners, placementOf } from './placement.js';
import { inSyncOwners } from './roles.js';
import {
  durableDatabasesOf,
  idsOf,
  type Layout,
  type Member,
  memberOf,
  type Topology,
} from './topology.js';

/** `size` of the `voters` must have a write. */
export interface Quorum {
  readonly voters: readonly string[];
  readonly size: number;
}

/** The owners under one layout. */
export interface Group {
  /** In placement order, without those that were removed and forgotten. */
  readonly owners: readonly string[];
  readonly inSync: readonly string[];
  /** The owners that have returned after they were forgotten, and have yet to catch up. */
  readonly forgotten: readonly string[];
  /** Of all owners that the layout names. */
  readonly majority: number;
  /** Whether there are at most two, so that a write needs all that are in sync. */
  readonly needsAll: boolean;
  readonly quorum: Quorum;
}

/** Partitions with the same owners share one. */
export interface ReplicaSet {
  /** The owners that have the data: the previous ones during a migration. */
  readonly holders: Group;
  readonly target: Group;
  /** Those of both groups. */
  readonly owners: readonly string[];
  /** The first holder. While it is demoted, it only brings the others up to date. */
  readonly master: string;
  /** The quorums of a write: the holders', and those that the master has promised. */
  readonly quorums: Quorum[];
}

function groupOf(all: readonly Member[], { target }: Topology): Group {
  const remaining = all.filter(({ id, isForgotten }) => !isForgotten || memberOf(target, id));
  const owners = idsOf(remaining);
  const inSync = idsOf(inSyncOwners(all));
  const forgotten = idsOf(remaining.filter(({ isForgotten }) => isForgotten));
  const majority = Math.floor(all.length / 2) + 1;
  const needsAll = all.length <= 2;
  const voters = needsAll ? inSync : owners;
  const size = Math.max(1, needsAll ? voters.length : Math.min(majority, voters.length));
  return { owners, inSync, forgotten, majority, needsAll, quorum: { voters, size } };
}

/**
 * Whether an owner is in sync or, if too few are, one of those that were demoted last. Together
 * they have every write that a quorum has acknowledged. An owner that left earlier adds nothing,
 * and may have keys whose deletes it has missed. A forgotten owner has lost its data.
 */
export function isAmongLastInSync(topology: Topology, group: Group, id: string): boolean {
  const { owners, inSync, forgotten, majority, needsAll } = group;
  if (inSync.includes(id)) return true;
  const layout = topology.previous ?? topology.target;
  const demotedAt = (it: string): number => memberOf(layout, it)?.demotedAt ?? 0;
  const demoted = owners.filter((it) => !inSync.includes(it) && !forgotten.includes(it));
  const missing = Math.max(0, (needsAll ? 1 : majority) - inSync.length);
  return demoted
    .sort((a, b) => demotedAt(b) - demotedAt(a))
    .slice(0, missing)
    .includes(id);
}

function replicaSetOf(previous: Group, target: Group): ReplicaSet {
  const holders = previous.owners.length > 0 ? previous : target;
  const { owners, forgotten, quorum } = holders;
  return {
    holders,
    target,
    owners: [...new Set([...owners, ...target.owners])],
    master: owners.find((id) => !forgotten.includes(id)) ?? (owners[0] as string),
    quorums: [quorum],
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

/**
 * Whether the owners that have answered a takeover have every acknowledged write that still exists.
 * `isComplete` says that an owner has lost none of those that it had.
 */
export function mayTakeOver(
  { owners, inSync, forgotten, majority, needsAll }: Group,
  hasAnswered: (id: string) => boolean,
  isComplete: (id: string) => boolean,
): boolean {
  if (owners.every(hasAnswered)) return true;
  const counts = (id: string): boolean =>
    hasAnswered(id) && isComplete(id) && !forgotten.includes(id);
  if (needsAll) return inSync.length > 0 && inSync.every(counts);
  return owners.filter(counts).length >= majority;
}

/** Whether each acknowledged write is sure to be on an owner that `isComplete`. */
export function haveAllWrites(
  { quorum, forgotten, majority, needsAll }: Group,
  isComplete: (id: string) => boolean,
): boolean {
  const complete = quorum.voters.filter((id) => isComplete(id) && !forgotten.includes(id));
  return complete.length >= (needsAll ? 1 : majority);
}

/**
 * Whether a member may have the only copy of an acknowledged write, if it and those that are not
 * `isUp` never return. A demoted member may have lost its data, and so is not relied on.
 */
export function mayHaveOnlyCopy(
  topology: Topology,
  id: string,
  isUp: (id: string) => boolean,
): boolean {
  const sets = new Set(replicaSetsOf(topology, durableDatabasesOf(topology)).values());
  const hasAnswered = (other: string): boolean => other !== id && isUp(other);
  return [...sets].some(
    ({ holders }) =>
      holders.owners.includes(id) &&
      !mayTakeOver(holders, hasAnswered, (other) => holders.inSync.includes(other)),
  );
}

/** Whether the owners for which `has` is true make all quorums of a set. */
export function hasQuorum({ quorums }: ReplicaSet, has: (id: string) => boolean): boolean {
  return quorums.every(({ voters, size }) => voters.filter(has).length >= size);
}
