/** The client side of the repair protocol (`repairMessage.ts`). */

import type { ClearVersions } from '../../base/databases.js';
import type { Timers } from '../../base/timers.js';
import { decodeU64 } from '../replication/replicaRequests.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { decodeClearVersions, decodeRepairResponse, encodeRepairRequest } from './repairMessage.js';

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
    this.#fetch(id, 'deletionHorizon', decodeU64, (ms) =>
      callback(ms === undefined ? undefined : Number(ms)),
    );
  }

  /** Fetches the latest clears that a peer knows. */
  requestClearVersions(id: string, callback: (versions: ClearVersions | undefined) => void): void {
    this.#fetch(id, 'clearVersion', decodeClearVersions, callback);
  }

  requestChangeCount(id: string, callback: (count: bigint | undefined) => void): void {
    this.#fetch(id, 'changeCount', decodeU64, callback);
  }

  #fetch<T>(
    id: string,
    kind: 'deletionHorizon' | 'clearVersion' | 'changeCount',
    decode: (body: Uint8Array) => T | undefined,
    callback: (value: T | undefined) => void,
  ): void {
    const { timers, isConnected } = this.#deps;
    if (!isConnected(id)) {
      timers.soon(() => callback(undefined));
      return;
    }
    this.request(id, encodeRepairRequest({ kind }), (response) => {
      const decoded = decodeRepairResponse(response);
      callback(decoded?.kind === 'ok' ? decode(decoded.body) : undefined);
    });
  }
}
