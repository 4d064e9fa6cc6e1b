/**
 * The cluster topology: the members and every other input to placement. Placement is a pure
 * function of it, so nodes and clients with the same topology compute the same owners. Versions are
 * consecutive, and each is agreed by a majority of the previous version's members, unless an
 * operator forces a recovery.
 *
 * During a migration the topology is joint, as in Raft's joint consensus: `previous` holds the
 * layout that partitions are moving from. A key is then owned under both layouts, and a quorum
 * needs a majority in each. Committing the migration drops `previous`.
 */

import {
  FIRST_CLUSTER_VERSION,
  MAX_CLUSTER_VERSION,
  type VersionRange,
} from '../base/clusterVersion.js';
import { ALL_DATABASES } from '../base/databases.js';
import { isAscii, isHex64 } from '../base/fields.js';
import { endpointOf, parseHostPort } from '../base/hosts.js';
import { isMemberId } from '../base/memberId.js';
import type { Partitioner, Strategy } from '../config/config.js';

export type { Partitioner, Strategy };

/** A cluster member. */
export interface Member {
  /** The node name: 1 to 64 characters of `A-Z a-z 0-9 . _ -`. */
  readonly id: string;
  /**
   * Identifies the node's consensus state (16 hex digits), and is persisted with it if there is a
   * disk. A node that returns with a different instance id has lost its promises and cannot vote.
   */
  readonly instanceId: string;
  /** The IP address or host name that peers connect to, and clients by default. */
  readonly host: string;
  readonly port: number;
  /** UDP port for gossip. */
  readonly gossipPort: number;
  /** `HOST:PORT` for clients, if they do not use `host` and `port`. */
  readonly clientAddress?: string;
  /** Failure domain; empty if not configured. */
  readonly zone: string;
  /** Relative share of the partitions. A member with weight 0 is a standby and owns none. */
  readonly weight: number;
  /** A demoted member is ordered after all other owners of a partition. */
  readonly demoted: boolean;
  /** The topology version that demoted it. */
  readonly demotedAt?: number;
  /**
   * The writes that only this member had were given up, so no durable database waits for it. If it
   * returns before the migration has ended, it keeps this mark until it is restored.
   */
  readonly isForgotten?: boolean;
  /** The mask of the databases with the quota policy `noeviction` on this node; absent if none. */
  readonly durable?: number;
  /** The cluster versions that its release supports. Read it with `versionsOf`. */
  readonly versions?: VersionRange;
}

/** A key range of the range partitioner, from `from` up to the start of the next range. */
export interface KeyRange {
  /** Stable id, which determines the range's position on the ring. */
  readonly id: number;
  /** Inclusive lower bound; empty for the first range. */
  readonly from: Uint8Array;
}

/** The inputs to placement. */
export interface Layout {
  /** Sorted by id. */
  readonly members: readonly Member[];
  /** Replication factor. Partitions have fewer owners if there are too few members. */
  readonly replicas: number;
  /** Sorted by key; empty with the `hash` partitioner. */
  readonly ranges: readonly KeyRange[];
  /** The mask of the databases whose keys all have one slot. Absent if none. */
  readonly unsharded?: number;
  /** The mask of those that take no writes while they change sides. Absent if none. */
  readonly resharding?: number;
}

/** One shard of the strong keyspace: the slots whose number modulo the shard count is its index. */
export interface Shard {
  /** The Unix millisecond at which it was created. A reset starts a higher, empty generation. */
  readonly generation: number;
  /** The instance id of the member that starts its Raft group, as the only voter. */
  readonly founder: string;
}

