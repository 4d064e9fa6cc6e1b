/** The calls on keys, locks and channels, which a client and its namespaces have alike. */
import { untilAborted } from '../base/abort.js';
import { flattenPages } from '../base/flattenPages.js';
import { rejectOnThrow } from '../base/promises.js';
import type { NamespaceStats } from '../loading/counters.js';
import { withTags } from '../loading/entry.js';
import type { BatchLoader } from '../loading/loadBatch.js';
import type { Loader } from '../loading/loadContext.js';
import type { GetOrSetOptions } from '../loading/options.js';
import type {
  Absent,
  Counter,
  DelOptions,
  DelResult,
  DelWithMetaOptions,
  Expiry,
  IncrOptions,
  Key,
  Meta,
  ReadBack,
  SetOptions,
  SetResult,
  SetWithMetaOptions,
  Siblings,
  TouchOptions,
  Ttl,
} from '../protocol/apiTypes.js';
import { signalOf } from '../protocol/arguments.js';
import { copyBytes } from '../protocol/bytes.js';
import type { Codec } from '../protocol/codec.js';
import { readReceivers } from '../protocol/pubsub.js';
import type { Request } from '../protocol/request.js';
import {
  checkCallOptions,
  delRequest,
  getRequest,
  getSiblingsRequest,
  incrRequest,
  metaRequest,
  negate,
  putSiblingRequest,
  setRequest,
  touchRequest,
} from '../protocol/requestBuilders.js';
import { readApplied, readBigCounter, readCounter, readOk } from '../protocol/results.js';
import type { Serializer } from '../protocol/serializer.js';
import type { TagSnapshot } from '../protocol/taggedEntry.js';
import { ttlOfWrite } from '../protocol/tagKeys.js';
import { readText } from '../protocol/text.js';
import { FLAG_PATTERN, FLAG_WITH_LEASES } from '../protocol/wire.js';
import { type GetOptions, hasTags, type TagOptions } from './caching/tags.js';
import type { Batch } from './calls/batchCall.js';
import { delBatch, GetBatch, setBatch } from './calls/batches.js';
import { copyArguments, type ReadResult } from './calls/singleCall.js';
import type { Submitter } from './calls/submitter.js';
import { Hashes } from './collections/hashes.js';
import { Lists } from './collections/lists.js';
import type { Multi, MultiResults } from './collections/multi.js';
import type { CollectionOptions } from './collections/runner.js';
import { Sets } from './collections/sets.js';
import { SortedSets } from './collections/sortedSets.js';
import { type KeyScanOptions, scanPages } from './keyScan.js';
import { acquireLock, type Lock, type LockOptions } from './lock.js';
import type { NearCacheStats } from './nearCache/nearCache.js';
import { type CallOptions, timeoutOf } from './options.js';
import {
  type MessageListener,
  type PublishOptions,
  publishRequest,
  type SubscribeOptions,
  type Subscription,
} from './pubSub.js';
import { type RateLimitOptions, type RateLimitResult, rateLimit } from './rateLimit.js';
import { type TraceMessage, type Tracer, traced } from './telemetry/tracing.js';
import type { NamespaceOptions, View } from './view.js';

/** A key within a namespace. An integer stands for its digits. */
export type NamespaceKey = Key | number | bigint;

const CLEAR_PAGE_KEYS = 1000;

/** `unknown` if some values are converted when they are stored, so that `ReadBack` converts too. */
type OwnType<V, In> = [In] extends [V] ? V : unknown;

/**
 * The base of `Client` and `Namespace`, with values of the type `V` and keys of the type `K`.
 * Writes take `In`, which also has the values whose `toJSON` makes them a `V`.
 * `Client` describes the values and the errors.
 *
 * The type parameter `Own` of some methods is never given. With `V` itself in a conditional type, a
 * typed client could not be passed where a `Client` is expected.
 */
