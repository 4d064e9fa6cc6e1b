/**
 * Read-your-writes consistency: a client that has written through one node sees those writes on any
 * other (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data").
 *
 * The client carries a token with one watermark per node and run that acknowledged its writes.
 * Broadcasting every node's progress would cost all clusters something, whether or not tokens are
 * used. Instead, a node that does not know whether it has reached a watermark sends one watermark
 * check to the node that issued it and caches the result, which stays true.
 *
 *   frame ─▶ all watermarks reached? ──yes──▶ route as usual
 *                │ no
 *                ▼
 *             check, and wait briefly ── reached ──▶ route as usual
 *                      └─ not reached: reads also go to the issuing nodes (`dispatcher.ts`),
 *                         and writes wait until this node's clock has passed the watermarks
 *
 * A watermark of an ended run (its node restarted, is down or was removed) can never be reached.
 * Writes lost with that run stay lost; reads then query all live owners.
 */
import { versionTimeMs } from '../../base/versionTime.js';
import { acknowledgesWrite } from '../../pipeline/responses.js';
import type { Session } from '../../pipeline/session.js';
import type { TokenState } from '../../pipeline/tokenState.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { encodeResponse, responseMessage } from '../../protocol/response.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { runKeyOf, SessionToken, type Watermark } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CHECK_WATERMARK, OP_SESSION, RESPONSE_HAS_VALUE } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import {
  decodeWatermarkRequest,
  decodeWatermarkResponse,
  type WatermarkCheck,
  watermarkRequest,
  watermarkResponse,
} from '../replication/watermarkCheck.js';
import { ProgressPoller } from './progressPoller.js';
import type { ReplicaAccess } from './quorumRead.js';

export interface ReadYourWritesDeps extends Omit<ReplicaAccess, 'callLocal'> {
  readonly deliver: (session: Session, responses: Uint8Array) => void;
  /** Routes a frame that was held. */
  readonly resume: (session: Session, frame: Uint8Array) => void;
  /** The limit on one session's held frame bytes. */
  readonly maxWaitingBytes: number;
  /** A version above all that this node has issued or merged. */
  readonly clearVersion: () => bigint;
}

/** `ended`: the issuing run is gone, so the watermark can never be reached. */
export type WatermarkStatus = 'met' | 'pending' | 'ended';

interface PendingCheck {
  readonly session: Session;
  readonly id: number;
  readonly check: WatermarkCheck;
  readonly deadlineMs: number;
}

/** How long a frame is held for watermark checks. */
const WAIT_MS = 100;
/** How many ended runs are remembered. */
const MAX_ENDED_RUNS = 1024;

/** The Unix time in ms from which new versions are above all writes that the watermarks cover. */
export function latestTimeMs(watermarks: readonly Watermark[]): number {
  return watermarks.reduce((latest, { timeMs }) => Math.max(latest, timeMs), 0);
}

/**
 * How long a node whose clock shows `nowMs` has to wait for `timeMs`. Two accepted clocks differ by
 * at most twice the maximum skew, so a later time is forged or wrong, and is not waited for.
 */
export function skewDelayMs(
  { maxSkewMs }: Pick<ReplicationProgress, 'maxSkewMs'>,
  timeMs: number,
  nowMs: number,
): number {
  const delayMs = timeMs - nowMs;
  return delayMs > 0 && delayMs <= 2 * maxSkewMs + 1 ? delayMs : 0;
}

export class ReadYourWrites {
  readonly #deps: ReadYourWritesDeps;
  /** By peer id, the latest round of that peer known to be applied here. */
  readonly #reached = new Map<string, { readonly run: string; readonly round: number }>();
  /** Keyed by `runKeyOf`. */
  readonly #endedRuns = new Set<string>();
  #pendingChecks: PendingCheck[] = [];
  readonly #poller: ProgressPoller;

  constructor(deps: ReadYourWritesDeps) {
    this.#deps = deps;
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#poll() });
    deps.forwarder.onRun = (id, run) => {
      const known = this.#reached.get(id)?.run ?? run;
      if (known !== run) this.#markEnded({ id, run: known });
    };
  }

  /** The watermark that covers every write this node has acknowledged so far. */
  get currentWatermark(): Watermark {
    const { progress, view, clock, clearVersion } = this.#deps;
    const [highestMs, nextMs] = [versionTimeMs(clearVersion()), clock.nowMs() + 1];
    // Versions beyond the maximum skew are left by a wrong clock, and no write can wait for them.
    const timeMs = highestMs <= nextMs + progress.maxSkewMs ? highestMs : nextMs;
    return { id: view.self, run: progress.runId, round: progress.round + 1, timeMs };
  }

