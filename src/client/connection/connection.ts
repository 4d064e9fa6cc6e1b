/**
 * A reconnecting connection to one node:
 *
 *   idle --start--> connecting --opened--> handshake --HELLO OK--> up
 *     ^                 |                      |                   |
 *     +---- backoff ----+----------------------+------- lost ------+
 *
 * Credentials from a function are fetched before the socket is opened (`credentialsSource.ts`).
 * If the client expects a certain node or cluster, it checks the HELLO response before it sends any
 * request. HELLO carries the token, so a client that has one first checks with IDENTIFY.
 *
 * Any state moves to `ended` on `stop`, or when the only known node rejects the token or protocol
 * version at all of its addresses, unless a function supplies the credentials. A cluster node that
 * does so is retried after a delay, since it may not yet have a token that the others accept. An
 * abandoned attempt can still emit events (a browser cannot drop a socket immediately), so only
 * those of the current attempt are handled.
 */

import { fullJitterMs } from '../../base/backoff.js';
import { messageOf } from '../../base/errors.js';
import type { Timer } from '../../base/timers.js';
import {
  DisconnectedError,
  OrlopError,
  ProtocolError,
  RateLimitedError,
  UnauthenticatedError,
} from '../../protocol/errors.js';
import { type HelloResponse, type NodeIdentity, parsePasswordToken } from '../../protocol/hello.js';
import type { Request } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { CLOSE_NORMAL, CLOSE_TOO_MANY } from '../../protocol/wire.js';
import { type EventListener, safeListener } from '../events.js';
import type { ClientContext } from '../runtime.js';
import { CredentialsSource } from './credentialsSource.js';
import {
  fatalErrorOf,
  helloFrame,
  identifyFrame,
  isFatal,
  readHelloResponse,
  readIdentity,
} from './handshake.js';
import { checkIdentity, type ExpectedIdentity } from './nodeIdentity.js';
import type { Socket, SocketEvents } from './socket.js';

/** Says which node a connection is for, and observes its lifecycle through the dispatcher. */
export interface ConnectionObserver {
  /** Whether this is the only known node, which makes a fatal handshake error permanent. */
  readonly isOnlyNode: boolean;
  /** The identity that the node must have; undefined if any node is accepted. */
  expectedIdentity(): ExpectedIdentity | undefined;
  /** Whether another node could serve the connection, which then leaves a silent one sooner. */
  readonly canMove?: boolean;
  /** The handshake completed. Control requests sent now precede all queued calls. */
  onConnected(hello: HelloResponse): void;
  /** A response to a control request arrived. Throwing drops the connection. */
  onControlResponse(response: ResponseReader): void;
  /** The connection was lost, or the attempt failed. */
  onDisconnected(): void;
  /** A call has timed out, and nothing has arrived since. */
  onStalled?(): void;
  /** A control request that must be sent before the next call's request, if any. */
  readonly nextControlRequest?: (() => Request | undefined) | undefined;
}

/** Receives the events of a connection. */
export interface ConnectionOwner {
  readonly observer: ConnectionObserver;
  /** The handshake completed; requests may be sent. */
  onUp(hello: HelloResponse): void;
  /** A message of responses arrived. */
  onMessage(message: Uint8Array): void;
  /** Bytes arrived that need not complete a message. */
  onProgress(): void;
  /** The connection was lost or an attempt failed; another attempt follows. */
  onDown(error: OrlopError): void;
  /** The connection failed permanently. */
  onFailed(error: OrlopError): void;
}

type State = 'idle' | 'connecting' | 'identifying' | 'handshake' | 'up' | 'ended';

/** Timeout of the WebSocket closing handshake, in milliseconds. */
const CLOSE_TIMEOUT_MS = 1000;
/** A connection that stays up this long resets the backoff, in milliseconds. */
const STABLE_MS = 1000;
/** Maximum backoff after a node rejects the client or is at its connection limit, in ms. */
const REJECTED_BACKOFF_MS = 5000;

/** A timer that is this late shows that the process was frozen, in milliseconds. */
const FROZEN_MS = 1000;

