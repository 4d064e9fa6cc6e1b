/** Serves the diagnostic routes on the main thread, and this node's part of them to its peers. */

import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { KeyScope } from '../../security/roles.js';
import type { PeerRpc } from '../peerMethods.js';
import { ClusterScan, type ClusterScanDeps } from './clusterScan.js';
import type { DiagnosticRequest } from './messages.js';
import {
  createNodeReporter,
  type NodeReporter,
  type NodeReporterDeps,
  type NodeReports,
  type Topic,
} from './nodeReports.js';
import { present } from './reportResponses.js';

export interface DiagnosticsDeps extends NodeReporterDeps, Omit<ClusterScanDeps, 'call'> {
  /** Undefined while the node is standalone. */
  readonly rpc: () => Pick<PeerRpc, 'call' | 'callAll'> | undefined;
}

export class NodeDiagnostics {
  readonly keyList: ClusterScan;
  readonly #deps: DiagnosticsDeps;
  readonly #reporter: NodeReporter;

  constructor(deps: DiagnosticsDeps) {
    this.#deps = deps;
    this.#reporter = createNodeReporter(deps);
    this.keyList = new ClusterScan({
      ...deps,
      call: async (id, request) => deps.rpc()?.call(id, 'keyPage', request),
    });
  }

  /** Members that are known to be down are not waited for. */
  async collect(request: DiagnosticRequest): Promise<ByNode<Diagnostics[Topic]>> {
    const { topic, scope, sinceMs, readable } = request;
    const { view, clock, rpc } = this.#deps;
    const members = scope === 'node' ? [] : view.peerIds;
    const ids = [view.name, ...members].sort();
    const peers = members.filter((id) => view.isAlive(id));
    const [own, others] = await Promise.all([
      this.report(topic, sinceMs),
      rpc()?.callAll(peers, 'report', { topic, sinceMs }),
    ]);
    const reports = new Map(others).set(view.name, own);
    const keys = new KeyScope(readable);
    return {
      now_ms: clock.nowMs(),
      nodes: ids.flatMap((node) => {
        const report = reports.get(node);
        return report === undefined ? [] : [{ node, ...present(topic, report, keys) }];
      }),
      unreachable: ids.filter((id) => !reports.has(id)),
    };
  }

  /** This node's part. A peer that asks for it filters the keys for its client. */
  async report(topic: Topic, sinceMs: number): Promise<NodeReports[Topic]> {
    if (!Object.hasOwn(this.#reporter, topic)) throw new Error('unknown diagnostic');
    return this.#reporter[topic](sinceMs);
  }
}
