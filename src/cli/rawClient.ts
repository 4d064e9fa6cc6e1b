/** Sends requests that `Client` has no method for, routed to the owners of their keys. */
import { systemClock } from '../base/clock.js';
import { systemRuntime } from '../base/runtime.js';
import { type ReadResult, submitRequest } from '../client/calls/singleCall.js';
import { parseAddress } from '../client/connection/address.js';
import { levelNumber, resolveOptions } from '../client/options.js';
import { nodeSockets } from '../client/platform/nodeSocket.js';
import { Router } from '../client/routing/router.js';
import type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
import type { Request } from '../protocol/request.js';
import { pingRequest } from '../protocol/requestBuilders.js';
import { readOk } from '../protocol/results.js';
import type { ConnectionOptions } from './connectionFlags.js';
import { withScheme } from './nodeAddress.js';

export class RawClient {
  readonly #router: Router;
  readonly #timeoutMs: number;
  readonly #level: ConsistencyLevel | undefined;

  /** `level` is that of all requests. */
  constructor({ url, token, tls, timeoutMs }: ConnectionOptions, level?: ConsistencyLevel) {
    const address = parseAddress(withScheme(url));
    const options = { token, timeoutMs, connectTimeoutMs: timeoutMs, name: 'orlop-cli' };
    this.#timeoutMs = timeoutMs;
    this.#level = level;
    this.#router = new Router([address.url], {
      ...resolveOptions(options, address.token),
      ...systemRuntime,
      openSocket: nodeSockets(tls),
    });
  }

  /** Resolves once a node has responded. */
  ready(): Promise<void> {
    // The router holds calls until it has the topology.
    return this.send(pingRequest(undefined), readOk);
  }

  /** The request must be idempotent, because it is sent again after a lost connection. */
  send<T>(request: Request, read: ReadResult<T>): Promise<T> {
    const policy = { level: levelNumber(this.#level), idempotent: true };
    const nowMs = systemClock.monotonicMs();
    return submitRequest(this.#router, request, read, policy, nowMs, this.#timeoutMs);
  }

  close(): Promise<void> {
    return this.#router.close(1);
  }
}
