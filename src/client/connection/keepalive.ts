/** Keepalive pings and stall detection for one connection. */
import type { Timer } from '../../base/timers.js';
import { DisconnectedError } from '../../protocol/errors.js';
import { requestFrame, uniformRequest } from '../../protocol/request.js';
import { OP_PING } from '../../protocol/wire.js';
import type { InFlightTable } from '../calls/inFlight.js';
import type { ClientContext } from '../runtime.js';
import type { Connection, ConnectionObserver } from './connection.js';
import type { Monitor } from './liveness.js';

/** The request id of a keepalive ping. Any response to it shows that the connection is alive. */
export const PING_ID = 0xffff_ff00;
/** A node that leaves a ping unanswered for this long is suspected, in milliseconds. */
const OVERDUE_MS = 2000;
/** A request of this size may take seconds to upload. */
const LARGE_REQUEST_BYTES = 64 * 1024;

/**
 * Detects half-open connections, whose peer has crashed, frozen or been partitioned away, and
 * drops them, which triggers a reconnect. A connection is dropped when it stays silent
 *
 * - for `stallMs` after a call timed out;
 * - for `stallMs` after a ping, unless calls are in flight and none has timed out. It is pinged
 *   when it is idle, and when another connection suspects its node;
 * - for `hedgeMs` after this process thawed. A frozen process sends no pings, so a NAT may have
 *   forgotten the connection. Calls wait for that ping, so that no write gets an unknown outcome.
 *
 * A large value can take long to transfer, so any bytes that arrive count as activity, and so does
 * a draining send buffer. But buffers on the way can take megabytes of an upload at once, and a
 * browser shows no part of a download. So a call that has timed out does not count while it may be
 * behind such a value, whose own call still has time.
 *
 * Those buffers also hide a download from the node, whose ping waits behind it. So the client sends
 * heartbeats while it awaits responses and bytes move.
 */
export class Keepalive implements Monitor {
  url: string | undefined;
  node: string | undefined;
  /** Whether any of the client's connections suspects the node; see `Liveness`. */
  isSuspected = false;
  /** The process was frozen, and the ping that followed has no response yet. */
  isThawing = false;
  readonly #context: ClientContext;
  readonly #inFlight: InFlightTable;
  readonly #connection: Connection;
  readonly #observer: ConnectionObserver;
  readonly #periodMs: number;
  /** A longer gap between two checks means that the process was frozen. */
  readonly #frozenMs: number;
  #timer: Timer | undefined;
  /** The ping that has no response yet, and how long the connection may stay silent. */
  #ping: { readonly timeoutMs: number; readonly timer: Timer } | undefined;
  /** The monotonic time of the last check; Infinity while the connection is down. */
  #checkedMs = Number.POSITIVE_INFINITY;
  #checkedUnixMs = 0;
  #lastActivityMs = 0;
  /** When a timed-out request was first noticed, if there has been no activity since. */
  #stalledSinceMs: number | undefined;
  #bufferedBytes = 0;

  constructor(
    context: ClientContext,
    inFlight: InFlightTable,
    connection: Connection,
    observer: ConnectionObserver,
  ) {
    this.#context = context;
    this.#inFlight = inFlight;
    this.#connection = connection;
    this.#observer = observer;
    this.#periodMs = Math.max(1, Math.min(context.stallMs, context.keepAliveMs) / 4);
    this.#frozenMs = Math.max(context.keepAliveMs + this.#periodMs, OVERDUE_MS);
  }

