/**
 * One thread's Thrift server. It uses the protocols of Apache's library but not its server, which
 * opens its own port, speaks one protocol, and has no backpressure or timeouts.
 */

import type { ClientConnection } from '../ports/clientConnection.js';
import { ConnectionSet } from '../ports/connectionSet.js';
import type {
  ProtocolHost,
  ProtocolServer,
  ProtocolServerFactory,
} from '../ports/protocolServer.js';
import { CHECKS_PER_TIMEOUT, ThriftConnection } from './thriftConnection.js';

class ThriftServer extends ConnectionSet implements ProtocolServer {
  readonly #host: ProtocolHost;

  constructor(host: ProtocolHost) {
    super(host, Math.ceil(host.limits.frameTimeoutMs / CHECKS_PER_TIMEOUT));
    this.#host = host;
  }

  accept(accepted: ClientConnection): void {
    this.add(new ThriftConnection(this.#host, accepted), accepted.socket);
  }
}

export const createProtocolServer: ProtocolServerFactory = (host) => new ThriftServer(host);
