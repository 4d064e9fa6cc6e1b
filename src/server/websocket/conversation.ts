/**
 * One WebSocket's side of the story: greeted or not, served or paused, and why it ends. It knows
 * neither uWebSockets.js nor `ws`; listeners call it, and it speaks through a `Wire`.
 *
 *            hello                     answers at the limit
 *    fresh ────────▶ greeted ◀──────────────────────────▶ paused
 *      │                │            the reader caught up    │
 *      └────────────────┴──────────────────┬─────────────────┘
 *                                          ▼
 *                              ended (`wire` is undefined)
 */

import { isAboutSession, takeSession } from '../../cluster/coordinator/sessionHandler.js';
import type { Sessions } from '../../cluster/coordinator/sessions.js';
import {
  isAboutTopology,
  type TopologyHandler,
} from '../../cluster/coordinator/topologyHandler.js';
import { type ListenerSeal, NO_FRAME } from '../../cluster/transport/linkSeal.js';
import { isAboutSeal, SEAL_BYTES } from '../../cluster/transport/sealWire.js';
import { addTo, FIGURE, type Tally } from '../../pipeline/counters.js';
import type { Gather } from '../../pipeline/executor.js';
import { type Limits, MAX_STRANGE_UNREAD_BYTES } from '../../pipeline/limits.js';
import { Party } from '../../pipeline/session.js';
import {
  CLOSE_FRAME_TIMEOUT,
  CLOSE_GOING_AWAY,
  CLOSE_MALFORMED,
  CLOSE_SLOW_READER,
  CLOSE_TEXT,
  CLOSE_TOO_BIG,
  CLOSE_TOO_MUCH_PIPELINED,
  CLOSE_UNAUTHENTICATED,
} from '../../protocol/wire.js';
import { figureOf, reasonOf } from './farewell.js';
import type { Greeter } from './greeting.js';
import type { Wire } from './wire.js';

/** What all conversations of a thread share. */
export interface ConversationDeps {
  readonly gather: Gather;
  readonly greeter: Greeter;
  readonly topology: TopologyHandler;
  /** What sessions are kept by, where there may be other nodes. */
  readonly sessions?: Sessions | undefined;
  readonly limits: Limits;
  readonly tally: Tally;
  /** The verbs of a greeted client. */
  readonly grants: number;
  /** Those of another node. */
  readonly peerGrants: number;
  /** Makes the seal of another node's conversation, where nodes have keys. */
  readonly makeSeal?: ((tell: (message: Uint8Array) => void) => ListenerSeal) | undefined;
}

/** `send` says this when it dropped the message. */
const DROPPED = 2;
/** `send` says this when everything went out. */
const SENT = 1;

/** One connection; see the top of this file. */
export class Conversation extends Party {
  /** When the connection came, or last completed a frame or a pong, on the reaper's clock in ms. */
  heardMs: number;
  /** Something was completed since the reaper last looked. */
  heard = true;
  /** The reaper's ping is not answered yet. */
  pinged = false;
  /** Unread bytes when the reaper last looked. */
  unreadBytes = 0;
  readonly #deps: ConversationDeps;
  #wire: Wire | undefined;
  /** What all is sealed with, if another node speaks. */
  #seal: ListenerSeal | undefined;

  constructor(deps: ConversationDeps, wire: Wire, nowMs: number) {
    super();
    this.#deps = deps;
    this.#wire = wire;
    this.heardMs = nowMs;
  }

  /** The socket, until the conversation has ended. */
  get wire(): Wire | undefined {
    return this.#wire;
  }

  /** True once a hello succeeded. */
  get greeted(): boolean {
    return this.grants !== 0;
  }

  /** A binary message came; `bytes` is not kept. */
  receive(bytes: Uint8Array): void {
    const { tally, limits } = this.#deps;
    if (this.#wire === undefined) return;
    const length = bytes.length;
    this.heard = true;
    addTo(tally, FIGURE.framesIn);
    addTo(tally, FIGURE.bytesIn, length);
    const tagBytes = this.#seal === undefined ? 0 : SEAL_BYTES;
    if (length - tagBytes > limits.maxFrameBytes) {
      this.#refuse(CLOSE_TOO_BIG);
      return;
    }
    const frame = this.#unsealed(bytes);
    if (frame === undefined) this.#refuse(CLOSE_UNAUTHENTICATED);
    else if (frame === NO_FRAME) return;
    else if (this.grants === 0) this.#greet(frame);
    else if (frame.length === 0) this.#refuse(CLOSE_MALFORMED);
    else this.#submit(frame);
  }

  /** The frame in a message, or `NO_FRAME`; nothing when it was not sealed by who speaks here. */
  #unsealed(bytes: Uint8Array): Uint8Array | undefined {
    const { makeSeal } = this.#deps;
    const isOpening = makeSeal !== undefined && this.grants === 0 && isAboutSeal(bytes);
    if (this.#seal === undefined && isOpening) {
      // What is said about the seal is sealed by itself.
      this.#seal = makeSeal((message) => this.#transmit(message));
    }
    return this.#seal === undefined ? bytes : this.#seal.take(bytes);
  }

