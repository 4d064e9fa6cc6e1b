/**
 * An I/O thread. It opens its lane and an app without a listen socket, reports that it is ready,
 * and serves the sockets handed to it.
 *
 * On failure it must not simply exit: a thread that exits with open uWebSockets.js sockets crashes
 * the whole process. Instead it stops executing, reports the failure, waits until the main thread
 * stops handing it sockets, closes its app, and is then terminated.
 */

import type { MessagePort } from 'node:worker_threads';
import type { AdminResponse } from '../admin/messages.js';
import { systemClock } from '../base/clock.js';
import { messageOf } from '../base/errors.js';
import { systemRandom } from '../base/random.js';
import { sleep, systemTimers } from '../base/timers.js';
import { deserializeClusterState } from '../cluster/sharedClusterState.js';
import { ClusterView } from '../cluster/topology/view.js';
import { WalState } from '../persistence/wal/walState.js';
import { SharedState } from '../pipeline/counters.js';
import type { AdminRequest } from '../server/http/router.js';
import { isBinding, loadBinding, type UwsApp } from '../server/listeners/uws/binding.js';
import { createApp } from '../server/listeners/uws/uwsApp.js';
import { type DrainScope, ServerThread } from '../server/serverThread.js';
import { CLOSE_OUTCOME_UNKNOWN } from '../server/websocket/closeCodes.js';
import { Store } from '../store/store.js';
import { EventLoopDelayMonitor } from './eventLoopDelay.js';
import type { FromIoThread, IoThreadData, ToIoThread } from './threadMessages.js';
import { applyViewUpdate } from './threadMessages.js';

/** Sockets handed over just before the main thread detached this app arrive within this time. */
const HANDOVER_GRACE_MS = 20;

interface PendingRequest {
  readonly resolve: (response: AdminResponse) => void;
  readonly reject: (error: Error) => void;
}

export class IoThread {
  readonly #port: MessagePort;
  readonly #thread: ServerThread;
  readonly #app: UwsApp;
  readonly #pending = new Map<number, PendingRequest>();
  readonly #cluster = new ClusterView();
  #nextRequestId = 1;
  #hasFailed = false;

  private constructor(port: MessagePort, data: IoThreadData, appFactory: AppFactory) {
    this.#port = port;
    const store = Store.attach(data.store);
    this.#thread = new ServerThread({
      ...data,
      store,
      lane: store.openLane(data.lane),
      sharedState: new SharedState(data.sharedState),
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      handleAdmin: (request) => this.#forwardAdmin(request),
      cluster: this.#cluster,
      clusterState: data.clusterState && deserializeClusterState(data.clusterState),
      log: data.log && { ...data.log, walState: new WalState(data.log.walState) },
      onFailure: (error) => this.#onFailure(error),
    });
    this.#app = appFactory(this.#thread);
    new EventLoopDelayMonitor(this.#thread.counters, systemTimers);
    port.on('message', (message: ToIoThread) => {
      this.#thread.guard(() => this.#receive(message));
    });
    this.#post({ kind: 'ready', descriptor: this.#app.getDescriptor() });
  }

  /** Throws if uWebSockets.js cannot be loaded. */
  static async start(port: MessagePort, data: IoThreadData): Promise<IoThread> {
    const binding = await loadBinding();
    if (!isBinding(binding)) throw new Error(binding.reason);
    return new IoThread(port, data, (thread) => createApp(binding, thread));
  }

  /** Handles an uncaught exception or unhandled rejection. */
  fail(error: unknown): void {
    this.#thread.fail(error);
  }

  #post(message: FromIoThread): void {
    this.#port.postMessage(message);
  }

  #forwardAdmin(request: AdminRequest): Promise<AdminResponse> {
    const id = this.#nextRequestId++;
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject });
      this.#post({ kind: 'adminRequest', id, request });
    });
  }

  #receive(message: ToIoThread): void {
    if (message.kind === 'adminResponse') this.#takePending(message.id)?.resolve(message.response);
    else if (message.kind === 'adminError')
      this.#takePending(message.id)?.reject(new Error(message.reason));
    else if (message.kind === 'cluster') applyViewUpdate(this.#cluster, message.update);
    else if (message.kind === 'keys') this.#thread.replaceKeys(message.keys);
    else if (message.kind === 'drain') void this.#drain(message.drainMs, message.scope);
    else if (message.kind === 'close') void this.#close();
    else throw new Error('injected failure');
  }

  #takePending(id: number): PendingRequest | undefined {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    return pending;
  }

  #onFailure(error: unknown): void {
    this.#hasFailed = true;
    const stack = error instanceof Error ? error.stack : undefined;
    this.#post({ kind: 'failed', reason: messageOf(error), stack });
  }

  async #drain(drainMs: number, scope: DrainScope): Promise<void> {
    await this.#thread.drain(drainMs, scope);
    this.#post({ kind: 'drained' });
  }

  async #close(): Promise<void> {
    await sleep(systemTimers, HANDOVER_GRACE_MS);
    if (this.#hasFailed) this.#thread.endAll(CLOSE_OUTCOME_UNKNOWN);
    this.#app.close();
    this.#post({ kind: 'closed' });
  }
}

type AppFactory = (thread: ServerThread) => UwsApp;
