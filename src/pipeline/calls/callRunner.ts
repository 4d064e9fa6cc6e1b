/**
 * Runs CALL requests on this thread's lane. The first one loads it and the Redis commands.
 *
 * An attempt is synchronous: it runs the commands on a `BufferedKeyspace` and then commits their
 * writes. An attempt that would have to wait stores nothing and is repeated from the start. One
 * that exceeds its budget of work stores nothing either.
 *
 *   one key        run ─▶ write if the version is unchanged ─▶ after several conflicts ─┐
 *   several reads  run ─▶ check that no version has changed ─▶ after several conflicts ─┤
 *   several keys   close the gate ─▶ run ─▶ check for room ─▶ write ─▶ open the gate ◀──┘
 */

import type { Clock } from '../../base/clock.js';
import { storedKey } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import { seededRandom, systemRandom } from '../../base/random.js';
import { MIB } from '../../base/sizes.js';
import type { Timers } from '../../base/timers.js';
import {
  COST,
  chargeWork,
  OverBudgetError,
  type WorkLimits,
  withoutCharge,
  withTemporaryObjects,
} from '../../base/workBudget.js';
import { writeChange } from '../../protocol/changes.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { maxNameBytes, requestFrame } from '../../protocol/request.js';
import { NOTHING_STORED, writeLookups } from '../../protocol/resp/call.js';
import { error, ReplyError } from '../../protocol/resp/reply.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { encodeResponse } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import { runCommand } from '../../redis/datatypes/commandTable.js';
import { CallAborted } from '../../redis/datatypes/keyspace.js';
import { mapKeyOf } from '../../redis/datatypes/mapKey.js';
import { callCommandOf } from '../../redis/scripting/evalCommands.js';
import { LOCAL_WRITER } from '../../security/principal.js';
import { ExclusiveSection } from '../../store/exclusiveSection.js';
import { LaneTrap, type StoreLane } from '../../store/lane.js';
import { COUNTER, increment, type ThreadCounters } from '../counters.js';
import type { Executor, LogLink } from '../executor.js';
import type { FrameQueue, QueuedFrame } from '../frameQueue.js';
import { UnlimitedClient } from '../localClient.js';
import type { Session } from '../session.js';
import type { Stage } from '../stage.js';
import { BufferedKeyspace, type Entry, type KeyspaceDeps } from './bufferedKeyspace.js';
import type { RecordRefusal } from './callGuard.js';
import { COMMIT_ATTEMPTS } from './directLane.js';
import { MultiKeyCalls } from './multiKeyCalls.js';
import { CallFrame, type CallView, PreparedCall } from './preparedCall.js';
import {
  countSubscribers,
  type Publisher,
  type ScriptMessage,
  sendMessages,
} from './scriptMessages.js';
import { Snapshot } from './snapshot.js';
import {
  type AccessedStore,
  type FetchedItem,
  itemOf,
  MUST_WAIT,
  StoreAccess,
  type StoredChange,
} from './storeAccess.js';

export interface CallRunnerDeps {
  readonly executor: Executor;
  readonly lane: StoreLane;
  readonly store: AccessedStore;
  readonly view: CallView;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: LogLink | undefined;
  readonly work: WorkLimits;
  readonly counters: ThreadCounters;
  readonly onCalled: NonNullable<Stage['called']>;
  /** Absent on a node without access control. */
  readonly recordRefusal?: RecordRefusal | undefined;
  /** Without it, scripts cannot publish. */
  readonly publisher?: Publisher | undefined;
}

/** The CALLs of one session that have not finished. */
export interface CallQueue {
  readonly session: Session;
  /** Its frames hold only well-framed CALLs. */
  readonly calls: FrameQueue;
  /** The state of the first call while it waits. */
  first: { readonly frame: QueuedFrame; readonly prepared: PreparedCall } | undefined;
  /** Set until the runner calls `wake`. */
  isWaiting: boolean;
  readonly wake: () => void;
}

/** Repeat at once (`again`), later (`stalled`), or after a fetch or a count of subscribers. */
type Outcome = number | 'again' | 'stalled' | 'disk' | 'count';

