/** Reads one database of a Redis or Valkey server. */
import { ClientClosedError, createClient, ErrorReply, RESP_TYPES } from '@redis/client';
import { InputError, messageOf } from '../../base/errors.js';
import { isIp } from '../../base/hosts.js';
import { systemTimers, type Timer } from '../../base/timers.js';
import { DisconnectedError, OrlopError } from '../../protocol/errors.js';

export interface SourceOptions {
  readonly url: URL;
  /** Used if the URL has no password. */
  readonly password: string | undefined;
  /** PEM, for `rediss://`. */
  readonly ca: string | undefined;
  readonly timeoutMs: number;
}

export interface KeyInfo {
  readonly key: Buffer;
  /** The reply to TYPE. */
  readonly type: string;
  /** The key's memory usage in Redis; 0 if the server does not tell. */
  readonly bytes: number;
}

export interface DatabaseInfo {
  readonly database: number;
  readonly keys: number;
  readonly hashesWithExpiringFields: number;
}

/** Returns the connection to another server of the cluster, for the same database. */
export type ConnectTo = (url: URL) => Promise<RedisSource>;

type Command = readonly (string | Buffer)[];

export interface SourceItem {
  /** A string, or the name and the arguments after the key of a command that creates the value. */
  readonly value: Buffer | readonly Buffer[];
  /** Infinity if the key does not expire. */
  readonly ttlMs: number;
  readonly hasExpiringFields: boolean;
}

/** An error reply of the source, such as NOPERM. */
export class SourceError extends OrlopError {
  /** The first word of the reply. */
  readonly prefix: string;
  readonly reply: string;

  constructor(command: string, reply: string) {
    super('SOURCE_REFUSED', `Redis refused ${command}: ${reply}`);
    this.reply = reply;
    this.prefix = reply.split(' ', 1)[0] ?? '';
  }
}

interface CollectionCommands {
  /** Reads all elements; with its arguments after the key. */
  readonly read: readonly string[];
  readonly add: string;
}

const COLLECTIONS: ReadonlyMap<string, CollectionCommands> = new Map([
  ['hash', { read: ['HGETALL'], add: 'HSET' }],
  ['list', { read: ['LRANGE', '0', '-1'], add: 'RPUSH' }],
  ['set', { read: ['SMEMBERS'], add: 'SADD' }],
  ['zset', { read: ['ZRANGE', '0', '-1', 'WITHSCORES'], add: 'ZADD' }],
]);

export const isSupportedType = (type: string): boolean =>
  type === 'string' || COLLECTIONS.has(type);

const SCAN_COUNT = '1000';
const MAX_REDIRECTS = 5;
const AS_BYTES = { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } };
const UNKNOWN_COMMAND = /unknown command/i;
/** The replies to PTTL for a key without expiry, and for a missing key. */
const [NO_EXPIRY, NO_KEY] = [-1, -2];

function isDecodable(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}

/** Throws `InputError`, which does not repeat the URL, because that may contain a password. */
export function parseSourceUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isRedis = url && /^rediss?:$/.test(url.protocol) && /^(\/\d*)?$/.test(url.pathname);
  // Ignoring an option such as `?db=2` would import other keys than the user meant.
  const isPlain = isRedis && url.hostname && url.search === '' && url.hash === '';
  if (isPlain && isDecodable(`${url.username}:${url.password}`)) return url;
  throw new InputError('the source must be redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss://');
}

const hostOf = (url: URL): string => url.hostname.replace(/^\[|\]$/g, '');

/** `url` with another server. Redis gives an empty host or `?` for "the same host". */
export function withAddress(url: URL, host: string, port: number | string): URL {
  const other = new URL(url);
  if (host !== '' && host !== '?') other.hostname = host.includes(':') ? `[${host}]` : host;
  other.port = String(port);
  return other;
}

/** For commands that managed services disable, or that the user may not run. */
async function optional<T>(reply: Promise<T>): Promise<T | undefined> {
  try {
    return await reply;
  } catch (error) {
    if (error instanceof SourceError) return undefined;
    throw error;
  }
}