  statusOf(watermark: Watermark): WatermarkStatus {
    const { id, run, round } = watermark;
    const reached = this.#reached.get(id);
    if (reached?.run === run && reached.round >= round) return 'met';
    if (this.#hasEnded(watermark)) return 'ended';
    return id === this.#deps.view.self ? 'met' : 'pending';
  }

  /** Whether the run that issued the watermark can no longer be queried. */
  #hasEnded({ id, run }: Watermark): boolean {
    const { view, progress } = this.#deps;
    if (id === view.self) return run !== progress.runId;
    const gone = this.#endedRuns.has(runKeyOf({ id, run })) || !view.isAlive(id);
    return gone || view.memberOf(id) === undefined;
  }

  /**
   * The nodes that must be read in addition to `base`: the issuers of the watermarks that it has
   * not reached. A remote base's progress is unknown, so all watermarks count then. `lost` is set
   * if an issuing run has ended.
   */
  requiredNodes({ token, unmet }: TokenState, base: string): { ids: Set<string>; lost: boolean } {
    const watermarks = base === this.#deps.view.self ? unmet : this.#effectiveWatermarks(token);
    const gone = watermarks.filter((watermark) => this.#hasEnded(watermark));
    const ids = watermarks.filter((watermark) => !gone.includes(watermark)).map(({ id }) => id);
    return { ids: new Set(ids), lost: gone.length > 0 };
  }

  /** Appends a token update to a message that acknowledges writes. */
  appendToken(tokenState: TokenState, responses: Uint8Array): Uint8Array {
    if (!acknowledgesWrite(responses)) return responses;
    const token = new SessionToken();
    for (const watermark of tokenState.unsent.watermarks) token.record(watermark);
    tokenState.unsent.clear();
    const { currentWatermark } = this;
    token.record(currentWatermark);
    tokenState.token.record(currentWatermark);
    const writer = new FrameWriter(responses.length + 256);
    writer.data(responses);
    const response = { id: tokenState.id, opcode: OP_SESSION, status: STATUS.OK };
    encodeResponse(writer, { ...response, flags: RESPONSE_HAS_VALUE, body: token.encode() });
    return writer.frame();
  }

  /** Holds the frame while unmet watermarks are checked. Returns false if it may proceed. */
  hold(session: Session, tokenState: TokenState, frame: Uint8Array): boolean {
    if (tokenState.waiting !== undefined) {
      this.#enqueue(session, tokenState, tokenState.waiting, frame);
      return true;
    }
    tokenState.unmet = this.#unmetOf(tokenState);
    const unreached = tokenState.unmet.filter(
      (watermark) => this.statusOf(watermark) === 'pending',
    );
    if (unreached.length === 0) return false;
    tokenState.waiting = [];
    this.#enqueue(session, tokenState, tokenState.waiting, frame);
    this.#checkAll(unreached, () => this.#resumeHeld(session, tokenState));
    return true;
  }

  #unmetOf({ token }: TokenState): Watermark[] {
    return this.#effectiveWatermarks(token).filter(
      (watermark) => this.statusOf(watermark) !== 'met',
    );
  }

  /** A watermark of a node's current run supersedes those of its ended runs. */
  #effectiveWatermarks({ watermarks }: SessionToken): Watermark[] {
    const isSuperseded = (watermark: Watermark): boolean =>
      watermarks.some(
        (other) => other !== watermark && other.id === watermark.id && this.#isCurrentRun(other),
      );
    return watermarks.filter(
      (watermark) => !(isSuperseded(watermark) && this.#hasEnded(watermark)),
    );
  }

  #isCurrentRun(watermark: Watermark): boolean {
    const { view, progress } = this.#deps;
    const row = progress.rowOf(watermark.id);
    const isKnownRun =
      watermark.id === view.self || (row !== undefined && progress.runIdOf(row) === watermark.run);
    return isKnownRun && !this.#hasEnded(watermark);
  }

  #enqueue(
    session: Session,
    tokenState: TokenState,
    waiting: Uint8Array[],
    frame: Uint8Array,
  ): void {
    tokenState.waitingBytes += frame.length;
    if (tokenState.waitingBytes > this.#deps.maxWaitingBytes) session.overflow();
    else waiting.push(frame.slice());
  }

  #resumeHeld(session: Session, tokenState: TokenState): void {
    const frames = tokenState.waiting ?? [];
    tokenState.waiting = undefined;
    tokenState.waitingBytes = 0;
    tokenState.unmet = this.#unmetOf(tokenState);
    for (const frame of frames) if (session.slot >= 0) this.#deps.resume(session, frame);
  }

  /** Calls `done` once every check has completed or timed out. */
  #checkAll(watermarks: readonly Watermark[], done: () => void): void {
    let remaining = watermarks.length;
    for (const watermark of watermarks) {
      const member = this.#deps.view.memberOf(watermark.id);
      const callback = (response?: ResponseReader): void => {
        this.#onCheckResponse(watermark, response);
        if (--remaining === 0) done();
      };
      if (member === undefined) callback();
      else this.#sendCheck(member, watermark, callback);
    }
  }

  #sendCheck(
    member: Member,
    watermark: Watermark | undefined,
    callback: (response?: ResponseReader) => void,
    requestDeadlineMs = 0,
  ): void {
    const { forwarder, clock, progress, view } = this.#deps;
    const { version = 0 } = view.topology ?? {};
    const check = {
      id: view.self,
      runId: progress.runId,
      watermark,
      topologyVersion: version,
    };
    const deadlineMs = Math.max(requestDeadlineMs, clock.monotonicMs() + WAIT_MS);
    forwarder.request(member, watermarkRequest(check, WAIT_MS), deadlineMs, callback);
  }

  #onCheckResponse(watermark: Watermark, response: ResponseReader | undefined): void {
    const { progress } = this.#deps;
    if (response?.status === STATUS.NOT_FOUND) this.#markEnded(watermark);
    const result = response && decodeWatermarkResponse(response);
    const row = progress.rowOf(watermark.id);
    if (result === undefined || row === undefined) return;
    // Writes dropped from the stream, or lost with an earlier run, must arrive by repair first.
    if (!progress.isRepaired(row, watermark.run, result.generation)) progress.requestRepair(row);
    else this.#reached.set(watermark.id, { run: watermark.run, round: result.ackedRound });
  }

  #markEnded(watermark: Pick<Watermark, 'id' | 'run'>): void {
    const [oldest] = this.#endedRuns;
    if (this.#endedRuns.size >= MAX_ENDED_RUNS && oldest !== undefined)
      this.#endedRuns.delete(oldest);
    this.#endedRuns.add(runKeyOf(watermark));
  }

  /**
   * Fetches the watermark that covers a member's latest writes; `undefined` on failure. Unlike a
   * check, it has no fallback, so it may take until the write's monotonic `deadlineMs`.
   */
  fetchWatermark(
    member: Member,
    deadlineMs: number,
    done: (watermark: Watermark | undefined) => void,
  ): void {
    const callback = (response?: ResponseReader): void =>
      done(response && decodeWatermarkResponse(response)?.current);
    this.#sendCheck(member, undefined, callback, deadlineMs);
  }

  /** Handles CHECK_WATERMARK: a peer asks whether it has reached a watermark of this node. */
  handleCheck(session: Session, reader: RequestReader, frame: Uint8Array): void {
    const { clock, progress } = this.#deps;
    const { id } = reader;
    const check = session.isPeer ? decodeWatermarkRequest(reader, frame) : undefined;
    if (check === undefined) {
      this.#reject(session, id, session.isPeer ? STATUS.BAD_REQUEST : STATUS.FORBIDDEN);
      return;
    }
    const deadlineMs = clock.monotonicMs() + reader.deadlineMs;
    this.#pendingChecks.push({ session, id, check, deadlineMs });
    progress.wakeReplicator();
    this.#poller.start();
  }

  #reject(session: Session, id: number, status: number): void {
    this.#deps.deliver(session, responseMessage({ id, opcode: OP_CHECK_WATERMARK, status }));
  }

  /** Responds to the checks that are decided. Returns true if others still wait. */
  #poll(): boolean {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#pendingChecks = this.#pendingChecks.filter(
      (pending) => !this.#tryRespond(pending, nowMs),
    );
    return this.#pendingChecks.length > 0;
  }

  /** Returns false if the check must keep waiting. */
  #tryRespond({ session, id, check, deadlineMs }: PendingCheck, nowMs: number): boolean {
    const { progress } = this.#deps;
    const { watermark, runId } = check;
    if (session.slot < 0) return true;
    if (watermark !== undefined && watermark.run !== progress.runId) {
      this.#reject(session, id, STATUS.NOT_FOUND);
      return true;
    }
    if (
      watermark !== undefined &&
      check.topologyVersion < (this.#deps.view.topology?.version ?? 0)
    ) {
      this.#reject(session, id, STATUS.UNAVAILABLE);
      return true;
    }
    const row = progress.rowOf(check.id);
    const ackedRound = row === undefined ? -1 : progress.ackedRound(row);
    const known = row !== undefined && progress.runIdOf(row) === runId;
    if (watermark !== undefined && !(known && ackedRound >= watermark.round)) {
      if (nowMs < deadlineMs) return false;
      this.#reject(session, id, STATUS.TIMEOUT);
      return true;
    }
    // Read after `ackedRound`, so that writes dropped before that round are visible.
    const generation = known ? progress.generation(row) : -1;
    const response = watermarkResponse(id, {
      generation,
      ackedRound,
      current: this.currentWatermark,
    });
    this.#deps.deliver(session, responseMessage(response));
    return true;
  }

  stop(): void {
    this.#poller.stop();
  }
}
