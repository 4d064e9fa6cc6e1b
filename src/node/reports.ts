/** What a node says of itself: metrics, figures as JSON, and what its cluster is asked by HTTP. */
import type { ClusterAdmin } from '../admin/admin.js';
import { familiesOfAll, type NodeFigures } from '../admin/figures.js';
import { jsonReport } from '../admin/reports.js';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { Peers } from '../cluster/peers.js';
import { metricsPage, ownFamilies } from '../metrics/metrics.js';
import { type Sources, takeSnapshot } from '../metrics/snapshot.js';
import { statsDocument } from '../metrics/stats.js';
import type { Inquiry, Report } from '../server/http/door.js';

interface NodeSources extends Sources {
  readonly cluster?: ClusterNode | undefined;
}

/** The reports of one node; see the top of this file. */
export class Reports {
  #sources: NodeSources;
  #admin: ClusterAdmin | undefined;

  /** Of a node that keeps to itself until something else is said. */
  constructor(sources: Omit<Sources, 'cluster'>) {
    this.#sources = sources;
  }

  /** Changes go to other nodes from now on. */
  tellOfPeers(peers: Peers): void {
    this.#sources = { ...this.#sources, peers };
  }

  /** The node takes part in a cluster from now on. */
  tellOfCluster(cluster: ClusterNode, admin: ClusterAdmin): void {
    this.#sources = { ...this.#sources, cluster };
    this.#admin = admin;
  }

  /** Answers an inquiry that came by HTTP. */
  async response(inquiry: Inquiry): Promise<Report> {
    if (inquiry.name === 'metrics') {
      const node = inquiry.scope && this.#sources.cluster;
      return metricsPage(await familiesOfAll(this.families(), node));
    }
    if (inquiry.name === 'stats') return jsonReport(200, statsDocument(this.#sources));
    if (this.#admin !== undefined) return this.#admin.handle(inquiry.request);
    const message = 'this node keeps to itself';
    return jsonReport(503, { error: 'UNAVAILABLE', message });
  }

  /** This node's own metrics. */
  readonly families = (): ReturnType<typeof ownFamilies> => ownFamilies(this.#sources);

  /** What other nodes are told of this one. */
  readonly figures = (): NodeFigures => {
    const { store, uptimeMs } = takeSnapshot(this.#sources);
    const keys = Math.max(0, store.items - store.tombstones);
    return { keys, memoryBytes: store.memory.usedBytes, uptimeMs };
  };
}
