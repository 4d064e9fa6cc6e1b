/**
 * The pipeline stage that holds a write's response until as many owners have the write as its
 * consistency level requires. An owner has it once it has applied this lane's feeds up to the
 * positions they had after the write. A session's held responses stay in order; its other responses
 * are delivered at once.
 *
 *   execute ─▶ response to a write with a level? ──no─────────────────────▶ next stage
 *                      │ yes                                                 ▲
 *                      ▼                                                     │
 *               held [feed positions] ── enough owners have applied them ────┤
 *                      └────────────── deadline: replaced by OUTCOME_UNKNOWN ┘
 *
 * Only owners in the topology count. A peer can pass the position without having received the
 * write, if that was dropped from its stream. So its stream generation must still be what it was
 * before the write was executed. Sampling it at response time would be too late: the main thread
 * may have dropped the write by then, as it constantly does for a peer that is down.
 *
 * If too few owners can still acknowledge through the stream, or the topology has changed, the
 * write is sent to the owners directly (`directWrite.ts`).
 */

import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { type Held, HoldQueue } from '../../pipeline/holdQueue.js';
import { partitionResponses, withStatus } from '../../pipeline/responses.js';
import type { Session } from '../../pipeline/session.js';
import type { Deliver, Stage } from '../../pipeline/stage.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { ID_AT, RESPONSE_STATUS_AT, SIZE_AT } from '../../protocol/wire.js';
import { isLevelMet, type OwnerGroups } from '../replication/consistencyLevel.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import type { ClusterView } from '../topology/view.js';
import { ProgressPoller } from './progressPoller.js';

/** The condition that a write's response waits for. */
export interface PendingWrite {
  /** Re-evaluated on every check, so it can follow topology changes. */
  readonly owners: () => OwnerGroups;
  readonly level: ConsistencyLevel;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** Each peer's stream generation before the write was executed. */
  readonly generations: ReadonlyMap<string, number>;
  /** Multi-master only. */
  readonly retry?: DirectRetry;
}

/** The fallback for when feed positions can no longer show that the owners have a write. */
export interface DirectRetry {
  /** The topology under which the write was routed. */
  readonly topologyVersion: number;
  /** Sends the write directly. Calls `done` only if enough owners confirm it. */
  readonly start: (done: () => void) => void;
}

export interface WriteAcksDeps {
  readonly progress: ReplicationProgress;
  readonly view: Pick<ClusterView, 'self' | 'topology'>;
  /** The indexes of this lane's feeds, and their current end positions. */
  readonly feedIndexes: readonly number[];
  readonly heads: () => readonly number[];
  readonly clock: Clock;
  readonly timers: Timers;
  readonly maxHeldBytes: number;
  readonly deliver: Deliver;
}

interface HeldForAcks extends Held {
  readonly writes: Map<number, PendingWrite>;
  readonly heads: readonly number[];
  readonly deadlineMs: number;
}

export class WriteAcks implements Stage {
  readonly #deps: WriteAcksDeps;
  readonly #held: HoldQueue<HeldForAcks>;
  /** Writes that have not been executed yet, by session and request id. */
  readonly #expected = new WeakMap<Session, Map<number, PendingWrite>>();
  /** Writes that have fallen back to the direct retry. */
  readonly #retries = new WeakMap<PendingWrite, 'begun' | 'done'>();
  readonly #poller: ProgressPoller;

  constructor(deps: WriteAcksDeps) {
    this.#deps = deps;
    this.#held = new HoldQueue(deps.maxHeldBytes, deps.deliver);
    const poll = (): boolean => {
      this.#release();
      return !this.idle;
    };
    this.#poller = new ProgressPoller({ ...deps, poll });
  }

  get idle(): boolean {
    return this.#held.idle;
  }

  /** Makes the response to the request `id` wait for acknowledgements. */
  expect(session: Session, id: number, write: PendingWrite): void {
    const writes = this.#expected.get(session) ?? new Map<number, PendingWrite>();
    this.#expected.set(session, writes.set(id, write));
  }