export abstract class Keyspace<V = unknown, K extends NamespaceKey = Key, In = V> {
  readonly #view: View;
  readonly #submitter: Submitter;
  readonly #codec: Codec;
  /** Collections, whose elements are read and written one by one. */
  readonly hashes: Hashes<V, K, In>;
  readonly sets: Sets<V, K, In>;
  readonly sortedSets: SortedSets<V, K, In>;
  readonly lists: Lists<V, K, In>;

  constructor(view: View) {
    this.#view = view;
    this.#submitter = view.submitter;
    this.#codec = view.codec;
    this.hashes = new Hashes(view.commands);
    this.sets = new Sets(view.commands);
    this.sortedSets = new SortedSets(view.commands);
    this.lists = new Lists(view.commands);
  }

  /**
   * Returns a view on the same connections whose keys have the prefix `name:`, and whose calls have
   * the defaults of `options`. Throws `InvalidArgumentError`.
   */
  namespace<T>(
    name: string,
    options: NamespaceOptions<T> & { readonly serializer: Serializer<T> },
  ): Namespace<T>;
  namespace<T = V, Own = V>(
    name: string,
    options?: NamespaceOptions<T>,
  ): Namespace<ReadBack<Own, T>, T | ReadBack<Own, T>>;
  namespace(name: string, options?: NamespaceOptions): Namespace {
    return new Namespace(this.#view.namespace(name, options));
  }

