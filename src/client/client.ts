/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The client API. Calls made in the same event-loop tick share frames, so manual
 * batching is unnecessary. Every call settles by its deadline, whatever happens to the node. There
 * are no events that must be handled, and none can crash the process.
 */
import { rejectOnThrow } from '../base/promises.js';
import type {
  Absent,
  ClearOptions,
  Counter,
  DelOptions,
  DelResult,
  DelWithMetaOptions,
  Expiry,
  IncrOptions,
  Key,
  Meta,
  ScanOptions,
  SetOptions,
  SetResult,
  SetWithMetaOptions,
  Siblings,
  TouchOptions,
  Ttl,
} from '../protocol/apiTypes.js';
import { type Codec, codecOf } from '../protocol/codec.js';
import { isRead } from '../protocol/commands.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { readReceivers } from '../protocol/pubsub.js';
import type { Request } from '../protocol/request.js';
import {
  clearRequest,
  delRequest,
  getRequest,
  getSiblingsRequest,
  incrRequest,
  metaRequest,
  negate,
  pingRequest,
  putSiblingRequest,
  scanRequest,
  setRequest,
  touchRequest,
} from '../protocol/requestBuilders.js';
import {
  readApplied,
  readBigCounter,
  readCounter,
  readOk,
  readRawScanPage,
  readScanPage,
  type ScanPage,
} from '../protocol/results.js';
import type { SerializerOption } from '../protocol/serializer.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import { readText } from '../protocol/text.js';
import type { TypedValue } from '../protocol/typedValue.js';
import { FLAG_PATTERN } from '../protocol/wire.js';
import type { Batch } from './batchCall.js';
import { delBatch, GetBatch, setBatch } from './batches.js';
import { AT_MOST_ONCE, IDEMPOTENT } from './call.js';
import { Hashes, Lists, type RunCommand, Sets, SortedSets } from './collections.js';
import type { GetOrSetOptions, Loader } from './getOrSetOptions.js';
import { acquireLock, type Lock, type LockOptions } from './lock.js';
import type { NearCache, NearCacheStats } from './nearCache/nearCache.js';
import { type CallOptions, type ClientOptions, MAX_TIMER_MS, timeoutOf } from './options.js';
import {
  type MessageListener,
  type PublishOptions,
  publishRequest,
  type SubscribeOptions,
  type Subscription,
} from './pubSub.js';
import * as limiter from './rateLimit.js';
import type { ReadYourWritesSession } from './readYourWrites.js';
import {
  type CommandArgument,
  type CommandOptions,
  type CommandReply,
  parseCall,
  readReply,
} from './redisCall.js';
import type { Peer } from './routing/peer.js';
import { scanCluster } from './routing/scan.js';
import type { Runtime } from './runtime.js';
import type { ReadResult } from './singleCall.js';
import { StrongClient, type SubmitCall } from './strong.js';
import { Submitter } from './submitter.js';
import { type GetOptions, hasTags, type TagOptions, Tags } from './tags.js';
import { traced } from './tracing.js';
import { Watcher, type WatchOptions } from './watch/watcher.js';

/** Options of `close`. */
export interface CloseOptions {
  /** How long to wait for pending calls, in milliseconds. Default: 5000. */
  readonly drainMs?: number | undefined;
}

const DEFAULT_DRAIN_MS = 5000;

/**
 * A client for one node or a cluster; create it with `connect`. It reconnects automatically.
 *
 * Values are strings, bytes, JSON data, bigints, dates, maps, sets, regular expressions and typed
 * arrays, nested in any way. Anything else is refused. Bytes are read as a `Buffer` in Node.js.
 * With a serializer, values have its type `V`, and reading a value of another serializer rejects
 * with `SerializerMismatchError`.
 *
 * Methods never throw synchronously. They reject with an `OrlopError`, whose `code` gives the cause
 * and whose `outcome` says whether a write may have been applied. Any call can fail with
 * `InvalidArgumentError`, `TimeoutError`, `DisconnectedError`, `QueueFullError`, `ClosedError`, or
 * a `StatusError` from the node, such as `UnavailableError`.
 */
