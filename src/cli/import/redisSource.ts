/** Reads one database of a Redis or Valkey server. Only an export writes to it. */
import { InputError } from '../../base/errors.js';
import { errorOfStatus } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import { type Command, RespConnection, SourceError, type SourceOptions } from './respConnection.js';
import { sizeProbeOf } from './sizeEstimate.js';
import { streamElements } from './streamElements.js';

export interface KeyInfo {
  readonly key: Buffer;
  /** The reply to TYPE. */
  readonly type: string;
  /** The key's memory usage in Redis; an estimate if the server does not tell. */
  readonly bytes: number;
}

export interface DatabaseInfo {
  readonly database: number;
  readonly keys: number;
}

/** Returns the connection to another server of the cluster, for the same database. */
export type ConnectTo = (url: URL) => Promise<RedisSource>;

export interface SourceItem {
  /** The reply to TYPE. */
  readonly type: string;
  /**
   * A string, or the elements. A field precedes its value, and a score its member. A sorted set
   * starts with its highest member. A stream has the members and values in which Orlop stores it.
   */
  readonly value: Buffer | readonly Buffer[];
  /** Infinity if the key does not expire. */
  readonly ttlMs: number;
  /** Only if a field of a hash expires: for each field a Unix time in ms, or Infinity. */
  readonly deadlines?: readonly number[];
}

/** By type, the command that reads a whole value, with its arguments after the key. */
const READS: ReadonlyMap<string, readonly string[]> = new Map([
  ['string', ['GET']],
  ['hash', ['HGETALL']],
  ['list', ['LRANGE', '0', '-1']],
  ['set', ['SMEMBERS']],
  ['zset', ['ZRANGE', '0', '-1', 'WITHSCORES']],
]);

export const isSupportedType = (type: string): boolean => READS.has(type) || type === 'stream';

/** Like Orlop's commands, it turns -0 into 0. */
export const parseScore = (text: string): number => Number(text.replace('inf', 'Infinity')) + 0;

const SCAN_COUNT = '1000';
const MAX_PROBED_DATABASES = 256;
const MAX_REDIRECTS = 5;
const REDIRECT = /^(MOVED|ASK) \d+ (.*):(\d+)$/;
const NO_SUCH_KEY = /^ERR no such key/;
const UNKNOWN_COMMAND = /unknown command/i;
/** The replies to PTTL and HPEXPIRETIME without an expiry, and for a missing key or field. */
const NO_EXPIRY = -1;
const NO_KEY = -2;

function isDecodable(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}

/** Throws `InputError`, which does not repeat the URL, because that may contain a password. */
export function parseSourceUrl(text: string, side = 'source'): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isRedis = url && /^rediss?:$/.test(url.protocol) && /^(\/\d*)?$/.test(url.pathname);
  // Ignoring an option such as `?db=2` would import other keys than the user meant.
  const isPlain = isRedis && url.hostname && url.search === '' && url.hash === '';
  if (isPlain && isDecodable(`${url.username}:${url.password}`)) return url;
  throw new InputError(
    `the ${side} must be redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss://`,
  );
}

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

/** Throws the reply if it is an error. */
function checked<T>(reply: unknown): T {
  if (reply instanceof SourceError) throw reply;
  return reply as T;
}

/** From the replies to DBSIZE and SCAN. If only the latter is allowed, it is 1 for any number. */
function keysIn([size, scan]: readonly unknown[]): number {
  if (typeof size === 'number') return size;
  const [cursor, keys] = checked<[Buffer, Buffer[]]>(scan);
  return Number(keys.length > 0 || String(cursor) !== '0');
}

/** Leaves out the fields that have gone since they were read. Undefined if none is left. */
function withDeadlines(pairs: Buffer[], ttlMs: number, times: number[]): SourceItem | undefined {
  const value = pairs.filter((_, at) => times[at >> 1] !== NO_KEY);
  const kept = times.filter((time) => time !== NO_KEY);
  const deadlines = kept.map((time) => (time === NO_EXPIRY ? Number.POSITIVE_INFINITY : time));
  return value.length === 0 ? undefined : { type: 'hash', value, ttlMs, deadlines };
}

const isRedirect = (reply: unknown): reply is SourceError =>
  reply instanceof SourceError && REDIRECT.test(reply.reply);

function* withAsking(commands: Iterable<Command>): Generator<Command> {
  for (const command of commands) yield* [['ASKING'], command];
}

/** One server. Its methods throw `SourceError`, or `DisconnectedError` if it stops responding. */
export class RedisSource {
  readonly url: URL;
  readonly #connection: RespConnection;
  readonly #connectTo: ConnectTo;
  #supportsFieldExpiry = true;

  private constructor(options: SourceOptions, connectTo: ConnectTo) {
    this.#connectTo = connectTo;
    this.url = options.url;
    this.#connection = new RespConnection(options);
  }

