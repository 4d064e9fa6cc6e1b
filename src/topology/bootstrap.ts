/**
 * Cluster bootstrap: a node's parameters for it, and the first topology.
 * `metadata/bootstrapGate.ts` decides when a node may take part.
 */

import { FIRST_CLUSTER_VERSION, supports } from '../base/clusterVersion.js';
import { withFirstHolder } from './castingVote.js';
import { digestOf } from './murmur.js';
import {
  type KeyRange,
  type Member,
  NO_DIGEST,
  type Topology,
  validateTopology,
} from './topology.js';
import { highestCommonVersion, versionsOf } from './versions.js';

/** Settings that are chosen when the cluster is created. */
export interface BootstrapSettings extends Pick<Topology, 'name' | 'strategy' | 'partitioner'> {
  readonly replicas: number;
  /** The mask of the unsharded databases. Without it, they follow from the voters' Redis ports. */
  readonly unsharded?: number | undefined;
  /** The number of shards of the strong keyspace, and their first generation. */
  readonly shards?: { readonly count: number; readonly generation: number };
  /** The cluster version to start with, unless a node is too old for it. Default: the first. */
  readonly clusterVersion?: number;
}

/** How a node finds the others and they find it, apart from its seed list. */
export interface DynamicBootstrap {
  /** `--bootstrap-expect`: the least number of nodes that bootstrap together, listed or not. */
  readonly expect?: number | undefined;
  /** Whether seeds come from a discovery provider. Without `expect`, the node then only joins. */
  readonly hasDynamicSeeds?: boolean;
  /** Whether the node keeps its cluster state across restarts. */
  readonly isDurable?: boolean;
  /** Whether its gossip port is chosen anew at each start, so that no former peer can find it. */
  readonly hasRandomPort?: boolean;
}

/** One node's bootstrap parameters. */
export interface Bootstrap extends DynamicBootstrap {
  /** Seed addresses as `@host:port`, deduplicated and sorted. */
  readonly seeds: readonly string[];
  /** Digest of the seeds and settings. Only nodes with the same digest bootstrap together. */
  readonly group: string;
  /** This node's seed address. A node that is not a seed only joins an existing cluster. */
  readonly self: string | undefined;
  /** The cluster id to use if this node's proposal is chosen: 16 hex digits. */
  readonly cluster: string;
  readonly settings: BootstrapSettings;
}

/**
 * Builds the bootstrap parameters; `cluster` is a random id. The name, strategy, partitioner and
 * unsharded databases are part of the group digest, so nodes that disagree on them do not bootstrap
 * together. All nodes with `expect` share one Paxos instance instead, so that none forgets its vote
 * when it restarts with other seeds or settings.
 */
export function createBootstrap(
  addresses: readonly string[],
  self: string | undefined,
  cluster: string,
  settings: BootstrapSettings,
  dynamic: DynamicBootstrap = {},
): Bootstrap {
  const seeds = [...new Set(addresses)].sort();
  const { name, strategy, partitioner, unsharded } = settings;
  const inputs = [seeds, name, strategy, partitioner, ...(unsharded ? [unsharded] : [])];
  const text = dynamic.expect === undefined ? JSON.stringify(inputs) : name;
  const group = digestOf(new TextEncoder().encode(text));
  return { seeds, group, self, cluster, settings, ...dynamic };
}

/** Whether this node votes in the bootstrap as an entry of its seed list. */
export function isListedSeed({ self, expect, hasDynamicSeeds }: Bootstrap): boolean {
  return self !== undefined && expect === undefined && !hasDynamicSeeds;
}

/** Whether this node was given any node to contact. */
export function hasOtherSeeds({ seeds, self, hasDynamicSeeds }: Bootstrap): boolean {
  return hasDynamicSeeds === true || seeds.length !== 1 || seeds[0] !== self;
}

/** The version of a cluster's first topology. */
export const INITIAL_VERSION = 1;
/** The initial range, which covers all keys. */
const FULL_RANGE: KeyRange = { id: 0, from: new Uint8Array(0) };

/**
 * Builds the first topology from the nodes that promised. Of nodes with the same name, only one is
 * included, and none that is too new for the others. Returns undefined if the result is invalid,
 * for example if all weights are 0.
 */
export function initialTopology(
  bootstrap: Bootstrap,
  promisers: readonly Member[],
  unsharded = bootstrap.settings.unsharded ?? 0,
): Topology | undefined {
  const { cluster, settings } = bootstrap;
  const { name, strategy, partitioner, replicas } = settings;
  const { clusterVersion: wanted = FIRST_CLUSTER_VERSION } = settings;
  const clusterVersion = Math.min(wanted, highestCommonVersion(promisers));
  const compatible = promisers.filter((member) => supports(versionsOf(member), clusterVersion));
  const byId = new Map(compatible.map((member) => [member.id, member]));
  const members = [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  const ranges = partitioner === 'range' ? [FULL_RANGE] : [];
  const start = { version: INITIAL_VERSION, previousDigest: NO_DIGEST, epoch: INITIAL_VERSION };
  const target = { members, replicas, ranges, ...(unsharded !== 0 && { unsharded }) };
  const owners = members.filter(({ weight }) => weight > 0);
  const { count = 0, generation = 0 } = settings.shards ?? {};
  const shards = Array.from({ length: count }, (_, shard) => {
    return { generation, founder: owners[shard % owners.length]?.instanceId ?? '' };
  });
  const head = { cluster, name, ...start, strategy, partitioner, target };
  const first = {
    ...head,
    ...(count > 0 && { shards }),
    ...(clusterVersion > FIRST_CLUSTER_VERSION && { clusterVersion }),
  };
  return validateTopology(first) === undefined ? withFirstHolder(first) : undefined;
}
