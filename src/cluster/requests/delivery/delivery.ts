/**
 * Answers the question "does node B, the *holder*, have the writes of node A, the *writer*?".
 *
 * A writer counts *rounds*, the passes in which it hands on all its writes so far, and each peer
 * acknowledges them. A *watermark* names one round of one run (process lifetime) of a writer.
 *
 * `confirm` asks about all writes so far. The writer answers from the acknowledged rounds, which
 * its threads share, and any other node asks it with CHECK_REPLICA. That makes the writer send a
 * frame to the holder at once, which costs far more than a write. So a thread asks in batches, one
 * after the other, as in a group commit.
 *
 *   request   key: the holder's id, or none for all that are in sync and share keys with the writer
 *             VERSION: the run id of the writer
 *   response  OK, TIMEOUT if the answer is not known after a short wait, or NOT_FOUND if the run
 *             has ended | VERSION: the writer's topology version
 *
 * `statusOf` asks whether this node has reached a watermark. It finds that out from the writer
 * (`watermarkCheck.ts`) and remembers the result, which stays true. A writer *announces* its
 * watermark, and so has a holder do that, for two reasons:
 *
 * - An acknowledged round says nothing about writes that were dropped from the stream. The holder
 *   confirms a watermark only after it has repaired them, once in each generation of the stream.
 * - A writer that has failed cannot be asked, which would stop the reads of all its tokens.
 */
import { coalesceBurst } from '../../../base/coalesce.js';
import type { Timer } from '../../../base/timers.js';
import { versionTimeMs } from '../../../base/versionTime.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { Service } from '../../../pipeline/stages/services.js';
import { requestFrame } from '../../../protocol/request.js';
import type { RequestReader } from '../../../protocol/requestReader.js';
import type { Response } from '../../../protocol/response.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { runKeyOf, type Watermark } from '../../../protocol/sessionToken.js';
import { STATUS } from '../../../protocol/status.js';
import { readText } from '../../../protocol/text.js';
import { FLAG_VERSION, OP_CHECK_REPLICA, RESPONSE_VERSION } from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import { ACK_DELAY_MS } from '../../replication/directLink.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { ProgressPoller } from '../../replication/progressPoller.js';
import {
  decodeWatermarkRequest,
  decodeWatermarkResponse,
  type WatermarkCheck,
  watermarkRequest,
  watermarkResponse,
} from '../../replication/watermarkCheck.js';
import type { Forwarder } from '../../transport/forwarder.js';
import { canReach } from '../peerHealth.js';

export interface DeliveryDeps extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly forwarder: Pick<Forwarder, 'request' | 'canReach' | 'runOf' | 'onRun'>;
  readonly lane: { readonly arenaLanes: readonly { clearVersion(): bigint }[] };
}

/** `pending`: not yet, or not known. `ended`: the run that executed the writes is over. */
export type Verdict = 'met' | 'pending' | 'ended';

type Done = (verdict: Verdict) => void;

export interface Question {
  readonly writer: string;
  /** A member's id, or `ALL_REPLICAS`. */
  readonly holder: string;
  /** The writer's run. The default is the one with which it last connected. */
  readonly run?: string | undefined;
  /** How long to wait for another node to respond. */
  readonly timeoutMs?: number;
}

interface DueQuestion extends Question {
  timeoutMs: number;
  readonly callbacks: Done[];
}

export const ALL_REPLICAS = '';
/** How long a writer waits for one holder to acknowledge a round. */
export const ROUND_WAIT_MS = 100;
/** The question about all replicas is asked in the background, and so can wait for longer. */
const ALL_ROUNDS_WAIT_MS = 1_000;
const RESPONSE_TIMEOUT_MS = 2_000;
/** How long a batch waits for the one before, which a silent holder may hold up. */
const MAX_BATCH_WAIT_MS = 5;
/** The time for a peer to respond to an announcement, and the pause before the next one. */
const ANNOUNCEMENT = { timeoutMs: 500, pauseMs: 100 };
const MAX_ENDED_RUNS = 1024;
const STATUS_OF = { met: STATUS.OK, pending: STATUS.TIMEOUT, ended: STATUS.NOT_FOUND } as const;

export function replicaCheckRequest(run: string, holder: string): Uint8Array {
  const fields = { flags: FLAG_VERSION, version: BigInt(`0x${run}`), key: holder };
  return requestFrame({ id: 0, opcode: OP_CHECK_REPLICA, ...fields });
}

