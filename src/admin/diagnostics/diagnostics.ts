/** Serves the diagnostic routes on the main thread, and this node's part of them to its peers. */

import type { AdminRpc } from '../../cluster/transport/adminRpc.js';
import type { ByNode } from '../../protocol/diagnostics.js';
import { KeyScope } from '../../security/roles.js';
import { membersOf } from '../../topology/topology.js';
import { type AdminResponse, jsonResponse } from '../operations.js';
import {
  ClusterScan,
  type ClusterScanDeps,
  type NodePage,
  type NodePageRequest,
} from './clusterScan.js';
import { type DiagnosticRequest, STANDALONE } from './messages.js';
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
  readonly rpc: () => Pick<AdminRpc, 'call'> | undefined;
}

type PeerRequest =
  | { readonly topic: Topic; readonly sinceMs: number }
  | ({ readonly topic: 'keys' } & NodePageRequest);

export class NodeDiagnostics {
  readonly keyList: ClusterScan;
  readonly #deps: DiagnosticsDeps;
  readonly #reporter: NodeReporter;

  constructor(deps: DiagnosticsDeps) {
    this.#deps = deps;
    this.#reporter = createNodeReporter(deps);
    this.keyList = new ClusterScan({
      ...deps,
      call: (id, request) => this.#call<NodePage>(id, { ...request, topic: 'keys' }),
    });
  }

  /** Responds with a `ByNode`. Members that are known to be down are not waited for. */
  async collect({ topic, scope, sinceMs, readable }: DiagnosticRequest): Promise<AdminResponse> {
    const { view, clock } = this.#deps;
    const self = view.self || STANDALONE;
    const members = scope === 'node' ? [] : membersOf(view.topology).map(({ id }) => id);
    const ids = [...new Set([self, ...members])].sort();
    const reportOf = async (id: string): Promise<NodeReports[Topic] | undefined> => {
      if (id === self) return this.#reporter[topic](sinceMs);
      return view.isAlive(id) ? this.#call(id, { topic, sinceMs }) : undefined;
    };
    const reports = await Promise.all(ids.map(reportOf));
    const keys = new KeyScope(readable);
    const body: ByNode<object> = {
      now_ms: clock.nowMs(),
      nodes: ids.flatMap((node, at) => {
        const report = reports[at];
        return report === undefined ? [] : [{ node, ...present(topic, report, keys) }];
      }),
      unreachable: ids.filter((_, at) => reports[at] === undefined),
    };
    return jsonResponse(200, body);
  }

  /** Handles the RPC of a peer, which filters the keys for its client. Rejects if malformed. */
  async serve(args: unknown): Promise<unknown> {
    const request = args as PeerRequest;
    if (request.topic === 'keys') return this.keyList.nodePage(request);
    if (!Object.hasOwn(this.#reporter, request.topic)) throw new Error('unknown diagnostic');
    return this.#reporter[request.topic](request.sinceMs);
  }

  async #call<Result>(id: string, request: PeerRequest): Promise<Result | undefined> {
    const result = await this.#deps.rpc()?.call(id, 'diagnostics', request);
    return typeof result === 'object' && result !== null ? (result as Result) : undefined;
  }
}
