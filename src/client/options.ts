/** Client options, with their defaults and validation. */

import { DATABASE_RULE, isDatabase } from '../base/databases.js';
import { KIB, MIB, parseSize } from '../base/sizes.js';
import { MAX_TIMER_MS } from '../base/timers.js';
import type { CallOptions } from '../protocol/apiTypes.js';
import { checkOptions } from '../protocol/arguments.js';
import {
  type ConsistencyLevel,
  encodeLevel,
  isConsistencyLevel,
} from '../protocol/consistencyLevel.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { passwordToken } from '../protocol/hello.js';
import type { SerializerOption } from '../protocol/serializer.js';
import { requireWellFormed, textBytes } from '../protocol/text.js';
import { MAX_CLIENT_NAME_BYTES } from '../protocol/wire.js';
import { Liveness } from './connection/liveness.js';
import type { EventListener } from './events.js';
import {
  type NearCacheOptions,
  type NearCacheSettings,
  resolveNearCacheOptions,
} from './nearCache/options.js';

export type { CallOptions };

/** The wire number of a consistency level. Throws `InvalidArgumentError`. */
export function levelNumber(level: ConsistencyLevel | undefined): number {
  if (level === undefined || isConsistencyLevel(level)) return encodeLevel(level);
  throw new InvalidArgumentError('level must be "one", "quorum" or "all"');
}

/** A token (the auth token, an API key or a JWT), or a user name and a password. */
export type Credentials = string | { readonly username: string; readonly password: string };

export type CredentialsProvider = () => Credentials | Promise<Credentials>;

/** The token that HELLO carries for credentials. Throws `InvalidArgumentError`. */
export function credentialsToken(credentials: Credentials): string {
  if (typeof credentials !== 'object' || credentials === null) {
    requireText('credentials', credentials);
    return credentials;
  }
  requireText('credentials.username', credentials.username);
  requireText('credentials.password', credentials.password);
  return passwordToken(credentials.username, credentials.password);
}

/** TLS options. Certificates and keys are the contents of PEM files, not their paths. */
export interface TlsOptions {
  /** The authorities that issue the nodes' certificates. Default: those that Node.js trusts. */
  readonly ca?: string | Uint8Array | undefined;
  /** The client's certificate, followed by any intermediate ones. Requires `key`. */
  readonly cert?: string | Uint8Array | undefined;
  /** The private key of `cert`, without a passphrase. */
  readonly key?: string | Uint8Array | undefined;
  /** The DNS name that every node's certificate must have. Default: the host connected to. */
  readonly servername?: string | undefined;
}

export type TlsProvider = () => TlsOptions | Promise<TlsOptions>;

/** The `compress` option of `connect`. */
export interface CompressOptions {
  /** Larger values are compressed: bytes, or a string such as `'4kb'`. Default: `'1kb'`. */
  readonly above?: number | string | undefined;
}

