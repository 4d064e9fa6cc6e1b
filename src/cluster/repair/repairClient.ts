/** The client side of the repair protocol (`repairMessage.ts`), and requests to peers' stores. */

import type { ClearVersions } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import type { ResponseCallback } from '../../pipeline/localClient.js';
import type { Member } from '../../topology/topology.js';
import { decodeU64 } from '../replication/replicaRequests.js';
import type { Forwarder } from '../transport/forwarder.js';
import { RPC_TOPICS, type Rpc, type RpcCallback } from '../transport/rpc.js';
import type { Batch } from './batches.js';
import { decodeClearVersions, decodeRepairResponse, encodeRepairRequest } from './repairMessage.js';

export interface RepairClientDeps extends Pick<Runtime, 'clock' | 'timers'> {
  /** The main thread's forwarder. */
  readonly forwarder: () => Pick<Forwarder, 'request' | 'requestBatch'> | undefined;
  /** Returns the member if its replication link is up. */
  readonly connected: (id: string) => Member | undefined;
}

const TIMEOUT_MS = 2_000;
/** Timeout for requests to a peer's store. */
export const REQUEST_TIMEOUT_MS = 5_000;

/** Sends requests to peers. Each calls back exactly once, asynchronously. */
export class RepairClient {
  readonly #deps: RepairClientDeps;
  /** Undefined until gossip has started. */
  links: Rpc | undefined;

  constructor(deps: RepairClientDeps) {
    this.#deps = deps;
  }

  isConnected(id: string): boolean {
    return this.#deps.connected(id) !== undefined;
  }

  /** Sends a request to a peer's store. Calls back with undefined if there is no connection. */
  sendToPeer(id: string, request: Uint8Array, callback: ResponseCallback): void {
    const { timers, clock, forwarder, connected } = this.#deps;
    const transport = forwarder();
    const member = connected(id);
    if (transport === undefined || member === undefined) timers.soon(() => callback(undefined));
    else transport.request(member, request, clock.monotonicMs() + REQUEST_TIMEOUT_MS, callback);
  }

  /** Like `sendToPeer`, for a batch. */
  sendBatchToPeer(id: string, batch: Batch): void {
    const { timers, clock, forwarder, connected } = this.#deps;
    const transport = forwarder();
    const member = connected(id);
    const deadlineMs = clock.monotonicMs() + REQUEST_TIMEOUT_MS;
    if (transport === undefined || member === undefined) timers.soon(() => batch.done(false));
    else transport.requestBatch(member, { ...batch, deadlineMs });
  }

  /** Asks a peer's `RepairHandler`. Calls back with undefined if the peer does not respond. */
  request(id: string, request: Uint8Array, callback: RpcCallback): void {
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
    if (!this.isConnected(id)) {
      this.#deps.timers.soon(() => callback(undefined));
      return;
    }
    this.request(id, encodeRepairRequest({ kind }), (response) => {
      const decoded = decodeRepairResponse(response);
      callback(decoded?.kind === 'ok' ? decode(decoded.body) : undefined);
    });
  }
}
