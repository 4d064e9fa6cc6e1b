/**
 * A reconnecting connection to one node:
 *
 *   idle --start--> connecting --an attempt succeeds--> up
 *     ^                 |                               |
 *     +---- backoff ----+------------- lost ------------+
 *
 * With several URLs, a failed attempt moves on to the next. So does one that has taken `hedgeMs`,
 * but it goes on meanwhile, and the first to succeed ends the others, as in Happy Eyeballs
 * (RFC 8305). So more URLs are never worse than one.
 *
 * The connection ends on `stop`, or when the only known node rejects the token or protocol version
 * at all of its addresses, unless a function supplies the credentials. A cluster node that does so
 * is retried after a delay, since it may not yet have a token that the others accept.
 */

import { fullJitterMs } from '../../base/backoff.js';
import type { Timer } from '../../base/timers.js';
import {
  DisconnectedError,
  type OrlopError,
  RateLimitedError,
  UnauthenticatedError,
} from '../../protocol/errors.js';
import type { HelloResponse } from '../../protocol/hello.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { CLOSE_TOO_MANY } from '../../protocol/wire.js';
import { type EventListener, safeListener } from '../events.js';
import type { ClientContext } from '../runtime.js';
import { Attempt, type AttemptOwner } from './attempt.js';
import { CredentialsSource } from './credentialsSource.js';
import { isFatal } from './handshake.js';
import type { ExpectedIdentity } from './nodeIdentity.js';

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

/** A connection that stays up this long resets the backoff, in milliseconds. */
const STABLE_MS = 1000;
/** Maximum backoff after a node rejects the client or is at its connection limit, in ms. */
const REJECTED_BACKOFF_MS = 5000;

/** A timer that is this late shows that the process was frozen, in milliseconds. */
const FROZEN_MS = 1000;

/** An attempt that has neither succeeded nor failed. */
interface Pending {
  readonly attempt: Attempt;
  /** Whether there are several URLs, and its own has not failed since the connection was up. */
  readonly isInFirstRound: boolean;
}

export class Connection {
  readonly #urls: readonly string[];
  readonly #context: ClientContext;
  readonly #owner: ConnectionOwner;
  readonly #emit: EventListener;
  readonly #attemptOwner: AttemptOwner;
  #pending: Pending[] = [];
  /** The attempt that has succeeded, until its socket is lost. */
  #established: Attempt | undefined;
  #isEnded = false;
  /** Starts the next attempt. */
  #timer: Timer | undefined;
  /** Failures since the last stable connection. */
  #failures = 0;
  /** Selects the URL of the next attempt, modulo their number. */
  #urlIndex = 0;
  /** Consecutive attempts that ended with a fatal error. */
  #rejections = 0;
  #startedMs = 0;
  #roundTripMs = 0;
  #upSinceMs = 0;
  /** When the connection was lost or first tried, and how many attempts have failed since. */
  #downSinceMs: number;
  #failedAttempts = 0;
  /** When the latest timer should start or end an attempt. */
  #timerDueMs = Number.POSITIVE_INFINITY;

