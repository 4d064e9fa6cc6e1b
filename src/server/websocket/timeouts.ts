/**
 * Closes connections that hold resources without making progress (slowloris protection):
 *
 * - Unauthenticated connections that send no HELLO within the frame timeout, or leave responses
 *   unread. Each can buffer a maximum-size frame, so the timeout is much shorter when many are
 *   waiting.
 * - Connections with an unfinished frame. uWebSockets.js reports no partial frames, and its idle
 *   timer restarts on every byte, so a trickle would hold a socket forever. But a WebSocket cannot
 *   send a pong in the middle of a frame. A connection is therefore pinged after half a timeout of
 *   silence, and closed if it completes neither a pong nor a frame within one more timeout. Healthy
 *   clients send pongs automatically and may idle indefinitely. A frame always gets at least one
 *   timeout. It gets more while pongs arrive between its fragments or, on the portable listener,
 *   while its bytes arrive at more than a trickle.
 * - Slow readers: the ping is stuck behind their unread responses, or they are paused. A connection
 *   counts as alive while its output buffer shrinks.
 *
 * One case is not detected: a fragmented message can stay unfinished while pongs are sent between
 * its fragments. That holds at most one frame, which counts toward the thread's memory, and only an
 * authenticated client can keep it up beyond the handshake timeout.
 *
 * Each tick checks all unauthenticated connections but only a fraction of the others, so that
 * thousands of idle connections are not pinged at once.
 */
import type { Clock } from '../../base/clock.js';
import { MAX_HANDSHAKE_UNREAD_BYTES } from '../../pipeline/sessions/limits.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { Connection } from './connection.js';

/** Each authenticated connection is checked once in this many ticks. */
const STRIPES = 4;
const CHECKS_PER_TIMEOUT = 8;
const MIN_TICK_MS = 10;
const MAX_TICK_MS = 1000;
/** With more unauthenticated connections than this on a thread ... */
const CROWDED_THRESHOLD = 16;
/** ... each must send its HELLO within this time. */
const CROWDED_HELLO_MS = 2000;

/**
 * A longer time without a tick or a frame is a freeze. The client gives up on a node only after
 * this much silence (`DEAD_SILENCE_MS`).
 */
const FREEZE_MS = MAX_TICK_MS + 500;
/** A client leaves its only node no sooner than this (the default of its `stallMs`). */
const LONE_FREEZE_MS = 5000;

/** The interval at which to call `Timeouts.tick`. */
export function tickMs(frameTimeoutMs: number): number {
  const wantedMs = Math.floor(frameTimeoutMs / (CHECKS_PER_TIMEOUT * STRIPES));
  return Math.min(MAX_TICK_MS, Math.max(MIN_TICK_MS, wantedMs));
}

function isUnauthenticated(session: Session | undefined): session is Connection {
  return session instanceof Connection && !session.isAuthenticated;
}

export class Timeouts {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #hasPeers: () => boolean;
  #stripe = 0;
  #freezes = 0;
  /** When the thread was last known to run. */
  #runningMs: number;

  constructor(clock: Clock, frameTimeoutMs: number, hasPeers = () => true) {
    this.#clock = clock;
    this.#hasPeers = hasPeers;
    this.#timeoutMs = frameTimeoutMs;
    this.#runningMs = clock.monotonicMs();
  }

  /** How often the thread has been frozen. Input may be read before the overdue tick runs. */
  countFreezes(): number {
    const nowMs = this.#clock.monotonicMs();
    const gapMs = nowMs - this.#runningMs;
    if (gapMs >= FREEZE_MS && (gapMs >= LONE_FREEZE_MS || this.#hasPeers())) this.#freezes++;
    this.#runningMs = nowMs;
    return this.#freezes;
  }

  /** Checks all unauthenticated connections and the next stripe of the others. */
  tick(sessions: readonly (Session | undefined)[]): void {
    this.countFreezes();
    const nowMs = this.#runningMs;
    this.#checkUnauthenticated(sessions.filter(isUnauthenticated), nowMs);
    this.#stripe = (this.#stripe + 1) % STRIPES;
    for (let slot = this.#stripe; slot < sessions.length; slot += STRIPES) {
      const session = sessions[slot];
      if (session instanceof Connection && session.isAuthenticated) this.#check(session, nowMs);
    }
  }

  #checkUnauthenticated(connections: readonly Connection[], nowMs: number): void {
    const isCrowded = connections.length > CROWDED_THRESHOLD;
    const timeoutMs = isCrowded ? Math.min(CROWDED_HELLO_MS, this.#timeoutMs) : this.#timeoutMs;
    for (const connection of connections) {
      const bufferedBytes = connection.socket?.getBufferedAmount() ?? 0;
      const limitMs = connection.isLoggingIn ? this.#timeoutMs : timeoutMs;
      if (bufferedBytes > MAX_HANDSHAKE_UNREAD_BYTES) connection.expire(true);
      else if (nowMs - connection.lastActiveMs >= limitMs) connection.expire(false);
    }
  }

  #check(connection: Connection, nowMs: number): void {
    const socket = connection.socket;
    if (socket === undefined) return;
    const bufferedBytes = socket.getBufferedAmount();
    const progress = socket.getProgress?.();
    const before = connection.progress ?? progress;
    const isReading =
      bufferedBytes < connection.bufferedBytes || progress?.output !== before?.output;
    connection.active ||= progress?.input !== before?.input;
    connection.progress = progress;
    connection.bufferedBytes = bufferedBytes;
    const silentMs = nowMs - connection.lastActiveMs;
    if (isReading || (connection.active && !connection.isPaused)) {
      connection.active = false;
      connection.pingPending = false;
      connection.lastActiveMs = nowMs;
    } else if (silentMs >= this.#timeoutMs * 1.5) connection.expire(bufferedBytes > 0);
    else if (silentMs >= this.#timeoutMs / 2 && !connection.pingPending) {
      connection.pingPending = true;
      socket.ping();
    }
  }
}