/** One version of the cluster topology. */
export interface Topology {
  /** Random cluster id chosen at bootstrap: 16 hex digits. */
  readonly cluster: string;
  /** Human-readable cluster name. */
  readonly name: string;
  /** 1 at bootstrap, incremented by every change. */
  readonly version: number;
  /** Digest of the preceding version; zeros at bootstrap. */
  readonly previousDigest: string;
  /** The last version that changed the owners or, with primaries, their order. */
  readonly epoch: number;
  readonly strategy: Strategy;
  readonly partitioner: Partitioner;
  readonly target: Layout;
  /** The layout that partitions are migrating from, if a migration is in progress. */
  readonly previous?: Layout | undefined;
  /**
   * How many copies of each key the target layout has lost by the removal of owners; absent if
   * none. It tells a cluster that has shrunk from one that never had `replicas` owners.
   */
  readonly lostCopies?: number;
  /** Their number is fixed at bootstrap. Absent in a cluster without a strong keyspace. */
  readonly shards?: readonly Shard[];
  /** Absent while it is the first. Read it with `clusterVersionOf`. */
  readonly clusterVersion?: number;
  /** The id of the one of two members that is a majority by itself (`castingVote.ts`). */
  readonly castingVote?: string;
  /** Absent until an operator has changed it. */
  readonly lease?: LeaseLength;
  /** Absent if no database follows a remote cluster. A database follows at most one. */
  readonly followed?: readonly FollowedRemote[];
}

/** A remote cluster whose durable databases this one copies, as a standby that takes no writes. */
export interface FollowedRemote {
  readonly name: string;
  /** A mask. */
  readonly databases: number;
}

/** The mask of the databases that follow the remote cluster `name`, or any. */
export function followingOf(topology: Topology | undefined, name?: string): number {
  let mask = 0;
  for (const it of topology?.followed ?? [])
    if ((name ?? it.name) === it.name) mask |= it.databases;
  return mask;
}

/** The length of the masters' lease (`masterLease.ts`). */
export interface LeaseLength {
  readonly ms: number;
  /** The longest that it has ever been, which bounds the grants that a node may have forgotten. */
  readonly longestMs: number;
}

/**
 * The default and the shortest lease equals the lowest allowed `--failure-timeout`. No node is
 * declared dead sooner, whatever its peers' settings, so waiting for it to end delays no failover.
 */
export const MIN_MASTER_LEASE_MS = 2_000;
export const MAX_MASTER_LEASE_MS = 60_000;

export function leaseOf(topology: Topology | undefined): LeaseLength {
  return topology?.lease ?? DEFAULT_LEASE;
}

const DEFAULT_LEASE: LeaseLength = { ms: MIN_MASTER_LEASE_MS, longestMs: MIN_MASTER_LEASE_MS };

/** Maximum number of members. */
export const MAX_MEMBERS = 256;
/** Maximum weight of one member. */
export const MAX_WEIGHT = 1000;
/** Maximum sum of all weights, equal to 655 360 virtual nodes. */
export const MAX_TOTAL_WEIGHT = 4096;
/** Maximum replication factor. */
export const MAX_REPLICAS = 7;
/** Maximum number of shards of the strong keyspace. */
export const MAX_SHARDS = 64;
/** A generation is the upper 42 bits of a version. */
const MAX_GENERATION = 2 ** 42 - 2 ** 32;
/** Maximum number of key ranges. */
export const MAX_RANGES = 1024;
/** Maximum length of a split point. A longer key can be truncated to a prefix. */
export const MAX_SPLIT_BYTES = 128;
/** Maximum length of a zone or cluster name. */
export const MAX_NAME_CHARS = 64;
/** Maximum length of a host. */
export const MAX_HOST_CHARS = 255;
/** The `previousDigest` of the first topology. */
export const NO_DIGEST = '0'.repeat(16);

export const idsOf = (members: readonly Member[]): string[] => members.map(({ id }) => id);

/** The members of both layouts; empty without a topology. */
export function membersOf(topology: Topology | undefined): Member[] {
  const members = new Map<string, Member>();
  for (const layout of [topology?.target, topology?.previous]) {
    for (const member of layout?.members ?? []) {
      if (!members.has(member.id)) members.set(member.id, member);
    }
  }
  return [...members.values()];
}

/** The mask of the durable databases. One member's quota makes a database durable on all. */
export function durableDatabasesOf(topology: Topology | undefined): number {
  return membersOf(topology).reduce((mask, { durable = 0 }) => mask | durable, 0);
}

/** `HOST:PORT` at which clients reach a member. */
export function clientAddressOf({ host, port, clientAddress }: Member): string {
  return clientAddress ?? endpointOf(host, port);
}

