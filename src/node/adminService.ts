/**
 * Runs the admin operations on the main thread. It records the node's history from its start, and
 * loads the other diagnostics at their first use.
 */

import { ClusterAdmin } from '../admin/admin.js';
import type { DiagnosticsDeps, NodeDiagnostics } from '../admin/diagnostics/diagnostics.js';
import { History } from '../admin/diagnostics/history.js';
import type { InspectThreads } from '../admin/diagnostics/messages.js';
import { type BackupReport, type NodeStats, shardReportOf } from '../admin/nodeStatsSchemas.js';
import {
  type AdminArgs,
  type AdminOperation,
  type AdminResult,
  RefusedChange,
} from '../admin/operations.js';
import { createPeerRpc } from '../admin/peerCalls.js';
import type { PeerRpc } from '../admin/peerMethods.js';
import { collectClusterCurves, collectClusterMetrics } from '../admin/peerStats.js';
import { QuotaHealth } from '../admin/quotaHealth.js';
import { ClusterScripts } from '../admin/redis/clusterScripts.js';
import { NodeScripts } from '../admin/redis/scriptCache.js';
import type { SettingsAdmin } from '../admin/settingsAdmin.js';
import { StrayKeys } from '../admin/strayKeys.js';
import type { StandaloneVersion } from '../admin/versionRaise.js';
import { systemClock } from '../base/clock.js';
import { databasesIn, maskOfModes } from '../base/databases.js';
import { messageOf } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import { systemRuntime } from '../base/runtime.js';
import { shareRuns } from '../base/sharedRuns.js';
import { sumOf } from '../base/sum.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { incompleteReason, isBehind } from '../cluster/replication/completeness.js';
import { maxLagMs } from '../cluster/replication/peerLag.js';
import type { Forwarder } from '../cluster/transport/forwarder.js';
import { packFamilies } from '../metrics/aggregation.js';
import { databaseSections } from '../metrics/databases.js';
import { curveOfNode } from '../metrics/hitRatioCurve.js';
import { collectNodeMetrics, renderMetrics } from '../metrics/prometheus.js';
import { infoFigures } from '../metrics/redis.js';
import {
  type MetricSources,
  type Snapshot,
  takeMonotonicSnapshot,
  takeSnapshot,
} from '../metrics/snapshot.js';
import { recentSection, type StatsDocument, statsDocument } from '../metrics/stats.js';
import type { DataLog } from '../persistence/dataLog.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import { coversHost } from '../security/tlsFiles.js';
import {
  PointInTimeSource,
  type PointInTimeSourceDeps,
} from '../server/backup/pointInTimeSource.js';
import type { ServerThread } from '../server/serverThread.js';
import { ChangeError } from '../topology/change.js';
import { clientAddressOf, membersOf } from '../topology/topology.js';
import { AdminQueue } from './adminQueue.js';
import type { Supervisor } from './supervisor.js';

/**
 * The status and the partitioning ask every node over the gossip RPC. Each is collected at most
 * once in this time for each node, so a node gets few such requests even if all others collect.
 */
const COLLECTION_MS_PER_NODE = 40;

export interface AdminServiceDeps extends Pick<DiagnosticsDeps, 'logLines'> {
  readonly settings: SettingsAdmin;
  /** The server thread that runs on the main thread. */
  readonly thread: ServerThread;
  readonly askThreads: Supervisor['askAll'];
  readonly askEveryThread: Supervisor['askEvery'];
  readonly backups: () => BackupReport | undefined;
  readonly recorder: PointInTimeSourceDeps['recorder'];
  readonly dataLog: Pick<DataLog, 'syncEvictions'> | undefined;
}
type Operations = {
  readonly [Name in AdminOperation]: (
    args: AdminArgs<Name>,
  ) => AdminResult<Name> | Promise<AdminResult<Name>>;
};

