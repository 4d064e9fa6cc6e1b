/** Each adapter against the Redis store of its framework, with the library that this one uses. */
import { promisify } from 'node:util';
import session from 'express-session';
import { RateLimitStore } from '../../../src/adapters/expressRateLimit.js';
import { createSessionStore } from '../../../src/adapters/expressSession.js';
import { KeyvOrlop } from '../../../src/adapters/keyv.js';
import { createCacheHandler } from '../../../src/adapters/next.js';
import { orlopDriver } from '../../../src/adapters/unstorage.js';
import type { Client } from '../../../src/client/index.js';
import type { Defer } from '../../lib/cleanup.js';
import {
  type Feature,
  isAnything,
  isProduct,
  type Job,
  KEYS,
  SMALL,
  stored,
  TTL_MS,
} from '../feature.js';
import { type Keyv, type LimitStore, loadLibraries, type Storage } from '../libraries.js';
import type { Redis } from '../redisClients.js';
import { getTagged, setTagged } from './caching.js';

interface Store {
  readonly get: Job;
  readonly set: Job;
}

/** The rows for reading and for writing. */
function storeRows(
  name: string,
  orlop: (client: Client) => Promise<Store>,
  redis: (redis: Redis, defer: Defer) => Promise<Store | undefined>,
): Feature[] {
  const jobOf = async (method: keyof Store, store: Store | undefined) => {
    await Promise.all(KEYS.map((key) => store?.set(key)));
    return store?.[method];
  };
  return (['get', 'set'] as const).map((method) => ({
    name: `${name}: ${method}`,
    methods: [`orlop/${name}`],
    isValid: method === 'get' ? isProduct : isAnything,
    orlop: async (client) => jobOf(method, await orlop(client)),
    redis: async (client, defer) => jobOf(method, await redis(client, defer)),
  }));
}

const keyvStore = (keyv: Keyv): Store => ({
  get: (key) => keyv.get(key),
  set: (key) => keyv.set(key, SMALL, TTL_MS),
});

const unstorageStore = (storage: Storage): Store => ({
  get: (key) => storage.getItem(key),
  set: (key) => storage.setItem(key, SMALL),
});

function sessionStore(store: session.Store): Store {
  const cookie = Object.assign(new session.Cookie(), { maxAge: TTL_MS });
  const set = promisify(store.set.bind(store));
  return { get: promisify(store.get.bind(store)), set: (id) => set(id, { ...SMALL, cookie }) };
}

async function limitJob(store: LimitStore): Promise<Job> {
  await store.init({ windowMs: TTL_MS, limit: 1e9 });
  return async (key) => (await store.increment(key)).totalHits;
}

/** Next.js makes a handler for each request. */
async function nextStore(client: Client): Promise<Store> {
  const Handler = createCacheHandler(client);
  const context = { kind: 'FETCH', fetchCache: true, tags: ['catalog', 'prices'] };
  const value = { kind: 'FETCH', ...SMALL };
  return {
    get: async (key) => (await new Handler({}).get(key, context))?.value,
    set: (key) => new Handler({}).set(key, value, context),
  };
}

export const ADAPTER_ROWS: readonly Feature[] = [
  ...storeRows(
    'keyv',
    async (client) => keyvStore(new (await loadLibraries()).Keyv(new KeyvOrlop(client))),
    async ({ library, url }, defer) => {
      if (library !== 'node-redis') return undefined;
      const { Keyv, KeyvRedis } = await loadLibraries();
      const keyv = new Keyv(new KeyvRedis(url));
      defer(() => keyv.disconnect());
      return keyvStore(keyv);
    },
  ),
  ...storeRows(
    'unstorage',
    async (client) => {
      const driver = orlopDriver(client, { ttl: TTL_MS / 1000 });
      return unstorageStore((await loadLibraries()).createStorage({ driver }));
    },
    async ({ library, isCluster, url }, defer) => {
      if (library !== 'ioredis' || isCluster) return undefined;
      const { createStorage, unstorageRedis } = await loadLibraries();
      const driver = unstorageRedis({ url, ttl: TTL_MS / 1000, enableAutoPipelining: true });
      const storage = createStorage({ driver });
      defer(() => storage.dispose());
      return unstorageStore(storage);
    },
  ),
  ...storeRows(
    'express-session',
    async (client) => sessionStore(createSessionStore(session, client)),
    async ({ library, client }) =>
      library === 'node-redis'
        ? sessionStore(new (await loadLibraries()).RedisSessions({ client }))
        : undefined,
  ),
  {
    name: 'express-rate-limit',
    methods: ['orlop/express-rate-limit'],
    orlop: (client) => limitJob(new RateLimitStore(client, { prefix: 'limit:' })),
    async redis({ isCluster, send }) {
      if (isCluster) return undefined;
      const sendCommand = (name: string, ...args: string[]) => send(name.toLowerCase(), ...args);
      return limitJob(new (await loadLibraries()).RedisLimits({ sendCommand }));
    },
  },
  ...storeRows('next', nextStore, async (redis) => ({
    get: (key) => getTagged(redis, key),
    set: (key) => setTagged(redis, key, SMALL),
  })),
  // This row is the last, because a subscriber changes how V8 optimizes the client.
  {
    name: 'opentelemetry: get',
    methods: ['orlop/opentelemetry'],
    data: stored(SMALL),
    isValid: isProduct,
    async orlop(client, defer) {
      const { NodeTracerProvider } = await import('@opentelemetry/sdk-trace-node');
      const { instrument } = await import('../../../src/adapters/openTelemetry.js');
      defer(instrument({ tracerProvider: new NodeTracerProvider() }));
      return (key) => client.get(key);
    },
  },
];