/** Asks about all items at once, and calls back when each has its verdict: true if all are met. */
export function askAll<T>(
  items: readonly T[],
  ask: (item: T, done: Done) => void,
  done: (areMet: boolean) => void,
): void {
  let left = items.length;
  let areMet = true;
  if (left === 0) done(true);
  for (const item of items) {
    ask(item, (verdict) => {
      areMet &&= verdict === 'met';
      if (--left === 0) done(areMet);
    });
  }
}

/** One per thread. */
export class Delivery implements Service {
  readonly opcodes = [OP_CHECK_REPLICA];
  readonly #deps: DeliveryDeps;
  /** The questions of the next batch. Equal ones share an entry. */
  #due = new Map<string, DueQuestion>();
  #batch = { isRunning: false };
  readonly #startSoon: () => void;
  #batchTimer: Timer | undefined;
  /** Each waits for a round, and returns true once it has ended. */
  readonly #waits: (() => boolean)[] = [];
  readonly #poller: ProgressPoller;
  /** By holder, the last announcement that it has confirmed. */
  readonly #confirmed = new Map<string, { readonly round: number; readonly generation: number }>();
  /** By writer, its latest round that this node has. It saves a lookup in shared memory. */
  readonly #reached = new Map<string, { readonly run: string; readonly round: number }>();
  /** By peer, its run id at the last connect. */
  readonly #runs = new Map<string, string>();
  /** The runs that are known to have ended, by `runKeyOf`. */
  readonly #endedRuns = new Set<string>();
  /** The latest round that this thread has given out for a token. */
  #issuedRound = 0;
  /** `busy` lasts from an announcement to the end of the pause after it. */
  #announcer: 'idle' | 'busy' | 'stopped' = 'idle';
  #pauseTimer: Timer | undefined;

  constructor(deps: DeliveryDeps) {
    const { view, forwarder } = deps;
    this.#deps = deps;
    this.#poller = new ProgressPoller({ ...deps, poll: () => this.#poll() });
    this.#startSoon = coalesceBurst(deps, () => this.#startBatch());
    view.onLiveness(() => this.#announceIssued());
    view.onTopology(() => {
      for (const id of this.#confirmed.keys()) if (!view.memberOf(id)) this.#confirmed.delete(id);
    });
    forwarder.onRun = (id, run) => {
      const known = this.#runs.get(id) ?? run;
      this.#runs.set(id, run);
      if (known !== run) this.#markEnded({ id, run: known });
      // The peer may have restarted, and then knows of no watermark.
      this.#confirmed.delete(id);
      this.#announceIssued();
    };
  }

  /** Calls back later: once the holder has all that the writer has executed, or after a wait. */
  confirm(question: Question, done: Done): void {
    const { forwarder, timers } = this.#deps;
    const { writer, holder, run = forwarder.runOf(writer) } = question;
    const { timeoutMs = RESPONSE_TIMEOUT_MS } = question;
    const key = `${writer} ${run} ${holder}`;
    let due = this.#due.get(key);
    if (due === undefined) {
      due = { writer, holder, run, timeoutMs, callbacks: [] };
      this.#due.set(key, due);
      if (!this.#batch.isRunning) this.#startSoon();
      else this.#batchTimer ??= timers.after(MAX_BATCH_WAIT_MS, () => this.#startBatch());
    }
    due.timeoutMs = Math.min(due.timeoutMs, timeoutMs);
    due.callbacks.push(done);
  }

  #startBatch(): void {
    this.#batchTimer?.cancel();
    this.#batchTimer = undefined;
    const questions = [...this.#due.values()];
    if (questions.length === 0) return;
    this.#due = new Map();
    const batch = { isRunning: true };
    this.#batch = batch;
    const ask = (question: DueQuestion, done: Done): void =>
      this.#ask(question, (verdict) => {
        for (const callback of question.callbacks) callback(verdict);
        done(verdict);
      });
    askAll(questions, ask, () => {
      batch.isRunning = false;
      if (batch === this.#batch && this.#due.size > 0) this.#startSoon();
    });
  }

  #ask({ writer, holder, run, timeoutMs }: DueQuestion, done: Done): void {
    const { view, forwarder, clock } = this.#deps;
    const member = view.memberOf(writer);
    const topologyVersion = this.#topologyVersion;
    if (writer === view.self) this.#answer(holder, done);
    else if (member === undefined || run === undefined) done('pending');
    else {
      const request = replicaCheckRequest(run, holder);
      forwarder.request(member, request, clock.monotonicMs() + timeoutMs, (response) => {
        // Under a newer topology, the writer may no longer send the holder the keys in question.
        const isCurrent = Number(response?.version() ?? 0) <= topologyVersion;
        if (response?.status === STATUS_OF.met && isCurrent) done('met');
        else done(response?.status === STATUS_OF.ended ? 'ended' : 'pending');
      });
    }
  }

  get #topologyVersion(): number {
    return this.#deps.view.topology?.version ?? 0;
  }

