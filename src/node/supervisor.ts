/**
 * Starts the I/O threads and restarts those that fail. A failed thread is detached from the
 * listener, closes its sockets and is terminated. Only after its `exit` event does the main thread
 * recover its lane and start a replacement on it. The other threads keep serving throughout.
 *
 *   starting ─ready─▶ serving ─failed─▶ detached ─closed─▶ terminated ─exit─▶ recovered ─▶ starting
 *                        └────drain───▶ drained ─close─▶ closed ─▶ terminated
 *
 * A thread that stops answering pings is stuck: it gets no new sockets, and the node reports itself
 * as not live until the thread answers again. A failed thread that is also stuck can never be
 * replaced, so the node exits.
 *
 * A stuck thread is not terminated: it may only be slow, and terminating one with open sockets of
 * uWebSockets.js aborts the process. Pings are counted instead of time, so that a paused process
 * has no stuck thread.
 */

import { type MessagePort, Worker } from 'node:worker_threads';
import type { AdminFailure, AdminRequest } from '../admin/operations.js';
import { backoffMs } from '../base/backoff.js';
import { messageOf } from '../base/errors.js';
import { exitWithoutThreads } from '../base/exit.js';
import { ignore } from '../base/ignore.js';
import type { Logger } from '../base/logger.js';
import { bundleEntry } from '../base/packageRoot.js';
import { systemTimers } from '../base/timers.js';
import { type SharedClusterState, serializeClusterState } from '../cluster/sharedClusterState.js';
import type { LogLink } from '../pipeline/executor.js';
import { COUNTER } from '../pipeline/sharedState.js';
import { StatusError } from '../protocol/errors.js';
import { STATUS } from '../protocol/status.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import type { Listener, ListenerName } from '../server/listeners/listener.js';
import type { DrainScope, ServerThread } from '../server/serverThread.js';
import type { Broker, BrokerLink } from '../services/pubsub/broker.js';
import type { ConnectStrong, SubmitStrong } from '../strong/keyspace.js';
import { Heartbeats } from './heartbeats.js';
import type { NodeSecurity } from './nodeSecurity.js';
import type { PortListeners } from './portListeners.js';
import type {
  FromIoThread,
  IoThreadData,
  IoThreadRole,
  Question,
  ToIoThread,
} from './threadMessages.js';
import { createViewUpdate } from './threadMessages.js';
import type { PortTargets } from './threadPorts.js';

export interface SupervisorDeps {
  /** The main thread's. Its limits change in place, and a thread starts with a copy of them. */
  readonly main: ServerThread;
  readonly security: NodeSecurity;
  readonly listenerName: ListenerName;
  readonly listener: Pick<Listener, 'attach' | 'detach'>;
  /** Absent if no protocol has a port of its own. */
  readonly ports: PortListeners | undefined;
  /** Absent without TLS. A thread starts with the credentials that are current at that time. */
  readonly tls?: { readonly current: TlsCredentials } | undefined;
  /** Absent on a standalone node. */
  readonly clusterState: SharedClusterState | undefined;
  readonly connectStrong: ConnectStrong;
  readonly broker: Broker;
  readonly changeRing: SharedArrayBuffer;
  readonly log: Logger;
  /** The data log, if persistence is on. */
  readonly dataLog: LogLink | undefined;
  readonly threadTimeoutMs: number;
  /** Called if a failed thread cannot be replaced. The node must shut down. */
  readonly onFatal: (error: Error) => void;
}

/**
 * Size of V8's young generation. Nearly all objects die immediately, but by default V8 grows it to
 * 48 MiB and never shrinks it.
 */
const YOUNG_GENERATION_MB = 12;
/** Restart backoff. It doubles until a thread starts successfully. */
const MIN_BACKOFF_MS = 10;
const MAX_BACKOFF_MS = 5000;
/** Below the timeout of the admin RPC, so that a stuck thread does not hide the whole node. */
const INSPECT_TIMEOUT_MS = 1500;

