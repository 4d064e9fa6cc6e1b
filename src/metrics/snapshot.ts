/** The sources of a node's metrics and statistics, and a snapshot that reads each of them once. */

import type { Clock } from '../base/clock.js';
import type { ConsistencyLevel } from '../base/consistencyLevel.js';
import type { Quota } from '../base/databases.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { ReplicationProgress } from '../cluster/replication/replicationProgress.js';
import type { Replicator } from '../cluster/replicator.js';
import type { RaftGroups } from '../cluster/strong/raftGroups.js';
import type { FsyncPolicy } from '../config/config.js';
import type { LogDiskSpace } from '../persistence/dataLog.js';
import { WAL_COUNTERS, type WalCounter, type WalState } from '../persistence/wal/walState.js';
import { readRequests, withMonotonicHits } from '../pipeline/requestStats/requestStats.js';
import type { SeriesStats } from '../pipeline/requestStats/requestTable.js';
import {
  COUNTER,
  COUNTER_NAMES,
  type CounterName,
  type SharedState,
} from '../pipeline/sharedState.js';
import type { HitRatioCurve } from '../protocol/http/hitRatioCurve.js';
import type { TlsReloader } from '../security/tlsReloader.js';
import { type ArenaStats, sumStats } from '../store/stats.js';
import type { Store } from '../store/store.js';
import { keyspaceShareOf } from '../topology/placement.js';

/** Properties that are constant while a node runs. */
export interface NodeInfo {
  readonly version: string;
  readonly listener: string;
  /** Number of I/O threads; 0 means that the main thread serves requests. */
  readonly threads: number;
  readonly policy: string;
  readonly memoryBytes: number;
  readonly maxValueBytes: number;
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
  /** Replication state. Undefined on a standalone node. */
  readonly peers?: Replicator | undefined;
  readonly strong?: Pick<RaftGroups, 'status'> | undefined;
  /** Undefined if `hit-ratio-curve` is off. */
  readonly estimator?: { curve(): HitRatioCurve } | undefined;
  /** Undefined without TLS. */
  readonly tls?: Pick<TlsReloader, 'current'> | undefined;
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
export interface Snapshot {
  /** Summed over all arenas. */
  readonly store: ArenaStats;
  readonly arenas: readonly ArenaStats[];
  readonly quotas: readonly Quota[];
  /** The requests of clients, summed over all threads. */
  readonly requests: readonly SeriesStats[];
  /** Without tombstones. */
  readonly keys: number;
  /** The share of all partitions, from 0 to 1, of which this node holds a copy. */
  readonly keyspaceShare: number;
  /** Those of clients. */
  readonly connections: number;
  /** In microseconds. */
  readonly cpu: NodeJS.CpuUsage;
  /** Undefined without a data log. */
  readonly disk: LogDiskSpace | undefined;
  readonly uptimeMs: number;
  /** Summed over all threads. Meaningless for event loop delays, which are read per thread. */
  readonly sums: Readonly<Record<CounterName, number>>;
  readonly log: LogSnapshot | undefined;
  /** Whether the disk tier is enabled. */
  readonly tiered: boolean;
}

export interface LogSnapshot {
  readonly fsync: FsyncPolicy;
  /** One of `LOG_STATES`. */
  readonly state: string;
  readonly stats: Readonly<Record<WalCounter, number>>;
}

/** Names of the data log states, indexed by state number. */
export const LOG_STATES = ['running', 'full', 'failed', 'closed', 'short', 'abandoned'] as const;

function snapshotOf({ walState }: LogSource): LogSnapshot {
  const stats = WAL_COUNTERS.map((name) => [name, walState.counter(name)] as const);
  return {
    fsync: walState.fsync,
    state: LOG_STATES[walState.status],
    stats: Object.fromEntries(stats) as Record<WalCounter, number>,
  };
}

function sumOf(shared: SharedState, counter: CounterName): number {
  let sum = 0;
  for (let lane = 0; lane < shared.lanes; lane++)
    sum += shared.counters(lane)[COUNTER[counter]] ?? 0;
  return sum;
}

/** During a migration, the previous owners hold the partitions. */
function ownShareOf({ view }: ClusterNode): number {
  const placement = view.previousPlacement ?? view.placement;
  return placement === undefined ? 0 : keyspaceShareOf(placement, view.self);
}

export function takeSnapshot(sources: MetricSources): Snapshot {
  const { store, shared, info, clock, log, cluster } = sources;
  const arenas = store.arenaStats();
  const total = sumStats(arenas);
  const sums = COUNTER_NAMES.map((counter) => [counter, sumOf(shared, counter)] as const);
  return {
    store: total,
    arenas,
    quotas: store.quotas,
    requests: readRequests(shared),
    keys: Math.max(0, total.items - total.tombstones),
    keyspaceShare: cluster === undefined ? 1 : ownShareOf(cluster),
    connections: shared.connections,
    cpu: process.cpuUsage(),
    disk: log?.diskSpace?.(),
    uptimeMs: Math.max(0, clock.nowMs() - info.startedMs),
    sums: Object.fromEntries(sums) as Record<CounterName, number>,
    log: log && snapshotOf(log),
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
