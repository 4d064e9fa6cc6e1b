/** The keys under one prefix, which is all that an adapter may read, list or delete. */
import type { Client } from '../client/client.js';
import { checkOptions } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { MAX_TTL_MS } from '../protocol/wire.js';

/** The option of every adapter. */
export interface AdapterOptions {
  /** Precedes every key. It cannot be empty, because clearing deletes all keys that have it. */
  readonly prefix?: string | undefined;
}

const PAGE_SIZE = 1000;

export class KeyNamespace {
  /** Uses MessagePack, whatever the serializer of the application's client. */
  readonly client: Client;
  readonly prefix: string;

  constructor(client: Client, prefix: string) {
    this.client = client;
    this.prefix = prefix;
  }

  key(name: string): string {
    return this.prefix + name;
  }

  /** The part of this namespace whose names start with `prefix`. */
  within(prefix: string): KeyNamespace {
    return new KeyNamespace(this.client, this.key(prefix));
  }

  /** Frameworks pass TTLs that `set` refuses: an elapsed one deletes, a huge one never expires. */
  async set(name: string, value: unknown, ttlMs: number | undefined): Promise<void> {
    if (ttlMs !== undefined && ttlMs <= 0) await this.client.del(this.key(name));
    else await this.client.set(this.key(name), value, { ttl: ttlOf(ttlMs) });
  }

  /** Like `set`, but resolves to false unless the key exists with `ifVersion`. */
  replace(name: string, value: unknown, ttlMs: number, ifVersion: bigint): Promise<boolean> {
    if (ttlMs <= 0) return this.client.del(this.key(name), { ifVersion });
    return this.client.set(this.key(name), value, { ttl: ttlOf(ttlMs), ifVersion });
  }

  /** Like `set`, for the expiry alone. A missing key stays missing. */
  async touch(name: string, ttlMs: number): Promise<void> {
    if (ttlMs <= 0) await this.client.del(this.key(name));
    else await this.client.touch(this.key(name), ttlOf(ttlMs));
  }

  /** The keys without the prefix, each once. Scans the whole cache. */
  async names(): Promise<string[]> {
    const names = new Set<string>();
    for await (const page of this.#pages()) {
      for (const key of page) names.add(key.slice(this.prefix.length));
    }
    return [...names];
  }

  /** The names with their values, each once. Scans the whole cache. */
  async *entries(): AsyncGenerator<[string, unknown], void> {
    const names = await this.names();
    for (let at = 0; at < names.length; at += PAGE_SIZE) {
      const page = names.slice(at, at + PAGE_SIZE);
      const values = await this.client.getMany(page.map((name) => this.key(name)));
      for (const [index, name] of page.entries()) {
        if (values[index] !== undefined) yield [name, values[index]];
      }
    }
  }

  /** Deletes every key that exists throughout the call. Scans the whole cache. */
  async clear(): Promise<void> {
    for await (const page of this.#pages()) await this.client.delMany(page);
  }

  async *#pages(): AsyncGenerator<string[], void> {
    const page: string[] = [];
    for await (const key of this.client.scan({ prefix: this.prefix, pageSize: PAGE_SIZE })) {
      if (page.push(key) === PAGE_SIZE) yield page.splice(0);
    }
    yield page;
  }
}

function ttlOf(ttlMs: number | undefined): number | 'never' {
  return ttlMs === undefined || ttlMs > MAX_TTL_MS ? 'never' : ttlMs;
}

/**
 * Checks the arguments of an adapter. `otherOptions` names its options besides `prefix`. Throws
 * `InvalidArgumentError`.
 */
export function openNamespace(
  client: Client,
  options: AdapterOptions | undefined,
  defaultPrefix: string,
  otherOptions: readonly string[] = [],
): KeyNamespace {
  if (typeof client?.withSerializer !== 'function') {
    throw new InvalidArgumentError('an adapter needs a client: pass the result of connect()');
  }
  checkOptions(options, new Set(['prefix', ...otherOptions]));
  const prefix = options?.prefix ?? defaultPrefix;
  if (typeof prefix !== 'string' || prefix === '') {
    throw new InvalidArgumentError('prefix must be a non-empty string');
  }
  return new KeyNamespace(client.withSerializer('msgpack'), prefix);
}
