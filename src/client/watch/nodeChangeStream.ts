/**
 * The change stream of one node, on a connection of its own, so that a backlog of changes does not
 * delay calls. It connects with the first watch and disconnects some time after the last.
 *
 *   connected ─▶ WATCH for each filter ─▶ CHANGES from the last position ─▶ SYNC_CHANGES, repeated
 */

import { ignore } from '../../base/ignore.js';
import type { Timer } from '../../base/timers.js';
import type { Key } from '../../protocol/apiTypes.js';
import { CHANGE_CLEAR, CHANGE_RESET, ChangeReader, MAX_WATCHED } from '../../protocol/changes.js';
import { isLevelOne } from '../../protocol/consistencyLevel.js';
import {
  DisconnectedError,
  errorOfStatus,
  type OrlopError,
  TimeoutError,
} from '../../protocol/errors.js';
import type { HelloResponse } from '../../protocol/hello.js';
import { uniformRequest } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readOk } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { textBytes, toLatin1 } from '../../protocol/text.js';
import {
  FLAG_CURSOR,
  FLAG_EXACT,
  FLAG_VERSION,
  OP_CHANGES,
  OP_SYNC_CHANGES,
  OP_UNWATCH,
  OP_WATCH,
} from '../../protocol/wire.js';
import { AT_MOST_ONCE } from '../calls/call.js';
import { Dispatcher } from '../calls/dispatcher.js';
import { submitRequest } from '../calls/singleCall.js';
import type { ConnectionObserver } from '../connection/connection.js';
import type { ExpectedIdentity } from '../connection/nodeIdentity.js';
import type { ClientEvent } from '../events.js';
import type { ClientContext } from '../runtime.js';

/** The methods must not throw. They are never called during `watch`, nor after its end. */
export interface ChangeListener {
  /** Called once. Every change that the node applies from now on is reported, or else a reset. */
  onReady(): void;
  /** A `CHANGE_SET` or `CHANGE_DELETE` that matches, or a `CHANGE_CLEAR`. Valid during the call. */
  onChange(change: ChangeReader): void;
  /** Changes may have been missed. The watch continues. */
  onReset(): void;
  /** The node has refused the watch, which ends it. */
  onError(error: unknown): void;
  /** The connection was lost or an attempt failed. The watch resumes by itself. */
  onDisconnected?(error: OrlopError): void;
}

/** The keys that start with `prefix`, or one key. The default database is the client's. */
export type WatchTarget = ({ readonly prefix: Key } | { readonly key: Key }) & {
  readonly database?: number | undefined;
};

/** The node knows one filter for all of its listeners. */
interface Filter {
  readonly flags: number;
  readonly database: number;
  readonly key: Uint8Array;
  /** Whether each listener is ready. */
  readonly listeners: Map<ChangeListener, boolean>;
  /** Whether the current connection has it. */
  isAccepted: boolean;
}

const CHANGES_ID = 0xffff_fff0;
const SYNC_ID = 0xffff_fff1;
/** The interval of SYNC_CHANGES. */
export const SYNC_MS = 500;
const IDLE_MS = 30_000;
const NEVER = Number.NEGATIVE_INFINITY;

/** The usual message of `NO_SPACE` speaks of an item and of memory. */
function readWatched(response: ResponseReader): void {
  const { prefixes, keys } = MAX_WATCHED;
  if (response.status !== STATUS.NO_SPACE) readOk(response);
  else
    throw errorOfStatus(
      response.status,
      `too many watches: a client may watch ${prefixes} prefixes and ${keys} keys, while the ` +
        "node's table of watches has room. Close some, or watch a common prefix",
    );
}

const nameOf = (database: number, key: Uint8Array): string => `${database} ${toLatin1(key)}`;

export class NodeChangeStream {
  /**
   * The listeners have had every change that the node applied before this monotonic time. It is
   * when a request was sent, so it also holds if messages are delayed. While the node responds, it
   * lags by about `SYNC_MS` at most. It is -Infinity while the stream is disconnected.
   */
  syncedAtMs = NEVER;
  /** Whether the node's default consistency level was `one` at `syncedAtMs`. */
  isDefaultLevelOne = true;
  /** The node's run id, to compare with `Peer.runId`. */
  runId: string | undefined;
  readonly #expectedIdentity: () => ExpectedIdentity | undefined;
  readonly #context: ClientContext;
  readonly #prefixes = new Map<string, Filter>();
  readonly #keys = new Map<string, Filter>();
  #url: string;
  #dispatcher: Dispatcher | undefined;
  #timer: Timer | undefined;
  /** Changes with each connection, to recognize the results of an earlier one. */
  #generation = 0;
  #isStreaming = false;
  #position: { readonly version: bigint; readonly cursor: bigint } | undefined;
  /** When the SYNC_CHANGES that has no response yet was sent. */
  #syncSentMs: number | undefined;
  #lastUsedMs = 0;

