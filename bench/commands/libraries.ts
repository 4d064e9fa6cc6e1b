/** Workloads that go through node-redis, so that they are what real applications send. */
import { RedisStore } from 'connect-redis';
import { Cookie } from 'express-session';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import type { Defer } from '../lib/cleanup.js';
import { VALUE } from './examples.js';
import { closedLoop, DEFAULT_SHAPE, type Target, type Workload } from './load.js';

/** Long enough that no key expires during the benchmark. */
const TTL_SECONDS = 3600;

export async function openClient({ port }: Target, defer: Defer) {
  const socket = { host: '127.0.0.1', port, reconnectStrategy: false as const };
  const client = await createClient({ socket }).connect();
  defer(() => client.destroy());
  return client;
}

export type Client = Awaited<ReturnType<typeof openClient>>;

/** An operation is one call of what `open` returns. It must only write the key `prefix` + `id`. */
function library(
  prefix: string,
  open: (client: Client) => (id: string, turn: number) => Promise<unknown>,
): Workload {
  const { connections, depth, keys } = DEFAULT_SHAPE;
  return async (target, defer) => {
    const cleaner = await openClient(target, defer);
    defer(() => cleaner.del(Array.from({ length: keys }, (_, n) => `${prefix}${n}`)));
    const callers: (() => Promise<unknown>)[] = [];
    let turn = 0;
    for (let n = 0; n < connections; n++) {
      const call = open(await openClient(target, defer));
      callers.push(...new Array(depth).fill(() => call(`${++turn % keys}`, turn)));
    }
    return closedLoop(callers);
  };
}

/** A request of express-session loads the session, and then saves it or renews its expiry. */
export const sessionRequest = library('session:', (client) => {
  const store = new RedisStore({ client, prefix: 'session:', ttl: TTL_SECONDS });
  const session = { cookie: new Cookie(), user: VALUE };
  return async (id, turn) => {
    const isChanged = (await store.get(id)) === null || turn % 10 === 0;
    await (isChanged ? store.set(id, session) : store.touch(id, session));
  };
});

export const limitedRequest = library('limit:', (storeClient) => {
  const limits = { keyPrefix: 'limit', points: 2 ** 31, duration: TTL_SECONDS };
  const limiter = new RateLimiterRedis({ storeClient, useRedisPackage: true, ...limits });
  return (id) => limiter.consume(id);
});
