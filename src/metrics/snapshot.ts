/** The sources of a node's metrics and statistics, and a snapshot that reads each of them once. */

import type { Clock } from '../base/clock.js';
import type { ConsistencyLevel } from '../base/consistencyLevel.js';
import { sumOf } from '../base/sum.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { ReplicationProgress } from '../cluster/shared/replicationProgress.js';
import type { Config } from '../config/config.js';
import type { LogDiskSpace } from '../persistence/dataLog.js';
import { WAL_COUNTERS, type WalCounter, type WalState } from '../persistence/wal/walState.js';
import { readRequests, withMonotonicHits } from '../pipeline/requestStats/requestStats.js';
import {
  COUNTER,
  COUNTER_NAMES,
  type CounterName,
  type SharedState,
  type ThreadCounters,
} from '../pipeline/sharedState.js';
import type { TlsReloader } from '../security/tlsReloader.js';
import type { HitRatioEstimator } from '../store/curve/estimator.js';
import { sumStats } from '../store/stats.js';
import type { Store } from '../store/store.js';
import type { RaftGroups } from '../strong/raftGroups.js';
import { keyspaceShareOf } from '../topology/placement.js';

/** Properties that are constant while a node runs. */
export interface NodeInfo extends Pick<Config, 'threads' | 'memoryBytes' | 'maxValueBytes'> {
  readonly version: string;
  readonly listener: string;
  readonly policy: string;
  readonly startedMs: number;
}

export interface MetricSources {
  readonly store: Store;
  readonly shared: SharedState;
  readonly info: NodeInfo;
  readonly clock: Clock;
  /** Undefined without persistence. */
  readonly log: LogSource | undefined;
  readonly logOutputs?: { droppedLines(): [output: string, lines: number][] };
  readonly defaultLevel?: () => ConsistencyLevel;
  /** Set once gossip has started. */
  readonly cluster?: ClusterNode | undefined;
  /** Clock skew and recovery state. Undefined on a standalone node. */
  readonly clocks?: ReplicationProgress | undefined;
  readonly strong?: Pick<RaftGroups, 'status'> | undefined;
  /** Undefined if `hit-ratio-curve` is off. */
  readonly estimator?: Pick<HitRatioEstimator, 'curve' | 'readsByPrefix'> | undefined;
  /** Undefined without TLS. */
  readonly tls?: Pick<TlsReloader, 'current'> | undefined;
  /** The result is undefined if the node takes no scheduled backups. */
  readonly backups?: () => BackupSource | undefined;
}

export interface BackupSource {
  readonly dueMs: number;
  readonly last?: { readonly startedMs: number; readonly bytes: number } | undefined;
  readonly problem?: string | undefined;
}

export interface LogSource {
  readonly walState: WalState;
  /** Set if the disk tier is enabled. */
  readonly tier?: object | undefined;
  /** See `DataLog.issue`. */
  readonly issue?: string | undefined;
  diskSpace?(): LogDiskSpace | undefined;
}

/** A node's counters at approximately one point in time. */
export type Snapshot = Readonly<ReturnType<typeof takeSnapshot>>;
export type LogSnapshot = ReturnType<typeof snapshotOf>;

/** Names of the data log states, indexed by state number. */
export const LOG_STATES = [
  'running',
  'full',
  'failed',
  'closed',
  'short',
  'abandoned',
  'hung',
] as const;

function snapshotOf({ walState }: LogSource) {
  const stats = WAL_COUNTERS.map((name) => [name, walState.counter(name)] as const);
  return {
    fsync: walState.fsync,
    state: LOG_STATES[walState.status],
    stats: Object.fromEntries(stats) as Record<WalCounter, number>,
  };
}

export function threadCountersOf(shared: SharedState): ThreadCounters[] {
  return Array.from({ length: shared.lanes }, (_, lane) => shared.counters(lane));
}

/** During a migration, the previous owners hold the partitions. */
function ownShareOf({ view }: ClusterNode): number {
  const placement = view.previousPlacement ?? view.placement;
  return placement === undefined ? 0 : keyspaceShareOf(placement, view.self);
}

/** A caller that shows no `requests` passes none, because they take longest to read. */
export function takeSnapshot(sources: MetricSources, requests = readRequests(sources.shared)) {
  const { store, shared, info, clock, log, cluster } = sources;
  const arenas = store.arenaStats();
  const total = sumStats(arenas);
  const threads = threadCountersOf(shared);
  const sums = COUNTER_NAMES.map((name) => [name, sumOf(threads, (it) => it[COUNTER[name]] ?? 0)]);
  return {
    /** Summed over all arenas. */
    store: total,
    arenas,
    quotas: store.quotas,
    quotaUsage: store.quotaUsage,
    /** The requests of clients, summed over all threads. */
    requests,
    /** Without tombstones. */
    keys: Math.max(0, total.items - total.tombstones),
    /** The share of all partitions, from 0 to 1, of which this node holds a copy. */
    keyspaceShare: cluster === undefined ? 1 : ownShareOf(cluster),
    /** Those of clients. */
    connections: shared.connections,
    /** In microseconds. */
    cpu: process.cpuUsage(),
    /** Undefined without a data log. */
    disk: log?.diskSpace?.(),
    uptimeMs: Math.max(0, clock.nowMs() - info.startedMs),
    /** Summed over all threads. Meaningless for event loop delays, which are read per thread. */
    sums: Object.fromEntries(sums) as Record<CounterName, number>,
    log: log && snapshotOf(log),
    /** Whether the disk tier is enabled. */
    tiered: log?.tier !== undefined,
  };
}

/**
 * For a response that shows the counters. A timer must use `takeSnapshot`: it would catch reads
 * that are about to become misses, and leave the hits too high on a node that then falls idle.
 */
export function takeMonotonicSnapshot(sources: MetricSources): Snapshot {
  const snapshot = takeSnapshot(sources);
  return { ...snapshot, requests: withMonotonicHits(snapshot.requests, sources.shared) };
}
