/** The client's view of one node: its identity, health and lazily opened connection. */
import type { Key } from '../../protocol/apiTypes.js';
import { DisconnectedError } from '../../protocol/errors.js';
import type { HelloResponse } from '../../protocol/hello.js';
import { mapKeyOf } from '../../protocol/mapKey.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import type { Call } from '../calls/call.js';
import { Dispatcher } from '../calls/dispatcher.js';
import type { FrameTimer } from '../calls/frameTimer.js';
import { SESSION_ID, type SessionTracker } from '../calls/readYourWrites.js';
import type { Liveness } from '../connection/liveness.js';
import type { ExpectedIdentity } from '../connection/nodeIdentity.js';
import type { ClientContext } from '../runtime.js';

/** Receives the events of peers; implemented by the router. */
export interface PeerOwner {
  readonly context: ClientContext;
  readonly frameTimer: FrameTimer;
  readonly session: SessionTracker | undefined;
  /** The only peer, as long as no multi-node cluster is known. */
  readonly single: Peer | undefined;
  /** The identity that a peer's node must have; undefined if any node is accepted. */
  expectedIdentityOf(peer: Peer): ExpectedIdentity | undefined;
  /** The handshake completed. */
  onPeerConnected(peer: Peer, hello: HelloResponse): void;
  /** The node sent a topology, or reported that it has none. */
  onPeerTopology(peer: Peer, response: ResponseReader): void;
  /** The connection was lost, or the attempt failed. */
  onPeerDisconnected(peer: Peer): void;
  onPeerStalled(): void;
}

/** Peer health for routing; the lowest rank is preferred. */
export const RANK = {
  /** Connected and responsive. */
  ready: 0,
  /** Not connected yet; the first attempt has not started, or is not overdue. */
  connecting: 1,
  /** Not responding to in-flight requests, or suspected by another connection. */
  silent: 2,
  /** Reconnecting after a failure, or the first attempt is overdue. */
  reconnecting: 3,
  /** Cannot serve a call now. */
  down: 4,
} as const;

/**
 * A demoted node may be stopping or catching up. If it is also this silent, it is dead or frozen.
 * After such a freeze, a node runs no requests of closed connections (`websocket/connection.ts`).
 */
const DEAD_SILENCE_MS = 1500;

function writesByKey(calls: Iterable<Call>): Map<string, Call[]> {
  const writes = new Map<string, Call[]>();
  for (const call of calls) {
    if (call.done || call.readOnly) continue;
    for (const name of call.keys()?.map(mapKeyOf) ?? []) {
      if (!writes.has(name)) writes.set(name, []);
      writes.get(name)?.push(call);
    }
  }
  return writes;
}

/** One node of the cluster. Connects on first use. */
export class Peer {
  /** The node's name, once known. */
  id: string | undefined;
  /** The run id from the last handshake, which changes when the node restarts. */
  runId: string | undefined;
  /** Whether the node is overdue with a response or its handshake. Updated by `poll`. */
  #silent = false;
  readonly urls: readonly string[];
  readonly #liveness: Liveness;
  readonly #createDispatcher: () => Dispatcher;
  #dispatcher: Dispatcher | undefined;
  /** The pending writes by `mapKeyOf`. Only a slow node needs them, so they are listed lazily. */
  #writes: Map<string, Call[]> | undefined;

  constructor(owner: PeerOwner, urls: readonly string[], id?: string) {
    const { context, session } = owner;
    this.id = id;
    this.urls = urls;
    this.#liveness = context.liveness;
    const sync = session?.createSync();
    const isSingle = (): boolean => owner.single === this;
    const observer = {
      get isOnlyNode() {
        return isSingle();
      },
      expectedIdentity: () => owner.expectedIdentityOf(this),
      onConnected: (hello: HelloResponse) => {
        this.#silent = false;
        this.runId = hello.run;
        sync?.reset(hello.session === true);
        owner.onPeerConnected(this, hello);
      },
      onControlResponse: (response: ResponseReader) => {
        if (response.id === SESSION_ID) sync?.onResponse(response);
        else owner.onPeerTopology(this, response);
      },
      onDisconnected: () => owner.onPeerDisconnected(this),
      onStalled: () => owner.onPeerStalled(),
      nextControlRequest: sync?.nextRequest,
    };
    this.#createDispatcher = () => new Dispatcher(urls, context, observer, owner.frameTimer);
  }

