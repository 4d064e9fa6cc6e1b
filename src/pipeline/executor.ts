/**
 * Batches a thread's frames into calls of the core on its lane.
 *
 * A thread's sockets become readable one after another within one tick (event loop iteration).
 * Executing each frame separately would pay for every hash table cache miss in series, so frames
 * are only copied into the lane's inbox, and one call executes them all at the end of the tick.
 * Each session then gets one message with all its responses.
 *
 *   one tick:   read a · read b · read a · read c │ execute a b a c │ send a · send b · send c
 *
 * Special cases:
 *
 * - The work budget or the outbox is exhausted (MORE): the responses so far are delivered and
 *   execution continues, for a few rounds per tick. The rest is then requeued behind other
 *   sessions.
 * - Delivery reports backpressure: all unexecuted frames move from the inbox back to their
 *   sessions' queues. The slow session is paused and the others are resubmitted. A session's frames
 *   stay in order, because new ones go to its queue while that is not empty (`execution.held`).
 * - The inbox is full: it is executed at once, and a frame that still does not fit is queued.
 * - Another thread holds memory that is needed (WAIT): the rest stays in the inbox until the next
 *   tick.
 * - A value is only on disk: see `tierReads.ts`.
 * - A request depends on the tags of an entry: see `tags/heldRequests.ts`.
 * - A session closes with frames in the inbox: they are executed, since they were received, and the
 *   responses are dropped. Its slot is not reused until the inbox is empty.
 */

import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { DeviceFile } from '../persistence/disk/device.js';
import type { TierSource } from '../persistence/format/location.js';
import type { RecordReader } from '../persistence/tier/recordReader.js';
import type { WalState } from '../persistence/wal/walState.js';
import { DONE, type StoreLane, WAIT } from '../store/lane.js';
import type { InboxRequests } from './requestStats/inboxRequests.js';
import type { Session } from './sessions/session.js';
import { COUNTER, increment, type ThreadCounters } from './sharedState.js';
import type { Deliver } from './stage.js';
import { HeldRequests, type HeldRequestsDeps } from './tags/heldRequests.js';
import { TierReads } from './tierReads.js';

/** Calls of the core per tick, after which sockets are read again. */
const ROUNDS_PER_TICK = 4;
/** How often the deadlines of waiters are checked while nothing is executed. */
const WAITER_CHECK_MS = 100;

/** The parts of the data log that a server thread needs. */
export interface LogLink {
  readonly walState: WalState;
  /** Encryption keys, the current one first; empty if the log is not encrypted. */
  readonly secrets: readonly Uint8Array[];
  /** Set if the disk tier is enabled. */
  readonly tier?: TierSource | undefined;
  /** Replaces the files of the operating system. */
  readonly fileOf?: ((descriptor: number) => DeviceFile) | undefined;
}

export interface TierLink {
  readonly reader: Pick<RecordReader, 'read'>;
}

export interface ExecutorDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly lane: StoreLane;
  readonly counters: ThreadCounters;
  readonly inboxRequests?: InboxRequests | undefined;
  /** The limit on one session's queued request bytes. */
  readonly maxPipelinedBytes: number;
  readonly log: LogLink | undefined;
  readonly tier?: TierLink | undefined;
  /** Makes the replicator read the lane's feeds, if it has left records there. */
  readonly wakeReplicator?: (() => void) | undefined;
  readonly tags: HeldRequestsDeps['tags'];
  /** The first response stage. */
  readonly deliver: Deliver;
  /** Called after each call of the core, before its responses are delivered. */
  readonly onExecuted: () => void;
  /** Called when a paused session may run again. */
  readonly onResumed?: (session: Session) => void;
  /** Called on a fatal error in the lane or the executor; nothing is executed afterwards. */
  readonly onFailure: (error: unknown) => void;
}

/** A callback that waits until a session's frames have been executed. */
interface ExecutionWaiter {
  readonly session: Session;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  readonly callback: () => void;
  /** The session's `submittedBytes` at the end of the tick in which the wait began. */
  untilBytes: number | undefined;
  /** From then on, it waits only for the held requests before this serial number. */
  untilSerial: number | undefined;
  isDue: boolean;
}

