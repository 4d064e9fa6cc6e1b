/**
 * Read-your-writes consistency: a client that has written through one node sees those writes on any
 * other (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data").
 *
 * The client carries a token with a watermark (a position in a node's stream of writes) for each
 * node that acknowledged its writes, the issuer, and each run (process lifetime) of that node.
 * Broadcasting every node's progress would cost all clusters something, whether or not tokens are
 * used. Instead, a node that does not know whether it has reached a watermark sends one watermark
 * check to the node that issued it and caches the result, which stays true.
 *
 * The position is a *round*: the number of a pass in which the issuer's replicator hands on all
 * writes made before the pass began. A *row* is a peer's entry in `ReplicationProgress`, the table
 * in which all threads of a node share how far replication has come.
 *
 *   frame ─▶ all watermarks reached? ──yes──▶ route as usual
 *                │ no
 *                ▼
 *             check, and wait briefly ── reached ──▶ route as usual
 *                      └─ not reached: reads also go to the issuing nodes (`dispatcher.ts`),
 *                         and writes wait until this node's clock has passed the watermarks
 *
 * An issuer that is unreachable may still have the writes, even if gossip has declared it dead. A
 * read then needs a witness instead, an owner that is known to have reached the watermark, and
 * fails without one. `watermarkAnnouncer.ts` lets the owners find that out in advance.
 *
 * A watermark of an ended run (its node restarted or was removed) can never be reached. Writes lost
 * with that run stay lost; reads then query all live owners.
 */
import { versionTimeMs } from '../../../base/versionTime.js';
import { FrameQueue } from '../../../pipeline/sessions/frameQueue.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { TokenState } from '../../../pipeline/sessions/tokenState.js';
import { acknowledgesWrite } from '../../../pipeline/stages/responses.js';
import { copyBytes } from '../../../protocol/bytes.js';
import { FrameWriter } from '../../../protocol/frameWriter.js';
import type { RequestReader } from '../../../protocol/requestReader.js';
import { encodeResponse, responseMessage } from '../../../protocol/response.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { runKeyOf, SessionToken, type Watermark } from '../../../protocol/sessionToken.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_CHECK_WATERMARK, OP_SESSION, RESPONSE_HAS_VALUE } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import { ProgressPoller } from '../../replication/progressPoller.js';
import {
  decodeWatermarkRequest,
  decodeWatermarkResponse,
  type WatermarkCheck,
  watermarkRequest,
  watermarkResponse,
} from '../../replication/watermarkCheck.js';
import type { ReplicationProgress } from '../../shared/replicationProgress.js';
import { sendWithFailover } from '../forwarding/hedgedRequest.js';
import { canReach } from '../peerHealth.js';
import type { ReplicaAccess } from '../quorum/quorumRead.js';
import { WatermarkAnnouncer } from './watermarkAnnouncer.js';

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

/** The nodes that a read must include, besides the owner that serves it. */
export interface RequiredNodes {
  /** The reachable issuers. */
  readonly ids: Set<string>;
  /** The watermarks of unreachable issuers. Each needs a witness. */
  readonly unreachable: readonly Watermark[];
  /** Whether an issuing run has ended. */
  readonly lost: boolean;
}

interface PendingCheck {
  readonly session: Session;
  readonly id: number;
  readonly check: WatermarkCheck;
  readonly deadlineMs: number;
}

/** How long a frame is held for watermark checks. */
const WAIT_MS = 100;
/** The time for a peer to respond to an announced watermark, which it first checks itself. */
const ANNOUNCE_MS = 500;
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
  { clocks: { maxSkewMs } }: Pick<ReplicationProgress, 'clocks'>,
  timeMs: number,
  nowMs: number,
): number {
  const delayMs = timeMs - nowMs;
  return delayMs > 0 && delayMs <= 2 * maxSkewMs + 1 ? delayMs : 0;
}

export class ReadYourWrites {
  readonly #deps: ReadYourWritesDeps;
  /** By peer id, the peer's run id at the last connect. */
  readonly #runs = new Map<string, string>();
  /** By peer id, the peer's latest round whose writes this node has. A cache for this thread. */
  readonly #reached = new Map<string, { readonly run: string; readonly round: number }>();
  /** The runs that are known to have ended, by `runKeyOf`. */
  readonly #endedRuns = new Set<string>();
  #pendingChecks: PendingCheck[] = [];
  readonly #poller: ProgressPoller;
  readonly #announcer: WatermarkAnnouncer;

