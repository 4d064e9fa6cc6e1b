/** One thread's connection to a peer for its own writes, and the frame that it is filling. */

import type { Runtime } from '../../base/runtime.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { ID_AT } from '../../protocol/wire.js';
import { STREAM_SUFFIX } from '../../security/principal.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { PeerCredentials } from '../transport/peerCredentials.js';
import { createWebSocketLink, type Link, type LinkFactory } from '../transport/peerLink.js';
import type { ReplicationProgress } from './replicationProgress.js';

export interface DirectLinkDeps extends Pick<Runtime, 'timers' | 'random'> {
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'isBusy'>;
  readonly credentials: PeerCredentials;
  readonly makeLink?: LinkFactory | undefined;
  readonly onResponses: (responses: ResponseReader) => void;
  /** The responses that the peer still owed will not come. */
  readonly onDown: () => void;
}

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
  readonly #keptBytes: number;
  readonly #link: Link;
  #send: ((frame: Uint8Array) => void) | undefined;
  #maxFrameBytes = Number.POSITIVE_INFINITY;

  constructor(deps: DirectLinkDeps, member: Member) {
    const { view, progress, makeLink = createWebSocketLink } = deps;
    const { id, host, port } = member;
    this.member = member;
    this.#keptBytes = KEPT_BYTES / Math.max(4, view.peers.length);
    this.#link = makeLink({
      ...deps,
      host,
      port,
      name: `peer ${view.self}${STREAM_SUFFIX}`,
      expected: () => view.memberOf(id),
      isPeerBusy: () => progress.isBusy(id, view.self),
      onUp: (send, _, maxFrameBytes = Number.POSITIVE_INFINITY) => {
        this.#send = send;
        this.#maxFrameBytes = maxFrameBytes;
      },
      onDown: () => {
        const wasUp = this.#send !== undefined;
        this.#send = undefined;
        if (wasUp) deps.onDown();
      },
    });
    this.#link.start();
  }

  get isUp(): boolean {
    return this.#send !== undefined;
  }

  get isSlow(): boolean {
    return (this.#link.unsentBytes ?? 0) > UNSENT_FACTOR * this.#keptBytes;
  }

  /** Starts a frame if there is none. The requests that follow must have this `id`. */
  begin(fence: Uint8Array, id: number): FrameWriter {
    const { frame } = this;
    if (this.count++ > 0) return frame;
    frame.data(fence);
    frame.view.setUint32(ID_AT, id, true);
    return frame;
  }

  /** Sends the frame, or drops it and returns false if the peer could not take it. */
  send(): boolean {
    const { frame } = this;
    const send = frame.at > this.#maxFrameBytes ? undefined : this.#send;
    send?.(frame.frame());
    frame.clear(this.#keptBytes);
    this.count = 0;
    return send !== undefined;
  }

  stop(): void {
    this.#send = undefined;
    this.#link.stop();
  }
}
