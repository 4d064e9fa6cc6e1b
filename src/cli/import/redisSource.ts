/** Reads the keys of a Redis or Valkey server, or of all masters of a cluster. */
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

  constructor(command: string, reply: string) {
    super('SOURCE_REFUSED', `Redis refused ${command}: ${reply}`);
    this.prefix = reply.split(' ', 1)[0] ?? '';
  }
}

/**
 * The command that reads all elements, with its arguments after the key, and one that adds them.
 */
const COLLECTIONS: ReadonlyMap<string, { read: readonly string[]; add: string }> = new Map([
  ['hash', { read: ['HGETALL'], add: 'HSET' }],
  ['list', { read: ['LRANGE', '0', '-1'], add: 'RPUSH' }],
  ['set', { read: ['SMEMBERS'], add: 'SADD' }],
  ['zset', { read: ['ZRANGE', '0', '-1', 'WITHSCORES'], add: 'ZADD' }],
]);

export const isSupportedType = (type: string): boolean =>
  type === 'string' || COLLECTIONS.has(type);

const SCAN_COUNT = '1000';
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
  #supportsFieldExpiry = true;
  #pending = 0;
  #watchdog: Timer | undefined;
  #hasTimedOut = false;

  private constructor(options: SourceOptions) {
    this.#options = options;
    this.#client = createRedisClient(options);
    // The pending commands are rejected with the same error.
    this.#client.on('error', () => undefined);
  }

  static async connect(options: SourceOptions): Promise<RedisSource> {
    const source = new RedisSource(options);
    try {
      await source.#track('the connection', source.#client.connect());
    } catch (error) {
      source.close();
      throw error;
    }
    return source;
  }

  /** The URLs of all masters if the server belongs to a cluster; otherwise undefined. */
  async masters(): Promise<URL[] | undefined> {
    let ranges: [number, number, [Buffer | null, number]][];
    try {
      ranges = await this.#send(['CLUSTER', 'SLOTS']);
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      // Without this check, a user who may not run CLUSTER would import one shard of many.
      if ((await this.#info('cluster')).includes('cluster_enabled:1')) throw error;
      return undefined;
    }
    const masters = new Map<string, URL>();
    for (const [, , [address, port]] of ranges) {
      const url = new URL(this.#options.url);
      const host = String(address ?? '');
      if (host !== '' && host !== '?') url.hostname = host.includes(':') ? `[${host}]` : host;
      url.port = String(port);
      masters.set(url.host, url);
    }
    return [...masters.values()];
  }

  /** The numbers of the other databases that hold keys. */
  async otherDatabases(): Promise<number[]> {
    const own = Number(this.#options.url.pathname.slice(1));
    const numbers = [...(await this.#info('keyspace')).matchAll(/^db(\d+):/gm)];
    return numbers.map(([, number]) => Number(number)).filter((number) => number !== own);
  }

  size(): Promise<number> {
    return this.#send(['DBSIZE']);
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
      this.#send<string>(['TYPE', key]),
      this.#optional<number | null>(['MEMORY', 'USAGE', key]),
    ]);
    return { key, type, bytes: bytes ?? 0 };
  }

  /** Resolves to undefined if the key no longer exists. */
  async read({ key, type }: KeyInfo): Promise<SourceItem | undefined> {
    const collection = COLLECTIONS.get(type);
    const [name = 'GET', ...rest] = collection?.read ?? [];
    const [reply, pttl] = await Promise.all([
      this.#send<Buffer | Buffer[] | null>([name, key, ...rest]),
      this.#send<number>(['PTTL', key]),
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
      return (await this.#send<number[]>(command)).some((pttl) => pttl >= 0);
    } catch (error) {
      if (!(error instanceof SourceError && UNKNOWN_COMMAND.test(error.message))) throw error;
      this.#supportsFieldExpiry = false;
      return false;
    }
  }

  async #info(section: string): Promise<string> {
    return String((await this.#optional<Buffer>(['INFO', section])) ?? '');
  }

  /** For commands that managed services disable, or that the user may not run. */
  async #optional<T>(args: readonly (string | Buffer)[]): Promise<T | undefined> {
    try {
      return await this.#send<T>(args);
    } catch (error) {
      if (error instanceof SourceError) return undefined;
      throw error;
    }
  }

  #send<T>(args: readonly (string | Buffer)[]): Promise<T> {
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
