/**
 * The pipeline stage in front of the executor, for the requests that the host executes instead of
 * the core: CALLs (`callRunner.ts`) and the writes of siblings, including every MERGE of that type
 * (`siblings/`). It takes them out of each frame and responds to each once its result is stored.
 * Other frames pass through after a look at their headers.
 *
 * A client's requests keep their order: a batch of such requests starts when its earlier requests
 * have run, and its later requests wait for the batch. Those of nodes need no order, because merges
 * commute and a coordinator orders the requests that it forwards. Calls run in the turns of a
 * `FairQueue`, also the forwarded ones, which are queued by their user.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { clearVersionOf, databaseOf } from '../../base/databases.js';
import { copyBytes, u32At } from '../../protocol/bytes.js';
import {
  isCall,
  isReadModifyWrite,
  isWrite,
  requiredPermissions,
} from '../../protocol/commands.js';
import { firstRequest, isWellFramed, RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_RETURN_OLD,
  OP_CALL,
  OP_DELETE,
  OP_GET,
  OP_JOIN_SIBLINGS,
  OP_MERGE,
  OP_READ_CALL,
  OP_SET,
  REQUEST_DEADLINE_AT,
  REQUEST_ENCODING_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
  TYPE_SIBLINGS,
} from '../../protocol/wire.js';
import { forwardedUserOf } from '../../security/callLimits.js';
import { userOf } from '../../security/clientPrincipal.js';
import type { Store } from '../../store/store.js';
import type { CallQueue, CallRunner, CallRunnerClass, CallRunnerDeps } from '../callRunner.js';
import type { ExecutorDeps } from '../executor.js';
import type { FairQueue, Turn } from '../fairQueue.js';
import { FrameQueue, type QueuedFrame } from '../sessions/frameQueue.js';
import type { Session } from '../sessions/session.js';
import type { Dot } from '../siblings/register.js';
import { SiblingWriter } from '../siblings/siblingWriter.js';
import { type Update, type UpdateDeps, updateOf } from '../siblings/siblingWrites.js';
import type { Stage } from '../stage.js';

export interface ComputedWritesDeps
  extends CallRunnerDeps,
    Pick<ExecutorDeps, 'maxPipelinedBytes' | 'deliver' | 'onFailure'> {
  readonly store: Pick<Store, 'clearVersions' | 'geometry'>;
  /** A node loads it at the first call. A simulation cannot wait for that, and passes the class. */
  readonly callRunner: CallRunnerClass | { load(): Promise<CallRunnerClass> };
  readonly turns: FairQueue;
  /** See `Router.routeGeneration` and `Pipeline.reroute`. */
  readonly routes: {
    generation(): number | undefined;
    refresh(): void;
    reroute(session: Session): void;
  };
  readonly nextDot: () => Dot;
}

/** The calls of one user in a session. */
interface UserCalls extends CallQueue, Turn {}

/** A session that has unfinished requests in this stage. */
class Backlog {
  readonly session: Session;
  /** A client's requests that have not started. */
  readonly frames = new FrameQueue();
  /** The calls of the current batch by user; only a peer has several. They come before `frames`. */
  readonly calls = new Map<string, UserCalls>();
  /** The total size of the frames that were queued. */
  receivedBytes = 0;
  /** Unfinished writes of siblings; also 1 while a batch waits for the executor. */
  running = 0;
  readonly responses: Uint8Array[] = [];
  readonly waiters: { untilBytes: number; readonly callback: () => void }[] = [];
  /** The generation of the routes that have sent its oldest request here. */
  routeGeneration: number | undefined;

  constructor(session: Session, routeGeneration: number | undefined) {
    this.routeGeneration = routeGeneration;
    this.session = session;
  }

  /** Removes and returns the start of the first frame. */
  take(length: number): Uint8Array {
    const { bytes = new Uint8Array(0) } = this.frames.peek() ?? {};
    this.frames.skip(length);
    return length === bytes.length ? bytes : bytes.subarray(0, length);
  }
}

/** The replies of calls can be large, so those of a paused session wait. */
function canRun({ session, calls, isWaiting }: CallQueue): boolean {
  return calls.length > 0 && session.isOpen && !session.isPaused && !isWaiting;
}

