/**
 * The pipeline stage that holds a write's response until as many owners have the write as its
 * consistency level requires. The thread's own stream normally shows that an owner has it.
 * Otherwise the owner must acknowledge the main thread's first round after the write. A session's
 * held responses stay in order; its others are delivered at once.
 *
 *   execute ─▶ response to a write with a level? ──no─────────────────────▶ next stage
 *                      │ yes                                                 ▲
 *                      ▼                                                     │
 *               held [turn and round] ── enough owners have acknowledged ────┤
 *                      └────────────── deadline: replaced by OUTCOME_UNKNOWN ┘
 *
 * Only owners in the topology count. A peer can acknowledge a round without having received the
 * write, if that was dropped from its stream. The peer's stream generation, which counts such gaps,
 * must therefore be unchanged since before the write was executed. Sampling it at response time
 * would be too late: the main thread may have dropped the write by then, as it constantly does for
 * a peer that is down.
 *
 * If too few owners can still acknowledge through the stream, or the topology has changed, the
 * write is sent to the owners directly (`directWrite.ts`). So is one that would have to wait for
 * the copy of an oversized collection.
 */

import { invariant } from '../../../base/invariant.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import type { Stage } from '../../../pipeline/stage.js';
import { type Held, type HoldDeps, HoldQueue } from '../../../pipeline/stages/holdQueue.js';
import { partitionResponses, withStatus } from '../../../pipeline/stages/responses.js';
import { u32At } from '../../../protocol/bytes.js';
import { ChangeReader } from '../../../protocol/changes.js';
import type { ConsistencyLevel } from '../../../protocol/consistencyLevel.js';
import { FIRST_ERROR, STATUS } from '../../../protocol/status.js';
import { ID_AT, RESPONSE_STATUS_AT, SIZE_AT } from '../../../protocol/wire.js';
import type { ClusterView } from '../../../topology/view.js';
import type { DelegatedStream } from '../../durable/delegatedStream.js';
import { isLevelMet, type OwnerGroups } from '../../replication/consistencyLevel.js';
import type { DirectStream } from '../../replication/directStream.js';
import type { NodeContext } from '../../replication/nodeContext.js';
import { ProgressPoller } from '../../replication/progressPoller.js';
import { CopyPacer } from '../copyPacer.js';
import { DEFAULT_TIMEOUT_MS, type KeyRequest } from '../keyRequest.js';

/** A write whose response is to be held. */
export type PendingWrite = Pick<KeyRequest, 'id' | 'key' | 'keyHash' | 'deadlineMs'>;

/** The condition that a write's response waits for. Many writes can share one. */
export interface AckCondition {
  /** Re-evaluated on every check, so it can follow topology changes. */
  readonly owners: () => OwnerGroups;
  readonly level: ConsistencyLevel;
  /** Each peer's stream generation before the write was executed. */
  readonly generations: ReadonlyMap<string, number>;
  /** For a durable database: the round before the write. It always waits for a quorum. */
  readonly firstRound?: number;
  /** Multi-master only. */
  readonly retry?: DirectRetry | undefined;
}

/** The fallback for when the streams can no longer show that the owners have a write. */
export interface DirectRetry {
  /** The topology under which the write was routed. */
  readonly topologyVersion: number;
  /** Sends a key directly. Calls `done` only if enough owners confirm it. */
  readonly start: (write: PendingWrite, done: () => void) => void;
}

export interface WriteAcksDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'progress'>,
    HoldDeps {
  readonly view: Pick<ClusterView, 'self' | 'topology'> & {
    readonly masterState: Pick<ClusterView['masterState'], 'isSteppingDown'>;
  };
  readonly stream: Pick<DirectStream, 'hurry' | 'reaches' | 'hasApplied' | 'onApplied'>;
  readonly durableStream: Pick<DelegatedStream, 'requestCut' | 'onCommit'>;
  /** See `Pipeline.handOver`. */
  readonly handOver: () => void;
}

interface Expectation {
  write: PendingWrite;
  readonly condition: AckCondition;
  /** Set when the write falls back to its direct retry. It is `done` once it needs no stream. */
  retryState: 'begun' | 'done' | undefined;
  /** The writes of a CALL, which may be to other keys than that of its request. */
  changes: Uint8Array | undefined;
}