  constructor(
    url: string,
    context: ClientContext,
    expectedIdentity: () => ExpectedIdentity | undefined,
  ) {
    this.#url = url;
    this.#context = context;
    this.#expectedIdentity = expectedIdentity;
  }

  /**
   * Returns the function that ends the watch. The connection keeps the process alive, like the
   * client's others, but the wait for a reconnect does not. Throws `InvalidArgumentError` for a
   * lone surrogate.
   */
  watch(target: WatchTarget, listener: ChangeListener): () => void {
    const [flags, given] = 'key' in target ? [FLAG_EXACT, target.key] : [0, target.prefix];
    const key = Uint8Array.from(typeof given === 'string' ? textBytes(given) : given);
    const filters = flags === FLAG_EXACT ? this.#keys : this.#prefixes;
    const { database = this.#context.database } = target;
    const name = nameOf(database, key);
    const known = filters.get(name);
    const filter = known ?? { flags, database, key, listeners: new Map(), isAccepted: false };
    filters.set(name, filter);
    filter.listeners.set(listener, false);
    if (this.#dispatcher === undefined) this.#connect();
    else if (known !== undefined) this.#context.timers.soon(() => this.#confirm(filter));
    else if (this.#dispatcher.connection.up) void this.#register(filter);
    return () => {
      if (!filter.listeners.delete(listener) || filter.listeners.size > 0) return;
      filters.delete(name);
      // After a failure the node may send further changes, which are dropped.
      if (this.#dispatcher?.connection.up) this.#submit(OP_UNWATCH, filter).catch(ignore);
    };
  }

  /** False while the client has reason to doubt that changes still arrive. */
  get isTrusted(): boolean {
    const keepalive = this.#dispatcher?.keepalive;
    return keepalive !== undefined && !keepalive.isSuspected && !keepalive.isThawing;
  }

  /** Follows a node to another address, keeping the watches and the position. */
  moveTo(url: string): void {
    if (url === this.#url) return;
    this.#url = url;
    if (this.#dispatcher === undefined) return;
    void this.#disconnect();
    this.#connect();
  }

  /** Ends all watches without notifying their listeners. */
  close(): Promise<void> {
    for (const { listeners } of this.#filters()) listeners.clear();
    this.#prefixes.clear();
    this.#keys.clear();
    this.#position = undefined;
    return this.#disconnect();
  }

  #filters(): Filter[] {
    return [...this.#prefixes.values(), ...this.#keys.values()];
  }

  #connect(): void {
    // A dispatcher that is being closed may still receive messages.
    const isCurrent = (): boolean => this.#dispatcher === dispatcher;
    const observer: ConnectionObserver = {
      // So that a rejected login is retried.
      isOnlyNode: false,
      expectedIdentity: this.#expectedIdentity,
      onConnected: (hello) => isCurrent() && this.#onConnected(hello),
      onControlResponse: (response) => isCurrent() && this.#onResponse(response),
      onDisconnected: () => isCurrent() && this.#onDisconnected(),
    };
    const onEvent = (event: ClientEvent): void => {
      if (event.type !== 'disconnected' || !isCurrent()) return;
      for (const { listeners } of this.#filters())
        for (const listener of listeners.keys()) listener.onDisconnected?.(event.error);
    };
    const context = { ...this.#context, onEvent };
    const dispatcher = new Dispatcher([this.#url], context, observer);
    this.#dispatcher = dispatcher;
    this.#lastUsedMs = this.#context.clock.monotonicMs();
    this.#timer = this.#context.timers.every(SYNC_MS, () => this.#tick()).unref();
  }

  async #disconnect(): Promise<void> {
    const dispatcher = this.#dispatcher;
    this.#dispatcher = undefined;
    this.#timer?.cancel();
    this.#onDisconnected();
    await dispatcher?.close(0);
  }

  #tick(): void {
    const nowMs = this.#context.clock.monotonicMs();
    if (this.#prefixes.size + this.#keys.size > 0) this.#lastUsedMs = nowMs;
    if (nowMs - this.#lastUsedMs >= IDLE_MS) void this.close();
    else if (this.#syncSentMs === undefined) this.#sync();
    else if (nowMs - this.#syncSentMs >= 2 * SYNC_MS) this.#dispatcher?.keepalive.ping();
  }

  #sync(): void {
    if (!this.#isStreaming || this.#syncSentMs !== undefined) return;
    this.#syncSentMs = this.#context.clock.monotonicMs();
    this.#dispatcher?.sendControl({ id: SYNC_ID, opcode: OP_SYNC_CHANGES });
  }

  /** A reconnect sends every filter again, so a failed request is not queued for it. */
  #submit(opcode: number, { flags, database, key }: Filter): Promise<void> {
    const dispatcher = this.#dispatcher;
    if (dispatcher === undefined) return Promise.reject(new DisconnectedError('not connected'));
    const nowMs = this.#context.clock.monotonicMs();
    const request = uniformRequest({ id: 0, opcode, flags, database, key });
    return submitRequest(
      dispatcher,
      request,
      readWatched,
      AT_MOST_ONCE,
      nowMs,
      this.#context.timeoutMs,
    );
  }

  async #register(filter: Filter): Promise<void> {
    const generation = this.#generation;
    const isCurrent = (): boolean => generation === this.#generation && filter.listeners.size > 0;
    while (isCurrent() && !filter.isAccepted) {
      try {
        await this.#submit(OP_WATCH, filter);
        if (isCurrent()) filter.isAccepted = true;
      } catch (error) {
        if (!isCurrent() || error instanceof DisconnectedError) return;
        if (!(error instanceof TimeoutError)) this.#fail(filter, error);
      }
    }
    this.#confirm(filter);
  }

  #confirm({ isAccepted, listeners }: Filter): void {
    if (!isAccepted || !this.#isStreaming) return;
    for (const [listener, isReady] of listeners) {
      if (isReady) continue;
      listeners.set(listener, true);
      listener.onReady();
    }
  }

  #fail({ flags, database, key, listeners }: Filter, error: unknown): void {
    (flags === FLAG_EXACT ? this.#keys : this.#prefixes).delete(nameOf(database, key));
    const failed = [...listeners.keys()];
    listeners.clear();
    for (const listener of failed) listener.onError(error);
  }

  #onConnected({ run }: HelloResponse): void {
    this.runId = run;
    void this.#resume();
  }

  /** The node must have every filter before it sends the changes that were missed. */
  async #resume(): Promise<void> {
    const generation = this.#generation;
    await Promise.all(this.#filters().map((filter) => this.#register(filter)));
    if (generation !== this.#generation || !this.#dispatcher?.connection.up) return;
    const flags = this.#position === undefined ? 0 : FLAG_VERSION | FLAG_CURSOR;
    this.#dispatcher.sendControl({ id: CHANGES_ID, opcode: OP_CHANGES, flags, ...this.#position });
  }

  #onDisconnected(): void {
    this.#generation++;
    this.#isStreaming = false;
    this.#syncSentMs = undefined;
    this.syncedAtMs = NEVER;
    for (const filter of this.#filters()) filter.isAccepted = false;
  }

  #onResponse(response: ResponseReader): void {
    if (response.status !== STATUS.OK) {
      const filters = this.#filters();
      this.#position = undefined;
      void this.#disconnect();
      for (const filter of filters) this.#fail(filter, errorOfStatus(response.status));
      return;
    }
    const generation = this.#generation;
    this.#position = { version: response.version() ?? 0n, cursor: response.cursor() ?? 0n };
    if (response.id === SYNC_ID) {
      this.syncedAtMs = this.#syncSentMs ?? NEVER;
      this.#syncSentMs = undefined;
      this.isDefaultLevelOne = isLevelOne(response.encoding);
      return;
    }
    const change = new ChangeReader(response.bytes.subarray(response.bodyAt, response.bodyEnd));
    while (change.next()) this.#dispatch(change);
    if (this.#isStreaming || generation !== this.#generation) return;
    this.#isStreaming = true;
    this.#sync();
    for (const filter of this.#filters()) this.#confirm(filter);
  }

  #dispatch(change: ChangeReader): void {
    // A reset, and a clear of all databases, have no key.
    const database = change.keyAt === change.end ? undefined : change.database();
    change.skipDatabase();
    if (change.kind === CHANGE_CLEAR || change.kind === CHANGE_RESET) {
      for (const filter of this.#filters())
        if (database === undefined || filter.database === database) notify(filter, change);
      return;
    }
    for (const filter of this.#prefixes.values())
      if (filter.database === database && change.keyStartsWith(filter.key)) notify(filter, change);
    const exact =
      this.#keys.size > 0 ? this.#keys.get(nameOf(database ?? 0, change.key())) : undefined;
    if (exact !== undefined) notify(exact, change);
  }
}

function notify({ listeners }: Filter, change: ChangeReader): void {
  for (const [listener, isReady] of listeners) {
    if (!isReady) continue;
    if (change.kind === CHANGE_RESET) listener.onReset();
    else listener.onChange(change);
  }
}
