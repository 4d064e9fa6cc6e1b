/** Lists the keys of all databases of a Redis server, or of all masters of its cluster. */
import { slotOfName } from '../../base/slot.js';
import type { DatabaseMap, Target } from './databaseMap.js';
import { type DatabaseInfo, RedisSource, withAddress } from './redisSource.js';
import { type MasterState, mastersToScan, mayHaveKeys, parseClusterNodes } from './resharding.js';
import type { SourceOptions } from './respConnection.js';

const PAGE_KEYS = 1000;

export interface Page {
  readonly source: RedisSource;
  /** The database of the keys in the source, and in Orlop. */
  readonly database: number;
  readonly target: number;
  readonly keys: readonly Buffer[];
}

export interface MappedDatabase extends DatabaseInfo {
  /** Undefined if it has no place in Orlop. */
  readonly target: Target | undefined;
}

export class SourceScan {
  readonly map: DatabaseMap;
  /** False if `pages` may have missed keys. It has then warned. */
  isComplete = true;
  readonly #options: SourceOptions;
  readonly #warn: (message: string) => void;
  /** By server and database. */
  readonly #connections = new Map<string, Promise<RedisSource>>();
  /** The masters that were seen last, without slots if the source is no cluster. */
  #owners: readonly { readonly url: URL; readonly slots?: ReadonlySet<number> }[];
  /** The server that is asked for the masters. */
  #seed: URL;
  #resets = 0;
  #isStandalone = false;

  constructor(options: SourceOptions, map: DatabaseMap, warn: (message: string) => void) {
    this.#options = options;
    this.#seed = options.url;
    this.#owners = [{ url: options.url }];
    this.map = map;
    this.#warn = warn;
  }

