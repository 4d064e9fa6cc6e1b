/** Records a node's history from its start, and loads the other diagnostics at their first use. */
import type { DiagnosticsDeps, NodeDiagnostics } from '../admin/diagnostics/diagnostics.js';
import { History } from '../admin/diagnostics/history.js';
import type { InspectThreads, ThreadAction } from '../admin/diagnostics/messages.js';
import { type PeerRpc, peerRpcOf } from '../admin/peerMethods.js';
import type { RespService } from '../admin/redis/respService.js';
import { systemClock } from '../base/clock.js';
import { systemTimers } from '../base/timers.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import { incompleteReason } from '../cluster/replication/completeness.js';
import { maxLagMs, type PeerLag } from '../cluster/replication/peerLag.js';
import type { ReplicationProgress } from '../cluster/replication/replicationProgress.js';
import type { RunningSettings } from '../config/runningSettings.js';
import type { ServerThread } from '../server/serverThread.js';
import type { Store } from '../store/store.js';

export interface DiagnosticsServiceDeps extends Pick<DiagnosticsDeps, 'view' | 'logLines'> {
  readonly settings: () => RunningSettings;
  readonly store: Store;
  /** The main thread's. */
  readonly thread: ServerThread;
  readonly inspectIoThreads: InspectThreads;
  readonly actOnIoThreads: (action: ThreadAction) => Promise<number>;
  /** Absent on a standalone node. */
  readonly progress: ReplicationProgress | undefined;
  readonly lags: () => readonly PeerLag[];
}

export class DiagnosticsService {
  readonly history: History;
  readonly #deps: DiagnosticsServiceDeps;
  readonly #startedMs = systemClock.monotonicMs();
  #cluster: ClusterNode | undefined;
  #rpc: PeerRpc | undefined;
  #loadingResp: Promise<RespService> | undefined;
  #loading: Promise<NodeDiagnostics> | undefined;

  constructor(deps: DiagnosticsServiceDeps) {
    this.#deps = deps;
    this.history = new History({
      lagMs: () => maxLagMs(deps.lags()),
      clock: systemClock,
      timers: systemTimers,
    });
  }

  attachCluster(cluster: ClusterNode): void {
    this.#cluster = cluster;
    const rpc = peerRpcOf(cluster);
    this.#rpc = rpc;
    rpc.serve('report', async ({ topic, sinceMs }) => (await this.load()).report(topic, sinceMs));
    rpc.serve('keyPage', async (request) => (await this.load()).keyList.nodePage(request));
    rpc.serve('scanSource', async () => (await this.loadResp()).scanSource());
    rpc.serve('catchUp', async (ids) => (await this.loadResp()).catchUp(ids));
  }

  load(): Promise<NodeDiagnostics> {
    this.#loading ??= this.#create();
    return this.#loading;
  }

  async #create(): Promise<NodeDiagnostics> {
    const { NodeDiagnostics } = await import('../admin/diagnostics/diagnostics.js');
    const { settings, store, thread, view, logLines, inspectIoThreads, progress } = this.#deps;
    return new NodeDiagnostics({
      view,
      logLines,
      clock: systemClock,
      timers: systemTimers,
      history: this.history,
      runId: store.runId,
      lane: thread.lane,
      maxWork: () => settings().config.maxWork,
      settings: () => settings().describe(),
      slowlogThresholdMs: () => settings().config.slowlogThresholdMs,
      send: (request, callback) => thread.pipeline.callLocal(request, callback),
      inspectThreads: async (topic) => [thread.inspect(topic), ...(await inspectIoThreads(topic))],
      incompleteReason: () => incompleteReason(progress, view),
      rpc: () => this.#rpc,
    });
  }

  async actOnThreads(action: ThreadAction): Promise<number> {
    const { thread, actOnIoThreads } = this.#deps;
    return thread.act(action) + (await actOnIoThreads(action));
  }

  /** Also on a node without a Redis port, when a peer asks. */
  loadResp(): Promise<RespService> {
    this.#loadingResp ??= this.#createResp();
    return this.#loadingResp;
  }

  async #createResp(): Promise<RespService> {
    const { RespService } = await import('../admin/redis/respService.js');
    const { store, thread, view, progress } = this.#deps;
    const { forwarder } = thread;
    return new RespService({
      view,
      store,
      clock: systemClock,
      startedMs: this.#startedMs,
      scan: (await this.load()).keyList,
      incompleteReason: () => incompleteReason(progress, view),
      replication: progress && forwarder && { progress, forwarder },
      rpc: () => this.#rpc,
      gossipMembers: () => this.#cluster?.gossip.members() ?? [],
    });
  }

  stop(): void {
    this.history.stop();
  }
}
