/**
 * The keys under one prefix, which is all that an adapter may read, list or delete.
 *
 * The adapters import no framework, so the client builds and loads without any. Each declares the
 * few types that it needs, and only the compatibility tests notice a changed contract. The
 * frameworks are optional peers of any version, because npm enforces a range even on an application
 * that uses no adapter.
 */
import { ignore } from '../base/ignore.js';
import type { Client } from '../client/client.js';
import { DELAY_CLOSE } from '../client/delayClose.js';
import type { SetOptions } from '../protocol/apiTypes.js';
import { checkOptions } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { MAX_TTL_MS } from '../protocol/wire.js';
import { Backlog, isOutage } from './backlog.js';

/** The option of every adapter. */
export interface AdapterOptions {
  /** Precedes every key. It cannot be empty, because clearing deletes all keys that have it. */
  readonly prefix?: string | undefined;
}

/** Options of `set`. */
interface WriteOptions extends Pick<SetOptions, 'ifPresent' | 'ifVersion'> {
  /** The old value stays in an outage, because it is still valid or its loss would be worse. */
  readonly keepInOutage?: boolean;
}

/** The backlogs that are not empty, by prefix. */
type Backlogs = Map<string, Backlog>;

const PAGE_SIZE = 1000;
const backlogsOf = mapForEachClient<Backlog>();

/** Returns a function that gives each client a map, for the state that its adapters share. */
export function mapForEachClient<V>(): (client: Client) => Map<string, V> {
  const maps = new WeakMap<Client, Map<string, V>>();
  return (client) => {
    const map = maps.get(client) ?? new Map<string, V>();
    maps.set(client, map);
    return map;
  };
}

/** A number from the environment is text, and an empty one is 0. Other values are unchanged. */
export function fromDigits<T>(value: T): T | number {
  return typeof value === 'string' && /^\s*(-?\d+(\.\d+)?)?\s*$/.test(value)
    ? Number(value)
    : value;
}

export class KeyNamespace {
  /** Uses MessagePack, whatever the serializer of the application's client. */
  readonly client: Client;
  readonly prefix: string;
  readonly #backlogs: Backlogs;
  readonly #ownBacklog: Backlog = new Backlog(
    () => this.#deleteAll(),
    (isBusy) => (isBusy ? this.#onBacklogBusy() : this.#onBacklogEmpty()),
  );
  #endCloseDelay: () => void = ignore;

  constructor(client: Client, prefix: string, backlogs: Backlogs) {
    this.client = client;
    this.prefix = prefix;
    this.#backlogs = backlogs;
  }

  /** All adapters with one client and prefix share it, so that none serves what another removed. */
  get backlog(): Backlog {
    return this.#backlogs.get(this.prefix) ?? this.#ownBacklog;
  }

  /** A client that closed at once would leave the old values for other processes to read. */
  #onBacklogBusy(): void {
    this.#backlogs.set(this.prefix, this.#ownBacklog);
    this.client[DELAY_CLOSE](new Promise((resolve) => (this.#endCloseDelay = resolve)));
  }

  #onBacklogEmpty(): void {
    this.#backlogs.delete(this.prefix);
    this.#endCloseDelay();
  }

  key(name: string): string {
    return this.prefix + name;
  }

  /** The part of this namespace whose names start with `prefix`. */
  within(prefix: string): KeyNamespace {
    return new KeyNamespace(this.client, this.key(prefix), this.#backlogs);
  }

  async get<T>(name: string): Promise<T | undefined> {
    return this.backlog.has(name) ? undefined : this.client.get<T>(this.key(name));
  }

  async getMany<T>(names: readonly string[]): Promise<(T | undefined)[]> {
    const isOld = names.map((name) => this.backlog.has(name));
    const values = await this.client.getMany<T>(names.map((name) => this.key(name)));
    return values.map((value, at) => (isOld[at] ? undefined : value));
  }

  /** The remaining time in milliseconds, or undefined for a miss. */
  async ttl(name: string): Promise<number | undefined> {
    return this.backlog.has(name) ? undefined : this.client.ttl(this.key(name));
  }

  async has(name: string): Promise<boolean> {
    return (await this.ttl(name)) !== undefined;
  }

  /**
   * Resolves to false if a condition is not met. A write that fails removes the old value.
   * Frameworks pass TTLs that the client refuses: an elapsed one deletes, a huge one never expires.
   */
  async set(
    name: string,
    value: unknown,
    ttlMs: number | undefined,
    { keepInOutage, ifPresent, ifVersion }: WriteOptions = {},
  ): Promise<boolean> {
    if ((ifPresent || ifVersion !== undefined) && this.backlog.has(name)) return false;
    const write =
      ttlMs !== undefined && ttlMs <= 0
        ? this.client.del(this.key(name), { ifVersion })
        : this.client.set(this.key(name), value, { ifPresent, ifVersion, ttl: ttlOf(ttlMs) });
    try {
      return await this.backlog.supersede(name, write);
    } catch (error) {
      if (keepInOutage && isOutage(error)) throw error;
      return this.abandon(name, error);
    }
  }

  /** Removes the value that a failed write should have replaced, and rejects with `error`. */
  async abandon(name: string, error: unknown): Promise<never> {
    if (isOutage(error)) this.#deleteLater(name, error);
    else await this.delete(name).catch(ignore);
    throw error;
  }

  /** Resolves to whether the key existed. A delete that fails is repeated later. */
  async delete(name: string): Promise<boolean> {
    try {
      return await this.backlog.supersede(name, this.client.del(this.key(name)));
    } catch (error) {
      this.#deleteLater(name, error);
      throw error;
    }
  }

  #deleteLater(name: string, error: unknown): void {
    this.backlog.add(name, () => this.client.del(this.key(name)), error);
  }

  /** Like `set`, for the expiry alone. A missing key stays missing. */
  async touch(name: string, ttlMs: number): Promise<void> {
    if (ttlMs <= 0) await this.client.del(this.key(name));
    else await this.client.touch(this.key(name), ttlOf(ttlMs));
  }

  /** The names that begin with `start`, each once. Scans the whole cache. */
  async names(start = ''): Promise<string[]> {
    const names = new Set<string>();
    for await (const page of this.#pages(start)) {
      for (const key of page) names.add(key.slice(this.prefix.length));
    }
    return [...names].filter((name) => !this.backlog.has(name));
  }

  /** The names with their values, each once. Scans the whole cache. */
  async *entries(): AsyncGenerator<[string, unknown], void> {
    const names = await this.names();
    for (let at = 0; at < names.length; at += PAGE_SIZE) {
      const page = names.slice(at, at + PAGE_SIZE);
      const values = await this.getMany(page);
      for (const [index, name] of page.entries()) {
        if (values[index] !== undefined) yield [name, values[index]];
      }
    }
  }

  /** Deletes every key that exists throughout the call. Scans the whole cache. */
  async clear(): Promise<void> {
    try {
      await this.#deleteAll();
    } catch (error) {
      this.backlog.addEverything(error);
      throw error;
    }
  }

  async #deleteAll(): Promise<void> {
    for await (const page of this.#pages('', true)) await this.client.delMany(page);
  }

  async *#pages(start = '', everyCopy = false): AsyncGenerator<string[], void> {
    const page: string[] = [];
    const options = { prefix: this.key(start), pageSize: PAGE_SIZE, everyCopy };
    for await (const key of this.client.scan(options)) {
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
  return new KeyNamespace(client.withSerializer('msgpack'), prefix, backlogsOf(client));
}
