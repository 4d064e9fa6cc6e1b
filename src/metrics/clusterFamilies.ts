/** Metrics for gossip, the topology and migrations. */
import { SUPPORTED_VERSIONS } from '../base/clusterVersion.js';
import { MS_PER_S } from '../base/durations.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { WAIT_REASONS } from '../cluster/masters/roleState.js';
import { PROBE_BOUNDS_MS } from '../cluster/membership/gossipStats.js';
import { MEMBER_STATES } from '../cluster/membership/member.js';
import { countDegradedPartitions } from '../topology/degradedPartitions.js';
import { clusterVersionOf } from '../topology/versions.js';
import type { ClusterView } from '../topology/view.js';
import { type Family, histogram, labelled, perItem, prefixed, scalar } from './family.js';

const PROBES = 'orlop_gossip_probe_seconds';

function probeDurations({ gossip }: ClusterNode): Family {
  const { buckets, probeMs } = gossip.stats;
  const samples = histogram(
    PROBES,
    {},
    {
      bounds: PROBE_BOUNDS_MS.map((ms) => ms / MS_PER_S),
      counts: Array.from(buckets),
      sum: probeMs / MS_PER_S,
    },
  );
  return {
    name: PROBES,
    help: 'Round-trip time of successful gossip probes',
    type: 'histogram',
    samples,
  };
}

function topologyFamilies({ topology }: ClusterView): Family[] {
  const { version = 0, target, previous } = topology ?? {};
  const { ranges = [], members = [] } = target ?? {};
  const clusterVersion = topology === undefined ? 0 : clusterVersionOf(topology);
  const { highest } = SUPPORTED_VERSIONS;
  return prefixed('orlop_cluster_', [
    scalar('ranges', 'Ranges in the topology; 0 under hash partitioning', ranges.length),
    scalar('topology_version', 'Topology version known to this node; 0 if it has none', version),
    scalar('topology_members', 'Members in the topology', members.length),
    scalar('migrating', '1 if a migration is in progress', previous === undefined ? 0 : 1),
    scalar('version', 'Cluster version known to this node; 0 if it has no cluster', clusterVersion),
    scalar('max_version', 'Highest cluster version that this node supports', highest),
  ]);
}

function rebalanceFamilies({ rebalancer, splitter }: ClusterNode): Family[] {
  const { size, load } = splitter.stats;
  const { total, done, stuck } = rebalancer.report();
  const { bytes, items } = rebalancer.received;
  return [
    labelled('orlop_migration_partitions', 'Partitions migrating to this node, by state', 'state', [
      ['done', done],
      ['stuck', stuck],
      ['pending', total - done - stuck],
    ]),
    scalar('orlop_migration_bytes_total', 'Bytes received by migration', bytes),
    scalar('orlop_migration_items_total', 'Items received by migration', items),
    labelled('orlop_range_splits_total', 'Ranges split by this node, by reason', 'reason', [
      ['size', size],
      ['load', load],
    ]),
  ];
}

/** Uses only this node's view of the members, so that a scrape never waits for a peer. */
export function availabilityFamilies(view: ClusterView): Family[] {
  const isAlive = (id: string): boolean => view.isAlive(id);
  // During a migration, the previous owners have the data.
  const holders = view.previousPlacement ?? view.placement;
  const degraded = holders && countDegradedPartitions(holders, isAlive, []);
  return [
    scalar(
      'orlop_cluster_has_majority',
      '1 if more than half of the members are reachable from this node',
      view.hasMajority ? 1 : 0,
    ),
    labelled(
      'orlop_cluster_degraded_partitions',
      'Partitions of which some or all owners are unreachable from this node',
      'state',
      [
        ['under_replicated', degraded?.underReplicated ?? 0],
        ['unavailable', degraded?.unavailable ?? 0],
      ],
    ),
    scalar(
      'orlop_cluster_lost_copies',
      'Copies of each key that are missing because owners were removed',
      view.topology?.lostCopies ?? 0,
    ),
  ];
}

function gossipFamilies({ gossip, channel: { stats } }: ClusterNode): Family[] {
  const { failedProbes, refutations, malformed } = gossip.stats;
  const { healthScore, overloadFactor, udpFailures } = gossip;
  return prefixed('orlop_gossip_', [
    scalar('failed_probes_total', 'Gossip probes that got no response', failedProbes),
    scalar(
      'refutations_total',
      'Times this node refuted a gossip update about itself',
      refutations,
    ),
    scalar('health_score', 'Lifeguard local health score, from 0 (healthy) to 8', healthScore),
    scalar('overload_factor', 'By how much slow round trips lengthen the timeouts', overloadFactor),
    scalar('udp_failures', 'Live members that do not respond over UDP', udpFailures.size),
    labelled('datagrams_total', 'Gossip datagrams by direction', 'direction', [
      ['received', stats.received],
      ['sent', stats.sent],
    ]),
    labelled('bytes_total', 'Gossip bytes by direction', 'direction', [
      ['received', stats.receivedBytes],
      ['sent', stats.sentBytes],
    ]),
    labelled('refused_total', 'Gossip datagrams rejected, by reason', 'reason', [
      ['malformed', stats.malformed + malformed],
      ['forged', stats.forged],
      ['replayed', stats.replayed],
    ]),
  ]);
}

function waitFamily({ waits: { lastingWait } }: ClusterNode): Family {
  return perItem('reason', Object.keys(WAIT_REASONS), String)(
    'orlop_cluster_wait_seconds',
    'How long this node has waited for its roles, by the present reason; 0 for the first 3 s',
    (reason) => (lastingWait?.waitsFor === reason ? lastingWait.forMs / MS_PER_S : 0),
  );
}

export function clusterFamilies(cluster: ClusterNode): Family[] {
  const members = cluster.gossip.members();
  const byState = perItem('state', MEMBER_STATES, String);
  const countIn = (state: string): number => members.filter((it) => it.state === state).length;
  return [
    byState('orlop_cluster_members', 'Cluster members by gossip state', countIn),
    scalar(
      'orlop_cluster_foreign_nodes',
      'Running nodes of a second cluster with the same name and key',
      cluster.controller.foreignNodes.length,
    ),
    ...rebalanceFamilies(cluster),
    ...topologyFamilies(cluster.view),
    ...availabilityFamilies(cluster.view),
    waitFamily(cluster),
    probeDurations(cluster),
    ...gossipFamilies(cluster),
  ];
}
