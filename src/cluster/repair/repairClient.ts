/** The client side of the repair protocol (`repairMessage.ts`). */
import type { Timers } from '../../base/timers.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { decodeRepairResponse, decodeU64, encodeRepairRequest } from './repairMessage.js';

export interface RepairClientDeps {
  readonly timers: Timers;
  readonly isConnected: (id: string) => boolean;
}

const TIMEOUT_MS = 2_000;

/** Sends requests to peers' `RepairHandler`s. Each calls back exactly once, asynchronously. */
export class RepairClient {
  readonly #deps: RepairClientDeps;
  /** Undefined until gossip has started. */
  links: Rpc | undefined;

  constructor(deps: RepairClientDeps) {
    this.#deps = deps;
  }

  /** Calls back with undefined if the peer does not respond. */
  request(
    id: string,
    request: Uint8Array,
    callback: (response: Uint8Array | undefined) => void,
  ): void {
    const { links } = this;
    if (links === undefined) this.#deps.timers.soon(() => callback(undefined));
    else links.request(id, RPC_TOPICS.replication, request, TIMEOUT_MS, callback);
  }

  /** Asks a peer to repair from this node. The callback reports whether it responded. */
  requestRepair(id: string, callback: (acked: boolean) => void): void {
    this.request(id, encodeRepairRequest({ kind: 'repair' }), (response) =>
      callback(response !== undefined),
    );
  }

  /** Fetches the Unix time in milliseconds up to which a peer knows of all deletions. */
  requestDeletionHorizon(id: string, callback: (horizonMs: number | undefined) => void): void {
    this.#requestNumber(id, 'deletionHorizon', (ms) =>
      callback(ms === undefined ? undefined : Number(ms)),
    );
  }

  /** Fetches a peer's `ReplicaState` flags. Works without a replication link. */
  requestReplicaState(id: string, callback: (flags: number | undefined) => void): void {
    this.#requestNumber(id, 'replicaState', (bits) =>
      callback(bits === undefined ? undefined : Number(bits)),
    );
  }

  /** Fetches the latest CLEAR version that a peer knows; 0n if none. */
  requestClearVersion(id: string, callback: (version: bigint | undefined) => void): void {
    this.#requestNumber(id, 'clearVersion', callback);
  }

  #requestNumber(
    id: string,
    kind: 'deletionHorizon' | 'clearVersion' | 'replicaState',
    callback: (value: bigint | undefined) => void,
  ): void {
    const { timers, isConnected } = this.#deps;
    if (kind !== 'replicaState' && !isConnected(id)) {
      timers.soon(() => callback(undefined));
      return;
    }
    this.request(id, encodeRepairRequest({ kind }), (response) => {
      const decoded = decodeRepairResponse(response);
      callback(decoded?.kind === 'ok' ? decodeU64(decoded.body) : undefined);
    });
  }
}