export class AdminService {
  readonly #scripts: NodeScripts;
  readonly #deps: AdminServiceDeps;
  readonly #history: History;
  readonly #strayKeys: StrayKeys;
  readonly #copies: PointInTimeSource;
  readonly #queue = new AdminQueue(systemRuntime);
  readonly #quotaHealth = new QuotaHealth();
  #sources: MetricSources;
  #rpc: PeerRpc | undefined;
  #clusterScripts: ClusterScripts | undefined;
  #admin: ClusterAdmin | undefined;
  #loading: Promise<NodeDiagnostics> | undefined;
  #standalone: StandaloneVersion | undefined;
  /** The counters at the latest CONFIG RESETSTAT. */
  #atRespReset: Snapshot | undefined;
  /** The highest use of memory that the history or INFO has seen. */
  #peakBytes = 0;

  /** The node is treated as standalone until `attachCluster` is called. */
  constructor(sources: MetricSources, deps: AdminServiceDeps) {
    this.#deps = deps;
    const onFlush = (): void => deps.thread.sharedState.countScriptFlush();
    this.#scripts = new NodeScripts(onFlush, deps.thread.limits.tableBytes, sources.info.threads);
    this.#sources = { ...sources, backups: deps.backups };
    const { store, lane, pipeline, view, progress } = deps.thread;
    const parts = { store, lane, pipeline, view, progress, recorder: deps.recorder };
    this.#copies = new PointInTimeSource({ ...systemRuntime, ...parts });
    this.#strayKeys = new StrayKeys({ view, lane, clock: systemClock });
    const lagMs = (): number => maxLagMs(this.#sources.cluster?.data.replicator.lags() ?? []);
    this.#history = new History({
      ...systemRuntime,
      lagMs,
      strayKeys: (it) => this.#countStrayKeys(it),
    });
    this.#history.start(() => this.#sample());
  }

  #sample(): Snapshot {
    const snapshot = takeSnapshot(this.#sources);
    this.#quotaHealth.observe(snapshot.store.databases, systemClock.monotonicMs());
    return this.#notePeak(snapshot);
  }

  #countStrayKeys({ store }: Pick<Snapshot, 'store'>): number {
    return sumOf(this.#strayKeys.among(store.databases), Number);
  }

  attachStandalone(version: StandaloneVersion): void {
    this.#standalone = version;
  }

  attachCluster(node: ClusterNode): void {
    this.#sources = { ...this.#sources, cluster: node };
    const { settings } = this.#deps;
    const stats = (): NodeStats => this.#nodeStats();
    this.#admin = new ClusterAdmin({ ...systemRuntime, node, settings, stats });
    const forwarder = this.#deps.thread.forwarder as Forwarder;
    const hasLostState = (id: string): boolean => node.handover.hasLostState(id);
    const rpc = createPeerRpc({ ...node, forwarder, clock: systemClock, hasLostState });
    this.#rpc = rpc;
    rpc.serve('curve', () => curveOfNode(this.#sources));
    rpc.serve('metrics', () => packFamilies(collectNodeMetrics(this.#sources)));
    rpc.serve('report', async (it) => (await this.#load()).report(it));
    rpc.serve('liveRequests', async (it) => (await this.#load()).liveRequests(it));
    rpc.serve('keyPage', async (request) => (await this.#load()).keyList.nodePage(request));
    // A node without a Redis port serves this too, because the scans of its peers need its keys.
    rpc.serve('scanSource', async () => (await this.#load()).keyList.source());
    const scripts = this.#scripts;
    const { view, gossip } = node;
    const knownIds = () => gossip.members().flatMap(({ id }) => (id === view.self ? [] : id));
    this.#clusterScripts = new ClusterScripts({ ...systemRuntime, scripts, rpc, view, knownIds });
  }

  /** Undefined while the node is standalone. */
  get peerRpc(): PeerRpc | undefined {
    return this.#rpc;
  }

  stop(): void {
    this.#history.stop();
  }

  /** Rejects only with `StatusError`. */
  async handle<Name extends AdminOperation>(
    name: Name,
    args: AdminArgs<Name>,
  ): Promise<AdminResult<Name>> {
    try {
      // Gossip carries the probes and leases that the queue exists to protect.
      if (name !== 'gossip') await this.#queue.admit();
      return await this.#operations[name](args);
    } catch (error) {
      if (error instanceof StatusError) throw error;
      if (error instanceof ChangeError) throw new RefusedChange(error.message);
      throw new StatusError(STATUS.INTERNAL, messageOf(error));
    }
  }

  readonly #operations: Operations = {
    getStatus: this.#collecting(() => this.#clusterAdmin.status()),
    listNodes: () => this.#clusterAdmin.nodes(),
    getPartitioning: this.#collecting(() => this.#clusterAdmin.partitioning()),
    getReplication: () => this.#clusterAdmin.replication(),
    changeNode: (request) => this.#clusterAdmin.changeNode(request),
    removeNode: ({ id, force }) => this.#clusterAdmin.removeNode(id, force),
    rebalance: (request) => this.#clusterAdmin.rebalance(request),
    recover: (request) => this.#clusterAdmin.recover(request),
    resetShard: (request) => this.#clusterAdmin.resetShards(request),
    raiseVersion: (request) =>
      this.#standalone?.raise(request) ?? this.#clusterAdmin.raiseVersion(request),
    setReplicas: (request) => this.#clusterAdmin.setReplicas(request),
    shard: (request) => this.#clusterAdmin.shard(request),
    setLease: (request) => this.#clusterAdmin.setLease(request),
    follow: (request) => this.#clusterAdmin.follow(request),
    promote: (request) => this.#clusterAdmin.promote(request),
    unshard: (request) => this.#clusterAdmin.unshard(request),
    splitRange: (request) => this.#clusterAdmin.splitRange(request),
    getMetrics: async ({ scope }) => {
      const node = scope === 'cluster' ? this.#sources.cluster : undefined;
      const own = collectNodeMetrics(this.#sources);
      return renderMetrics(await collectClusterMetrics(own, node, this.#rpc));
    },
    getStats: async (request) => {
      const stats = this.#stats();
      if (request?.scope !== 'cluster') return stats;
      const node = this.#sources.cluster;
      const cluster = await collectClusterCurves(stats.hit_ratio_curve, node, this.#rpc);
      return { ...stats, cluster };
    },
    changeSettings: ({ request, origin }) => this.#deps.settings.change(request, origin),
    scanKeys: async (request) => (await this.#load()).keyList.page(request),
    countKeys: async (request) => (await this.#load()).keyList.prefixes(request),
    diagnostics: async (request) => (await this.#load()).collect(request),
    getLiveRequests: async (it) => (await this.#load()).collectLiveRequests(it),
    scripts: (request) =>
      this.#clusterScripts?.handle(request) ?? this.#scripts.handle(request, systemClock.nowMs()),
    backupPage: (request) => this.#copies.page(request),
    peerCall: (body) => {
      const rpc = this.#rpc;
      if (rpc === undefined) throw new StatusError(STATUS.UNAVAILABLE);
      return new Promise((resolve) => rpc.respond(body, resolve));
    },
    gossip: (datagram) => {
      this.#sources.cluster?.links.receive(datagram);
      return null;
    },
    syncEvictions: async () => {
      if ((await this.#deps.dataLog?.syncEvictions()) !== false) return null;
      throw new StatusError(STATUS.UNAVAILABLE, 'the resident set could not be saved');
    },
    respScanPlan: async () => (await this.#load()).keyList.plan(),
    respKeyPage: async (request) => (await this.#load()).keyList.fetch(request),
    actOnThreads: async (action) => sumOf(await this.#deps.askEveryThread('act', action), Number),
    respClients: async () => (await this.#deps.askEveryThread('listRespClients', null)).flat(),
    respInfo: (detail) => {
      const sources = this.#sources;
      const now = detail === 'gauges' ? takeSnapshot(sources, []) : takeMonotonicSnapshot(sources);
      return {
        ...infoFigures(this.#notePeak(now), this.#atRespReset, detail),
        policy: sources.info.policy,
        peakBytes: this.#peakBytes,
        requestsPerSecond: this.#history.latest?.requests ?? 0,
      };
    },
    resetRespActivity: () => {
      this.#atRespReset = takeMonotonicSnapshot(this.#sources);
      return null;
    },
  };

  #collecting<Result>(collect: () => Promise<Result>): () => Promise<Result> {
    const countNodes = (): number => this.#sources.cluster?.gossip.members().length ?? 0;
    return shareRuns(systemRuntime, collect, () => COLLECTION_MS_PER_NODE * countNodes());
  }

  #load() {
    this.#loading ??= this.#createDiagnostics();
    return this.#loading;
  }

  async #createDiagnostics() {
    const { NodeDiagnostics } = await import('../admin/diagnostics/diagnostics.js');
    const { settings, thread, logLines, askThreads, askEveryThread } = this.#deps;
    const { store, lane, view, progress } = thread;
    return new NodeDiagnostics({
      ...systemRuntime,
      view,
      incompleteReason: () => incompleteReason(progress, view),
      rpc: () => this.#rpc,
      lane,
      logLines,
      history: this.#history,
      databases: () => this.#databases(),
      readsByPrefix: () => this.#sources.estimator?.readsByPrefix(),
      runId: store.runId,
      maxWork: () => settings.current.config.maxWork,
      settings: () => settings.current.describe(),
      slowlogThresholdMs: () => settings.current.config.slowlogThresholdMs,
      send: (request, callback) => thread.pipeline.callLocal(request, callback),
      pollThreads: (query) => askThreads('pollMonitor', query),
      // A key may be in use on just the thread that is busy.
      inspectThreads: ((topic) =>
        (topic === 'apikeys' ? askEveryThread : askThreads)('inspect', topic)) as InspectThreads,
    });
  }

  #databases(): ReturnType<DiagnosticsDeps['databases']> {
    const { store, quotas, quotaUsage, keyspaceShare } = takeSnapshot(this.#sources);
    const databases = databaseSections(store, quotas);
    const { view } = this.#deps.thread;
    return {
      keyspace_share: keyspaceShare,
      stray_keys: this.#strayKeys.among(store.databases),
      unsharded: databasesIn(view.unsharded),
      durable: databasesIn(view.durable | maskOfModes(quotas, 'noeviction')),
      quota_usage: quotaUsage.map(({ database, usedRatio }) => ({ database, ratio: usedRatio })),
      databases,
    };
  }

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
    const recent = recentSection(this.#history.latest);
    return { ...statsDocument(this.#sources), recent, incomplete };
  }

  #certificateCoversHost(): boolean | undefined {
    const { tls, cluster } = this.#sources;
    const self = membersOf(cluster?.view.topology).find(({ id }) => id === cluster?.view.self);
    const address = self && parseHostPort(clientAddressOf(self));
    return tls && address && coversHost(tls.current, address.host);
  }

  /** The summary that other nodes request for the cluster status. */
  #nodeStats(): NodeStats {
    const { store, keys, keyspaceShare, uptimeMs, quotaUsage } = this.#sample();
    const { cluster, clocks, strong, log, shared } = this.#sources;
    const data = cluster?.data;
    const { latest } = this.#history;
    return {
      keys,
      strayKeys: this.#countStrayKeys({ store }),
      keyspaceShare,
      uptimeMs,
      memoryBytes: store.memory.usedBytes,
      memoryLimitBytes: store.memory.storeBytes,
      requestsPerSecond: latest?.requests,
      cpuPercent: latest?.cpu_percent,
      lags: data?.replicator.lags().map(({ id, ageMs, isBehind }) => ({ id, ageMs, isBehind })),
      recovering: clocks && cluster && isBehind(clocks.replicaState),
      catchUp: data?.repairs.operations.progress.of('catchUp'),
      migration: data?.repairs.operations.progress.of('migration'),
      durableIssue: data?.durable?.status().issue,
      clockIssue: data?.clocks.issue,
      diskIssue: log?.issue,
      certificateCoversHost: this.#certificateCoversHost(),
      ...this.#quotaHealth.report(quotaUsage, systemClock.monotonicMs()),
      threadIssue:
        shared.stuckThreads > 0 ? 'has a stuck I/O thread, and ignores its peers' : undefined,
      backups: this.#deps.backups(),
      remotes: data?.remotes?.reports(),
      instanceId: cluster?.view.instanceId,
      shards: strong?.status().map(shardReportOf),
    };
  }
}