/** A frame that is routed again counts as new, so its deadlines lose the time it has waited. */
function shortenDeadlines(frame: Uint8Array, waitedMs: number): void {
  if (waitedMs <= 0) return;
  const bytes = asBuffer(frame);
  for (const request = new RequestReader(frame); request.next(); ) {
    const leftMs = Math.max(1, Math.ceil(request.deadlineMs - waitedMs));
    if (request.deadlineMs !== 0) bytes.writeUInt16LE(leftMs, request.at + REQUEST_DEADLINE_AT);
  }
}

/** These limit the work for one client in one tick. */
const BATCH_REQUESTS = 256;
const BATCHES_PER_TICK = 16;

/**
 * Invariants:
 *
 * - A client has at most one batch in progress. `#advance` takes nothing from `frames` until
 *   `running` is 0, `calls` is empty and the batch's responses have been passed on. `running` also
 *   counts a batch that waits for the executor, so nothing overtakes it before it has started.
 * - A client's `deferredBytes` is above 0 as long as this stage has an unfinished request of it.
 *   `submit` then diverts all its frames, even plain ones, and `hasUnexecutedFrames` is true. It is
 *   lowered only between batches, so it is an upper bound on the bytes that are held.
 * - Between batches, `receivedBytes - frames.bytes` of a client's bytes have finished or are in the
 *   executor. `whenExecuted` waits for that position, so later frames cannot delay it forever.
 * - The requests of a peer or of this node leave `frames` as they arrive. Their `deferredBytes`
 *   stays 0, so neither their plain requests nor `whenExecuted` wait for this stage.
 */
export class ComputedWrites implements Stage {
  readonly #deps: ComputedWritesDeps;
  readonly #updateDeps: UpdateDeps;
  readonly #writer: SiblingWriter;
  readonly #backlogs = new Map<Session, Backlog>();
  /** The backlogs that may be able to advance. */
  #ready = new Set<Backlog>();
  #isScheduled = false;
  #calls: CallRunner | undefined;
  #loadingCalls: Promise<void> | undefined;

  constructor(deps: ComputedWritesDeps) {
    this.#deps = deps;
    const { store, clock, nextDot } = deps;
    const clearVersion = (key: Uint8Array): bigint =>
      clearVersionOf(store.clearVersions, databaseOf(key));
    this.#updateDeps = { nextDot, clearVersion, nowMs: () => clock.nowMs() };
    if (!('load' in deps.callRunner)) this.#calls = new deps.callRunner(deps);
    this.#writer = new SiblingWriter(deps.executor, deps.timers, store.geometry);
  }

  get idle(): boolean {
    return this.#backlogs.size === 0;
  }

  /** The stage's own writes wait for no fsync: the response to the original request does. */
  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    if (this.#writer.owns(session)) return session.deliver(responses, closeCode);
    return this.#deps.deliver(session, responses, closeCode);
  }

  /** Like `Executor.submit`. With `mayRespond`, a client may get responses during this call. */
  submit(session: Session, frame: Uint8Array, mayRespond = false): void {
    if (session.deferredBytes === 0 && this.#plainLength(frame) === frame.length)
      this.#deps.executor.submit(session, frame);
    else {
      const at = session.isPeer || mayRespond ? this.#runAtOnce(session, frame) : 0;
      if (at < frame.length) this.#divert(session, copyBytes(frame, at));
    }
  }

  /** Leading calls need no turn while the core can finish them. Returns their end. */
  #runAtOnce(session: Session, frame: Uint8Array): number {
    const isFirst = !session.execution.held && !this.#backlogs.has(session);
    if (!isFirst || !isCall(frame[REQUEST_OPCODE_AT] as number) || !isWellFramed(frame, 0))
      return 0;
    if (session.isPeer) return this.#calls?.runAtOnce(session, frame) ?? 0;
    const { turns, clock } = this.#deps;
    if (session.hasUnexecutedFrames || !turns.isFree) return 0;
    const startMs = clock.monotonicMs();
    const end = this.#calls?.runAtOnce(session, frame) ?? 0;
    turns.charge(userOf(session.principal), session, clock.monotonicMs() - startMs);
    return end;
  }

  /** Like `Executor.whenExecuted`, and also waits for the requests that this stage has taken. */
  whenExecuted(session: Session, deadlineMs: number, done: () => void): void {
    const { executor } = this.#deps;
    executor.whenExecuted(session, deadlineMs, () => {
      const backlog = this.#backlogs.get(session);
      const callback = (): void => executor.whenExecuted(session, deadlineMs, done);
      if (backlog === undefined || session.deferredBytes === 0) done();
      else backlog.waiters.push({ untilBytes: backlog.receivedBytes, callback });
    });
  }