function createRedisClient({ url, password, ca, timeoutMs }: SourceOptions) {
  const host = hostOf(url);
  const socket = {
    host,
    port: Number(url.port || 6379),
    connectTimeout: timeoutMs,
    reconnectStrategy: false as const,
  };
  const secret = decodeURIComponent(url.password) || password;
  const tls = {
    tls: true as const,
    ...(ca && { ca }),
    ...(isIp(host) ? {} : { servername: host }),
  };
  return createClient({
    // Every version of Redis and every proxy speaks RESP2, and its replies are flat arrays.
    RESP: 2,
    socket: url.protocol === 'rediss:' ? { ...socket, ...tls } : socket,
    ...(url.username && { username: decodeURIComponent(url.username) }),
    ...(secret && { password: secret }),
    database: Number(url.pathname.slice(1)),
    disableClientInfo: true,
  });
}

/** One server. Its methods throw `SourceError`, or `DisconnectedError` if it stops responding. */
export class RedisSource {
  readonly #options: SourceOptions;
  readonly #client: ReturnType<typeof createRedisClient>;
  readonly #connectTo: ConnectTo;
  #supportsFieldExpiry = true;
  #pending = 0;
  #watchdog: Timer | undefined;
  #hasTimedOut = false;

  private constructor(options: SourceOptions, connectTo: ConnectTo) {
    this.#connectTo = connectTo;
    this.#options = options;
    this.#client = createRedisClient(options);
    // The pending commands are rejected with the same error.
    this.#client.on('error', () => undefined);
  }

  static async connect(options: SourceOptions, connectTo: ConnectTo): Promise<RedisSource> {
    const source = new RedisSource(options, connectTo);
    try {
      await source.#track('the connection', source.#client.connect());
    } catch (error) {
      source.close();
      throw error;
    }
    return source;
  }

  get url(): URL {
    return this.#options.url;
  }

