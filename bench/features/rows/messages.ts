/** Publishing, subscribing and watching. A job that sends a message lasts until it has arrived. */
import { ignore } from '../../../src/base/ignore.js';
import type { Defer } from '../../lib/cleanup.js';
import { type Feature, isAnything, KEYS, TEXT, TTL, TTL_MS } from '../feature.js';
import type { Redis } from '../redisClients.js';

/** Each message is the key of the caller that waits for it. */
class Arrivals {
  readonly #waiting = new Map<unknown, (key: unknown) => void>();

  readonly onMessage = (key: unknown): void => this.#waiting.get(key)?.(key);

  after(key: string, sent: Promise<unknown>): Promise<unknown> {
    return Promise.all([new Promise((resolve) => this.#waiting.set(key, resolve)), sent]);
  }
}

async function listenOnRedis(redis: Redis, defer: Defer): Promise<Arrivals> {
  const arrivals = new Arrivals();
  const subscriber = await redis.openSubscriber();
  defer(() => subscriber.close());
  await subscriber.listen(channelOf(redis), arrivals.onMessage);
  return arrivals;
}

/** All databases of Redis share their channels, so each library has its own. */
const channelOf = ({ library }: Redis): string => `news:${library}`;

export const MESSAGE_ROWS: readonly Feature[] = [
  {
    name: 'publish',
    methods: ['publish'],
    async orlop(client, defer) {
      const arrivals = new Arrivals();
      const subscription = await client.subscribe('news:orlop', arrivals.onMessage);
      defer(() => subscription.unsubscribe());
      return (key) => arrivals.after(key, client.publish('news:orlop', key));
    },
    async redis(redis, defer) {
      const arrivals = await listenOnRedis(redis, defer);
      const channel = channelOf(redis);
      return (key) => arrivals.after(key, redis.send('publish', channel, key));
    },
  },
  ...(['subscribe', 'psubscribe'] as const).map(
    (method): Feature => ({
      name: `${method}, unsubscribe`,
      methods: [method],
      isValid: isAnything,
      orlop: (client) => async (key) => (await client[method](key, ignore)).unsubscribe(),
      async redis(redis, defer) {
        const subscriber = await redis.openSubscriber();
        defer(() => subscriber.close());
        return async (key) => (await subscriber.listen(key, ignore, method === 'psubscribe'))();
      },
    }),
  ),
  {
    name: 'set, watch',
    methods: ['watch'],
    async orlop(client, defer) {
      const arrivals = new Arrivals();
      const watcher = client.watch(KEYS[0]?.split(':')[0]);
      defer(() => watcher.close());
      await watcher.ready;
      void (async () => {
        for await (const event of watcher) if ('key' in event) arrivals.onMessage(event.key);
      })();
      return (key) => arrivals.after(key, client.set(key, TEXT, TTL));
    },
    // Keyspace notifications would need a setting, and a subscription on each node of a cluster.
    async redis(redis, defer) {
      const arrivals = await listenOnRedis(redis, defer);
      const channel = channelOf(redis);
      return (key) => {
        const written = redis.send('set', key, TEXT, 'PX', TTL_MS);
        return arrivals.after(key, Promise.all([written, redis.send('publish', channel, key)]));
      };
    },
  },
];