  /** See `CallRunner.keysOf`. Undefined until the commands are loaded, which it starts. */
  keysOf(call: Uint8Array, key: Uint8Array): Uint8Array[] | undefined {
    return this.#loadedCalls?.keysOf(call, key);
  }

  /** Whether a request is known to change nothing, so that it may be sent twice. */
  isRepeatable(request: Uint8Array): boolean {
    const opcode = request[REQUEST_OPCODE_AT] as number;
    return opcode === OP_CALL ? this.#calls?.isReadOnly(request) === true : !isWrite(opcode);
  }

  /**
   * Whether a request only reads, or sets and deletes blindly, so that it needs no master. For a
   * CALL this is false until the commands are loaded, which it starts.
   */
  isPlain(request: Uint8Array): boolean {
    const { opcode, flags } = firstRequest(request);
    if (opcode !== OP_CALL) return !isReadModifyWrite(opcode, flags);
    return this.#loadedCalls?.isPlain(request) === true;
  }

  /** Whether a request only sets or deletes, so that it may run twice. Loads like `isPlain`. */
  isBlind(request: Uint8Array): boolean {
    const { opcode, flags, encoding } = firstRequest(request);
    if (opcode === OP_CALL) return this.#loadedCalls?.isBlind(request) === true;
    if (isReadModifyWrite(opcode, flags) || (flags & FLAG_RETURN_OLD) !== 0) return false;
    return (opcode === OP_SET || opcode === OP_DELETE) && encoding !== TYPE_SIBLINGS;
  }

  /** See `CallRunner.hasOnlyKey`. Loads like `isPlain`. */
  hasOnlyKey(frame: Uint8Array, at: number): boolean {
    return this.#loadedCalls?.hasOnlyKey(frame, at) === true;
  }

  get #loadedCalls(): CallRunner | undefined {
    if (this.#calls === undefined)
      this.#loadingCalls ??= this.#loadCalls().catch(this.#deps.onFailure);
    return this.#calls;
  }

