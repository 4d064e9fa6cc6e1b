/** The summary of itself that a node gives to its peers. */

import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import type { ShardStatus } from '../cluster/strong/raftGroups.js';
import { type ConsistencyLevel, isConsistencyLevel } from '../protocol/consistencyLevel.js';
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
  /** How a full or failed disk currently impairs the node, if it does. */
  readonly diskIssue?: string | undefined;
  /** Set while an I/O thread is stuck. Peers never get it, because the node is then silent. */
  readonly threadIssue?: string | undefined;
  /** Set in a peer's response: its cluster id, or empty if it has no cluster. */
  readonly cluster?: string;
  /** Set in a peer's response: its topology version, or 0 if it has no cluster. */
  readonly topologyVersion?: number;
  /** Whether the node may lack writes that other owners have. */
  readonly recovering?: boolean;
  /** Whether the node has neither seeds nor a data directory. */
  readonly mayForgetCluster?: boolean | undefined;
  /** The node's default level. */
  readonly consistency?: ConsistencyLevel | undefined;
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

/** Returns undefined if the response is malformed. */
export function parseNodeStats(response: unknown): NodeStats | undefined {
  const stats = (response ?? {}) as Partial<NodeStats>;
  const { keys, memoryBytes, uptimeMs, cluster, topologyVersion, recovering, clockIssue } = stats;
  if (!isCount(keys) || !isCount(memoryBytes) || !isCount(uptimeMs)) return undefined;
  const { instanceId = '', shards = [], remotes, diskIssue } = stats;
  if (typeof instanceId !== 'string' || !Array.isArray(shards) || !shards.every(isShardReport))
    return undefined;
  return {
    instanceId,
    shards,
    keys,
    memoryBytes,
    uptimeMs,
    recovering: recovering === true,
    ...(stats.mayForgetCluster === true && { mayForgetCluster: true }),
    ...(isConsistencyLevel(stats.consistency) && { consistency: stats.consistency }),
    ...(typeof cluster === 'string' && { cluster }),
    ...(isCount(topologyVersion) && { topologyVersion }),
    ...(typeof clockIssue === 'string' && { clockIssue }),
    ...(typeof diskIssue === 'string' && { diskIssue }),
    ...(Array.isArray(remotes) && { remotes: remotes.filter(isRemoteReport) }),
  };
}
