/** Serves the Redis commands that involve every node, and this node's part of them to its peers. */
import type { Clock } from '../../base/clock.js';
import { type GossipMember, isPresent } from '../../cluster/membership/member.js';
import { type CatchUpDeps, hasCaughtUpWith } from '../../cluster/replication/catchUpCheck.js';
import type { AdminRpc } from '../../cluster/transport/adminRpc.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { Store } from '../../store/store.js';
import { membersOf } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { ClusterScan } from '../diagnostics/clusterScan.js';
import { STANDALONE } from '../diagnostics/messages.js';
import { type AdminResponse, jsonResponse } from '../operations.js';
import type { AckResult, RespRequest } from './messages.js';
import { NumericScan, type ScanSource } from './numericScan.js';

export interface RespServiceDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  /** On the monotonic clock. */
  readonly startedMs: number;
  readonly store: Pick<Store, 'runId' | 'arenas'>;
  readonly scan: ClusterScan;
  readonly incompleteReason: () => string | undefined;
  /** Absent on a standalone node. */
  readonly replication: Omit<CatchUpDeps, 'view' | 'clock'> | undefined;
  readonly rpc: () => Pick<AdminRpc, 'call'> | undefined;
  readonly gossipMembers: () => readonly GossipMember[];
}

interface PeerCalls {
  readonly describe: [null, ScanSource | null];
  /** Its argument names the members whose writes so far the node must have. */
  readonly catchUp: [readonly string[], { isCaughtUp: boolean; uptimeMs: number }];
}

type Handlers = {
  readonly [Name in keyof PeerCalls]: (args: PeerCalls[Name][0]) => Promise<PeerCalls[Name][1]>;
};

export class RespService {
  readonly #deps: RespServiceDeps;
  readonly #scan: NumericScan;

  constructor(deps: RespServiceDeps) {
    this.#deps = deps;
    this.#scan = new NumericScan({ ...deps, describe: (id) => this.#call(id, 'describe', null) });
  }

  get #self(): string {
    return this.#deps.view.self || STANDALONE;
  }

  get #liveMembers(): string[] {
    const { view } = this.#deps;
    const ids = new Set([this.#self, ...membersOf(view.topology).map(({ id }) => id)]);
    return [...ids].filter((id) => view.isAlive(id));
  }

  /** Responds with the result, or with 503 and the text of an error reply. */
  async handle(request: RespRequest): Promise<AdminResponse> {
    try {
      if (request.topic === 'scan') return jsonResponse(200, await this.#scan.page(request.args));
      return jsonResponse(200, await this.#acks());
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error;
      return jsonResponse(503, { error: error.message });
    }
  }

  /** Handles the RPC of a peer. Rejects if it is malformed. */
  async serve(call: unknown): Promise<unknown> {
    const { name, args } = call as { name: keyof PeerCalls; args: never };
    if (!Object.hasOwn(this.#handlers, name)) throw new Error('unknown call');
    return this.#handlers[name](args);
  }

  /** Any node may have executed the client's writes, so an owner must have the writes of all. */
  async #acks(): Promise<AckResult> {
    const { view, clock, gossipMembers } = this.#deps;
    const ids = this.#liveMembers;
    const reports = await Promise.all(ids.map((id) => this.#call(id, 'catchUp', ids)));
    const caughtUp = new Set(ids.filter((_, at) => reports[at]?.isCaughtUp === true));
    let copies = caughtUp.size;
    for (const holders of view.holders())
      copies = Math.min(copies, holders.filter(({ id }) => caughtUp.has(id)).length);
    const absent = gossipMembers().filter((member) => !isPresent(member));
    const stableMs = Math.min(
      ...reports.flatMap((report) => report?.uptimeMs ?? []),
      ...absent.map(({ sinceMs }) => clock.monotonicMs() - sinceMs),
    );
    return { replicas: Math.max(0, copies - 1), stableMs };
  }

  readonly #handlers: Handlers = {
    describe: async () => {
      const { store, incompleteReason } = this.#deps;
      if (incompleteReason() !== undefined) return null;
      return { id: this.#self, run: store.runId, arenas: store.arenas.length };
    },
    catchUp: async (ids) => {
      const { view, clock, replication, startedMs } = this.#deps;
      const others = ids.filter((id) => id !== this.#self);
      const results = await Promise.all(
        others.map((id) => replication && hasCaughtUpWith({ ...replication, view, clock }, id)),
      );
      const isCaughtUp = !view.isDemoted && results.every((result) => result === true);
      return { isCaughtUp, uptimeMs: clock.monotonicMs() - startedMs };
    },
  };

  /** Undefined if the member does not respond, or responds with null. */
  async #call<Name extends keyof PeerCalls>(
    id: string,
    name: Name,
    args: PeerCalls[Name][0],
  ): Promise<NonNullable<PeerCalls[Name][1]> | undefined> {
    const { view, rpc } = this.#deps;
    if (!view.isAlive(id)) return undefined;
    const call = { name, args };
    const result = await (id === this.#self ? this.serve(call) : rpc()?.call(id, 'resp', call));
    return (result as PeerCalls[Name][1]) ?? undefined;
  }
}
