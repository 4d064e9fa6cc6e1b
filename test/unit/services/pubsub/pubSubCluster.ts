/** Pub/sub on several nodes and threads. Their messages wait until the test moves them. */
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { Link, PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { FrameCall } from '../../../../src/pipeline/sessions/localClient.js';
import { Services } from '../../../../src/pipeline/stages/services.js';
import { readMessage, readReceivers } from '../../../../src/protocol/pubsub.js';
import type { Request } from '../../../../src/protocol/request.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { OP_PUBLISH, OP_SUBSCRIBE } from '../../../../src/protocol/wire.js';
import { CLIENT, PEER, type Principal } from '../../../../src/security/principal.js';
import { Broker } from '../../../../src/services/pubsub/broker.js';
import { PubSub } from '../../../../src/services/pubsub/pubSub.js';
import { PubSubService } from '../../../../src/services/pubsub/pubSubService.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { LIMITS } from '../../../support/connectionHarness.js';
import type { PipelineHarness } from '../../../support/pipelineHarness.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const LANES = 2;

/** One direction of a link or of a thread's port, which keeps its order. */
type Queue = (() => void)[];

function readerOf(responses: Uint8Array): ResponseReader {
  const reader = new ResponseReader();
  reader.reset(responses.slice());
  return reader;
}

export class Client {
  readonly thread: Thread;
  /** The ids of the responses to SUBSCRIBE. */
  readonly confirmed: number[] = [];
  readonly payloads: string[] = [];
  /** By the id of a PUBLISH. */
  readonly counts = new Map<number, number>();
  readonly #session: FrameCall;

  constructor(thread: Thread) {
    this.thread = thread;
    this.#session = thread.open(CLIENT, (reader) => {
      while (reader.next()) {
        if (reader.opcode === OP_PUBLISH) this.counts.set(reader.id, readReceivers(reader));
        else if (!reader.hasValue) this.confirmed.push(reader.id);
        else this.payloads.push(Buffer.from(readMessage(reader).payload).toString());
      }
    });
  }

  send(...requests: Request[]): this {
    this.thread.services.request(this.#session, frameOf(...requests));
    return this;
  }

  subscribe(key: string, flags = 0): this {
    return this.send({ id: 0, opcode: OP_SUBSCRIBE, flags, key });
  }

  /** The id of each message is also its payload. */
  publish(...messages: { id: number; key: string; flags?: number }[]): this {
    return this.send(
      ...messages.map((one) => ({ ...one, opcode: OP_PUBLISH, value: `${one.id}` })),
    );
  }

  close(): void {
    this.#session.execution.slot = -1;
    this.thread.services.close(this.#session);
  }
}

export class Thread {
  readonly node: string;
  readonly lane: number;
  readonly pubSub: PubSub;
  readonly forwarder: Forwarder;
  readonly services: Services;
  /** The number of messages from its broker, and from inbound links. */
  readonly received = { batches: 0, frames: 0 };
  /** While it is set, nothing reaches the thread. */
  isStalled = false;
  isDead = false;
  #leaveBroker = (): void => {};

  constructor(cluster: PubSubCluster, node: string, lane: number) {
    const { timers, pipeline, counters } = cluster.harness;
    this.node = node;
    this.lane = lane;
    const view = new ClusterView();
    view.identify(node);
    const shared = { clock: timers, timers };
    this.forwarder = new Forwarder({
      ...shared,
      self: () => node,
      credentials: NO_CREDENTIALS,
      random: seededRandom(1),
      makeLink: (deps) => cluster.link(this, deps),
    });
    const [inbox, outbox] = [cluster.queueTo(this), cluster.queueTo(undefined)];
    this.pubSub = new PubSub({
      ...shared,
      counters,
      view,
      forwarder: this.forwarder,
      limits: LIMITS,
      pipeline: () => pipeline,
      onFailure: (error) => {
        throw error;
      },
      connect: (deliver) => {
        const link = (cluster.brokers.get(node) as Broker).connect((message) => {
          if ('requests' in message) this.received.batches++;
          inbox.push(() => deliver(message));
        }, lane);
        this.#leaveBroker = link.close;
        const send: typeof link.send = (message) =>
          void outbox.push(() => this.isDead || link.send(structuredClone(message)));
        return { ...link, send };
      },
    });
    this.services = new Services([new PubSubService(this.pubSub, LIMITS, timers)]);
    view.setTopology(cluster.topology);
  }

  open(principal: Principal, onResponses: (reader: ResponseReader) => void): FrameCall {
    const session = new FrameCall(principal, (responses) => onResponses(readerOf(responses)));
    session.execution.slot = 0;
    return session;
  }

  exit(): void {
    this.isDead = true;
    this.#leaveBroker();
  }
}

export class PubSubCluster {
  readonly harness: PipelineHarness;
  readonly topology = firstTopology(['a', 'b', 'c'].map((id) => member(id, { host: id })));
  readonly brokers = new Map([...'abc'].map((id) => [id, new Broker(LANES)]));
  readonly threads: Thread[] = [];
  /** `reconnect` loses what is on its way, and connects to any thread of the same node. */
  readonly links = new Set<{ readonly to: Thread; reconnect(): void }>();
  readonly #queues = new Map<Queue, Thread | undefined>();
  readonly #random: Random;

  constructor(harness: PipelineHarness, random: Random) {
    this.harness = harness;
    this.#random = random;
    for (const node of this.brokers.keys())
      for (let lane = 0; lane < LANES; lane++) this.threads.push(new Thread(this, node, lane));
  }

  thread(node: string, lane = 0): Thread {
    return this.threads.find((one) => one.node === node && one.lane === lane) as Thread;
  }

  queueTo(thread: Thread | undefined): Queue {
    const queue: Queue = [];
    this.#queues.set(queue, thread);
    return queue;
  }

  link(from: Thread, { host, onUp, onDown, onResponses }: PeerLinkDeps): Link {
    const start = (): void => {
      const to = this.thread(host, this.#random.below(LANES));
      const [there, back] = [this.queueTo(to), this.queueTo(from)];
      const session = to.open(PEER, (reader) => back.push(() => onResponses(reader)));
      const reconnect = (): void => {
        this.links.delete(link);
        for (const queue of [there, back]) this.#queues.delete(queue);
        session.execution.slot = -1;
        to.services.close(session);
        onDown();
        start();
      };
      const link = { to, reconnect };
      this.links.add(link);
      onUp((bytes) => {
        const frame = Uint8Array.from(bytes);
        to.received.frames++;
        if (!from.isDead) there.push(() => to.services.request(session, frame));
      }, undefined);
    };
    return { up: true, failed: false, start, drop() {}, stop() {} };
  }

  /** Replaces a thread, and reconnects the links to it. */
  restart(thread: Thread): void {
    thread.exit();
    this.threads[this.threads.indexOf(thread)] = new Thread(this, thread.node, thread.lane);
    for (const link of [...this.links]) if (link.to === thread) link.reconnect();
  }

  /** Runs a tick, and moves one message. Returns false if there was nothing to do. */
  step(): boolean {
    const tasks = this.harness.timers.tick();
    const ready = [...this.#queues].filter(
      ([queue, to]) => queue.length > 0 && !to?.isStalled && !to?.isDead,
    );
    if (ready.length > 0) ready[this.#random.below(ready.length)]?.[0].shift()?.();
    return tasks + ready.length > 0;
  }

  settle(): void {
    while (this.step());
  }
}