export class Executor {
  readonly held: HeldRequests;
  readonly #lane: StoreLane;
  readonly #deps: ExecutorDeps;
  readonly #slots: (Session | undefined)[] = [];
  readonly #freeSlots: number[] = [];
  /** Slots of closed sessions, which become free once the inbox is empty. */
  #closedSlots: number[] = [];
  /** Unpaused sessions with queued frames, in FIFO order. */
  #backlog: Session[] = [];
  #waiters: ExecutionWaiter[] = [];
  #waiterTimer: Timer | undefined;
  #inbox = { isExecuted: false };
  #arrivalMs = 0;
  /** See `tickMs`; NaN until it is needed. */
  #tickMs = Number.NaN;
  #scheduled = false;
  #failed = false;
  #running = false;
  #isLending = false;
  readonly #tier: TierReads | undefined;
  readonly #task = (): void => this.#tick();

  constructor(deps: ExecutorDeps) {
    this.#deps = deps;
    this.#lane = deps.lane;
    const wake = (): void => this.#schedule();
    this.#tier = deps.tier && new TierReads({ ...deps, ...deps.tier, executor: this, wake });
    this.held = new HeldRequests({ ...deps, sessions: this.#slots, wake });
  }

  /** True when nothing is queued and nothing waits for a tier read or for tags. */
  get done(): boolean {
    return this.idle && (this.#tier?.idle ?? true) && this.held.idle;
  }

  /** True when the inbox and the backlog are empty. */
  get idle(): boolean {
    return this.#lane.queuedBytes === 0 && this.#backlog.length === 0 && !this.held.hasReleased;
  }

  /**
   * The monotonic time at which a frame counts as having arrived. The sockets of a tick were
   * readable when it began, so its frames share one reading of the clock.
   */
  get tickMs(): number {
    if (!this.#scheduled) return this.#deps.clock.monotonicMs();
    if (Number.isNaN(this.#tickMs)) this.#tickMs = this.#deps.clock.monotonicMs();
    return this.#tickMs;
  }

  /** The open sessions by slot, with gaps. */
  get sessions(): readonly (Session | undefined)[] {
    return this.#slots;
  }

  open(session: Session): void {
    const slot = this.#freeSlots.pop() ?? this.#slots.length;
    this.#slots[slot] = session;
    session.execution.slot = slot;
  }

  /** Drops the session's queued frames. Those already in the inbox run without a response. */
  close(session: Session): void {
    const { slot } = session.execution;
    if (slot < 0) return;
    session.execution.slot = -1;
    session.execution.queue.clear();
    this.#slots[slot] = undefined;
    if (session.execution.awaitingTagsBytes > 0) this.held.close(session);
    if (this.#lane.queuedBytes === 0) this.#freeSlots.push(slot);
    else this.#closedSlots.push(slot);
    if (this.#waiters.length > 0) this.#schedule();
  }

  /** Delivers responses that do not come from the lane. */
  respond(session: Session, responses: Uint8Array): void {
    if (session.execution.awaitingTagsBytes > 0) this.held.onResponses(session, responses);
    if (session.isOpen && this.#deps.deliver(session, responses, 0)) session.pause();
  }

  /** Copies a frame of whole requests, to be executed at the end of this tick. */
  submit(session: Session, bytes: Uint8Array): void {
    if (!this.#scheduled) this.#schedule();
    if (session.execution.held || !this.#push(session, this.#arrivalMs, bytes))
      this.#submitLater(session, bytes);
    session.execution.submittedBytes += bytes.length;
  }

  /**
   * Calls back, never synchronously, once the frames that the session submits up to the end of this
   * tick have been executed or the session has closed. A paused session can take any time, so it
   * also calls back after `deadlineMs` on the monotonic clock.
   */
  whenExecuted(session: Session, deadlineMs: number, callback: () => void): void {
    this.#waiters.push({
      session,
      deadlineMs,
      callback,
      untilBytes: undefined,
      untilSerial: undefined,
      isDue: false,
    });
    this.#schedule();
  }

  /** The inbox must be empty, so that all unexecuted frames are in their sessions' queues. */
  #markDueWaiters(): void {
    for (const waiter of this.#waiters) {
      const { submittedBytes, queue } = waiter.session.execution;
      if (submittedBytes - queue.bytes < (waiter.untilBytes ?? Infinity)) continue;
      waiter.untilSerial ??= this.held.nextSerial;
      waiter.isDue ||= !this.held.hasBefore(waiter.session, waiter.untilSerial);
    }
  }

  #callDueWaiters(): void {
    const { clock, timers } = this.#deps;
    const waiters = this.#waiters;
    const nowMs = clock.monotonicMs();
    for (const waiter of waiters) waiter.isDue ||= nowMs >= waiter.deadlineMs;
    this.#waiters = waiters.filter(({ isDue }) => !isDue);
    if (this.#waiters.length > 0) {
      this.#waiterTimer ??= timers.after(WAITER_CHECK_MS, () => {
        this.#waiterTimer = undefined;
        this.#schedule();
      });
    }
    for (const { isDue, callback } of waiters) if (isDue) callback();
  }

  #push(session: Session, arrivalMs: number, bytes: Uint8Array): boolean {
    const lane = this.#lane;
    const { inboxRequests } = this.#deps;
    const { execution, principal, tracker } = session;
    const at = inboxRequests?.beforePush(tracker, bytes) ? lane.queuedBytes : -1;
    execution.inbox = this.#inbox;
    const isPushed = lane.push(execution.slot, principal.permissions, arrivalMs, bytes);
    if (isPushed && at >= 0) inboxRequests?.onPushed(at, lane.queuedBytes);
    return isPushed;
  }

  /** Executes the queued frames now instead of at the end of the tick. */
  run(): void {
    if (this.#failed || this.#running) return;
    this.#running = true;
    try {
      this.#run();
    } catch (error) {
      this.#failed = true;
      this.#deps.onFailure(error);
    }
    this.#running = false;
  }

  /**
   * Executes the inbox, then lets `task` use the empty lane directly. `task` must leave it empty
   * and deliver nothing. Returns undefined, without calling it, if the inbox has to wait.
   */
  lendLane<T>(task: () => T): T | undefined {
    if (this.#failed || this.#running) return undefined;
    this.#isLending = true;
    // A delivery can submit further frames.
    for (let n = 0; n < ROUNDS_PER_TICK && this.#lane.queuedBytes > 0; n++) this.run();
    this.#isLending = false;
    if (!this.idle) this.#schedule();
    if (this.#failed || this.#lane.queuedBytes > 0) return undefined;
    try {
      const result = task();
      this.afterDirectUse();
      return result;
    } catch (error) {
      this.#failed = true;
      this.#deps.onFailure(error);
      return undefined;
    }
  }

  /** Tells the stages that the core may have written without a call of `execute`. */
  afterDirectUse(): void {
    this.#deps.onExecuted();
  }

  /** For a write that has to wait, perhaps for room in the feed. */
  wakeFeedConsumers(): void {
    this.#deps.log?.walState.wake();
    this.#deps.wakeReplicator?.();
  }

  /** Unpauses a session, unless it still waits for too many tier reads. */
  resume(session: Session): void {
    if (!session.isPaused || !session.isOpen || this.#tier?.holds(session)) return;
    session.execution.paused = false;
    if (session.execution.queue.length === 0) session.execution.held = false;
    else this.#addToBacklog(session);
    this.#schedule();
    this.#deps.onResumed?.(session);
  }

  #schedule(): void {
    if (this.#scheduled || this.#failed) return;
    this.#scheduled = true;
    this.#arrivalMs = this.#deps.clock.nowMs();
    this.#deps.timers.soon(this.#task);
  }

  #submitLater(session: Session, bytes: Uint8Array): void {
    if (!session.isOpen || this.#failed) return;
    if (!session.execution.held) {
      this.run();
      // Running may have held or closed the session.
      if (!session.isOpen) return;
    }
    if (!session.execution.held && this.#push(session, this.#arrivalMs, bytes)) return;
    session.execution.held = true;
    session.execution.queue.push(bytes.slice(), this.#arrivalMs);
    this.#addToBacklog(session);
    // A single frame of a peer or a restore may be larger than the limit.
    const { queue } = session.execution;
    if (queue.bytes > this.#deps.maxPipelinedBytes && queue.length > 1) session.overflow();
  }

  #addToBacklog(session: Session): void {
    if (session.execution.listed || session.execution.paused) return;
    session.execution.listed = true;
    this.#backlog.push(session);
  }

  #tick(): void {
    this.#scheduled = false;
    this.#tickMs = Number.NaN;
    for (const it of this.#waiters) it.untilBytes ??= it.session.execution.submittedBytes;
    if (this.#lane.queuedBytes === 0) this.#markDueWaiters();
    if (!this.idle) this.run();
    if (this.#waiters.length > 0) this.#callDueWaiters();
    if (!this.idle && !this.#tier?.full) this.#schedule();
  }

  #run(): void {
    if (this.#tier?.full) return;
    const { clock, counters } = this.#deps;
    increment(counters, COUNTER.batches);
    for (let round = 0; round < ROUNDS_PER_TICK; round++) {
      this.held.beginExecution();
      const result = this.#lane.execute(clock.nowMs());
      const isBarred = this.held.endExecution();
      this.#deps.inboxRequests?.beginDelivery();
      // Before the delivery, which may submit further frames.
      if (result === DONE) this.#markInboxExecuted();
      const stalled = this.#tier?.collect(this.#lane.arenaLanes) ?? false;
      const backpressured = this.#deliver() || stalled || isBarred;
      this.held.advance();
      if (result === DONE) {
        this.#onInboxEmpty();
        return;
      }
      if (backpressured) this.#requeueUnexecuted();
      if (result !== WAIT) continue;
      increment(counters, COUNTER.memoryWaits);
      this.wakeFeedConsumers();
      return;
    }
    this.#requeueUnexecuted();
  }

  #markInboxExecuted(): void {
    this.#inbox.isExecuted = true;
    this.#inbox = { isExecuted: false };
  }

  /** Delivers the outbox. Returns true if a session was paused. */
  #deliver(): boolean {
    const lane = this.#lane;
    this.#deps.onExecuted();
    let backpressured = false;
    const { inboxRequests } = this.#deps;
    while (lane.next()) {
      const session = this.#slots[lane.messageConnection];
      if (session === undefined) continue;
      const responses = new Uint8Array(lane.buffer, lane.messageAt, lane.messageLength);
      if (session.execution.awaitingTagsBytes > 0) this.held.onResponses(session, responses);
      if (inboxRequests !== undefined) inboxRequests.message = responses;
      if (!this.#deps.deliver(session, responses, lane.closeCode)) continue;
      session.pause();
      backpressured = true;
    }
    inboxRequests?.endDelivery();
    return backpressured;
  }

  /** Moves the unexecuted frames from the inbox back to their sessions' queues, in order. */
  #requeueUnexecuted(): void {
    const taken = this.#lane.takeUnexecuted(this.#deps.clock.nowMs());
    const interrupted = this.#slots[taken[0]?.connection ?? -1];
    const waiting = new Set<Session>();
    // Frames already in a queue arrived after those in the inbox.
    for (const { connection, bytes, arrivalMs } of taken.reverse()) {
      const session = this.#slots[connection];
      if (session === undefined) continue;
      session.execution.held = true;
      session.execution.queue.unshift(bytes, arrivalMs);
      if (session !== interrupted) waiting.add(session);
    }
    // The interrupted session goes last; the others in the order of their last frames.
    for (const session of [...waiting].reverse()) this.#addToBacklog(session);
    if (interrupted !== undefined) this.#addToBacklog(interrupted);
    this.#markDueWaiters();
  }

  #onInboxEmpty(): void {
    this.#markDueWaiters();
    for (const slot of this.#closedSlots) this.#freeSlots.push(slot);
    if (this.#closedSlots.length > 0) this.#closedSlots = [];
    if (this.held.hasReleased) this.#queueReleased();
    if (this.#backlog.length > 0 && !this.#isLending) this.#submitBacklog();
  }

  /** They go first, because a scan or a clear of their session may be waiting for them. */
  #queueReleased(): void {
    for (const { session, bytes, arrivalMs } of this.held.takeReleased()) {
      if (!session.isOpen) continue;
      session.execution.held = true;
      session.execution.queue.unshift(bytes, arrivalMs);
      this.#addToBacklog(session);
    }
  }

  /** Submits queued frames round-robin until the inbox is full or the backlog is empty. */
  #submitBacklog(): void {
    const waiting = this.#backlog;
    this.#backlog = [];
    let at = 0;
    for (let session = waiting[at]; session !== undefined; session = waiting[++at]) {
      session.execution.listed = false;
      if (!session.isOpen || session.execution.paused) continue;
      const frame = session.execution.queue.peek();
      if (frame === undefined) {
        session.execution.held = false;
        continue;
      }
      session.execution.listed = true;
      if (!this.#push(session, frame.arrivalMs, frame.bytes)) break;
      session.execution.queue.drop();
      waiting.push(session);
    }
    this.#backlog = waiting.slice(at);
  }
}
