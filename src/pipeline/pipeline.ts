/**
 * The request pipeline of one thread. Every protocol translates its requests to native frames and
 * submits them here, so authorization, routing, consistency levels and durability exist once.
 *
 *   authorize ▶ services ▶ coordinator ▶ executor ▶ acks ▶ hand-over ▶ fsync ▶ token ▶ session
 *   └──────── request stages ────────┘              └──────── response stages ─────┘
 *
 * Authorization always comes first and runs on the node that received the request: a forwarded
 * request reaches its owner with the permissions of a peer. The other stages are added with `use`,
 * and only if their feature is on. Frames and responses are passed as views, so a request that no
 * stage diverts allocates nothing here.
 *
 * Every frame for the executor, also from `submitLocal`, passes the stage for computed writes,
 * which runs CALLs and lets no MERGE of siblings reach the core without being joined.
 */

import { isInMask } from '../base/databases.js';
import { DEFAULT_WORK_LIMITS, WorkBudget, type WorkLimits } from '../base/workBudget.js';
import { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { ClientPrincipal, userOf } from '../security/clientPrincipal.js';
import {
  LOCAL_REPLICA,
  type Principal,
  RECORD_STREAM,
  UNAUTHENTICATED,
} from '../security/principal.js';
import type { Store } from '../store/store.js';
import type { Member } from '../topology/topology.js';
import {
  BatchApplier,
  type BatchApplierDeps,
  type BatchCallback,
  type BeforeBatchEnd,
} from './batchApplier.js';
import type { EngineOptions } from './callRunner.js';
import { Executor, type ExecutorDeps } from './executor.js';
import { FairQueue } from './fairQueue.js';
import { offerFrame } from './monitoring/monitoredFrames.js';
import type { StageWait } from './monitoring/threadDelays.js';
import { InboxRequests } from './requestStats/inboxRequests.js';
import { CopyBuffer } from './requestStats/pendingRequests.js';
import type { FailedRequest, RequestRecorder } from './requestStats/recorder.js';
import type { Protocol } from './requestStats/requestTable.js';
import { RequestTracker, type TrackerDeps } from './requestStats/requestTracker.js';
import { LOCAL_ROUTER, type Router } from './router.js';
import {
  FrameCall,
  type FrameCallback,
  LocalClient,
  type RecordedClient,
  type ResponseCallback,
} from './sessions/localClient.js';
import { Session } from './sessions/session.js';
import { SessionMemory, type SessionMemoryLimits } from './sessions/sessionMemory.js';
import type { TokenState } from './sessions/tokenState.js';
import { COUNTER, increment, type ThreadCounters } from './sharedState.js';
import { type Confirm, type Deliver, DIRECT, type Stage } from './stage.js';
import { authorize, filterScans, rejectLargeValues } from './stages/authorization.js';
import { ComputedWrites, type ComputedWritesDeps } from './stages/computedWrites.js';
import { refuseTaggedValues } from './stages/responses.js';
import { TagJudge } from './tags/tagJudge.js';

export interface PipelineDeps
  extends Omit<ExecutorDeps, 'deliver' | 'inboxRequests' | 'onExecuted' | 'onResumed' | 'tags'>,
    Pick<
      ComputedWritesDeps,
      | 'view'
      | 'isNodeBusy'
      | 'nextDot'
      | 'recordRefusal'
      | 'publisher'
      | 'scriptCache'
      | 'callRunner'
    > {
  readonly store: ComputedWritesDeps['store'] &
    BatchApplierDeps['store'] &
    Pick<Store, 'durableDatabases'>;
  /** The limits on all sessions together. */
  readonly budget?: SessionMemoryLimits | undefined;
  readonly work?: WorkLimits | undefined;
  readonly recorder?: RequestRecorder | undefined;
}

function toSession(session: Session, responses: Uint8Array, closeCode: number): boolean {
  const { scanScope } = session;
  session.tracker?.onResponses(responses);
  return session.deliver(scanScope ? filterScans(responses, scanScope) : responses, closeCode);
}

export class Pipeline {
  /** For the Redis port, which runs commands and transactions itself where it can. */
  readonly engineOptions: EngineOptions;
  readonly turns: FairQueue;
  readonly tagJudge: TagJudge;
  /** In a cluster, `buildPipeline` replaces it with the stage that routes requests. */
  router: Router = LOCAL_ROUTER;
  /** Whether the socket of one of this thread's links to its peers takes no more bytes. */
  isLinkFull = (): boolean => false;
  /** In a cluster, it takes the frames of a `RECORD_STREAM` in place of the request stages. */
  receiveRecords: ((session: Session, frame: Uint8Array) => void) | undefined;
  readonly #executor: Executor;
  readonly #computed: ComputedWrites;
  readonly #batches: BatchApplier;
  readonly #store: PipelineDeps['store'];
  readonly #maxValueBytes: number;
  readonly #work: WorkLimits;
  readonly #counters: ThreadCounters;
  readonly memory: SessionMemory | undefined;
  /** Absent if requests are not recorded. */
  readonly #tracking: TrackerDeps | undefined;
  readonly #stages: Stage[] = [];
  readonly #requestStages: Stage[] = [];
  readonly #confirmingStages: Stage[] = [];
  readonly #executedHooks: (() => void)[] = [];
  readonly #accessHooks: ((session: Session, nowMs: number) => number)[] = [];
  /** The response stages in order, followed by the session. */
  readonly #responsePath: Deliver[] = [toSession];
  #localClient: LocalClient | undefined;
  /** The stage that waits for the data log, if there is one. */
  #logStage: Stage | undefined;
  /** The stage that gives writes to the kernel, if the node has a log or can have peers. */
  #handOverStage: Stage | undefined;

  constructor(deps: PipelineDeps) {
    this.memory = deps.budget && new SessionMemory(deps.budget, deps.timers, () => this.sessions);
    this.#work = deps.work ?? DEFAULT_WORK_LIMITS;
    this.engineOptions = { ...deps, work: this.#work };
    this.turns = new FairQueue(deps.clock, deps.timers, (source, durationMs) => {
      const isClient = source instanceof Session && source.principal.kind !== 'node';
      if (isClient) deps.recorder?.delays.onBlocked(durationMs, source);
    });
    this.#store = deps.store;
    this.#maxValueBytes = deps.store.geometry.maxValueBytes;
    this.#counters = deps.counters;
    const { recorder } = deps;
    this.#tracking = recorder && {
      recorder,
      inbox: new InboxRequests(recorder, deps.lane),
      buffer: new CopyBuffer(() => this.sessions.map((session) => session?.tracker?.pending)),
    };
    const routes: ComputedWritesDeps['routes'] = {
      generation: () => this.router.routeGeneration,
      refresh: () => this.router.refreshRoutes(),
      reroute: (session) => this.#reroute(session),
    };
    const tagJudge = new TagJudge(this, deps.timers);
    this.tagJudge = tagJudge;
    this.#executor = new Executor({
      ...deps,
      tags: { judge: tagJudge, routes, view: deps.view },
      inboxRequests: this.#tracking?.inbox,
      deliver: this.#responsePathFrom(0),
      onResumed: (session) => this.#computed.wake(session),
      onExecuted: () => {
        for (const executed of this.#executedHooks) executed();
      },
    });
    const executor = this.#executor;
    const onCalled: ComputedWritesDeps['onCalled'] = (session, id, changes) => {
      for (const stage of this.#stages) stage.called?.(session, id, changes);
    };
    const onPartsWritten: ComputedWritesDeps['onPartsWritten'] = (session, id, proceed) => {
      const pacer = this.#stages.find((stage) => stage.partsWritten !== undefined);
      if (pacer === undefined) deps.timers.soon(proceed);
      else pacer.partsWritten?.(session, id, proceed);
    };
    const shared = { ...deps, executor, onCalled, turns: this.turns, work: this.#work };
    this.#computed = this.use(
      (deliver) => new ComputedWrites({ ...shared, onPartsWritten, routes, tagJudge, deliver }),
    );
    this.#batches = this.use(() => new BatchApplier(shared));
  }

  /**
   * Appends a stage; requests and responses pass the stages in the order in which they were added.
   * A stage that has a `response` method hands responses on by calling `next`.
   */
  use<S extends Stage>(create: (next: Deliver) => S): S {
    const path = this.#responsePath;
    const stage = create(this.#responsePathFrom(path.length));
    this.#stages.push(stage);
    if (stage.executed !== undefined) this.#executedHooks.push(stage.executed.bind(stage));
    if (stage.directAccess !== undefined) this.#accessHooks.push(stage.directAccess.bind(stage));
    if (stage.whenLogged !== undefined) this.#logStage = stage;
    if (stage.handOver !== undefined) this.#handOverStage = stage;
    if (stage.confirmDirect !== undefined) this.#confirmingStages.push(stage);
    if (stage.request !== undefined) this.#requestStages.push(stage);
    if (stage.response !== undefined) path.splice(-1, 0, stage.response.bind(stage));
    return stage;
  }

  #responsePathFrom(index: number): Deliver {
    const path = this.#responsePath;
    return (session, responses, closeCode) =>
      (path[index] as Deliver)(session, responses, closeCode);
  }

  /** Tells a stage what a CALL does. */
  get calls(): Pick<
    ComputedWrites,
    'keysOf' | 'hasOnlyKey' | 'isPlain' | 'isBlind' | 'isRepeatable' | 'whenLoaded'
  > {
    return this.#computed;
  }

  /** True when no request is queued for the core. */
  get idle(): boolean {
    return this.#executor.idle;
  }

  /** True when every submitted request has been executed and its response delivered. */
  get done(): boolean {
    return this.#executor.done && this.#stages.every(({ idle }) => idle !== false);
  }

  /** The open sessions by slot, with gaps. */
  get sessions(): readonly (Session | undefined)[] {
    return this.#executor.sessions;
  }

  open(session: Session): void {
    const { protocol } = session;
    session.memory = this.memory;
    if (protocol !== undefined && this.#tracking !== undefined)
      session.tracker = new RequestTracker(this.#tracking, protocol, session);
    this.#executor.open(session);
  }

  /** Drops the session's queued frames. Those already in the inbox run without a response. */
  close(session: Session): void {
    session.tracker?.onClose();
    session.tracker = undefined;
    this.#executor.close(session);
    this.#computed.wake(session);
    for (const stage of this.#requestStages) stage.close?.(session);
  }

  /**
   * Takes a frame of whole requests. The bytes are copied if they are needed after the call. With
   * `isRateCounted`, the requests belong to a command that the rate limits have already admitted.
   */
  submit(session: Session, frame: Uint8Array, isRateCounted = false): void {
    if (session.principal === RECORD_STREAM) {
      this.receiveRecords?.(session, frame);
      return;
    }
    const { tracker } = session;
    const inbox = tracker && !session.isPeer ? this.#tracking?.inbox : undefined;
    if (tracker) inbox?.onArrival(tracker, frame, this.#executor.tickMs);
    if (inbox) this.showToMonitor(session, frame);
    let allowed = authorize(session, frame, isRateCounted);
    const hasPeers = this.router !== LOCAL_ROUTER;
    if (allowed !== undefined && allowed.length > this.#maxValueBytes && hasPeers)
      allowed = rejectLargeValues(session, allowed, this.#maxValueBytes);
    const local = this.#runRequestStages(session, allowed);
    // The other protocols submit from within deliveries, and expect no response before they return.
    if (local !== undefined) this.submitLocal(session, local, session.protocol === 'websocket');
    inbox?.copyArriving();
  }

  /**
   * Like `submit`, for CALLs without a level, a deadline or fields, in a session without a
   * `protocol`. Under this generation of its routes, the router has named `peer` for all of them.
   * The frame must not change until each has its response.
   */
  submitForPeer(session: Session, frame: Uint8Array, peer: Member, generation: number): void {
    const allowed = authorize(session, frame);
    if (!allowed || this.router.relayCalls(session, allowed, peer, generation)) return;
    const local = this.#runRequestStages(session, allowed);
    if (local !== undefined) this.submitLocal(session, local);
  }

  /** `submit` does this for a session with a `protocol`. */
  showToMonitor(client: Pick<Session, 'protocol' | 'label' | 'principal'>, frame: Uint8Array) {
    const monitor = this.#tracking?.recorder.monitor;
    if (!monitor?.hasViewers() || client.principal === UNAUTHENTICATED) return;
    if (client.protocol)
      offerFrame(monitor, { protocol: client.protocol, label: client.label }, frame);
  }

  /**
   * `DIRECT` bits: the Redis commands that the session may now run in the core, outside a delivery
   * and once it has no unexecuted frames. `onDirectWrites` must follow.
   */
  directAccess(session: Session, nowMs: number): number {
    let access: number = DIRECT.all;
    for (const accessOf of this.#accessHooks) access &= accessOf(session, nowMs);
    return access;
  }

  /** Wakes the log and the replicator. */
  onDirectWrites(): void {
    this.#executor.afterDirectUse();
  }

  /** Must precede the replies to direct writes. If false, they wait for `whenHandedOver`. */
  handOver(): boolean {
    return this.#handOverStage?.handOver?.() ?? true;
  }

  whenHandedOver(done: Confirm): void {
    this.#handOverStage?.whenHandedOver?.(done);
  }

  /** Whether the replies to direct writes in a database must wait for `confirmDirect`. */
  needsConfirmation(database: number): boolean {
    return this.#confirmingStages.length > 0 && isInMask(this.#store.durableDatabases, database);
  }

  /** Follows `onDirectWrites`. Calls back once all stages have, with the first failure if any. */
  confirmDirect(session: Session, database: number, done: Confirm): void {
    let left = this.#confirmingStages.length;
    let result: number = STATUS.OK;
    const onConfirmed: Confirm = (status, waitedFor) => {
      result ||= status;
      if (--left === 0) done(result, waitedFor);
    };
    for (const stage of this.#confirmingStages)
      stage.confirmDirect?.(session, database, onConfirmed);
  }

  /**
   * Calls back, in order and possibly at once, when the data log has all that this thread has
   * written to durable databases or seen in them: in the kernel, or as the fsync policy demands.
   */
  whenLogged(done: Confirm): void {
    if (this.#logStage === undefined) done(STATUS.OK);
    else this.#logStage.whenLogged?.(done);
  }

  /** A new budget for work that a protocol or a service does for one request of `principal`. */
  budgetFor(principal: Principal): WorkBudget {
    const isClient = principal instanceof ClientPrincipal;
    return new WorkBudget(this.#work, isClient ? principal.privileges.maxWork : undefined);
  }

  /**
   * Runs a synchronous task that may be costly in a fair turn, and charges its work to `budget`.
   * `source` stands for the connection. Rejects with `OverBudgetError` or what the task throws.
   */
  runInTurn<T>(
    principal: Principal,
    source: object,
    task: () => T,
    budget = this.budgetFor(principal),
  ): Promise<T> {
    return this.turns.run(userOf(principal), source, () => budget.run(task));
  }

  /** Counts a client's request that has failed before it could be submitted. */
  recordFailure(protocol: Protocol, request: FailedRequest, status: number): void {
    this.#tracking?.recorder.countFailure(protocol, request, status);
  }

  /** A write to the data log has blocked the thread, and with it the responses of this tick. */
  recordDiskStall(durationMs: number): void {
    if (this.#tracking === undefined) return;
    const { recorder, inbox } = this.#tracking;
    recorder.delays.onBlocked(durationMs);
    inbox.endMs = recorder.clock.monotonicMs();
  }

  recordLogin(protocol: Protocol, status: number): void {
    this.#tracking?.recorder.countLogin(protocol, status);
  }

  /** Counts a request that has exceeded its budget, and audits it if there is access control. */
  recordOverBudget(principal: Principal, action: string | undefined): void {
    if (principal instanceof ClientPrincipal) principal.recordRefusal('work', action);
    else increment(this.#counters, COUNTER.refused_work);
  }

  /** Executes a frame on this node's store. Only the core's permission mask checks it. */
  submitLocal(session: Session, frame: Uint8Array, mayRespond = false): void {
    this.#logStage?.submitted?.(session, frame);
    this.#computed.submit(session, frame, mayRespond);
  }

  /** Has the core apply whole records from a `RECORD_STREAM`. */
  submitRecords(session: Session, records: Uint8Array): void {
    this.#executor.submit(session, records);
  }

  /** See `Executor.whenExecuted`. */
  whenExecuted(session: Session, deadlineMs: number, callback: () => void): void {
    this.#computed.whenExecuted(session, deadlineMs, callback);
  }

  #runRequestStages(session: Session, authorized: Uint8Array | undefined, isEarlier = false) {
    let rest = authorized;
    const stages = this.#requestStages;
    for (let n = 0; n < stages.length && rest !== undefined; n++) {
      rest = (stages[n] as Stage).request?.(session, rest, isEarlier);
    }
    return rest;
  }

  /**
   * Submits one request in a session of its own, for protocols without connection state.
   * `callback` gets a view that is valid only during the call. Returns a function that cancels it.
   * The request is recorded only if it has a `client`.
   */
  call(
    principal: Principal,
    request: Uint8Array,
    callback: (response: ResponseReader, waitedFor?: StageWait) => void,
    tokenState?: TokenState,
    client?: RecordedClient,
    routesToMaster = false,
  ): () => void {
    const respond = (responses: Uint8Array): void => {
      const response = new ResponseReader();
      response.reset(responses);
      if (!response.next()) return;
      this.close(session);
      callback(response, session.waitedFor);
    };
    const session = new FrameCall(principal, respond, client);
    session.tokenState = tokenState;
    session.routesToMaster = routesToMaster;
    this.open(session);
    this.submit(session, request);
    return () => this.close(session);
  }

  /** Executes one request on this node's store as a replica would; the callback runs later. */
  callLocal(request: Uint8Array, callback: ResponseCallback): void {
    if (this.#localClient === undefined) {
      this.#localClient = new LocalClient(LOCAL_REPLICA);
      this.open(this.#localClient);
    }
    this.submitLocal(this.#localClient, this.#localClient.expect(request, callback));
  }

  /**
   * Like `callLocal`, for a frame whose requests keep their ids. The caller must call the returned
   * function once it has all responses, or wants no more of them.
   */
  callLocalFrame(
    frame: Uint8Array,
    callback: FrameCallback,
    principal: Principal = LOCAL_REPLICA,
  ): () => void {
    const session = new FrameCall(principal, callback);
    this.open(session);
    this.submitLocal(session, frame);
    return () => this.close(session);
  }

  /**
   * Applies a peer's MERGEs and CLEARs of durable databases as one batch, after the earlier ones.
   * The frame must not change until the callback, which runs later and does not wait for the log.
   */
  applyBatch(frame: Uint8Array, callback: BatchCallback, beforeEnd?: BeforeBatchEnd): void {
    this.#batches.apply(frame, callback, beforeEnd);
  }

  /** Passes responses that did not come from the local core through the response stages. */
  respond(session: Session, responses: Uint8Array): void {
    this.#executor.respond(session, responses);
  }

  /**
   * Like `respond`, without a wait for this node's data log: for the results of requests that a
   * peer or `callLocal` has run, which have had that wait.
   */
  relay(session: Session, responses: Uint8Array): void {
    session.relayedResponses = session.mayHaveNearCache ? refuseTaggedValues(responses) : responses;
    session.waitedFor = 'peer';
    this.respond(session, session.relayedResponses);
    session.relayedResponses = undefined;
  }

  /** Executes the queued requests now instead of at the end of the event loop iteration. */
  flush(): void {
    this.#executor.run();
  }

  /** Like `flush`, and also runs a tick's share of the queued calls. */
  runQueued(): void {
    this.#computed.flush();
    if (!this.idle) this.flush();
  }

  resume(session: Session): void {
    this.#executor.resume(session);
  }

  /**
   * Routes the frames of paused sessions and of the stage for computed writes again after a
   * change of the cluster: they may have waited for long, and belong on other nodes now.
   */
  reroute(): void {
    for (const session of [...this.sessions]) if (session !== undefined) this.#reroute(session);
  }

  #reroute(session: Session): void {
    if (session.principal.kind === 'node' || session.principal === RECORD_STREAM) return;
    session.reroutes++;
    const isEarlier = session.forwardedBytes > 0;
    const route = (frame: Uint8Array) => this.#runRequestStages(session, frame, isEarlier);
    this.#executor.held.reroute(session, route);
    const { paused, queue } = session.execution;
    for (const { bytes, arrivalMs } of paused ? queue.takeAll() : []) {
      const local = route(bytes);
      if (local !== undefined && session.isOpen) queue.push(local, arrivalMs);
    }
    this.#computed.reroute(session, route);
  }

  stop(): void {
    for (const stage of this.#stages) stage.stop?.();
  }
}
