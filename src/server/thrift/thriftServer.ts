/**
 * One thread's Thrift server. It uses the protocols of Apache's library but not its server, which
 * opens its own port, speaks one protocol, and has no backpressure or timeouts.
 */
import { ConnectionSet } from '../ports/connectionSet.js';
import type {
  RpcConnection,
  RpcHost,
  RpcServer,
  RpcServerFactory,
} from '../ports/protocolServer.js';
import { CHECKS_PER_TIMEOUT, ThriftConnection } from './thriftConnection.js';

class ThriftServer extends ConnectionSet implements RpcServer {
  readonly #host: RpcHost;

  constructor(host: RpcHost) {
    super(host, Math.ceil(host.limits.frameTimeoutMs / CHECKS_PER_TIMEOUT));
    this.#host = host;
  }

  accept(accepted: RpcConnection): void {
    this.add(new ThriftConnection(this.#host, accepted), accepted.socket);
  }
}

export const createRpcServer: RpcServerFactory = (host) => new ThriftServer(host);