/** One `run` ends after this much time or output, so that other sessions get their turn. */
const SLICE_MS = 1;
const SLICE_BYTES = MIB;
/** After this many, the exclusive section guarantees progress. */
const MAX_CONFLICTS = 4;
/** A call is repeated in every tick at first, then once per millisecond, and at last gets BUSY. */
const EAGER_MS = 2;
const BUSY_AFTER_MS = 5000;
/** After a section this long, the thread starts none for as long, up to the limit. */
const LONG_SECTION_MS = 1;
const MAX_PAUSE_MS = 10;
/** After another thread's long section, the plain requests of all threads get this much time. */
const YIELD_MS = 3;
/** The limit on the values, and on the replies, of one call, unless a few values are larger. */
const CALL_BYTES = 64 * MIB;
const MAX_CALL_BYTES = 512 * MIB;
const KEEP_BYTES = 64 * 1024;
const CHANGES_BYTES = 64;
const CONCURRENT_FETCHES = 16;
const NO_MESSAGES: readonly ScriptMessage[] = [];
/** A peek for a client, which brings the value back into memory. */
const FETCH_FLAGS =
  wire.FLAG_PEEK | wire.FLAG_VERSION | wire.FLAG_WITH_META | wire.FLAG_WITH_EXPIRY;

export class CallRunner {
  readonly #deps: CallRunnerDeps;
  readonly #access: StoreAccess;
  readonly #section: ExclusiveSection;
  readonly #snapshot: Snapshot;
  readonly #multiKey: MultiKeyCalls;
  readonly #maxCallBytes: number;
  readonly #keyspaceDeps: KeyspaceDeps;
  readonly #output = new ReplyWriter(2);
  readonly #fetcher = new UnlimitedClient(LOCAL_WRITER);
  #keysOnDisk: readonly Buffer[] = [];
  /** Those of the latest attempt. */
  #messages = NO_MESSAGES;
  /** Counts the attempts to enter the section. */
  #entries = 0;
  #isPausing = false;
  /** The end of the current `run`. */
  #endMs = 0;
  /** The end of the last complete response in the output. */
  #completeBytes = 0;

