/**
 * One thread's connection to a peer for its own writes: the frame of records that it is filling,
 * and the acknowledgements that the peer owes. The peer acknowledges all frames so far, and only
 * when a fence *asks* for that (`recordReceiver.ts`).
 *
 * Unless a client waits, the link asks only once at a time. A response to a killed process resets
 * the connection, and a peer that then wrote a second one would drop its unread frames.
 */

import { Fifo } from '../../base/fifo.js';
import { copyView, LOOP_BYTES } from '../../protocol/bytes.js';
import { ProtocolError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { RECORD_STREAM_SUFFIX } from '../../security/principal.js';
import type { FeedReader } from '../../store/feedReader.js';
import { copyShared } from '../../store/sharedMemoryCopy.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';
import type { ForwarderDeps } from '../transport/forwarder.js';
import { createWebSocketLink, type Link } from '../transport/peerLink.js';
import { setQuiet } from './epochFence.js';

export interface DirectLinkDeps
  extends Pick<ForwarderDeps, 'timers' | 'random' | 'credentials' | 'makeLink'> {
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'peers'>;
  /** The kernel has taken a frame that it did not take at once. */
  readonly onSent: () => void;
  /** The peer has acknowledged some frames. */
  readonly onApplied: () => void;
  /** The peer has refused a write, or the acknowledgements that it owed will not come. */
  readonly onFailure: () => void;
}

/** The writes that a thread sends at one time. */
export interface Turn {
  /** It rises by one with each turn. */
  readonly number: number;
  /** The start of its records in each feed. */
  readonly start: readonly number[];
}

/** The id of the fences, and so of the acknowledgements. */
export const FENCE_ID = 1;
/** A link asks this seldom, because a response to each frame would double the cost of a write. */
export const ACK_DELAY_MS = 20;
/** Only a frame with one record is larger. The link also asks after this many bytes. */
export const DIRECT_FRAME_BYTES = 256 * 1024;
/** The buffers of a thread's links keep this much together between turns. */
const KEPT_BYTES = 8 * DIRECT_FRAME_BYTES;
/** A peer counts as slow while its socket has not taken this many times what its link keeps. */
const UNSENT_FACTOR = 8;

export class DirectLink {
  readonly member: Member;
  /** Until the peer has acknowledged this round, it may lack writes that the link has not sent. */
  gapRound: number | undefined;
  /** Set if the socket has been too slow for an answer to wait for, until it has sent all. */
  isStalled = false;
  /** The turn of each frame that the kernel has yet to take, oldest first. */
  #unsent = new Fifo<number>();
  /** For each acknowledgement that is due, the first turn that it covers. */
  #asked = new Fifo<Turn>();
  /** The first turn since the link last asked, and the bytes from there on. */
  #unasked: Turn | undefined;
  #unaskedBytes = 0;
  #askedMs = Number.NEGATIVE_INFINITY;
  readonly #frame = new FrameWriter();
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
      name: `peer ${view.self}${RECORD_STREAM_SUFFIX}`,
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
        this.#asked = new Fifo();
        this.#unasked = undefined;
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

  /** The oldest turn that the peer has not acknowledged. */
  get oldestOwed(): Turn | undefined {
    return this.#asked.at(0) ?? this.#unasked;
  }

  /** Whether the link has sent frames since it last asked. */
  get hasUnasked(): boolean {
    return this.#unasked !== undefined;
  }

  /** The size of the frame that is being filled, or 0. */
  get frameBytes(): number {
    return this.#frame.at;
  }

  isTimeToAsk(nowMs: number): boolean {
    if (this.#asked.length > 0) return false;
    return nowMs - this.#askedMs >= ACK_DELAY_MS || this.#unaskedBytes >= DIRECT_FRAME_BYTES;
  }

  /** Starts a frame if there is none. */
  open(fence: Uint8Array): void {
    if (this.#frame.at === 0) this.#frame.data(fence);
  }

  /** Appends the records from `at` to `end` in the memory of a feed. */
  add({ memory, view }: FeedReader, at: number, end: number): void {
    const frame = this.#frame;
    const to = frame.extend(end - at);
    if (end - at <= LOOP_BYTES) copyView(frame.view, to, view, at, end);
    else copyShared(frame.bytes, to, memory, at, end);
  }

  /**
   * Sends the frame, or drops it and returns false if the peer could not take it. With `askedMs`,
   * the present time, it asks for an acknowledgement, so the turn must have no further frame.
   */
  send(turn: Turn, askedMs?: number): boolean {
    const frame = this.#frame;
    const send = frame.at > this.#maxFrameBytes ? undefined : this.#send;
    if (send !== undefined) {
      this.#unasked ??= turn;
      this.#unaskedBytes += frame.at;
      setQuiet(frame.bytes, askedMs === undefined);
      if (askedMs !== undefined) this.#noteAsked(this.#unasked, askedMs);
      send(frame.frame());
      if (this.#link.whenSent?.(this.#onSent) === false) this.#unsent.push(turn.number);
    }
    frame.clear(this.#keptBytes);
    return send !== undefined;
  }

  #noteAsked(first: Turn, nowMs: number): void {
    this.#asked.push(first);
    this.#unasked = undefined;
    this.#unaskedBytes = 0;
    this.#askedMs = nowMs;
  }

  #onResponses(responses: ResponseReader): void {
    let isApplied = true;
    while (responses.next()) {
      isApplied &&= responses.status === STATUS.OK;
      if (responses.id === FENCE_ID && this.#asked.shift() === undefined)
        throw new ProtocolError('a peer sent an acknowledgement without being asked');
    }
    if (isApplied) this.#deps.onApplied();
    else this.#deps.onFailure();
  }

  stop(): void {
    this.#send = undefined;
    this.#link.stop();
  }
}
