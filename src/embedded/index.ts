/**
 * The embedded (in-process) cache: `createCache` creates one, and `attachCache` shares it with
 * worker threads.
 *
 *   const cache = createCache({ memory: '256mb' });
 *   new Worker(file, { workerData: cache.handle() });
 *
 *   const cache = attachCache(workerData);        // in the worker
 *
 * All threads operate directly on shared memory, without message passing. The creating thread
 * removes expired items, so it should outlive the others and not block its event loop for long.
 */

import { type Clock, systemClock } from '../base/clock.js';
import { InputError } from '../base/errors.js';
import { type Random, systemRandom } from '../base/random.js';
import type { Runtime } from '../base/runtime.js';
import { parseSize } from '../base/sizes.js';
import { systemTimers, type Timers } from '../base/timers.js';
import type { Policy } from '../config/config.js';
import type { Ttl } from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { type Codec, codecOf } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { parseTtl } from '../protocol/requestBuilders.js';
import type { SerializerOption } from '../protocol/serializer.js';
import { Store } from '../store/store.js';
import { Cache, type CacheSettings, cacheOf } from './cache.js';
import type { CacheHandle } from './handle.js';
import { Host } from './host.js';
import { LaneLease } from './laneLease.js';

export type { BatchLoadContext, BatchLoader } from '../loading/loadBatch.js';
export type { LoadContext, Loader } from '../loading/loadContext.js';
export type * from '../protocol/apiTypes.js';
export * from '../protocol/errors.js';
export type * from '../protocol/serializer.js';
export type { TypedValue, ValueEncoding } from '../protocol/typedValue.js';
export type { ArenaStats as CacheStats } from '../store/stats.js';
export { Cache, type LoadOptions } from './cache.js';
export type { CacheHandle } from './handle.js';

const MEMORY_DEFAULT = '64mb';
const MAX_THREADS_DEFAULT = 8;

/** Options of `createCache`. */
export interface CacheOptions<V = unknown> {
  /** Memory for items and the index: bytes, or a string such as `'256mb'`. Default: 64 MiB. */
  readonly memory?: number | string | undefined;
  /** Number of arenas that the memory is split into. Default: the minimum, one below 4 GiB. */
  readonly arenas?: number | undefined;
  /** The eviction policy. Default: `'s3fifo'`. */
  readonly policy?: Policy | undefined;
  /** Maximum number of items. Default: limited only by memory. */
  readonly maxItems?: number | undefined;
  /** Typical size of a key and its value plus 35, which sizes the hash table. Default: 208. */
  readonly itemSize?: number | string | undefined;
  /** Maximum threads attached at once, including this one, from 1 to 64. Default: 8. */
  readonly maxThreads?: number | undefined;
  /** Maximum value size: bytes, or a string such as `'1mb'`. Default: 16 MiB. */
  readonly maxValue?: number | string | undefined;
  /** The TTL of every write that sets no expiry itself, on all threads. Default: none. */
  readonly ttl?: Ttl | undefined;
  /** How this thread encodes values; others use `withSerializer`. Default: `'msgpack'`. */
  readonly serializer?: SerializerOption<V> | undefined;
}

/** Overrides for the clock, timers and random source, for tests. */
export interface CacheRuntime {
  readonly clock?: Clock | undefined;
  readonly timers?: Timers | undefined;
  readonly random?: Random | undefined;
}

/** The cache as seen by the thread that created it, which can share it with other threads. */
export class SharedCache<V = unknown> extends Cache<V> {
  readonly #host: Host;
  readonly #ttlMs: number | undefined;

  constructor(host: Host, settings: CacheSettings, codec?: Codec) {
    super(host, settings, codec);
    this.#ttlMs = settings.ttlMs;
    this.#host = host;
  }

  /**
   * Returns a handle with which any number of threads can call `attachCache`. Throws `ClosedError`
   * if the cache is closed.
   */
  handle(): CacheHandle {
    const handle = { ...this.#host.share(), ttlMs: this.#ttlMs };
    cacheOf.set(handle, this);
    return handle;
  }
}

const OPTION_NAMES = optionNames<CacheOptions>({
  memory: true,
  arenas: true,
  policy: true,
  maxItems: true,
  itemSize: true,
  maxThreads: true,
  maxValue: true,
  ttl: true,
  serializer: true,
});

/** Reports the store's configuration errors as `InvalidArgumentError`. */
function createStore(options: CacheOptions, random: Random): Store {
  try {
    return Store.create({
      memoryBytes: parseSize(options.memory ?? MEMORY_DEFAULT),
      arenas: options.arenas,
      lanes: options.maxThreads ?? MAX_THREADS_DEFAULT,
      policy: options.policy,
      maxItems: options.maxItems,
      itemBytes: options.itemSize === undefined ? undefined : parseSize(options.itemSize),
      maxValueBytes: options.maxValue === undefined ? undefined : parseSize(options.maxValue),
      random,
    });
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new InvalidArgumentError(error.message, { cause: error });
  }
}

function runtimeOf({
  clock = systemClock,
  timers = systemTimers,
  random = systemRandom,
}: CacheRuntime): Runtime {
  return { clock, timers, random };
}

/** Creates an in-process cache. Throws `InvalidArgumentError` for unknown or invalid options. */
export function createCache<V = unknown>(
  options: CacheOptions<V> = {},
  runtime: CacheRuntime = {},
): SharedCache<V> {
  checkOptions(options, OPTION_NAMES);
  const codec = codecOf(options.serializer ?? 'msgpack');
  const settings = { runtime: runtimeOf(runtime), ttlMs: parseTtl(options.ttl ?? 'never') };
  const { clock, timers, random } = settings.runtime;
  const store = createStore(options, random);
  return new SharedCache(new Host(store.handle, clock, timers), settings, codec);
}

/**
 * Attaches this thread to the cache of `handle`. Throws `ClosedError` if `maxThreads` threads are
 * already attached, or if the creating thread has closed the cache.
 */
export function attachCache(handle: CacheHandle, runtime: CacheRuntime = {}): Cache {
  const own = runtimeOf(runtime);
  return new Cache(new LaneLease(handle, own.clock), { runtime: own, ttlMs: handle.ttlMs });
}