  constructor(deps: CallRunnerDeps) {
    this.#deps = deps;
    this.#access = new StoreAccess(deps.lane, deps.store);
    this.#section = new ExclusiveSection(deps.lane);
    this.#snapshot = new Snapshot(deps.lane);
    this.#multiKey = new MultiKeyCalls(deps, this.#section, this.#snapshot);
    const severalValues = 4 * deps.store.geometry.maxValueBytes;
    const usual = Math.min(CALL_BYTES, deps.work.maxHeapBytes);
    this.#maxCallBytes = Math.min(Math.max(usual, severalValues), MAX_CALL_BYTES);
    this.#keyspaceDeps = {
      access: this.#access,
      random: seededRandom(systemRandom.below(2 ** 32)),
      maxValueBytes: deps.store.geometry.maxValueBytes,
      maxBytes: this.#maxCallBytes,
      publisher: deps.publisher,
    };
  }

  /**
   * Runs and removes leading calls, and returns their responses, which are valid until the next
   * `run`. If calls remain and `isWaiting` is not set, the caller runs it again.
   */
  run(queue: CallQueue): Uint8Array {
    this.#output.clear(KEEP_BYTES);
    this.#completeBytes = 0;
    const hasRun = this.#deps.executor.lendLane(() => {
      this.#endMs = this.#deps.clock.monotonicMs() + SLICE_MS;
      while (this.#runFrame(queue) && queue.calls.length > 0);
      return true;
    });
    if (hasRun === undefined) this.#deps.timers.soon(beginWait(queue));
    // A call that has thrown has left the start of its response.
    this.#output.truncate(this.#completeBytes);
    return this.#output.frame();
  }

  /** The distinct stored keys that a CALL request names. An invalid one has only its own. */
  keysOf(request: Uint8Array): Uint8Array[] {
    const frame = new CallFrame(request);
    const prepared = this.#prepareFirst(frame);
    if (prepared.failure !== undefined) return [frame.request.key()];
    const { database } = prepared;
    const keys = new Map<string, Uint8Array>();
    for (const key of prepared.namedKeys())
      if (key.length > 0 && key.length <= maxNameBytes(database, key))
        keys.set(mapKeyOf(key), storedKey(database, key));
    return [...keys.values()];
  }

  /** Whether a CALL request is valid, and all its commands only read. */
  isReadOnly(request: Uint8Array): boolean {
    const { failure, isReadOnly } = this.#prepareFirst(new CallFrame(request));
    return failure === undefined && isReadOnly;
  }

  #prepareFirst(frame: CallFrame): PreparedCall {
    frame.request.next();
    return new PreparedCall(frame, this.#deps.view, this.#deps.work);
  }

  /** Runs the calls of the first frame. Returns false if one has to wait, or the slice is over. */
  #runFrame(queue: CallQueue): boolean {
    const { view, work, clock } = this.#deps;
    const queued = queue.calls.peek() as QueuedFrame;
    const frame = new CallFrame(queued.bytes);
    const { request } = frame;
    let resumed = queue.first?.frame === queued ? queue.first.prepared : undefined;
    queue.first = undefined;
    let hasTime = true;
    while (hasTime && request.next()) {
      const prepared = resumed ?? new PreparedCall(frame, view, work);
      resumed = undefined;
      const hasFinished = this.#runCall(queue, prepared);
      if (!hasFinished) {
        prepared.guard?.endAttempt();
        queue.calls.skip(request.at);
        queue.first = { frame: queue.calls.peek() as QueuedFrame, prepared };
        return false;
      }
      this.#completeBytes = this.#output.at;
      hasTime = this.#output.at < SLICE_BYTES && clock.monotonicMs() < this.#endMs;
    }
    queue.calls.skip(request.end);
    return hasTime;
  }

  /** Returns false if the call has to wait. */
  #runCall(queue: CallQueue, prepared: PreparedCall): boolean {
    const output = this.#output;
    const start = output.at;
    const { id, listsWrites, awaitsReplicas } = prepared;
    const flags = wire.RESPONSE_CURSOR | (prepared.isReadOnly ? wire.RESPONSE_READ_ONLY : 0);
    encodeResponse(output, { id, opcode: wire.OP_CALL, status: STATUS.OK, flags });
    const bodyAt = output.at;
    const stored = listsWrites || awaitsReplicas ? [] : undefined;
    this.#access.changes = stored;
    const status = this.#advance(queue, prepared);
    // Only now, so that nothing but storing can fail between the writes of a call.
    const changes = stored && encodeChanges(stored, prepared.database);
    if (changes !== undefined && listsWrites) {
      output.data(changes);
      output.u64(changes.length);
    }
    if (status === STATUS.OK) {
      output.view.setUint32(start + wire.SIZE_AT, output.at - start, true);
      writeLookups(output.view, bodyAt, prepared);
    } else output.truncate(start);
    if (status === undefined) return false;
    if (status !== STATUS.OK) encodeResponse(output, { id, opcode: wire.OP_CALL, status });
    if (changes && awaitsReplicas) this.#deps.onCalled(queue.session, id, changes);
    this.#report(prepared);
    return true;
  }

  #report({ guard, isOverBudget }: PreparedCall): void {
    const { recordRefusal, counters } = this.#deps;
    if (guard && recordRefusal) {
      if (isOverBudget) guard.keepOverBudget();
      guard.report(recordRefusal);
    } else if (isOverBudget) increment(counters, COUNTER.refused_work);
  }

  /** Returns the status, with the replies in the output, or undefined if the call now waits. */
  #advance(queue: CallQueue, prepared: PreparedCall): number | undefined {
    const { deadlineMs, failure } = prepared;
    if (failure !== undefined) return failure;
    const { arrivalMs } = queue.calls.peek() as QueuedFrame;
    if (deadlineMs !== 0 && this.#deps.clock.nowMs() - arrivalMs > deadlineMs)
      return STATUS.TIMEOUT;
    for (const command of prepared.loadable) {
      const loading = command.load?.();
      if (loading !== undefined) return waitFor(queue, prepared, loading);
    }
    // The fast path does not list its writes.
    const mayWrite = !this.#isPausing && !prepared.awaitsReplicas;
    const status = this.#multiKey.tryRun(prepared, this.#output, mayWrite);
    if (status !== undefined) return status;
    const start = this.#output.at;
    let outcome: Outcome = 'again';
    while (outcome === 'again') {
      this.#output.truncate(start);
      this.#messages = NO_MESSAGES;
      if (prepared.isExclusive) outcome = this.#attemptExclusively(prepared);
      else
        outcome = prepared.isSnapshot ? this.#attemptSnapshot(prepared) : this.#attempt(prepared);
      // A costly call is repeated in its next turn.
      if (outcome === 'again' && this.#deps.clock.monotonicMs() >= this.#endMs) return undefined;
    }
    const messages = this.#messages;
    this.#messages = NO_MESSAGES;
    // Only an attempt with a publisher has messages.
    const publisher = this.#deps.publisher as Publisher;
    if (outcome === STATUS.OK) sendMessages(publisher, messages);
    if (outcome === 'count') {
      prepared.subscribers = new Map();
      return waitFor(queue, prepared, countSubscribers(publisher, messages, prepared.subscribers));
    }
    if (outcome === 'disk') return waitFor(queue, prepared, this.#fetch(prepared));
    return outcome === 'stalled' ? this.#stall(queue, prepared) : outcome;
  }

  #stall(queue: CallQueue, prepared: PreparedCall): number | undefined {
    const { clock, timers, log } = this.#deps;
    const nowMs = clock.monotonicMs();
    prepared.stalledSinceMs ??= nowMs;
    const stalledMs = nowMs - prepared.stalledSinceMs;
    if (stalledMs > BUSY_AFTER_MS) return STATUS.BUSY;
    // It may be waiting for the log thread to drain the feed.
    log?.walState.wake();
    if (stalledMs < EAGER_MS) timers.soon(beginWait(queue));
    else timers.after(1, beginWait(queue));
    return undefined;
  }

  #attemptSnapshot(prepared: PreparedCall): Outcome {
    const keys = prepared.namedKeys();
    const attempt = (): Outcome => this.#attempt(prepared);
    const outcome = this.#snapshot.check(
      prepared.database,
      keys,
      this.#deps.clock.nowMs(),
      attempt,
    );
    return outcome === 'changed' ? onConflict(prepared) : outcome;
  }

  #attemptExclusively(prepared: PreparedCall): Outcome {
    const { clock, timers } = this.#deps;
    if (this.#isPausing) return 'stalled';
    const entry = this.#section.enter();
    const entries = ++this.#entries;
    const startMs = clock.monotonicMs();
    const takenMs = startMs - (prepared.takenSinceMs ?? startMs);
    prepared.takenSinceMs = entry === 'taken' ? startMs - takenMs : undefined;
    if (entry !== 'taken' && takenMs >= MAX_PAUSE_MS) {
      this.#section.leave();
      this.#pauseAfter(YIELD_MS);
      return 'stalled';
    }
    if (entry === 'closing') {
      // The gate stays closed while the call keeps trying, which it may stop doing at any time.
      timers.after(MAX_PAUSE_MS, () => {
        if (this.#entries === entries) this.#section.leave();
      });
    }
    if (entry !== 'entered') return 'stalled';
    try {
      return this.#attempt(prepared);
    } finally {
      this.#section.leave();
      this.#pauseAfter(clock.monotonicMs() - startMs);
    }
  }

  /** Without a pause, one client's slow scripts would starve the other threads. */
  #pauseAfter(sectionMs: number): void {
    if (sectionMs < LONG_SECTION_MS) return;
    this.#isPausing = true;
    this.#deps.timers.after(Math.min(Math.floor(sectionMs), MAX_PAUSE_MS), () => {
      this.#isPausing = false;
    });
  }

  #attempt(prepared: PreparedCall): Outcome {
    const keyspace = new BufferedKeyspace(this.#keyspaceDeps, prepared, this.#deps.clock.nowMs());
    const start = this.#output.at;
    let result: Outcome | Entry[];
    try {
      result = prepared.newBudget().run(() => this.#evaluate(prepared, keyspace));
    } catch (thrown) {
      if (thrown instanceof LaneTrap) throw thrown;
      this.#output.truncate(start);
      prepared.isOverBudget = thrown instanceof OverBudgetError;
      return this.#refuse(prepared, errorTextOf(thrown));
    }
    prepared.hits = keyspace.hits;
    prepared.misses = keyspace.misses;
    if (!Array.isArray(result)) return result;
    const { nowMs, messages } = keyspace;
    this.#messages = messages;
    if (messages.length > 0 && prepared.subscribers === undefined) return 'count';
    if (prepared.isExclusive) return this.#commitAll(result, nowMs);
    return result[0] === undefined ? STATUS.OK : this.#commitOne(prepared, result[0], nowMs);
  }

  /** All of an attempt that is charged. Returns its writes if they are to be stored. */
  #evaluate(prepared: PreparedCall, keyspace: BufferedKeyspace): Outcome | Entry[] {
    let status: number = STATUS.OK;
    try {
      status = this.#runCommands(prepared, keyspace);
    } catch (thrown) {
      if (thrown instanceof LaneTrap || keyspace.interruption === undefined) throw thrown;
    }
    if (keyspace.interruption !== undefined) return this.#onInterrupted(prepared, keyspace);
    if (status !== STATUS.OK || prepared.isReadOnly) return status;
    const writes = keyspace.takeWrites();
    const room = prepared.isExclusive ? this.#access.checkRoom(writes, keyspace.nowMs) : STATUS.OK;
    if (room === STATUS.OK) return writes;
    return room === MUST_WAIT ? 'stalled' : room;
  }

  #refuse(prepared: PreparedCall, text: string): number {
    prepared.hits = 0;
    prepared.misses = 0;
    for (let n = 0; n < prepared.commandCount; n++) this.#output.write(error(text));
    return STATUS.OK;
  }

  #runCommands(prepared: PreparedCall, keyspace: BufferedKeyspace): number {
    const { guard } = prepared;
    const call = prepared.read();
    if (guard?.beginAttempt(call.watched) === false) return STATUS.FORBIDDEN;
    for (const { key, version } of call.watched)
      if (keyspace.versionOf(key) !== version) return STATUS.VERSION_MISMATCH;
    const output = this.#output;
    output.version = call.version;
    const limit = output.at + this.#maxCallBytes;
    while (call.next()) {
      const args = prepared.argumentsOf(call);
      const start = output.at;
      withTemporaryObjects(() => output.write(runCommand(keyspace, args, callCommandOf(args))));
      // A reply is copied twice more on its way to the socket.
      chargeWork(3 * (output.at - start) * COST.byte);
      const refused = guard?.statusAfter(args);
      if (refused !== undefined) return refused;
      if (output.at > limit) return STATUS.TOO_LARGE;
      if (keyspace.interruption !== undefined) break;
    }
    return STATUS.OK;
  }

  #onInterrupted(prepared: PreparedCall, keyspace: BufferedKeyspace): Outcome {
    if (keyspace.interruption === 'wait') return 'stalled';
    if (keyspace.interruption === 'conflict') return onConflict(prepared);
    if (keyspace.interruption === 'exclusive') {
      prepared.isExclusive = true;
      return 'again';
    }
    keyspace.findKeysOnDisk(withoutCharge(() => prepared.namedKeys()));
    this.#keysOnDisk = keyspace.keysOnDisk;
    return 'disk';
  }

  #commitOne(prepared: PreparedCall, write: Entry, nowMs: number): Outcome {
    // A conditional delete of an absent key leaves no tombstone for the replicas.
    prepared.isExclusive = prepared.hasPeers && write.item === undefined && write.version === 0n;
    if (prepared.isExclusive) return 'again';
    const status = this.#access.write(write, write.version, nowMs);
    if (status !== STATUS.VERSION_MISMATCH) return status === MUST_WAIT ? 'stalled' : status;
    return onConflict(prepared);
  }

  /** A write can still fail if the disk fails or memory runs out while the others are stored. */
  #commitAll(writes: readonly Entry[], nowMs: number): Outcome {
    for (const [n, write] of writes.entries()) {
      let status = this.#writeInSection(write, n === 0 ? 1 : COMMIT_ATTEMPTS, nowMs);
      if (n === 0 && status === STATUS.VERSION_MISMATCH) return 'again';
      if (n === 0 && status !== STATUS.OK) return status === MUST_WAIT ? 'stalled' : status;
      // An earlier write has evicted the tree. The log and the replicas must not keep it unedited.
      if (status === STATUS.VERSION_MISMATCH)
        status = this.#writeInSection({ ...write, item: undefined }, COMMIT_ATTEMPTS, nowMs);
      if (status !== STATUS.OK) return STATUS.OUTCOME_UNKNOWN;
    }
    return STATUS.OK;
  }

  #writeInSection(write: Entry, attempts: number, nowMs: number): number {
    let status: number = MUST_WAIT;
    for (let left = attempts; status === MUST_WAIT && left > 0; left--)
      status = this.#access.write(write, undefined, nowMs);
    return status;
  }

  /** The call keeps the values, because they may be evicted again before it runs. */
  async #fetch(prepared: PreparedCall): Promise<void> {
    const keys = this.#keysOnDisk;
    // The lane is still lent.
    await Promise.resolve();
    const fetched = prepared.fetched ?? new Map<string, FetchedItem>();
    prepared.fetched = fetched;
    let bytes = 0;
    for (const { value } of fetched.values()) bytes += value.length;
    const fetchNext = async (remaining: Buffer[]): Promise<void> => {
      for (let key = remaining.pop(); key && !prepared.failure; key = remaining.pop()) {
        const item = await this.#fetchOne(prepared.database, key);
        if (typeof item === 'object') fetched.set(mapKeyOf(key), item);
        else if (item !== STATUS.NOT_FOUND) prepared.failure = item;
        bytes += typeof item === 'object' ? item.value.length : 0;
        if (bytes > this.#maxCallBytes) prepared.failure = STATUS.TOO_LARGE;
      }
    };
    const remaining = [...keys];
    await Promise.all(keys.slice(0, CONCURRENT_FETCHES).map(() => fetchNext(remaining)));
    prepared.stalledSinceMs = undefined;
  }

  #fetchOne(database: number, key: Buffer): Promise<FetchedItem | number> {
    const { executor } = this.#deps;
    const fetcher = this.#fetcher;
    if (fetcher.slot < 0) executor.open(fetcher);
    return new Promise((resolve) => {
      const request = requestFrame({
        id: 0,
        opcode: wire.OP_GET,
        flags: FETCH_FLAGS,
        database,
        key,
      });
      const frame = fetcher.expect(request, (response) => {
        if (response?.status === STATUS.OK) resolve(itemOf(response));
        else resolve(response?.status ?? STATUS.INTERNAL);
      });
      executor.submit(fetcher, frame);
    });
  }
}

