/** Hashes, sets, sorted sets and lists of ten elements, and hashes and lists of a thousand. */
import type { Client } from '../../../src/client/index.js';
import { collect, type Feature, type Fixture, hasLength, isAnything } from '../feature.js';
import { type Redis, scanPages } from '../redisClients.js';

type Command = readonly [name: string, ...args: (string | number)[]];

const namesOf = (length: number) => Array.from({ length }, (_, n) => `element-${n}`);
const TEN = namesOf(10);
const THOUSAND = namesOf(1000);
const MEMBER = 'element-5';
const VALUE = 'a value of some thirty letters';
const FIELDS = Object.fromEntries(TEN.map((name) => [name, VALUE]));

/** Both sides store the same bytes. */
const filled = (name: string, args: readonly (string | number)[]): Fixture => ({
  orlop: (client, key) => client.call(name, key, ...args),
  redis: (redis, key) => redis.send(name, key, ...args),
});
const hashOf = (names: readonly string[]) =>
  filled(
    'hset',
    names.flatMap((name) => [name, VALUE]),
  );
const DATA: Readonly<Record<string, Fixture>> = {
  hashes: hashOf(TEN),
  sets: filled('sadd', TEN),
  sortedSets: filled(
    'zadd',
    TEN.flatMap((name, n) => [n, name]),
  ),
  lists: filled('rpush', TEN),
};

/** `name` lists its methods, as in `sets.add, remove`. On Redis, `commands` run in turn. */
function row(
  name: string,
  orlop: (client: Client, key: string) => Promise<unknown>,
  commands: readonly Command[],
  rest: Partial<Feature> = {},
): Feature {
  const [type = '', methods = ''] = name.replace(/ of \d+$/, '').split('.');
  const [first, second] = commands.map(
    ([name, ...args]) =>
      (redis: Redis, key: string) =>
        redis.send(name, key, ...args),
  );
  return {
    name,
    methods: methods.split(', ').map((method) => `${type}.${method}`),
    data: DATA[type] ?? {},
    orlop: (client) => (key) => orlop(client, key),
    redis: (redis) => (key) =>
      second ? first?.(redis, key).then(() => second(redis, key)) : first?.(redis, key),
    ...rest,
  };
}

/** The application wants members with numbers, whichever form its library gives to the reply. */
function scored(...[name, ...args]: Command): Pick<Feature, 'redis' | 'isValid'> {
  const convert = (reply: unknown): unknown[] => {
    const items = reply as (string | [string, number])[];
    if (typeof items[0] !== 'string') return items.map(([member, score]) => ({ member, score }));
    const members = [];
    for (let at = 0; at < items.length; at += 2)
      members.push({ member: items[at], score: Number(items[at + 1]) });
    return members;
  };
  return {
    redis: (redis) => (key) => redis.send(name, key, ...args).then(convert),
    isValid: hasLength(10),
  };
}

const scanned = (name: string): Pick<Feature, 'redis' | 'isValid'> => ({
  redis: (redis) => (key) => scanPages((cursor) => redis.send(name, key, cursor, 'COUNT', 256)),
  isValid: (elements: unknown[]) => elements.length >= 10,
});

const HAS_TEN = { isValid: hasLength(10) };
const HAS_FIELDS = { isValid: (hash: Record<string, string>) => hash[MEMBER] === VALUE };
const ANY = { isValid: isAnything };

