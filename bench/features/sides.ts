/** The libraries that are compared, and how each connects. */
import { LRUCache } from 'lru-cache';
import { ignore } from '../../src/base/ignore.js';
import { connect } from '../../src/client/index.js';
import { createCache } from '../../src/embedded/index.js';
import type { Defer } from '../lib/cleanup.js';
import { type Clients, type Feature, type Job, KEYS, SMALL, type Starts } from './feature.js';
import { loadLibraries } from './libraries.js';
import { flush, openIoredis, openNodeRedis } from './redisClients.js';
import { orlopUrls } from './rows/keys.js';

/** Empties the side's database, stores the row's data, and returns its job. */
export type Prepare = (feature: Feature, defer: Defer) => Promise<Job | undefined>;

interface Side {
  /** The property of a row that has its job. */
  readonly kind: keyof Clients;
  open(urls: readonly string[]): Promise<Prepare>;
}

function side<Kind extends keyof Clients>(
  kind: Kind,
  open: (urls: readonly string[]) => Clients[Kind] | Promise<Clients[Kind]>,
  empty: (client: Clients[Kind]) => unknown = ignore,
): Side {
  return {
    kind,
    async open(urls) {
      const client = await open(urls);
      return async (feature, defer) => {
        await empty(client);
        await Promise.all(KEYS.map((key) => feature.data?.[kind]?.(client, key)));
        const starts: Starts = feature;
        return starts[kind]?.(client, defer);
      };
    },
  };
}

/** The sides that share a Redis server use a database each. */
const DATABASES = { ioredis: 1, 'node-redis': 2, BentoCache: 3, 'cache-manager': 4 };

async function openBento([url]: readonly string[]) {
  const { BentoCache, bentostore, bentoRedis } = await loadLibraries();
  const { hostname: host, port } = new URL(`${url}`);
  const connection = { host, port, db: DATABASES.BentoCache, enableAutoPipelining: true };
  const redis = bentostore().useL2Layer(bentoRedis({ connection }));
  return new BentoCache({ default: 'redis', stores: { redis } });
}

async function openCacheManager([url]: readonly string[]) {
  const { createCacheManager, Keyv, KeyvRedis } = await loadLibraries();
  const store = new KeyvRedis(`${url}/${DATABASES['cache-manager']}`);
  return createCacheManager({ stores: [new Keyv(store)] });
}

function openOrlop(urls: readonly string[]) {
  orlopUrls.push(...urls);
  return connect(urls);
}

export const SIDES = {
  orlop: side('orlop', openOrlop, (client) => client.clear()),
  ioredis: side('redis', ([url]) => openIoredis(`${url}/${DATABASES.ioredis}`, false), flush),
  'node-redis': side('redis', ([url]) => openNodeRedis(`${url}/${DATABASES['node-redis']}`), flush),
  'redis-cluster': side('redis', ([url]) => openIoredis(`${url}`, true), flush),
  BentoCache: side('bentocache', openBento, (bento) => bento.clear()),
  'cache-manager': side('cacheManager', openCacheManager, (cache) => cache.clear()),
  etcd: side('etcd', async (urls) => new (await import('etcd3')).Etcd3({ hosts: [...urls] })),
  embedded: side(
    'embedded',
    () => createCache(),
    (cache) => cache.clear(),
  ),
  'lru-cache': side(
    'lruCache',
    () => new LRUCache<string, object | string | number>({ max: 100_000, memoMethod: () => SMALL }),
    (cache) => cache.clear(),
  ),
} as const;

export type SideName = keyof typeof SIDES;
