/**
 * Read-your-writes consistency: a client that has written through one node sees those writes on any
 * other (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data").
 *
 * The client carries a token with a watermark (a position in a node's stream of writes) for each
 * node that acknowledged its writes, the issuer, and each run (process lifetime) of that node.
 * Broadcasting every node's progress would cost all clusters something, whether or not tokens are
 * used. Instead, a node that does not know whether it has reached a watermark asks (`delivery.ts`).
 *
 *   frame ─▶ all watermarks reached? ──yes──▶ route as usual
 *                │ no
 *                ▼
 *             check, and wait briefly ── reached ──▶ route as usual
 *                      └─ not reached: reads also go to the issuing nodes (`levels.ts`),
 *                         and writes wait until this node's clock has passed the watermarks
 *
 * An issuer that is unreachable may still have the writes, even if gossip has declared it dead. A
 * read then needs a witness instead, an owner that is known to have reached the watermark, and
 * fails without one. Issuers announce their watermarks, so that the owners know that in advance.
 *
 * A watermark of an ended run (its node restarted or was removed) can never be reached. Writes lost
 * with that run stay lost; reads then query all live owners.
 */
import { FrameQueue } from '../../../pipeline/sessions/frameQueue.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { TokenState } from '../../../pipeline/sessions/tokenState.js';
import { acknowledgesWrite } from '../../../pipeline/stages/responses.js';
import { copyBytes } from '../../../protocol/bytes.js';
import { FrameWriter } from '../../../protocol/frameWriter.js';
import { encodeResponse } from '../../../protocol/response.js';
import { SessionToken, type Watermark } from '../../../protocol/sessionToken.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_SESSION, RESPONSE_HAS_VALUE } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import type { ReplicationProgress } from '../../shared/replicationProgress.js';
import { sendWithFailover } from '../forwarding/hedgedRequest.js';
import { canReach } from '../peerHealth.js';
import type { RequestContext } from '../requestContext.js';
import { askAll, type Delivery, ROUND_WAIT_MS } from './delivery.js';

export interface ReadYourWritesDeps
  extends Pick<RequestContext, 'view' | 'progress' | 'timers' | 'forwarder' | 'maxWaitingBytes'> {
  readonly delivery: Delivery;
  /** Routes a frame that was held. */
  readonly resume: (session: Session, frame: Uint8Array) => void;
}

/** The nodes that a read must include, besides the owner that serves it. */
export interface RequiredNodes {
  /** The reachable issuers. */
  readonly ids: Set<string>;
  /** The watermarks of unreachable issuers. Each needs a witness. */
  readonly unreachable: readonly Watermark[];
  /** Whether an issuing run has ended. */
  readonly lost: boolean;
}

/** The Unix time in ms from which new versions are above all writes that the watermarks cover. */
export function latestTimeMs(watermarks: readonly Watermark[]): number {
  return watermarks.reduce((latest, { timeMs }) => Math.max(latest, timeMs), 0);
}

/**
 * How long a node whose clock shows `nowMs` has to wait for `timeMs`. Two accepted clocks differ by
 * at most twice the maximum skew, so a later time is forged or wrong, and is not waited for.
 */
export function skewDelayMs(
  { clocks: { maxSkewMs } }: Pick<ReplicationProgress, 'clocks'>,
  timeMs: number,
  nowMs: number,
): number {
  const delayMs = timeMs - nowMs;
  return delayMs > 0 && delayMs <= 2 * maxSkewMs + 1 ? delayMs : 0;
}

export class ReadYourWrites {
  readonly #deps: ReadYourWritesDeps;

  constructor(deps: ReadYourWritesDeps) {
    this.#deps = deps;
  }