/** Options of `connect`. Times and sizes must be above 0 and at most 2^31 - 1. */
export interface ClientOptions<V = unknown> {
  /** The authentication token. Takes precedence over a token in the URL. */
  readonly token?: string | undefined;
  /**
   * In place of `token`. A function is called before each login, so it can return a rotated key or
   * a fresh JWT; open connections log in again before a JWT expires. If the node refuses its
   * result, the client tries again later instead of failing.
   */
  readonly credentials?: Credentials | CredentialsProvider | undefined;
  /**
   * Only in Node.js, and only with `wss://`, `https://` or `orlops://` URLs. A function is called
   * before each connection attempt, so it can return a renewed certificate.
   */
  readonly tls?: TlsOptions | TlsProvider | undefined;
  /** The client's name in the node's log, 1 to 255 bytes. Default: `'orlop-js'`. */
  readonly name?: string | undefined;
  /**
   * The name of the cluster; nodes of any other are not used. Default: the name that the first node
   * reports.
   */
  readonly cluster?: string | undefined;
  /** The database of all keys, 0 to 15. Channels, locks and strong keys have none. Default: 0. */
  readonly database?: number | undefined;
  /** Timeout of a call in milliseconds; can be overridden per call. Default: 5000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Timeout for the `credentials` function, and then for connecting and the handshake, in
   * milliseconds. Default: 5000. With several URLs, the next is tried too after each `hedgeMs`.
   */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Upper bound of the first reconnect delay in milliseconds. The bound doubles with each attempt,
   * and the actual delay is random below it. Default: 50.
   */
  readonly backoffMinMs?: number | undefined;
  /** Maximum reconnect delay in milliseconds. Default: 500. */
  readonly backoffMaxMs?: number | undefined;
  /**
   * Whether calls queue while disconnected instead of failing immediately. Default: true. They fail
   * immediately all the same once no node has been reachable for longer than their timeout.
   */
  readonly offlineQueue?: boolean | undefined;
  /** Maximum queued calls per connection; more fail with `QueueFullError`. Default: 262,144. */
  readonly maxQueuedCalls?: number | undefined;
  /** Maximum bytes of queued keys and values per connection. Default: 64 MiB. */
  readonly maxQueuedBytes?: number | undefined;
  /** Maximum in-flight requests per connection; further calls queue. Default: 65,536. */
  readonly maxInFlightCalls?: number | undefined;
  /** In-flight request bytes per connection at which further calls queue. Default: 8 MiB. */
  readonly maxInFlightBytes?: number | undefined;
  /** Size in bytes at which the requests of one tick are split into frames. Default: 256 KiB. */
  readonly maxFrameBytes?: number | undefined;
  /**
   * How long a connection may stay silent after a ping or a timed-out call before it is dropped
   * and reopened, in milliseconds. Default: 5000.
   */
  readonly stallMs?: number | undefined;
  /** Idle time before a keepalive ping, in milliseconds. Default: 30,000. */
  readonly keepAliveMs?: number | undefined;
  /** The consistency level; can be overridden per call. Default: the cluster's. */
  readonly level?: ConsistencyLevel | undefined;
  /**
   * How long to wait for a cluster node before hedging a read on another node, or moving unsent
   * requests there, in milliseconds. Default: 250. At most a quarter of the timeout is used.
   */
  readonly hedgeMs?: number | undefined;
  /**
   * Whether a write may be resent, to any node, even if it may already have been applied. An `incr`
   * can then count twice. Can be overridden per call. Default: false.
   */
  readonly retryWrites?: boolean | undefined;
  /**
   * Enables read-your-writes consistency across the nodes of a cluster. Pass `true`, or a
   * `client.session.token` to continue an earlier session. Default: none, except that `nearCache`
   * and `zone` have one whose reads go on without the writes that only a dead node has.
   */
  readonly session?: boolean | string | undefined;
  /**
   * Keeps recently read keys in this process, where the nodes invalidate them. Reads at level `one`
   * may then miss other clients' writes of the last milliseconds, and of 2 s at most. Default: off.
   */
  readonly nearCache?: NearCacheOptions | undefined;
  /** The client's zone; reads prefer owners in the same zone. Implies `session`. Default: none. */
  readonly zone?: string | undefined;
  /** How values are encoded; `withSerializer` adds others to a client. Default: `'msgpack'`. */
  readonly serializer?: SerializerOption<V> | undefined;
  /**
   * Stores large values of the cache as gzip, if that makes them smaller. Every client reads them,
   * with or without this option. Default: off.
   */
  readonly compress?: CompressOptions | undefined;
  /** Receives connection and topology events. */
  readonly onEvent?: EventListener | undefined;
}

type Defaulted = Omit<
  ClientOptions,
  'tls' | 'token' | 'credentials' | 'onEvent' | 'serializer' | 'nearCache' | 'level' | 'compress'
>;

/** Client options with defaults applied. */
export type Settings = { readonly [Name in keyof Defaulted]-?: NonNullable<Defaulted[Name]> } & {
  readonly token: string | CredentialsProvider;
  readonly onEvent: EventListener | undefined;
  readonly nearCache?: NearCacheSettings | undefined;
  readonly level?: ConsistencyLevel | undefined;
  readonly compressAboveBytes?: number | undefined;
  /** The `session` option was not given. */
  readonly isSessionImplied: boolean;
  /** A function supplies the token or the certificate, so a refused login is not final. */
  readonly mayCredentialsChange: boolean;
  /** Shared by all connections that have these settings, which are those of one client. */
  readonly liveness: Liveness;
};

const DEFAULTS = {
  name: 'orlop-js',
  timeoutMs: 5000,
  connectTimeoutMs: 5000,
  backoffMinMs: 50,
  backoffMaxMs: 500,
  offlineQueue: true,
  maxQueuedCalls: 262_144,
  maxQueuedBytes: 64 * MIB,
  maxInFlightCalls: 65_536,
  maxInFlightBytes: 8 * MIB,
  maxFrameBytes: 256 * KIB,
  stallMs: 5000,
  keepAliveMs: 30_000,
  hedgeMs: 250,
  retryWrites: false,
  session: false,
  zone: '',
  cluster: '',
  database: 0,
} as const satisfies Pick<Settings, keyof Defaulted>;

const NUMERIC_OPTIONS = Object.entries(DEFAULTS)
  .filter(([name, value]) => typeof value === 'number' && name !== 'database')
  .map(([name]) => name as keyof typeof DEFAULTS);

