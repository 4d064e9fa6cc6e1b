/** A `Connection` on a scripted socket, with its timeouts driven by fake timers. */

import { PeerAuthenticator } from '../../src/cluster/transport/peerCredentials.js';
import type { Limits } from '../../src/pipeline/sessions/limits.js';
import { Connection } from '../../src/server/websocket/connection.js';
import { Handshake } from '../../src/server/websocket/handshake.js';
import type { Socket } from '../../src/server/websocket/socket.js';
import { Timeouts, tickMs } from '../../src/server/websocket/timeouts.js';
import { ClusterView } from '../../src/topology/view.js';
import { frameOf, hello } from '../e2e/support/rawSocket.js';
import { PipelineHarness } from './pipelineHarness.js';

/** The frame timeout. */
export const TIMEOUT_MS = 1000;
export const LIMITS: Limits = {
  maxValueBytes: 1024,
  maxFrameBytes: 1024 * 1024,
  maxConnections: 10,
  maxSockets: 10,
  maxPipelinedBytes: 1024 * 1024,
  maxBackpressureBytes: 1000,
  frameTimeoutMs: TIMEOUT_MS,
};

/** A socket whose remote side is controlled by the test. */
export class FakeSocket implements Socket {
  unread = 0;
  pings = 0;
  lastPing: Uint8Array = new Uint8Array(0);
  closeCode: number | undefined;
  /** The remote side has stopped reading, so sent bytes accumulate in `unread`. */
  stalled = false;
  /** The buffer is full, so every message is dropped. */
  full = false;

  send(bytes: Uint8Array): number {
    if (this.full) return 2;
    if (this.stalled) this.unread += bytes.length;
    return this.stalled ? 0 : 1;
  }

  getBufferedAmount(): number {
    return this.unread;
  }

  ping(payload: Uint8Array = new Uint8Array(0)): number {
    this.lastPing = payload;
    this.pings++;
    return 1;
  }

  end(code: number): void {
    this.closeCode = code;
  }

  close(): void {
    this.closeCode = 1006;
  }
}

export class ConnectionHarness {
  readonly loop = new PipelineHarness();
  readonly socket = new FakeSocket();
  readonly connection: Connection;

  constructor(authenticated = true) {
    const { pipeline, counters, timers } = this.loop;
    const view = new ClusterView();
    const handshake = new Handshake(undefined, new PeerAuthenticator(), LIMITS, view);
    const timeouts = new Timeouts(timers, TIMEOUT_MS);
    const deps = {
      pipeline,
      handshake,
      limits: LIMITS,
      counters,
      timers,
      guard: (work: () => void) => work(),
      countFreezes: () => timeouts.countFreezes(),
      isLeaving: () => false,
    };
    this.connection = new Connection(deps, this.socket, timers.monotonicMs(), '');
    pipeline.open(this.connection);
    timers.every(tickMs(TIMEOUT_MS), () => timeouts.tick(pipeline.sessions));
    if (authenticated) this.connection.receive(frameOf(hello()));
  }

  /** Advances time in 50 ms steps, calling `each` before each. Returns whether still open. */
  advance(spanMs: number, each: () => void = () => {}): boolean {
    for (let ms = 0; ms < spanMs; ms += 50) {
      each();
      this.loop.timers.advance(50);
      this.loop.timers.runUntilIdle();
    }
    return this.socket.closeCode === undefined;
  }
}
