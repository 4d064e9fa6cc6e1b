/** Keepalive pings and stall detection for one connection. */
import type { Clock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import type { Timer, Timers } from '../base/timers.js';
import { DisconnectedError } from '../protocol/errors.js';
import { pingRequest } from '../protocol/requestBuilders.js';
import { readOk } from '../protocol/results.js';
import type { Connection } from './connection.js';
import type { InFlightTable } from './inFlight.js';
import type { Settings } from './options.js';
import type { Runtime } from './runtime.js';
import { SingleCall } from './singleCall.js';

const PING_POLICY = { level: 0, idempotent: false };

/** A ping whose result is ignored: any response shows that the connection is alive. */
export function keepalivePing(nowMs: number, timeoutMs: number): SingleCall<void> {
  const request = pingRequest();
  const deadlineMs = nowMs + timeoutMs;
  return new SingleCall(request, readOk, deadlineMs, timeoutMs, PING_POLICY, ignore, ignore);
}

/**
 * Detects half-open connections, whose peer has crashed, frozen or been partitioned away. An idle
 * connection is pinged. One that stays silent for `stallMs` after a call timed out is dropped,
 * which triggers a reconnect. A draining send buffer counts as activity, because a large value can
 * take long to upload.
 */
export class Keepalive {
  readonly #settings: Settings;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #inFlight: InFlightTable;
  readonly #connection: Connection;
  readonly #sendPing: () => void;
  #timer: Timer | undefined;
  #lastActivityMs = 0;
  /** When a timed-out request was first noticed, if there has been no activity since. */
  #stalledSinceMs: number | undefined;
  #bufferedBytes = 0;

  constructor(
    settings: Settings,
    runtime: Runtime,
    inFlight: InFlightTable,
    connection: Connection,
    sendPing: () => void,
  ) {
    this.#settings = settings;
    this.#clock = runtime.clock;
    this.#timers = runtime.timers;
    this.#inFlight = inFlight;
    this.#connection = connection;
    this.#sendPing = sendPing;
  }

  /** Starts monitoring when the connection comes up. */
  start(): void {
    this.recordActivity(this.#clock.monotonicMs());
    const periodMs = Math.max(1, Math.min(this.#settings.stallMs, this.#settings.keepAliveMs) / 4);
    this.#timer = this.#timers.every(periodMs, () => this.#check()).unref();
  }

  /** Stops monitoring. */
  stop(): void {
    this.#timer?.cancel();
  }

  /** Restarts the silence timer: a message arrived, or an idle connection got a request. */
  recordActivity(nowMs: number): void {
    this.#lastActivityMs = nowMs;
    this.#stalledSinceMs = undefined;
  }

  /** Milliseconds since the last activity. */
  silentMs(nowMs: number): number {
    if (this.#isDraining()) this.recordActivity(nowMs);
    return nowMs - this.#lastActivityMs;
  }

  #check(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#inFlight.count === 0) {
      if (nowMs - this.#lastActivityMs >= this.#settings.keepAliveMs) this.#sendPing();
      return;
    }
    if (this.#isDraining()) this.recordActivity(nowMs);
    else if (this.#hasTimedOutRequest()) this.#dropIfStalled(nowMs);
  }

  #isDraining(): boolean {
    const before = this.#bufferedBytes;
    this.#bufferedBytes = this.#connection.bufferedBytes;
    return this.#bufferedBytes < before;
  }

  #hasTimedOutRequest(): boolean {
    let overdue = false;
    this.#inFlight.forEach((call) => {
      overdue ||= call.done;
    });
    return overdue;
  }

  #dropIfStalled(nowMs: number): void {
    this.#stalledSinceMs ??= nowMs;
    if (nowMs - this.#stalledSinceMs < this.#settings.stallMs) return;
    const silentMs = Math.round(nowMs - this.#lastActivityMs);
    this.#connection.drop(new DisconnectedError(`the node has been silent for ${silentMs} ms`));
  }
}
