/**
 * Links between simulated nodes, in the place of WebSockets: frames and answers are datagrams of a
 * connection that has a number. What is lost is noticed by silence; the link then makes another
 * connection, as after a broken one. So it does when the other side has crashed since. Frames come
 * at most once over a connection, but may be lost or come in another order, which is more than a
 * real link does to those who use it.
 *
 *   0 kind u32 | 4 channel u32 | 8 epoch u32 | 12 serial number u32 | 16 body
 */

import type { Timer } from '../../src/base/timers.js';
import type { Link, PeerLinkDeps } from '../../src/cluster/transport/peerLink.js';
import type { LinkHandler, Links, Settle } from '../../src/cluster/transport/rpc.js';
import { ResponseReader } from '../../src/protocol/answerReader.js';
import { u32At } from '../../src/protocol/bytes.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';

const HELLO = 1;
const WELCOME = 2;
const FRAME = 3;
const RESPONSES = 4;
const QUESTION = 5;
const REPLY = 6;
const PING = 7;
const RESET = 8;
const HEAD_BYTES = 16;
/** A connection on which nothing has come for so long, though something should, is given up. */
const SILENT_MS = 1_000;
const AGAIN_MS = 200;

/** Plain bytes from Node's pool: memory of its own costs a message more than all the rest. */
function pooled(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/** Carries out what comes over the links of others. */
export type Server = (
  peer: string,
  frame: Uint8Array,
  response: (responses: Uint8Array) => void,
) => void;

/** The links of one host. */
export class Exchange {
  readonly #host: Host;
  readonly #send: (to: string, bytes: Uint8Array) => void;
  readonly #links = new Map<number, SimLink>();
  readonly #handlers = new Map<number, LinkHandler>();
  readonly #asked = new Map<number, Settle>();
  /** What was handled already: a request comes to its handler at most once. */
  readonly #handled = new Set<string>();
  /** Connections of others, with the serial numbers of the frames that came. */
  readonly #welcomed = new Map<string, Set<number>>();
  #next = 1;
  #serial = 0;

  /** `run` is told to whoever connects. */
  constructor(host: Host, run: string, serve: Server) {
    this.#host = host;
    const socket = host.datagrams(GOSSIP_PORT);
    this.#send = (to, bytes) => socket.send(to, bytes);
    socket.onDatagram((from, bytes) => {
      const [kind, channel, epoch] = [u32At(bytes, 0), u32At(bytes, 4), u32At(bytes, 8)];
      const body = pooled(bytes.length - HEAD_BYTES);
      body.set(bytes.subarray(HEAD_BYTES));
      const connection = `${from}/${channel}/${epoch}`;
      const reply = (what: number, told?: Uint8Array): void =>
        this.#tell(from, what, channel, epoch, told);
      if (kind === HELLO) {
        if (!this.#welcomed.has(connection)) this.#welcomed.set(connection, new Set());
        reply(WELCOME, Buffer.from(run));
      } else if (kind === FRAME || kind === PING) {
        const [came, serial] = [this.#welcomed.get(connection), u32At(bytes, 12)];
        if (came === undefined) reply(RESET);
        else if (kind === FRAME && !came.has(serial)) {
          came.add(serial);
          serve(connection, body, (responses) => reply(RESPONSES, responses));
        }
      } else if (kind === QUESTION) this.#handle(from, channel, epoch, body);
      else if (kind === REPLY) this.#settle(channel, body);
      else this.#links.get(channel)?.heard(kind, epoch, body);
    });
    // Numbers differ from those before a crash.
    this.#next = 1 + host.random.below(1_000_000) * 1_000;
  }

  /** A question has the name of who asks in front: a byte of length, and the id. */
  #handle(from: string, number: number, topic: number, bytes: Uint8Array): void {
    const name = `${from}/${number}`;
    if (this.#handled.has(name)) return;
    this.#handled.add(name);
    const end = 1 + (bytes[0] ?? 0);
    const id = Buffer.from(bytes.subarray(1, end)).toString();
    this.#handlers.get(topic)?.(id, bytes.slice(end), (response) => {
      this.#tell(from, REPLY, number, topic, response);
    });
  }

  #settle(number: number, response: Uint8Array | undefined): void {
    const settle = this.#asked.get(number);
    this.#asked.delete(number);
    settle?.(response);
  }

  /** Questions to others and answers to theirs; one that is lost is not asked again. */
  questions(addressOf: (id: string) => string): Links {
    return {
      serve: (topic, handler) => void this.#handlers.set(topic, handler),
      request: (to, topic, body, timeoutMs, settle) => {
        const number = this.#next++;
        this.#asked.set(number, settle);
        this.#host.timers.after(timeoutMs, () => this.#settle(number, undefined));
        const id = Buffer.from(this.#host.id);
        const bytes = Buffer.concat([Uint8Array.of(id.length), id, body]);
        this.#tell(`${addressOf(to)}:${GOSSIP_PORT}`, QUESTION, number, topic, bytes);
      },
    };
  }

  #tell(to: string, kind: number, channel: number, epoch: number, body?: Uint8Array): void {
    const bytes = Buffer.allocUnsafe(HEAD_BYTES + (body?.length ?? 0));
    bytes.writeUInt32LE(kind, 0);
    bytes.writeUInt32LE(channel, 4);
    bytes.writeUInt32LE(epoch, 8);
    bytes.writeUInt32LE(this.#serial++, 12);
    if (body !== undefined) bytes.set(body, HEAD_BYTES);
    this.#send(to, bytes);
  }

  /** A link of this host. */
  link(deps: PeerLinkDeps): Link {
    const channel = this.#next++;
    const to = `${deps.host}:${GOSSIP_PORT}`;
    const tell = (kind: number, epoch: number, body?: Uint8Array): void =>
      this.#tell(to, kind, channel, epoch, body);
    const link = new SimLink(this.#host, deps, tell);
    this.#links.set(channel, link);
    return link;
  }
}

class SimLink implements Link {
  up = false;
  failed = false;
  readonly #host: Host;
  readonly #deps: PeerLinkDeps;
  readonly #tell: (kind: number, epoch: number, body?: Uint8Array) => void;
  #epoch = 0;
  /** Frames that were sent and not answered, and since when. */
  #owed = 0;
  #sinceMs = 0;
  #timer: Timer | undefined;

  constructor(
    host: Host,
    deps: PeerLinkDeps,
    tell: (kind: number, epoch: number, body?: Uint8Array) => void,
  ) {
    this.#host = host;
    this.#deps = deps;
    this.#tell = tell;
  }

  start(): void {
    this.#connect();
    this.#timer = this.#host.timers.every(AGAIN_MS, () => this.#look());
  }

  #connect(): void {
    this.#epoch++;
    this.#owed = 0;
    this.#tell(HELLO, this.#epoch);
  }

  #look(): void {
    const nowMs = this.#host.clock.monotonicMs();
    if (!this.up) {
      this.failed = true;
      this.#connect();
    } else if (nowMs - this.#sinceMs > SILENT_MS) {
      this.#sinceMs = nowMs;
      if (this.#owed > 0) this.drop();
      else this.#tell(PING, this.#epoch);
    }
  }

  heard(kind: number, epoch: number, body: Uint8Array): void {
    if (epoch !== this.#epoch) return;
    this.#sinceMs = this.#host.clock.monotonicMs();
    if (kind === RESET && this.up) this.drop();
    else if (kind === WELCOME && !this.up) {
      this.up = true;
      this.failed = false;
      this.#deps.onUp((frame) => this.#frame(epoch, frame), Buffer.from(body).toString());
    } else if (kind === RESPONSES && this.up) {
      this.#owed = Math.max(0, this.#owed - 1);
      const reader = new ResponseReader();
      reader.reset(body);
      this.#deps.onResponses(reader);
    }
  }

  #frame(epoch: number, frame: Uint8Array): void {
    if (epoch !== this.#epoch) return;
    if (this.#owed++ === 0) this.#sinceMs = this.#host.clock.monotonicMs();
    this.#tell(FRAME, epoch, frame);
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
