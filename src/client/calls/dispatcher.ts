/**
 * Pipelines calls over the connection to one node and matches responses to them.
 *
 *   submit -> in-flight capacity? --yes--> frame -> end of tick -> socket
 *                     |no
 *               bounded queue ---- connected, or responses freed capacity ----> frame
 *
 * A call is written to the frame immediately if nothing is queued before it. The caller's buffers
 * are copied, because a call may have to be resent. In-flight requests are bounded too, since a
 * node closes connections that pipeline too much. Every call ends with a response, a timeout or a
 * connection error.
 *
 * Each connection has a circuit breaker for `failFast` calls. It opens when the connection fails or
 * a call times out, and closes with the next message from the node. It needs no trial calls: the
 * reconnect attempts, or the request that is still in flight, serve as probes.
 */
import type { Clock } from '../../base/clock.js';
import { coalesce, microtasks } from '../../base/coalesce.js';
import { messageOf } from '../../base/errors.js';
import {
  ClosedError,
  DisconnectedError,
  InvalidArgumentError,
  OrlopError,
  ProtocolError,
  TimeoutError,
} from '../../protocol/errors.js';
import type { HelloResponse } from '../../protocol/hello.js';
import { type Request, uniformRequest } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { MAX_DEADLINE_MS } from '../../protocol/wire.js';
import {
  Connection,
  type ConnectionObserver,
  type ConnectionOwner,
} from '../connection/connection.js';
import { isBroken, isFatal, isGracefulShutdown } from '../connection/handshake.js';
import { Keepalive, PING_ID } from '../connection/keepalive.js';
import { LoginRenewal, RENEWAL_ID } from '../connection/loginRenewal.js';
import type { ClientContext, Gzip } from '../runtime.js';
import type { Call, ContactedNode, RequestSink } from './call.js';
import { CallQueue } from './callQueue.js';
import { hasCompressedValue, settleDecompressed } from './compression.js';
import { DeadlineTimer } from './deadlineTimer.js';
import { FrameBuilder } from './frameBuilder.js';
import { FrameTimer } from './frameTimer.js';
import { InFlightTable } from './inFlight.js';

/** Ids from here up are reserved for control requests, which may get many responses. */
const FIRST_CONTROL_ID = 0xffff_ff00;

/**
 * A node with nothing to do gets this many requests before the tick ends, so that it works on them
 * while the application makes its next calls. For fewer, the extra frame costs too much CPU time.
 */
const EARLY_FRAME_REQUESTS = 128;

