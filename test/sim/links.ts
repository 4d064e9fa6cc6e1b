/**
 * Simulated peer links that replace WebSockets. Frames and responses travel as datagrams of a
 * numbered connection. A link detects loss by timeout and reconnects, as it does when the peer has
 * restarted. A frame arrives at most once per connection but may be lost or reordered, which is
 * harsher than a real link.
 *
 *   0 kind u32 | 4 channel u32 | 8 epoch u32 | 12 serial number u32 | 16 body
 */

import type { Timer } from '../../src/base/timers.js';
import type { Link, PeerLinkDeps } from '../../src/cluster/transport/peerLink.js';
import type { Rpc, RpcCallback, RpcHandler } from '../../src/cluster/transport/rpc.js';
import { u32At } from '../../src/protocol/bytes.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';

const HELLO = 1;
const WELCOME = 2;
const FRAME = 3;
const RESPONSES = 4;
const RPC_REQUEST = 5;
const RPC_RESPONSE = 6;
const PING = 7;
const RESET = 8;
const HEADER_BYTES = 16;
/** A connection is dropped if a response is outstanding and nothing arrives for this long. */
const TIMEOUT_MS = 1_000;
const POLL_MS = 200;

/** Allocates from Node's buffer pool: a separate allocation would dominate a message's cost. */
function allocPooled(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/** Handles a frame from a peer's link. */
export type FrameHandler = (
  peer: string,
  frame: Uint8Array,
  respond: (responses: Uint8Array) => void,
) => void;

/** The peer links and RPC endpoint of one host. */
export class SimTransport {
  readonly #host: Host;
  readonly #send: (to: string, bytes: Uint8Array) => void;
  readonly #links = new Map<number, SimLink>();
  readonly #handlers = new Map<number, RpcHandler>();
  readonly #pending = new Map<number, RpcCallback>();
  /** RPC requests already handled, for at-most-once delivery. */
  readonly #handled = new Set<string>();
  /** Inbound connections, each with the serial numbers of the frames received. */
  readonly #inbound = new Map<string, Set<number>>();
  #nextId = 1;
  #serial = 0;

  /** `runId` is sent to each peer that connects. */
  constructor(host: Host, runId: string, serve: FrameHandler) {
    this.#host = host;
    const socket = host.datagrams(GOSSIP_PORT);
    this.#send = (to, bytes) => socket.send(to, bytes);
    socket.onDatagram((from, bytes) => {
      const [kind, channel, epoch] = [u32At(bytes, 0), u32At(bytes, 4), u32At(bytes, 8)];
      const body = allocPooled(bytes.length - HEADER_BYTES);
      body.set(bytes.subarray(HEADER_BYTES));
      const connection = `${from}/${channel}/${epoch}`;
      const reply = (replyKind: number, replyBody?: Uint8Array): void =>
        this.#sendMessage(from, replyKind, channel, epoch, replyBody);
      if (kind === HELLO) {
        if (!this.#inbound.has(connection)) this.#inbound.set(connection, new Set());
        reply(WELCOME, Buffer.from(runId));
      } else if (kind === FRAME || kind === PING) {
        const [received, serial] = [this.#inbound.get(connection), u32At(bytes, 12)];
        if (received === undefined) reply(RESET);
        else if (kind === FRAME && !received.has(serial)) {
          received.add(serial);
          serve(connection, body, (responses) => reply(RESPONSES, responses));
        }
      } else if (kind === RPC_REQUEST) this.#handle(from, channel, epoch, body);
      else if (kind === RPC_RESPONSE) this.#complete(channel, body);
      else this.#links.get(channel)?.receive(kind, epoch, body);
    });
    // Start at a random number, so that ids differ from those used before a crash.
    this.#nextId = 1 + host.random.below(1_000_000) * 1_000;
  }

  /** An RPC request starts with the sender's id, prefixed by a length byte. */
  #handle(from: string, requestId: number, topic: number, bytes: Uint8Array): void {
    const name = `${from}/${requestId}`;
    if (this.#handled.has(name)) return;
    this.#handled.add(name);
    const end = 1 + (bytes[0] ?? 0);
    const id = Buffer.from(bytes.subarray(1, end)).toString();
    this.#handlers.get(topic)?.(id, bytes.slice(end), (response) => {
      this.#sendMessage(from, RPC_RESPONSE, requestId, topic, response);
    });
  }

  #complete(requestId: number, response: Uint8Array | undefined): void {
    const callback = this.#pending.get(requestId);
    this.#pending.delete(requestId);
    callback?.(response);
  }

  /** Creates an RPC interface that does not retransmit. */
  createRpc(addressOf: (id: string) => string): Rpc {
    return {
      serve: (topic, handler) => void this.#handlers.set(topic, handler),
      request: (to, topic, body, timeoutMs, callback) => {
        const requestId = this.#nextId++;
        this.#pending.set(requestId, callback);
        this.#host.timers.after(timeoutMs, () => this.#complete(requestId, undefined));
        const id = Buffer.from(this.#host.id);
        const bytes = Buffer.concat([Uint8Array.of(id.length), id, body]);
        this.#sendMessage(`${addressOf(to)}:${GOSSIP_PORT}`, RPC_REQUEST, requestId, topic, bytes);
      },
    };
  }

  #sendMessage(to: string, kind: number, channel: number, epoch: number, body?: Uint8Array): void {
    const bytes = Buffer.allocUnsafe(HEADER_BYTES + (body?.length ?? 0));
    bytes.writeUInt32LE(kind, 0);
    bytes.writeUInt32LE(channel, 4);
    bytes.writeUInt32LE(epoch, 8);
    bytes.writeUInt32LE(this.#serial++, 12);
    if (body !== undefined) bytes.set(body, HEADER_BYTES);
    this.#send(to, bytes);
  }

  link(deps: PeerLinkDeps): Link {
    const channel = this.#nextId++;
    const to = `${deps.host}:${GOSSIP_PORT}`;
    const send = (kind: number, epoch: number, body?: Uint8Array): void =>
      this.#sendMessage(to, kind, channel, epoch, body);
    const link = new SimLink(this.#host, deps, send);
    this.#links.set(channel, link);
    return link;
  }
}

class SimLink implements Link {
  up = false;
  failed = false;
  readonly #host: Host;
  readonly #deps: PeerLinkDeps;
  readonly #sendMessage: (kind: number, epoch: number, body?: Uint8Array) => void;
  #epoch = 0;
  /** Number of frames that await a response. */
  #outstanding = 0;
  #lastActivityMs = 0;
  #timer: Timer | undefined;

  constructor(
    host: Host,
    deps: PeerLinkDeps,
    send: (kind: number, epoch: number, body?: Uint8Array) => void,
  ) {
    this.#host = host;
    this.#deps = deps;
    this.#sendMessage = send;
  }

  start(): void {
    this.#connect();
    this.#timer = this.#host.timers.every(POLL_MS, () => this.#poll());
  }

  #connect(): void {
    this.#epoch++;
    this.#outstanding = 0;
    this.#sendMessage(HELLO, this.#epoch);
  }

  #poll(): void {
    const nowMs = this.#host.clock.monotonicMs();
    if (!this.up) {
      this.failed = true;
      this.#connect();
    } else if (nowMs - this.#lastActivityMs > TIMEOUT_MS) {
      this.#lastActivityMs = nowMs;
      if (this.#outstanding > 0) this.drop();
      else this.#sendMessage(PING, this.#epoch);
    }
  }

  receive(kind: number, epoch: number, body: Uint8Array): void {
    if (epoch !== this.#epoch) return;
    this.#lastActivityMs = this.#host.clock.monotonicMs();
    if (kind === RESET && this.up) this.drop();
    else if (kind === WELCOME && !this.up) {
      this.up = true;
      this.failed = false;
      this.#deps.onUp((frame) => this.#sendFrame(epoch, frame), Buffer.from(body).toString());
    } else if (kind === RESPONSES && this.up) {
      this.#outstanding = Math.max(0, this.#outstanding - 1);
      const reader = new ResponseReader();
      reader.reset(body);
      this.#deps.onResponses(reader);
    }
  }

  #sendFrame(epoch: number, frame: Uint8Array): void {
    if (epoch !== this.#epoch) return;
    if (this.#outstanding++ === 0) this.#lastActivityMs = this.#host.clock.monotonicMs();
    this.#sendMessage(FRAME, epoch, frame);
  }

  drop(): void {
    this.up = false;
    this.failed = true;
    this.#deps.onDown();
    this.#connect();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#epoch++;
    this.up = false;
    this.#deps.onDown();
  }
}
