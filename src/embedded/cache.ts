/** The synchronous API of the embedded (in-process) cache. */
import type { Runtime } from '../base/runtime.js';
import { Flights } from '../loading/flights.js';
import { UNREAD } from '../loading/freshness.js';
import type { BatchLoader } from '../loading/loadBatch.js';
import type { LoadContext, Loader } from '../loading/loadContext.js';
import type { GetOrSetOptions } from '../loading/options.js';
import type {
  Absent,
  Counter,
  DelOptions,
  DelResult,
  DelWithMetaOptions,
  IncrOptions,
  Key,
  Meta,
  ReadBack,
  ScanOptions,
  SetOptions,
  SetResult,
  SetWithMetaOptions,
  TouchOptions,
  Ttl,
} from '../protocol/apiTypes.js';
import { toArray, withDefaultTtl } from '../protocol/arguments.js';
import { type Codec, codecOf, DEFAULT_CODEC } from '../protocol/codec.js';
import type { Request } from '../protocol/request.js';
import {
  checkKey,
  clearRequest,
  delRequest,
  getRequest,
  incrRequest,
  metaRequest,
  negate,
  scanRequest,
  setRequest,
  touchRequest,
} from '../protocol/requestBuilders.js';
import { ResponseReader } from '../protocol/responseReader.js';
import {
  readApplied,
  readBigCounter,
  readCounter,
  readExists,
  readOk,
  readRawScanPage,
  readScanPage,
  readTtl,
  type ScanPage,
} from '../protocol/results.js';
import type { SerializerOption } from '../protocol/serializer.js';
import type { TypedValue } from '../protocol/typedValue.js';
import { encodeValue, encodingOf, PackedValue } from '../protocol/value.js';
import { ENCODING_RAW, FLAG_TTL } from '../protocol/wire.js';
import type { ArenaStats } from '../store/stats.js';
import { MISS, USE_EXECUTOR } from './directPath.js';
import type { LaneLease } from './laneLease.js';
import { Loads, type Read } from './loads.js';
import type { SyncExecutor } from './syncExecutor.js';

/** Options of `getOrSet`. The in-process cache has no tags, and nothing to wait for but loaders. */
export type LoadOptions = Omit<
  GetOrSetOptions,
  'tags' | 'timeoutMs' | 'level' | 'retryWrites' | 'nearCache'
>;

type With<Name extends keyof LoadOptions> = LoadOptions & Record<Name, number | string>;
type AsyncLoadOptions = With<'staleWhileRevalidate'> | With<'staleIfError'> | With<'hardTimeout'>;

/** The state that the views of one thread's cache share. */
export interface CacheSettings {
  readonly runtime: Runtime;
  /** The default of writes; undefined for no expiry. */
  readonly ttlMs: number | undefined;
}

/** Timers and other threads know only the lease, so they do not keep a cache alive. */
const droppedCaches = new FinalizationRegistry<LaneLease>((lease) => lease.drop());

/** The cache of each view and handle, which lives for as long as they do. */
export const cacheOf = new WeakMap<object, Cache>();

const countApplied = (results: readonly boolean[]): number =>
  results.filter((applied) => applied).length;

/**
 * An in-process cache, shared by all threads that attach to it. Only loaders can be async.
 *
 * Values are strings, bytes, JSON data, bigints, dates, maps, sets, regular expressions and typed
 * arrays, nested in any way. They are copied in and out, and anything else is refused. With a
 * serializer, values have its type `V`.
 *
 * Methods throw:
 * - `InvalidArgumentError` for an invalid key, value or option;
 * - `SerializerMismatchError` for a value that another serializer stored;
 * - `TooLargeError` or `NoSpaceError` for a value that does not fit;
 * - `BusyError` if other threads held all free memory for a second;
 * - `InternalError` if the store is corrupt, which also closes the cache;
 * - `ClosedError` once the cache is closed.
 *
 * A write that a stack overflow or a timeout of `node:vm` interrupts may or may not take effect.
 */
export class Cache<V = unknown> {
  readonly #lease: LaneLease;
  readonly #codec: Codec;
  readonly #settings: CacheSettings;
  readonly #defaults: { readonly ttl: number | undefined };
  readonly #flights: Flights;
  #loads: Loads | undefined;