/** The connection to one node, with its queued and in-flight calls. */
export class Dispatcher implements RequestSink, ConnectionOwner {
  readonly connection: Connection;
  readonly keepalive: Keepalive;
  readonly observer: ConnectionObserver;
  readonly #context: ClientContext;
  readonly #clock: Clock;
  readonly #gzip: Gzip | undefined;
  readonly #frameTimer: FrameTimer;
  readonly #scheduleFlush: () => void;
  readonly #inFlight: InFlightTable;
  readonly #frames: FrameBuilder;
  readonly #queue: CallQueue;
  readonly #deadlines: DeadlineTimer;
  readonly #renewal: LoginRenewal;
  /** The node of the current or latest connection. */
  #node: ContactedNode;
  readonly #reader = new ResponseReader();
  readonly #nextControlRequest: ConnectionObserver['nextControlRequest'];
  /** No other node is known, so calls may queue even while this one is down. */
  #standalone = true;
  /** Calls are queued even though the connection is up. */
  #paused = false;
  /** Calls are queued until the node sends anything. */
  #isProbing = false;
  /** The monotonic time at the start of the current event. */
  #nowMs = 0;
  /** A call has timed out since the node's last message. */
  #timedOut = false;
  /** Why the connection is currently down. */
  #lastError: OrlopError | undefined;
  /** Set once the dispatcher is closed or has failed permanently; new calls fail with it. */
  #fatalError: OrlopError | undefined;
  /**
   * Stays set if a stack overflow or a timeout of `node:vm` interrupts the writing of a request or
   * a frame. An id could then be sent twice, so nothing more is written on this connection.
   */
  #isWriting = false;
  #drained: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  /** Starts connecting immediately, trying `urls` in order. */
  constructor(
    urls: readonly string[],
    context: ClientContext,
    observer: ConnectionObserver,
    frameTimer = new FrameTimer(context),
  ) {
    this.observer = observer;
    this.#nextControlRequest = observer.nextControlRequest;
    this.#context = context;
    this.#queue = new CallQueue(context);
    this.#inFlight = new InFlightTable(context.hedgeMs);
    const { clock, timers } = context;
    this.#clock = clock;
    this.#gzip = context.gzip;
    this.#frameTimer = frameTimer;
    this.#scheduleFlush = coalesce(frameTimer, () => this.#flush());
    this.#deadlines = new DeadlineTimer(clock, timers, (nowMs) => this.#expire(nowMs));
    this.connection = new Connection(urls, context, this);
    this.#node = { url: this.connection.url };
    this.#frames = new FrameBuilder(context, (frame) => {
      frameTimer.sentCount++;
      this.#inFlight.markSent();
      this.connection.send(frame);
    });
    this.keepalive = new Keepalive(context, this.#inFlight, this.connection, observer);
    this.#renewal = new LoginRenewal(context, this.connection);
    let isStarted = false;
    // If the constructor is interrupted, the connection has no owner, and would retry for ever.
    microtasks.soon(() => isStarted || this.connection.stop());
    this.connection.start();
    isStarted = true;
  }

  /** Whether a call submitted now could be served instead of failing immediately. */
  get reachable(): boolean {
    return this.#fatalError === undefined && (this.connection.up || this.connection.connecting);
  }

  /** Whether any call is in flight or queued. */
  get busy(): boolean {
    return this.#inFlight.count > 0 || this.#queue.length > 0;
  }

  /** Whether the node has been sent a request that it has not responded to. */
  get expectsResponse(): boolean {
    return this.#inFlight.count > this.#inFlight.unsentCount;
  }

  /**
   * Milliseconds without activity beyond a round trip while requests are in flight, or since the
   * first connection attempt started. Infinity while the connection is down after a failure.
   */
  silentMs(nowMs: number): number {
    const { up, isFirstAttempt, startedMs, roundTripMs } = this.connection;
    if (up) {
      if (!this.#inFlight.awaitsResponse(nowMs)) return 0;
      return Math.max(0, this.keepalive.silentMs(nowMs) - roundTripMs);
    }
    return isFirstAttempt ? nowMs - startedMs : Number.POSITIVE_INFINITY;
  }

  #isCircuitOpen(): boolean {
    return this.#timedOut || (!this.connection.up && this.connection.triedAll);
  }

  /** Opens the circuit breaker, because a call that is pending here has timed out. */
  recordTimeout(): void {
    this.#timedOut = true;
    if (this.silentMs(this.#clock.monotonicMs()) >= this.#context.hedgeMs) this.keepalive.suspect();
  }

  /** Other nodes are known: from now on, calls queue here only during a connection attempt. */
  enableFailover(): void {
    this.#standalone = false;
  }

  /** Pings a node that is late, and queues calls until it responds, so that they can still move. */
  probe(): void {
    this.#isProbing = this.connection.up;
    this.keepalive.ping();
  }

  /** Queues all calls until `resume`, even if the connection is up. */
  pause(): void {
    this.#paused = true;
  }

  /** Ends `pause`. */
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.#nowMs = this.#clock.monotonicMs();
    this.#drain();
    this.#flushSoon();
  }

  /** Removes and returns the queued calls that have sent nothing. */
  takeUnsent(): Call[] {
    return this.#queue.takeUnsent();
  }

  /** All queued and in-flight calls. */
  pendingCalls(): Set<Call> {
    const calls = new Set<Call>(this.#queue);
    this.#inFlight.forEach((call) => void calls.add(call));
    return calls;
  }

  /**
   * Sends a control request at the start of a new frame; its responses go to the observer. Its id
   * must be at least `FIRST_CONTROL_ID`, and the connection must be up.
   */
  sendControl(request: Request): void {
    if (this.#isWriting) return;
    this.#beginWrite();
    this.#frames.flush();
    this.#append(uniformRequest(request));
    this.#isWriting = false;
  }

  /** The flush comes in any case, because it notices an interruption. */
  #beginWrite(): void {
    this.#scheduleFlush();
    this.#isWriting = true;
  }

  #append(request: Request): number {
    try {
      return this.#frames.append(request);
    } catch (error) {
      if (error instanceof OrlopError) this.#isWriting = false;
      throw error;
    }
  }

  /** Accepts a call. Never throws, and the call always settles by its deadline. */
  submit(call: Call, nowMs: number): void {
    this.#nowMs = nowMs;
    this.keepalive.checkThaw(nowMs);
    this.#recordContact(call);
    const isUp = this.connection.up;
    const error = this.#admissionError(call, isUp);
    if (error !== undefined) call.fail(error);
    else if ((!isUp || this.#timedOut) && this.#isInOutage(call)) this.failForOutage(call);
    else this.#accept(call, isUp);
  }

  /** The router decides this for a routed call, which another node may serve. */
  #isInOutage({ maybeHedge, timeoutMs }: Call): boolean {
    if (!this.#standalone || maybeHedge !== undefined) return false;
    return this.outageMs(this.#nowMs) > timeoutMs;
  }

  /** How long the node has been unreachable, or has hung while no other URL could be tried. */
  outageMs(nowMs: number): number {
    const { connection, keepalive } = this;
    if (!connection.up) return connection.outageMs(nowMs);
    return this.#standalone && connection.hasOtherUrls ? 0 : keepalive.hungMs(nowMs);
  }

  /**
   * Fails a call without waiting for its deadline. That takes one turn of the event loop, or a
   * caller that retries at once would keep the client from reconnecting.
   */
  failForOutage(call: Call): void {
    const cause = this.#lastError;
    const detail = cause?.message ?? 'no response';
    const message = `no node has been reachable for over ${call.timeoutMs} ms (${detail})`;
    this.#context.timers.soon(() => call.fail(new DisconnectedError(message, { cause })));
  }

  #recordContact(call: Call): void {
    const contact = call.policy?.contact;
    if (contact !== undefined && !call.done) contact.node = this.#node;
  }

  #admissionError(call: Call, isUp: boolean): OrlopError | undefined {
    if (this.#fatalError !== undefined) return this.#fatalError;
    if (isUp && !this.#timedOut) return undefined;
    if (this.#isCircuitOpen() && call.failFast) {
      return this.#lastError ?? new DisconnectedError('the node is not responding');
    }
    if (isUp) return undefined;
    if (this.#standalone ? this.#context.offlineQueue : this.connection.connecting)
      return undefined;
    return this.#lastError ?? new DisconnectedError('the connection is not up yet');
  }

  #accept(call: Call, isUp: boolean): void {
    this.#deadlines.schedule(call.deadlineMs, this.#nowMs);
    const direct = isUp && this.#queue.length === 0;
    if (!direct || !this.#write(call)) this.#enqueue(call);
    if (direct) this.#flushSoon();
  }

  #enqueue(call: Call): void {
    const error = this.#queue.overflowError(call);
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    call.copyArguments?.();
    this.#queue.push(call);
  }

  /** Writes as much of a call as possible; true if it is fully written or has failed. */
  #write(call: Call): boolean {
    try {
      return call.writeTo(this);
    } catch (error) {
      if (error instanceof OrlopError) call.fail(error);
      else {
        const outcome = this.#isWriting ? 'unknown' : 'none';
        call.fail(new InvalidArgumentError(messageOf(error), { outcome }));
      }
      return true;
    }
  }

  hasCapacity(): boolean {
    const { maxInFlightCalls, maxInFlightBytes } = this.#context;
    const { count, bytes } = this.#inFlight;
    const isHeld = this.#paused || this.#isProbing || this.keepalive.isThawing || this.#isWriting;
    return count < maxInFlightCalls && bytes < maxInFlightBytes && !isHeld;
  }

  put(call: Call, index: number, request: Request): void {
    request.id = this.#inFlight.nextId();
    const { policy } = call;
    const database = policy?.database;
    if (database !== undefined) request.database = database;
    const remainingMs = Math.max(1, Math.ceil(call.deadlineMs - this.#nowMs));
    request.deadlineMs =
      remainingMs > MAX_DEADLINE_MS || policy?.outlastsDeadline ? 0 : remainingMs;
    const control = this.#nextControlRequest?.();
    if (control !== undefined) this.sendControl(control);
    this.#beginWrite();
    const size = this.#append(request);
    if (!this.#inFlight.awaitsResponse(this.#nowMs)) this.keepalive.recordFirstRequest(this.#nowMs);
    this.#inFlight.add(call, index, size);
    this.#inFlight.recordHold(request, this.#nowMs);
    const { count, unsentCount } = this.#inFlight;
    const isEarlyFrame = count === EARLY_FRAME_REQUESTS && unsentCount === count;
    if (isEarlyFrame || this.#frames.full) this.#frames.flush();
    this.#isWriting = false;
  }

  #flushSoon(): void {
    if (!this.#frames.empty) this.#scheduleFlush();
  }

  #flush(): void {
    if (this.#isWriting) this.connection.drop(new DisconnectedError('a call was interrupted'));
    if (!this.connection.up) return;
    this.#frames.flush();
    this.#drain();
    this.#flushSoon();
  }

  /** Writes queued calls in order while there is capacity. An unfinished batch lets others go. */
  #drain(): void {
    while (this.#queue.length > 0 && this.hasCapacity()) {
      const call = this.#queue.peek() as Call;
      if (call.done) call.onDiscard?.();
      if (call.done || this.#write(call)) this.#queue.shift();
      else this.#queue.rotate();
    }
  }

  onUp(hello: HelloResponse): void {
    this.#lastError = undefined;
    this.#timedOut = false;
    this.#node = { url: this.connection.url, name: hello.node };
    this.#frames.setLimits(hello);
    this.#nowMs = this.#clock.monotonicMs();
    this.keepalive.start(hello.node);
    this.#renewal.start(hello);
    this.observer.onConnected(hello);
    this.#drain();
    this.#frames.flush();
  }

  onProgress(): void {
    this.#nowMs = this.#clock.monotonicMs();
    this.keepalive.recordActivity(this.#nowMs);
    if (!this.#isProbing) return;
    this.#isProbing = false;
    this.#drain();
    this.#flushSoon();
  }

  onMessage(message: Uint8Array): void {
    this.#nowMs = this.#clock.monotonicMs();
    this.keepalive.recordActivity(this.#nowMs);
    this.#timedOut = false;
    this.#isProbing = false;
    this.#frameTimer.respondedMs = this.#nowMs;
    const reader = this.#reader;
    try {
      reader.reset(message);
      while (reader.next()) this.#handleResponse(reader);
    } catch (error) {
      this.connection.drop(
        error instanceof OrlopError ? error : new ProtocolError(messageOf(error)),
      );
    } finally {
      reader.release();
    }
    if (this.#queue.length > 0 && this.connection.up) {
      this.#drain();
      this.#flushSoon();
    }
    this.#checkDrained();
  }

  #handleResponse(reader: ResponseReader): void {
    if (reader.id >= FIRST_CONTROL_ID) {
      if (reader.id === PING_ID) this.keepalive.endPing();
      else if (reader.id === RENEWAL_ID) this.#renewal.onResponse(reader);
      else this.observer.onControlResponse(reader);
      return;
    }
    // The ids of control requests have made the reader's field a float.
    const id = reader.id | 0;
    const index = this.#inFlight.indexOf(id);
    const call = this.#inFlight.release(id);
    if (call === undefined)
      throw new ProtocolError(`received a response with unknown request id ${reader.id}`);
    call.onRequestEnd?.(index, reader.status);
    if (call.done) return;
    this.#recordContact(call);
    if (this.#gzip === undefined || !hasCompressedValue(reader)) call.settle(index, reader);
    // No timer can fire while the values of one message are decompressed.
    else if (this.#clock.monotonicMs() > call.deadlineMs) call.fail(this.#timeoutError(call));
    else settleDecompressed(this.#gzip, call, index, reader);
  }

  /** Fails overdue calls and returns the earliest remaining deadline. */
  #expire(nowMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY;
    const check = (call: Call): void => {
      if (call.done) return;
      if (call.deadlineMs > nowMs) nextMs = Math.min(nextMs, call.deadlineMs);
      else if (call.sent && call.policy?.outlastsDeadline) {
        this.recordTimeout();
        this.#inFlight.markLate(call);
        // After a graceful shutdown it is unsent again, and must then time out.
        nextMs = Math.min(nextMs, nowMs + this.#context.stallMs);
      } else {
        this.recordTimeout();
        this.#recordContact(call);
        call.fail(this.#timeoutError(call));
      }
    };
    this.#inFlight.forEach(check);
    for (const call of this.#queue) check(call);
    this.#queue.sweep();
    this.#checkDrained();
    return nextMs;
  }

  #timeoutError(call: Call): TimeoutError {
    const cause = this.#lastError;
    const detail = cause === undefined ? '' : ` (${cause.message})`;
    const summary = call.sent ? 'no response' : 'not sent';
    return new TimeoutError(`${summary} within ${call.timeoutMs} ms${detail}`, {
      outcome: call.sent ? 'unknown' : 'none',
      cause,
    });
  }

  onDown(error: OrlopError): void {
    this.#lastError = error;
    this.#paused = false;
    this.#isProbing = false;
    this.keepalive.stop(isBroken(error));
    this.#renewal.stop();
    this.#abortInFlight(error);
    if (this.#fatalError !== undefined && this.connection.triedAll)
      this.#queue.fail(this.#fatalError);
    else if (!this.#standalone || (isFatal(error) && !this.observer.isOnlyNode))
      this.#queue.fail(error);
    // Routed calls can fail over, so they need not wait for this node.
    else this.#queue.fail(error, (call) => call.maybeHedge !== undefined);
    if (this.#isCircuitOpen()) this.#queue.fail(error, (call) => call.failFast === true);
    this.#checkDrained();
    this.observer.onDisconnected();
  }

  /**
   * Handles in-flight requests after a disconnect. If this is the only node, those that are safe to
   * resend are queued for the next connection. All others fail.
   */
  #abortInFlight(error: OrlopError): void {
    this.#frames.discard();
    this.#isWriting = false;
    const queuesOffline =
      this.observer.isOnlyNode && this.#fatalError === undefined && this.#context.offlineQueue;
    const mayWait = queuesOffline && error instanceof DisconnectedError;
    const unknown = new DisconnectedError(error.message, { cause: error, outcome: 'unknown' });
    const none = new DisconnectedError(error.message, { cause: error, outcome: 'none' });
    const requeued: Call[] = [];
    for (const { call, index, sent } of this.#inFlight.takeAll()) {
      this.#recordContact(call);
      const executed = sent && !isGracefulShutdown(error);
      if (mayWait && call.requeue?.(index, executed)) requeued.push(call);
      else call.fail(executed ? unknown : none);
    }
    this.#queue.pushFront(requeued);
  }

  onFailed(error: OrlopError): void {
    this.#fatalError ??= error;
    this.keepalive.close();
    this.#renewal.stop();
    this.#deadlines.stop();
    this.#abortInFlight(error);
    this.#queue.fail(error);
    this.#checkDrained();
  }

  #checkDrained(): void {
    if (!this.busy) this.#drained?.();
  }

  /** Rejects new calls, waits up to `drainMs` for pending ones, fails the rest, and disconnects. */
  close(drainMs: number): Promise<void> {
    this.#closing ??= this.#shutDown(drainMs);
    return this.#closing;
  }

  async #shutDown(drainMs: number): Promise<void> {
    const closed = new ClosedError();
    this.#fatalError ??= closed;
    if (!this.connection.idle || !this.connection.triedAll) await this.#waitForDrain(drainMs);
    this.keepalive.close();
    this.#renewal.stop();
    this.#deadlines.stop();
    this.#queue.fail(closed);
    for (const { call, sent } of this.#inFlight.takeAll()) {
      call.fail(new ClosedError(undefined, { outcome: sent ? 'unknown' : 'none' }));
    }
    await this.connection.stop();
  }

  #waitForDrain(drainMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.timers.after(drainMs, resolve);
      this.#drained = () => {
        timer.cancel();
        resolve();
      };
      this.#checkDrained();
    });
  }
}