  cancel(session: Session, id: number): void {
    this.#expected.get(session)?.delete(id);
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    const expected = this.#expected.get(session);
    if (expected === undefined) return this.#deps.deliver(session, responses, closeCode);
    const writes = takeWrites(expected, responses);
    // A message that closes the connection waits behind all held responses.
    const isLast = closeCode !== 0 && this.#held.holds(session);
    if (writes.size === 0 && !isLast) return this.#deps.deliver(session, responses, closeCode);
    const [held, immediate] = partitionResponses(
      responses,
      (id) => closeCode !== 0 || writes.has(id),
    );
    this.#held.push({
      session,
      responses: held,
      closeCode,
      writes,
      heads: this.#deps.heads(),
      deadlineMs: Math.max(0, ...[...writes.values()].map(({ deadlineMs }) => deadlineMs)),
    });
    this.#deps.progress.wakeReplicator();
    this.#poller.start();
    const isBackpressured = immediate.length > 0 && this.#deps.deliver(session, immediate, 0);
    return isBackpressured || this.#held.isOverLimit(session);
  }

  #release(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#held.release((entry) => {
      const unmet = this.#unmetOf(entry);
      if (unmet.length === 0) return entry.responses;
      return nowMs < entry.deadlineMs
        ? undefined
        : withStatus(entry.responses, unmet, STATUS.OUTCOME_UNKNOWN);
    });
  }

  /** The request ids of the writes that too few owners have. */
  #unmetOf({ writes, heads }: HeldForAcks): number[] {
    const unmet: number[] = [];
    for (const [request, write] of writes) if (!this.#isMet(write, heads)) unmet.push(request);
    return unmet;
  }

  #isMet(write: PendingWrite, heads: readonly number[]): boolean {
    const { owners, level, generations, retry } = write;
    const state = this.#retries.get(write);
    if (state !== undefined) return state === 'done';
    const { view } = this.#deps;
    const isOutdated = retry !== undefined && view.topology?.version !== retry.topologyVersion;
    const groups = isOutdated ? [] : owners();
    const has = (id: string): boolean => this.#has(id, heads, generations);
    if (!isOutdated && isLevelMet(groups, level, has)) return true;
    const mayHave = (id: string): boolean => this.#mayHave(id, generations);
    if (retry !== undefined && (isOutdated || !isLevelMet(groups, level, mayHave))) {
      this.#retries.set(write, 'begun');
      retry.start(() => this.#retries.set(write, 'done'));
    }
    return false;
  }

  #has(id: string, heads: readonly number[], generations: ReadonlyMap<string, number>): boolean {
    const { progress, view, feedIndexes } = this.#deps;
    if (id === view.self) return true;
    const row = progress.rowOf(id);
    if (row === undefined) return false;
    if (!feedIndexes.every((feedIndex, n) => progress.hasApplied(row, feedIndex, heads[n] ?? 0)))
      return false;
    // Read after the positions, so that writes dropped before them are visible.
    return this.#mayHave(id, generations);
  }

  /** Whether nothing was dropped from the owner's stream since the write was routed. */
  #mayHave(id: string, generations: ReadonlyMap<string, number>): boolean {
    const { progress, view } = this.#deps;
    if (id === view.self) return true;
    const row = progress.rowOf(id);
    return row !== undefined && progress.generation(row) === generations.get(id);
  }

  stop(): void {
    this.#poller.stop();
  }
}

/** Removes the writes that the message responds to, and returns those without an error. */
function takeWrites(
  writes: Map<number, PendingWrite>,
  responses: Uint8Array,
): Map<number, PendingWrite> {
  const found = new Map<number, PendingWrite>();
  if (writes.size === 0) return found;
  const view = new DataView(responses.buffer, responses.byteOffset, responses.byteLength);
  for (let at = 0; at < responses.length; at += view.getUint32(at + SIZE_AT, true)) {
    const id = view.getUint32(at + ID_AT, true);
    const write = writes.get(id);
    if (write === undefined) continue;
    writes.delete(id);
    if ((responses[at + RESPONSE_STATUS_AT] ?? 0) < FIRST_ERROR) found.set(id, write);
  }
  return found;
}