  /** Advances the waiting requests now instead of at the end of the tick. */
  flush(): void {
    if (this.#ready.size > 0) this.#tick();
  }

  /** Loads the commands, and then calls back. */
  whenLoaded(callback: () => void): void {
    this.#loadingCalls ??= this.#loadCalls().catch(this.#deps.onFailure);
    this.#loadingCalls.then(() => this.#calls && callback()).catch(this.#deps.onFailure);
  }

  /** Tells the stage that a session was resumed or closed. */
  wake(session: Session): void {
    const backlog = this.#backlogs.get(session);
    if (backlog !== undefined) this.#markReady(backlog);
  }

  /**
   * Passes the session's requests that have not started through `route`, and keeps those that it
   * returns. A call has no effect until it finishes, so one that waits counts as not started.
   */
  reroute(session: Session, route: (frame: Uint8Array) => Uint8Array | undefined): void {
    const backlog = this.#backlogs.get(session);
    if (backlog === undefined) return;
    const queues = [...backlog.calls.values()].map(({ calls }) => calls);
    const frames = [...queues, backlog.frames].flatMap((queue) => queue.takeAll());
    if (session.principal.kind === 'client')
      for (const { bytes } of frames) backlog.receivedBytes -= bytes.length;
    for (const { bytes, arrivalMs } of frames) {
      shortenDeadlines(bytes, this.#deps.clock.nowMs() - arrivalMs);
      const local = route(bytes);
      if (local !== undefined && session.isOpen) this.#divert(session, local);
    }
    for (const waiter of backlog.waiters)
      waiter.untilBytes = Math.min(waiter.untilBytes, backlog.receivedBytes);
    this.#markReady(backlog);
  }

  /** The size of the leading requests that are for the core. It also reports malformed ones. */
  #plainLength(frame: Uint8Array): number {
    const { length } = frame;
    for (let at = 0; at + REQUEST_HEADER_BYTES <= length; ) {
      const opcode = frame[at + REQUEST_OPCODE_AT] as number;
      const isCandidate = opcode >= OP_CALL || frame[at + REQUEST_ENCODING_AT] === TYPE_SIBLINGS;
      if (isCandidate && this.#takes(frame, at, opcode)) return at;
      const size = u32At(frame, at);
      if (size < REQUEST_HEADER_BYTES) break;
      at += size;
    }
    return length;
  }

  /** With primaries, a read is taken to refuse it, and a replica makes no writes of its own. */
  #takes(frame: Uint8Array, at: number, opcode: number): boolean {
    const isTaken =
      (opcode >= OP_CALL && opcode <= OP_JOIN_SIBLINGS) ||
      opcode === OP_READ_CALL ||
      opcode === (this.#deps.view.hasPrimaries ? OP_GET : OP_MERGE);
    return isTaken && isWellFramed(frame, at);
  }

  #divert(session: Session, frame: Uint8Array): void {
    const backlog =
      this.#backlogs.get(session) ?? new Backlog(session, this.#deps.routes.generation());
    this.#backlogs.set(session, backlog);
    this.#markReady(backlog);
    backlog.frames.push(frame, this.#deps.clock.nowMs());
    if (session.principal.kind !== 'client') {
      while (this.#submitPlain(backlog)) this.#startBatch(backlog);
      return;
    }
    backlog.receivedBytes += frame.length;
    session.deferredBytes += frame.length;
    session.memory?.onBuffered(frame.length);
    const { bytes, length } = backlog.frames;
    if (bytes > this.#deps.maxPipelinedBytes && length > 1) session.overflow();
  }

  #markReady(backlog: Backlog): void {
    this.#ready.add(backlog);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#deps.timers.soon(() => this.#tick());
  }

  #tick(): void {
    for (let n = 0; n < BATCHES_PER_TICK && this.#ready.size > 0; n++) {
      const ready = this.#ready;
      this.#ready = new Set();
      for (const backlog of ready) this.#advance(backlog);
      this.#writer.flush();
      this.#deps.turns.flush();
    }
    this.#isScheduled = false;
    for (const backlog of this.#ready) this.#markReady(backlog);
  }

  #advance(backlog: Backlog): void {
    const { session, frames, responses, waiters } = backlog;
    const { executor } = this.#deps;
    if (responses.length > 0) executor.respond(session, Buffer.concat(responses.splice(0)));
    for (const queue of backlog.calls.values()) this.#awaitTurn(backlog, queue);
    if (backlog.running > 0 || responses.length > 0 || backlog.calls.size > 0) return;
    const hasMore = this.#submitPlain(backlog);
    session.deferredBytes = frames.bytes;
    const finishedBytes = backlog.receivedBytes - frames.bytes;
    while (waiters[0] && waiters[0].untilBytes <= finishedBytes) waiters.shift()?.callback();
    if (hasMore) this.#startInOrder(backlog);
    else {
      this.#backlogs.delete(session);
      this.#ready.delete(backlog);
    }
  }

  /** Queues the leading calls of the first frame that have one user. Returns their number. */
  #takeCalls(backlog: Backlog, { bytes, arrivalMs }: QueuedFrame, maxCount: number): number {
    const { session } = backlog;
    const user = session.isPeer ? forwardedUserOf(bytes, 0) : userOf(session.principal);
    let end = u32At(bytes, 0);
    let count = 1;
    for (; count < maxCount && isWellFramed(bytes, end); count++) {
      if (!isCall(bytes[end + REQUEST_OPCODE_AT] as number)) break;
      if (session.isPeer && forwardedUserOf(bytes, end) !== user) break;
      end += u32At(bytes, end);
    }
    this.#addCalls(backlog, user, backlog.take(end), arrivalMs);
    return count;
  }

  #addCalls(backlog: Backlog, user: string, requests: Uint8Array, arrivalMs: number): void {
    const { session } = backlog;
    const queue: UserCalls = backlog.calls.get(user) ?? {
      session,
      user,
      source: session,
      calls: new FrameQueue(),
      isWaiting: false,
      wake: () => this.wake(session),
      run: () => this.#runCalls(backlog, queue),
    };
    backlog.calls.set(user, queue);
    if (queue.calls.length === 0 && this.#calls !== undefined) this.#deps.turns.add(queue);
    queue.calls.push(requests, arrivalMs);
  }

  #awaitTurn(backlog: Backlog, queue: UserCalls): void {
    if (!backlog.session.isOpen) queue.calls.clear();
    if (queue.calls.length === 0) backlog.calls.delete(queue.user);
    else if (this.#calls === undefined)
      this.#loadingCalls ??= this.#loadCalls().catch(this.#deps.onFailure);
    else if (canRun(queue)) this.#deps.turns.add(queue);
  }

  /**
   * While calls wait for their turn, the lease may end, as after a freeze of the process. The core
   * would refuse them, whereas the router lets them wait for a master.
   */
  #followRoutes(backlog: Backlog): void {
    const { routes } = this.#deps;
    routes.refresh();
    if (backlog.routeGeneration === routes.generation()) return;
    backlog.routeGeneration = routes.generation();
    routes.reroute(backlog.session);
  }

