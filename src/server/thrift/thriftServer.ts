/**
 * One thread's Thrift server. It uses the protocols of Apache's library but not its server, which
 * opens its own port, speaks one protocol, and has no backpressure or timeouts.
 */
import type { Timer } from '../../base/timers.js';
import type {
  RpcConnection,
  RpcHost,
  RpcServer,
  RpcServerFactory,
} from '../ports/protocolServer.js';
import { CHECKS_PER_TIMEOUT, ThriftConnection } from './thriftConnection.js';

class ThriftServer implements RpcServer {
  readonly #host: RpcHost;
  readonly #connections = new Set<ThriftConnection>();
  /** Runs only while there are connections. */
  #timer: Timer | undefined;

  constructor(host: RpcHost) {
    this.#host = host;
  }

  get isIdle(): boolean {
    return [...this.#connections].every(({ isIdle }) => isIdle);
  }

  accept(rpcConnection: RpcConnection): void {
    const { timers, limits } = this.#host;
    const connection = new ThriftConnection(this.#host, rpcConnection);
    this.#connections.add(connection);
    rpcConnection.socket.on('close', () => this.#remove(connection));
    const periodMs = Math.ceil(limits.frameTimeoutMs / CHECKS_PER_TIMEOUT);
    this.#timer ??= timers.every(periodMs, () => this.#checkProgress()).unref();
  }

  #checkProgress(): void {
    for (const connection of this.#connections) connection.checkProgress();
  }

  #remove(connection: ThriftConnection): void {
    this.#connections.delete(connection);
    if (this.#connections.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }
}

export const createRpcServer: RpcServerFactory = (host) => new ThriftServer(host);