  /** Given a cache, creates a view of it. */
  constructor(source: LaneLease | Cache, settings: CacheSettings, codec = DEFAULT_CODEC) {
    this.#settings = settings;
    this.#defaults = { ttl: settings.ttlMs };
    this.#codec = codec;
    this.#lease = source instanceof Cache ? source.#lease : source;
    this.#flights = source instanceof Cache ? source.#flights : new Flights(Infinity);
    if (source instanceof Cache) cacheOf.set(this, cacheOf.get(source) ?? source);
    else droppedCaches.register(this, source);
  }

  /**
   * Returns a view of this cache with another serializer. Closing either closes both. With `'raw'`,
   * values of any encoding are read and written as they are stored.
   */
  withSerializer(serializer: 'raw'): Cache<TypedValue>;
  withSerializer<T = unknown>(serializer: SerializerOption<T>): Cache<T>;
  withSerializer(serializer: SerializerOption | 'raw'): Cache {
    return new Cache(this, this.#settings, codecOf(serializer));
  }

  #withExecutor<T>(work: (executor: SyncExecutor) => T): T {
    const lease = this.#lease;
    const { executor } = lease.enter();
    try {
      const result = work(executor);
      lease.leave();
      return result;
    } catch (error) {
      lease.leave(error);
      throw lease.errorFor(error);
    }
  }

  #execute<T>(request: Request, read: Read<T>): T {
    const response = this.#withExecutor((executor) => executor.execute(request));
    // A serializer may use the cache, which overwrites the response.
    return read(this.#codec === DEFAULT_CODEC ? response : response.copy());
  }