/** A connection to one node. With several URLs, each failed attempt moves on to the next. */
export class Connection {
  readonly #urls: readonly string[];
  readonly #context: ClientContext;
  readonly #owner: ConnectionOwner;
  readonly #emit: EventListener;
  readonly #reader = new ResponseReader();
  readonly #credentials: CredentialsSource;
  /** The token for the HELLO of the current attempt. */
  #token = '';
  #state: State = 'idle';
  #socket: Socket | undefined;
  #events: SocketEvents | undefined;
  #timer: Timer | undefined;
  /** Failures since the last stable connection. */
  #attempt = 0;
  /** Selects the URL of the next attempt, modulo their number. */
  #urlIndex = 0;
  /** Consecutive attempts that ended with a fatal error. */
  #rejections = 0;
  #startedMs = 0;
  /** When the socket was created, and when it opened. */
  #dialedMs = 0;
  #openedMs = 0;
  #upSinceMs = 0;
  /** When the connection was lost or first tried, and how many attempts have failed since. */
  #downSinceMs: number;
  #failedAttempts = 0;
  /** When `#timer` should start or end the next attempt. */
  #timerDueMs = Number.POSITIVE_INFINITY;

  /** The connection is idle until `start`. */
  constructor(urls: readonly string[], context: ClientContext, owner: ConnectionOwner) {
    this.#urls = urls;
    this.#context = context;
    this.#owner = owner;
    this.#credentials = new CredentialsSource(context);
    this.#downSinceMs = context.clock.monotonicMs();
    this.#emit = safeListener(context.onEvent);
  }

  /** The URL of the current connection or attempt. */
  get url(): string {
    return this.#urls[this.#urlIndex % this.#urls.length] ?? '';
  }

  /** Whether there is no connection and no attempt in progress. */
  get idle(): boolean {
    return this.#state === 'idle' || this.#state === 'ended';
  }

  /** Whether requests may be sent; false as soon as the socket starts closing. */
  get up(): boolean {
    return this.#state === 'up' && this.#socket?.open === true;
  }

  /** Whether a connection attempt is in progress. */
  get connecting(): boolean {
    return !this.idle && this.#state !== 'up';
  }

  /** Whether a connection attempt is in progress, with no recent failure. */
  get isFirstAttempt(): boolean {
    return this.connecting && this.#attempt === 0;
  }

  /** When the latest attempt started, on the monotonic clock. */
  get startedMs(): number {
    return this.#startedMs;
  }

  /**
   * The network's round trip, while the connection is up. Opening takes two, and the handshake at
   * least one. Either can also include a wait for the node, so the lower estimate counts.
   */
  get roundTripMs(): number {
    return Math.min((this.#openedMs - this.#dialedMs) / 2, this.#upSinceMs - this.#openedMs);
  }

  /** Whether every URL has failed since the last stable connection. */
  get triedAll(): boolean {
    return this.#attempt >= this.#urls.length;
  }

  get hasOtherUrls(): boolean {
    return this.#urls.length > 1;
  }

  /** How long the node has been unreachable. It is 0 until an attempt has failed at every URL. */
  outageMs(nowMs: number): number {
    if (this.#failedAttempts < this.#urls.length) return 0;
    this.#checkFrozen(nowMs);
    return nowMs - this.#downSinceMs;
  }

  /** Continues the outage of an earlier connection to the same node. */
  continueOutage(earlier: Connection): void {
    this.#downSinceMs = earlier.#downSinceMs;
    this.#failedAttempts = earlier.#failedAttempts;
  }

  /** Whether the connection is down, and its node has hung or an attempt has failed. */
  get hasFailed(): boolean {
    return this.#failedAttempts > 0;
  }

  /** A frozen process makes no attempts, so it does not know whether an outage has lasted. */
  #checkFrozen(nowMs: number): void {
    if (nowMs - this.#timerDueMs > FROZEN_MS) this.#downSinceMs = nowMs;
  }

  #setTimer(delayMs: number, task: () => void): Timer {
    const { clock, timers } = this.#context;
    this.#timer?.cancel();
    this.#timerDueMs = clock.monotonicMs() + delayMs;
    this.#timer = timers.after(delayMs, () => {
      this.#checkFrozen(clock.monotonicMs());
      task();
    });
    return this.#timer;
  }

  /** Whether the socket reports a large message only once it is complete. */
  get hidesProgress(): boolean {
    return this.#socket?.hidesProgress === true;
  }

  /** Bytes passed to `send` that have not reached the network yet. */
  get bufferedBytes(): number {
    return this.#socket?.bufferedBytes ?? 0;
  }

