/**
 * Simulated peer links that behave like the WebSockets of a real node. A connection delivers its
 * messages in order and without gaps. A cut delays them until it heals or the connection times out,
 * and the connections of a killed process are reset. A frozen host is as silent as one that is cut
 * off. The sockets take every write whole, unless a test gives them a `SocketModel`.
 */

import type { Timer } from '../../src/base/timers.js';
import type { Link, PeerLinkDeps } from '../../src/cluster/transport/peerLink.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { OP_CONTROL, REQUEST_OPCODE_AT, RESPONSE_OPCODE_AT } from '../../src/protocol/wire.js';
import type { Host } from './host.js';
import { addressOf } from './memberNode.js';
import { SMALL_PACKET_BYTES } from './network.js';
import { SendBuffer, type SocketModel } from './sendBuffer.js';
import type { World } from './world.js';

const RETRANSMIT_MS = 200;
const RECONNECT_MS = { min: 10, max: 1_000 };
/** A connection that is cut for this long is reset, as by the keepalive of `PeerLink`. */
const TIMEOUT_MS = 5_000;

/** The accepting side of a connection. */
export interface AcceptedConnection {
  receive(frame: Uint8Array): void;
  close(): void;
}

/** A running node, as its peers see it. */
export interface PeerListener {
  readonly host: Host;
  readonly instanceId: string;
  accept(respond: (responses: Uint8Array) => void, clientName: string): AcceptedConnection;
}

