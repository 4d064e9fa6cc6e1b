/**
 * An I/O thread. It opens its lane and its side of the listener, reports that it is ready, and
 * serves the sockets handed to it.
 *
 * On failure it must not simply exit: a thread that exits with open uWebSockets.js sockets crashes
 * the whole process. Instead it stops executing, reports the failure, waits until the main thread
 * stops handing it sockets, closes those it has, and is then terminated.
 */

import type { MessagePort } from 'node:worker_threads';
import {
  type AdminArgs,
  type AdminOperation,
  type AdminResult,
  errorOfFailure,
} from '../admin/operations.js';
import { systemClock } from '../base/clock.js';
import { messageOf } from '../base/errors.js';
import { systemRuntime } from '../base/runtime.js';
import { sleep, systemTimers } from '../base/timers.js';
import { deserializeClusterState } from '../cluster/sharedClusterState.js';
import { WalState } from '../persistence/wal/walState.js';
import type { Limits } from '../pipeline/limits.js';
import { SharedState } from '../pipeline/sharedState.js';
import type { TlsCredentials } from '../security/tlsFiles.js';
import { type ListenerFactory, loadListener } from '../server/listeners/chooseListener.js';
import type { SocketServer } from '../server/listeners/listener.js';
import { receiveDescriptors, type SocketReceiver } from '../server/listeners/socketHandOff.js';
import { type DrainScope, ServerThread } from '../server/serverThread.js';
import { CLOSE_OUTCOME_UNKNOWN } from '../server/websocket/closeCodes.js';
import type { BrokerMessage } from '../services/pubsub/broker.js';
import { InterestTable } from '../services/pubsub/interestTable.js';
import { Store } from '../store/store.js';
import { ClusterView } from '../topology/view.js';
import { LAZY_CALL_RUNNER, loadCommandRunner } from './commandRunner.js';
import { EventLoopDelayMonitor } from './eventLoopDelay.js';
import type { FromIoThread, IoThreadData, ToIoThread } from './threadMessages.js';
import { applyViewUpdate } from './threadMessages.js';
import type { ThreadPorts, ThreadPortsFactory } from './threadPorts.js';

/** Sockets handed over just before the main thread detached this thread arrive within this time. */
const HANDOVER_GRACE_MS = 20;

interface PendingRequest {
  readonly resolve: (result: AdminResult<AdminOperation>) => void;
  readonly reject: (error: Error) => void;
}

export class IoThread {
  readonly #port: MessagePort;
  readonly #thread: ServerThread;
  readonly #server: SocketServer;
  readonly #receiver: SocketReceiver;
  readonly #ports: ThreadPorts | undefined;
  readonly #pending = new Map<number, PendingRequest>();
  readonly #cluster = new ClusterView();
  #nextRequestId = 1;
  #hasFailed = false;
  #deliverStrong: ((responses: Uint8Array<ArrayBuffer>) => void) | undefined;
  #deliverPubSub: ((message: BrokerMessage) => void) | undefined;

