/**
 * An I/O thread. It opens its lane and its side of the listener, reports that it is ready, and
 * serves the sockets handed to it.
 *
 * On failure it must not simply exit: a thread that exits with open uWebSockets.js sockets crashes
 * the whole process. Instead it stops executing, reports the failure, waits until the main thread
 * stops handing it sockets, closes those it has, and is then terminated.
 */

import { once } from 'node:events';
import type { MessagePort } from 'node:worker_threads';
import { type AdminHandler, errorOfFailure } from '../admin/operations.js';
import { messageOf } from '../base/errors.js';
import { systemRuntime } from '../base/runtime.js';
import { sleep, systemTimers } from '../base/timers.js';
import { deserializeClusterState } from '../cluster/sharedClusterState.js';
import { runDelayReader } from '../metrics/runDelay.js';
import { WalState } from '../persistence/wal/walState.js';
import type { Limits } from '../pipeline/sessions/limits.js';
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
import { publishEventLoopDelay } from './eventLoopDelay.js';
import type {
  AdminResponse,
  FromIoThread,
  IoThreadData,
  IoThreadRole,
  ToIoThread,
} from './threadMessages.js';
import { applyViewUpdate } from './threadMessages.js';
import type { ThreadPorts, ThreadPortsFactory } from './threadPorts.js';

/** Sockets handed over just before the main thread detached this thread arrive within this time. */
const HANDOVER_GRACE_MS = 20;

export class IoThread {
  readonly #port: MessagePort;
  readonly #thread: ServerThread;
  readonly #server: SocketServer;
  readonly #receiver: SocketReceiver;
  readonly #ports: ThreadPorts | undefined;
  readonly #pending = new Map<number, (response: AdminResponse) => void>();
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
      readRunDelayMs: runDelayReader(),
      callRunner: LAZY_CALL_RUNNER,
      store,
      lane: store.openLane(data.lane),
      sharedState: new SharedState(data.sharedState),
      handleAdmin: this.#forwardAdmin,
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
    publishEventLoopDelay(this.#thread);
    port.on('message', (message: ToIoThread) => {
      this.#thread.guard(() => this.#receive(message));
    });
    const { target } = this.#receiver;
    const portTargets = this.#ports?.receive() ?? new Map();
    const ready: FromIoThread = { kind: 'ready', target, portTargets };
    port.postMessage(ready, [target, ...portTargets.values()]);
  }

  /**
   * Loads the code for `role`, and starts to serve once the `IoThreadData` has arrived. Throws if
   * the listener cannot be loaded.
   */
  static async start(port: MessagePort, role: IoThreadRole): Promise<[IoThread, IoThreadData]> {
    const loadPorts = async ({ protocols }: IoThreadRole) =>
      protocols.length > 0
        ? (await import('./threadPorts.js')).loadThreadPorts(protocols)
        : undefined;
    const [listener] = await Promise.all([loadListener(role.listener), loadPorts(role)]);
    const [data] = (await once(port, 'message')) as [IoThreadData];
    return [new IoThread(port, data, listener, await loadPorts(data)), data];
  }

  /** Handles an uncaught exception or unhandled rejection. */
  fail(error: unknown): void {
    this.#thread.fail(error);
  }

  #post(message: FromIoThread): void {
    this.#port.postMessage(message);
  }

  readonly #forwardAdmin: AdminHandler = async (name, args) => {
    const id = this.#nextRequestId++;
    this.#post({ kind: 'adminRequest', id, request: { name, args } });
    const response = await new Promise<AdminResponse>((resolve) => this.#pending.set(id, resolve));
    this.#pending.delete(id);
    if ('result' in response) return response.result;
    throw errorOfFailure(response);
  };

  #receive(message: ToIoThread): void {
    if (message.kind === 'strong') this.#deliverStrong?.(message.bytes);
    else if (message.kind === 'pubsub') this.#deliverPubSub?.(message.message);
    else if (message.kind === 'adminResponse') this.#pending.get(message.id)?.(message.response);
    else if (message.kind === 'cluster') applyViewUpdate(this.#cluster, message.update);
    else if (message.kind === 'ask') {
      const report = this.#thread[message.name](message.arg as never);
      this.#post({ kind: 'report', id: message.id, report });
    } else if (message.kind === 'policy') this.#thread.setPolicy(message.policy);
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
