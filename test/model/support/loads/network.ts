/**
 * Real clients and a real node's pipeline on one manual clock. A seed decides the order in which
 * messages arrive, and they take no time. Watches get no response, so waiters poll.
 */
import type { Random } from '../../../../src/base/random.js';
import { type Client, createClient } from '../../../../src/client/client.js';
import type { SocketEvents } from '../../../../src/client/connection/socket.js';
import type { ClientOptions } from '../../../../src/client/options.js';
import { nodeBatchScope } from '../../../../src/loading/nodeBatchScope.js';
import { isWatch } from '../../../../src/protocol/commands.js';
import { OP_HELLO, OP_PING, REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { PipelineHarness, RecordingSession } from '../../../support/pipelineHarness.js';
import { FakeSocket, requestsIn, track } from '../../../unit/client/support/fakeEnvironment.js';

class Link extends RecordingSession {
  readonly socket: FakeSocket;
  readonly messages: Uint8Array[] = [];

  constructor(socket: FakeSocket) {
    super(CLIENT);
    this.socket = socket;
    this.protocol = 'websocket';
  }

  get isBusy(): boolean {
    return !this.socket.isGreeted || this.socket.frames.length + this.messages.length > 0;
  }

  override deliver(responses: Uint8Array): boolean {
    this.messages.push(Uint8Array.from(responses));
    return false;
  }
}

export class Network {
  readonly node = new PipelineHarness();
  readonly timers = this.node.timers;
  /** The number of requests for keys that the node has got. */
  requests = 0;
  readonly #random: Random;
  readonly #links = new Set<Link>();

  constructor(random: Random) {
    this.#random = random;
  }

  connect(options: ClientOptions): Client {
    const openSocket = (url: string, events: SocketEvents): FakeSocket => {
      const link = new Link(new FakeSocket(url, events));
      this.node.pipeline.open(link);
      this.#links.add(link);
      return link.socket;
    };
    const { timers } = this;
    const runtime = { clock: timers, timers, random: this.#random, batchScope: nodeBatchScope };
    return createClient({ ...runtime, openSocket }, 'ws://node:1', options);
  }

  /** Ends a tick, and delivers one message. Returns whether anything has happened. */
  async step(): Promise<boolean> {
    await new Promise(setImmediate);
    const { timers } = this;
    const { fired } = timers;
    timers.advance(0);
    const hasRun = timers.tick() > 0 || timers.fired > fired;
    for (const link of this.#links) {
      if (link.socket.closedWith === undefined && !link.socket.terminated) continue;
      this.#links.delete(link);
      this.node.pipeline.close(link);
    }
    const busy = [...this.#links].filter((link) => link.isBusy);
    if (busy.length > 0) this.#deliver(busy[this.#random.below(busy.length)] as Link);
    return hasRun || busy.length > 0;
  }

  #deliver(link: Link): void {
    const { socket, messages } = link;
    if (!socket.isGreeted) socket.handshake(1024 * 1024);
    else if (messages.length > 0 && (socket.frames.length === 0 || this.#random.below(2) === 0))
      socket.events.onMessage(messages.shift() as Uint8Array);
    else {
      const frame = socket.frames.shift() as Uint8Array;
      const opcode = frame[REQUEST_OPCODE_AT] as number;
      if (opcode === OP_HELLO || isWatch(opcode)) return;
      this.requests += requestsIn(frame).filter((it) => it.opcode !== OP_PING).length;
      this.node.pipeline.submit(link, frame);
    }
  }

  async settle(): Promise<void> {
    while (await this.step());
  }

  /** The result of a call that needs no time. */
  async resultOf<T>(call: T | Promise<T>): Promise<T> {
    const promise = Promise.resolve(call);
    const result = track(promise);
    await this.settle();
    if (result.state === 'pending') throw new Error('a call that needs no time is still pending');
    return promise;
  }
}
