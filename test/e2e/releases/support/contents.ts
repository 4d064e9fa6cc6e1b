/**
 * Every kind of data that a release stores, and a description of it that two releases must agree
 * on. Only calls that all releases have are used, and Redis commands that one lacks are left out.
 */
import { createHash } from 'node:crypto';
import { Redis } from 'ioredis';
import type { connect } from '../../../../src/client/index.js';
import type { TestServer } from '../../support/server.js';

/** By key, its type, a digest of its value, and its expiry. */
export type Contents = Record<string, string>;

/** A node, and the client library of the release that it runs. */
export interface Access {
  readonly server: TestServer;
  readonly connect: typeof connect;
  readonly token?: string | undefined;
}

export const DURABLE_DATABASE = 1;
const DATABASES = [0, DURABLE_DATABASE, 2];
/** The first day of 2055. */
const EXPIRY_MS = 2_682_374_400_000;
const DAY_MS = 86_400_000;
/** Today this is how a key of database 2 begins. A release without databases stored it as it is. */
const BINARY_KEY = Buffer.from([0xff, 2, 0, 0x80]);
const STRONG_KEYS = ['balance', 'counter', 'deleted', 'expiring', 'early', 'late'];

type Command = readonly [name: string, ...args: (string | number | Buffer)[]];

const times = <T>(count: number, make: (n: number) => T): T[] =>
  Array.from({ length: count }, (_, n) => make(n));
const digestOf = (value: unknown): string =>
  createHash('sha256').update(JSON.stringify(value)).digest('base64url').slice(0, 12);

const clientOf = ({ connect, server, token }: Access) =>
  connect(server.url, { token, serializer: 'msgpack', timeoutMs: 60_000 });

/** Runs `use` on each database that the release has. */
async function withDatabases(
  { server, token }: Access,
  databases: readonly number[],
  use: (redis: Redis, database: number) => Promise<void>,
): Promise<void> {
  const options = { protocol: 2, enableReadyCheck: false, ...(token && { password: token }) };
  const redis = new Redis(server.respPort, '127.0.0.1', options as { protocol: 2 });
  // A command that fails rejects too.
  redis.on('error', () => undefined);
  try {
    for (const database of databases)
      if (await redis.call('SELECT', database).catch(() => undefined)) await use(redis, database);
  } finally {
    redis.disconnect();
  }
}

async function run(redis: Redis, commands: readonly Command[]): Promise<void> {
  for (let at = 0; at < commands.length; at += 200) {
    const calls = commands.slice(at, at + 200).map(([name, ...args]) =>
      redis.call(name, ...args).catch((error: Error) => {
        if (!/unknown command|not supported/i.test(error.message)) throw error;
      }),
    );
    await Promise.all(calls);
  }
}

function collectionCommands(name: string, size: number): Command[] {
  const elements = times(size, (n) => `element ${n}`.padEnd(40, '.'));
  return [
    ...elements.flatMap((element, n): Command[] => [
      ['HSET', `${name} hash`, element, n],
      ['RPUSH', `${name} list`, element],
      ['SADD', `${name} set`, element],
      ['ZADD', `${name} sorted set`, n / 4 - 1, element],
      ['XADD', `${name} stream`, `${n + 1}-0`, 'job', element],
    ]),
    ['HDEL', `${name} hash`, elements[1] as string],
    ['LPOP', `${name} list`],
    ['SREM', `${name} set`, elements[0] as string],
    ['ZINCRBY', `${name} sorted set`, 1e6, elements[0] as string],
    ['XGROUP', 'CREATE', `${name} stream`, 'workers', 0],
    ['XREADGROUP', 'GROUP', 'workers', 'ada', 'COUNT', 2, 'STREAMS', `${name} stream`, '>'],
    ['PEXPIREAT', `${name} set`, EXPIRY_MS],
  ];
}

function redisCommands(round: string, scale: number): Command[] {
  const key = (name: string): string => `${round} ${name}`;
  return [
    ...times(20 * scale, (n): Command => ['SET', key(`string ${n}`), `old ${n}`]),
    ...times(10 * scale, (n): Command => ['SET', key(`string ${n}`), `new ${n}`.repeat(40)]),
    ...times(5 * scale, (n): Command => ['DEL', key(`string ${3 * n}`)]),
    ['SET', Buffer.concat([BINARY_KEY, Buffer.from(round)]), BINARY_KEY],
    ['SET', key('expired'), 'value', 'PX', 1],
    ['SET', key('renewed'), 'r'.repeat(2000), 'EX', 3600],
    ['PEXPIREAT', key('renewed'), EXPIRY_MS],
    ['INCRBY', key('counter'), '9007199254740993'],
    ['SETBIT', key('bitmap'), 1000, 1],
    ['PFADD', key('hyperloglog'), 'a', 'b'],
    ...collectionCommands(key('small'), 3),
    ['HSET', key('expiring fields'), 'a', 1, 'b', 2],
    ['HPEXPIREAT', key('expiring fields'), EXPIRY_MS, 'FIELDS', 1, 'a'],
  ];
}

