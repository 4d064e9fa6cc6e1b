/** The form of a row of the benchmark, and the data that the rows share. */
import type { Etcd3 } from 'etcd3';
import type { LRUCache } from 'lru-cache';
import type { Client } from '../../src/client/index.js';
import type { Cache } from '../../src/embedded/index.js';
import type { Defer } from '../lib/cleanup.js';
import type { Bento, CacheManager } from './libraries.js';
import type { Redis } from './redisClients.js';

/** One timed call, or a cycle of calls that keeps the data at a constant size. */
export type Job = (key: string) => unknown;

/** Returns undefined if this client cannot do the job. */
export type Start<C> = (client: C, defer: Defer) => Job | undefined | Promise<Job | undefined>;

/** The client that each kind of side gives to a row. */
export interface Clients {
  readonly orlop: Client;
  readonly redis: Redis;
  readonly etcd: Etcd3;
  readonly bentocache: Bento;
  readonly cacheManager: CacheManager;
  readonly embedded: Cache;
  readonly lruCache: LRUCache<string, object | string | number>;
}

/** Stores the data of one key before a row starts. */
export type Fixture = {
  readonly [Kind in keyof Clients]?: (client: Clients[Kind], key: string) => unknown;
};

export type Starts = { readonly [Kind in keyof Clients]?: Start<Clients[Kind]> };

export interface Feature extends Starts {
  readonly name: string;
  /** The public methods that it times, such as `get`, `hashes.get` or `embedded.get`. */
  readonly methods: readonly string[];
  /** Strong keys and locks promise more than Redis does. Siblings need a cluster of their own. */
  readonly group?: 'strong' | 'siblings';
  /** The job disturbs other callers, so it has only one. */
  readonly isExclusive?: boolean;
  readonly data?: Fixture;
  /** Checks every result of every side. By default, a result must be truthy. */
  readonly isValid?: (result: never) => boolean;
}

/** Each of 64 callers has four keys of its own. */
export const KEYS = Array.from({ length: 256 }, (_, n) => `product:${1000 + n}`);
export const TTL_MS = 600_000;
export const TTL = { ttl: TTL_MS };
export const TEXT = 'x'.repeat(100);

const productOf = (id: number) => ({
  id,
  name: `Product number ${id}`,
  price: 19.99 + id,
  inStock: id % 3 !== 0,
  categories: ['kitchen', 'sale'],
});
const pageOf = (length: number) => ({
  id: 7,
  items: Array.from({ length }, (_, n) => productOf(n)),
});

/** As JSON, these have about 100 bytes, 700 bytes and 18 KB. */
export const SMALL = productOf(7);
export const MEDIUM = pageOf(7);
export const LARGE = pageOf(180);

export const isProduct = (result?: { id?: unknown }): boolean => result?.id === 7;
export const isText = (result: unknown): boolean => result === TEXT;
/** For a call that reports failure only by rejecting. */
export const isAnything = (): boolean => true;

export const hasLength =
  (length: number) =>
  (result: readonly unknown[]): boolean =>
    result.length === length && Boolean(result[length - 1]);

export const parse = (text: unknown): unknown => (text === null ? null : JSON.parse(`${text}`));

export function stored(value: object | string): Fixture {
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  return {
    orlop: (client, key) => client.set(key, value, TTL),
    redis: (redis, key) => redis.send('set', key, text, 'PX', TTL_MS),
    embedded: (cache, key) => cache.set(key, value, TTL),
    lruCache: (cache, key) => cache.set(key, value, TTL),
  };
}

let keysMade = 0;

/** A key that has never been used. */
export const newKey = (): string => `new:${keysMade++}`;

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