function encodeChanges(changes: readonly StoredChange[], database: number): Uint8Array {
  const writer = new FrameWriter(CHANGES_BYTES);
  for (const { kind, version, key } of changes)
    writeChange(writer, kind, version, storedKey(database, key));
  return writer.frame();
}

function onConflict(prepared: PreparedCall): Outcome {
  if (++prepared.conflicts >= MAX_CONFLICTS) prepared.isExclusive = true;
  return 'again';
}

/** Any other exception than these is a bug or a damaged collection. */
function errorTextOf(thrown: unknown): string {
  if (thrown instanceof OverBudgetError) return `ERR ${thrown.message}${NOTHING_STORED}`;
  const isReply = thrown instanceof ReplyError || thrown instanceof CallAborted;
  return `${isReply ? '' : 'ERR internal error: '}${messageOf(thrown)}`;
}

/** Returns the function that ends the wait. */
function beginWait(queue: CallQueue): () => void {
  queue.isWaiting = true;
  return () => {
    queue.isWaiting = false;
    queue.wake();
  };
}

function waitFor(queue: CallQueue, prepared: PreparedCall, work: Promise<void>): undefined {
  const endWait = beginWait(queue);
  work.then(endWait, () => {
    prepared.failure = STATUS.INTERNAL;
    endWait();
  });
  return undefined;
}
