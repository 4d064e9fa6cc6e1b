/** A driver for unstorage, the storage layer of Nitro and Nuxt. */
import type { Client } from '../client/client.js';
import { connect } from '../client/index.js';
import type { ClientOptions } from '../client/options.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import {
  type AdapterOptions,
  fromDigits,
  type KeyNamespace,
  openNamespace,
} from './keyNamespace.js';

/** Options of `orlopDriver`. The default prefix is `unstorage:`. */
export interface DriverOptions extends AdapterOptions {
  /** The default TTL in seconds, the unit of unstorage's other drivers. Default: no expiry. */
  readonly ttl?: number | undefined;
}

/** The options of a mount in the configuration of Nitro or Nuxt, among them those of `connect`. */
export interface MountOptions extends DriverOptions, ClientOptions {
  /** The name of this module. */
  readonly driver?: string | undefined;
  /** Default: the comma-separated URLs in `ORLOP_URL`, read at run time. */
  readonly url?: string | readonly string[] | undefined;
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
  dispose?(): Promise<void>;
}

const DEFAULT_PREFIX = 'unstorage:';

function millisecondsOf(seconds: number | undefined): number | undefined {
  const ttl = fromDigits(seconds);
  if (ttl !== undefined && !(typeof ttl === 'number' && ttl >= 0)) {
    throw new InvalidArgumentError('ttl must be a number of seconds, 0 or more');
  }
  return ttl ? ttl * 1000 : undefined;
}

function createDriver(keys: () => KeyNamespace, defaultTtl: number | undefined): OrlopDriver {
  const defaultMs = millisecondsOf(defaultTtl);
  const get = async <T>(key: string): Promise<T | null> => (await keys().get<T>(key)) ?? null;
  const set = async (key: string, value: unknown, { ttl }: WriteOptions = {}): Promise<void> => {
    let ttlMs = defaultMs;
    try {
      if (ttl !== undefined) ttlMs = millisecondsOf(ttl);
    } catch (error) {
      return keys().abandon(key, error);
    }
    await keys().set(key, value, ttlMs);
  };
  return {
    name: 'orlop',
    flags: { ttl: true },
    hasItem: async (key) => keys().has(key),
    getItem: get,
    getItemRaw: get,
    setItem: set,
    setItemRaw: set,
    removeItem: async (key) => void (await keys().delete(key)),
    async getMeta(key) {
      const ttlMs = await keys().ttl(key);
      if (ttlMs === undefined) return null;
      return Number.isFinite(ttlMs) ? { ttl: ttlMs / 1000 } : {};
    },
    getKeys: async (base = '') => keys().names(base),
    clear: async (base = '') => keys().within(base).clear(),
  };
}

/** Creates the `driver` option of `createStorage`, or a mount. Throws `InvalidArgumentError`. */
export function orlopDriver(client: Client, options?: DriverOptions): OrlopDriver {
  const keys = openNamespace(client, options, DEFAULT_PREFIX, ['ttl']);
  return createDriver(() => keys, options?.ttl);
}

/**
 * The driver that a configuration of Nitro or Nuxt names. It has a client of its own, which it
 * opens at the first call, because a build creates the driver too. Calls reject with
 * `InvalidArgumentError` if an option is invalid.
 */
export function mountOrlop(options: MountOptions = {}): OrlopDriver {
  const { driver: _name, url, prefix, ttl, ...clientOptions } = options;
  let client: Client | undefined;
  let keys: KeyNamespace | undefined;
  const open = (): KeyNamespace => {
    const urls = url ?? process.env.ORLOP_URL?.split(',');
    if (urls === undefined) throw new InvalidArgumentError('set the option url, or ORLOP_URL');
    client ??= connect(urls, clientOptions);
    keys = openNamespace(client, { prefix }, DEFAULT_PREFIX);
    return keys;
  };
  return { ...createDriver(() => keys ?? open(), ttl), dispose: async () => client?.close() };
}

// biome-ignore lint/style/noDefaultExport: Nitro imports the default export of a driver
export default mountOrlop;