interface HeldForAcks extends Held {
  /** The writes among the responses. */
  readonly writes: readonly Expectation[];
  /** The first turn of the thread's stream after the writes. */
  readonly endTurn: number;
  /** The first round that began after the writes. */
  readonly endRound: number;
  readonly deadlineMs: number;
  /** All `writes` had the same condition when they were executed, so one stands for all. */
  readonly isUniform: boolean;
  /** Called after the responses have been released. */
  waiters?: (() => void)[];
}

/** `lost`: too few owners can still acknowledge the write through the stream. */
type StreamVerdict = 'met' | 'pending' | 'lost';

export class WriteAcks implements Stage {
  readonly #deps: WriteAcksDeps;
  readonly #held: HoldQueue<HeldForAcks>;
  /** Writes that have not been executed yet, by session and request id. */
  readonly #expected = new WeakMap<Session, Map<number, Expectation>>();
  readonly #poller: ProgressPoller;
  readonly #pacer: CopyPacer;
  /** The latest round for which this thread has woken the replicator. */
  #requestedRound = 0;

  constructor(deps: WriteAcksDeps) {
    this.#deps = deps;
    this.#held = new HoldQueue(deps.maxHeldBytes, deps.deliver);
    const poll = (): boolean => {
      this.#release();
      return !this.idle;
    };
    this.#poller = new ProgressPoller({ ...deps, poll });
    deps.stream.onApplied = () => this.#release();
    deps.durableStream.onCommit(() => this.#release());
    this.#pacer = new CopyPacer(deps);
  }

  get idle(): boolean {
    return this.#held.idle;
  }

  /** Makes the response to a write wait for acknowledgements. */
  expect(session: Session, write: PendingWrite, condition: AckCondition): void {
    const expectation = { write, condition, retryState: undefined, changes: undefined };
    const expected = this.#expected.get(session);
    if (expected === undefined) this.#expected.set(session, new Map([[write.id, expectation]]));
    else expected.set(write.id, expectation);
  }

  called(session: Session, id: number, changes: Uint8Array): void {
    const expectation = this.#expected.get(session)?.get(id);
    if (expectation !== undefined) expectation.changes = changes;
  }

  /** The time for the owners to acknowledge a long copy starts at its end. */
  partsWritten(session: Session, id: number, proceed: () => void): void {
    const expectation = this.#expected.get(session)?.get(id);
    if (expectation !== undefined) {
      const { key, keyHash } = expectation.write;
      const deadlineMs = this.#deps.clock.monotonicMs() + DEFAULT_TIMEOUT_MS;
      expectation.write = { id, key, keyHash, deadlineMs };
    }
    this.#pacer.afterStep(proceed);
  }

  cancel(session: Session, id: number): void {
    this.#expected.get(session)?.delete(id);
  }

  /**
   * Calls back once the session's executed writes of a key are acknowledged or have timed out.
   * Returns false, and never calls back, if no such write waits.
   */
  whenAcknowledged(session: Session, keyHash: number, callback: () => void): boolean {
    const entry = this.#held.findLast(session, ({ writes }) =>
      writes.some(({ write }) => write.keyHash === keyHash),
    );
    if (entry === undefined) return false;
    entry.waiters ??= [];
    entry.waiters.push(callback);
    return true;
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    const expected = this.#expected.get(session);
    if (expected === undefined) return this.#deps.deliver(session, responses, closeCode);
    const { writes, hasOthers } = takeWrites(expected, responses);
    // A long-lived Map retains its deleted entries (see `tierReads.ts`).
    if (writes.length > 0 && expected.size === 0) this.#expected.set(session, new Map());
    // A message that closes the connection waits behind all held responses.
    const isLast = closeCode !== 0 && this.#held.holds(session);
    if (writes.length === 0 && !isLast) return this.#deps.deliver(session, responses, closeCode);
    const heldIds =
      hasOthers && closeCode === 0 ? new Set(writes.map(({ write }) => write.id)) : undefined;
    const [held, immediate] = heldIds
      ? partitionResponses(responses, (id) => heldIds.has(id))
      : [Buffer.from(responses)];
    const endRound = this.#deps.progress.round + 1;
    this.#held.push({
      session,
      responses: held,
      closeCode,
      writes,
      isUniform: writes.every((write) => hasSameCondition(write, writes[0] ?? write)),
      endRound,
      endTurn: this.#requestAcks(writes, endRound),
      deadlineMs: this.#deadlineOf(writes),
    });
    this.#poller.start();
    const isBackpressured = immediate !== undefined && this.#deps.deliver(session, immediate, 0);
    return isBackpressured || this.#held.isOverLimit(session);
  }

  /**
   * Has the writes sent now, and wakes the main thread only for those that need it. Returns their
   * `endTurn`.
   */
  #requestAcks(writes: readonly Expectation[], endRound: number): number {
    const { stream, durableStream, handOver } = this.#deps;
    let previous: Expectation | undefined;
    let endTurn: number | undefined;
    for (const write of writes) {
      if (previous !== undefined && hasSameCondition(write, previous)) continue;
      previous = write;
      if (write.condition.firstRound !== undefined) durableStream.requestCut();
      else {
        endTurn ??= stream.hurry(handOver);
        this.#requestRound(write.condition, endRound);
      }
    }
    return endTurn ?? 0;
  }

  /** Wakes the replicator, unless this thread's stream reaches enough owners. */
  #requestRound({ owners, level }: AckCondition, round: number): void {
    const { stream, view, progress } = this.#deps;
    const isStreamed = (id: string): boolean => id === view.self || stream.reaches(id);
    if (round <= this.#requestedRound || isLevelMet(owners(), level, isStreamed)) return;
    this.#requestedRound = round;
    progress.wakeups.wakeReplicator();
  }

  /** A long call uses up the time of its own request, and of those that have waited for it. */
  #deadlineOf(writes: readonly Expectation[]): number {
    const { progress, view, clock } = this.#deps;
    const isBusy = progress.peers.isBusy(view.self, view.self);
    const earliestMs = isBusy ? clock.monotonicMs() + DEFAULT_TIMEOUT_MS : 0;
    return writes.reduce((latest, { write }) => Math.max(latest, write.deadlineMs), earliestMs);
  }

  #release(): void {
    if (this.idle) return;
    if (this.#deps.view.masterState.isSteppingDown) this.#keepVerdicts();
    const nowMs = this.#deps.clock.monotonicMs();
    this.#held.release((entry) => {
      const [first] = entry.writes;
      const isEarly =
        first !== undefined && first.retryState === undefined && nowMs < entry.deadlineMs;
      if (isEarly && entry.isUniform && this.#verdictOf(first, entry) === 'pending')
        return undefined;
      const unmet = this.#unmetOf(entry);
      if (unmet.length > 0 && nowMs < entry.deadlineMs && !this.#isLost(entry)) return undefined;
      if (entry.waiters) for (const waiter of entry.waiters) this.#deps.timers.soon(waiter);
      return unmet.length === 0
        ? entry.responses
        : withStatus(entry.responses, unmet, STATUS.OUTCOME_UNKNOWN);
    });
  }

  /**
   * The demotion that follows will void this node's streams. A write that its owners have by then
   * must still succeed, even if its response waits behind another of its session.
   */
  #keepVerdicts(): void {
    for (const entry of this.#held.entries)
      for (const write of entry.writes)
        if (write.retryState === undefined && this.#verdictOf(write, entry) === 'met')
          write.retryState = 'done';
  }

  /** Durable writes have no direct retry, so there is no point in waiting for the deadline. */
  #isLost(entry: HeldForAcks): boolean {
    return entry.writes.every(
      (it) => it.condition.firstRound !== undefined && this.#verdictOf(it, entry) === 'lost',
    );
  }

  /** The request ids of the writes that too few owners have. */
  #unmetOf(entry: HeldForAcks): number[] {
    const unmet: number[] = [];
    let previous: Expectation | undefined;
    let verdict: StreamVerdict = 'pending';
    for (const expectation of entry.writes) {
      if (previous === undefined || !hasSameCondition(expectation, previous))
        verdict = this.#verdictOf(expectation, entry);
      previous = expectation;
      if (!isConfirmed(expectation, verdict)) unmet.push(expectation.write.id);
    }
    return unmet;
  }

  #verdictOf({ condition }: Expectation, entry: HeldForAcks): StreamVerdict {
    const { endRound } = entry;
    const { owners, level, generations, firstRound, retry } = condition;
    if (firstRound !== undefined) {
      const verdict = this.#deps.progress.durable.verdictOn(firstRound, endRound);
      if (verdict !== 'met' || level !== 'all') return verdict;
      return isLevelMet(owners(), level, (id) => this.#hasRound(id, endRound)) ? 'met' : 'pending';
    }
    if (retry !== undefined && this.#deps.view.topology?.version !== retry.topologyVersion)
      return 'lost';
    const groups = owners();
    if (isLevelMet(groups, level, (id) => this.#has(id, entry, generations))) return 'met';
    // The stream may have lost its reach since the write was sent.
    this.#requestRound(condition, endRound);
    const mayAcknowledge = (id: string): boolean =>
      this.#mayHave(id, generations) && !(retry && this.#deps.progress.peers.isCopyingTo(id));
    return isLevelMet(groups, level, mayAcknowledge) ? 'pending' : 'lost';
  }

  #hasRound(id: string, round: number): boolean {
    const { progress, view } = this.#deps;
    const row = progress.peers.rowOf(id);
    return id === view.self || (row !== undefined && progress.peers.ackedRound(row) >= round);
  }

  #has(id: string, entry: HeldForAcks, generations: ReadonlyMap<string, number>): boolean {
    const { endRound, endTurn } = entry;
    const { progress, view, stream } = this.#deps;
    if (id === view.self) return true;
    const row = progress.peers.rowOf(id);
    if (row === undefined) return false;
    if (!stream.hasApplied(id, endTurn) && progress.peers.ackedCacheRound(row) < endRound)
      return false;
    // The generation is read after the round, so that it includes all drops up to that round.
    return this.#mayHave(id, generations);
  }

  /** Whether nothing was dropped from the owner's stream since the write was routed. */
  #mayHave(id: string, generations: ReadonlyMap<string, number>): boolean {
    const { progress, view } = this.#deps;
    if (id === view.self) return true;
    const row = progress.peers.rowOf(id);
    return row !== undefined && progress.peers.generation(row) === generations.get(id);
  }

  stop(): void {
    this.#poller.stop();
  }
}