  /** By node id, the URLs of the masters with slots. Undefined if the server is in no cluster. */
  async slotOwners(): Promise<Map<string, URL> | undefined> {
    let ranges: [number, number, [Buffer | null, number, Buffer]][];
    try {
      ranges = await this.#send(['CLUSTER', 'SLOTS']);
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      // Without this check, a user who may not run CLUSTER would import one shard of many.
      if ((await optional(this.#info('cluster')))?.includes('cluster_enabled:1')) throw error;
      return undefined;
    }
    const owners = new Map<string, URL>();
    for (const [, , [host, port, id]] of ranges)
      owners.set(String(id), withAddress(this.url, String(host ?? ''), port));
    return owners;
  }

  async clusterNodes(): Promise<string> {
    return String(await this.#send(['CLUSTER', 'NODES']));
  }

  /** The databases that hold keys. */
  async databases(): Promise<DatabaseInfo[]> {
    const lines = (await this.#info('keyspace')).matchAll(/^db(\d+):keys=(\d+)(.*)/gm);
    return [...lines].map(([, database, keys, rest = '']) => ({
      database: Number(database),
      keys: Number(keys),
      // The names of Redis and of Valkey.
      hashesWithExpiringFields: Number(/(?:subexpiry|volatile_items)=(\d+)/.exec(rest)?.[1] ?? 0),
    }));
  }

  /** How often each command has run. A subcommand is `parent|name`. */
  async commandCalls(): Promise<Map<string, number>> {
    const lines = (await this.#info('commandstats')).matchAll(/^cmdstat_(.+?):calls=(\d+)/gm);
    return new Map([...lines].map(([, name = '', calls]) => [name.toLowerCase(), Number(calls)]));
  }

  /** False if the server does not tell. */
  async isAdministrative(command: string): Promise<boolean> {
    type Row = [name: Buffer, arity: number, flags: string[]] | null;
    const rows = await optional(this.#send<Row[]>(['COMMAND', 'INFO', command]));
    return rows?.[0]?.[2].includes('admin') === true;
  }

  /** Yields pages of the keys that match a glob. A key may appear twice. */
  async *scan(pattern: string): AsyncGenerator<Buffer[]> {
    let cursor = '0';
    do {
      const command = ['SCAN', cursor, 'MATCH', pattern, 'COUNT', SCAN_COUNT];
      const [next, keys] = await this.#send<[Buffer, Buffer[]]>(command);
      cursor = String(next);
      yield keys;
    } while (cursor !== '0');
  }

  async describe(key: Buffer): Promise<KeyInfo> {
    const [type, bytes] = await Promise.all([
      this.#sendForKey<string>(['TYPE', key]),
      optional(this.#sendForKey<number | null>(['MEMORY', 'USAGE', key])),
    ]);
    return { key, type, bytes: bytes ?? 0 };
  }

  stringLength({ key }: KeyInfo): Promise<number> {
    return this.#sendForKey(['STRLEN', key]);
  }

  /** Resolves to undefined if the key no longer exists. */
  async read({ key, type }: KeyInfo): Promise<SourceItem | undefined> {
    const collection = COLLECTIONS.get(type);
    const [name = 'GET', ...rest] = collection?.read ?? [];
    const [reply, pttl] = await Promise.all([
      this.#sendForKey<Buffer | Buffer[] | null>([name, key, ...rest]),
      this.#sendForKey<number>(['PTTL', key]),
    ]);
    if (reply === null || pttl === NO_KEY) return undefined;
    const ttlMs = pttl === NO_EXPIRY ? Number.POSITIVE_INFINITY : pttl;
    if (collection === undefined)
      return { value: reply as Buffer, ttlMs, hasExpiringFields: false };
    const elements = reply as Buffer[];
    if (elements.length === 0) return undefined;
    const hasExpiringFields = type === 'hash' && (await this.#hasExpiringFields(key, elements));
    // ZRANGE puts each member before its score, and ZADD takes the score first.
    if (type === 'zset') elements.reverse();
    return { value: [Buffer.from(collection.add), ...elements], ttlMs, hasExpiringFields };
  }

  close(): void {
    this.#watchdog?.cancel();
    if (this.#client.isOpen) this.#client.destroy();
  }

  /** Fields can expire since Redis 7.4 and Valkey 9. */
  async #hasExpiringFields(key: Buffer, pairs: readonly Buffer[]): Promise<boolean> {
    if (!this.#supportsFieldExpiry) return false;
    const fields = pairs.filter((_, at) => at % 2 === 0);
    try {
      const command = ['HPTTL', key, 'FIELDS', String(fields.length), ...fields];
      return (await this.#sendForKey<number[]>(command)).some((pttl) => pttl >= 0);
    } catch (error) {
      if (!(error instanceof SourceError && UNKNOWN_COMMAND.test(error.message))) throw error;
      this.#supportsFieldExpiry = false;
      return false;
    }
  }

  async #info(section: string): Promise<string> {
    return String(await this.#send(['INFO', section]));
  }

  /** Follows MOVED and ASK, because a key can migrate after the scan has listed it. */
  async #sendForKey<T>(args: Command, isAsking = false, redirects = 0): Promise<T> {
    try {
      if (!isAsking) return await this.#send<T>(args);
      return (await Promise.all([this.#send(['ASKING']), this.#send<T>(args)]))[1];
    } catch (error) {
      const reply = error instanceof SourceError ? error.reply : '';
      const [, kind, host = '', port = ''] = /^(MOVED|ASK) \d+ (.*):(\d+)$/.exec(reply) ?? [];
      if (kind === undefined || redirects === MAX_REDIRECTS) throw error;
      const other = await this.#connectTo(withAddress(this.url, host, port));
      return other.#sendForKey(args, kind === 'ASK', redirects + 1);
    }
  }

  #send<T>(args: Command): Promise<T> {
    return this.#track(String(args[0]), this.#client.sendCommand<T>(args, AS_BYTES));
  }

  #restartWatchdog(): void {
    this.#watchdog?.cancel();
    this.#watchdog = systemTimers.after(this.#options.timeoutMs, () => {
      this.#hasTimedOut = true;
      this.close();
    });
  }

  /** Closes the connection if commands are pending and no reply has arrived within the timeout. */
  async #track<T>(what: string, reply: Promise<T>): Promise<T> {
    const { timeoutMs, url } = this.#options;
    if (this.#pending++ === 0) this.#restartWatchdog();
    try {
      return await reply;
    } catch (error) {
      if (error instanceof ErrorReply) throw new SourceError(what, error.message);
      const closed = error instanceof ClientClosedError ? 'connection closed' : messageOf(error);
      const cause = this.#hasTimedOut ? `no reply within ${timeoutMs} ms` : closed;
      throw new DisconnectedError(`Redis at ${url.host}: ${cause}`);
    } finally {
      if (--this.#pending === 0) this.#watchdog?.cancel();
      else this.#restartWatchdog();
    }
  }
}
