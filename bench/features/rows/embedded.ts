/** The in-process cache. `lru-cache` keeps references, so it neither copies nor encodes values. */
import { attachCache, type Cache, type SharedCache } from '../../../src/embedded/index.js';
import {
  type Clients,
  type Feature,
  hasLength,
  isAnything,
  isProduct,
  isText,
  KEYS,
  LARGE,
  MEDIUM,
  newKey,
  SMALL,
  stored,
  TEXT,
  TTL,
  TTL_MS,
} from '../feature.js';

const BATCH = KEYS.slice(0, 100);
const ENTRIES = BATCH.map((key) => [key, SMALL] as const);
const PRODUCT = { isValid: isProduct };
const ANY = { isValid: isAnything };
const EMPTY = { data: {} };

/** `name` begins with its methods, as in `set, del` or `get: 18 KB`. */
function row(
  name: string,
  ours: (cache: Cache, key: string) => unknown,
  theirs?: (cache: Clients['lruCache'], key: string) => unknown,
  rest: Partial<Feature> = {},
): Feature {
  return {
    name: `embedded ${name}`,
    methods: (name.split(':')[0] as string).split(', ').map((method) => `embedded.${method}`),
    data: stored(SMALL),
    embedded: (cache) => (key) => ours(cache, key),
    lruCache: (cache) => theirs && ((key) => theirs(cache, key)),
    ...rest,
  };
}

const get = (cache: Pick<Cache, 'get'> | Clients['lruCache'], key: string) => cache.get(key);

const valueRows = (size: string, value: object | string): Feature[] => [
  row(`get: ${size}`, get, get, {
    data: stored(value),
    isValid: value === TEXT ? isText : isProduct,
  }),
  row(
    `set: ${size}`,
    (cache, key) => cache.set(key, value, TTL),
    (cache, key) => cache.set(key, value, TTL),
  ),
];

const loadRow = (name: string, keyOf: (key: string) => string): Feature =>
  row(
    `getOrSet: ${name}`,
    (cache, key) => cache.getOrSet(keyOf(key), () => SMALL, TTL),
    (cache, key) => cache.memo(keyOf(key), TTL),
    PRODUCT,
  );

const add = (delta: number) => (cache: Clients['lruCache'], key: string) =>
  cache.set(key, Number(cache.get(key) ?? 0) + delta);

export const EMBEDDED_ROWS: readonly Feature[] = [
  ...valueRows('string', TEXT),
  ...valueRows('small object', SMALL),
  ...valueRows('700 bytes', MEDIUM),
  ...valueRows('18 KB', LARGE),
  row('withSerializer: get of JSON', get, get, {
    ...PRODUCT,
    embedded(cache) {
      const json = cache.withSerializer('json');
      json.setMany(KEYS.map((key) => [key, SMALL]));
      return (key) => json.get(key);
    },
  }),
  row(
    'has',
    (cache, key) => cache.has(key),
    (cache, key) => cache.has(key),
  ),
  row(
    'ttl',
    (cache, key) => cache.ttl(key),
    (cache, key) => cache.getRemainingTTL(key),
  ),
  row(
    'getWithMeta',
    (cache, key) => cache.getWithMeta(key),
    (cache, key) => cache.info(key),
  ),
  loadRow('hit', (key) => key),
  loadRow('miss', newKey),
  row(
    'set, del',
    (cache, key) => cache.set(key, SMALL) && cache.del(key),
    (cache, key) => cache.set(key, SMALL).delete(key),
  ),
  row(
    'setWithMeta, delWithMeta',
    (cache, key) => cache.setWithMeta(key, SMALL).stored && cache.delWithMeta(key).deleted,
  ),
  row('touch', (cache, key) => cache.touch(key, TTL_MS)),
  row('incr', (cache, key) => cache.incr(key), add(1), EMPTY),
  row('decr', (cache, key) => cache.decr(key), add(-1), EMPTY),
  row(
    'getMany: 100',
    (cache) => cache.getMany(BATCH),
    (cache) => BATCH.map((key) => cache.get(key)),
    { isValid: hasLength(BATCH.length) },
  ),
  row('getOrSetMany: 100 hits', (cache) => cache.getOrSetMany(BATCH, () => new Map()), undefined, {
    isValid: hasLength(BATCH.length),
  }),
  row(
    'setMany: 100',
    (cache) => cache.setMany(ENTRIES),
    (cache) => ENTRIES.map(([key, value]) => cache.set(key, value)),
  ),
  row('setMany, delMany: 100', (cache) => cache.setMany(ENTRIES) && cache.delMany(BATCH)),
  row(
    `scan: ${KEYS.length}`,
    (cache) => [...cache.scan()],
    (cache) => [...cache.keys()],
    { isValid: hasLength(KEYS.length) },
  ),
  row(`scanBytes: ${KEYS.length}`, (cache) => [...cache.scanBytes()].length),
  row('set, clear', (cache, key) => cache.set(key, SMALL) && cache.clear(), undefined, ANY),
  row('stats', (cache) => cache.stats()),
  {
    name: 'embedded handle, attachCache, close',
    methods: ['embedded.handle', 'embedded.close'],
    ...ANY,
    embedded: (cache) => () => attachCache((cache as SharedCache).handle()).close(),
  },
];