interface Thread {
  readonly lane: number;
  readonly worker: Worker;
  readonly submitStrong: SubmitStrong;
  readonly broker: BrokerLink;
  /** Set once the thread is ready. */
  targets: { readonly main: MessagePort; readonly ports: PortTargets } | undefined;
  /** Whether the listeners hand it sockets. */
  isAttached: boolean;
  /** Why it has failed, if it has. */
  failure: string | undefined;
  drained: boolean;
  /** It runs no more code, but has not always exited. */
  isTerminated: boolean;
  /** The `limits` messages that it has yet to apply. */
  pendingLimits: number;
}

/** A terminated thread exits only after its name lookups, which a silent resolver prolongs. */
const EXIT_WAIT_MS = 1000;

/** Node's exit terminates and joins all threads, which with a stuck one would abort or hang. */
function exitWithStuckThread(code: number): void {
  exitWithoutThreads(code);
  process.kill(process.pid, 'SIGKILL');
}

/**
 * Creates a worker that loads its code at once, and then waits for a `Supervisor` to start it. An
 * error before that is ignored, because the supervisor replaces the worker and reports the next.
 */
export function createIoWorker({ lane, listener, protocols }: IoThreadRole): Worker {
  const workerData: IoThreadRole = { lane, listener, protocols };
  return new Worker(bundleEntry('io'), {
    workerData,
    name: `orlop-io-${lane}`,
    // Workers must not inherit the host program's flags, such as a loader or --eval.
    execArgv: [],
    resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
  }).on('error', ignore);
}

export class Supervisor {
  readonly #deps: SupervisorDeps;
  readonly #threads = new Map<number, Thread>();
  /** The callbacks that wait for reports, by id. */
  readonly #inspections = new Map<number, (report: unknown) => void>();
  /** By lane, so that replacements which keep failing to start count too. */
  readonly #stuckLanes = new Set<number>();
  #heartbeats: Heartbeats | undefined;
  #nextInspection = 0;
  #starting = false;
  #stopping = false;
  #lastFailure = 'see the log for the cause';
  #failedStarts = 0;
  readonly #waiters: (() => void)[] = [];

