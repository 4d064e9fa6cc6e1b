/**
 * Runs CALL requests on this thread's lane. The first one loads it.
 *
 * The core runs consecutive calls of one data command (`batchedCalls.ts`). Every other call,
 * and one that the core could not finish, gets attempts.
 *
 * An attempt (`attempt.ts`) is synchronous, and stores all of a call's writes or none. One that
 * meets a conflict, or would have to wait, is repeated from the start. After several conflicts it
 * runs in the exclusive section.
 */

import { databaseOf, isInMask, nameOf, storedKey } from '../../base/databases.js';
import { mapKeyOf } from '../../base/mapKey.js';
import { MIB } from '../../base/sizes.js';
import { sumOf } from '../../base/sum.js';
import { OverBudgetError, WorkBudget } from '../../base/workBudget.js';
import type {
  CallQueue,
  CallRunner,
  CallRunnerDeps,
  Publisher,
} from '../../pipeline/callRunner.js';
import type { QueuedFrame } from '../../pipeline/sessions/frameQueue.js';
import type { Session } from '../../pipeline/sessions/session.js';
import { BUSY_THREAD_MS, COUNTER, increment } from '../../pipeline/sharedState.js';
import { u32At } from '../../protocol/bytes.js';
import { isCall } from '../../protocol/commands.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { maxNameBytes } from '../../protocol/request.js';
import { isWellFramed, RequestReader } from '../../protocol/requestReader.js';
import { writeLookups } from '../../protocol/resp/call.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { encodeResponse } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import * as wire from '../../protocol/wire.js';
import type { Origin } from '../../security/audit.js';
import { isLimited } from '../../security/callLimits.js';
import { ExclusiveSection } from '../../store/exclusiveSection.js';
import { WORK_SLICE } from '../engine/workspace.js';
import { loadScriptEngine } from '../scripting/evalCommands.js';
import {
  Attempt,
  type AttemptDeps,
  attemptDepsOf,
  type FetchedValues,
  type Result,
} from './attempt.js';
import { BatchedCalls } from './batchedCalls.js';
import { CallFrame, hasOnlyKey, onlyCommandOf, PreparedCall } from './preparedCall.js';
import { countSubscribers } from './scriptMessages.js';
import type { TagVerdicts } from './tagVerdicts.js';
import { TierFetcher } from './tierFetcher.js';

export interface RunnerQueue extends CallQueue {
  /** The state of the first call while it waits. */
  first?: { readonly frame: QueuedFrame; readonly prepared: PreparedCall } | undefined;
  /** The disk tier reads of the latest call that waited for them. Later calls reuse them. */
  fetched?: { readonly call: PreparedCall; readonly values: FetchedValues } | undefined;
  /** The latest verdicts on tags, and the ids of the reads in `frame` that may use them too. */
  judged?: { verdicts: TagVerdicts; ids: Set<number>; frame?: QueuedFrame | undefined } | undefined;
}

/** One `run` ends after this much time or output, so that other sessions get their turn. */
const SLICE_MS = 1;
const SLICE_BYTES = 256 * 1024;
/** A call is repeated in every tick at first, then once per millisecond, and at last gets BUSY. */
const EAGER_MS = 2;
const BUSY_AFTER_MS = 5000;
/** After a section this long, the thread starts none for as long, up to the limit. */
const LONG_SECTION_MS = 1;
const MAX_PAUSE_MS = 10;
/** After another thread's long section, the plain requests of all threads get this much time. */
const YIELD_MS = 3;
const KEEP_BYTES = 64 * 1024;
/** A slice of large replies needs no new buffer, although its last ones exceed `SLICE_BYTES`. */
const KEEP_OUTPUT_BYTES = MIB;
/** The calls after one that waits for the disk tier or for tags, which are prepared with it. */
const READ_AHEAD_CALLS = 64;

