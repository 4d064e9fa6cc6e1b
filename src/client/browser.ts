/** The browser entry point of the client, which uses the global `WebSocket`. */
import { clockOf } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import { systemTimers } from '../base/timers.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { type Client, createClient } from './client.js';
import type { ClientOptions } from './options.js';
import { browserSocket } from './platform/browserSocket.js';
import { streamGzip } from './platform/streamGzip.js';

export * from './api.js';

const runtime = {
  clock: clockOf(performance),
  timers: systemTimers,
  random: systemRandom,
  gzip: streamGzip,
  openSocket: browserSocket,
};

/**
 * Creates a client for a node or its cluster. `urls` is one URL, such as `wss://cache.example.org`,
 * or several seed URLs of the same cluster.
 *
 * Returns immediately and connects, and later reconnects, in the background; calls can be made
 * right away. Throws only `InvalidArgumentError`, for an invalid URL or option.
 */
export function connect<V = unknown>(
  urls: string | readonly string[],
  options?: ClientOptions<V>,
): Client<V> {
  if (options?.tls !== undefined) {
    throw new InvalidArgumentError(
      'the tls option needs Node.js: a browser uses its own certificates, so omit it',
    );
  }
  return createClient(runtime, urls, options);
}
