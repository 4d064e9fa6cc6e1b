/**
 * Read-through caching for `getOrSet`, with request coalescing (as in Go's singleflight):
 * concurrent misses for a key share one load. A cache failure never fails the call, and the
 * dispatcher's circuit breaker keeps later calls from waiting for it.
 *
 * If this client writes the key during a load, the result may be stale, so it is not stored and
 * later callers start a new load. Each caller gets its own copy of the value, as it would from the
 * cache. Only callers whose serializers have the same format share a load.
 */

import type { Expiry, Key, SetOptions } from '../protocol/apiTypes.js';
import { checkOptions } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError, SerializerMismatchError } from '../protocol/errors.js';
import { checkKey, EXPIRY_OPTIONS, setRequest } from '../protocol/requestBuilders.js';
import { readText } from '../protocol/text.js';
import { checkValue, encodeValue, encodingOf } from '../protocol/value.js';
import type { Batch } from './batchCall.js';
import type { CallOptions } from './options.js';

/** Options of `getOrSet`: the expiry of a loaded value, and the call options. */
export type GetOrSetOptions = Expiry & CallOptions;

/** A load that takes this long may be hung, so the next caller starts another attempt. */
const LOAD_RETRY_MS = 30_000;

/** The map key for a cache key. A string and its UTF-8 bytes map to the same entry. */
function mapKeyOf(key: Key): string {
  if (typeof key === 'string') return key;
  const text = readText(key);
  // Valid string keys contain no lone surrogate, so this prefix cannot collide.
  return text.includes('\ufffd') ? `\ud800${key.join()}` : text;
}

const nameOf = (format: string, key: Key): string => `${format}\n${mapKeyOf(key)}`;

/** The client commands that a read-through uses. */
interface BackingCache {
  get(key: Key, options: CallOptions, codec: Codec): Promise<unknown>;
  /** `value` is a result of `Codec.encode`. */
  set(key: Key, value: unknown, options: SetOptions & CallOptions): Promise<boolean>;
}

/** A load in progress, shared by all callers for its key. */
interface PendingLoad {
  readonly codec: Codec;
  readonly value: Promise<unknown>;
  /** Adds an attempt; the first to finish settles `value`. */
  readonly race: (attempt: Promise<unknown>) => void;
  /** The monotonic time after which a caller starts another attempt. */
  retryAtMs: number;
  /** The key was written after the load started, or the load has finished. */
  stale: boolean;
  /** Copies the value for callers that joined the load. */
  copy?: (codec: Codec) => unknown;
}

/** The pending `getOrSet` loads of one client. */
export class ReadThrough {
  readonly #cache: BackingCache;
  readonly #monotonicMs: () => number;
  /** By `nameOf`. */
  readonly #loads = new Map<string, PendingLoad>();
  /** The formats of all codecs that have been used. */
  readonly #formats = new Set<string>();

  /** `cache.set` must not call `invalidate`. */
  constructor(cache: BackingCache, monotonicMs: () => number) {
    this.#monotonicMs = monotonicMs;
    this.#cache = cache;
  }

  /** Resolves to the cached value, or else to the result of `load`. Rejects if `load` fails. */
  async read(
    key: Key,
    load: () => unknown,
    codec: Codec,
    options: GetOrSetOptions = {},
  ): Promise<unknown> {
    checkOptions(options, EXPIRY_OPTIONS);
    if (typeof load !== 'function') {
      throw new InvalidArgumentError('the loader must be a function');
    }
    // Validates the key and expiry before the loader runs.
    setRequest(key, '', options, false);
    this.#formats.add(codec.format);
    const name = nameOf(codec.format, key);
    const existing = this.#loads.get(name);
    const pending = existing ?? this.#startLoad(name, codec);
    const nowMs = this.#monotonicMs();
    if (nowMs >= pending.retryAtMs) {
      pending.retryAtMs = nowMs + LOAD_RETRY_MS;
      pending.race(this.#read(pending, key, load, options));
    }
    if (existing === undefined) return pending.value;
    const value = await pending.value;
    pending.copy ??= copierOf(value, pending.codec);
    return pending.copy(codec);
  }

  #startLoad(name: string, codec: Codec): PendingLoad {
    let race: PendingLoad['race'] = () => {};
    const value = new Promise((resolve, reject) => {
      race = (attempt) => void attempt.then(resolve, reject);
    }).finally(() => {
      if (this.#loads.get(name) === pending) this.#forget(name);
    });
    const pending: PendingLoad = { codec, value, race, retryAtMs: 0, stale: false };
    this.#loads.set(name, pending);
    return pending;
  }

  async #read(
    pending: PendingLoad,
    key: Key,
    load: () => unknown,
    options: GetOrSetOptions,
  ): Promise<unknown> {
    const { ttl, expiresAt, ...call } = options;
    const found = await ignoreCacheFailure(this.#cache.get(key, call, pending.codec));
    if (found?.response !== undefined) return found.response;
    const value = await load();
    if (value === undefined) return value;
    const encoded = pending.codec.encode(value);
    if (found === undefined || pending.stale) {
      // The value is not stored, but whether it is refused must not depend on the cache's health.
      checkValue(encoded);
      return value;
    }
    // `ifAbsent` preserves a concurrently stored value.
    await ignoreCacheFailure(
      this.#cache.set(key, encoded, { ...call, ttl, expiresAt, ifAbsent: true }),
    );
    return value;
  }

  /** Invalidates the pending load of `key`, or all loads if it is undefined. */
  invalidate(key: Key | undefined): void {
    if (this.#loads.size === 0) return;
    const names =
      key === undefined
        ? [...this.#loads.keys()]
        : Array.from(this.#formats, (format) => nameOf(format, key));
    for (const name of names) this.#forget(name);
  }

  #forget(name: string): void {
    const pending = this.#loads.get(name);
    if (pending === undefined) return;
    pending.stale = true;
    this.#loads.delete(name);
  }

  /** Invalidates the loads of a batch's keys. Throws `InvalidArgumentError` for an invalid key. */
  invalidateMany(batch: Batch<unknown>): void {
    if (this.#loads.size === 0) return;
    for (let index = 0; index < batch.count; index++) this.invalidate(checkKey(batch.keyAt(index)));
  }
}

/** Returns a function that yields a fresh copy of `value`, as decoded from the cache. */
function copierOf(value: unknown, writer: Codec): (reader: Codec) => unknown {
  if (typeof value !== 'object' || value === null) return () => value;
  const encoded = writer.encode(value);
  const encoding = encodingOf(encoded);
  const bytes = encodeValue(encoded, encoding) as Uint8Array;
  return (reader) => reader.decode(bytes, 0, bytes.length, encoding);
}

/** Resolves to undefined if the call fails, unless the mistake is that of the caller. */
async function ignoreCacheFailure<T>(call: Promise<T>): Promise<{ response: T } | undefined> {
  try {
    return { response: await call };
  } catch (error) {
    if (error instanceof InvalidArgumentError || error instanceof SerializerMismatchError)
      throw error;
    return undefined;
  }
}
