/** Handles admin requests on the main thread: metrics, stats, diagnostics and the cluster API. */

import type { ClusterAdmin } from '../admin/admin.js';
import { collectClusterMetrics, type NodeStats, shardReportOf } from '../admin/nodeStats.js';
import type { AdminResponse } from '../admin/operations.js';
import { errorResponse, jsonResponse } from '../admin/operations.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { incompleteReason, isBehind } from '../cluster/replication/completeness.js';
import type { Replicator } from '../cluster/replicator.js';
import { collectNodeMetrics, renderMetrics } from '../metrics/prometheus.js';
import { type MetricSources, takeSnapshot } from '../metrics/snapshot.js';
import { statsDocument } from '../metrics/stats.js';
import { NodeScripts } from '../redis/scripting/scriptCache.js';
import type { AdminRequest } from '../server/http/router.js';
import type { DiagnosticsService } from './diagnosticsService.js';

interface NodeSources extends MetricSources {
  readonly cluster?: ClusterNode | undefined;
}

export class AdminService {
  readonly #scripts = new NodeScripts();
  readonly #diagnostics: DiagnosticsService;
  #sources: NodeSources;
  #admin: ClusterAdmin | undefined;
  #replicator: Replicator | undefined;

  /** The node is treated as standalone until `attachCluster` is called. */
  constructor(sources: Omit<MetricSources, 'cluster'>, diagnostics: DiagnosticsService) {
    this.#sources = sources;
    this.#diagnostics = diagnostics;
  }

  attachReplicator(peers: Replicator): void {
    this.#sources = { ...this.#sources, peers };
    this.#replicator = peers;
  }

  attachCluster(cluster: ClusterNode, admin: ClusterAdmin): void {
    this.#sources = { ...this.#sources, cluster };
    this.#admin = admin;
    this.#diagnostics.attachCluster(cluster);
  }

  async handle(adminRequest: AdminRequest): Promise<AdminResponse> {
    if (adminRequest.name === 'metrics') {
      const node = adminRequest.scope && this.#sources.cluster;
      return renderMetrics(await collectClusterMetrics(this.localMetrics(), node));
    }
    if (adminRequest.name === 'stats') return jsonResponse(200, this.#stats());
    if (adminRequest.name === 'scripts') {
      const body = this.#scripts.handle(adminRequest.request);
      return {
        status: body === undefined ? 204 : 200,
        contentType: 'text/plain',
        body: body ?? '',
      };
    }
    if (adminRequest.name === 'diagnostics')
      return (await this.#diagnostics.load()).collect(adminRequest.request);
    if (adminRequest.name === 'keyList')
      return (await this.#diagnostics.load()).keyList.page(adminRequest.request);
    if (adminRequest.name === 'resp')
      return (await this.#diagnostics.loadResp()).handle(adminRequest.request);
    if (this.#admin !== undefined) return this.#admin.handle(adminRequest.request);
    const message = 'this node is standalone and not part of a cluster';
    return errorResponse(503, 'UNAVAILABLE', message);
  }

  #stats(): object {
    const { cluster, clocks } = this.#sources;
    const incomplete = cluster && incompleteReason(clocks?.replicaState, cluster.view);
    return { ...statsDocument(this.#sources), incomplete };
  }

  /** The metrics of this node only. */
  readonly localMetrics = (): ReturnType<typeof collectNodeMetrics> =>
    collectNodeMetrics(this.#sources);

  /** The summary that other nodes request for the cluster status. */
  readonly nodeStats = (): NodeStats => {
    const { store, uptimeMs } = takeSnapshot(this.#sources);
    const keys = Math.max(0, store.items - store.tombstones);
    const { cluster, clocks, strong } = this.#sources;
    const state = clocks?.replicaState;
    const recovering =
      state !== undefined && cluster !== undefined && isBehind(state, cluster.view);
    const clockIssue = this.#replicator?.clockIssue;
    const raft = {
      instanceId: cluster?.view.instanceId,
      shards: strong?.status().map(shardReportOf),
    };
    const remotes = this.#replicator?.remotes?.reports();
    const memoryBytes = store.memory.usedBytes;
    return { keys, memoryBytes, uptimeMs, recovering, clockIssue, remotes, ...raft };
  };
}