/** Writes keys whose names begin with `round`, into these databases of the Redis port. */
export function writeRedisKeys(
  access: Access,
  round: string,
  scale: number,
  databases: readonly number[] = DATABASES,
): Promise<void> {
  return withDatabases(access, databases, (redis) => run(redis, redisCommands(round, scale)));
}

/** Deletes and edits some of the keys of an earlier round in the durable database. */
export function changeDurableKeys(access: Access, round: string): Promise<void> {
  const commands: Command[] = [
    ...times(9, (n): Command => ['DEL', `${round} string ${10 + n}`]),
    ['RPUSH', `${round} small list`, 'appended'],
  ];
  return withDatabases(access, [DURABLE_DATABASE], (redis) => run(redis, commands));
}

/**
 * Writes one of everything. Without `hasBulk`, no collection is large and Raft takes no snapshot,
 * which keeps an encrypted directory small.
 */
export async function writeContents(access: Access, scale: number, hasBulk = true): Promise<void> {
  const largeSize = (hasBulk ? 300 : 3) + 10 * scale;
  await withDatabases(access, [0], async (redis) => {
    await redis.set('cleared', 'value');
    await redis.flushall();
  });
  await withDatabases(access, [2], async (redis) => {
    await redis.set('cleared with its database', 'value');
    await redis.flushdb();
  });
  await writeRedisKeys(access, 'first', scale);
  await withDatabases(access, [0], (redis) => run(redis, collectionCommands('large', largeSize)));
  const cache = clientOf(access);
  try {
    await cache.set('native object', { name: 'Ada', born: new Date(0), scores: [1, 2.5] });
    await cache.set('native tagged', 'kept', { tags: ['kept'] });
    await cache.set('native invalidated', 'gone', { tags: ['gone'] });
    await cache.invalidateTags(['gone']);
    const { context } = await cache.getSiblings('native siblings');
    for (const value of ['left', 'right'])
      await cache.putSibling('native siblings', value, context);
    await writeStrongKeys(cache.strong, hasBulk);
  } finally {
    await cache.close();
  }
}

async function writeStrongKeys(
  strong: ReturnType<typeof connect<unknown>>['strong'],
  hasBulk: boolean,
) {
  await strong.set('early', { isInSnapshot: true });
  await strong.set('expiring', 'value', { ttl: 10_000 * DAY_MS });
  await strong.set('deleted', 'value');
  // Enough to make Raft take a snapshot, so that the file has one, and entries after it.
  for (let n = 0; hasBulk && n < 80; n++) await strong.set('balance', `${n}`.padEnd(30_000, ' '));
  await strong.set('balance', 100);
  await strong.del('deleted');
  await strong.incr('counter', 173);
  await strong.set('late', 'value');
}

async function describeValue(redis: Redis, key: Buffer, type: string): Promise<unknown> {
  if (type === 'hash') {
    const expiries = redis.call('HPEXPIRETIME', key, 'FIELDS', 1, 'a').catch(() => []);
    const deadlines = ((await expiries) as number[]).filter((deadline) => deadline > 0);
    return [Object.entries(await redis.hgetall(key)).sort(), deadlines];
  }
  if (type === 'list') return redis.lrange(key, 0, -1);
  if (type === 'set') return (await redis.smembers(key)).sort();
  if (type === 'zset') return redis.call('ZRANGE', key, 0, -1, 'WITHSCORES');
  if (type === 'stream')
    return [await redis.xrange(key, '-', '+'), await redis.xpending(key, 'workers')];
  return redis.getBuffer(key);
}

async function describeDatabase(redis: Redis, database: number, into: Contents): Promise<void> {
  const describe = async (key: Buffer): Promise<void> => {
    const name = key.toString('latin1');
    if (/^(native |orlop:|settled |load-)/.test(name)) return;
    const [type, ttlMs] = await Promise.all([redis.type(key), redis.pttl(key)]);
    if (type === 'none') return;
    const expiry = ttlMs < 0 ? 'never' : Math.round((Date.now() + ttlMs) / DAY_MS);
    const digest = digestOf(await describeValue(redis, key, type));
    into[`${database} ${name}`] = `${type} ${digest} ${expiry}`;
  };
  for await (const keys of redis.scanBufferStream({ count: 500 }))
    await Promise.all((keys as Buffer[]).map(describe));
}

/** A restore gives strong keys new versions, so `hasVersions` is false for a backup. */
export async function readContents(access: Access, hasVersions = true): Promise<Contents> {
  const contents: Contents = {};
  await withDatabases(access, DATABASES, (redis, it) => describeDatabase(redis, it, contents));
  const cache = clientOf(access);
  try {
    for (const key of ['native object', 'native tagged', 'native invalidated'])
      contents[key] = JSON.stringify((await cache.get(key)) ?? null);
    contents['native siblings'] = (await cache.getSiblings('native siblings')).values.sort().join();
    for (const key of STRONG_KEYS) {
      const { value = null, version, ttlMs } = (await cache.strong.getWithMeta(key)) ?? {};
      const fields = [value, ttlMs === undefined, hasVersions ? String(version) : ''];
      contents[`strong ${key}`] = JSON.stringify(fields);
    }
  } finally {
    await cache.close();
  }
  return contents;
}