const OPTION_NAMES: ReadonlySet<string> = new Set([
  ...Object.keys(DEFAULTS),
  'token',
  'credentials',
  'tls',
  'onEvent',
  'serializer',
  'nearCache',
  'level',
  'compress',
]);

/** Checks that a number is positive and fits a timer. Throws `InvalidArgumentError`. */
export function checkPositive(name: string, value: number): number {
  if (typeof value === 'number' && value > 0 && value <= MAX_TIMER_MS) return value;
  throw new InvalidArgumentError(
    `${name} must be a number greater than 0 and at most ${MAX_TIMER_MS}`,
  );
}

/** The timeout of a call, in milliseconds. Throws `InvalidArgumentError`. */
export function timeoutOf(settings: Settings, options: CallOptions | undefined): number {
  const timeoutMs = options?.timeoutMs;
  return timeoutMs === undefined ? settings.timeoutMs : checkPositive('timeoutMs', timeoutMs);
}

/** Like `changePolicy`. The result has only the options that every call takes. */
export function changeOptions(options: CallOptions | undefined, changes: CallOptions): CallOptions {
  return {
    timeoutMs: changes.timeoutMs ?? options?.timeoutMs,
    level: changes.level ?? options?.level,
    retryWrites: changes.retryWrites ?? options?.retryWrites,
    nearCache: changes.nearCache ?? options?.nearCache,
    signal: options?.signal,
  };
}

/** The hedge delay for a timeout, in milliseconds. It leaves time to try other nodes. */
export function hedgeDelayMs(hedgeMs: number, timeoutMs: number): number {
  return Math.min(hedgeMs, Math.ceil(timeoutMs / 4));
}

function withoutUndefined<T extends object>(options: T): Partial<T> {
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  return Object.fromEntries(given) as Partial<T>;
}

/** Rejects a string that cannot be encoded now, instead of during the handshake. */
function requireText(name: string, text: unknown): void {
  if (typeof text !== 'string') throw new InvalidArgumentError(`${name} must be a string`);
  requireWellFormed(text);
}

function resolveToken({ token, credentials }: ClientOptions, urlToken = ''): Settings['token'] {
  if (credentials === undefined) {
    requireText('token', token ?? urlToken);
    return token ?? urlToken;
  }
  if (token !== undefined) throw new InvalidArgumentError('set token or credentials, not both');
  return typeof credentials === 'function' ? credentials : credentialsToken(credentials);
}

function resolveCompress(options: CompressOptions | undefined): number | undefined {
  if (options === undefined) return undefined;
  if (typeof options !== 'object' || options === null)
    throw new InvalidArgumentError("compress must be an object, such as { above: '1kb' }");
  checkOptions(options, new Set(['above']));
  try {
    return parseSize(options.above ?? KIB);
  } catch (cause) {
    throw new InvalidArgumentError("compress.above must be a size, such as '1kb'", { cause });
  }
}

/** Applies defaults and validates. Throws `InvalidArgumentError` for unknown or invalid options. */
export function resolveOptions(options: ClientOptions, urlToken: string | undefined): Settings {
  checkOptions(options, OPTION_NAMES);
  const token = resolveToken(options, urlToken);
  const nearCache =
    options.nearCache === undefined ? undefined : resolveNearCacheOptions(options.nearCache);
  const settings = {
    ...DEFAULTS,
    // Such a client reads from a node that may lack an own write, if the master is in another zone.
    session: Boolean(options.zone),
    ...withoutUndefined(options),
    isSessionImplied: options.session === undefined,
    mayCredentialsChange: typeof token === 'function' || typeof options.tls === 'function',
    liveness: new Liveness(),
    nearCache,
    compressAboveBytes: resolveCompress(options.compress),
    token,
    onEvent: options.onEvent,
  } as Settings;
  for (const name of NUMERIC_OPTIONS) checkPositive(name, settings[name] as number);
  levelNumber(settings.level);
  if (!isDatabase(settings.database))
    throw new InvalidArgumentError(`database must be ${DATABASE_RULE}`);
  if (!['boolean', 'string'].includes(typeof settings.session)) {
    throw new InvalidArgumentError('session must be true, false or a session token');
  }
  requireText('cluster', settings.cluster);
  requireText('zone', settings.zone);
  requireText('name', settings.name);
  const nameBytes = textBytes(settings.name).length;
  if (nameBytes === 0 || nameBytes > MAX_CLIENT_NAME_BYTES) {
    throw new InvalidArgumentError(`name must be 1 to ${MAX_CLIENT_NAME_BYTES} bytes long`);
  }
  return { ...settings, hedgeMs: hedgeDelayMs(settings.hedgeMs, settings.timeoutMs) };
}