  #runCalls(backlog: Backlog, queue: UserCalls): void {
    const { session, frames, calls } = backlog;
    if (canRun(queue)) this.#followRoutes(backlog);
    if (this.#calls === undefined || !canRun(queue)) return;
    const responses = this.#calls.run(queue);
    if (responses.length > 0) this.#deps.executor.respond(session, responses);
    // A connection that waits for room looks again after a response, which may precede `#advance`.
    if (session.principal.kind === 'client' && calls.size === 1 && queue.calls.length === 0)
      session.deferredBytes = frames.bytes;
    if (!queue.isWaiting) queue.wake();
  }

  async #loadCalls(): Promise<void> {
    const { callRunner } = this.#deps;
    const Runner = 'load' in callRunner ? await callRunner.load() : callRunner;
    this.#calls ??= new Runner(this.#deps);
    for (const backlog of this.#backlogs.values()) this.#markReady(backlog);
  }

  /** Submits the requests ahead of the next one for this stage. Returns false if there is none. */
  #submitPlain(backlog: Backlog): boolean {
    const { session, frames } = backlog;
    for (let frame = frames.peek(); frame !== undefined; frame = frames.peek()) {
      const length = this.#plainLength(frame.bytes);
      if (!session.isOpen) frames.clear();
      else if (length === 0 && frame.bytes.length > 0) return true;
      else this.#deps.executor.submit(session, backlog.take(length));
    }
    return false;
  }

  #startInOrder(backlog: Backlog): void {
    const { session } = backlog;
    const { executor } = this.#deps;
    const start = (): void => {
      backlog.running--;
      this.#startBatch(backlog);
      this.#markReady(backlog);
    };
    backlog.running++;
    if (session.hasFramesInExecutor) executor.run();
    if (session.hasFramesInExecutor)
      executor.whenExecuted(session, Number.POSITIVE_INFINITY, start);
    else start();
  }

  /** A batch has either calls or writes of siblings, because the two run independently. */
  #startBatch(backlog: Backlog): void {
    const isCalls = isCall(backlog.frames.peek()?.bytes[REQUEST_OPCODE_AT] ?? 0);
    for (let left = BATCH_REQUESTS; left > 0; ) {
      const frame = backlog.frames.peek();
      if (!frame?.bytes.length || this.#plainLength(frame.bytes) > 0) return;
      if (isCalls !== isCall(frame.bytes[REQUEST_OPCODE_AT] as number)) return;
      if (isCalls) left -= this.#takeCalls(backlog, frame, left);
      else {
        const request = backlog.take(u32At(frame.bytes, 0));
        this.#start(backlog, firstRequest(request), frame.arrivalMs);
        left--;
      }
    }
  }

  #start(backlog: Backlog, request: RequestReader, arrivalMs: number): void {
    const { id, opcode } = request;
    const done = (status: number): void => {
      backlog.running--;
      backlog.responses.push(responseMessage({ id, opcode, status }));
      this.#markReady(backlog);
    };
    backlog.running++;
    const { principal } = backlog.session;
    const update = this.#updateOf(backlog.session, request, arrivalMs);
    const isReplicated = principal.kind !== 'client';
    if (typeof update === 'number') done(update);
    else this.#writer.start({ key: request.key(), update, isReplicated, done });
  }

  /** Makes the checks that the core makes for other requests, in the same order. */
  #updateOf({ principal }: Session, request: RequestReader, arrivalMs: number): Update | number {
    const { view, clock } = this.#deps;
    const { opcode, flags, deadlineMs } = request;
    const status = request.validate();
    if (status !== STATUS.OK) return status;
    if ((requiredPermissions(opcode, flags) & ~principal.permissions) !== 0)
      return STATUS.FORBIDDEN;
    if (view.hasPrimaries) return STATUS.WRONG_STRATEGY;
    if (deadlineMs !== 0 && clock.nowMs() - arrivalMs > deadlineMs) return STATUS.TIMEOUT;
    return updateOf(this.#updateDeps, request);
  }
}
