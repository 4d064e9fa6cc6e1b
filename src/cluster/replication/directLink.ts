/**
 * One thread's connection to a peer for its own writes: the frame that it is filling, and the
 * responses that the peer owes.
 */

import { Fifo } from '../../base/fifo.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { ID_AT } from '../../protocol/wire.js';
import { STREAM_SUFFIX } from '../../security/principal.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';
import type { ForwarderDeps } from '../transport/forwarder.js';
import { createWebSocketLink, type Link } from '../transport/peerLink.js';
import { hurryFence } from './epochFence.js';

export interface DirectLinkDeps
  extends Pick<ForwarderDeps, 'timers' | 'random' | 'credentials' | 'makeLink'> {
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'peers'>;
  /** The kernel has taken a frame that it did not take at once. */
  readonly onSent: () => void;
  /** The peer has responded, and has applied all of those writes. */
  readonly onApplied: () => void;
  /** The peer has refused a write, or the responses that it owed will not come. */
  readonly onFailure: () => void;
}

/** The writes that a thread sends at one time. */
export interface Turn {
  /** It rises by one with each turn. Its low bits are the id of the turn's requests. */
  readonly number: number;
  /** The start of its records in each feed. */
  readonly start: readonly number[];
  /** Whether a client's answer waits for the responses. */
  readonly isAwaited: boolean;
}

export const idOf = ({ number }: Turn): number => number % 2 ** 30;

/** A frame is sent once it has this size. */
export const DIRECT_FRAME_BYTES = 256 * 1024;
/** The buffers of a thread's links keep this much together between turns. */
const KEPT_BYTES = 8 * DIRECT_FRAME_BYTES;
/** A peer counts as slow while its socket has not taken this many times what its link keeps. */
const UNSENT_FACTOR = 8;

export class DirectLink {
  readonly member: Member;
  readonly frame = new FrameWriter();
  /** The writes in `frame`, behind its fence. */
  count = 0;
  /** Until the peer has acknowledged this round, it may lack writes that the link has not sent. */
  gapRound: number | undefined;
  /** Set if the socket has been too slow for an answer to wait for, until it has sent all. */
  isStalled = false;
  /** The turn of each frame that the kernel has yet to take, oldest first. */
  #unsent = new Fifo<number>();
  /** The turns with responses due, oldest first. */
  #owed: { readonly turn: Turn; responses: number }[] = [];
  /** The last turn whose responses the peer was asked to send at once. */
  #hurriedTurn = -1;
  readonly #deps: DirectLinkDeps;
  readonly #keptBytes: number;
  readonly #link: Link;
  #send: ((frame: Uint8Array) => void) | undefined;
  #maxFrameBytes = Number.POSITIVE_INFINITY;

  constructor(deps: DirectLinkDeps, member: Member) {
    const { view, progress, makeLink = createWebSocketLink } = deps;
    const { id, host, port } = member;
    this.member = member;
    this.#deps = deps;
    this.#keptBytes = KEPT_BYTES / Math.max(4, view.peers.length);
    this.#link = makeLink({
      ...deps,
      host,
      port,
      name: `peer ${view.self}${STREAM_SUFFIX}`,
      expected: () => view.memberOf(id),
      isPeerBusy: () => progress.peers.isBusy(id, view.self),
      onUp: (send, _, maxFrameBytes = Number.POSITIVE_INFINITY) => {
        this.#send = send;
        this.#maxFrameBytes = maxFrameBytes;
      },
      onResponses: (responses) => this.#onResponses(responses),
      onDown: () => {
        const wasUp = this.#send !== undefined;
        this.#send = undefined;
        this.#owed = [];
        this.#unsent = new Fifo();
        this.isStalled = false;
        if (wasUp) deps.onFailure();
      },
    });
    this.#link.start();
  }

  get isUp(): boolean {
    return this.#send !== undefined;
  }

  get unsentBytes(): number {
    return this.#link.unsentBytes ?? 0;
  }

  get isSlow(): boolean {
    return this.isStalled || this.unsentBytes > UNSENT_FACTOR * this.#keptBytes;
  }

  /** Whether the answers of a turn have to wait for this link's socket. */
  delays(turn: number): boolean {
    const oldest = this.#unsent.at(0);
    if (oldest === undefined || oldest > turn || this.isStalled) return false;
    return !this.#deps.progress.peers.isBehind(this.member.id);
  }

  readonly #onSent = (): void => {
    this.#unsent.shift();
    this.isStalled &&= this.#unsent.length > 0;
    this.#deps.onSent();
  };

  /** The oldest turn that the peer has not answered completely. */
  get oldestOwed(): Turn | undefined {
    return this.#owed[0]?.turn;
  }

  /** Whether the peer may be holding responses back (`ackCollector.ts`). */
  get needsHurrying(): boolean {
    return (this.#owed.at(-1)?.turn.number ?? -1) > this.#hurriedTurn;
  }

  /** Starts a frame if there is none. The requests that follow must have the turn's id. */
  open(fence: Uint8Array, turn: Turn): FrameWriter {
    const { frame } = this;
    if (frame.at > 0) return frame;
    frame.data(fence);
    frame.view.setUint32(ID_AT, idOf(turn), true);
    if (turn.isAwaited) this.#hurriedTurn = turn.number;
    // An unhurried frame would make the peer hold back the responses to the earlier ones too.
    if (turn.isAwaited || (this.oldestOwed ?? turn).number <= this.#hurriedTurn)
      hurryFence(frame.bytes);
    return frame;
  }

  /** Sends the frame, or drops it and returns false if the peer could not take it. */
  send(turn: Turn): boolean {
    const { frame } = this;
    const send = frame.at > this.#maxFrameBytes ? undefined : this.#send;
    const responses = this.count + Number(this.#deps.view.hasPrimaries);
    if (send !== undefined && responses > 0) {
      const last = this.#owed.at(-1);
      if (last?.turn === turn) last.responses += responses;
      else this.#owed.push({ turn, responses });
    }
    send?.(frame.frame());
    if (send !== undefined && this.#link.whenSent?.(this.#onSent) === false)
      this.#unsent.push(turn.number);
    frame.clear(this.#keptBytes);
    this.count = 0;
    return send !== undefined;
  }

  #onResponses(responses: ResponseReader): void {
    const owed = this.#owed;
    let isApplied = true;
    let index = 0;
    while (responses.next()) {
      const { id, status } = responses;
      isApplied &&= status < FIRST_ERROR && status !== STATUS.BEHIND;
      // VERSION_MISMATCH is an extra response, to the fence: the peer knows other owners.
      if (status === STATUS.VERSION_MISMATCH) isApplied = false;
      else {
        index = this.#indexOf(id, index);
        const entry = owed[index];
        if (entry !== undefined) entry.responses--;
      }
    }
    const open = owed.findIndex((it) => it.responses > 0);
    owed.splice(0, open < 0 ? owed.length : open);
    if (isApplied) this.#deps.onApplied();
    else this.#deps.onFailure();
  }

  /** Finds a turn among those that are owed. Responses mostly come in order, so it starts near. */
  #indexOf(id: number, near: number): number {
    const owed = this.#owed;
    for (let n = 0; n < owed.length; n++) {
      const index = (near + n) % owed.length;
      if (idOf((owed[index] as (typeof owed)[number]).turn) === id) return index;
    }
    return owed.length;
  }

  stop(): void {
    this.#send = undefined;
    this.#link.stop();
  }
}
