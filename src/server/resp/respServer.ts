/** One thread's server of the Redis protocol. */
import type { Timer } from '../../base/timers.js';
import type { ClientConnection } from '../ports/clientConnection.js';
import type { RpcHost, RpcServer } from '../ports/protocolServer.js';
import type { ServerThread } from '../serverThread.js';
import { SlotRouting } from './admin/slotRouting.js';
import { NativeRequest } from './nativeCommands.js';
import { CHECKS_PER_TIMEOUT, type ConnectionHost, RespConnection } from './respConnection.js';

/** Above twice the number of lanes, so that the low digits of a client id name thread and port. */
const ID_STEP = 1000;

class RespServer implements RpcServer, ConnectionHost {
  readonly thread: ServerThread;
  readonly clients = new Set<RespConnection>();
  readonly nativeRequest: NativeRequest;
  readonly #isClusterPort: boolean;
  #lastId: number;
  /** Runs only while there are connections. */
  #timer: Timer | undefined;

  constructor(thread: ServerThread, isClusterPort: boolean) {
    this.#isClusterPort = isClusterPort;
    this.thread = thread;
    this.nativeRequest = new NativeRequest(thread.limits, () => thread.clock.nowMs());
    this.#lastId = thread.lane.index + (isClusterPort ? ID_STEP / 2 : 0);
  }

  get hasPeers(): boolean {
    const { target, previous } = this.thread.view.topology ?? {};
    return (target?.members.length ?? 0) > 1 || (previous?.members.length ?? 0) > 1;
  }

  get isIdle(): boolean {
    return [...this.clients].every(({ isIdle }) => isIdle);
  }

  accept(clientConnection: ClientConnection): void {
    const { timers, limits } = this.thread;
    this.#lastId += ID_STEP;
    const connection = new RespConnection(this, clientConnection, this.#lastId);
    if (this.#isClusterPort)
      connection.redirect = SlotRouting.of(connection).redirectFor(connection);
    this.clients.add(connection);
    connection.socket.on('close', () => this.#remove(connection));
    const periodMs = Math.ceil(limits.frameTimeoutMs / CHECKS_PER_TIMEOUT);
    this.#timer ??= timers.every(periodMs, () => this.thread.guard(() => this.#check())).unref();
  }

  #check(): void {
    for (const connection of this.clients) connection.check();
  }

  #remove(connection: RespConnection): void {
    this.clients.delete(connection);
    if (this.clients.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  close(): void {
    for (const connection of this.clients) connection.close();
  }
}

export function createRpcServer(_host: RpcHost, thread: ServerThread): RpcServer {
  return new RespServer(thread, false);
}

/** Replies with MOVED where the other server forwards. */
export function createClusterServer(_host: RpcHost, thread: ServerThread): RpcServer {
  return new RespServer(thread, true);
}