/** True for most writes of one message: they share their owners and their sample of generations. */
function hasSameCondition({ condition: a }: Expectation, { condition: b }: Expectation): boolean {
  if (a === b) return true;
  if (a.firstRound !== b.firstRound) return false;
  return a.generations === b.generations && a.level === b.level && a.owners() === b.owners();
}

/** Whether enough owners have a write. Starts its direct retry if the stream cannot show that. */
function isConfirmed(expectation: Expectation, verdict: StreamVerdict): boolean {
  if (verdict === 'met' || expectation.retryState === 'done') return true;
  if (verdict === 'lost' && expectation.retryState === undefined) startRetry(expectation);
  return false;
}

function startRetry(expectation: Expectation): void {
  const { retry } = expectation.condition;
  if (retry === undefined) return;
  const keys = writtenKeysOf(expectation);
  let unconfirmed = keys.length;
  expectation.retryState = unconfirmed === 0 ? 'done' : 'begun';
  for (const key of keys) {
    retry.start({ ...expectation.write, key }, () => {
      invariant(unconfirmed > 0, 'a direct write is confirmed once');
      if (--unconfirmed === 0) expectation.retryState = 'done';
    });
  }
}

function writtenKeysOf({ write, changes }: Expectation): Uint8Array[] {
  if (changes === undefined) return [write.key];
  const keys: Uint8Array[] = [];
  for (const change = new ChangeReader(changes); change.next(); ) keys.push(change.key());
  return keys;
}

/**
 * Removes the writes that the message responds to, and returns those without an error. `hasOthers`
 * tells whether the message has any further responses.
 */
function takeWrites(
  expected: Map<number, Expectation>,
  responses: Uint8Array,
): { writes: Expectation[]; hasOthers: boolean } {
  const found = { writes: [] as Expectation[], hasOthers: false };
  if (expected.size === 0) return found;
  for (let at = 0; at < responses.length; at += u32At(responses, at + SIZE_AT)) {
    const id = u32At(responses, at + ID_AT);
    const write = expected.get(id);
    expected.delete(id);
    if (write === undefined || (responses[at + RESPONSE_STATUS_AT] ?? 0) >= FIRST_ERROR)
      found.hasOthers = true;
    else found.writes.push(write);
  }
  return found;
}