export class Client<V = unknown> {
  readonly #shared: Submitter;
  readonly #near: NearCache | undefined;
  readonly #codec: Codec;
  readonly #tags: Tags;
  /** The strong keyspace: linearizable keys and transactions, separate from the cache. */
  readonly strong: StrongClient<V>;
  readonly #run: RunCommand = (access, [name, ...args], options) =>
    this.#command(name, [...args, { ...options }], access === 'read');
  /** Collections, whose elements are read and written one by one. */
  readonly hashes = new Hashes(this.#run);
  readonly sets = new Sets(this.#run);
  readonly sortedSets = new SortedSets(this.#run);
  readonly lists = new Lists(this.#run);
  /** The read-your-writes session; undefined unless `session`, `zone` or `nearCache` is set. */
  readonly session: ReadYourWritesSession | undefined;

  /**
   * Starts connecting to one of the URLs in `source`, or shares the connections of that client.
   * Throws `InvalidArgumentError` for a bad URL or option.
   */
  constructor(source: readonly string[] | Client, options: ClientOptions<V>, runtime: Runtime) {
    const { serializer = 'msgpack' } = options;
    this.#codec = codecOf(serializer);
    const shared =
      source instanceof Client ? source.#shared : new Submitter(source, options, runtime);
    this.#shared = shared;
    this.#near = shared.near;
    this.session = shared.router.session;
    const submit: SubmitCall = (request, read, call, isIdempotent) =>
      shared.submit(request, read, call, isIdempotent ? IDEMPOTENT : AT_MOST_ONCE);
    this.strong = new StrongClient(submit, this.#codec);
    this.#tags = new Tags(shared.context, (request, read, call) =>
      isRead(request.opcode)
        ? shared.call(() => request, read, call, true)
        : this.#write(() => request, read, call),
    );
  }

  /**
   * Returns a view of this client with another serializer. It shares the connections, options,
   * session and locks, so closing either closes both. With `'raw'`, values of any encoding are read
   * and written as they are stored. Throws `InvalidArgumentError` for an invalid serializer.
   */
  withSerializer(serializer: 'raw'): Client<TypedValue>;
  withSerializer<T = unknown>(serializer: SerializerOption<T>): Client<T>;
  withSerializer(serializer: SerializerOption | 'raw'): Client {
    // Unlike the option, the argument has no default.
    const options = { serializer: serializer ?? null } as ClientOptions;
    return new Client(this, options, this.#shared.context);
  }

  /** Whether any node is connected. There is no need to check this before a call. */
  get connected(): boolean {
    return this.#shared.router.connected;
  }

  /** The counters of the near cache; undefined without the `nearCache` option. */
  get nearCache(): NearCacheStats | undefined {
    return this.#near?.stats;
  }

  /** Resolves to the value of `key`, or undefined on a miss. */
  get<T extends V = V>(key: Key, options?: GetOptions): Promise<T | undefined> {
    const hit = options === undefined ? this.#near?.hit<T>(key, this.#codec) : undefined;
    if (hit !== undefined) return hit;
    if (hasTags(options)) return this.#tags.get(key, this.#codec, options);
    const read = this.#tags.getReader<T>(key, this.#codec, options);
    try {
      const request = getRequest(key, false, options);
      return this.#shared.submit(request, read, options, this.#shared.policy(options, true));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Resolves to `{ value, version, ttlMs }`, or undefined on a miss. */
  getWithMeta<T extends V = V>(key: Key, options?: GetOptions): Promise<Meta<T> | undefined> {
    if (hasTags(options)) return this.#tags.getWithMeta(key, this.#codec, options);
    const read = this.#tags.metaReader<T>(key, this.#codec, options);
    return this.#shared.call(() => getRequest(key, true, options), read, options, true);
  }

  /** Resolves to whether `key` exists, without transferring its value. Counts as an access. */
  has(key: Key, options?: CallOptions): Promise<boolean> {
    return this.ttl(key, options).then((ttlMs) => ttlMs !== undefined);
  }

  /**
   * Resolves to the remaining time to live of `key` in milliseconds: `Infinity` if it does not
   * expire, and undefined on a miss. Does not transfer the value. Counts as an access.
   */
  ttl(key: Key, options?: CallOptions): Promise<number | undefined> {
    const read = this.#tags.ttlReader(key, options);
    return this.#shared.call(() => metaRequest(key, options), read, options, true);
  }

  /**
   * Read-through get: on a miss, calls `load` and stores its result unless that is undefined.
   * One caller among all clients runs its loader, and the others get that value. A write or delete
   * of the key meanwhile keeps it from being stored. If the cache fails, the value is still loaded.
   * Rejects if `load` fails or exceeds `hardTimeout`, its result is a value that `set` refuses, the
   * stored value is unreadable, or a node refuses the call, as with `ForbiddenError`.
   */
  getOrSet<T extends V | undefined>(
    key: Key,
    load: Loader<T>,
    options?: GetOrSetOptions,
  ): Promise<T> {
    return traced(this.#shared.tracer, 'getOrSet', key, (message) =>
      this.#shared.readThrough.read(key, load, this.#codec, options, message),
    ) as Promise<T>;
  }

  /**
   * Stores a value, by default without expiry. Resolves to false if `ifAbsent`, `ifPresent` or
   * `ifVersion` was not met. Rejects with `TooLargeError` or `NoSpaceError` if it does not fit.
   */
  set(key: Key, value: V, options?: SetOptions & TagOptions & CallOptions): Promise<boolean> {
    if (hasTags(options)) return this.#tags.set(key, value, this.#codec, options);
    try {
      const request = setRequest(key, this.#codec.encode(value), options);
      return this.#shared.submitWrite(request, readApplied, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Like `set`, but resolves to `{ stored, reason, version, ttlMs, old }`. */
  setWithMeta<T extends V = V>(
    key: Key,
    value: V,
    options?: SetWithMetaOptions & CallOptions,
  ): Promise<SetResult<T>> {
    const build = (): Request => setRequest(key, this.#codec.encode(value), options, true);
    return this.#write(build, this.#codec.readSetWithMeta<T>, options);
  }

  /** Turns all entries with any of `tags` into misses, with one delete per tag. */
  invalidateTags(tags: readonly string[], options?: CallOptions): Promise<void> {
    // A pending load may have read one of the tags, so later callers must not join it.
    this.#shared.readThrough.invalidate(undefined);
    return this.#tags.invalidate(tags, options);
  }

  /** Call it before computing a value, and pass the result to `set` as `tags`. */
  snapshotTags(tags: readonly string[], options?: CallOptions): Promise<TagSnapshot> {
    return this.#tags.snapshot(tags, options);
  }

  /** Deletes a key. Resolves to false if it was absent or `ifVersion` did not match. */
  del(key: Key, options?: DelOptions & CallOptions): Promise<boolean> {
    return this.#write(() => delRequest(key, options), readApplied, options);
  }

  /** Like `del`, but resolves to `{ deleted, reason, version, old }`. */
  delWithMeta<T extends V = V>(
    key: Key,
    options?: DelWithMetaOptions & CallOptions,
  ): Promise<DelResult<T>> {
    const build = (): Request => delRequest(key, options, true);
    return this.#write(build, this.#codec.readDelWithMeta<T>, options);
  }

  /**
   * Sets the expiry of a key to a TTL (milliseconds or a string such as `'10m'`), a `Date`, or
   * `'never'`. Resolves to false if the key is absent or `ifVersion` did not match.
   */
  touch(key: Key, ttl: Ttl | Date, options?: TouchOptions & CallOptions): Promise<boolean> {
    return this.#shared.call(() => touchRequest(key, ttl, options), readApplied, options);
  }

  /**
   * Atomically adds `delta` (default 1) to a signed 64-bit counter and resolves to the new value,
   * as a bigint if `delta` is one. An absent counter starts at `initial` (default 0); expiry
   * options apply only then. Rejects with `NotANumberError`, `CounterOverflowError` or
   * `UnsafeIntegerError`.
   */
  incr<D extends number | bigint = number, P extends boolean = false>(
    key: Key,
    delta?: D,
    options?: IncrOptions<P> & CallOptions,
  ): Promise<Counter<D> | Absent<P>> {
    return this.#increment(key, delta ?? 1, options) as Promise<Counter<D> | Absent<P>>;
  }

  /** Like `incr`, but subtracts `delta`. */
  decr<D extends number | bigint = number, P extends boolean = false>(
    key: Key,
    delta?: D,
    options?: IncrOptions<P> & CallOptions,
  ): Promise<Counter<D> | Absent<P>> {
    return this.#increment(key, negate(delta ?? 1), options) as Promise<Counter<D> | Absent<P>>;
  }

  #increment(
    key: Key,
    delta: number | bigint,
    options: (IncrOptions & CallOptions) | undefined,
  ): Promise<number | bigint | undefined> {
    const read: ReadResult<number | bigint | undefined> =
      typeof delta === 'bigint' ? readBigCounter : readCounter;
    return this.#write(() => incrRequest(key, delta, options), read, options);
  }

  /** Counts a call in a fixed window, and resolves to `{ allowed, count, remaining, resetMs }`. */
  rateLimit(key: Key, options: limiter.RateLimitOptions): Promise<limiter.RateLimitResult> {
    const read = limiter.rateLimitReader(options?.limit);
    return this.#write(() => limiter.rateLimitRequest(key, options), read, options);
  }

  /**
   * Resolves to `{ values, context }`: the values of a key that `putSibling` wrote concurrently,
   * and the context that replaces them. A miss has no values and the context `''`. Rejects with
   * `WrongTypeError` for a plain value, and with `WrongStrategyError` unless the cluster is
   * multi-master.
   */
  getSiblings<T extends V = V>(key: Key, options?: CallOptions): Promise<Siblings<T>> {
    const read = this.#codec.readSiblings<T>;
    return this.#shared.call(() => getSiblingsRequest(key, options), read, options, true);
  }

  /**
   * Stores a value in place of the siblings that `context` was read with; all others stay. The
   * context `''` replaces none, and the value `undefined` only deletes. By default there is no
   * expiry. Rejects like `getSiblings`, or with `BadContextError`, `TooManySiblingsError` (more
   * than 32) or `TooLargeError` (all siblings together); the key is then unchanged.
   */
  putSibling(
    key: Key,
    value: V | undefined,
    context: string,
    options?: Expiry & CallOptions,
  ): Promise<void> {
    const encode = (): unknown => (value === undefined ? value : this.#codec.encode(value));
    return this.#write(() => putSiblingRequest(key, encode(), context, options), readOk, options);
  }

  /** Resolves to the values of `keys` in the same order, with undefined for each miss. */
  getMany<T extends V = V>(keys: Iterable<Key>, options?: CallOptions): Promise<(T | undefined)[]> {
    const build = (): GetBatch => new GetBatch(keys, options, this.#codec, this.#tags);
    return this.#batch(build, options) as Promise<(T | undefined)[]>;
  }

  /**
   * Stores `[key, value]` pairs, such as a `Map`, with the same options, and resolves to the number
   * stored. Not atomic: if one write fails the promise rejects, and others may have been applied.
   * Do not modify the keys or values until the promise settles.
   */
  setMany(
    entries: Iterable<readonly [Key, V]>,
    options?: SetOptions & CallOptions,
  ): Promise<number> {
    return this.#batch(() => setBatch(entries, options, this.#codec), options);
  }

  /** Deletes many keys, not atomically. Resolves to the number deleted. */
  delMany(keys: Iterable<Key>, options?: DelOptions & CallOptions): Promise<number> {
    return this.#batch(() => delBatch(keys, options), options);
  }

  /**
   * Iterates over the keys of all nodes, in no particular order. A key that exists throughout the
   * scan is returned at least once; duplicates are possible. `timeoutMs` applies to each page.
   * Invalid UTF-8 becomes U+FFFD, so use `scanBytes` for binary keys.
   */
  scan(options?: ScanOptions & CallOptions): AsyncGenerator<string, void, undefined> {
    return this.#scan(options, readScanPage, readText);
  }

  /** Like `scan`, but yields keys as bytes. */
  scanBytes(options?: ScanOptions & CallOptions): AsyncGenerator<Uint8Array, void, undefined> {
    return this.#scan(options, readRawScanPage, (key) => key);
  }

  #scan<K>(
    options: (ScanOptions & CallOptions) | undefined,
    read: ReadResult<ScanPage<K>>,
    keyOf: (key: Uint8Array) => K,
  ): AsyncGenerator<K, void, undefined> {
    const shared = this.#shared;
    const page = async <T>(
      readPage: ReadResult<T>,
      peer: Peer,
      cursor?: bigint,
      failFast = false,
    ) => {
      const request = scanRequest(options, cursor);
      const policy = { ...shared.policy(options, true), failFast };
      return shared.submit(request, readPage, options, policy, peer);
    };
    return scanCluster(shared.router, {
      fetchDecoded: (peer, cursor) => page(read, peer, cursor),
      fetchRaw: (peer, cursor, failFast) => page(readRawScanPage, peer, cursor, failFast),
      keyOf,
      discover: () => shared.call(pingRequest, readOk, options, true),
    });
  }

  /**
   * Acquires the lock `name`, which is a key of the strong keyspace, and renews its lease until it
   * is released. Waiters get it in order of arrival. After `wait` it rejects with
   * `LockTimeoutError`, or with the last error if the cluster was unavailable.
   */
  lock(name: Key, options?: LockOptions): Promise<Lock> {
    const { tracer, lockDeps } = this.#shared;
    const deps = { ...lockDeps, contact: {} };
    return traced(tracer, 'lock', name, () => acquireLock(deps, name, options), deps.contact);
  }

  /**
   * Runs a Redis command on keys, such as `call('HSET', 'user:7', 'name', 'Ada')`, and resolves to
   * its reply. Options may follow the last argument. The serializer does not apply. Rejects with
   * `CommandError` for an error reply. A command that may have run is never sent again.
   */
  call<T = CommandReply>(
    name: string,
    ...rest: CommandArgument[] | [...CommandArgument[], CommandOptions]
  ): Promise<T> {
    return this.#command(name, rest, false);
  }

  #command<T>(name: string, rest: readonly unknown[], readOnly: boolean): Promise<T> {
    return rejectOnThrow(() => {
      const { args, request, options } = parseCall(name, rest);
      const read: ReadResult<T> = (response) => readReply(response, options?.bytes === true) as T;
      const policy = this.#shared.policy({ ...options, retryWrites: false }, readOnly);
      // Any argument may be a key that the command writes.
      if (!readOnly) for (const argument of args) this.#shared.readThrough.invalidate(argument);
      return this.#shared.submit(request, read, options, policy);
    });
  }

  /**
   * Sends a message to the current subscribers of `channel` on all nodes, at most once and in the
   * order of this client's calls. Resolves to the number of subscriptions that it was sent to. It
   * may overtake this client's pending writes, so await a write before announcing it.
   */
  async publish(channel: string, message: V, options?: PublishOptions): Promise<number> {
    const request = publishRequest(channel, this.#codec.encode(message), options);
    const { context, tracer } = this.#shared;
    const pubSub = this.#shared.pubSub();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const result = pubSub.submit(request, readReceivers, timeoutOf(context, options), contact);
    return tracer && contact ? tracer.call(request, result, contact) : result;
  }

  /**
   * Calls `listener` with each message of `channel` that is published after the promise resolves.
   * The client subscribes again after a reconnect or failover; messages in between are lost. A
   * subscription keeps the process alive. Rejects with `NoSpaceError` at the node's limit.
   */
  subscribe<T extends V = V>(
    channel: string,
    listener: MessageListener<T>,
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    return this.#subscribe(0, channel, listener, options);
  }

  /**
   * Like `subscribe`, for the channels that match a glob pattern (`*`, `?`, `[a-z]`) and that the
   * client's roles may read.
   */
  psubscribe<T extends V = V>(
    pattern: string,
    listener: MessageListener<T>,
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    return this.#subscribe(FLAG_PATTERN, pattern, listener, options);
  }

  async #subscribe(
    flags: number,
    key: string,
    listener: MessageListener<never>,
    options: SubscribeOptions | undefined,
  ): Promise<Subscription> {
    const target = { flags, key, timeoutMs: timeoutOf(this.#shared.context, options) };
    return this.#shared.pubSub().subscribe(target, this.#codec.decode, listener, options);
  }

  /** Reports the writes and deletes of the keys that start with `prefix`, on all nodes. */
  watch(prefix: Key = '', options?: WatchOptions): Watcher {
    const { context, changes } = this.#shared;
    return new Watcher({ ...context, changes, ping: () => this.ping() }, prefix, options);
  }

  /** Deletes the database's keys. Fails with `OUTCOME_UNKNOWN` unless all live nodes confirm. */
  clear(options?: ClearOptions & CallOptions): Promise<void> {
    const { database } = this.#shared.context;
    return this.#write(() => clearRequest(options, database), readOk, options);
  }

  /** Pings a node and resolves to the round-trip time in milliseconds. */
  async ping(options?: CallOptions): Promise<number> {
    const startMs = this.#shared.router.nowMs();
    await this.#shared.call(() => pingRequest(options), readOk, options, true);
    return this.#shared.router.nowMs() - startMs;
  }

  /**
   * Ends the client's locks and subscriptions, stops accepting calls, waits up to `drainMs` for
   * pending ones, rejects the rest with `ClosedError`, and closes all connections. Never rejects.
   */
  close(options?: CloseOptions): Promise<void> {
    return this.#shared.close(Math.min(options?.drainMs ?? DEFAULT_DRAIN_MS, MAX_TIMER_MS));
  }

  /** Supports `await using`: closes the client at the end of the block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Like `Submitter.call`, but also invalidates pending `getOrSet` loads of the affected keys. */
  #write<T>(build: () => Request, read: ReadResult<T>, options?: CallOptions): Promise<T> {
    return rejectOnThrow(() => this.#shared.submitWrite(build(), read, options));
  }

  async #batch<T>(build: () => Batch<T>, options: CallOptions | undefined): Promise<T> {
    const batch = build();
    if (batch.keys.length === 0) return batch.result();
    if (this.#near?.shouldSplit(batch, options))
      return Promise.all(batch.keys.map((key) => this.get(key, options))) as Promise<T>;
    return this.#shared.submitBatch(batch, options);
  }
}

/** Creates a client with the given clock, timers and sockets. Throws `InvalidArgumentError`. */
export function createClient<V = unknown>(
  runtime: Runtime,
  urls: string | readonly string[],
  options?: ClientOptions<V>,
): Client<V> {
  const list = typeof urls === 'string' ? [urls] : urls;
  const isList = Array.isArray(list) && list.length > 0;
  if (!isList || list.some((url) => typeof url !== 'string')) {
    throw new InvalidArgumentError('urls must be a string or a non-empty array of strings');
  }
  return new Client(list, options ?? {}, runtime);
}