export class RedisCallRunner implements CallRunner {
  readonly #deps: CallRunnerDeps;
  readonly #attemptDeps: AttemptDeps;
  readonly #section: ExclusiveSection;
  readonly #fetcher: TierFetcher;
  readonly #core: BatchedCalls;
  readonly #output = new ReplyWriter(2);
  /** The keys that the latest attempt has listed. */
  readonly #used = new FrameWriter();
  readonly #written = new FrameWriter();
  /** Undefined if the call has ended without one. */
  #attempt: Attempt | undefined;
  /** Counts the attempts to enter the section. */
  #entries = 0;
  #isPausing = false;
  /** Between two long calls, the thread has to answer its heartbeats. */
  #followsLongCall = false;
  /** The end of the current `run`. */
  #endMs = 0;
  /** An attempt begins within the slice of its `run`. */
  readonly #timeLeftMs = (): number =>
    this.#endMs + (this.#deps.work.maxCallMs ?? 0) - this.#deps.clock.monotonicMs();
  /** The end of the last complete response in the output. */
  #completeBytes = 0;

  constructor(deps: CallRunnerDeps) {
    this.#deps = deps;
    this.#attemptDeps = attemptDepsOf(deps);
    const { engine } = this.#attemptDeps;
    this.#section = new ExclusiveSection(deps.lane);
    this.#fetcher = new TierFetcher(engine, deps.executor, engine.maxBytes);
    this.#core = new BatchedCalls(engine, this.#output, deps);
  }

