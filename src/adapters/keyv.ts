/**
 * A storage adapter for Keyv 5 and 6, and through them for cache-manager and NestJS.
 *
 * It implements the contract of Keyv 5, whose expiry is a duration. Keyv 6 passes an absolute time
 * only to an adapter that declares `capabilities.expires`, and converts it for all others. This one
 * must not declare it: a duration also stays right if the clocks of client and node differ.
 */
import { cached } from '../base/memoize.js';
import type { Client } from '../client/client.js';
import {
  type AdapterOptions,
  fromDigits,
  type KeyNamespace,
  openNamespace,
} from './keyNamespace.js';

export type { AdapterOptions };

/** Pass it to Keyv as `store`. Each Keyv instance needs its own, because Keyv sets `namespace`. */
export class KeyvOrlop {
  /** Set by Keyv. */
  namespace: string | undefined = undefined;
  /** Keyv 5.6.0 offers `iterator()` only for the dialects on its own list. */
  readonly opts = { dialect: 'redis' };
  readonly #all: KeyNamespace;
  readonly #namespaces = new Map<string, KeyNamespace>();
  #isKeyv6 = false;

  /** The default prefix is `keyv:`. Throws `InvalidArgumentError`. */
  constructor(client: Client, options?: AdapterOptions) {
    this.#all = openNamespace(client, options, 'keyv:');
  }

  /** Only Keyv 6 asks for them. Nothing else tells the store which `deleteMany` is expected. */
  get capabilities(): undefined {
    this.#isKeyv6 = true;
    return undefined;
  }

  /** The namespace is escaped, so that clearing `a` leaves `a:b` alone. */
  get #keys(): KeyNamespace {
    const open = (name: string): KeyNamespace => this.#all.within(`${encodeURIComponent(name)}:`);
    return cached(this.#namespaces, this.namespace ?? '', open);
  }

  get<T>(key: string): Promise<T | undefined> {
    return this.#keys.get<T>(key);
  }

  getMany<T>(keys: string[]): Promise<(T | undefined)[]> {
    return this.#keys.getMany<T>(keys);
  }

  has(key: string): Promise<boolean> {
    return this.#keys.has(key);
  }

  hasMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /** `ttl` is in milliseconds, also as text. As in Keyv, 0 means no expiry. */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    const ttlMs = fromDigits(ttl ?? 0);
    await this.#keys.set(key, value, ttlMs === 0 ? undefined : ttlMs);
    return true;
  }

  /** Resolves to one boolean for each entry, which Keyv 5 returns although it declares `void`. */
  setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<never> {
    const writes = entries.map(({ key, value, ttl }) => this.set(key, value, ttl));
    return Promise.all(writes) as Promise<never>;
  }

  delete(key: string): Promise<boolean> {
    return this.#keys.delete(key);
  }

  /** Resolves to whether each key existed, or for Keyv 5, to whether all did. */
  async deleteMany(keys: string[]): Promise<never> {
    const deletes = new Map<string, Promise<boolean>>();
    const existed = await Promise.all(
      keys.map((key) => cached(deletes, key, () => this.delete(key))),
    );
    return (this.#isKeyv6 ? existed : !existed.includes(false)) as never;
  }

  clear(): Promise<void> {
    return this.#keys.clear();
  }

  iterator<T>(): AsyncGenerator<[string, Awaited<T>], void> {
    return this.#keys.entries() as AsyncGenerator<[string, Awaited<T>], void>;
  }

  /** Keyv's types require it. There are no events: a failed call rejects. */
  on(): this {
    return this;
  }
}