  /** Starts monitoring when the connection comes up. */
  start(node: string | undefined): void {
    this.url = this.#connection.url;
    this.node = node ?? this.url;
    this.#context.liveness.add(this);
    this.#context.liveness.trust(this);
    this.#checkedMs = this.#context.clock.monotonicMs();
    this.#checkedUnixMs = this.#context.clock.nowMs();
    this.recordActivity(this.#checkedMs);
    this.#timer = this.#context.timers.every(this.#periodMs, () => this.#check()).unref();
  }

  /** Stops monitoring until the next `start`. `isBroken` makes the client suspect the node. */
  stop(isBroken: boolean): void {
    const wasUp = this.#timer !== undefined;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#checkedMs = Number.POSITIVE_INFINITY;
    this.endPing();
    if (wasUp && isBroken) this.#context.liveness.suspect(this);
  }

  /** Stops monitoring for good. */
  close(): void {
    this.stop(false);
    this.#context.liveness.remove(this);
  }

  /** The node has sent or taken bytes. */
  recordActivity(nowMs: number): void {
    this.#lastActivityMs = nowMs;
    this.#stalledSinceMs = undefined;
    if (this.isSuspected) this.#context.liveness.trust(this);
  }

  /** A request goes out with none in flight. Silence counts from the oldest that is unanswered. */
  recordFirstRequest(nowMs: number): void {
    if (this.#ping === undefined) this.#lastActivityMs = nowMs;
  }

  /** Milliseconds since the last activity. */
  silentMs(nowMs: number): number {
    if (this.#isDraining()) this.recordActivity(nowMs);
    return nowMs - this.#lastActivityMs;
  }

  /**
   * For how long the node has been silent, if it has not even responded to a call that has timed
   * out, and else 0. A node that works responds to every request by its deadline.
   */
  hungMs(nowMs: number): number {
    const isObserved = !this.isThawing && nowMs - this.#checkedMs <= this.#periodMs + OVERDUE_MS;
    const isHung = isObserved && nowMs - (this.#stalledSinceMs ?? nowMs) >= this.#context.hedgeMs;
    return isHung ? nowMs - this.#lastActivityMs : 0;
  }

  /** Reports that the node is overdue with a response. */
  suspect(): void {
    if (this.#timer !== undefined && !this.isSuspected) this.#context.liveness.suspect(this);
  }

  onSuspicion(): void {
    const { stallMs } = this.#context;
    this.ping(this.#observer.canMove ? Math.min(stallMs, OVERDUE_MS) : stallMs);
  }

  /** Pings the node, unless a ping is pending. The connection may be silent for `timeoutMs`. */
  ping(timeoutMs = this.#context.stallMs): void {
    if (this.#timer === undefined || !this.#connection.up) return;
    if (this.#ping === undefined) {
      if (this.#inFlight.count === 0) this.recordFirstRequest(this.#context.clock.monotonicMs());
      this.#connection.send(requestFrame(uniformRequest({ id: PING_ID, opcode: OP_PING })));
    } else if (this.#ping.timeoutMs <= timeoutMs) return;
    this.#awaitPing(timeoutMs);
  }

  #awaitPing(timeoutMs: number): void {
    const { clock, timers } = this.#context;
    const sinceMs = clock.monotonicMs();
    const expire = (): void => {
      if (this.#ping !== ping) return;
      const mayDrop = this.isThawing || this.#inFlight.count === 0 || this.#hasTimedOut();
      const nowMs = clock.monotonicMs();
      if (mayDrop && this.silentMs(nowMs) >= nowMs - sinceMs) this.#drop(nowMs);
      else this.#awaitPing(timeoutMs);
    };
    // After an event-loop stall, timers fire before the response that has arrived is read.
    const timer = timers.after(timeoutMs, () => timers.soon(expire)).unref();
    const ping = { timeoutMs, timer };
    this.#ping?.timer.cancel();
    this.#ping = ping;
  }

  /** The ping has its response, or can get none any more. */
  endPing(): void {
    this.#ping?.timer.cancel();
    this.#ping = undefined;
    this.isThawing = false;
  }

  /** Call it before sending a call: after a thaw, the application can run before any timer. */
  checkThaw(nowMs: number): void {
    if (nowMs - this.#checkedMs > this.#frozenMs) this.#onThaw(nowMs);
  }

  #onThaw(nowMs: number): void {
    this.#checkedMs = nowMs;
    this.#checkedUnixMs = this.#context.clock.nowMs();
    this.endPing();
    this.isThawing = true;
    this.ping(this.#context.hedgeMs);
  }

  #check(): void {
    const nowMs = this.#context.clock.monotonicMs();
    const unixMs = this.#context.clock.nowMs();
    const gapMs = nowMs - this.#checkedMs;
    // The monotonic clock stands still while a whole machine is suspended.
    if (Math.max(gapMs, unixMs - this.#checkedUnixMs) > this.#frozenMs) this.#onThaw(nowMs);
    this.#checkedMs = nowMs;
    this.#checkedUnixMs = unixMs;
    // This process has stalled, and has yet to read what the node sent meanwhile.
    if (this.isThawing || gapMs > this.#periodMs + OVERDUE_MS) return;
    const silentMs = this.silentMs(nowMs);
    if (this.#inFlight.count > 0 && silentMs < gapMs) this.#connection.sendHeartbeat();
    if (this.#ping !== undefined && silentMs >= OVERDUE_MS) this.suspect();
    if (this.#hasTimedOut()) this.#dropIfStalled(nowMs);
    else if (this.#inFlight.count === 0 && silentMs >= this.#context.keepAliveMs) this.ping();
  }

  #hasTimedOut(): boolean {
    if (!this.#inFlight.hasTimedOut()) return false;
    const bytes = this.#inFlight.oldestPendingBytes();
    return bytes === undefined || (bytes < LARGE_REQUEST_BYTES && !this.#connection.hidesProgress);
  }

  #isDraining(): boolean {
    const before = this.#bufferedBytes;
    this.#bufferedBytes = this.#connection.bufferedBytes;
    return this.#bufferedBytes < before;
  }

  #dropIfStalled(nowMs: number): void {
    if (this.#stalledSinceMs === undefined) this.#observer.onStalled?.();
    this.#stalledSinceMs ??= nowMs;
    if (nowMs - this.#stalledSinceMs >= this.#context.stallMs) this.#drop(nowMs);
  }

  #drop(nowMs: number): void {
    const silentMs = Math.round(nowMs - this.#lastActivityMs);
    const error = new DisconnectedError(`the node has been silent for ${silentMs} ms`);
    this.#connection.drop(error, !this.isThawing && this.#hasTimedOut() ? silentMs : 0);
  }
}
