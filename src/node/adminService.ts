/** Runs the admin operations on the main thread. */

import type { ClusterAdmin } from '../admin/admin.js';
import { type NodeStats, shardReportOf } from '../admin/nodeStats.js';
import {
  type AdminArgs,
  type AdminOperation,
  type AdminResult,
  RefusedChange,
} from '../admin/operations.js';
import { peerRpcOf } from '../admin/peerMethods.js';
import { collectClusterCurves, collectClusterMetrics } from '../admin/peerStats.js';
import { NodeScripts } from '../admin/redis/scriptCache.js';
import type { SettingsAdmin } from '../admin/settingsAdmin.js';
import type { StandaloneVersion } from '../admin/versionRaise.js';
import { messageOf } from '../base/errors.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { incompleteReason, isBehind } from '../cluster/replication/completeness.js';
import type { Replicator } from '../cluster/replicator.js';
import { packFamilies } from '../metrics/aggregation.js';
import { curveOfNode } from '../metrics/hitRatioCurve.js';
import { collectNodeMetrics, renderMetrics } from '../metrics/prometheus.js';
import { respActivity } from '../metrics/redis.js';
import {
  type MetricSources,
  type Snapshot,
  takeMonotonicSnapshot,
  takeSnapshot,
} from '../metrics/snapshot.js';
import { recentSection, type StatsDocument, statsDocument } from '../metrics/stats.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import { ChangeError } from '../topology/change.js';
import type { DiagnosticsService } from './diagnosticsService.js';

interface NodeSources extends MetricSources {
  readonly cluster?: ClusterNode | undefined;
}

type Operations = {
  readonly [Name in AdminOperation]: (
    args: AdminArgs<Name>,
  ) => AdminResult<Name> | Promise<AdminResult<Name>>;
};

export class AdminService {
  readonly #scripts = new NodeScripts();
  readonly #diagnostics: DiagnosticsService;
  readonly #settings: SettingsAdmin;
  #sources: NodeSources;
  #admin: ClusterAdmin | undefined;
  #replicator: Replicator | undefined;
  #standalone: StandaloneVersion | undefined;
  /** The counters at the latest CONFIG RESETSTAT. */
  #atRespReset: Snapshot | undefined;
  /** The highest use of memory that the history or INFO has seen. */
  #peakBytes = 0;

