/** Collects statistics and metrics from the other nodes for cluster-wide views. */

import type { ClusterNode } from '../cluster/clusterNode.js';
import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import type { Contact } from '../cluster/remote/remoteContacts.js';
import type { ShardStatus } from '../cluster/strong/raftGroups.js';
import type { AdminRpc } from '../cluster/transport/adminRpc.js';
import { aggregate, parseFamilies } from '../metrics/aggregation.js';
import type { Family } from '../metrics/family.js';
import { membersOf } from '../topology/topology.js';
import { isRemoteReport } from './remoteStatus.js';

/** A node's knowledge of one shard of the strong keyspace. */
export interface ShardReport extends Omit<ShardStatus, 'role' | 'isMember' | 'voters'> {
  readonly isLeader: boolean;
}

export function shardReportOf({ role, isMember, voters, ...report }: ShardStatus): ShardReport {
  return { ...report, isLeader: role === 'leader' };
}

/** A node's summary for the cluster status. Sent between nodes as JSON. */
export interface NodeStats {
  readonly keys: number;
  readonly memoryBytes: number;
  readonly uptimeMs: number;
  /** How a wrong clock currently impairs the node, if it does. */
  readonly clockIssue?: string | undefined;
  /** Set in a peer's response: its cluster id, or empty if it has no cluster. */
  readonly cluster?: string;
  /** Set in a peer's response: its topology version, or 0 if it has no cluster. */
  readonly topologyVersion?: number;
  /** Whether the node may lack writes that other owners have. */
  readonly recovering?: boolean;
  readonly instanceId?: string | undefined;
  readonly shards?: readonly ShardReport[] | undefined;
  readonly remotes?: readonly RemoteReport[] | undefined;
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0;
}

function isShardReport(value: unknown): value is ShardReport {
  const report = (value ?? {}) as Partial<ShardReport>;
  const { shard, generation, term, commitIndex, leaderlessMs, keys, bytes, quotaBytes } = report;
  const areNames = (names: unknown): boolean =>
    Array.isArray(names) && names.every((name) => typeof name === 'string');
  return (
    [shard, generation, term, commitIndex, leaderlessMs, keys, bytes, quotaBytes].every(isCount) &&
    [report.voterIds, report.learners, [report.leader ?? '']].every(areNames) &&
    typeof report.isLeader === 'boolean'
  );
}

/** Returns undefined if the response is missing or malformed. */
function parseNodeStats(response: unknown): NodeStats | undefined {
  const stats = (response ?? {}) as Partial<NodeStats>;
  const { keys, memoryBytes, uptimeMs, cluster, topologyVersion, recovering, clockIssue } = stats;
  if (!isCount(keys) || !isCount(memoryBytes) || !isCount(uptimeMs)) return undefined;
  const { instanceId = '', shards = [], remotes } = stats;
  if (typeof instanceId !== 'string' || !Array.isArray(shards) || !shards.every(isShardReport))
    return undefined;
  return {
    instanceId,
    shards,
    keys,
    memoryBytes,
    uptimeMs,
    recovering: recovering === true,
    ...(typeof cluster === 'string' && { cluster }),
    ...(isCount(topologyVersion) && { topologyVersion }),
    ...(typeof clockIssue === 'string' && { clockIssue }),
    ...(Array.isArray(remotes) && { remotes: remotes.filter(isRemoteReport) }),
  };
}

/** Fetches statistics by node id, omitting nodes that do not respond in time. */
export async function fetchNodeStats(
  rpc: AdminRpc,
  ids: readonly string[],
): Promise<Map<string, NodeStats>> {
  const responses = await Promise.all(ids.map((id) => rpc.call(id, 'figures', null)));
  const entries = ids.map((id, at) => [id, parseNodeStats(responses[at])] as const);
  return new Map(entries.filter((entry): entry is [string, NodeStats] => entry[1] !== undefined));
}

/** The live peers' last contacts with a remote cluster; undefined unless all of them responded. */
export async function fetchRemoteContacts(
  node: Pick<ClusterNode, 'rpc' | 'view'> | undefined,
  remote: string,
): Promise<Contact[] | undefined> {
  if (node === undefined) return undefined;
  const { rpc, view } = node;
  const members = membersOf(view.topology).map(({ id }) => id);
  const ids = members.filter((id) => id !== view.self && view.isAlive(id));
  const stats = await fetchNodeStats(rpc, ids);
  if (stats.size < ids.length) return undefined;
  const reports = [...stats.values()].flatMap(({ remotes = [] }) => remotes);
  return reports.flatMap(({ name, contact }) => (name === remote && contact ? [contact] : []));
}

/** Aggregates this node's metrics with those of all other members. */
export async function collectClusterMetrics(
  own: readonly Family[],
  node: ClusterNode | undefined,
): Promise<readonly Family[]> {
  if (node === undefined) return own;
  const { rpc, gossip, view } = node;
  const seen = gossip.members().filter(({ state }) => state !== 'left');
  const ids = new Set([...membersOf(view.topology), ...seen].map(({ id }) => id));
  ids.delete(gossip.self.id);
  const others = [...ids].sort().map(async (id) => {
    return { id, families: parseFamilies(await rpc.call(id, 'metrics', null)) };
  });
  return aggregate([{ id: gossip.self.id, families: own }, ...(await Promise.all(others))]);
}