  /** The server of the URL, or the current masters of its cluster. */
  async servers(): Promise<RedisSource[]> {
    return (await this.#masters()) ?? [await this.#connect(this.#options.url)];
  }

  /** The selected databases that hold keys, with the totals of all servers. */
  async databases(): Promise<MappedDatabase[]> {
    const totals = new Map<number, MappedDatabase>();
    for (const server of await this.servers()) {
      for (const info of await this.#databasesOf(server)) {
        const keys = (totals.get(info.database)?.keys ?? 0) + info.keys;
        totals.set(info.database, { ...info, keys });
      }
    }
    return [...totals.values()].sort((a, b) => a.database - b.database);
  }

  /** Yields the keys that match a glob, of the databases that have a target. Keys may repeat. */
  async *pages(pattern: string): AsyncGenerator<Page> {
    if ((await this.#masters()) === undefined)
      return yield* this.#pagesOf(this.#options.url, pattern);
    const scanned = new Set<string>();
    const masters = mastersToScan(() => this.#masterStates());
    let next = await masters.next();
    for (; !next.done; next = await masters.next()) {
      const url = new URL(next.value);
      if (scanned.has(url.host)) this.#warn(`keys may have moved to ${url.host}; reading it again`);
      scanned.add(url.host);
      yield* this.#pagesOf(url, pattern);
    }
    if (!next.value) this.#fail('keys are still moving; run it again after the resharding');
  }

  /** Yields the given keys, each with the master that had its slot at the last look. */
  async *pagesOfNames(names: Buffer[], database: number, target: number): AsyncGenerator<Page> {
    const owners = this.#owners;
    const groups = owners.map((): Buffer[] => []);
    for (const name of names) {
      const slot = slotOfName(name);
      const owner = owners.findIndex(({ slots }) => slots?.has(slot));
      groups[Math.max(owner, 0)]?.push(name);
    }
    for (const [owner, { url }] of owners.entries()) {
      const all = groups[owner] ?? [];
      for (let at = 0; at < all.length; at += PAGE_KEYS) {
        const keys = all.slice(at, at + PAGE_KEYS);
        yield { source: await this.#connect(url, database), database, target, keys };
      }
    }
  }

  /** About `count` keys, evenly from all masters. */
  async randomKeys(database: number, count: number): Promise<Buffer[]> {
    const share = Math.ceil(count / this.#owners.length);
    const sources = await Promise.all(this.#owners.map(({ url }) => this.#connect(url, database)));
    return (await Promise.all(sources.map((source) => source.randomKeys(share)))).flat();
  }

  /** Opens a connection for `RedisSource.track` to each server. */
  async track(servers: RedisSource[], ...args: Parameters<RedisSource['track']>): Promise<void> {
    for (const { url } of servers) await (await this.#connect(url, 0, 'tracking')).track(...args);
  }

  /** Checks all connections, and keeps Redis from closing them as idle. */
  async ping(): Promise<void> {
    await Promise.all([...this.#connections.values()].map(async (source) => (await source).ping()));
  }

  /** Drops all connections. It next asks another known server, as the last may have failed. */
  async reset(): Promise<void> {
    this.#seed = this.#owners[this.#resets++ % (this.#owners.length + 1)]?.url ?? this.#options.url;
    this.isComplete = true;
    await this.close();
  }

  async close(): Promise<void> {
    const results = Promise.allSettled(this.#connections.values());
    this.#connections.clear();
    for (const result of await results) if (result.status === 'fulfilled') result.value.close();
  }

  #fail(reason: string): void {
    this.isComplete = false;
    this.#warn(`some keys may not have been read: ${reason}`);
  }

  async *#pagesOf(server: URL, pattern: string): AsyncGenerator<Page> {
    for (const { database, target } of await this.#databasesOf(await this.#connect(server))) {
      if (target === undefined) this.#fail(this.map.whyUnplaced(database));
      if (typeof target !== 'number') continue;
      const source = await this.#connect(server, database);
      for await (const keys of source.scan(pattern)) yield { source, database, target, keys };
    }
  }

  async #databasesOf(server: RedisSource): Promise<MappedDatabase[]> {
    return (await server.databases())
      .filter(({ database }) => this.map.isSelected(database))
      .map((info) => ({ ...info, target: this.map.targetOf(info.database) }));
  }

  /** Undefined if the source is no cluster. */
  async #masters(): Promise<RedisSource[] | undefined> {
    if (this.#isStandalone) return undefined;
    const seed = await this.#connect(this.#seed);
    // Only CLUSTER SLOTS names the endpoint that clients are meant to use, such as a host name.
    const urls = await seed.slotOwners();
    this.#isStandalone = urls === undefined;
    if (urls === undefined) return undefined;
    this.#owners = parseClusterNodes(await seed.clusterNodes())
      .filter(mayHaveKeys)
      .map(({ id, host, port, slots }) => ({
        url: urls.get(id) ?? withAddress(seed.url, host, port),
        slots,
      }));
    return Promise.all(this.#owners.map(({ url }) => this.#connect(url)));
  }

  /** By URL. */
  async #masterStates(): Promise<Map<string, MasterState>> {
    const states = new Map<string, MasterState>();
    for (const master of await this.servers()) {
      const nodes = parseClusterNodes(await master.clusterNodes());
      const self = nodes.find(({ flags }) => flags.includes('myself'));
      const { id = '', epoch = '', slots = new Set<number>() } = self ?? {};
      const receivedKeys = (await master.commandCalls()).get('restore-asking') ?? 0;
      states.set(master.url.href, { id, epoch, slots, receivedKeys });
    }
    return states;
  }

  #connect(server: URL, database = Number(server.pathname.slice(1)), use = 'keys') {
    const url = new URL(`/${database}`, server);
    const name = `${url.host}/${database} ${use}`;
    const connection: Promise<RedisSource> =
      this.#connections.get(name) ??
      RedisSource.connect({ ...this.#options, url }, (other) => this.#connect(other));
    this.#connections.set(name, connection);
    return connection;
  }
}