  /** Handles a peer's CHECK_REPLICA. */
  handle(session: Session, request: RequestReader): void {
    const { id, opcode } = request;
    const done: Done = (verdict) => {
      const fields = { flags: RESPONSE_VERSION, version: BigInt(this.#topologyVersion) };
      session.respond({ id, opcode, status: STATUS_OF[verdict], ...fields });
    };
    if (!session.isPeer) session.respond({ id, opcode, status: STATUS.FORBIDDEN });
    else if (request.field(FLAG_VERSION) !== BigInt(`0x${this.#deps.progress.runId}`))
      done('ended');
    else this.#answer(readText(request.key()), done);
  }

  /** Answers a question whose writer is this node. */
  #answer(holder: string, done: Done, waitMs = ROUND_WAIT_MS): void {
    const { progress, view } = this.#deps;
    const { peers } = progress;
    const member = view.memberOf(holder);
    const row = peers.rowOf(holder);
    if (holder === ALL_REPLICAS) {
      askAll(
        view.inSyncPeerIds.filter((id) => view.sharesKeysWith(id)),
        (id, answered) => this.#answer(id, answered, ALL_ROUNDS_WAIT_MS),
        (areMet) => done(areMet ? 'met' : 'pending'),
      );
    } else if (!member || row === undefined || !peers.canAcknowledge(holder)) done('pending');
    else {
      const generation = peers.generation(row);
      const round = progress.round + 1;
      const isAcked = (): boolean => peers.ackedRound(row) >= round;
      // It is read after the acknowledged round, so that it includes all drops up to that round.
      const hasGap = (): boolean => peers.generation(row) !== generation;
      const decide = (): void => done(isAcked() && !hasGap() ? 'met' : 'pending');
      if (this.#confirmed.get(holder)?.generation !== generation) this.#announce(member, done);
      else this.#awaitRound(() => isAcked() || hasGap(), waitMs, decide);
    }
  }

  /**
   * Starts a round, and calls back once `isDecided` holds or the time is up. To end a round at
   * once, the main thread sends all unconfirmed writes again. A long wait only has it look for the
   * confirmations, as often as peers send them.
   */
  #awaitRound(isDecided: () => boolean, waitMs: number, done: () => void): void {
    const { clock, progress } = this.#deps;
    const deadlineMs = clock.monotonicMs() + waitMs;
    const isUrgent = waitMs < ALL_ROUNDS_WAIT_MS;
    let lookAtMs = isUrgent ? deadlineMs : 0;
    const hasEnded = (): boolean => {
      const nowMs = clock.monotonicMs();
      const isOver = isDecided() || nowMs >= deadlineMs;
      if (isOver) done();
      else if (nowMs >= lookAtMs) {
        lookAtMs = nowMs + ACK_DELAY_MS;
        progress.wakeups.requestRelease();
      }
      return isOver;
    };
    if (isUrgent) progress.wakeups.wakeReplicator();
    if (hasEnded()) return;
    this.#waits.push(hasEnded);
    this.#poller.start();
  }

  #poll(): boolean {
    for (const hasEnded of this.#waits.splice(0)) if (!hasEnded()) this.#waits.push(hasEnded);
    return this.#waits.length > 0;
  }

  /** The watermark that covers every write this node has acknowledged so far. */
  #currentWatermark(): Watermark {
    const { progress, view, clock, lane } = this.#deps;
    const above = lane.arenaLanes.map((it) => it.clearVersion()).reduce((a, b) => (a > b ? a : b));
    // A clear's version is only just above the highest one, often in the same millisecond. Both
    // times are rounded up, so that a clock that reaches them issues only higher versions.
    const highestMs = versionTimeMs(above - 1n) + 1;
    const nextMs = clock.nowMs() + 1;
    // Versions beyond the maximum skew are left by a wrong clock, and no write can wait for them.
    const timeMs = highestMs <= nextMs + progress.clocks.maxSkewMs ? highestMs : nextMs;
    return { id: view.self, run: progress.runId, round: progress.round + 1, timeMs };
  }