  /** The dispatcher, which connects on first access. */
  get dispatcher(): Dispatcher {
    this.#dispatcher ??= this.#createDispatcher();
    return this.#dispatcher;
  }

  /** Starts connecting, unless that has happened already. */
  connect(): void {
    void this.dispatcher;
  }

  /** Whether it has ever started to connect. */
  get wasTried(): boolean {
    return this.#dispatcher !== undefined;
  }

  /** Whether the node is connected. */
  get up(): boolean {
    return this.#dispatcher?.connection.up === true;
  }

  /** Whether a connection or an attempt has failed, and none has succeeded since. */
  get failed(): boolean {
    const connection = this.#dispatcher?.connection;
    return connection !== undefined && !connection.up && !connection.isFirstAttempt;
  }

  /** See `Dispatcher.outageMs`. */
  outageMs(nowMs: number): number {
    return this.#dispatcher?.outageMs(nowMs) ?? 0;
  }

  /** Whether any call is in flight or queued. */
  get busy(): boolean {
    return this.#dispatcher?.busy === true;
  }

  get expectsResponse(): boolean {
    return this.#dispatcher?.expectsResponse === true;
  }

  /** The node is being given a write. */
  onWrite(): void {
    this.#writes = undefined;
  }

  /** Whether it has a write of `key` whose caller still waits for the response. */
  hasPendingWriteOf(key: Key): boolean {
    this.#writes ??= writesByKey(this.#dispatcher?.pendingCalls() ?? []);
    return this.#writes.get(mapKeyOf(key))?.some(({ done }) => !done) === true;
  }

  /** A `RANK` value. */
  get rank(): number {
    const dispatcher = this.#dispatcher;
    if (dispatcher === undefined) {
      const isSuspected = this.id !== undefined && this.#liveness.isNodeSuspected(this.id);
      return isSuspected ? RANK.silent : RANK.connecting;
    }
    if (dispatcher.connection.up)
      return this.#silent || dispatcher.keepalive.isSuspected ? RANK.silent : RANK.ready;
    if (dispatcher.connection.isFirstAttempt && !this.#silent) return RANK.connecting;
    return dispatcher.reachable ? RANK.reconnecting : RANK.down;
  }

  /** The network's round trip in milliseconds; 0 while the node is not connected. */
  get roundTripMs(): number {
    return this.up ? this.dispatcher.connection.roundTripMs : 0;
  }

  /** Updates the rank, lets slow calls hedge on other nodes, and ends those of a dead node. */
  poll(nowMs: number, hedgeMs: number, isDemoted: boolean): void {
    const dispatcher = this.#dispatcher;
    if (dispatcher === undefined) return;
    // The list would keep settled calls alive.
    this.#writes = undefined;
    const silentMs = dispatcher.silentMs(nowMs);
    if (isDemoted && silentMs >= DEAD_SILENCE_MS && this.up) {
      const message = `node ${this.id} does not respond, and the cluster has demoted it`;
      dispatcher.connection.drop(new DisconnectedError(message));
      return;
    }
    // A healthy node may hold every request, for example until their keys have a master again.
    if (silentMs >= hedgeMs / 2) dispatcher.probe();
    if (!this.#silent && silentMs >= hedgeMs) dispatcher.keepalive.suspect();
    this.#silent = silentMs >= hedgeMs;
    for (const call of dispatcher.pendingCalls())
      if (!call.done) call.maybeHedge?.(nowMs, silentMs);
  }

  /** Closes the connection, if any, after waiting up to `drainMs` for pending calls. */
  async close(drainMs: number): Promise<void> {
    await this.#dispatcher?.close(drainMs);
  }
}