  /** Returns the results in order. If some fail, the rest still run. Throws the first error. */
  #executeMany<T>(requests: readonly Request[], read: Read<T>): T[] {
    const results: T[] = new Array(requests.length);
    const errors: unknown[] = [];
    const response = new ResponseReader();
    let start = 0;
    do {
      const frame = this.#withExecutor((executor) => executor.executeFrame(requests, start));
      errors.push(...frame.errors.slice(0, 1));
      for (const message of frame.messages) {
        for (response.reset(message); response.next(); ) {
          try {
            results[response.id] = read(response);
          } catch (error) {
            errors.push(error);
          }
        }
      }
      start = frame.end;
    } while (start < requests.length);
    if (errors.length > 0) throw errors[0];
    return results;
  }

  /** Returns the value of `key`, or undefined on a miss. */
  get<T extends V = V>(key: Key): T | undefined {
    return this.#get(key, false) as T | undefined;
  }

  /** For a load, the result is that of `LoadTarget.getPlain`. */
  #get(key: Key, isForLoad: boolean): unknown {
    checkKey(key);
    const lease = this.#lease;
    const { direct } = lease.enter();
    let length = USE_EXECUTOR;
    try {
      if (direct !== undefined) length = direct.find(key);
    } catch (error) {
      lease.leave(error);
      throw lease.errorFor(error);
    }
    lease.leave();
    if (length === MISS) return undefined;
    if (direct === undefined || length === USE_EXECUTOR)
      return isForLoad ? UNREAD : this.#execute(getRequest(key, false), this.#codec.readGet);
    if (!isForLoad) return direct.value(length, this.#codec.decode);
    try {
      return direct.hasStalePeriod ? UNREAD : direct.value(length, this.#codec.decode);
    } catch {
      return undefined;
    }
  }

  /** Returns whether `key` exists, without copying its value. Counts as a read of the key. */
  has(key: Key): boolean {
    return this.#execute(metaRequest(key), readExists);
  }

  /**
   * Returns the remaining TTL of `key` in milliseconds: `Infinity` if it does not expire, and
   * undefined if it is absent. Counts as a read of the key.
   */
  ttl(key: Key): number | undefined {
    return this.#execute(metaRequest(key), readTtl);
  }

  /** Returns `{ value, version, ttlMs }`, or undefined on a miss. */
  getWithMeta<T extends V = V>(key: Key): Meta<T> | undefined {
    return this.#execute(getRequest(key, true), this.#codec.readGetWithMeta<T>);
  }

  /**
   * Read-through get: on a miss, calls `load` and returns its result, storing it if it fits and is
   * not undefined. A write or delete of the key during the load keeps it from being stored. Several
   * threads may load a key concurrently; the first write wins.
   *
   * If `load` returns a promise, await the result, which is that of the client's `getOrSet`: the
   * calls of a thread share one load, and get a promise while it is pending. It is always a promise
   * for an `async` function, and with `staleWhileRevalidate`, `staleIfError` or `hardTimeout`.
   */
  getOrSet<T extends V | undefined, Own = V>(
    key: Key,
    load: Loader<T>,
    options: AsyncLoadOptions,
  ): Promise<ReadBack<Own, T>>;
  getOrSet<T extends V | undefined, Own = V>(
    key: Key,
    load: (context: LoadContext) => PromiseLike<T>,
    options?: LoadOptions,
  ): ReadBack<Own, T> | Promise<ReadBack<Own, T>>;
  getOrSet<T extends V | undefined, Own = V>(
    key: Key,
    load: (context: LoadContext) => T,
    options?: Pick<LoadOptions, 'ttl' | 'expiresAt' | 'jitter'>,
  ): ReadBack<Own, T>;
  getOrSet(key: Key, load: Loader, options?: LoadOptions): unknown {
    return this.#openLoads().getOrSet(key, load, withDefaultTtl(options, this.#defaults));
  }

  /** Like the client's `getOrSetMany`: calls `loadMissing` once, with the keys that it needs. */
  getOrSetMany<T extends V | undefined, Q extends Key = Key, Own = V>(
    keys: Iterable<Q>,
    loadMissing: BatchLoader<Q, T>,
    options?: LoadOptions,
  ): Promise<(ReadBack<Own, T> | undefined)[]> {
    const all = withDefaultTtl(options, this.#defaults);
    const values = this.#openLoads().getOrSetMany(keys, loadMissing, all);
    return values as Promise<(ReadBack<Own, T> | undefined)[]>;
  }

  #openLoads(): Loads {
    this.#loads ??= new Loads(
      {
        codec: this.#codec,
        getPlain: (key) => this.#get(key, true),
        execute: (request, read) => this.#execute(request, read),
        isClosed: () => this.#lease.isClosed,
      },
      this.#settings.runtime,
      this.#flights,
    );
    return this.#loads;
  }

  /**
   * Stores a value, by default with the cache's `ttl`. Returns false if `ifAbsent`, `ifPresent` or
   * `ifVersion` was not met.
   */
  set(key: Key, value: V, options?: SetOptions): boolean {
    const encodable = this.#codec.encode(value);
    if (options !== undefined)
      return this.#setWith(
        key,
        setRequest(key, encodable, withDefaultTtl(options, this.#defaults)),
      );
    // Building a request would take a tenth of the call.
    checkKey(key);
    const encoding = encodingOf(encodable);
    const data = encodeValue(encodable, encoding);
    if (this.#setDirect(key, data, encoding, this.#defaults.ttl ?? 0)) return true;
    const encoded = typeof data === 'string' ? data : new PackedValue(data, encoding);
    return this.#execute(setRequest(key, encoded, this.#defaults), readApplied);
  }

  #setWith(key: Key, request: Request): boolean {
    const { flags = 0, value = '', encoding = ENCODING_RAW, ttlMs = 0 } = request;
    if ((flags & ~FLAG_TTL) === 0 && this.#setDirect(key, value, encoding, ttlMs)) return true;
    return this.#execute(request, readApplied);
  }

  #setDirect(key: Key, value: string | Uint8Array, encoding: number, ttlMs: number): boolean {
    const lease = this.#lease;
    const { direct } = lease.enter();
    let isStored = false;
    try {
      if (direct !== undefined) isStored = direct.set(key, value, encoding, ttlMs);
    } catch (error) {
      lease.leave(error);
      throw lease.errorFor(error);
    }
    lease.leave();
    return isStored;
  }

  /** Like `set`, but returns `{ stored, reason, version, ttlMs, old }`. */
  setWithMeta<T extends V = V>(key: Key, value: V, options?: SetWithMetaOptions): SetResult<T> {
    const request = setRequest(
      key,
      this.#codec.encode(value),
      withDefaultTtl(options, this.#defaults),
      true,
    );
    return this.#execute(request, this.#codec.readSetWithMeta<T>);
  }

  /** Deletes a key. Returns false if it was absent or `ifVersion` did not match. */
  del(key: Key, options?: DelOptions): boolean {
    const request = delRequest(key, options);
    this.#flights.invalidate(key);
    return this.#execute(request, readApplied);
  }

  /** Like `del`, but returns `{ deleted, reason, version, old }`. */
  delWithMeta<T extends V = V>(key: Key, options?: DelWithMetaOptions): DelResult<T> {
    return this.#execute(delRequest(key, options, true), this.#codec.readDelWithMeta<T>);
  }

  /**
   * Sets the expiry of a key to a TTL (milliseconds or a string such as `'10m'`), a `Date`, or
   * `'never'`. Returns false if the key is absent or `ifVersion` did not match.
   */
  touch(key: Key, ttl: Ttl | Date, options?: TouchOptions): boolean {
    return this.#execute(touchRequest(key, ttl, options), readApplied);
  }

  /**
   * Atomically adds `delta` (default 1) to a signed 64-bit counter and returns the new value, as a
   * bigint if `delta` is one. An absent counter starts at `initial` (default 0); expiry options
   * apply only then. Throws `NotANumberError`, `CounterOverflowError` or `UnsafeIntegerError`.
   */
  incr<D extends number | bigint = number, P extends boolean = false>(
    key: Key,
    delta?: D,
    options?: IncrOptions<P>,
  ): Counter<D> | Absent<P> {
    const read: Read<unknown> = typeof delta === 'bigint' ? readBigCounter : readCounter;
    return this.#execute(
      incrRequest(key, delta ?? 1, withDefaultTtl(options, this.#defaults)),
      read,
    ) as Counter<D> | Absent<P>;
  }

  /** Like `incr`, but subtracts `delta`. */
  decr<D extends number | bigint = number, P extends boolean = false>(
    key: Key,
    delta?: D,
    options?: IncrOptions<P>,
  ): Counter<D> | Absent<P> {
    return this.incr(key, negate(delta ?? 1) as D, options);
  }

  /** Returns the values of `keys` in the same order, with undefined for each miss. */
  getMany<T extends V = V>(keys: Iterable<Key>): (T | undefined)[] {
    const requests = toArray(keys).map((key) => getRequest(key, false));
    return this.#executeMany(requests, this.#codec.readGet<T>);
  }

  /**
   * Stores `[key, value]` pairs, such as a `Map`, with the same options, and returns the number
   * stored. Not atomic: if a write fails, the others still run and the first error is thrown.
   */
  setMany(entries: Iterable<readonly [Key, V]>, options?: SetOptions): number {
    const all = withDefaultTtl(options, this.#defaults);
    const requests = toArray(entries).map(([key, value]) =>
      setRequest(key, this.#codec.encode(value), all),
    );
    return countApplied(this.#executeMany(requests, readApplied));
  }

  /** Deletes many keys, not atomically. Returns the number deleted. */
  delMany(keys: Iterable<Key>, options?: DelOptions): number {
    const requests = toArray(keys).map((key) => delRequest(key, options));
    return countApplied(this.#executeMany(requests, readApplied));
  }

  /**
   * Iterates over keys as strings, in no particular order. A key that exists throughout the scan is
   * returned at least once; one added or deleted meanwhile may be. Duplicates are possible.
   */
  scan(options?: ScanOptions): Generator<string, void, void> {
    return this.#scan(options, readScanPage);
  }

  /** Like `scan`, but yields keys as bytes. */
  scanBytes(options?: ScanOptions): Generator<Uint8Array, void, void> {
    return this.#scan(options, readRawScanPage);
  }

  *#scan<K>(options: ScanOptions | undefined, read: Read<ScanPage<K>>): Generator<K, void, void> {
    let page = this.#execute(scanRequest(options, undefined), read);
    yield* page.keys;
    while (page.cursor !== 0n) {
      page = this.#execute(scanRequest(options, page.cursor), read);
      yield* page.keys;
    }
  }

  /** Deletes all keys. */
  clear(): void {
    this.#flights.invalidate(undefined);
    this.#execute(clearRequest(), readOk);
  }

  /** Returns counters summed over all threads since creation, and current item and memory usage. */
  stats(): ArenaStats {
    return this.#lease.store.stats();
  }

  /**
   * Detaches this thread, and frees the memory if it is the last. After the creating thread has
   * closed the cache, no other can attach. Loads in progress store nothing, and no other thread
   * waits for them. Safe to call more than once.
   */
  close(): void {
    void this.#flights.leases.close();
    this.#lease.close();
  }

  /** Supports `using`: closes the cache at the end of the block. */
  [Symbol.dispose](): void {
    this.close();
  }
}