export const COLLECTION_ROWS: readonly Feature[] = [
  row('hashes.get', (c, key) => c.hashes.get(key, MEMBER), [['hget', MEMBER]]),
  row('hashes.getMany', (c, key) => c.hashes.getMany(key, TEN), [['hmget', ...TEN]], HAS_TEN),
  row('hashes.getAll', (c, key) => c.hashes.getAll(key), [['hgetall']], HAS_FIELDS),
  row('hashes.getAll of 1000', (c, key) => c.hashes.getAll(key), [['hgetall']], {
    ...HAS_FIELDS,
    data: hashOf(THOUSAND),
  }),
  row('hashes.has', (c, key) => c.hashes.has(key, MEMBER), [['hexists', MEMBER]]),
  row('hashes.size', (c, key) => c.hashes.size(key), [['hlen']]),
  row('hashes.set of 10', (c, key) => c.hashes.set(key, FIELDS), [], {
    ...ANY,
    redis: (redis) => (key) => redis.send('hset', key, ...Object.entries(FIELDS).flat()),
  }),
  row('hashes.incr', (c, key) => c.hashes.incr(key, 'count'), [['hincrby', 'count', 1]]),
  row(
    'hashes.set, remove',
    (c, key) => c.hashes.set(key, { new: VALUE }).then(() => c.hashes.remove(key, 'new')),
    [
      ['hset', 'new', VALUE],
      ['hdel', 'new'],
    ],
  ),
  row('hashes.scan', (c, key) => collect(c.hashes.scan(key)), [], scanned('hscan')),
  row('sets.has', (c, key) => c.sets.has(key, MEMBER), [['sismember', MEMBER]]),
  row('sets.getAll', (c, key) => c.sets.getAll(key), [['smembers']], HAS_TEN),
  row('sets.size', (c, key) => c.sets.size(key), [['scard']]),
  row(
    'sets.add, remove',
    (c, key) => c.sets.add(key, 'new').then(() => c.sets.remove(key, 'new')),
    [
      ['sadd', 'new'],
      ['srem', 'new'],
    ],
  ),
  row('sets.scan', (c, key) => collect(c.sets.scan(key)), [], scanned('sscan')),
  row('sortedSets.score', (c, key) => c.sortedSets.score(key, MEMBER), [['zscore', MEMBER]]),
  row('sortedSets.rank', (c, key) => c.sortedSets.rank(key, MEMBER), [['zrank', MEMBER]]),
  row('sortedSets.size', (c, key) => c.sortedSets.size(key), [['zcard']]),
  row(
    'sortedSets.range',
    (c, key) => c.sortedSets.range(key, 0, 9),
    [],
    scored('zrange', 0, 9, 'WITHSCORES'),
  ),
  row(
    'sortedSets.rangeByScore',
    (c, key) => c.sortedSets.rangeByScore(key, 0, 9),
    [],
    scored('zrangebyscore', 0, 9, 'WITHSCORES'),
  ),
  row('sortedSets.incr', (c, key) => c.sortedSets.incr(key, MEMBER), [['zincrby', 1, MEMBER]]),
  row(
    'sortedSets.set, remove',
    (c, key) => c.sortedSets.set(key, { new: 50 }).then(() => c.sortedSets.remove(key, 'new')),
    [
      ['zadd', 50, 'new'],
      ['zrem', 'new'],
    ],
  ),
  row(
    'sortedSets.set, removeByScore',
    (c, key) =>
      c.sortedSets.set(key, { new: 50 }).then(() => c.sortedSets.removeByScore(key, 40, 60)),
    [
      ['zadd', 50, 'new'],
      ['zremrangebyscore', 40, 60],
    ],
  ),
  row('lists.get', (c, key) => c.lists.get(key, 5), [['lindex', 5]]),
  row('lists.range', (c, key) => c.lists.range(key), [['lrange', 0, -1]], HAS_TEN),
  row('lists.range of 1000', (c, key) => c.lists.range(key), [['lrange', 0, -1]], {
    data: filled('rpush', THOUSAND),
    isValid: hasLength(1000),
  }),
  row('lists.size', (c, key) => c.lists.size(key), [['llen']]),
  row('lists.set', (c, key) => c.lists.set(key, 5, VALUE), [['lset', 5, VALUE]], ANY),
  row('lists.push, shift', (c, key) => c.lists.push(key, VALUE).then(() => c.lists.shift(key)), [
    ['rpush', VALUE],
    ['lpop'],
  ]),
  row('lists.unshift, pop', (c, key) => c.lists.unshift(key, VALUE).then(() => c.lists.pop(key)), [
    ['lpush', VALUE],
    ['rpop'],
  ]),
  row(
    'lists.unshift, trim',
    (c, key) => c.lists.unshift(key, VALUE).then(() => c.lists.trim(key, 0, 9)),
    [
      ['lpush', VALUE],
      ['ltrim', 0, 9],
    ],
    ANY,
  ),
  {
    name: 'multi of 2',
    methods: ['multi'],
    isValid: hasLength(2),
    orlop: (client) => (key) =>
      client.multi(({ hashes }) => [hashes.incr(key, 'views'), hashes.incr(key, 'total', 5)]),
    redis: (redis) => (key) =>
      redis.multi(['hincrby', key, 'views', 1], ['hincrby', key, 'total', 5]),
  },
];