  /** The connection is idle until `start`. The owner may change `urls` while it is down. */
  constructor(urls: readonly string[], context: ClientContext, owner: ConnectionOwner) {
    this.#urls = urls;
    this.#context = context;
    this.#owner = owner;
    this.#downSinceMs = context.clock.monotonicMs();
    this.#emit = safeListener(context.onEvent);
    this.#attemptOwner = {
      credentials: new CredentialsSource(context),
      expectedIdentity: () => owner.observer.expectedIdentity(),
      startTimer: (delayMs, task) => this.#startTimer(delayMs, task),
      onDial: () => this.#hasFreeUrl && this.#startAfter(context.hedgeMs),
      // The node is up, and further logins would only add to the load of the others.
      onLogin: () => this.#timer?.cancel(),
      onUp: (attempt, hello) => this.#becomeUp(attempt, hello),
      onMessage: (message) => owner.onMessage(message),
      onProgress: () => owner.onProgress(),
      onError: (attempt, error) => this.#drop(attempt, error, 0),
      onUnusable: (error) => this.#end(error),
    };
  }

  /** The URL of the current connection, or of the latest attempt. */
  get url(): string {
    return this.#established?.url ?? this.#urls[this.#urlIndex % this.#urls.length] ?? '';
  }

  /** Whether there is no connection and no attempt in progress. */
  get idle(): boolean {
    return this.#established === undefined && !this.connecting;
  }

  /** Whether requests may be sent; false as soon as the socket starts closing. */
  get up(): boolean {
    return this.#established?.socket?.open === true;
  }

  /** Whether a connection attempt is in progress. */
  get connecting(): boolean {
    return this.#pending.length > 0;
  }

  /** Whether a connection attempt is in progress, with no recent failure. */
  get isFirstAttempt(): boolean {
    return this.connecting && this.#failures === 0;
  }

  /** When the connection last stopped being idle, on the monotonic clock. */
  get startedMs(): number {
    return this.#startedMs;
  }

  /** The network's round trip, while the connection is up. */
  get roundTripMs(): number {
    return this.#roundTripMs;
  }

  /** Whether every URL has failed since the last stable connection. */
  get triedAll(): boolean {
    return this.#coversAllUrls(this.#failures);
  }

  /** Some URLs can fail many times while the first attempt at a slow one goes on. */
  #coversAllUrls(failures: number): boolean {
    return failures >= this.#urls.length && !this.#pending.some((it) => it.isInFirstRound);
  }

  get hasOtherUrls(): boolean {
    return this.#urls.length > 1;
  }

  /** How long the node has been unreachable. It is 0 until an attempt has failed at every URL. */
  outageMs(nowMs: number): number {
    if (!this.#coversAllUrls(this.#failedAttempts)) return 0;
    this.#checkFrozen(nowMs, this.#timerDueMs);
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
  #checkFrozen(nowMs: number, dueMs: number): void {
    if (nowMs - dueMs > FROZEN_MS) this.#downSinceMs = nowMs;
  }

  #startTimer(delayMs: number, task: () => void): Timer {
    const { clock, timers } = this.#context;
    const dueMs = clock.monotonicMs() + delayMs;
    this.#timerDueMs = dueMs;
    return timers.after(delayMs, () => {
      this.#checkFrozen(clock.monotonicMs(), dueMs);
      task();
    });
  }

  #startAfter(delayMs: number): void {
    this.#timer?.cancel();
    // Unref'd so that an idle process can exit; the deadline of a pending call keeps it alive.
    this.#timer = this.#startTimer(delayMs, () => this.start()).unref();
  }

  /** Whether the socket reports a large message only once it is complete. */
  get hidesProgress(): boolean {
    return this.#established?.socket?.hidesProgress === true;
  }

  /** Bytes passed to `send` that have not reached the network yet. */
  get bufferedBytes(): number {
    return this.#established?.socket?.bufferedBytes ?? 0;
  }

  /** Starts an attempt at the next URL that has none in progress. */
  start(): void {
    const { length } = this.#urls;
    if (this.#isEnded || this.#established !== undefined || !this.#hasFreeUrl) return;
    if (this.#failures <= 1) this.#skipSuspectedUrls();
    while (this.#isPending(this.url)) this.#urlIndex++;
    if (!this.connecting) this.#startedMs = this.#context.clock.monotonicMs();
    const attempt = new Attempt(this.url, this.#context, this.#attemptOwner);
    const isInFirstRound = length > 1 && this.#failedAttempts + this.#pending.length < length;
    this.#pending.push({ attempt, isInFirstRound });
    attempt.start();
  }

  #isPending(url: string): boolean {
    return this.#pending.some(({ attempt }) => attempt.url === url);
  }

  get #hasFreeUrl(): boolean {
    return this.#urls.some((url) => !this.#isPending(url));
  }

  /** Later attempts try every URL, because only a connection can end a suspicion. */
  #skipSuspectedUrls(): void {
    const { liveness } = this.#context;
    for (let n = 0; n < this.#urls.length && liveness.isSuspected(this.url); n++) this.#urlIndex++;
  }

  #becomeUp(attempt: Attempt, hello: HelloResponse): void {
    const { url, dialedMs, openedMs } = attempt;
    this.#abandonAllBut(attempt);
    this.#established = attempt;
    this.#urlIndex = Math.max(0, this.#urls.indexOf(url));
    this.#failedAttempts = 0;
    this.#upSinceMs = this.#context.clock.monotonicMs();
    // Opening takes two round trips, and the handshake at least one. Either can also include a wait
    // for the node, so the lower estimate counts.
    this.#roundTripMs = Math.min((openedMs - dialedMs) / 2, this.#upSinceMs - openedMs);
    this.#owner.onUp(hello);
    this.#emit({ type: 'connected', url, server: hello.server });
  }

  /** Sends a frame. The connection must be up. */
  send(frame: Uint8Array<ArrayBuffer>): void {
    this.#established?.socket?.send(frame);
  }

  /** Tells the node that this client is alive, if the platform can. */
  sendHeartbeat(): void {
    this.#established?.socket?.sendHeartbeat?.();
  }

  /**
   * Aborts the connection or attempt, and schedules a retry unless the failure is permanent. A node
   * that has hung for `hungMs` counts as a failed attempt, and that time as a part of the outage.
   */
  drop(error: OrlopError, hungMs = 0): void {
    const attempt = this.#established ?? this.#pending.at(-1)?.attempt;
    if (attempt !== undefined) this.#drop(attempt, error, hungMs);
  }

  #drop(attempt: Attempt, error: OrlopError, hungMs: number): void {
    const { clock, backoffMinMs, backoffMaxMs, random, mayCredentialsChange } = this.#context;
    const wasUp = attempt === this.#established;
    this.#established = undefined;
    this.#pending = this.#pending.filter((it) => it.attempt !== attempt);
    attempt.abandon();
    this.#rejections = isFatal(error) ? this.#rejections + 1 : 0;
    const isRejected = this.#coversAllUrls(this.#rejections);
    const mayChange = mayCredentialsChange && error instanceof UnauthenticatedError;
    if (isRejected && this.#owner.observer.isOnlyNode && !mayChange) {
      this.#end(error);
      return;
    }
    // A connection that drops right after the handshake does not reset the backoff.
    if (wasUp && clock.monotonicMs() - this.#upSinceMs >= STABLE_MS) this.#failures = 0;
    if (wasUp) this.#downSinceMs = clock.monotonicMs() - hungMs;
    else if (attempt.url === this.url) this.#urlIndex++;
    if (!wasUp || hungMs > 0) this.#failedAttempts++;
    const isFull =
      error instanceof RateLimitedError ||
      (error instanceof DisconnectedError && error.closeCode === CLOSE_TOO_MANY);
    const [minMs, maxMs] =
      isRejected || isFull
        ? [REJECTED_BACKOFF_MS, REJECTED_BACKOFF_MS]
        : [backoffMinMs, backoffMaxMs];
    const round = Math.floor(this.#failures++ / this.#urls.length);
    const retryInMs = fullJitterMs(round, minMs, maxMs, random);
    this.#startAfter(retryInMs);
    this.#owner.onDown(error);
    const { url } = attempt;
    this.#emit({ type: 'disconnected', url, error, attempt: this.#failures, retryInMs });
  }

  #abandonAllBut(kept: Attempt | undefined): void {
    this.#timer?.cancel();
    for (const { attempt } of this.#pending.splice(0)) if (attempt !== kept) attempt.abandon();
  }

  #end(error: OrlopError): void {
    this.#isEnded = true;
    this.#abandonAllBut(undefined);
    this.#owner.onFailed(error);
    this.#emit({ type: 'failed', error });
  }

  /** Closes gracefully and stops reconnecting. Resolves when the socket is closed. */
  stop(): Promise<void> {
    if (this.#isEnded) return Promise.resolve();
    const established = this.#established;
    this.#isEnded = true;
    this.#established = undefined;
    this.#abandonAllBut(undefined);
    return (established?.close() ?? Promise.resolve()).then(() => this.#emit({ type: 'closed' }));
  }
}