/** One direction of a connection: runs tasks on the receiver, in order and after a delay. */
class Pipe {
  readonly #world: World;
  /** Whether a message of this size cannot pass. */
  readonly #isCut: (bytes: number) => boolean;
  readonly #extraDelayMs: () => number;
  readonly #queue: {
    readonly dueMs: number;
    readonly bytes: number;
    readonly arrive: () => void;
  }[] = [];

  constructor(world: World, isCut: (bytes: number) => boolean, extraDelayMs = () => 0) {
    this.#extraDelayMs = extraDelayMs;
    this.#world = world;
    this.#isCut = isCut;
  }

  /** Whether nothing that is sent now could pass. */
  get isBlocked(): boolean {
    return this.#isCut(this.#queue[0]?.bytes ?? 0);
  }

  send(arrive: () => void, bytes = 0): void {
    const { network, random, scheduler, nowMs } = this.#world;
    const { delayMs, jitterMs } = network.conditions;
    const dueMs =
      nowMs + this.#extraDelayMs() + delayMs - jitterMs * Math.log(1 - random.fraction());
    if (this.#queue.push({ dueMs, bytes, arrive }) === 1) scheduler.at(dueMs, this.#deliver);
  }

  /** Drops the messages in transit. */
  clear(): void {
    this.#queue.length = 0;
  }

  readonly #deliver = (): void => {
    const { scheduler, nowMs } = this.#world;
    if (this.#queue.length > 0 && this.isBlocked) {
      scheduler.at(nowMs + RETRANSMIT_MS, this.#deliver);
      return;
    }
    const first = this.#queue.shift();
    const [next] = this.#queue;
    if (next !== undefined) scheduler.at(next.dueMs, this.#deliver);
    first?.arrive();
  };
}

interface Connection {
  readonly listener: PeerListener;
  readonly accepted: AcceptedConnection;
  readonly requests: Pipe;
  readonly responses: Pipe;
  readonly buffer: SendBuffer | undefined;
}

/** The listeners and links of all hosts. */
export class TcpNetwork {
  readonly world: World;
  /** The size of all requests and responses so far, without the padded probes of control links. */
  sentBytes = 0;
  /** For the connections that are opened from now on. */
  sockets: SocketModel | undefined;
  readonly #listeners = new Map<string, PeerListener>();
  readonly #links = new Set<TcpLink>();

  constructor(world: World) {
    this.world = world;
  }

  listen(listener: PeerListener): void {
    this.#listeners.set(listener.host.address, listener);
  }

  listenerAt(address: string): PeerListener | undefined {
    return this.#listeners.get(address);
  }

  /** For the connections from `a` to `b`. Cuts are named after the gossip addresses. */
  isCut(a: Host, b: Host): boolean {
    const { network } = this.world;
    const [from, to] = [addressOf(a), addressOf(b)];
    if (network.hasFault('connections', from, to)) return true;
    return network.isCut(from, to) || network.isCut(to, from);
  }

  isTooLarge(from: Host, to: Host, bytes: number): boolean {
    if (bytes <= SMALL_PACKET_BYTES) return false;
    return this.world.network.hasFault('largeSegments', addressOf(from), addressOf(to));
  }

  /** `extraDelayMs` applies to the link's requests. */
  link(host: Host, deps: PeerLinkDeps, extraDelayMs = () => 0): Link {
    const link = new TcpLink(this, host, deps, extraDelayMs);
    this.#links.add(link);
    return link;
  }

  /** Aborts the connections to a host, so that the requests and responses in transit are lost. */
  abortTo(host: Host): void {
    for (const link of this.#links) if (link.isConnectedTo(host)) link.drop();
  }

  /** Resets the connections from and to a host whose process has died. */
  reset(host: Host): void {
    this.#listeners.delete(host.address);
    for (const link of this.#links) {
      if (link.host !== host) link.onDeathOf(host);
      else {
        link.onOwnDeath();
        this.#links.delete(link);
      }
    }
  }
}

class TcpLink implements Link {
  readonly host: Host;
  up = false;
  failed = false;
  readonly #network: TcpNetwork;
  readonly #deps: PeerLinkDeps;
  readonly #extraDelayMs: () => number;
  #connection: Connection | undefined;
  #backoffMs = RECONNECT_MS.min;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(network: TcpNetwork, host: Host, deps: PeerLinkDeps, extraDelayMs: () => number) {
    this.#extraDelayMs = extraDelayMs;
    this.#network = network;
    this.host = host;
    this.#deps = deps;
  }

  start(): void {
    const network = this.#network;
    const listener = network.listenerAt(this.#deps.host);
    // A link to the seed of a remote cluster takes any node.
    const { id, instanceId } = this.#deps.expected?.() ?? {};
    const isExpected =
      id === undefined || (listener?.host.id === id && listener.instanceId === instanceId);
    if (listener === undefined || !isExpected || network.isCut(this.host, listener.host)) {
      this.host.timers.soon(() => this.#onClosed());
      return;
    }
    const isCut = (): boolean => network.isCut(this.host, listener.host);
    const isBlocked = (from: Host, to: Host) => (bytes: number) =>
      isCut() || to.isFrozen || network.isTooLarge(from, to, bytes);
    const requests = new Pipe(
      network.world,
      isBlocked(this.host, listener.host),
      this.#extraDelayMs,
    );
    const responses = new Pipe(network.world, isBlocked(listener.host, this.host));
    const respond = (bytes: Uint8Array): void =>
      responses.send(() => this.#receive(connection, bytes), bytes.length);
    const accepted = listener.accept(respond, this.#deps.name);
    const { sockets } = network;
    const buffer = sockets && new SendBuffer(sockets, this.host.timers, requests);
    const connection = { listener, accepted, requests, responses, buffer };
    this.#connection = connection;
    const { runId } = listener.host;
    requests.send(() => responses.send(() => this.#onUp(connection, runId)));
    let cutMs = 0;
    this.#timer = this.host.timers.every(RECONNECT_MS.max, () => {
      cutMs = requests.isBlocked || responses.isBlocked ? cutMs + RECONNECT_MS.max : 0;
      if (cutMs > TIMEOUT_MS) this.drop();
    });
  }

  #onUp(connection: Connection, runId: string): void {
    if (connection !== this.#connection) return;
    this.up = true;
    this.failed = false;
    this.#backoffMs = RECONNECT_MS.min;
    this.#deps.onUp((frame) => {
      if (connection !== this.#connection) return;
      const bytes = Uint8Array.from(frame);
      this.#network.world.trace.bytes(bytes);
      if (bytes[REQUEST_OPCODE_AT] !== OP_CONTROL) this.#network.sentBytes += bytes.length;
      const { buffer, requests, accepted } = connection;
      (buffer ?? requests).send(() => accepted.receive(bytes), bytes.length);
    }, runId);
  }

  get unsentBytes(): number {
    return this.#connection?.buffer?.unsentBytes ?? 0;
  }

  get writtenBytes(): number {
    return this.#connection?.buffer?.writtenBytes ?? 0;
  }

  whenSent(done: () => void): boolean {
    return this.#connection !== undefined && (this.#connection.buffer?.whenSent(done) ?? true);
  }

  /** A kernel goes on sending what it has taken. Without a `SocketModel`, it dies too. */
  onOwnDeath(): void {
    const connection = this.#connection;
    if (connection?.buffer !== undefined) {
      this.#connection = undefined;
      connection.buffer.close();
      connection.requests.send(() => connection.accepted.close());
    }
    this.stop();
  }

  #receive(connection: Connection, bytes: Uint8Array): void {
    if (connection !== this.#connection) return;
    if (bytes[RESPONSE_OPCODE_AT] !== OP_CONTROL) this.#network.sentBytes += bytes.length;
    const reader = new ResponseReader();
    reader.reset(bytes);
    this.#deps.onResponses(reader);
    // A real link reuses its buffer.
    bytes.fill(0xff);
  }

  isConnectedTo(host: Host): boolean {
    return this.#connection?.listener.host === host;
  }

  /** The reset arrives behind the responses that the dead process had sent. */
  onDeathOf(host: Host): void {
    const connection = this.#connection;
    if (connection?.listener.host !== host) return;
    connection.responses.send(() => {
      if (connection === this.#connection) this.drop();
    });
  }

  drop(): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#connection = undefined;
    this.#timer?.cancel();
    connection.buffer?.close();
    connection.requests.clear();
    connection.responses.clear();
    connection.accepted.close();
    this.host.timers.soon(() => this.#onClosed());
  }

  #onClosed(): void {
    this.up = false;
    this.failed = true;
    this.#deps.onDown();
    if (this.#stopped) return;
    const waitMs = this.#backoffMs * (0.5 + this.#deps.random.fraction());
    this.#backoffMs = Math.min(RECONNECT_MS.max, 2 * this.#backoffMs);
    this.#timer = this.host.timers.after(waitMs, () => this.start());
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.drop();
  }
}
