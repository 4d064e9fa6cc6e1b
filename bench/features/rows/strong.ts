/** Strong keys and locks. Redis does the same with plain keys, which a failover can lose. */
import { randomUUID } from 'node:crypto';
import {
  collect,
  type Feature,
  type Fixture,
  isAnything,
  isText,
  KEYS,
  TEXT,
  TTL_MS,
} from '../feature.js';
import { loadScript, scanKeys } from '../redisClients.js';

const LOCK_TTL_MS = 15_000;
const UNLOCK = `
  if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
  return 0`;
const COMPARE_AND_SET = `
  if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('SET', KEYS[1], ARGV[2]) end`;

const data: Fixture = {
  orlop: (client, key) => client.strong.set(key, TEXT),
  redis: (redis, key) => redis.send('set', key, TEXT),
  etcd: (etcd, key) => etcd.put(key).value(TEXT).exec(),
};
const hasAllKeys = (keys: unknown[]): boolean => keys.length >= KEYS.length;

const ROWS: readonly Feature[] = [
  {
    name: 'lock, release',
    methods: ['lock'],
    isValid: isAnything,
    orlop: (client) => async (key) => (await client.lock(`lock:${key}`)).release(),
    async redis(redis) {
      const unlock = await loadScript(redis, UNLOCK);
      return async (key) => {
        const owner = randomUUID();
        await redis.send('set', `lock:${key}`, owner, 'NX', 'PX', LOCK_TTL_MS);
        if ((await unlock(`lock:${key}`, owner)) !== 1) throw new Error('the lock was not held');
      };
    },
    etcd: (etcd) => async (key) => (await etcd.lock(`lock:${key}`).acquire()).release(),
  },
  {
    name: 'strong.get',
    methods: ['strong.get'],
    data,
    isValid: isText,
    orlop: (client) => (key) => client.strong.get(key),
    redis: (redis) => (key) => redis.send('get', key),
    etcd: (etcd) => (key) => etcd.get(key).string(),
  },
  {
    name: 'strong.getWithMeta',
    methods: ['strong.getWithMeta'],
    data,
    orlop: (client) => (key) => client.strong.getWithMeta(key),
    redis: (redis) => async (key) =>
      (await Promise.all([redis.send('get', key), redis.send('pttl', key)]))[0],
    etcd: (etcd) => async (key) => (await etcd.get(key).exec()).kvs[0],
  },
  ...(['set', 'setWithMeta'] as const).map(
    (method): Feature => ({
      name: `strong.${method}`,
      methods: [`strong.${method}`],
      orlop: (client) => (key) => client.strong[method](key, TEXT),
      redis: (redis) => (key) => redis.send('set', key, TEXT),
      etcd: (etcd) => (key) => etcd.put(key).value(TEXT).exec(),
    }),
  ),
  {
    name: 'strong.set, del',
    methods: ['strong.del'],
    orlop: (client) => (key) => client.strong.set(key, TEXT).then(() => client.strong.del(key)),
    redis: (redis) => (key) => redis.send('set', key, TEXT).then(() => redis.send('del', key)),
    etcd: (etcd) => async (key) => {
      await etcd.put(key).value(TEXT);
      return Number((await etcd.delete().key(key)).deleted);
    },
  },
  {
    name: 'strong.touch',
    methods: ['strong.touch'],
    data,
    orlop: (client) => (key) => client.strong.touch(key, TTL_MS),
    redis: (redis) => (key) => redis.send('pexpire', key, TTL_MS),
  },
  {
    name: 'strong.incr',
    methods: ['strong.incr'],
    orlop: (client) => (key) => client.strong.incr(`count:${key}`),
    redis: (redis) => (key) => redis.send('incr', `count:${key}`),
  },
  {
    name: 'strong.txn',
    methods: ['strong.txn'],
    data,
    orlop: (client) => async (key) => {
      const onSuccess = [{ op: 'set', key, value: TEXT }] as const;
      return (await client.strong.txn({ compare: [{ key, value: TEXT }], onSuccess })).succeeded;
    },
    async redis(redis) {
      const compareAndSet = await loadScript(redis, COMPARE_AND_SET);
      return (key) => compareAndSet(key, TEXT, TEXT);
    },
    etcd: (etcd) => async (key) => {
      const comparison = etcd.if(key, 'Value', '==', TEXT);
      return (await comparison.then(etcd.put(key).value(TEXT)).commit()).succeeded;
    },
  },
  ...(['scan', 'scanBytes'] as const).map(
    (method): Feature => ({
      name: `strong.${method} of ${KEYS.length}`,
      methods: [`strong.${method}`],
      data,
      isValid: hasAllKeys,
      orlop: (client) => () => collect<unknown>(client.strong[method]({ prefix: 'product:' })),
      redis: (redis) => async () => {
        const keys = await scanKeys(redis, 'product:*');
        return method === 'scan' ? keys : keys.map((key) => Buffer.from(key));
      },
      etcd: (etcd) => () => etcd.getAll().prefix('product:').keys(),
    }),
  ),
  {
    name: `strong.locks of ${KEYS.length}`,
    methods: ['strong.locks'],
    data: { redis: (redis, key) => redis.send('set', `lock:${key}`, randomUUID()) },
    isValid: hasAllKeys,
    async orlop(client, defer) {
      const locks = await Promise.all(KEYS.map((key) => client.lock(`lock:${key}`)));
      defer(() => Promise.all(locks.map((lock) => lock.release())));
      return () => collect(client.strong.locks());
    },
    // A list of locks has their holders and the rest of their leases.
    redis: (redis) => async () => {
      const describe = (key: string) =>
        Promise.all([redis.send('get', key), redis.send('pttl', key)]);
      return Promise.all((await scanKeys(redis, 'lock:*')).map(describe));
    },
  },
];

export const STRONG_ROWS = ROWS.map((row): Feature => ({ ...row, group: 'strong' }));