  static async connect(options: SourceOptions, connectTo: ConnectTo): Promise<RedisSource> {
    const { username, password, pathname } = options.url;
    const user = username === '' ? [] : [decodeURIComponent(username)];
    const secret = decodeURIComponent(password) || options.password;
    const database = Number(pathname.slice(1));
    const source = new RedisSource(options, connectTo);
    try {
      await source.#connection.opened;
      if (secret || username) await source.#send(['AUTH', ...user, secret ?? '']);
      if (database !== 0) await source.#send(['SELECT', String(database)]);
    } catch (error) {
      source.close();
      throw error;
    }
    return source;
  }

  /** By node id, the URLs of the masters with slots. Undefined if the server is in no cluster. */
  async slotOwners(): Promise<Map<string, URL> | undefined> {
    let ranges: [number, number, [Buffer | null, number, Buffer]][];
    try {
      ranges = await this.#send(['CLUSTER', 'SLOTS']);
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      // Without this check, a user who may not run CLUSTER would import one shard of many.
      if ((await this.#info('cluster')).includes('cluster_enabled:1')) throw error;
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
    const lines = (await this.#info('keyspace')).matchAll(/^db(\d+):keys=(\d+)/gm);
    const listed = [...lines].map(([, database, keys]) => ({
      database: Number(database),
      keys: Number(keys),
    }));
    return listed.length > 0 ? listed : this.#probeDatabases();
  }

  /** Some servers and proxies list no databases in INFO, although they have keys. */
  async #probeDatabases(): Promise<DatabaseInfo[]> {
    if (/^\w+_mode:sentinel/m.test(await this.#info('server')))
      throw new InputError(`${this.url.host} is a Sentinel, which has no keys; name the master`);
    const own = Number(this.url.pathname.slice(1));
    const count: Command[] = [['DBSIZE'], ['SCAN', '0']];
    const found = [{ database: own, keys: keysIn(await this.#connection.send(count)) }];
    for (let database = 0; database < MAX_PROBED_DATABASES; database++) {
      if (database === own) continue;
      // One write, so that no other command of this connection runs in that database.
      const commands = [['SELECT', String(database)], ...count, ['SELECT', String(own)]];
      const [selected, ...replies] = await this.#connection.send(commands);
      if (selected instanceof SourceError) break;
      checked(replies.at(-1));
      found.push({ database, keys: keysIn(replies) });
    }
    return found.filter(({ keys }) => keys > 0);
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

  /** A key may appear twice. */
  async randomKeys(count: number): Promise<Buffer[]> {
    const replies = await this.#connection.send(new Array<Command>(count).fill(['RANDOMKEY']));
    return replies.flatMap((reply) => checked<Buffer | null>(reply) ?? []);
  }

  /**
   * Reports the names of changed keys of all databases, or null for a flush. Afterwards the
   * connection serves only `ping`. Redis limits the output that it buffers for a subscriber.
   */
  async track(prefix: string, onChange: (names: Buffer[] | null) => void): Promise<void> {
    const id = String(await this.#send(['CLIENT', 'ID']));
    await this.#send(['CLIENT', 'TRACKING', 'ON', 'REDIRECT', id, 'BCAST', 'PREFIX', prefix]);
    this.#connection.onMessage = (names) => onChange(Array.isArray(names) ? names : null);
    await this.#send(['SUBSCRIBE', '__redis__:invalidate']);
  }

  ping(): Promise<unknown> {
    return this.#send(['PING']);
  }

  async isReplica(): Promise<boolean> {
    return /^role:slave/m.test(await this.#info('replication'));
  }

  /** The setting `notify-keyspace-events`; empty if the server does not tell. */
  async keyspaceEvents(): Promise<string> {
    const reply = await optional(this.#send<Buffer[]>(['CONFIG', 'GET', 'notify-keyspace-events']));
    return String(reply?.[1] ?? '');
  }

  async describe(key: Buffer): Promise<KeyInfo> {
    const [type, bytes] = await this.#sendForKey([
      ['TYPE', key],
      ['MEMORY', 'USAGE', key],
    ]);
    const info = { key, type: checked<string>(type), bytes: typeof bytes === 'number' ? bytes : 0 };
    const probe = typeof bytes === 'number' ? undefined : sizeProbeOf(key, info.type);
    if (probe === undefined) return info;
    return { ...info, bytes: probe.bytesOf((await this.#sendForKey(probe.commands)).map(checked)) };
  }

  async lacks(key: Buffer): Promise<boolean> {
    const [count] = await this.#sendForKey([['EXISTS', key]]);
    return !(count instanceof SourceError && count.prefix === 'NOPERM') && checked(count) === 0;
  }

  async stringLength({ key }: KeyInfo): Promise<number> {
    return checked((await this.#sendForKey([['STRLEN', key]]))[0]);
  }

  /**
   * Resolves to undefined if the key no longer exists. A collection is read in one command, so
   * that it is a state that Redis has had.
   */
  async read({ key, type }: KeyInfo): Promise<SourceItem | undefined> {
    if (type === 'stream') return this.#readStream(key);
    const [name, ...rest] = READS.get(type) ?? [];
    if (name === undefined) return undefined;
    const replies = await this.#sendForKey([
      [name, key, ...rest],
      ['PTTL', key],
      ...(type === 'hash' ? [['OBJECT', 'ENCODING', key]] : []),
    ]);
    const value = checked<Buffer | Buffer[] | null>(replies[0]);
    const pttl = Number(checked(replies[1]));
    if (value === null || pttl === NO_KEY) return undefined;
    const ttlMs = pttl === NO_EXPIRY ? Number.POSITIVE_INFINITY : pttl;
    if (Buffer.isBuffer(value)) return { type, value, ttlMs };
    if (value.length === 0) return undefined;
    // A hash leaves this encoding when a field gets a TTL, so most need no HPEXPIRETIME.
    const mayExpire = type === 'hash' && String(replies[2]) !== 'listpack';
    const times = mayExpire ? await this.#expiryTimesOf(key, value) : [];
    if (times.some((time) => time !== NO_EXPIRY)) return withDeadlines(value, ttlMs, times);
    // ZRANGE puts each member before its score, and ZADD takes the score first.
    if (type === 'zset') value.reverse();
    return { type, value, ttlMs };
  }

  /** NaN if the server does not report them. */
  async evictions(): Promise<number> {
    return Number(/^evicted_keys:(\d+)/m.exec(await this.#info('stats'))?.[1]);
  }

  /** After a refused MULTI, the commands of `write` would run one by one. */
  async checkTransactions(): Promise<void> {
    await Promise.all([this.#send(['MULTI']), this.#send(['EXEC'])]);
  }

  /** Runs one command or one transaction. After a redirect, `commands` is iterated again. */
  async write(key: Buffer, commands: Iterable<Command>): Promise<void> {
    const results = (await this.#sendForKey(commands)).map(checked).at(-1);
    const failure = Array.isArray(results) && results.find((it) => it instanceof SourceError);
    if (!failure) return;
    // Redis does not roll back, and a part of a value must not pass for the whole.
    await this.#sendForKey([['UNLINK', key]]);
    throw failure;
  }

  close(): void {
    this.#connection.close();
  }

  /** Only this command of Redis 6 and later has the entries and the groups of one instant. */
  async #readStream(key: Buffer): Promise<SourceItem | undefined> {
    const [info, reply] = await this.#sendForKey([
      ['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0'],
      ['PTTL', key],
    ]);
    const pttl = Number(checked(reply));
    if (pttl === NO_KEY || (info instanceof SourceError && NO_SUCH_KEY.test(info.reply)))
      return undefined;
    const value = streamElements(checked(info));
    if (value === undefined) throw errorOfStatus(STATUS.TOO_LARGE);
    const ttlMs = pttl === NO_EXPIRY ? Number.POSITIVE_INFINITY : pttl;
    return { type: 'stream', value, ttlMs };
  }

  /** Fields can expire since Redis 7.4 and Valkey 9. */
  async #expiryTimesOf(key: Buffer, pairs: readonly Buffer[]): Promise<number[]> {
    if (!this.#supportsFieldExpiry) return [];
    const fields = pairs.filter((_, at) => at % 2 === 0);
    const command: Command = ['HPEXPIRETIME', key, 'FIELDS', String(fields.length), ...fields];
    const [reply] = await this.#sendForKey([command]);
    if (!(reply instanceof SourceError && UNKNOWN_COMMAND.test(reply.message)))
      return checked<number[]>(reply);
    this.#supportsFieldExpiry = false;
    return [];
  }

  async #info(section: string): Promise<string> {
    return String(await this.#send(['INFO', section]));
  }

  /** Follows MOVED and ASK, because a key can migrate after the scan has listed it. */
  async #sendForKey(
    commands: Iterable<Command>,
    isAsking = false,
    redirects = 0,
  ): Promise<unknown[]> {
    const sent = isAsking ? withAsking(commands) : commands;
    const replies = await this.#connection.send(sent);
    const redirect = redirects < MAX_REDIRECTS ? replies.find(isRedirect) : undefined;
    if (redirect === undefined) return isAsking ? replies.filter((_, at) => at % 2 === 1) : replies;
    const [, kind, host = '', port = ''] = REDIRECT.exec(redirect.reply) ?? [];
    const other = await this.#connectTo(withAddress(this.url, host, port));
    return other.#sendForKey(commands, kind === 'ASK', redirects + 1);
  }

  async #send<T>(command: Command): Promise<T> {
    return checked((await this.#connection.send([command]))[0]);
  }
}
