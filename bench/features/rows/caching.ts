/**
 * Loading and tags. On Redis, a load is a GET and a SET without protection from stampedes or from
 * concurrent writes. A tagged entry holds the versions of its tags, which a read fetches as well.
 */
import {
  type Feature,
  hasLength,
  isAnything,
  isProduct,
  KEYS,
  LARGE,
  newKey,
  parse,
  SMALL,
  stored,
  TTL,
  TTL_MS,
} from '../feature.js';
import { getMany, type Redis } from '../redisClients.js';
import { getJson, setJson } from './keys.js';

const TAGS = ['catalog', 'prices'];
const TAG_KEYS = TAGS.map((tag) => `tag:${tag}`);
const TAGGED = { ttl: TTL_MS, tags: TAGS };
const BATCH = KEYS.slice(0, 20);

interface Tagged {
  readonly value: unknown;
  readonly versions: readonly unknown[];
}

export async function setTagged(redis: Redis, key: string, value: unknown): Promise<unknown> {
  return setJson(redis, key, { value, versions: await getMany(redis, TAG_KEYS) });
}

export async function getTagged(redis: Redis, key: string): Promise<unknown> {
  const [found, versions] = await Promise.all([getJson(redis, key), getMany(redis, TAG_KEYS)]);
  const entry = found as Tagged | null;
  return entry?.versions.every((version, n) => version === versions[n]) ? entry.value : undefined;
}

async function getOrSet(redis: Redis, key: string, load: () => Promise<unknown>) {
  const found = await getJson(redis, key);
  if (found !== null) return found;
  const value = await load();
  await setJson(redis, key, value);
  return value;
}

async function getOrSetMany(redis: Redis, keys: readonly string[]): Promise<unknown[]> {
  const found = (await getMany(redis, keys)).map(parse);
  const missing = keys.filter((_, n) => found[n] === null);
  if (missing.length === 0) return found;
  const loaded = await loadMany(missing);
  await Promise.all(missing.map((key) => setJson(redis, key, loaded.get(key))));
  return keys.map((key, n) => found[n] ?? loaded.get(key));
}

const loadMany = async (keys: readonly string[]) => new Map(keys.map((key) => [key, SMALL]));

function loadRow(name: string, value: object, keyOf: (key: string) => string): Feature {
  const load = async (): Promise<object> => value;
  return {
    name: `getOrSet, ${name}`,
    methods: ['getOrSet'],
    isValid: isProduct,
    orlop: (client) => (key) => client.getOrSet(keyOf(key), load, TTL),
    redis: (redis) => (key) => getOrSet(redis, keyOf(key), load),
    bentocache: (bento) => (key) => bento.getOrSet({ key: keyOf(key), factory: load, ttl: TTL_MS }),
    cacheManager: (cache) => (key) => cache.wrap(keyOf(key), load, TTL_MS),
  };
}

const batchRow = (name: string, keysOf: () => readonly string[]): Feature => ({
  name: `getOrSetMany of ${BATCH.length}, ${name}`,
  methods: ['getOrSetMany'],
  data: stored(SMALL),
  isValid: hasLength(BATCH.length),
  orlop: (client) => () => client.getOrSetMany(keysOf(), loadMany, TTL),
  redis: (redis) => () => getOrSetMany(redis, keysOf()),
});

const TAGGED_DATA: Feature['data'] = {
  orlop: (client, key) => client.set(key, SMALL, TAGGED),
  redis: (redis, key) => setTagged(redis, key, SMALL),
};

export const CACHING_ROWS: readonly Feature[] = [
  loadRow('hit', SMALL, (key) => key),
  loadRow('hit of 18 KB', LARGE, (key) => key),
  loadRow('miss', SMALL, newKey),
  batchRow('hits', () => BATCH),
  batchRow('misses', () => BATCH.map(newKey)),
  {
    name: 'get, two tags',
    methods: ['get'],
    data: TAGGED_DATA,
    isValid: isProduct,
    orlop: (client) => (key) => client.get(key, { tags: TAGS }),
    redis: (redis) => (key) => getTagged(redis, key),
  },
  {
    name: 'getOrSet, hit with two tags',
    methods: ['getOrSet'],
    data: TAGGED_DATA,
    isValid: isProduct,
    orlop: (client) => (key) => client.getOrSet(key, async () => SMALL, TAGGED),
    redis: (redis) => (key) => getTagged(redis, key),
  },
  {
    name: 'set, two tags',
    methods: ['set'],
    orlop: (client) => (key) => client.set(key, SMALL, TAGGED),
    redis: (redis) => (key) => setTagged(redis, key, SMALL),
  },
  {
    name: 'snapshotTags',
    methods: ['snapshotTags'],
    orlop: (client) => () => client.snapshotTags(TAGS),
    redis: (redis) => () => getMany(redis, TAG_KEYS),
  },
  {
    name: 'invalidateTags',
    methods: ['invalidateTags'],
    isValid: isAnything,
    orlop: (client) => (tag) => client.invalidateTags([tag]),
    redis: (redis) => (tag) => redis.send('incr', `tag:${tag}`),
  },
];
