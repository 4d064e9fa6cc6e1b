/** The summary of itself that a node gives to its peers. */
import { z } from 'zod';
import type { RemoteReport } from '../cluster/remote/remoteCluster.js';
import type { DocumentOf } from '../protocol/http/responseSchemas.js';
import type { ShardStatus } from '../strong/raftGroups.js';
import { isRemoteReport } from './remoteStatus.js';

const count = z.number().min(0);
const names = z.array(z.string());

/** A field that counts as absent if it is malformed. */
const lenient = <Field extends z.ZodType>(field: Field) => field.optional().catch(undefined);

/** A list without its malformed items. */
const listOf = <Item>(item: z.ZodType<Item>) =>
  z.array(lenient(item)).transform((items) => items.filter((it) => it !== undefined));

/** The other fields are those of `ShardStatus`. */
const SHARD_REPORT = z.object({
  isLeader: z.boolean(),
  shard: count,
  generation: count,
  leader: z.string().optional(),
  term: count,
  commitIndex: count,
  voterIds: names,
  learners: names,
  leaderlessMs: count,
  keys: count,
  bytes: count,
  quotaBytes: count,
});

/** A node's knowledge of one shard of the strong keyspace. */
export type ShardReport = DocumentOf<typeof SHARD_REPORT>;

export function shardReportOf({ role, isMember, voters, ...report }: ShardStatus): ShardReport {
  return { ...report, isLeader: role === 'leader' };
}

const WORK_PROGRESS = z.object({ share: count, remainingMs: count.optional() });

const BACKUP_REPORT = z.object({
  /** A node is unavailable while it stops, or while another call of it uses the target. */
  state: z.enum(['idle', 'running', 'unavailable']),
  /** When the next backup is due, as a Unix time. It is in the past until one has succeeded. */
  dueMs: count,
  /** The newest backup of any node. */
  last: z.object({ location: z.string(), startedMs: count, bytes: count }).optional(),
  /** The latest of this node's attempts since then, and their number. */
  failure: z.object({ atMs: count, count, reason: z.string() }).optional(),
  /** The reason of that failure, or else why the node cannot list the target. */
  problem: z.string().optional(),
});

/** A node's knowledge of the scheduled backups. */
export type BackupReport = DocumentOf<typeof BACKUP_REPORT>;

const NODE_STATS = z.object({
  keys: count,
  /** See `StrayKeys`. */
  strayKeys: lenient(count),
  /** By the same topology as `strayKeys`, which may not be that of the node that asks. */
  keyspaceShare: lenient(count),
  memoryBytes: count,
  memoryLimitBytes: lenient(count),
  uptimeMs: count,
  /** Both are from the latest sample of the history, and absent before the first. */
  requestsPerSecond: lenient(count),
  cpuPercent: lenient(count),
  /** See `PeerLag`. */
  lags: lenient(listOf(z.object({ id: z.string(), ageMs: count, isBehind: lenient(z.boolean()) }))),
  /** How a wrong clock currently impairs the node, if it does. */
  clockIssue: lenient(z.string()),
  /** See `linkIssuesOf`. */
  linkIssues: lenient(listOf(z.string())),
  /** See `WaitReporter.issue`. */
  roleIssue: lenient(z.string()),
  /** Whether the node is demoted, but only waits for its restoration. */
  hasCaughtUp: lenient(z.boolean()),
  /** The reasons why durable databases wait on this master. */
  durableIssue: lenient(z.string()),
  /** How a full or failed disk currently impairs the node, if it does. */
  diskIssue: lenient(z.string()),
  /** Whether the node's TLS certificate is valid for the host that clients are told. */
  certificateCoversHost: lenient(z.boolean()),
  /** See `QuotaHealth`. */
  quotaIssues: lenient(listOf(z.string())),
  quotaWarnings: lenient(listOf(z.string())),
  /** Set while an I/O thread is stuck. Peers never get it, because the node is then silent. */
  threadIssue: lenient(z.string()),
  /** Set in a peer's response: its cluster id, or empty if it has no cluster. */
  cluster: lenient(z.string()),
  /** Set in a peer's response: its topology version, or 0 if it has no cluster. */
  topologyVersion: lenient(count),
  /** Whether the node may lack writes that other owners have. */
  recovering: lenient(z.boolean()),
  /** See `TransferProgress`. */
  catchUp: lenient(WORK_PROGRESS),
  migration: lenient(WORK_PROGRESS),
  /** Whether the node has neither seeds nor a data directory. */
  mayForgetCluster: lenient(z.boolean()),
  /** The condition that the node waits for, while it is being decommissioned. */
  leaveWaitsFor: lenient(z.string()),
  /** Whether the node is leaving or has left, and so does not ask for admission. */
  isDecommissioned: lenient(z.boolean()),
  /** See `RunningSettings.shared`. */
  sharedSettings: lenient(z.record(z.string(), z.string())),
  /** The safety settings whose values a restart would change. */
  unsavedSettings: lenient(names),
  /** A warning for each bootstrap setting that differs from the topology. */
  ignoredSettings: lenient(z.array(z.string())),
  instanceId: z.string().optional(),
  shards: z.array(SHARD_REPORT).optional(),
  /** Absent if the node has no `backup-target`. */
  backups: lenient(BACKUP_REPORT),
  remotes: lenient(listOf(z.custom<RemoteReport>(isRemoteReport))),
});

/** A node's summary for the cluster status. Sent between nodes as JSON. */
export type NodeStats = DocumentOf<typeof NODE_STATS>;

/** Returns undefined if the response is malformed. */
export const parseNodeStats = (response: unknown): NodeStats | undefined =>
  NODE_STATS.safeParse(response).data;
