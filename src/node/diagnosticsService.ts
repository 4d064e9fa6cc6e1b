/** Records a node's history from its start, and loads the other diagnostics at their first use. */
import type { DiagnosticsDeps, NodeDiagnostics } from '../admin/diagnostics/diagnostics.js';
import { History } from '../admin/diagnostics/history.js';
import type { InspectThreads } from '../admin/diagnostics/messages.js';
import { systemClock } from '../base/clock.js';
import { systemTimers } from '../base/timers.js';
import { incompleteReason } from '../cluster/replication/completeness.js';
import { maxLagMs, type PeerLag } from '../cluster/replication/peerLag.js';
import type { ReplicaState } from '../cluster/replication/replicaState.js';
import type { AdminRpc } from '../cluster/transport/adminRpc.js';
import type { Config } from '../config/config.js';
import type { SharedState } from '../pipeline/counters.js';
import type { ServerThread } from '../server/serverThread.js';
import type { Store } from '../store/store.js';

export interface DiagnosticsServiceDeps extends Pick<DiagnosticsDeps, 'view' | 'logLines'> {
  readonly config: Config;
  readonly store: Store;
  readonly shared: SharedState;
  /** The main thread's. */
  readonly thread: ServerThread;
  readonly inspectIoThreads: InspectThreads;
  /** Absent on a standalone node. */
  readonly replicaState: ReplicaState | undefined;
  readonly lags: () => readonly PeerLag[];
}

export class DiagnosticsService {
  readonly #deps: DiagnosticsServiceDeps;
  readonly #history: History;
  #rpc: AdminRpc | undefined;
  #loading: Promise<NodeDiagnostics> | undefined;

  constructor(deps: DiagnosticsServiceDeps) {
    this.#deps = deps;
    this.#history = new History({
      stats: () => deps.store.stats(),
      shared: deps.shared,
      lagMs: () => maxLagMs(deps.lags()),
      clock: systemClock,
      timers: systemTimers,
    });
  }

  attachCluster(rpc: AdminRpc): void {
    this.#rpc = rpc;
    rpc.serve('diagnostics', async (_, args) => (await this.load()).serve(args));
  }

  load(): Promise<NodeDiagnostics> {
    this.#loading ??= this.#create();
    return this.#loading;
  }

  async #create(): Promise<NodeDiagnostics> {
    const { NodeDiagnostics } = await import('../admin/diagnostics/diagnostics.js');
    const { config, store, thread, view, logLines, inspectIoThreads, replicaState } = this.#deps;
    return new NodeDiagnostics({
      view,
      logLines,
      clock: systemClock,
      timers: systemTimers,
      history: this.#history,
      runId: store.runId,
      settings: config.settings ?? [],
      slowlogThresholdMs: config.slowlogThresholdMs,
      send: (request, callback) => thread.pipeline.callLocal(request, callback),
      inspectThreads: async (topic) => [thread.inspect(topic), ...(await inspectIoThreads(topic))],
      incompleteReason: () => incompleteReason(replicaState, view),
      rpc: () => this.#rpc,
    });
  }

  stop(): void {
    this.#history.stop();
  }
}