  /**
   * The nodes that may have writes of the token that `base`, the owner that serves a read, lacks.
   * If `base` is another node, its progress is unknown, so every watermark counts.
   */
  requiredNodes({ token, unmet, isBestEffort }: TokenState, base: string): RequiredNodes {
    const { view, delivery } = this.#deps;
    const required = { ids: new Set<string>(), unreachable: [] as Watermark[], lost: false };
    for (const watermark of base === view.self ? unmet : this.#effectiveWatermarks(token)) {
      const issuer = view.memberOf(watermark.id);
      const isLost = delivery.hasEnded(watermark) || (isBestEffort && !view.isAlive(watermark.id));
      if (issuer === undefined || isLost) required.lost = true;
      else if (canReach(this.#deps, issuer)) required.ids.add(issuer.id);
      else required.unreachable.push(watermark);
    }
    return required;
  }

  /**
   * Finds for each watermark one of `owners` that has reached it. Calls back with their ids, or
   * with `undefined` if there is none for some watermark. `deadlineMs` is monotonic.
   */
  findWitnesses(
    [watermark, ...others]: readonly Watermark[],
    owners: readonly Member[],
    deadlineMs: number,
    done: (ids: readonly string[] | undefined) => void,
  ): void {
    if (watermark === undefined) done([]);
    else if (owners.length === 0) done(undefined);
    else {
      sendWithFailover({
        targets: owners,
        timers: this.#deps.timers,
        hedgeMs: ROUND_WAIT_MS,
        send: (owner, callback) =>
          this.#deps.delivery.sendCheck(owner, watermark, deadlineMs, callback),
        shouldRetry: (response) => response?.status !== STATUS.OK,
        done: (response, { id }) => {
          if (response?.status !== STATUS.OK) done(undefined);
          else this.findWitnesses(others, owners, deadlineMs, (ids) => done(ids && [id, ...ids]));
        },
      });
    }
  }

  /** Appends a token update to a message that acknowledges writes. */
  appendToken(tokenState: TokenState, responses: Uint8Array): Uint8Array {
    if (!acknowledgesWrite(responses)) return responses;
    const token = new SessionToken();
    for (const watermark of tokenState.unsent.watermarks) token.record(watermark);
    tokenState.unsent.clear();
    const current = this.#deps.delivery.issueWatermark();
    token.record(current);
    tokenState.token.record(current);
    const writer = new FrameWriter(responses.length + 256);
    writer.data(responses);
    const response = { id: tokenState.id, opcode: OP_SESSION, status: STATUS.OK };
    encodeResponse(writer, { ...response, flags: RESPONSE_HAS_VALUE, body: token.encode() });
    return writer.frame();
  }

  /** Holds the frame while unmet watermarks are checked. Returns false if it may proceed. */
  hold(session: Session, tokenState: TokenState, frame: Uint8Array): boolean {
    if (tokenState.waiting !== undefined) {
      this.#enqueue(session, tokenState.waiting, frame);
      return true;
    }
    tokenState.unmet = this.#unmetOf(tokenState);
    const { view, delivery } = this.#deps;
    const unreached = tokenState.unmet.filter(
      (watermark) => delivery.statusOf(watermark) === 'pending' && view.isAlive(watermark.id),
    );
    if (unreached.length === 0) return false;
    tokenState.waiting = new FrameQueue();
    this.#enqueue(session, tokenState.waiting, frame);
    askAll(unreached, delivery.awaitWatermark, () => this.#resumeHeld(session, tokenState));
    return true;
  }

  #unmetOf({ token }: TokenState): Watermark[] {
    return this.#effectiveWatermarks(token).filter(
      (watermark) => this.#deps.delivery.statusOf(watermark) !== 'met',
    );
  }

  /** A watermark of a node's current run supersedes those of its ended runs. */
  #effectiveWatermarks({ watermarks }: SessionToken): Watermark[] {
    const isSuperseded = (watermark: Watermark): boolean =>
      watermarks.some(
        (other) => other !== watermark && other.id === watermark.id && this.#isCurrentRun(other),
      );
    return watermarks.filter(
      (watermark) => !(isSuperseded(watermark) && this.#deps.delivery.hasEnded(watermark)),
    );
  }

  #isCurrentRun(watermark: Watermark): boolean {
    const { view, progress } = this.#deps;
    const row = progress.peers.rowOf(watermark.id);
    const isKnownRun =
      watermark.id === view.self ||
      (row !== undefined && progress.peers.runIdOf(row) === watermark.run);
    return isKnownRun && !this.#deps.delivery.hasEnded(watermark);
  }

  #enqueue(session: Session, waiting: FrameQueue, frame: Uint8Array): void {
    waiting.push(copyBytes(frame), 0);
    if (waiting.bytes > this.#deps.maxWaitingBytes) session.overflow();
  }

  #resumeHeld(session: Session, tokenState: TokenState): void {
    const frames = tokenState.waiting?.takeAll() ?? [];
    tokenState.waiting = undefined;
    tokenState.unmet = this.#unmetOf(tokenState);
    for (const { bytes } of frames) if (session.isOpen) this.#deps.resume(session, bytes);
  }
}
