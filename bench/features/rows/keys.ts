/** Plain keys, one at a time and in batches. On Redis, an object is stored as JSON. */
import { connect } from '../../../src/client/index.js';
import {
  collect,
  type Feature,
  hasLength,
  isAnything,
  isProduct,
  isText,
  KEYS,
  LARGE,
  parse,
  SMALL,
  stored,
  TEXT,
  TTL,
  TTL_MS,
} from '../feature.js';
import { flush, getMany, loadScript, type Redis, scanKeys } from '../redisClients.js';

const BATCH = KEYS.slice(0, 100);
const ENTRIES = BATCH.map((key) => [key, SMALL] as const);
const LIMIT = { limit: 1e9, window: TTL_MS };
const COUNT_IN_WINDOW = `
  local count = redis.call('INCR', KEYS[1])
  if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  return {count, redis.call('PTTL', KEYS[1])}`;

export const getJson = (redis: Redis, key: string) => redis.send('get', key).then(parse);
export const setJson = (redis: Redis, key: string, value: unknown) =>
  redis.send('set', key, JSON.stringify(value), 'PX', TTL_MS);

/** `MSET` cannot set a TTL, so applications pipeline their SETs. */
const setEntries = (redis: Redis) =>
  Promise.all(ENTRIES.map(([key, value]) => setJson(redis, key, value)));

function deleteKeys(redis: Redis, keys: readonly string[]): Promise<unknown> {
  if (redis.isCluster) return Promise.all(keys.map((key) => redis.send('del', key)));
  return redis.send('del', ...keys);
}

/** The process of a side sets this, for the rows that need a client with other options. */
export const orlopUrls: string[] = [];

const objectRows = (size: string, value: object): Feature[] => [
  {
    name: `get, ${size}`,
    methods: ['get'],
    data: stored(value),
    isValid: isProduct,
    orlop: (client) => (key) => client.get(key),
    redis: (redis) => (key) => getJson(redis, key),
  },
  {
    name: `set, ${size}`,
    methods: ['set'],
    orlop: (client) => (key) => client.set(key, value, TTL),
    redis: (redis) => (key) => setJson(redis, key, value),
  },
];