  private constructor(
    port: MessagePort,
    data: IoThreadData,
    factory: ListenerFactory,
    createPorts: ThreadPortsFactory | undefined,
  ) {
    this.#port = port;
    const store = Store.attach(data.store);
    this.#thread = new ServerThread({
      ...data,
      ...systemRuntime,
      callRunner: LAZY_CALL_RUNNER,
      store,
      lane: store.openLane(data.lane),
      sharedState: new SharedState(data.sharedState),
      handleAdmin: (name, args) => this.#forwardAdmin(name, args),
      writeAudit: (event) => this.#post({ kind: 'audit', event }),
      onBackupFailed: (reason) => this.#post({ kind: 'backupFailed', reason }),
      loadCommandRunner,
      connectStrong: (deliver) => {
        this.#deliverStrong = deliver;
        return (bytes) => this.#post({ kind: 'strong', bytes });
      },
      connectBroker: (deliver) => {
        this.#deliverPubSub = deliver;
        const send = (message: BrokerMessage): void => this.#post({ kind: 'pubsub', message });
        return { interest: new InterestTable(data.interest), lane: data.lane, send };
      },
      cluster: this.#cluster,
      clusterState: data.clusterState && deserializeClusterState(data.clusterState),
      log: data.log && { ...data.log, walState: new WalState(data.log.walState) },
      onFailure: (error) => this.#onFailure(error),
    });
    this.#server = factory.forIoThread(this.#thread, data.tls);
    this.#receiver = receiveDescriptors((descriptor) => this.#server.adopt(descriptor));
    this.#ports = createPorts?.(this.#thread, data.tls);
    new EventLoopDelayMonitor(this.#thread.counters, systemClock, systemTimers);
    port.on('message', (message: ToIoThread) => {
      this.#thread.guard(() => this.#receive(message));
    });
    const { target } = this.#receiver;
    const portTargets = this.#ports?.receive() ?? new Map();
    const ready: FromIoThread = { kind: 'ready', target, portTargets };
    port.postMessage(ready, [target, ...portTargets.values()]);
  }

  /** Throws if the listener cannot be loaded. */
  static async start(port: MessagePort, data: IoThreadData): Promise<IoThread> {
    const { listener, protocols } = data;
    const ports = protocols.length > 0 ? await import('./threadPorts.js') : undefined;
    const createPorts = await ports?.loadThreadPorts(protocols);
    return new IoThread(port, data, await loadListener(listener), createPorts);
  }

  /** Handles an uncaught exception or unhandled rejection. */
  fail(error: unknown): void {
    this.#thread.fail(error);
  }

  #post(message: FromIoThread): void {
    this.#port.postMessage(message);
  }

  #forwardAdmin<Name extends AdminOperation>(
    name: Name,
    args: AdminArgs<Name>,
  ): Promise<AdminResult<Name>> {
    const id = this.#nextRequestId++;
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject });
      this.#post({ kind: 'adminRequest', id, request: { name, args } });
    });
  }

  #receive(message: ToIoThread): void {
    if (message.kind === 'strong') this.#deliverStrong?.(message.bytes);
    else if (message.kind === 'pubsub') this.#deliverPubSub?.(message.message);
    else if (message.kind === 'adminResult') this.#takePending(message.id)?.resolve(message.result);
    else if (message.kind === 'adminError')
      this.#takePending(message.id)?.reject(errorOfFailure(message.failure));
    else if (message.kind === 'cluster') applyViewUpdate(this.#cluster, message.update);
    else if (message.kind === 'monitor') {
      const report = this.#thread.recorder.monitor.poll(message.query);
      this.#post({ kind: 'report', id: message.id, report });
    } else if (message.kind === 'inspect')
      this.#post({ kind: 'report', id: message.id, report: this.#thread.inspect(message.topic) });
    else if (message.kind === 'act')
      this.#post({ kind: 'report', id: message.id, report: this.#thread.act(message.action) });
    else if (message.kind === 'policy') this.#thread.setPolicy(message.policy);
    else if (message.kind === 'limits') this.#setLimits(message.limits);
    else if (message.kind === 'keys') this.#thread.clusterKeys?.replace(message.keys);
    else if (message.kind === 'drain') void this.#drain(message.drainMs, message.scope);
    else if (message.kind === 'tls') this.#replaceTls(message.tls);
    else if (message.kind === 'close') void this.#close();
    else if (message.kind === 'ping') this.#post({ kind: 'pong' });
    else throw new Error(message.reason);
  }

  #setLimits(limits: Limits): void {
    this.#thread.setLimits(limits);
    this.#post({ kind: 'limitsApplied' });
  }

  #replaceTls(tls: TlsCredentials): void {
    this.#ports?.replaceTls(tls);
    this.#server.replaceTls(tls);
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
    this.#receiver.close();
    this.#server.close();
    this.#ports?.destroy();
    this.#post({ kind: 'closed' });
  }
}
