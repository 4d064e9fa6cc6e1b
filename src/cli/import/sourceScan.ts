/** Lists the keys of all databases of a Redis server, or of all masters of its cluster. */
import type { DatabaseMap, Target } from './databaseMap.js';
import { type DatabaseInfo, RedisSource, type SourceOptions, withAddress } from './redisSource.js';
import { type MasterState, mastersToScan, mayHaveKeys, parseClusterNodes } from './resharding.js';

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

  constructor(options: SourceOptions, map: DatabaseMap, warn: (message: string) => void) {
    this.#options = options;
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
        const { keys = 0, hashesWithExpiringFields = 0 } = totals.get(info.database) ?? {};
        totals.set(info.database, {
          ...info,
          keys: keys + info.keys,
          hashesWithExpiringFields: hashesWithExpiringFields + info.hashesWithExpiringFields,
        });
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

  async close(): Promise<void> {
    for (const result of await Promise.allSettled(this.#connections.values()))
      if (result.status === 'fulfilled') result.value.close();
  }

  #fail(reason: string): void {
    this.isComplete = false;
    this.#warn(`some keys may not have been read: ${reason}`);
  }

  async *#pagesOf(server: URL, pattern: string): AsyncGenerator<Page> {
    for (const { database, target } of await this.#databasesOf(await this.#connect(server))) {
      if (target === undefined) this.#fail(this.map.whyUnplaced(database));
      if (typeof target !== 'number') continue;
      const url = new URL(server);
      url.pathname = `/${database}`;
      const source = await this.#connect(url);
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
    const seed = await this.#connect(this.#options.url);
    // Only CLUSTER SLOTS names the endpoint that clients are meant to use, such as a host name.
    const owners = await seed.slotOwners();
    if (owners === undefined) return undefined;
    const masters = parseClusterNodes(await seed.clusterNodes()).filter(mayHaveKeys);
    return Promise.all(
      masters.map(({ id, host, port }) =>
        this.#connect(owners.get(id) ?? withAddress(seed.url, host, port)),
      ),
    );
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

  #connect(url: URL): Promise<RedisSource> {
    const name = `${url.host}/${Number(url.pathname.slice(1))}`;
    const connection =
      this.#connections.get(name) ??
      RedisSource.connect({ ...this.#options, url }, (other) => this.#connect(other));
    this.#connections.set(name, connection);
    return connection;
  }
}