  constructor(deps: ReadYourWritesDeps) {
    this.#deps = deps;
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#poll() });
    this.#announcer = new WatermarkAnnouncer({
      ...deps,
      ask: (member, watermark, callback) =>
        this.#sendCheck(member, watermark, callback, deps.clock.monotonicMs() + ANNOUNCE_MS),
    });
    deps.forwarder.onRun = (id, run) => {
      const known = this.#runs.get(id) ?? run;
      this.#runs.set(id, run);
      if (known !== run) this.#markEnded({ id, run: known });
      this.#announcer.onConnected(id);
    };
  }

  /** The watermark that covers every write this node has acknowledged so far. */
  get currentWatermark(): Watermark {
    const { progress, view, clock, clearVersion } = this.#deps;
    // `clearVersion` is only just above the highest version, often in the same millisecond. Both
    // times are rounded up, so that a clock that reaches them issues only higher versions.
    const highestMs = versionTimeMs(clearVersion() - 1n) + 1;
    const nextMs = clock.nowMs() + 1;
    // Versions beyond the maximum skew are left by a wrong clock, and no write can wait for them.
    const timeMs = highestMs <= nextMs + progress.clocks.maxSkewMs ? highestMs : nextMs;
    return { id: view.self, run: progress.runId, round: progress.round + 1, timeMs };
  }

  statusOf(watermark: Watermark): WatermarkStatus {
    if (this.#hasReached(watermark)) return 'met';
    if (this.#hasEnded(watermark)) return 'ended';
    return watermark.id === this.#deps.view.self ? 'met' : 'pending';
  }

  #hasReached({ id, run, round }: Watermark): boolean {
    const cached = this.#reached.get(id);
    if (cached?.run === run && cached.round >= round) return true;
    const { progress } = this.#deps;
    const row = progress.peers.rowOf(id);
    const reached = row === undefined ? 0 : progress.peers.reachedRound(row, run);
    if (reached === 0) return false;
    this.#reached.set(id, { run, round: reached });
    return reached >= round;
  }

  /** Whether the run that issued the watermark is over. A failure detector cannot tell that. */
  #hasEnded({ id, run }: Watermark): boolean {
    const { view, progress } = this.#deps;
    if (id === view.self) return run !== progress.runId;
    return this.#endedRuns.has(runKeyOf({ id, run })) || view.memberOf(id) === undefined;
  }

  /**
   * The nodes that may have writes of the token that `base`, the owner that serves a read, lacks.
   * If `base` is another node, its progress is unknown, so every watermark counts.
   */
  requiredNodes({ token, unmet, isBestEffort }: TokenState, base: string): RequiredNodes {
    const { view } = this.#deps;
    const required = { ids: new Set<string>(), unreachable: [] as Watermark[], lost: false };
    for (const watermark of base === view.self ? unmet : this.#effectiveWatermarks(token)) {
      const issuer = view.memberOf(watermark.id);
      const isLost = this.#hasEnded(watermark) || (isBestEffort && !view.isAlive(watermark.id));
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
        hedgeMs: WAIT_MS,
        send: (owner, callback) => this.#sendCheck(owner, watermark, callback, deadlineMs),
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
    const { currentWatermark } = this;
    token.record(currentWatermark);
    tokenState.token.record(currentWatermark);
    this.#announcer.onIssued(currentWatermark);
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
    const unreached = tokenState.unmet.filter(
      (watermark) =>
        this.statusOf(watermark) === 'pending' && this.#deps.view.isAlive(watermark.id),
    );
    if (unreached.length === 0) return false;
    tokenState.waiting = new FrameQueue();
    this.#enqueue(session, tokenState.waiting, frame);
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
    const row = progress.peers.rowOf(watermark.id);
    const isKnownRun =
      watermark.id === view.self ||
      (row !== undefined && progress.peers.runIdOf(row) === watermark.run);
    return isKnownRun && !this.#hasEnded(watermark);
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
    const topologyVersion = view.topology?.version ?? 0;
    const check = { id: view.self, runId: progress.runId, watermark, topologyVersion };
    const deadlineMs = Math.max(requestDeadlineMs, clock.monotonicMs() + WAIT_MS);
    forwarder.request(member, watermarkRequest(check, WAIT_MS), deadlineMs, callback);
  }

  #onCheckResponse(watermark: Watermark, response: ResponseReader | undefined): void {
    const { progress } = this.#deps;
    if (response?.status === STATUS.NOT_FOUND) this.#markEnded(watermark);
    const result = response && decodeWatermarkResponse(response);
    const row = progress.peers.rowOf(watermark.id);
    if (result === undefined || row === undefined) return;
    // Writes dropped from the stream, or lost with an earlier run, must arrive by repair first.
    if (!progress.peers.isRepaired(row, watermark.run, result.generation))
      progress.peers.requestRepair(row);
    else progress.peers.raiseReachedRound(row, watermark.run, result.ackedRound);
  }

  #markEnded(watermark: Pick<Watermark, 'id' | 'run'>): void {
    const [oldest] = this.#endedRuns;
    if (this.#endedRuns.size >= MAX_ENDED_RUNS && oldest !== undefined)
      this.#endedRuns.delete(oldest);
    this.#endedRuns.add(runKeyOf(watermark));
  }

  /**
   * Fetches the watermark that covers a member's latest writes; `undefined` on failure. A failure
   * fails the forwarded write, so the member has until that write's monotonic `deadlineMs`.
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

  /** Waits briefly for a member's writes so far, and reports whether they have all arrived. */
  awaitWritesOf(member: Member, deadlineMs: number, done: (hasAll: boolean) => void): void {
    const { progress } = this.#deps;
    const row = progress.peers.rowOf(member.id);
    if (row === undefined || !progress.peers.isConnected(row)) {
      done(false);
      return;
    }
    this.fetchWatermark(member, deadlineMs, (watermark) => {
      if (watermark === undefined) done(false);
      else this.#checkAll([watermark], () => done(this.#hasReached(watermark)));
    });
  }

  /** Handles a peer's CHECK_WATERMARK. */
  handleCheck(session: Session, reader: RequestReader, frame: Uint8Array): void {
    const { clock, progress, view } = this.#deps;
    const { id } = reader;
    const check = session.isPeer ? decodeWatermarkRequest(reader, frame) : undefined;
    if (check === undefined) {
      this.#respond(session, id, session.isPeer ? STATUS.BAD_REQUEST : STATUS.FORBIDDEN);
      return;
    }
    if (check.watermark !== undefined && check.watermark.id !== view.self) {
      this.#confirm(session, id, check.watermark, check.id);
      return;
    }
    const deadlineMs = clock.monotonicMs() + reader.deadlineMs;
    this.#pendingChecks.push({ session, id, check, deadlineMs });
    progress.wakeups.wakeReplicator();
    this.#poller.start();
  }

  /** Tells the peer `from` whether this node has reached a watermark of another node. */
  #confirm(session: Session, id: number, watermark: Watermark, from: string): void {
    const respond = (): void => {
      const status = this.#hasReached(watermark) ? STATUS.OK : STATUS.UNAVAILABLE;
      if (session.isOpen) this.#respond(session, id, status);
    };
    // An issuer that sent this request is reachable, even if listed as down while it shuts down.
    const canCheck = from === watermark.id || this.#deps.view.isAlive(watermark.id);
    if (canCheck && this.statusOf(watermark) === 'pending') this.#checkAll([watermark], respond);
    else respond();
  }

  #respond(session: Session, id: number, status: number): void {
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
    const { progress, view } = this.#deps;
    const { watermark, runId } = check;
    const reject = (status: number): true => {
      this.#respond(session, id, status);
      return true;
    };
    if (!session.isOpen) return true;
    if (watermark && watermark.run !== progress.runId) return reject(STATUS.NOT_FOUND);
    const isOutdated = check.topologyVersion < (view.topology?.version ?? 0);
    if (watermark && isOutdated) return reject(STATUS.UNAVAILABLE);
    const row = progress.peers.rowOf(check.id);
    const ackedRound = row === undefined ? -1 : progress.peers.ackedRound(row);
    const known = row !== undefined && progress.peers.runIdOf(row) === runId;
    if (watermark && !(known && ackedRound >= watermark.round))
      return nowMs >= deadlineMs && reject(STATUS.TIMEOUT);
    // The generation counts the times that writes for the peer were dropped instead of sent. It is
    // read after `ackedRound`, so that it includes all drops up to that round.
    const generation = known ? progress.peers.generation(row) : -1;
    const current = this.currentWatermark;
    // The peer has forwarded a write, and puts this watermark into the client's token.
    if (watermark === undefined) this.#announcer.onIssued(current);
    const response = watermarkResponse(id, { generation, ackedRound, current });
    this.#deps.deliver(session, responseMessage(response));
    return true;
  }

  /** Lets the peers confirm this node's watermarks before it stops. */
  prepareStop(): Promise<void> {
    return this.#announcer.flush();
  }

  stop(): void {
    this.#announcer.stop();
    this.#poller.stop();
  }
}
