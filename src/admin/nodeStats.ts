/** The summary of itself that a node gives to its peers. */

import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import type { PeerLag } from '../cluster/replication/peerLag.js';
import type { ShardStatus } from '../cluster/strong/raftGroups.js';
import { isRemoteReport } from './remoteStatus.js';

/** A node's knowledge of one shard of the strong keyspace. */
export interface ShardReport extends Omit<ShardStatus, 'role' | 'isMember' | 'voters'> {
  readonly isLeader: boolean;
}

export function shardReportOf({ role, isMember, voters, ...report }: ShardStatus): ShardReport {
  return { ...report, isLeader: role === 'leader' };
}

type Lag = Pick<PeerLag, 'id' | 'ageMs'>;

/** A node's summary for the cluster status. Sent between nodes as JSON. */
export interface NodeStats {
  readonly keys: number;
  readonly memoryBytes: number;
  readonly memoryLimitBytes?: number | undefined;
  readonly uptimeMs: number;
  /** Both are from the latest sample of the history, and absent before the first. */
  readonly requestsPerSecond?: number | undefined;
  readonly cpuPercent?: number | undefined;
  /** For each peer, the age of the oldest write that it has not acknowledged. */
  readonly lags?: readonly Lag[] | undefined;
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
  /** The condition that the node waits for, while it is being decommissioned. */
  readonly leaveWaitsFor?: string | undefined;
  /** See `RunningSettings.shared`. */
  readonly sharedSettings?: Readonly<Record<string, string>> | undefined;
  /** The safety settings whose values a restart would change. */
  readonly unsavedSettings?: readonly string[] | undefined;
  readonly instanceId?: string | undefined;
  readonly shards?: readonly ShardReport[] | undefined;
  readonly remotes?: readonly RemoteReport[] | undefined;
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0;
}

function areNames(names: unknown): boolean {
  return Array.isArray(names) && names.every((name) => typeof name === 'string');
}

function isLag(value: unknown): value is Lag {
  const { id, ageMs } = (value ?? {}) as Partial<Lag>;
  return typeof id === 'string' && isCount(ageMs);
}

function isShardReport(value: unknown): value is ShardReport {
  const report = (value ?? {}) as Partial<ShardReport>;
  const { shard, generation, term, commitIndex, leaderlessMs, keys, bytes, quotaBytes } = report;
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
  const { memoryLimitBytes, requestsPerSecond, cpuPercent, lags, sharedSettings } = stats;
  return {
    instanceId,
    shards,
    keys,
    memoryBytes,
    uptimeMs,
    recovering: recovering === true,
    ...(isCount(memoryLimitBytes) && { memoryLimitBytes }),
    ...(isCount(requestsPerSecond) && { requestsPerSecond }),
    ...(isCount(cpuPercent) && { cpuPercent }),
    ...(Array.isArray(lags) && { lags: lags.filter(isLag) }),
    ...(stats.mayForgetCluster === true && { mayForgetCluster: true }),
    ...(sharedSettings && areNames(Object.values(sharedSettings)) && { sharedSettings }),
    ...(areNames(stats.unsavedSettings) && { unsavedSettings: stats.unsavedSettings }),
    ...(typeof cluster === 'string' && { cluster }),
    ...(isCount(topologyVersion) && { topologyVersion }),
    ...(typeof clockIssue === 'string' && { clockIssue }),
    ...(typeof stats.leaveWaitsFor === 'string' && { leaveWaitsFor: stats.leaveWaitsFor }),
    ...(typeof diskIssue === 'string' && { diskIssue }),
    ...(Array.isArray(remotes) && { remotes: remotes.filter(isRemoteReport) }),
  };
}