  /**
   * The counts so far. Namespaces with one name share theirs, and the client's exclude them. Beyond
   * 1000 names, further ones share those of their first part, such as `user:*`.
   */
  get stats(): NamespaceStats {
    return { ...this.#view.scope.counters };
  }

  /** The counters of the near cache; undefined without the `nearCache` option. */
  get nearCache(): NearCacheStats | undefined {
    return this.#view.scope.near?.stats;
  }

  /** Resolves to the value of `key`, or undefined on a miss. */
  get<T extends V = V>(key: K, options?: GetOptions): Promise<T | undefined> {
    return this.#get(this.#view.key(key), options);
  }

  #get<T>(key: Key, options: GetOptions | undefined): Promise<T | undefined> {
    const { reads, scope, shared } = this.#view;
    if (scope.near !== undefined && options === undefined && shared.held.isEmpty) {
      const hit = scope.near.hit<T>(
        key,
        this.#codec,
        this.#submitter.policy(undefined, true).level,
      );
      if (hit !== undefined) return scope.counters.countRead(hit);
    }
    if (hasTags(options)) return reads.getTagged(key, this.#view.tenant.options(options));
    try {
      const request = getRequest(key, false, options);
      const policy = this.#submitter.policy(options, true);
      return this.#submitter.submit(request, reads.getReader<T>(options), options, policy);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Resolves to `{ value, version, ttlMs }`, or undefined on a miss. */
  getWithMeta<T extends V = V>(key: K, options?: GetOptions): Promise<Meta<T> | undefined> {
    if (hasTags(options))
      return this.#view.reads.getTaggedWithMeta(
        this.#view.key(key),
        this.#view.tenant.options(options),
      );
    const read = this.#view.reads.metaReader<T>(options);
    return this.#submitter.call(
      () => getRequest(this.#view.key(key), true, options),
      read,
      options,
      true,
    );
  }

  /** Resolves to whether `key` exists, without transferring its value. Counts as an access. */
  has(key: K, options?: CallOptions): Promise<boolean> {
    return this.ttl(key, options).then((ttlMs) => ttlMs !== undefined);
  }

  /**
   * Resolves to the remaining time to live of `key` in milliseconds: `Infinity` if it does not
   * expire, and undefined on a miss. Does not transfer the value. Counts as an access.
   */
  ttl(key: K, options?: CallOptions): Promise<number | undefined> {
    const read = this.#view.reads.ttlReader(options);
    return this.#submitter.call(
      () => metaRequest(this.#view.key(key), options),
      read,
      options,
      true,
    );
  }

  /**
   * Read-through get: on a miss, calls `load` and stores its result unless that is undefined.
   * One caller among all clients runs its loader, and the others get that value. A write or delete
   * of the key meanwhile keeps it from being stored. If the cache fails, the value is still loaded.
   * The result is the value as it is stored, also on a miss: the result of `toJSON`, if it has one.
   * Rejects at the `hardTimeout`, if `load` fails or its result is a value that `set` refuses, or
   * if a node refuses the call, as with `ForbiddenError`. A value that cannot be decoded is a miss.
   */
  getOrSet<T extends In | undefined, Own = OwnType<V, In>>(
    key: K,
    load: Loader<T>,
    options?: GetOrSetOptions,
  ): Promise<ReadBack<Own, T>> {
    const view = this.#view;
    const { tracer } = view.shared;
    const result = tracer?.tracesGetOrSet
      ? this.#traceGetOrSet(tracer, view.key(key), load, options)
      : this.#getOrSet(view.key(key), load, options);
    return result as Promise<ReadBack<Own, T>>;
  }

  #traceGetOrSet(tracer: Tracer, key: Key, load: Loader, options: GetOrSetOptions | undefined) {
    const subject = { key, database: this.#view.scope.database };
    return tracer.trace('getOrSet', subject, (it) => this.#getOrSet(key, load, options, it));
  }

  #getOrSet(key: Key, load: Loader, given: GetOrSetOptions | undefined, message?: TraceMessage) {
    const view = this.#view;
    const options = view.loadOptions(given);
    return view.readThrough.read(key, view.tenant.loader(load), this.#codec, options, message);
  }

  /**
   * Like `getOrSet` for up to 10,000 keys. `loadMissing` is called once, with the keys that are
   * missing or stale and that no other caller is loading, and returns a `Map` or an object of their
   * values. Resolves to the values in the order of `keys`, with undefined for those left out.
   */
  getOrSetMany<T extends In | undefined, Q extends K = K, Own = OwnType<V, In>>(
    keys: Iterable<Q>,
    loadMissing: BatchLoader<Q, T>,
    options?: GetOrSetOptions,
  ): Promise<(ReadBack<Own, T> | undefined)[]> {
    const view = this.#view;
    return traced(view.shared.tracer, 'getOrSetMany', { database: view.scope.database }, () =>
      view.readThrough.readMany(
        keys,
        view.key,
        view.tenant.batchLoader(loadMissing),
        this.#codec,
        view.loadOptions(options),
      ),
    ) as Promise<(ReadBack<Own, T> | undefined)[]>;
  }

  /**
   * Stores a value, by default without expiry. Resolves to false if `ifAbsent`, `ifPresent` or
   * `ifVersion` was not met. Rejects with `TooLargeError` or `NoSpaceError` if it does not fit.
   */
  set(key: K, value: In, given?: SetOptions & TagOptions & CallOptions): Promise<boolean> {
    const options = this.#view.withTtl(given);
    if (hasTags(options)) return this.#setTagged(key, value, options);
    try {
      const request = setRequest(this.#view.key(key), this.#codec.encode(value), options);
      return this.#submitter.submitWrite(request, readApplied, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #setTagged(
    key: K,
    value: In,
    { tags, ...options }: SetOptions & TagOptions & CallOptions,
  ): Promise<boolean> {
    const request = setRequest(this.#view.key(key), this.#codec.encode(value), options);
    // The caller may reuse its buffers while the tokens are read.
    copyArguments(request);
    return this.#writeTagged([request.key as Key], request, tags, options, (call, tokens) =>
      this.#submitter.submitWrite(withTags(request, tokens), readApplied, call),
    );
  }

  #writeTagged<T>(
    keys: readonly Key[],
    first: Request,
    tags: TagOptions['tags'],
    options: SetOptions & CallOptions,
    send: (options: CallOptions, tokens: TagSnapshot) => Promise<T>,
  ): Promise<T> {
    const view = this.#view;
    const ttlMs = ttlOfWrite(first, view.shared.context.clock.nowMs());
    const tokens = view.tags.tokensForWrite(view.tenant.tags(tags), ttlMs, options);
    if (tokens instanceof Promise) return this.#submitter.holdWrite(keys, tokens, options, send);
    return send(options, tokens);
  }

  /** Like `set`, but resolves to `{ stored, reason, version, ttlMs, old }`. */
  setWithMeta<T extends V = V>(
    key: K,
    value: In,
    options?: SetWithMetaOptions & CallOptions,
  ): Promise<SetResult<T>> {
    const build = (): Request =>
      setRequest(this.#view.key(key), this.#codec.encode(value), this.#view.withTtl(options), true);
    return this.#write(build, this.#codec.readSetWithMeta<T>, options);
  }

  /** Turns the database's entries that have any of `tags` into misses. A tenant has its own. */
  invalidateTags(tags: readonly string[], options?: CallOptions): Promise<void> {
    // A pending load may have read one of the tags, so later callers must not join it.
    this.#view.shared.flights.invalidate(undefined);
    return this.#view.tags.invalidate(this.#view.tenant.tags(tags), options);
  }

  /** Call it before computing a value, and pass the result to `set` as `tags`. */
  snapshotTags(tags: readonly string[], options?: CallOptions): Promise<TagSnapshot> {
    return this.#view.tags.snapshot(this.#view.tenant.tags(tags), options);
  }

  /** Deletes a key. Resolves to false if it was absent or `ifVersion` did not match. */
  del(key: K, options?: DelOptions & CallOptions): Promise<boolean> {
    return this.#write(() => delRequest(this.#view.key(key), options), readApplied, options);
  }

  /** Like `del`, but resolves to `{ deleted, reason, version, old }`. */
  delWithMeta<T extends V = V>(
    key: K,
    options?: DelWithMetaOptions & CallOptions,
  ): Promise<DelResult<T>> {
    const build = (): Request => delRequest(this.#view.key(key), options, true);
    return this.#write(build, this.#codec.readDelWithMeta<T>, options);
  }

  /**
   * Sets the expiry of a key to a TTL (milliseconds or a string such as `'10m'`), a `Date`, or
   * `'never'`. Resolves to false if the key is absent or `ifVersion` did not match.
   */
  touch(key: K, ttl: Ttl | Date, options?: TouchOptions & CallOptions): Promise<boolean> {
    return this.#submitter.call(
      () => touchRequest(this.#view.key(key), ttl, options),
      readApplied,
      options,
    );
  }

  /**
   * Atomically adds `delta` (default 1) to a signed 64-bit counter and resolves to the new value,
   * as a bigint if `delta` is one. An absent counter starts at `initial` (default 0); expiry
   * options apply only then. Rejects with `NotANumberError`, `CounterOverflowError` or
   * `UnsafeIntegerError`.
   */
  incr<D extends number | bigint = number, P extends boolean = false>(
    key: K,
    delta?: D,
    options?: IncrOptions<P> & CallOptions,
  ): Promise<Counter<D> | Absent<P>> {
    return this.#increment(key, delta ?? 1, options) as Promise<Counter<D> | Absent<P>>;
  }

  /** Like `incr`, but subtracts `delta`. */
  decr<D extends number | bigint = number, P extends boolean = false>(
    key: K,
    delta?: D,
    options?: IncrOptions<P> & CallOptions,
  ): Promise<Counter<D> | Absent<P>> {
    return this.#increment(key, negate(delta ?? 1), options) as Promise<Counter<D> | Absent<P>>;
  }

  #increment(
    key: K,
    delta: number | bigint,
    options: (IncrOptions & CallOptions) | undefined,
  ): Promise<number | bigint | undefined> {
    const read: ReadResult<number | bigint | undefined> =
      typeof delta === 'bigint' ? readBigCounter : readCounter;
    return this.#write(
      () => incrRequest(this.#view.key(key), delta, this.#view.withTtl(options)),
      read,
      options,
    );
  }

  /** Counts a call against a limit, and resolves to `{ allowed, count, remaining, resetMs }`. */
  rateLimit(key: K, options: RateLimitOptions): Promise<RateLimitResult> {
    return rejectOnThrow(() => rateLimit(this.#submitter, this.#view.key(key), options));
  }

  /**
   * Resolves to `{ values, context }`: the values of a key that `putSibling` wrote concurrently,
   * and the context that replaces them. A miss has no values and the context `''`. Rejects with
   * `WrongTypeError` for a plain value, and with `WrongStrategyError` unless the cluster is
   * multi-master.
   */
  getSiblings<T extends V = V>(key: K, options?: CallOptions): Promise<Siblings<T>> {
    const read = this.#codec.readSiblings<T>;
    return this.#submitter.call(
      () => getSiblingsRequest(this.#view.key(key), options),
      read,
      options,
      true,
    );
  }

  /**
   * Stores a value in place of the siblings that `context` was read with; all others stay. The
   * context `''` replaces none, and the value `undefined` only deletes. By default there is no
   * expiry. Rejects like `getSiblings`, or with `BadContextError`, `TooManySiblingsError` (more
   * than 32) or `TooLargeError` (all siblings together); the key is then unchanged.
   */
  putSibling(
    key: K,
    value: In | undefined,
    context: string,
    options?: Expiry & CallOptions,
  ): Promise<void> {
    const encode = (): unknown => (value === undefined ? value : this.#codec.encode(value));
    return this.#write(
      () => putSiblingRequest(this.#view.key(key), encode(), context, this.#view.withTtl(options)),
      readOk,
      options,
    );
  }

  /** Resolves to the values of `keys` in the same order, with undefined for each miss. */
  async getMany<T extends V = V>(
    keys: Iterable<K>,
    options?: CallOptions,
  ): Promise<(T | undefined)[]> {
    const batch = new GetBatch(keys, options, this.#view);
    const { near } = this.#view.scope;
    if (near?.shouldSplit(batch, options, this.#submitter.policy(options, true).level))
      return Promise.all(batch.keys.map((key) => this.#get<T>(key, options)));
    return this.#batch(batch, options) as Promise<(T | undefined)[]>;
  }

  /**
   * Stores `[key, value]` pairs, such as a `Map`, with the same options, and resolves to the number
   * stored. Not atomic: if one write fails the promise rejects, and others may have been applied.
   * Do not modify the keys or values until the promise settles.
   */
  async setMany(
    entries: Iterable<readonly [K, In]>,
    given?: SetOptions & TagOptions & CallOptions,
  ): Promise<number> {
    const all = this.#view.withTtl(given);
    if (!hasTags(all)) return this.#batch(setBatch(entries, all, this.#view), all);
    const { tags, ...options } = all;
    const batch = setBatch(entries, options, this.#view);
    if (batch.keys.length === 0) return 0;
    return this.#writeTagged(batch.keys, batch.request(0), tags, options, (call, tokens) =>
      this.#batch(batch.withTags(tokens), call),
    );
  }

  /** Deletes many keys, not atomically. Resolves to the number deleted. */
  async delMany(keys: Iterable<K>, options?: DelOptions & CallOptions): Promise<number> {
    return this.#batch(delBatch(keys, options, this.#view), options);
  }

  /**
   * Runs the commands that `build` makes as one atomic step, and resolves to the results of those
   * that it returns. It must not await them. Rejects with `CrossSlotError` unless all keys have one
   * hash slot. Nothing is rolled back: if a command fails on the node, the others still run.
   */
  multi<const T extends readonly unknown[]>(
    build: (commands: Multi<V, K, In>) => T,
    options?: CollectionOptions,
  ): Promise<MultiResults<T>> {
    return this.#view.commands.multi(build, options) as Promise<MultiResults<T>>;
  }

  /**
   * Iterates over the keys of all nodes, in no particular order. A key that exists throughout the
   * scan is returned at least once; duplicates are possible. `timeoutMs` applies to each page.
   * A namespace yields its keys without the prefix. Invalid UTF-8 becomes U+FFFD, so use
   * `scanBytes` for binary keys.
   */
  scan(options?: KeyScanOptions): AsyncGenerator<string, void, undefined> {
    return flattenPages(scanPages(this.#view, options, readText));
  }

  /** Like `scan`, but yields keys as bytes. */
  scanBytes(options?: KeyScanOptions): AsyncGenerator<Uint8Array, void, undefined> {
    return flattenPages(scanPages(this.#view, options, copyBytes));
  }

  /**
   * Acquires the lock `name`, which is a key of the strong keyspace, and renews its lease until it
   * is released. Waiters get it in order of arrival. After `wait` it rejects with
   * `LockTimeoutError`, or with the last error if the cluster was unavailable.
   */
  lock(name: Key, options?: LockOptions): Promise<Lock> {
    const { tracer, lockDeps } = this.#view.shared;
    const contact = {};
    const key = this.#view.tenant.lock(name);
    return traced(tracer, 'lock', { key, contact }, () =>
      acquireLock(lockDeps, key, options, contact),
    );
  }

  /**
   * Sends a message to the current subscribers of `channel` on all nodes, at most once and in the
   * order of this client's calls. Resolves to the number of subscriptions that it was sent to. It
   * may overtake this client's pending writes, so await a write before announcing it.
   */
  publish(channel: string, message: In, options?: PublishOptions): Promise<number> {
    return rejectOnThrow(() => this.#publish(this.#view.tenant.name(channel), message, options));
  }

  #publish(channel: string, message: In, options: PublishOptions | undefined): Promise<number> {
    const request = publishRequest(channel, this.#codec.encode(message), options);
    const { context, tracer } = this.#view.shared;
    const signal = signalOf(options);
    const pubSub = this.#view.shared.pubSub();
    const contact = tracer?.tracesCalls ? {} : undefined;
    const sent = pubSub.submit(request, readReceivers, timeoutOf(context, options), contact);
    const result = untilAborted(sent, signal);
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
    return this.#subscribe(0, this.#view.tenant.name(channel), listener, options);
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
    return this.#subscribe(FLAG_PATTERN, this.#view.tenant.pattern(pattern), listener, options);
  }

  #subscribe(
    flags: number,
    key: string,
    listener: MessageListener<never>,
    options: SubscribeOptions | undefined,
  ): Promise<Subscription> {
    return rejectOnThrow(() => {
      const target = { flags, key, timeoutMs: timeoutOf(this.#view.shared.context, options) };
      const own = this.#view.tenant.listener(listener);
      return this.#view.shared.pubSub().subscribe(target, this.#codec.decode, own, options);
    });
  }

  /** Like `Submitter.call`, but also invalidates pending `getOrSet` loads of the affected keys. */
  #write<T>(build: () => Request, read: ReadResult<T>, options?: CallOptions): Promise<T> {
    return rejectOnThrow(() => this.#submitter.submitWrite(build(), read, options));
  }

  async #batch<T>(batch: Batch<T>, options: CallOptions | undefined): Promise<T> {
    return batch.keys.length === 0 ? batch.result() : this.#submitter.submitBatch(batch, options);
  }
}

/** The keys with one prefix, as a typed view of a client. Create it with `namespace`. */
export class Namespace<V = unknown, In = V> extends Keyspace<V, NamespaceKey, In> {
  readonly #view: View;

  constructor(view: View) {
    super(view);
    this.#view = view;
  }

  /** The prefix of its keys, without the last colon. */
  get name(): string {
    return this.#view.name;
  }

  /**
   * Deletes the keys of the namespace and of those within it, and keeps the loads in progress from
   * being stored. It scans the database, so it is not atomic. `timeoutMs` applies to each page.
   */
  async clear(options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    await this.#view.shared.held.whenSent();
    const page: Uint8Array[] = [];
    const scan = { ...options, pageSize: CLEAR_PAGE_KEYS, everyCopy: true };
    for await (const names of scanPages(this.#view, scan, (bytes) => bytes, FLAG_WITH_LEASES)) {
      // The key that equals the prefix has no name in the namespace.
      for (const name of names) if (name.length > 0) page.push(name);
      if (page.length >= CLEAR_PAGE_KEYS) await this.delMany(page.splice(0), options);
    }
    await this.delMany(page, options);
  }
}