  constructor(deps: SupervisorDeps) {
    this.#deps = deps;
    const { view, clusterKeys: keys } = deps.main;
    keys?.onChange(() => this.#broadcast({ kind: 'keys', keys: keys.all }));
    deps.security.onChange((policy) => this.#broadcast({ kind: 'policy', policy }));
    const sendView = (withTopology: boolean): void =>
      this.#broadcast({ kind: 'cluster', update: createViewUpdate(view, withTopology) });
    view.onTopology(() => sendView(true));
    view.onLiveness(() => sendView(false));
  }

  /**
   * Starts the workers on the lanes from 1, and waits until all serve. Throws if one fails.
   */
  async start(workers: readonly Worker[]): Promise<void> {
    const count = workers.length;
    this.#starting = true;
    for (const [at, worker] of workers.entries()) this.#spawn(at + 1, worker);
    await this.#waitUntil(() => this.#serving.length === count || this.#threads.size < count);
    this.#starting = false;
    if (this.#threads.size < count)
      throw new Error(`an I/O thread failed to start: ${this.#lastFailure}`);
    if (count === 0) return;
    this.#heartbeats = new Heartbeats({
      count,
      timeoutMs: this.#deps.threadTimeoutMs,
      timers: this.#deps.main.timers,
      ping: (lane) => this.#postToLane(lane, { kind: 'ping' }),
      onTimeout: (lane) => this.#onTimeout(lane),
    });
  }

  get #serving(): Thread[] {
    return [...this.#threads.values()].filter(({ isAttached }) => isAttached);
  }

  get #responsive(): Thread[] {
    return [...this.#threads.values()].filter(({ lane }) => !this.#stuckLanes.has(lane));
  }

  #spawn(lane: number, early?: Worker): void {
    const { main, security, dataLog, clusterState } = this.#deps;
    const log = dataLog && {
      walState: dataLog.walState.buffer,
      secrets: dataLog.secrets,
      tier: dataLog.tier,
    };
    const broker = this.#deps.broker.connect(
      (message) => this.#post(thread, { kind: 'pubsub', message }),
      lane,
    );
    const data: IoThreadData = {
      store: main.store.handle,
      lane,
      listener: this.#deps.listenerName,
      protocols: this.#deps.ports?.threadProtocols ?? [],
      tls: this.#deps.tls?.current,
      sharedState: main.sharedState.buffer,
      interest: broker.interest.buffer,
      changeRing: this.#deps.changeRing,
      limits: main.limits,
      security: security.state,
      log,
      clusterState: clusterState && serializeClusterState(clusterState),
    };
    // An early worker that has ended has no id. Its exit event is past, so it is replaced here.
    const worker = early !== undefined && early.threadId > 0 ? early : createIoWorker(data);
    worker.postMessage(data);
    const submitStrong = this.#deps.connectStrong((bytes) =>
      this.#post(thread, { kind: 'strong', bytes }),
    );
    const thread: Thread = {
      lane,
      worker,
      submitStrong,
      broker,
      targets: undefined,
      isAttached: false,
      failure: undefined,
      drained: false,
      isTerminated: false,
      pendingLimits: 0,
    };
    this.#threads.set(lane, thread);
    worker.on('message', (message: FromIoThread) => this.#receive(thread, message));
    worker.on('error', (error) => this.#onFailure(thread, messageOf(error), error.stack));
    worker.on('exit', broker.close);
    worker.on('exit', () => this.#onExit(thread));
  }

  #receive(thread: Thread, message: FromIoThread): void {
    if (message.kind === 'strong') thread.submitStrong(message.bytes);
    else if (message.kind === 'pubsub') thread.broker.send(message.message);
    else if (message.kind === 'ready') this.#onReady(thread, message.target, message.portTargets);
    else if (message.kind === 'adminRequest')
      this.#handleAdmin(thread, message.id, message.request);
    else if (message.kind === 'failed') this.#onFailure(thread, message.reason, message.stack);
    else if (message.kind === 'audit') this.#deps.security.writeAudit(message.event);
    else if (message.kind === 'backupFailed')
      this.#deps.log.warn({ reason: message.reason }, 'aborted a backup');
    else if (message.kind === 'report') this.#inspections.get(message.id)?.(message.report);
    else if (message.kind === 'pong') this.#onHeartbeat(thread);
    else if (message.kind === 'limitsApplied') thread.pendingLimits--;
    else if (message.kind === 'drained') thread.drained = true;
    else {
      thread.isTerminated = true;
      void thread.worker.terminate();
    }
    this.#notify();
  }

  #onReady(thread: Thread, target: MessagePort, portTargets: PortTargets): void {
    thread.targets = { main: target, ports: portTargets };
    this.#post(thread, { kind: 'cluster', update: createViewUpdate(this.#deps.main.view, true) });
    this.#failedStarts = 0;
    this.#onHeartbeat(thread);
    this.#attach(thread);
    this.#deps.log.debug({ lane: thread.lane }, 'I/O thread ready');
  }

  /**
   * Calls a method of the main thread and of the serving threads, and collects their reports. A
   * thread that does not respond in time is omitted, but still acts.
   */
  async askAll<Name extends Question>(name: Name, arg: Parameters<ServerThread[Name]>[0]) {
    const reports = await this.#collect(name, arg, INSPECT_TIMEOUT_MS);
    return reports.filter((it) => it !== undefined) as ReturnType<ServerThread[Name]>[];
  }

  /**
   * Like `askAll`, for a reply that must be complete. It waits for a busy thread until that counts
   * as stuck, and then rejects with `StatusError`.
   */
  async askEvery<Name extends Question>(name: Name, arg: Parameters<ServerThread[Name]>[0]) {
    const reports = await this.#collect(name, arg, this.#deps.threadTimeoutMs);
    if (reports.includes(undefined))
      throw new StatusError(STATUS.OUTCOME_UNKNOWN, 'an I/O thread has not responded');
    return reports as ReturnType<ServerThread[Name]>[];
  }

  async #collect(name: Question, arg: unknown, timeoutMs: number): Promise<unknown[]> {
    const own = this.#deps.main[name](arg as never);
    const others = this.#serving.map((thread) => this.#ask(thread, name, arg, timeoutMs));
    return [own, ...(await Promise.all(others))];
  }

  #ask(thread: Thread, name: Question, arg: unknown, timeoutMs: number): Promise<unknown> {
    const id = this.#nextInspection++;
    return new Promise((resolve) => {
      const finish = (report?: unknown): void => {
        timer.cancel();
        this.#inspections.delete(id);
        resolve(report);
      };
      const timer = this.#deps.main.timers.after(timeoutMs, finish);
      this.#inspections.set(id, finish);
      this.#post(thread, { kind: 'ask', id, name, arg });
    });
  }

  /**
   * Resolves once all threads have the current limits. A stuck thread is not waited for, and
   * applies them when it runs again.
   */
  async sendLimits(): Promise<void> {
    for (const thread of this.#threads.values()) thread.pendingLimits++;
    this.#broadcast({ kind: 'limits', limits: this.#deps.main.limits });
    await this.#waitUntil(() => this.#responsive.every(({ pendingLimits }) => pendingLimits === 0));
  }

  /** Makes all threads use `tls` for new connections. */
  replaceTls(tls: TlsCredentials): void {
    this.#broadcast({ kind: 'tls', tls });
  }

  #handleAdmin(thread: Thread, id: number, { name, args }: AdminRequest): void {
    this.#deps.main.handleAdmin(name, args).then(
      (result) => this.#post(thread, { kind: 'adminResponse', id, response: { result } }),
      ({ status, code, message }: AdminFailure) =>
        this.#post(thread, { kind: 'adminResponse', id, response: { status, code, message } }),
    );
  }

  #post(thread: Thread, message: ToIoThread): void {
    thread.worker.postMessage(message);
  }

  #postToLane(lane: number, message: ToIoThread): void {
    this.#threads.get(lane)?.worker.postMessage(message);
  }

  #broadcast(message: ToIoThread): void {
    for (const thread of this.#threads.values()) this.#post(thread, message);
  }

  #onFailure(thread: Thread, reason: string, stack: string | undefined): void {
    if (thread.failure !== undefined) return;
    const { log, main } = this.#deps;
    thread.failure = reason;
    this.#lastFailure = reason;
    log.error({ lane: thread.lane, reason, stack }, 'I/O thread failed; restarting it');
    main.count('threadFailures');
    // A serving or stuck thread gets a whole timeout to close its sockets.
    if (thread.targets !== undefined) this.#heartbeats?.reset(thread.lane);
    this.#detach(thread);
    this.#post(thread, { kind: 'close' });
  }

  #onHeartbeat(thread: Thread): void {
    const { lane, failure } = thread;
    if (failure !== undefined) return;
    this.#heartbeats?.reset(lane);
    if (!this.#stuckLanes.delete(lane)) return;
    this.#deps.log.info({ lane }, 'I/O thread responds again');
    this.#attach(thread);
    this.#publishCounts();
  }

  #onTimeout(lane: number): void {
    const { log, threadTimeoutMs: timeoutMs, onFatal } = this.#deps;
    const thread = this.#threads.get(lane);
    if (!this.#stuckLanes.has(lane))
      log.error({ lane, timeoutMs }, 'I/O thread stuck; failing health checks until it responds');
    this.#stuckLanes.add(lane);
    if (thread !== undefined) this.#detach(thread);
    this.#publishCounts();
    this.#notify();
    if (thread?.failure === undefined || this.#stopping) return;
    onFatal(new Error(`I/O thread ${lane} has failed and does not stop: ${thread.failure}`));
  }

  /** Does nothing unless the thread is fit to serve. */
  #attach(thread: Thread): void {
    const { lane, targets, isAttached, failure } = thread;
    if (targets === undefined || isAttached || failure !== undefined) return;
    if (this.#stopping || this.#stuckLanes.has(lane)) return;
    thread.isAttached = true;
    this.#deps.listener.attach(targets.main);
    this.#deps.ports?.attach(targets.ports);
    this.#publishCounts();
  }

  #detach(thread: Thread): void {
    if (thread.targets === undefined || !thread.isAttached) return;
    thread.isAttached = false;
    this.#deps.listener.detach(thread.targets.main);
    this.#deps.ports?.detach(thread.targets.ports);
    this.#publishCounts();
  }

  #publishCounts(): void {
    const { sharedState, counters } = this.#deps.main;
    counters[COUNTER.stuckThreads] = this.#stuckLanes.size;
    counters[COUNTER.unavailableThreads] = sharedState.lanes - 1 - this.#serving.length;
  }

  #onExit(thread: Thread): void {
    this.#detach(thread);
    this.#threads.delete(thread.lane);
    const { main } = this.#deps;
    main.sharedState.releaseLane(thread.lane);
    // The thread may have left half a commit in the file, which only a new start can remove.
    if (main.log?.walState.activeFile.isLockedBy(thread.lane))
      main.fail(new Error('an I/O thread has ended while it wrote to the data log'));
    // It may also have moved some positions past entries that no follower will get.
    if (main.progress?.delegation.isCutting(thread.lane))
      main.fail(new Error('an I/O thread has ended while it replicated a durable database'));
    // Frees the locks and memory that the dead thread's lane still holds in the store.
    main.guard(() => main.lane.recoverLane(thread.lane, main.clock.nowMs()));
    this.#notify();
    if (this.#stopping || this.#starting) return;
    main.timers.after(backoffMs(this.#failedStarts++, MIN_BACKOFF_MS, MAX_BACKOFF_MS), () => {
      if (!this.#stopping) this.#spawn(thread.lane);
    });
  }

  /** Drains every thread for at most `drainMs`, closing the connections in `scope`. */
  async drain(drainMs: number, scope: DrainScope): Promise<void> {
    this.#stopping = true;
    for (const thread of this.#threads.values()) thread.drained = false;
    this.#broadcast({ kind: 'drain', drainMs, scope });
    await this.#waitUntil(() => this.#responsive.every(({ drained }) => drained));
  }

  /** Returns false if a stuck thread is left, which may still change the store. */
  async close(): Promise<boolean> {
    this.#stopping = true;
    for (const thread of this.#threads.values()) {
      this.#detach(thread);
      this.#post(thread, { kind: 'close' });
    }
    await this.#waitUntil(() => this.#responsive.every(({ isTerminated }) => isTerminated));
    this.#heartbeats?.stop();
    const isStuck = this.#responsive.length < this.#threads.size;
    const exited = this.#waitUntil(() => this.#responsive.length === 0);
    await new Promise<void>((resolve) => {
      const timer = systemTimers.after(EXIT_WAIT_MS, resolve);
      void exited.then(() => timer.cancel()).then(resolve);
    });
    if (this.#threads.size === 0) return true;
    for (const { worker } of this.#threads.values()) worker.unref();
    const exit = isStuck ? exitWithStuckThread : exitWithoutThreads;
    process.once('exit', exit);
    if (!isStuck) void exited.then(() => process.off('exit', exit));
    return !isStuck;
  }

  /** Makes the thread on `lane` fail, for tests. */
  injectFailure(lane: number): void {
    this.#postToLane(lane, { kind: 'fail', reason: 'injected failure' });
  }

  async #waitUntil(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  #notify(): void {
    while (this.#waiters.length > 0) this.#waiters.shift()?.();
  }
}