  /** Returns the current watermark for a client's token, and has it announced. */
  issueWatermark(): Watermark {
    const watermark = this.#currentWatermark();
    this.#issuedRound = watermark.round;
    this.#announceIssued();
    return watermark;
  }

  #announceIssued(): void {
    if (this.#announcer !== 'idle' || this.#issuedRound === 0) return;
    // This comes first, because opening a link may call `onRun`.
    this.#announcer = 'busy';
    const peers = this.#uninformedPeers();
    if (peers.length === 0) this.#announcer = 'idle';
    else {
      askAll(peers, this.#announce, () => {
        if (this.#announcer === 'stopped') return;
        this.#pauseTimer = this.#deps.timers.after(ANNOUNCEMENT.pauseMs, () => {
          this.#announcer = 'idle';
          this.#announceIssued();
        });
      });
    }
  }

  #uninformedPeers(): Member[] {
    const isBehind = ({ id }: Member): boolean =>
      (this.#confirmed.get(id)?.round ?? 0) < this.#issuedRound;
    return this.#deps.view.peers.filter((peer) => isBehind(peer) && canReach(this.#deps, peer));
  }

  readonly #announce = (holder: Member, done: Done): void => {
    const { progress, clock } = this.#deps;
    const row = progress.peers.rowOf(holder.id);
    // It is read before the round, so that a confirmation covers all drops up to this generation.
    const generation = row === undefined ? -1 : progress.peers.generation(row);
    const watermark = this.#currentWatermark();
    this.sendCheck(holder, watermark, clock.monotonicMs() + ANNOUNCEMENT.timeoutMs, (response) => {
      const isMet = response?.status === STATUS.OK;
      if (isMet) this.#confirmed.set(holder.id, { round: watermark.round, generation });
      done(isMet ? 'met' : 'pending');
    });
  };

  /** Whether this node has the writes up to a watermark, as far as it knows without asking. */
  statusOf(watermark: Watermark): Verdict {
    if (this.#hasReached(watermark)) return 'met';
    if (this.hasEnded(watermark)) return 'ended';
    return watermark.id === this.#deps.view.self ? 'met' : 'pending';
  }

  #hasReached({ id, run, round }: Watermark): boolean {
    const cached = this.#reached.get(id);
    if (cached?.run === run && cached.round >= round) return true;
    const { peers } = this.#deps.progress;
    const row = peers.rowOf(id);
    const reached = row === undefined ? 0 : peers.reachedRound(row, run);
    if (reached === 0) return false;
    this.#reached.set(id, { run, round: reached });
    return reached >= round;
  }

  /** Whether the run that issued the watermark is over. A failure detector cannot tell that. */
  hasEnded({ id, run }: Watermark): boolean {
    const { view, progress } = this.#deps;
    if (id === view.self) return run !== progress.runId;
    return this.#endedRuns.has(runKeyOf({ id, run })) || view.memberOf(id) === undefined;
  }

  #markEnded(watermark: Pick<Watermark, 'id' | 'run'>): void {
    const [oldest] = this.#endedRuns;
    if (this.#endedRuns.size >= MAX_ENDED_RUNS && oldest !== undefined)
      this.#endedRuns.delete(oldest);
    this.#endedRuns.add(runKeyOf(watermark));
  }

  /** Like `statusOf`, but asks the writer about a pending watermark, and waits briefly. */
  readonly awaitWatermark = (watermark: Watermark, done: Done): void => {
    const writer = this.#deps.view.memberOf(watermark.id);
    const status = this.statusOf(watermark);
    if (writer === undefined || status !== 'pending') done(status);
    else {
      this.sendCheck(writer, watermark, 0, (response) => {
        if (response !== undefined) this.#learn(watermark, response);
        done(this.statusOf(watermark));
      });
    }
  };

  #learn(watermark: Watermark, response: ResponseReader): void {
    const { peers } = this.#deps.progress;
    if (response.status === STATUS.NOT_FOUND) this.#markEnded(watermark);
    const result = decodeWatermarkResponse(response);
    const row = peers.rowOf(watermark.id);
    if (result === undefined || row === undefined) return;
    // Writes dropped from the stream, or lost with an earlier run, must arrive by repair first.
    if (!peers.isRepaired(row, watermark.run, result.generation)) peers.requestRepair(row);
    else peers.raiseReachedRound(row, watermark.run, result.ackedRound);
  }

  /** Sends a CHECK_WATERMARK, which always gets the time for a round. `deadlineMs` is monotonic. */
  sendCheck(
    to: Member,
    watermark: Watermark | undefined,
    deadlineMs: number,
    callback: ResponseCallback,
  ): void {
    const { forwarder, clock, progress, view } = this.#deps;
    const topologyVersion = this.#topologyVersion;
    const check = { id: view.self, runId: progress.runId, watermark, topologyVersion };
    const untilMs = Math.max(deadlineMs, clock.monotonicMs() + ROUND_WAIT_MS);
    forwarder.request(to, watermarkRequest(check, ROUND_WAIT_MS), untilMs, callback);
  }

  /** Handles a peer's CHECK_WATERMARK. */
  handleCheck(session: Session, reader: RequestReader, frame: Uint8Array): void {
    const { view } = this.#deps;
    const { id, opcode, deadlineMs } = reader;
    const send = (status: number): void => session.respond({ id, opcode, status });
    const check = session.isPeer ? decodeWatermarkRequest(reader, frame) : undefined;
    const watermark = check?.watermark;
    if (check === undefined) send(session.isPeer ? STATUS.BAD_REQUEST : STATUS.FORBIDDEN);
    else if (watermark === undefined || watermark.id === view.self) {
      const isDecided = (): boolean => this.#statusOfCheck(check) !== STATUS.TIMEOUT;
      this.#awaitRound(isDecided, deadlineMs, () => {
        const status = this.#statusOfCheck(check);
        if (status === STATUS.OK) session.respond(this.#reportProgress(id, check));
        else send(status);
      });
    } else {
      const done: Done = (verdict) => send(verdict === 'met' ? STATUS.OK : STATUS.UNAVAILABLE);
      // A writer that sent this request is reachable, even if listed as down while it shuts down.
      const mayAsk = check.id === watermark.id || view.isAlive(watermark.id);
      if (mayAsk) this.awaitWatermark(watermark, done);
      else done(this.statusOf(watermark));
    }
  }

  /** The row of the peer that has sent a check, unless that belongs to another of its runs. */
  #rowOf({ id, runId }: WatermarkCheck): number | undefined {
    const { peers } = this.#deps.progress;
    const row = peers.rowOf(id);
    return row !== undefined && peers.runIdOf(row) === runId ? row : undefined;
  }

  #ackedRoundOf(row: number | undefined): number {
    return row === undefined ? -1 : this.#deps.progress.peers.ackedRound(row);
  }

  #statusOfCheck(check: WatermarkCheck): number {
    const { watermark, topologyVersion } = check;
    if (watermark === undefined) return STATUS.OK;
    if (watermark.run !== this.#deps.progress.runId) return STATUS.NOT_FOUND;
    if (topologyVersion < this.#topologyVersion) return STATUS.UNAVAILABLE;
    return this.#ackedRoundOf(this.#rowOf(check)) >= watermark.round ? STATUS.OK : STATUS.TIMEOUT;
  }

  #reportProgress(id: number, check: WatermarkCheck): Response {
    const row = this.#rowOf(check);
    const ackedRound = this.#ackedRoundOf(row);
    // It is read after the acknowledged round, so that it includes all drops up to that round.
    const generation = row === undefined ? -1 : this.#deps.progress.peers.generation(row);
    // A peer that names no watermark has forwarded a write, and puts this one into the token.
    const current = check.watermark ? this.#currentWatermark() : this.issueWatermark();
    return watermarkResponse(id, { generation, ackedRound, current });
  }

  /** Lets the peers confirm this node's watermarks in a drain, after the clients have left. */
  prepareStop(): Promise<unknown> {
    return new Promise((resolve) => askAll(this.#uninformedPeers(), this.#announce, resolve));
  }

  stop(): void {
    this.#announcer = 'stopped';
    this.#pauseTimer?.cancel();
    this.#batchTimer?.cancel();
    this.#poller.stop();
  }
}