function isIntegerIn(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

const isPort = (port: number): boolean => isIntegerIn(port, 1, 65_535);
const isName = (name: string): boolean => isAscii(name) && name.length <= MAX_NAME_CHARS;

function isVersionRange({ lowest, highest }: VersionRange): boolean {
  return (
    isIntegerIn(lowest, FIRST_CLUSTER_VERSION, highest) &&
    isIntegerIn(highest, lowest, MAX_CLUSTER_VERSION)
  );
}

function validateMember(member: Member): string | undefined {
  const { id, instanceId, host, port, gossipPort, zone, weight } = member;
  if (!isMemberId(id)) return `invalid node name ${JSON.stringify(id)}`;
  if (!isHex64(instanceId)) return `instance id of ${id} must be 16 hex digits`;
  if (host === '' || host.length > MAX_HOST_CHARS || !isAscii(host)) {
    return `host of ${id} must be 1 to ${MAX_HOST_CHARS} ASCII characters`;
  }
  if (!isPort(port) || !isPort(gossipPort)) return `ports of ${id} must be 1 to 65535`;
  if (member.clientAddress !== undefined && !parseHostPort(member.clientAddress)?.port) {
    return `client address of ${id} must be HOST:PORT`;
  }
  if (!isName(zone)) return `zone of ${id} must be at most ${MAX_NAME_CHARS} ASCII characters`;
  if (!isIntegerIn(member.durable ?? 1, 1, ALL_DATABASES))
    return `invalid durable databases of ${id}`;
  if (member.versions !== undefined && !isVersionRange(member.versions))
    return `invalid cluster versions of ${id}`;
  return isIntegerIn(weight, 0, MAX_WEIGHT)
    ? undefined
    : `weight of ${id} must be an integer from 0 to ${MAX_WEIGHT}`;
}

function validateMembers(members: readonly Member[]): string | undefined {
  if (!isIntegerIn(members.length, 1, MAX_MEMBERS)) return `expected 1 to ${MAX_MEMBERS} members`;
  let weight = 0;
  for (const [at, member] of members.entries()) {
    const problem = validateMember(member);
    if (problem !== undefined) return problem;
    const before = members[at - 1];
    if (before !== undefined && before.id >= member.id) return 'members must be sorted by id';
    weight += member.weight;
  }
  if (weight === 0) return 'at least one member must have a weight above 0';
  return isIntegerIn(weight, 1, MAX_TOTAL_WEIGHT)
    ? undefined
    : `total member weight exceeds ${MAX_TOTAL_WEIGHT}`;
}

/** Compares two keys bytewise; returns a negative number, zero or a positive number. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  const shared = Math.min(a.length, b.length);
  for (let at = 0; at < shared; at++) {
    const difference = (a[at] as number) - (b[at] as number);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

function validateRanges(ranges: readonly KeyRange[]): string | undefined {
  if (!isIntegerIn(ranges.length, 1, MAX_RANGES)) return `expected 1 to ${MAX_RANGES} ranges`;
  if (ranges[0]?.from.length !== 0) return 'the first range must start at the empty key';
  if (new Set(ranges.map(({ id }) => id)).size < ranges.length) return 'duplicate range id';
  for (const [at, { id, from }] of ranges.entries()) {
    const before = ranges[at - 1];
    if (!isIntegerIn(id, 0, 2 ** 32 - 1)) return `invalid range id ${id}`;
    if (from.length > MAX_SPLIT_BYTES) return `split point exceeds ${MAX_SPLIT_BYTES} bytes`;
    if (before !== undefined && compareKeys(before.from, from) >= 0) {
      return 'split points must be sorted';
    }
  }
  return undefined;
}

function validateLayout(layout: Layout, partitioner: Partitioner): string | undefined {
  if (!isIntegerIn(layout.replicas, 1, MAX_REPLICAS))
    return `expected 1 to ${MAX_REPLICAS} replicas`;
  const maxUnsharded = partitioner === 'hash' ? ALL_DATABASES : 0;
  const masks = [layout.unsharded, layout.resharding];
  if (masks.some((mask) => mask !== undefined && !isIntegerIn(mask, 1, maxUnsharded)))
    return 'invalid unsharded databases';
  if (partitioner === 'range')
    return validateMembers(layout.members) ?? validateRanges(layout.ranges);
  return layout.ranges.length > 0
    ? 'slots cannot have split points'
    : validateMembers(layout.members);
}

function validateShards(shards: readonly Shard[] | undefined): string | undefined {
  if (shards === undefined) return undefined;
  if (!isIntegerIn(shards.length, 1, MAX_SHARDS)) return `expected 1 to ${MAX_SHARDS} shards`;
  const isValid = ({ generation, founder }: Shard): boolean =>
    isIntegerIn(generation, 0, MAX_GENERATION) && isHex64(founder);
  return shards.every(isValid) ? undefined : 'invalid generation or founder of a shard';
}

/** Returns the reason a topology is invalid, or undefined if it is valid. */
export function validateTopology(topology: Topology): string | undefined {
  const { cluster, name, version, previousDigest, epoch, target, previous, partitioner } = topology;
  if (!isHex64(cluster) || !isHex64(previousDigest))
    return 'cluster id and digest must be 16 hex digits';
  if (!isName(name)) return `cluster name must be at most ${MAX_NAME_CHARS} ASCII characters`;
  if (!isIntegerIn(version, 1, Number.MAX_SAFE_INTEGER)) return `invalid version ${version}`;
  if (!isIntegerIn(epoch, 1, version)) return `epoch must be 1 to ${version}`;
  if (!isIntegerIn(topology.lostCopies ?? 0, 0, MAX_REPLICAS - 1)) return 'too many lost copies';
  const { clusterVersion } = topology;
  if (
    clusterVersion !== undefined &&
    !isIntegerIn(clusterVersion, FIRST_CLUSTER_VERSION + 1, MAX_CLUSTER_VERSION)
  )
    return `invalid cluster version ${clusterVersion}`;
  if (previous !== undefined && previous.unsharded !== target.unsharded)
    return 'the unsharded databases cannot change during a migration';
  const { castingVote } = topology;
  if (castingVote !== undefined && (target.members.length !== 2 || !memberOf(target, castingVote)))
    return 'only one of two members can have the casting vote';
  const isFollowable = (it: FollowedRemote): boolean =>
    isName(it.name) && isIntegerIn(it.databases, 1, ALL_DATABASES);
  if (topology.followed?.every(isFollowable) === false) return 'invalid followed remote cluster';
  const { ms, longestMs } = leaseOf(topology);
  if (!isIntegerIn(ms, MIN_MASTER_LEASE_MS, Math.min(longestMs, MAX_MASTER_LEASE_MS)))
    return `the lease must be ${MIN_MASTER_LEASE_MS} to ${MAX_MASTER_LEASE_MS} ms`;
  const problem = validateShards(topology.shards) ?? validateLayout(target, partitioner);
  return problem ?? (previous === undefined ? undefined : validateLayout(previous, partitioner));
}

/** The members that own partitions, which are all but the standbys. */
export function ownersIn({ members }: Pick<Layout, 'members'>): Member[] {
  return members.filter(({ weight }) => weight > 0);
}

/** The number of owners of each partition. */
export function copiesOf(layout: Layout): number {
  return Math.min(layout.replicas, ownersIn(layout).length);
}

/** Whether the members for which a test holds can decide a topology, and grant a lease. */
export function isMajorityIn(
  topology: Topology | undefined,
  test: (id: string) => boolean,
): boolean {
  const holder = topology?.castingVote;
  return holder === undefined ? isMoreThanHalfIn(topology, test) : test(holder);
}

/** Whether a test holds for more than half of the voters, the members of the target layout. */
export function isMoreThanHalfIn(
  topology: Topology | undefined,
  test: (id: string) => boolean,
): boolean {
  const voters = topology?.target.members ?? [];
  return 2 * voters.filter(({ id }) => test(id)).length > voters.length;
}

/** Finds a member by id. */
export function memberOf(layout: Layout, id: string): Member | undefined {
  return layout.members.find((member) => member.id === id);
}

export function isOwnerIn(layout: Layout | undefined, id: string): boolean {
  return layout !== undefined && (memberOf(layout, id)?.weight ?? 0) > 0;
}

/** Whether a member owns partitions only until the migration is committed. */
export function isDraining({ target, previous }: Topology, id: string): boolean {
  return isOwnerIn(previous, id) && !isOwnerIn(target, id);
}
