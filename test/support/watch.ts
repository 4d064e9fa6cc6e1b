import { TopologyHandler } from '../../src/cluster/coordinator/topologyHandler.js';
import { ClusterView } from '../../src/cluster/topology/view.js';
import { PeerGate } from '../../src/cluster/transport/secret.js';
import type { Limits } from '../../src/pipeline/limits.js';
import { TokenGate } from '../../src/security/token.js';
import { Conversation } from '../../src/server/websocket/conversation.js';
import { Greeter } from '../../src/server/websocket/greeting.js';
import { Reaper, tickMs } from '../../src/server/websocket/reaper.js';
import type { Wire } from '../../src/server/websocket/wire.js';
import { frameOf, hello } from '../e2e/support/rawSocket.js';
import { Loop } from './loop.js';

/** The frame timeout. */
export const TIMEOUT_MS = 1000;
/** Those of the conversation. */
export const LIMITS: Limits = {
  maxValueBytes: 1024,
  maxFrameBytes: 1024 * 1024,
  maxConnections: 10,
  maxSockets: 10,
  maxPipelinedBytes: 1024 * 1024,
  maxBackpressureBytes: 1000,
  frameTimeoutMs: TIMEOUT_MS,
};

/** A socket whose other side does what the test says. */
export class ScriptedWire implements Wire {
  unread = 0;
  pings = 0;
  ended: number | undefined;
  /** Bytes that are sent and not read. */
  deaf = false;
  /** It has no room for anything more. */
  full = false;

  send(bytes: Uint8Array): number {
    if (this.full) return 2;
    if (this.deaf) this.unread += bytes.length;
    return this.deaf ? 0 : 1;
  }

  getBufferedAmount(): number {
    return this.unread;
  }

  ping(): number {
    this.pings++;
    return 1;
  }

  end(code: number): void {
    this.ended = code;
  }

  close(): void {
    this.ended = 1006;
  }
}

/** A conversation that a reaper looks after, with time in the test's hands. */
export class Watch {
  readonly loop = new Loop();
  readonly wire = new ScriptedWire();
  readonly conversation: Conversation;

  constructor(greeted = true) {
    const { gather, tally, timers, grants } = this.loop;
    const view = new ClusterView();
    const greeter = new Greeter(new TokenGate(undefined), new PeerGate(), LIMITS, view);
    const topology = new TopologyHandler(view);
    const peerGrants = grants;
    const parts = { gather, greeter, topology, limits: LIMITS, tally, grants, peerGrants };
    this.conversation = new Conversation(parts, this.wire, timers.monotonicMs());
    gather.join(this.conversation);
    const reaper = new Reaper(timers, TIMEOUT_MS);
    timers.every(tickMs(TIMEOUT_MS), () => reaper.tick(gather.parties));
    if (greeted) this.conversation.receive(frameOf(hello()));
  }

  /** Lets time pass in small steps; whether the connection is still there. */
  pass(spanMs: number, each: () => void = () => {}): boolean {
    for (let ms = 0; ms < spanMs; ms += 50) {
      each();
      this.loop.timers.pass(50);
      this.loop.timers.settle();
    }
    return this.wire.ended === undefined;
  }
}
