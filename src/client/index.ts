/** The Node.js entry point of the client (`orlop/client`). */
import { performance } from 'node:perf_hooks';
import { clockOf } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import { zlibGzip } from '../base/zlibGzip.js';
import { ChannelTracer } from './channelTracer.js';
import { type Client, createClient } from './client.js';
import { nodeSockets } from './nodeSocket.js';
import { nodeTimers } from './nodeTimers.js';
import type { ClientOptions } from './options.js';

export * from './api.js';

const runtime = {
  // Fake timers replace the global `performance`, but not this one.
  clock: clockOf(performance),
  timers: nodeTimers,
  random: systemRandom,
  gzip: zlibGzip,
  createTracer: (url: string) => new ChannelTracer(url),
};

/**
 * Creates a client for a node or its cluster. `urls` is one URL, such as `ws://127.0.0.1:7700`, or
 * several seed URLs of the same cluster. The schemes are `ws(s)`, `http(s)` and `orlop(s)`; the
 * last defaults to port 7700.
 *
 * Returns immediately and connects, and later reconnects, in the background; calls can be made
 * right away. Throws only `InvalidArgumentError`, for an invalid URL or option.
 */
export function connect<V = unknown>(
  urls: string | readonly string[],
  options?: ClientOptions<V>,
): Client<V> {
  return createClient({ ...runtime, openSocket: nodeSockets(options?.tls) }, urls, options);
}
