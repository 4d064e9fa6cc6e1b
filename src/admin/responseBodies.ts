/**
 * Response bodies of the admin API for nodes, partitioning and replication. Fields are listed
 * explicitly, so that internal renames cannot change the API.
 */

import { systemClock } from '../base/clock.js';
import type { ConsistencyLevel } from '../base/consistencyLevel.js';
import { MS_PER_S } from '../base/durations.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { DataPlane } from '../cluster/dataPlane.js';
import type { GossipMember } from '../cluster/membership/member.js';
import type { RangeReport } from '../cluster/rebalance/splitPolicy.js';
import type {
  MembersDocument,
  OwnerRun,
  PartitioningDocument,
  PeerDocument,
  RangeDocument,
  ReplicationDocument,
  TopologySummary,
} from '../protocol/http/clusterDocuments.js';
import { ownersOf, type Placement } from '../topology/placement.js';
import type { Topology } from '../topology/topology.js';
import { distributionOf } from './status.js';

function topologySummary({ cluster, version, target, previous }: Topology): TopologySummary {
  const members = target.members.map(({ id, weight }) => ({ id, weight }));
  return {
    cluster,
    version,
    replicas: target.replicas,
    members,
    migrating: previous !== undefined,
  };
}

/** The body of `GET /cache/cluster/nodes`: the members as this node sees them. */
export function nodesDocument({ gossip, cluster, view }: ClusterNode): MembersDocument {
  const nowMs = systemClock.monotonicMs();
  const nodes = gossip.members().map((member: GossipMember) => ({
    id: member.id,
    boot_id: member.bootId,
    host: member.host,
    port: member.port,
    gossip_port: member.gossipPort,
    zone: member.zone,
    weight: member.weight,
    version: member.version,
    incarnation: member.incarnation,
    state: member.state,
    ...(member.suspectedBy && { suspected_by: member.suspectedBy }),
    state_age_ms: Math.round(nowMs - member.sinceMs),
  }));
  nodes.sort((a, b) => (a.id < b.id ? -1 : 1));
  const topology = view.topology && topologySummary(view.topology);
  return { cluster, self: gossip.self.id, nodes, seeds: gossip.seeds(), topology };
}

/** Run-length encodes partition ownership. */
export function ownerRunsOf(placement: Placement): OwnerRun[] {
  const runs: { from: number; to: number; owners: string[] }[] = [];
  for (let partition = 0; partition < placement.partitions; partition++) {
    const owners = ownersOf(placement, partition).map(({ id }) => id);
    const last = runs.at(-1);
    if (last !== undefined && last.owners.join() === owners.join()) last.to = partition;
    else runs.push({ from: partition, to: partition, owners });
  }
  return runs;
}

/** Split points are binary, so they are shown in hex. */
function rangesOf({ target }: Topology, reports: readonly RangeReport[] = []): RangeDocument[] {
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  // Ranges are split but never merged, so an equal count means the same ranges.
  const known = reports.length === target.ranges.length ? reports : [];
  return target.ranges.map(({ id, from }, at) => {
    const { bytes, requestsPerSecond } = known[at] ?? {};
    return { id, from: hex(from), bytes, requests_per_second: requestsPerSecond };
  });
}

/** The part of `GET /cache/partitioning` that says who owns what. */
export function ownershipOf(
  topology: Topology,
  placement: Placement,
  reports?: readonly RangeReport[],
): Omit<PartitioningDocument, 'splitting' | 'migration' | 'rebalance'> {
  const { version, epoch, partitioner } = topology;
  return {
    algorithm: partitioner === 'hash' ? 'consistent-hashing' : 'range',
    topology_version: version,
    epoch,
    migrating: topology.previous !== undefined,
    partitions: placement.partitions,
    copies: placement.copies,
    distribution: distributionOf(placement),
    ...(partitioner !== 'hash' && { ranges: rangesOf(topology, reports) }),
    owners: ownerRunsOf(placement),
  };
}

/** Replication lag, hints and last repair of each peer. */
function peersOf(data: DataPlane, nowMs: number): PeerDocument[] {
  return data.replicator.lags().map(({ id, connected, records, ageMs, hints, hintBytes }) => {
    const last = data.repairs.lastRepairOf(id);
    return {
      id,
      connected,
      lag: { records, seconds: ageMs / MS_PER_S },
      hints: { count: hints, bytes: hintBytes },
      last_repair: last && {
        seconds_ago: Math.round((nowMs - last.endedMs) / MS_PER_S),
        complete: last.complete,
        slots: last.slots,
        repaired: last.items,
      },
    };
  });
}

/**
 * The body of `GET /cache/replication`. `consistency` is this node's default level, and `nowMs` is
 * on the monotonic clock.
 */
export function replicationDocument(
  { topology, placement }: { readonly topology: Topology; readonly placement: Placement },
  data: DataPlane,
  consistency: ConsistencyLevel,
  nowMs: number,
): ReplicationDocument {
  const { runs, equal, slots, keys, items, itemBytes, digestBytes } = data.repairs.stats;
  const { dropped, handedOver, kept } = data.cleanup.stats;
  const { strategy, target, epoch } = topology;
  const { copies } = placement;
  const demoted = target.members.filter((member) => member.demoted).map(({ id }) => id);
  return {
    factor: target.replicas,
    copies,
    strategy,
    epoch,
    demoted,
    consistency,
    recovering: data.repairs.isRecovering,
    peers: peersOf(data, nowMs),
    repairs: { runs, equal, slots, keys, items, item_bytes: itemBytes, digest_bytes: digestBytes },
    cleanup: { dropped, handed_over: handedOver, kept },
  };
}
