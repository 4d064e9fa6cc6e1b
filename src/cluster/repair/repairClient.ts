/** The client side of the repair protocol (`repairMessage.ts`), and requests to peers' stores. */

import { decodeIfValid, encode } from '../../base/fieldCodec.js';
import { interrupt, suspend, type Task } from '../../base/task.js';
import { ask } from '../../pipeline/walk.js';
import type { Watermark } from '../../protocol/sessionToken.js';
import { type Member, NO_DIGEST } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import {
  decodeWatermarkResponse,
  type WatermarkStatus,
  watermarkRequest,
} from '../replication/watermarkCheck.js';
import type { Forwarder } from '../transport/forwarder.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { StoreLink } from './batches.js';
import {
  type RepairKind,
  type RepairRequest,
  type RepairResponse,
  type RepairResult,
  requestCodec,
  responseCodec,
} from './repairMessage.js';
import type { RepairStats } from './repairStats.js';

export interface RepairClientDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly stats: RepairStats;
  readonly rpc: Rpc;
  /** The main thread's forwarder. */
  readonly forwarder: Pick<Forwarder, 'request' | 'requestBatch'>;
  /** Returns the member if its replication link is up. */
  readonly connected: (id: string) => Member | undefined;
}

const TIMEOUT_MS = 2_000;
/** Timeout for requests to a peer's store. */
const REQUEST_TIMEOUT_MS = 5_000;

/** The store of the member that `find` returns at each request. Without one, the request fails. */
export function memberStore(
  { timers, clock, forwarder }: Pick<RepairClientDeps, 'timers' | 'clock' | 'forwarder'>,
  find: () => Member | undefined,
  timeoutMs: number,
): StoreLink {
  const deadlineMs = (): number => clock.monotonicMs() + timeoutMs;
  return {
    send: (request, callback) => {
      const member = find();
      if (member === undefined) timers.soon(() => callback(undefined));
      else forwarder.request(member, request, deadlineMs(), callback);
    },
    sendBatch: (batch) => {
      const member = find();
      if (member === undefined) timers.soon(() => batch.done(false));
      else forwarder.requestBatch(member, { ...batch, deadlineMs: deadlineMs() });
    },
  };
}

/** Sends requests to peers. Each calls back exactly once, asynchronously. */
export class RepairClient {
  readonly #deps: RepairClientDeps;

  constructor(deps: RepairClientDeps) {
    this.#deps = deps;
  }

  isConnected(id: string): boolean {
    return this.#deps.connected(id) !== undefined;
  }

  /** A request to a peer without a connection fails. */
  storeOf(id: string): StoreLink {
    return memberStore(this.#deps, () => this.#deps.connected(id), REQUEST_TIMEOUT_MS);
  }

  /** Names the current topology in a request. */
  get topology(): { readonly cluster: string; readonly topologyVersion: number } {
    const { cluster = NO_DIGEST, version = 0 } = this.#deps.view.topology ?? {};
    return { cluster, topologyVersion: version };
  }

  /** Returns undefined if the peer does not respond. */
  *request<Kind extends RepairKind>(
    id: string,
    request: RepairRequest & { kind: Kind },
  ): Task<RepairResponse<Kind> | undefined> {
    const { rpc, stats } = this.#deps;
    const body = encode(requestCodec, request);
    const response = yield* suspend<Uint8Array | undefined>((resume) => {
      rpc.request(id, RPC_TOPICS.replication, body, TIMEOUT_MS, resume);
    });
    if ('cutoffMs' in request) stats.digestBytes += body.length + (response?.length ?? 0);
    return decodeIfValid(responseCodec<Kind>(request.kind), response);
  }

  /** Is interrupted unless the peer responds, and both nodes have the same topology throughout. */
  *requestStatus(id: string): Task<RepairResult<'status'>> {
    const { view, progress } = this.#deps;
    const { topology } = view;
    const status = yield* this.request(id, {
      kind: 'status',
      ...this.topology,
      run: progress.runId,
    });
    return typeof status === 'object' && view.topology === topology ? status : interrupt();
  }

  /** Returns the Unix time in milliseconds up to which a peer knows of all deletions. */
  *requestDeletionHorizon(id: string): Task<number | undefined> {
    const timeMs = this.isConnected(id) && (yield* this.request(id, { kind: 'deletionHorizon' }));
    return typeof timeMs === 'number' ? timeMs : undefined;
  }

  /** See `watermarkCheck.ts`. */
  *checkWatermark(id: string, watermark: Watermark | undefined): Task<WatermarkStatus | undefined> {
    const { view, progress } = this.#deps;
    const check = { ...this.topology, id: view.self, runId: progress.runId, watermark };
    const response = yield* ask(this.storeOf(id).send, watermarkRequest(check, REQUEST_TIMEOUT_MS));
    return response && decodeWatermarkResponse(response);
  }
}