  /** Other keys: whoever seals with one that is none any more has to begin anew. */
  rekey(): void {
    if (this.#seal?.current === false) this.end(CLOSE_GOING_AWAY);
  }

  /** What is about the cluster the core knows nothing of; it stands at the beginning of frames. */
  #submit(bytes: Uint8Array): void {
    const { gather, topology, sessions } = this.#deps;
    let rest = bytes;
    for (let left = -1; left !== rest.length; ) {
      left = rest.length;
      if (isAboutTopology(rest)) rest = topology.take(this, rest);
      if (sessions !== undefined && isAboutSession(rest)) rest = takeSession(this, rest);
    }
    if (rest.length > 0) gather.ask(this, rest);
  }

  /** Sends what is no answer to what is being executed. */
  tell(responses: Uint8Array): void {
    if (this.#send(responses)) this.pause();
  }

  /** A text message came. */
  receiveText(): void {
    this.#refuse(CLOSE_TEXT);
  }

  /** Ends because of a message that makes no sense, after answering those before it. */
  #refuse(closeCode: number): void {
    this.#deps.gather.run();
    this.end(closeCode);
  }

  #greet(bytes: Uint8Array): void {
    const { greeter, grants, peerGrants } = this.#deps;
    const reception = greeter.greet(bytes, this.#seal !== undefined);
    const { responses, rest, isPeer, closeCode, reason } = reception;
    const unreadBytes = this.#wire?.getBufferedAmount() ?? 0;
    if (unreadBytes + responses.length > MAX_STRANGE_UNREAD_BYTES) {
      this.end(CLOSE_SLOW_READER);
      return;
    }
    if (responses.length > 0) this.#send(responses);
    if (closeCode !== 0) {
      this.end(closeCode, reason);
      return;
    }
    if (rest === undefined) return;
    this.isPeer = isPeer === true;
    this.grants = this.isPeer ? peerGrants : grants;
    if (rest.length > 0) this.#submit(rest);
  }

  /** Sends, and tells whether so much is unread that nothing more should be. */
  #send(responses: Uint8Array): boolean {
    if (this.#wire === undefined) return false;
    return this.#transmit(this.#seal === undefined ? responses : this.#seal.seal(responses));
  }

  #transmit(message: Uint8Array): boolean {
    const wire = this.#wire;
    if (wire === undefined) return false;
    const { tally, limits } = this.#deps;
    const sent = wire.send(message, true);
    addTo(tally, FIGURE.messagesOut);
    addTo(tally, FIGURE.bytesOut, message.length);
    if (sent === SENT) return false;
    // The listener's own limit lies far above ours. If it drops, the answers have a hole.
    if (sent === DROPPED) this.end(CLOSE_SLOW_READER);
    return sent !== DROPPED && wire.getBufferedAmount() >= limits.maxBackpressureBytes;
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    const { session } = this;
    const signed = session && this.#deps.sessions?.signed(session, responses);
    const choked = responses.length > 0 && this.#send(signed ?? responses);
    if (closeCode === 0) return choked;
    this.end(closeCode);
    return false;
  }

  override ease(): void {
    this.drained();
  }

  override overflow(): void {
    this.end(CLOSE_TOO_MUCH_PIPELINED);
  }

  /** The socket took some of what was unread. */
  drained(): void {
    if (this.paused && this.#wire !== undefined && !this.choked) this.#deps.gather.resume(this);
  }

  override get choked(): boolean {
    const unreadBytes = this.#wire?.getBufferedAmount() ?? 0;
    return unreadBytes >= this.#deps.limits.maxBackpressureBytes / 2;
  }

  /**
   * The frame in work, or the hello, took too long; or the answers were not read. Strangers are not
   * told: the listener would keep half a frame of each until the other side has closed, too.
   */
  expire(slowReader: boolean): void {
    const closeCode = slowReader ? CLOSE_SLOW_READER : CLOSE_FRAME_TIMEOUT;
    if (this.greeted) this.end(closeCode);
    else this.#part(closeCode)?.close();
  }

  /** Says goodbye with a close code and ends. */
  end(closeCode: number, reason = reasonOf(closeCode)): void {
    this.#part(closeCode)?.end(closeCode, reason);
  }

  /** Ends for everybody here, and gives back the socket, which is still to be closed. */
  #part(closeCode: number): Wire | undefined {
    const wire = this.#wire;
    if (wire === undefined) return undefined;
    const figure = figureOf(closeCode);
    if (figure !== undefined) addTo(this.#deps.tally, FIGURE[figure]);
    this.#wire = undefined;
    this.#deps.gather.leave(this);
    this.#deps.topology.leave(this);
    return wire;
  }

  /** The socket is closed, by whichever side. */
  closed(): void {
    this.#wire = undefined;
    this.#deps.gather.leave(this);
    this.#deps.topology.leave(this);
  }
}