  run(queue: RunnerQueue): Uint8Array {
    this.#output.clear(KEEP_OUTPUT_BYTES);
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

  runAtOnce(session: Session, frame: Uint8Array): number {
    const { executor } = this.#deps;
    this.#output.clear(KEEP_OUTPUT_BYTES);
    const end = executor.lendLane(() => this.#runInCore(session, frame)) ?? 0;
    if (end > 0) executor.respond(session, this.#output.frame());
    return end;
  }

  /** A run takes only one large call, and the calls that are left for a turn have to be copied. */
  #runInCore(session: Session, frame: Uint8Array): number {
    const core = this.#core;
    const nowMs = this.#deps.clock.nowMs();
    let at = 0;
    let work = 0;
    do {
      at = core.run(session, frame, at, nowMs, nowMs);
      work += core.workDone;
      if (core.needsAttempt || work >= WORK_SLICE / 2 || this.#output.at >= SLICE_BYTES) break;
    } while (isWellFramed(frame, at) && isCall(frame[at + wire.REQUEST_OPCODE_AT] as number));
    return at;
  }

  keysOf(request: Uint8Array, own: Uint8Array): Uint8Array[] {
    if (hasOnlyKey(request, 0)) return [own];
    const call = this.#prepare(request);
    const names = this.#describe(call)?.keys;
    if (names === undefined) return [own];
    const keys = new Map<string, Uint8Array>();
    for (const key of names)
      if (key.length > 0 && key.length <= maxNameBytes(call.database, key))
        keys.set(mapKeyOf(key), storedKey(call.database, key));
    // A script needs the request's level for its writes there, even if it declares no key.
    const isUnsharded = isInMask(this.#deps.view.unsharded, call.database);
    return keys.size === 0 && isUnsharded ? [own] : [...keys.values()];
  }

  isReadOnly(request: Uint8Array): boolean {
    return this.#describe(this.#prepare(request))?.isReadOnly === true;
  }

  isPlain(request: Uint8Array): boolean {
    return this.#describe(this.#prepare(request))?.isPlain === true;
  }

  isBlind(request: Uint8Array): boolean {
    return this.#describe(this.#prepare(request, true))?.isBlind === true;
  }

  hasOnlyKey(frame: Uint8Array, at: number): boolean {
    return hasOnlyKey(frame, at);
  }

  #prepare(request: Uint8Array, mayBePart = false): PreparedCall {
    const frame = new CallFrame(request);
    frame.request.next();
    return new PreparedCall(frame, this.#deps.view, mayBePart);
  }

  #describe(call: PreparedCall): ReturnType<PreparedCall['describe']> | undefined {
    if (call.failure !== undefined) return undefined;
    // A call that may run must be described, or its keys would miss their version check.
    const work = { ...this.#deps.work, ...(!isLimited(call.limits) && { maxWork: Infinity }) };
    try {
      return new WorkBudget(work, call.limits?.maxWork).run(() => call.describe());
    } catch (thrown) {
      if (thrown instanceof OverBudgetError) return undefined;
      throw thrown;
    }
  }

  /** Runs the calls of the first frame. Returns false if one has to wait, or the slice is over. */
  #runFrame(queue: RunnerQueue): boolean {
    const { view, clock } = this.#deps;
    const queued = queue.calls.peek() as QueuedFrame;
    const { bytes, arrivalMs } = queued;
    let resumed = queue.first?.frame === queued ? queue.first.prepared : undefined;
    queue.first = undefined;
    if (queue.judged?.frame !== queued) queue.judged = undefined;
    let frame: CallFrame | undefined;
    let at = 0;
    let hasTime = true;
    let needsAttempt = resumed !== undefined;
    while (hasTime && at < bytes.length) {
      if (!needsAttempt && mayRunInCore(bytes, at)) {
        at = this.#core.run(queue.session, bytes, at, arrivalMs, clock.nowMs());
        needsAttempt = this.#core.needsAttempt;
      } else {
        frame ??= new CallFrame(bytes);
        frame.request.reset(at, bytes.length);
        frame.request.next();
        const prepared = resumed ?? new PreparedCall(frame, view, queue.session.isPeer);
        if (queue.judged?.ids.delete(prepared.id)) prepared.verdicts = queue.judged.verdicts;
        if (!this.#runCall(queue, prepared)) {
          skipCalls(queue, at);
          queue.first = { frame: queue.calls.peek() as QueuedFrame, prepared };
          return false;
        }
        [at, resumed, needsAttempt] = [frame.request.end, undefined, false];
      }
      this.#completeBytes = this.#output.at;
      const isWithinSlice = this.#output.at < SLICE_BYTES && clock.monotonicMs() < this.#endMs;
      hasTime = needsAttempt || isWithinSlice;
    }
    if (at === bytes.length) queue.judged = undefined;
    skipCalls(queue, at);
    if (hasTime) queue.fetched = undefined;
    return hasTime;
  }

  /** Returns false if the call has to wait. */
  #runCall(queue: RunnerQueue, prepared: PreparedCall): boolean {
    const output = this.#output;
    const start = output.at;
    const { id, opcode } = prepared;
    const flags = wire.RESPONSE_CURSOR;
    encodeResponse(output, { id, opcode, status: STATUS.OK, flags });
    const bodyAt = output.at;
    const used = this.#used;
    const written = this.#written;
    used.clear(KEEP_BYTES);
    written.clear(KEEP_BYTES);
    const status = this.#advance(queue, prepared);
    const attempt = this.#attempt;
    this.#attempt = undefined;
    if (status !== STATUS.OK) output.truncate(start);
    if (status === undefined) return false;
    if (status === STATUS.OK) {
      if (prepared.listsKeys) {
        output.data(used.frame());
        output.u64(used.at);
      }
      output.view.setUint32(start + wire.SIZE_AT, output.at - start, true);
      if (attempt?.isReadOnly)
        output.bytes[start + wire.RESPONSE_FLAGS_AT] = flags | wire.RESPONSE_READ_ONLY;
      writeLookups(output.view, bodyAt, prepared);
    } else encodeResponse(output, { id, opcode, status });
    if (prepared.awaitsReplicas) this.#deps.onCalled(queue.session, id, written.frame().slice());
    if (attempt !== undefined && attempt.refusals.length > 0) this.#report(prepared, attempt);
    return true;
  }

  #report(prepared: PreparedCall, { refusals }: Attempt): void {
    const { recordRefusal, counters } = this.#deps;
    const origin = parseOrigin(prepared.origin());
    for (const { rule, name } of refusals) {
      if (origin && recordRefusal) recordRefusal(rule, origin, name);
      else if (rule === 'work') increment(counters, COUNTER.refused_work);
    }
  }

  /** Returns the status, with the replies in the output, or undefined if the call now waits. */
  #advance(queue: RunnerQueue, prepared: PreparedCall): number | undefined {
    const { deadlineMs, failure } = prepared;
    if (failure !== undefined) return failure;
    const { arrivalMs } = queue.calls.peek() as QueuedFrame;
    // A copy that ended at its deadline might never succeed.
    const hasDeadline = deadlineMs !== 0 && prepared.drafts === 0;
    if (hasDeadline && this.#deps.clock.nowMs() - arrivalMs > deadlineMs) return STATUS.TIMEOUT;
    const start = this.#output.at;
    let result: Result = this.#followsLongCall ? 'stalled' : 'again';
    while (result === 'again') {
      this.#output.truncate(start);
      result = prepared.isExclusive
        ? this.#tryExclusively(queue, prepared)
        : this.#try(queue, prepared);
      // A costly call is repeated in its next turn.
      if (result === 'again' && this.#deps.clock.monotonicMs() >= this.#endMs) return undefined;
    }
    if (result === 'building') {
      prepared.stalledSinceMs = undefined;
      if (prepared.drafts === 0) this.#deps.timers.soon(beginWait(queue));
      else this.#deps.onPartsWritten(queue.session, prepared.id, beginWait(queue));
      return undefined;
    }
    if (result === 'count') {
      // Only an attempt with a publisher has messages.
      const publisher = this.#deps.publisher as Publisher;
      const messages = this.#attempt?.messages ?? [];
      prepared.subscribers = new Map();
      return waitFor(queue, prepared, countSubscribers(publisher, messages, prepared.subscribers));
    }
    if (result === 'lua') return waitFor(queue, prepared, loadScriptEngine());
    if (result === 'script') return waitFor(queue, prepared, this.#fetchScript(prepared));
    if (result === 'disk') return waitFor(queue, prepared, this.#fetch(queue, prepared));
    if (result === 'tags') return waitFor(queue, prepared, this.#judge(queue, prepared));
    return result === 'stalled' ? this.#stall(queue, prepared) : result;
  }

  #stall(queue: RunnerQueue, prepared: PreparedCall): number | undefined {
    const { clock, timers, executor, isNodeBusy } = this.#deps;
    const nowMs = clock.monotonicMs();
    // The time for which another long call holds it up does not count.
    if (this.#followsLongCall || isNodeBusy?.())
      prepared.stalledSinceMs = nowMs - EAGER_MS - prepared.stalledAttemptsMs;
    prepared.stalledSinceMs ??= nowMs;
    const stalledMs = nowMs - prepared.stalledSinceMs;
    if (stalledMs > BUSY_AFTER_MS) return STATUS.BUSY;
    executor.wakeFeedConsumers();
    if (stalledMs < EAGER_MS) timers.soon(beginWait(queue));
    else timers.after(1, beginWait(queue));
    return undefined;
  }

  #tryExclusively(queue: RunnerQueue, prepared: PreparedCall): Result {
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
      const result = this.#try(queue, prepared);
      if (result === 'stalled') prepared.stalledAttemptsMs += clock.monotonicMs() - startMs;
      return result;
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

  #try({ fetched }: RunnerQueue, prepared: PreparedCall): Result {
    const { clock, timers, counters, lane, view } = this.#deps;
    const nowMs = clock.nowMs();
    // The main thread has to gossip and to renew the lease.
    const timeLeftMs = lane.index === 0 && view.hasPeers ? undefined : this.#timeLeftMs;
    const options = { fetched: fetched?.values, timeLeftMs };
    this.#attempt = new Attempt(this.#attemptDeps, prepared, nowMs, options);
    counters[COUNTER.attemptStartMs] = nowMs;
    try {
      return this.#attempt.run(this.#output, this.#used, this.#written);
    } finally {
      counters[COUNTER.attemptStartMs] = 0;
      if (this.#attempt.hasTimeLimit && clock.nowMs() - nowMs >= BUSY_THREAD_MS) {
        this.#followsLongCall = true;
        timers.after(MAX_PAUSE_MS, () => {
          this.#followsLongCall = false;
        });
      }
    }
  }

  async #fetchScript(call: PreparedCall): Promise<void> {
    const { scripts, engine } = this.#attemptDeps;
    const { user, missingScript: sha } = this.#attempt as Attempt;
    const source = await scripts.fetch(user, sha, 'find');
    call.fetchedScripts ??= new Map();
    call.fetchedScripts.set(sha, source === undefined ? source : Buffer.from(source, 'latin1'));
    const bytes = sumOf([...call.fetchedScripts.values()], (it) => it?.length ?? 0);
    if (bytes > engine.maxBytes) call.failure = STATUS.TOO_LARGE;
  }

  /**
   * Judges the entries that the call has met. The reads that directly follow a read in its frame
   * have arrived with it, and no write is between them, so theirs are judged too.
   */
  async #judge(queue: RunnerQueue, call: PreparedCall): Promise<void> {
    const { database, level, frame } = call;
    const { nowMs } = this.#attempt as Attempt;
    const verdicts = call.verdicts as TagVerdicts;
    const later = new Map<number, Uint8Array>();
    const next = new RequestReader(frame.bytes.subarray(frame.request.end));
    while (!call.mayWrite && later.size < READ_AHEAD_CALLS && next.next()) {
      const isAlike = next.opcode === call.opcode && next.level === level;
      if (!isAlike || databaseOf(next.key()) !== database) break;
      later.set(next.id, nameOf(next.key()));
    }
    this.#fetcher.findTagged(database, [...later.values()], nowMs, verdicts);
    queue.judged = { verdicts, ids: new Set(later.keys()) };
    const isDelete = call.mayWrite && this.#describe(call)?.isBlind === true;
    await verdicts.answer(this.#deps.tagJudge, { database, level, isDelete }, nowMs);
    call.stalledSinceMs = undefined;
  }

  /** Reads all that the call is known to need at once, and what the next calls may need. */
  #fetch(queue: RunnerQueue, call: PreparedCall): Promise<void> {
    const { database, frame } = call;
    const { keyOnDisk, nowMs } = this.#attempt as Attempt;
    const earlier = queue.fetched?.call === call ? queue.fetched.values : undefined;
    const values: FetchedValues = earlier ?? new Map();
    queue.fetched = { call, values };
    const later: Uint8Array[] = [];
    const next = new RequestReader(frame.bytes.subarray(frame.request.end));
    while (!earlier && later.length < READ_AHEAD_CALLS && next.next())
      if (next.validate() === STATUS.OK && databaseOf(next.key()) === database)
        later.push(nameOf(next.key()));
    const named = (!earlier && this.#describe(call)?.keys) || [];
    const onDisk = (names: Uint8Array[]) => this.#fetcher.findOnDisk(database, names, nowMs);
    return this.#fetcher.fetch(
      call,
      values,
      [...onDisk(named), keyOnDisk as Buffer],
      onDisk(later),
    );
  }
}

function skipCalls({ calls, judged }: RunnerQueue, bytes: number): void {
  calls.skip(bytes);
  if (judged !== undefined) judged.frame = calls.peek();
}

/** Whether the core may be able to run a call. Asking it costs a copy of the frame. */
function mayRunInCore(frame: Uint8Array, at: number): boolean {
  if ((u32At(frame, at + wire.REQUEST_FLAGS_AT) & wire.FLAG_WITH_META) !== 0) return false;
  return (onlyCommandOf(frame, at)?.group ?? 'scripting') !== 'scripting';
}

function parseOrigin(json: Buffer | undefined): Origin | undefined {
  try {
    const { user, address, key_id } = JSON.parse(String(json)) as Origin;
    return { user: String(user), address: String(address), key_id: key_id && String(key_id) };
  } catch {
    return undefined;
  }
}

/** Returns the function that ends the wait. */
function beginWait(queue: RunnerQueue): () => void {
  queue.isWaiting = true;
  return () => {
    queue.isWaiting = false;
    queue.wake();
  };
}

function waitFor(queue: RunnerQueue, prepared: PreparedCall, work: Promise<unknown>): undefined {
  const endWait = beginWait(queue);
  work.then(endWait, () => {
    prepared.failure = STATUS.INTERNAL;
    endWait();
  });
  return undefined;
}
