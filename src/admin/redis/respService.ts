/** Plans the scans of the Redis port, and serves this node's part of a plan to its peers. */
import { createHash } from 'node:crypto';
import type { Store } from '../../store/store.js';
import type { ClusterView } from '../../topology/view.js';
import type { ClusterScan } from '../diagnostics/clusterScan.js';
import type { PeerRpc } from '../peerMethods.js';
import type { ScanPlan, ScanSource } from './messages.js';

export interface RespServiceDeps {
  readonly view: ClusterView;
  /** Undefined while the node is standalone. */
  readonly rpc: () => Pick<PeerRpc, 'call'> | undefined;
  /** Why this node's keys may be incomplete, if they may be. */
  readonly incompleteReason: () => string | undefined;
  readonly store: Pick<Store, 'runId' | 'arenas'>;
  readonly scan: ClusterScan;
}

export class RespService {
  readonly #deps: RespServiceDeps;

  constructor(deps: RespServiceDeps) {
    this.#deps = deps;
  }

  async scanPlan(): Promise<ScanPlan> {
    const { view, scan } = this.#deps;
    const version = view.topology?.version ?? 0;
    const owners = scan.owners([]);
    const described = await Promise.all(owners.map((id) => this.#describe(id)));
    const sources = described.filter((source) => source !== undefined);
    const skipped = owners.filter((_, at) => described[at] === undefined);
    const identity = sources.map(({ id, run }) => `${id} ${run}`).join();
    const digest = createHash('sha256').update(identity).digest().readUInt32LE();
    return { version, sources, skipped, digest, gap: scan.gapOf(skipped) };
  }

  /** Undefined if the member does not respond, or may lack keys. */
  async #describe(id: string): Promise<ScanSource | undefined> {
    const { view, rpc } = this.#deps;
    if (!view.isAlive(id)) return undefined;
    return id === view.name ? this.scanSource() : rpc()?.call(id, 'scanSource', null);
  }

  /** Undefined if this node may lack keys. */
  scanSource(): ScanSource | undefined {
    const { view, store, incompleteReason } = this.#deps;
    if (incompleteReason() !== undefined) return undefined;
    return { id: view.name, run: store.runId, arenas: store.arenas.length };
  }
}
