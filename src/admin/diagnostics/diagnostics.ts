/** Serves the diagnostic routes on the main thread, and this node's part of them to its peers. */

import { sumOf } from '../../base/sum.js';
import {
  MAX_VIEWERS,
  type MonitorQuery,
  type MonitorReport,
} from '../../pipeline/monitoring/requestMonitor.js';
import { StatusError } from '../../protocol/errors.js';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { STATUS } from '../../protocol/status.js';
import { KeyScope } from '../../security/roles.js';
import { ClusterScan, type ClusterScanDeps } from './clusterScan.js';
import type { DiagnosticRequest, MonitorRequest } from './messages.js';
import {
  createNodeReporter,
  MAX_LIST_BYTES,
  type NodeReporter,
  type NodeReporterDeps,
  type NodeReports,
  type Topic,
} from './nodeReports.js';
import { present } from './reportResponses.js';

/** Of one node's live requests as JSON: a quarter of the limit of an RPC response. */
const MAX_LIVE_BYTES = 64 * 1024;

export interface DiagnosticsDeps extends NodeReporterDeps, ClusterScanDeps {
  readonly pollThreads: (query: MonitorQuery) => Promise<(MonitorReport | null)[]>;
}

export class NodeDiagnostics {
  readonly keyList: ClusterScan;
  readonly #deps: DiagnosticsDeps;
  readonly #reporter: NodeReporter;

  constructor(deps: DiagnosticsDeps) {
    this.#deps = deps;
    this.#reporter = createNodeReporter(deps);
    this.keyList = new ClusterScan(deps);
  }

  collect(request: DiagnosticRequest): Promise<ByNode<Diagnostics[Topic]>> {
    const { topic, scope, sinceMs, scanId, readable } = request;
    const keys = new KeyScope(readable);
    return this.#gather(
      scope,
      // A report that no peer sends needs no room in an RPC response, and SLOWLOG needs all of it.
      this.report(request, scope === 'node' ? Number.POSITIVE_INFINITY : MAX_LIST_BYTES),
      (peers) => this.#deps.rpc()?.callAll(peers, 'report', { topic, sinceMs, scanId }),
      (report) => present(topic, report, keys),
    );
  }

  collectLiveRequests({ scope, query }: MonitorRequest): Promise<ByNode<MonitorReport>> {
    const ask = (peers: string[]) => this.#deps.rpc()?.callAll(peers, 'liveRequests', query);
    return this.#gather(scope, this.liveRequests(query), ask, (report) => report);
  }

  /** Members that are known to be down are not waited for. */
  async #gather<Report, Shown>(
    scope: DiagnosticRequest['scope'],
    ownReport: Promise<Report>,
    ask: (peers: string[]) => Promise<Map<string, Report>> | undefined,
    show: (report: Report) => Shown,
  ): Promise<ByNode<Shown>> {
    const { view, clock } = this.#deps;
    const members = scope === 'node' ? [] : view.peerIds;
    const ids = [view.name, ...members].sort();
    const peers = members.filter((id) => view.isAlive(id));
    const [own, others] = await Promise.all([ownReport, ask(peers)]);
    const reports = new Map(others).set(view.name, own);
    return {
      now_ms: clock.nowMs(),
      nodes: ids.flatMap((node) => {
        const report = reports.get(node);
        return report === undefined ? [] : [{ node, ...show(report) }];
      }),
      unreachable: ids.filter((id) => !reports.has(id)),
    };
  }

  /** This node's live requests, thinned evenly until they fit. Rejects with `StatusError`. */
  async liveRequests(query: MonitorQuery): Promise<MonitorReport> {
    const threads = await this.#deps.pollThreads(query);
    if (!threads.every((report) => report !== null))
      throw new StatusError(STATUS.BUSY, `the node already has ${MAX_VIEWERS} monitors`);
    let requests = threads.flatMap((it) => it.requests).sort((a, b) => a.time_ms - b.time_ms);
    while (Buffer.byteLength(JSON.stringify(requests)) > MAX_LIVE_BYTES)
      requests = requests.filter((_, n) => n % 3 !== 0);
    const matched = sumOf(threads, (it) => it.matched);
    return { started: threads.some((it) => it.started), matched, requests };
  }

  /** This node's part. A peer that asks for it filters the keys for its client. */
  async report(
    { topic, sinceMs, scanId }: Pick<DiagnosticRequest, 'topic' | 'sinceMs' | 'scanId'>,
    maxBytes = MAX_LIST_BYTES,
  ): Promise<NodeReports[Topic]> {
    if (!Object.hasOwn(this.#reporter, topic)) throw new Error('unknown diagnostic');
    return this.#reporter[topic](sinceMs, maxBytes, scanId);
  }
}