  /** The node is treated as standalone until `attachCluster` is called. */
  constructor(
    sources: Omit<MetricSources, 'cluster'>,
    diagnostics: DiagnosticsService,
    settings: SettingsAdmin,
  ) {
    this.#settings = settings;
    this.#sources = sources;
    this.#diagnostics = diagnostics;
    diagnostics.history.start(() => this.#notePeak(takeSnapshot(this.#sources)));
  }

  attachStandalone(version: StandaloneVersion): void {
    this.#standalone = version;
  }

  attachReplicator(peers: Replicator): void {
    this.#sources = { ...this.#sources, peers };
    this.#replicator = peers;
  }

  attachCluster(cluster: ClusterNode, admin: ClusterAdmin): void {
    this.#sources = { ...this.#sources, cluster };
    this.#admin = admin;
    this.#diagnostics.attachCluster(cluster);
    peerRpcOf(cluster).serve('curve', () => curveOfNode(this.#sources));
    peerRpcOf(cluster).serve('metrics', () => packFamilies(this.localMetrics()));
  }

  /** Rejects only with `StatusError`. */
  async handle<Name extends AdminOperation>(
    name: Name,
    args: AdminArgs<Name>,
  ): Promise<AdminResult<Name>> {
    try {
      return await this.#operations[name](args);
    } catch (error) {
      if (error instanceof StatusError) throw error;
      if (error instanceof ChangeError) throw new RefusedChange(error.message);
      throw new StatusError(STATUS.INTERNAL, messageOf(error));
    }
  }

  readonly #operations: Operations = {
    getStatus: () => this.#clusterAdmin.status(),
    listNodes: () => this.#clusterAdmin.nodes(),
    getPartitioning: () => this.#clusterAdmin.partitioning(),
    getReplication: () => this.#clusterAdmin.replication(),
    changeNode: (request) => this.#clusterAdmin.changeNode(request),
    removeNode: ({ id, force }) => this.#clusterAdmin.removeNode(id, force),
    rebalance: (request) => this.#clusterAdmin.rebalance(request),
    recover: (request) => this.#clusterAdmin.recover(request),
    resetShard: (request) => this.#clusterAdmin.resetShards(request),
    raiseVersion: (request) =>
      this.#standalone?.raise(request) ?? this.#clusterAdmin.raiseVersion(request),
    splitRange: (request) => this.#clusterAdmin.splitRange(request),
    getMetrics: async ({ scope }) => {
      const node = scope === 'cluster' ? this.#sources.cluster : undefined;
      return renderMetrics(await collectClusterMetrics(this.localMetrics(), node));
    },
    getStats: async (request) => {
      const stats = this.#stats();
      if (request?.scope !== 'cluster') return stats;
      const cluster = await collectClusterCurves(stats.hit_ratio_curve, this.#sources.cluster);
      return { ...stats, cluster };
    },
    changeSettings: ({ request, origin }) => this.#settings.change(request, origin),
    scanKeys: async (request) => (await this.#diagnostics.load()).keyList.page(request),
    countKeys: async (request) => (await this.#diagnostics.load()).keyList.prefixes(request),
    diagnostics: async (request) => (await this.#diagnostics.load()).collect(request),
    scripts: (request) => this.#scripts.handle(request),
    respScanPlan: async () => (await this.#diagnostics.loadResp()).scanPlan(),
    respKeyPage: async (request) => (await this.#diagnostics.load()).keyList.fetch(request),
    actOnThreads: (action) => this.#diagnostics.actOnThreads(action),
    respAcks: async () => (await this.#diagnostics.loadResp()).acks(),
    respActivity: () => ({
      ...respActivity(this.#notePeak(takeMonotonicSnapshot(this.#sources)), this.#atRespReset),
      runId: this.#sources.store.runId,
      peakBytes: this.#peakBytes,
    }),
    resetRespActivity: () => {
      this.#atRespReset = takeMonotonicSnapshot(this.#sources);
      return null;
    },
  };

  #notePeak(snapshot: Snapshot): Snapshot {
    this.#peakBytes = Math.max(this.#peakBytes, snapshot.store.memory.usedBytes);
    return snapshot;
  }

  get #clusterAdmin(): ClusterAdmin {
    if (this.#admin !== undefined) return this.#admin;
    throw new StatusError(STATUS.UNAVAILABLE, 'this node is standalone and not part of a cluster');
  }

  #stats(): StatsDocument {
    const { cluster, clocks } = this.#sources;
    const incomplete = cluster && incompleteReason(clocks, cluster.view);
    const recent = recentSection(this.#diagnostics.history.latest);
    return { ...statsDocument(this.#sources), recent, incomplete };
  }

  /** The metrics of this node only. */
  readonly localMetrics = (): ReturnType<typeof collectNodeMetrics> =>
    collectNodeMetrics(this.#sources);

  /** The summary that other nodes request for the cluster status. */
  readonly nodeStats = (): NodeStats => {
    const { store, keys, uptimeMs } = takeSnapshot(this.#sources);
    const { cluster, clocks, strong, log } = this.#sources;
    const state = clocks?.replicaState;
    const recovering =
      state !== undefined && cluster !== undefined && isBehind(state, cluster.view);
    const clockIssue = this.#replicator?.clockIssue;
    const raft = {
      instanceId: cluster?.view.instanceId,
      shards: strong?.status().map(shardReportOf),
    };
    const remotes = this.#replicator?.remotes?.reports();
    const memory = {
      memoryBytes: store.memory.usedBytes,
      memoryLimitBytes: store.memory.storeBytes,
    };
    const { latest } = this.#diagnostics.history;
    const load = {
      requestsPerSecond: latest?.requests,
      cpuPercent: latest?.cpu_percent,
      lags: this.#replicator?.lags().map(({ id, ageMs }) => ({ id, ageMs })),
    };
    const diskIssue = log?.issue;
    const isStuck = this.#sources.shared.stuckThreads > 0;
    const threadIssue = isStuck ? 'has a stuck I/O thread, and ignores its peers' : undefined;
    const issues = { clockIssue, diskIssue, threadIssue };
    return { keys, ...memory, ...load, uptimeMs, recovering, ...issues, remotes, ...raft };
  };
}