export const KEY_ROWS: readonly Feature[] = [
  {
    name: 'get, string',
    methods: ['get'],
    data: stored(TEXT),
    isValid: isText,
    orlop: (client) => (key) => client.get(key),
    redis: (redis) => (key) => redis.send('get', key),
  },
  {
    name: 'set, string',
    methods: ['set'],
    orlop: (client) => (key) => client.set(key, TEXT, TTL),
    redis: (redis) => (key) => redis.send('set', key, TEXT, 'PX', TTL_MS),
  },
  ...objectRows('small object', SMALL),
  ...objectRows('18 KB', LARGE),
  {
    name: 'get, namespace with JSON',
    methods: ['namespace', 'withSerializer'],
    data: {
      orlop: (client, key) => client.withSerializer('json').set(`shop:${key}`, SMALL),
      redis: (redis, key) => setJson(redis, `shop:${key}`, SMALL),
    },
    isValid: isProduct,
    orlop(client) {
      const shop = client.withSerializer('json').namespace('shop');
      return (key) => shop.get(key);
    },
    redis: (redis) => (key) => getJson(redis, `shop:${key}`),
  },
  {
    name: 'getWithMeta',
    methods: ['getWithMeta'],
    data: stored(SMALL),
    isValid: isProduct,
    orlop: (client) => async (key) => (await client.getWithMeta(key))?.value,
    redis: (redis) => async (key) =>
      (await Promise.all([getJson(redis, key), redis.send('pttl', key)]))[0],
  },
  {
    name: 'has',
    methods: ['has'],
    data: stored(SMALL),
    orlop: (client) => (key) => client.has(key),
    redis: (redis) => (key) => redis.send('exists', key),
  },
  {
    name: 'ttl',
    methods: ['ttl'],
    data: stored(SMALL),
    isValid: (ttlMs: number) => ttlMs > 0,
    orlop: (client) => (key) => client.ttl(key),
    redis: (redis) => (key) => redis.send('pttl', key),
  },
  {
    name: 'touch',
    methods: ['touch'],
    data: stored(SMALL),
    orlop: (client) => (key) => client.touch(key, TTL_MS),
    redis: (redis) => (key) => redis.send('pexpire', key, TTL_MS),
  },
  {
    name: 'set, del',
    methods: ['del'],
    orlop: (client) => (key) => client.set(key, SMALL, TTL).then(() => client.del(key)),
    redis: (redis) => (key) => setJson(redis, key, SMALL).then(() => redis.send('del', key)),
  },
  {
    name: 'setWithMeta, delWithMeta',
    methods: ['setWithMeta', 'delWithMeta'],
    isValid: isProduct,
    orlop: (client) => async (key) => {
      await client.setWithMeta(key, SMALL, { ttl: TTL_MS, returnOld: true });
      return (await client.delWithMeta(key, { returnOld: true })).old;
    },
    redis: (redis) => async (key) => {
      await redis.send('set', key, JSON.stringify(SMALL), 'PX', TTL_MS, 'GET');
      return parse(await redis.send('getdel', key));
    },
  },
  {
    name: 'incr',
    methods: ['incr'],
    orlop: (client) => (key) => client.incr(key),
    redis: (redis) => (key) => redis.send('incr', key),
  },
  {
    name: 'decr',
    methods: ['decr'],
    orlop: (client) => (key) => client.decr(key),
    redis: (redis) => (key) => redis.send('decr', key),
  },
  {
    name: 'rateLimit',
    methods: ['rateLimit'],
    orlop: (client) => async (key) => (await client.rateLimit(key, LIMIT)).count,
    async redis(redis) {
      const count = await loadScript(redis, COUNT_IN_WINDOW);
      return async (key) => ((await count(key, TTL_MS)) as number[])[0];
    },
  },
  {
    name: 'getMany of 100',
    methods: ['getMany'],
    data: stored(SMALL),
    isValid: hasLength(BATCH.length),
    orlop: (client) => () => client.getMany(BATCH),
    redis: (redis) => async () => (await getMany(redis, BATCH)).map(parse),
  },
  {
    name: 'setMany of 100',
    methods: ['setMany'],
    orlop: (client) => () => client.setMany(ENTRIES, TTL),
    redis: (redis) => () => setEntries(redis),
  },
  {
    name: 'setMany, delMany of 100',
    methods: ['delMany'],
    isExclusive: true,
    orlop: (client) => () => client.setMany(ENTRIES, TTL).then(() => client.delMany(BATCH)),
    redis: (redis) => () => setEntries(redis).then(() => deleteKeys(redis, BATCH)),
  },
  ...(['scan', 'scanBytes'] as const).map(
    (method): Feature => ({
      name: `${method} of ${KEYS.length}`,
      methods: [method],
      data: stored(SMALL),
      isValid: (keys: unknown[]) => keys.length >= KEYS.length,
      orlop: (client) => () => collect<unknown>(client[method]()),
      redis: (redis) => async () => {
        const keys = await scanKeys(redis);
        return method === 'scan' ? keys : keys.map((key) => Buffer.from(key));
      },
    }),
  ),
  {
    name: 'setMany of 100, namespace.clear',
    methods: ['namespace.clear'],
    isExclusive: true,
    isValid: isAnything,
    orlop(client) {
      const products = client.namespace('product');
      return () => client.setMany(ENTRIES, TTL).then(() => products.clear());
    },
    redis: (redis) => async () => {
      await setEntries(redis);
      await deleteKeys(redis, await scanKeys(redis, 'product:*'));
    },
  },
  {
    name: 'set, clear',
    methods: ['clear'],
    isExclusive: true,
    isValid: isAnything,
    orlop: (client) => (key) => client.set(key, SMALL, TTL).then(() => client.clear()),
    redis: (redis) => (key) => setJson(redis, key, SMALL).then(() => flush(redis)),
  },
  {
    name: 'call',
    methods: ['call'],
    data: stored(TEXT),
    isValid: (length: number) => length === TEXT.length,
    orlop: (client) => (key) => client.call('STRLEN', key),
    redis: (redis) => (key) => redis.send('strlen', key),
  },
  {
    name: 'ping',
    methods: ['ping'],
    isValid: isAnything,
    orlop: (client) => () => client.ping(),
    redis: (redis) => () => redis.send('ping'),
  },
  {
    name: 'connect, get, close',
    methods: ['close'],
    isExclusive: true,
    data: stored(TEXT),
    isValid: isText,
    orlop: () => (key) => {
      const client = connect(orlopUrls);
      return client.get(key).finally(() => client.close());
    },
    redis: (redis) => async (key) => {
      const other = await redis.reopen();
      return other.send('get', key).finally(() => other.close());
    },
  },
  {
    name: 'getSiblings, putSibling',
    methods: ['getSiblings', 'putSibling'],
    group: 'siblings',
    isValid: isAnything,
    orlop: (client) => async (key) =>
      client.putSibling(key, SMALL, (await client.getSiblings(key)).context, TTL),
    redis: (redis) => (key) => getJson(redis, key).then(() => setJson(redis, key, SMALL)),
  },
];