  /** Starts a connection attempt. */
  start(): void {
    if (this.#state !== 'idle') return;
    this.#state = 'connecting';
    if (this.#attempt <= 1) this.#skipSuspectedUrls();
    this.#startedMs = this.#context.clock.monotonicMs();
    const isCurrent = (): boolean => this.#events === events;
    const events: SocketEvents = {
      onOpen: () => isCurrent() && this.#onOpen(),
      onMessage: (message) => isCurrent() && this.#onMessage(message),
      onProgress: () => isCurrent() && this.#state === 'up' && this.#owner.onProgress(),
      onProtocolError: (description) =>
        isCurrent() && this.drop(new ProtocolError(`the node sent ${description}`)),
      onClose: (code, reason, cause) => isCurrent() && this.#onClose(code, reason, cause),
    };
    this.#events = events;
    const { token, connectTimeoutMs } = this.#context;
    if (typeof token === 'string') {
      this.#openSocket(events, token);
      return;
    }
    const fail = (problem: string, cause?: unknown): void =>
      this.drop(new DisconnectedError(`the credentials function ${problem}`, { cause }));
    this.#setTimer(connectTimeoutMs, () => fail(`did not return within ${connectTimeoutMs} ms`));
    this.#credentials.get(token).then(
      (fetched) => isCurrent() && this.#openSocket(events, fetched),
      (cause) => isCurrent() && fail(`failed: ${messageOf(cause)}`, cause),
    );
  }

  /** Later attempts try every URL, because only a connection can end a suspicion. */
  #skipSuspectedUrls(): void {
    const { liveness } = this.#context;
    for (let n = 0; n < this.#urls.length && liveness.isSuspected(this.url); n++) this.#urlIndex++;
  }

  #limitAttempt(timeoutMs: number): void {
    this.#setTimer(timeoutMs, () =>
      this.drop(new DisconnectedError(`${this.url} did not respond within ${timeoutMs} ms`)),
    );
  }

  /** The number of complete passes over the URLs that have failed. */
  get #round(): number {
    return Math.floor(this.#attempt / this.#urls.length);
  }

  /** The timeout of this attempt. With several URLs it starts short, to fail over quickly. */
  get #attemptTimeoutMs(): number {
    const { connectTimeoutMs, hedgeMs } = this.#context;
    if (this.#urls.length === 1) return connectTimeoutMs;
    return Math.min(connectTimeoutMs, hedgeMs * 4 ** this.#round);
  }

  #openSocket(events: SocketEvents, token: string): void {
    this.#token = token;
    this.#dialedMs = this.#context.clock.monotonicMs();
    this.#limitAttempt(this.#attemptTimeoutMs);
    try {
      this.#socket = this.#context.openSocket(this.url, events);
    } catch (cause) {
      // A stack overflow is no fault of the URL. The attempt times out, and the next one follows.
      if (cause instanceof RangeError) return;
      this.#end(
        new DisconnectedError(`cannot connect to ${this.url}: ${messageOf(cause)}`, { cause }),
      );
    }
  }

  #onOpen(): void {
    this.#openedMs = this.#context.clock.monotonicMs();
    if (this.#token !== '' && this.#owner.observer.expectedIdentity() !== undefined) {
      this.#state = 'identifying';
      this.#socket?.send(identifyFrame());
    } else this.#sendHello();
  }

  #sendHello(): void {
    const { name, token, connectTimeoutMs } = this.#context;
    this.#state = 'handshake';
    this.#credentials.discard();
    this.#socket?.send(helloFrame(name, this.#token));
    // A node that has accepted the socket is up, but a login can take longer than `hedgeMs`.
    if (typeof token !== 'string' || parsePasswordToken(token) !== undefined)
      this.#limitAttempt(connectTimeoutMs);
  }

  #onMessage(message: Uint8Array): void {
    if (this.#state === 'up') this.#owner.onMessage(message);
    else if (this.connecting) this.#onHandshakeResponse(message);
  }

  #onHandshakeResponse(message: Uint8Array): void {
    try {
      this.#reader.reset(message);
      if (!this.#reader.next()) throw new ProtocolError('the node sent an empty message');
      if (this.#state === 'identifying') this.#onIdentity(readIdentity(this.#reader));
      else if (this.#state === 'handshake') this.#becomeUp(readHelloResponse(this.#reader));
    } catch (error) {
      this.drop(error instanceof OrlopError ? error : new ProtocolError(messageOf(error)));
    } finally {
      this.#reader.release();
    }
  }

  #onIdentity(identity: NodeIdentity): void {
    checkIdentity(this.url, identity, this.#owner.observer.expectedIdentity());
    this.#sendHello();
  }

  #becomeUp(hello: HelloResponse): void {
    checkIdentity(this.url, hello, this.#owner.observer.expectedIdentity());
    this.#timer?.cancel();
    this.#state = 'up';
    this.#failedAttempts = 0;
    this.#upSinceMs = this.#context.clock.monotonicMs();
    this.#owner.onUp(hello);
    this.#emit({ type: 'connected', url: this.url, server: hello.server });
  }

  #onClose(closeCode: number, reason: string, cause: unknown): void {
    const prefix = this.#state === 'up' ? 'lost the connection to' : 'cannot connect to';
    const detail = cause === undefined ? `${reason || 'closed'} (${closeCode})` : messageOf(cause);
    const message = `${prefix} ${this.url}: ${detail || 'closed'}`;
    const fatal = fatalErrorOf(closeCode, reason);
    this.drop(fatal ?? new DisconnectedError(message, { closeCode, cause }));
  }

  /** Sends a frame. The connection must be up. */
  send(frame: Uint8Array<ArrayBuffer>): void {
    this.#socket?.send(frame);
  }

  /** Tells the node that this client is alive, if the platform can. */
  sendHeartbeat(): void {
    this.#socket?.sendHeartbeat?.();
  }

  /**
   * Aborts the connection or attempt, and schedules a retry unless the failure is permanent. A node
   * that has hung for `hungMs` counts as a failed attempt, and that time as a part of the outage.
   */
  drop(error: OrlopError, hungMs = 0): void {
    if (this.idle) return;
    this.#rejections = isFatal(error) ? this.#rejections + 1 : 0;
    const isRejected = this.#rejections >= this.#urls.length;
    const mayChange = this.#context.mayCredentialsChange && error instanceof UnauthenticatedError;
    if (isRejected && this.#owner.observer.isOnlyNode && !mayChange) {
      this.#end(error);
      return;
    }
    if (this.#wasStable()) this.#attempt = 0;
    const url = this.url;
    if (this.#state === 'up') this.#downSinceMs = this.#context.clock.monotonicMs() - hungMs;
    else this.#urlIndex++;
    if (this.#state !== 'up' || hungMs > 0) this.#failedAttempts++;
    this.#abandon();
    this.#state = 'idle';
    const { backoffMinMs, backoffMaxMs } = this.#context;
    const isFull =
      error instanceof RateLimitedError ||
      (error instanceof DisconnectedError && error.closeCode === CLOSE_TOO_MANY);
    const [minMs, maxMs] =
      isRejected || isFull
        ? [REJECTED_BACKOFF_MS, REJECTED_BACKOFF_MS]
        : [backoffMinMs, backoffMaxMs];
    const retryInMs = fullJitterMs(this.#round, minMs, maxMs, this.#context.random);
    this.#attempt++;
    // Unref'd so that an idle process can exit; the deadline of a pending call keeps it alive.
    this.#setTimer(retryInMs, () => this.start()).unref();
    this.#owner.onDown(error);
    this.#emit({ type: 'disconnected', url, error, attempt: this.#attempt, retryInMs });
  }

  /** A connection that drops right after the handshake does not reset the backoff. */
  #wasStable(): boolean {
    if (this.#state !== 'up') return false;
    return this.#context.clock.monotonicMs() - this.#upSinceMs >= STABLE_MS;
  }

  #abandon(): void {
    this.#timer?.cancel();
    this.#events = undefined;
    const socket = this.#socket;
    this.#socket = undefined;
    socket?.terminate();
  }

  #end(error: OrlopError): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#abandon();
    this.#owner.onFailed(error);
    this.#emit({ type: 'failed', error });
  }

  /** Closes gracefully and stops reconnecting. Resolves when the socket is closed. */
  stop(): Promise<void> {
    const wasUp = this.#state === 'up';
    const ended = this.#state === 'ended';
    this.#state = 'ended';
    const closed = wasUp ? this.#closeSocket() : Promise.resolve(this.#abandon());
    return ended ? closed : closed.then(() => this.#emit({ type: 'closed' }));
  }

  #closeSocket(): Promise<void> {
    return new Promise((resolve) => {
      const closed = (): void => {
        this.#abandon();
        resolve();
      };
      const events = this.#events;
      if (events !== undefined) events.onClose = closed;
      this.#timer = this.#context.timers.after(CLOSE_TIMEOUT_MS, closed);
      this.#socket?.close(CLOSE_NORMAL, '');
    });
  }
}
