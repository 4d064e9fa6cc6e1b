/** A driver for unstorage, the storage layer of Nitro and Nuxt. */
import type { Client } from '../client/client.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { type AdapterOptions, openNamespace } from './keyNamespace.js';

/** Options of `orlopDriver`. The default prefix is `unstorage:`. */
export interface DriverOptions extends AdapterOptions {
  /** The default TTL in seconds, the unit of unstorage's other drivers. Default: no expiry. */
  readonly ttl?: number | undefined;
}

/** The options of one write. A `ttl` of 0 means no expiry. */
type WriteOptions = { readonly ttl?: number | undefined };

/** The part of unstorage's `Driver` that is implemented. The client batches concurrent calls. */
export interface OrlopDriver {
  readonly name: string;
  readonly flags: { ttl: boolean };
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItemRaw(key: string): Promise<unknown>;
  setItem(key: string, value: string, options?: WriteOptions): Promise<void>;
  setItemRaw(key: string, value: unknown, options?: WriteOptions): Promise<void>;
  removeItem(key: string): Promise<void>;
  /** `ttl` is the remaining time in seconds. */
  getMeta(key: string): Promise<{ ttl?: number } | null>;
  getKeys(base: string): Promise<string[]>;
  clear(base: string): Promise<void>;
}

function millisecondsOf(ttl: number | undefined): number | undefined {
  if (ttl !== undefined && !(typeof ttl === 'number' && ttl >= 0)) {
    throw new InvalidArgumentError('ttl must be a number of seconds, 0 or more');
  }
  return ttl ? ttl * 1000 : undefined;
}

/** Creates the `driver` option of `createStorage`, or a mount. Throws `InvalidArgumentError`. */
export function orlopDriver(client: Client, options?: DriverOptions): OrlopDriver {
  const keys = openNamespace(client, options, 'unstorage:', ['ttl']);
  const defaultMs = millisecondsOf(options?.ttl);
  const get = async <T>(key: string): Promise<T | null> =>
    (await keys.client.get<T>(keys.key(key))) ?? null;
  const set = async (key: string, value: unknown, { ttl }: WriteOptions = {}): Promise<void> =>
    keys.set(key, value, ttl === undefined ? defaultMs : millisecondsOf(ttl));
  return {
    name: 'orlop',
    flags: { ttl: true },
    hasItem: (key) => keys.client.has(keys.key(key)),
    getItem: get,
    getItemRaw: get,
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => void (await keys.client.del(keys.key(key))),
    async getMeta(key) {
      const ttlMs = await keys.client.ttl(keys.key(key));
      if (ttlMs === undefined) return null;
      return Number.isFinite(ttlMs) ? { ttl: ttlMs / 1000 } : {};
    },
    getKeys: async (base = '') => (await keys.within(base).names()).map((name) => base + name),
    clear: (base = '') => keys.within(base).clear(),
  };
}
