/** The Node.js entry point of the client (`orlop/client`). */
import { type Client, createClient } from './client.js';
import type { ClientOptions } from './options.js';
import { nodeRuntime } from './platform/nodeRuntime.js';
import { nodeSockets } from './platform/nodeSocket.js';

export * from './api.js';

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
  return createClient({ ...nodeRuntime, openSocket: nodeSockets(options?.tls) }, urls, options);
}
