/** Serves the Redis commands that involve every node, and this node's part of them to its peers. */
import { createHash } from 'node:crypto';
import type { Clock } from '../../base/clock.js';
import { type GossipMember, isPresent } from '../../cluster/membership/member.js';
import { type CatchUpDeps, hasCaughtUpWith } from '../../cluster/replication/catchUpCheck.js';
import type { Store } from '../../store/store.js';
import type { ClusterView } from '../../topology/view.js';
import type { ClusterScan } from '../diagnostics/clusterScan.js';
import type { PeerRpc } from '../peerMethods.js';
import type { AckResult, CatchUpReport, ScanPlan, ScanSource } from './messages.js';

export interface RespServiceDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  /** Undefined while the node is standalone. */
  readonly rpc: () => Pick<PeerRpc, 'call' | 'callAll'> | undefined;
  /** Why this node's keys may be incomplete, if they may be. */
  readonly incompleteReason: () => string | undefined;
  /** On the monotonic clock. */
  readonly startedMs: number;
  readonly store: Pick<Store, 'runId' | 'arenas'>;
  readonly scan: ClusterScan;
  /** Absent on a standalone node. */
  readonly replication: Omit<CatchUpDeps, 'view' | 'clock'> | undefined;
  readonly gossipMembers: () => readonly GossipMember[];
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

  /** Any node may have executed the client's writes, so an owner must have the writes of all. */
  async acks(): Promise<AckResult> {
    const { view, clock, rpc, gossipMembers } = this.#deps;
    const peers = view.livePeerIds;
    const [own, others] = await Promise.all([
      this.catchUp(peers),
      rpc()?.callAll(peers, 'catchUp', [view.name, ...peers]),
    ]);
    const reports = [...new Map(others).set(view.name, own)];
    const caughtUp = new Set(reports.filter(([, it]) => it.isCaughtUp === true).map(([id]) => id));
    let copies = caughtUp.size;
    for (const holders of view.distinctHolders())
      copies = Math.min(copies, holders.filter(({ id }) => caughtUp.has(id)).length);
    const absent = gossipMembers().filter((member) => !isPresent(member));
    const stableMs = Math.min(
      ...reports.map(([, { uptimeMs }]) => uptimeMs),
      ...absent.map(({ sinceMs }) => clock.monotonicMs() - sinceMs),
    );
    return { replicas: Math.max(0, copies - 1), stableMs };
  }

  /** Whether this node has all writes so far of the members `ids`. */
  async catchUp(ids: readonly string[]): Promise<CatchUpReport> {
    const { view, clock, replication, startedMs } = this.#deps;
    const others = ids.filter((id) => id !== view.name);
    const results = await Promise.all(
      others.map((id) => replication && hasCaughtUpWith({ ...replication, view, clock }, id)),
    );
    const isCaughtUp = !view.mayHaveDiverged && results.every((result) => result === true);
    return { isCaughtUp, uptimeMs: clock.monotonicMs() - startedMs };
  }
}
