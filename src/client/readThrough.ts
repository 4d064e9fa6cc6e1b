/**
 * Request coalescing for `getOrSet` (as in Go's singleflight): the concurrent calls of one client
 * for a key share one attempt (`cacheAside.ts`), which coordinates with other clients.
 *
 * If this client writes the key during a load, later callers start a new one. Each caller gets its
 * own copy of the value, as it would from the cache. Only callers whose serializers have the same
 * format share a load.
 */

import type { Timer } from '../base/timers.js';
import type { Key } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { checkKey } from '../protocol/requestBuilders.js';
import { readText } from '../protocol/text.js';
import { encodeValue, encodingOf } from '../protocol/value.js';
import type { Batch } from './batchCall.js';
import { CacheAside, type CacheAsideDeps, type Load } from './cacheAside.js';
import { type GetOrSetOptions, loadPolicyOf } from './getOrSetOptions.js';

/** The map key for a cache key. A string and its UTF-8 bytes map to the same entry. */
function mapKeyOf(key: Key): string {
  if (typeof key === 'string') return key;
  const text = readText(key);
  // Valid string keys contain no lone surrogate, so this prefix cannot collide.
  return text.includes('\ufffd') ? `\ud800${key.join()}` : text;
}

const loadIdOf = (format: string, key: Key): string => `${format}\n${mapKeyOf(key)}`;

/** A load in progress, shared by all callers for its key. */
class PendingLoad {
  readonly codec: Codec;
  readonly value: Promise<unknown>;
  /** Copies the value for callers that joined the load. */
  copy: ((codec: Codec) => unknown) | undefined;
  readonly #deps: CacheAsideDeps;
  /** Adds an attempt; the first to finish settles `value`. */
  #race: (attempt: Promise<unknown>) => void = () => {};
  /** Whether an attempt is running whose loader has not exceeded the lease time. */
  #hasActiveAttempt = false;
  #isSettled = false;
  /** The callers whose loaders have not run. The latest takes over from a loader that hangs. */
  readonly #waiting: Load[] = [];
  #timer: Timer | undefined;

  constructor(deps: CacheAsideDeps, codec: Codec, onSettled: () => void) {
    this.#deps = deps;
    this.codec = codec;
    this.value = new Promise((resolve, reject) => {
      this.#race = (attempt) => void attempt.then(resolve, reject);
    }).finally(() => {
      this.#isSettled = true;
      this.#timer?.cancel();
      onSettled();
    });
  }

  join(load: Load): void {
    if (this.#hasActiveAttempt) this.#waiting.push(load);
    else this.#attempt(load);
  }

  #attempt(load: Load): void {
    this.#hasActiveAttempt = true;
    const onLoad = (): void => this.#limitLoader(load.policy.leaseMs);
    this.#race(new CacheAside(this.#deps, load, onLoad).run());
  }

  #limitLoader(leaseMs: number): void {
    if (this.#isSettled) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.timers.after(leaseMs, () => {
      this.#hasActiveAttempt = false;
      const next = this.#waiting.pop();
      if (next !== undefined) this.#attempt(next);
    });
  }
}

/** The pending `getOrSet` loads of one client. */
export class ReadThrough {
  readonly #deps: CacheAsideDeps;
  /** By `loadIdOf`. */
  readonly #loads = new Map<string, PendingLoad>();
  /** The formats of all codecs that have been used. */
  readonly #formats = new Set<string>();

  /** The writes of `deps` must not call `invalidate`. */
  constructor(deps: CacheAsideDeps) {
    this.#deps = deps;
  }

  /** Resolves to the cached value, or else to the result of `load`. Rejects if `load` fails. */
  async read(
    key: Key,
    load: () => unknown,
    codec: Codec,
    options: GetOrSetOptions = {},
  ): Promise<unknown> {
    const policy = loadPolicyOf(key, options);
    if (typeof load !== 'function') {
      throw new InvalidArgumentError('the loader must be a function');
    }
    this.#formats.add(codec.format);
    const id = loadIdOf(codec.format, key);
    const existing = this.#loads.get(id);
    const pending = existing ?? this.#startLoad(id, codec);
    // The caller may reuse its buffer while the load is pending.
    const ownKey = typeof key === 'string' ? key : Uint8Array.from(key);
    pending.join({ key: ownKey, codec, policy, load });
    if (existing === undefined) return pending.value;
    const value = await pending.value;
    pending.copy ??= copierOf(value, pending.codec);
    return pending.copy(codec);
  }

  #startLoad(id: string, codec: Codec): PendingLoad {
    const pending = new PendingLoad(this.#deps, codec, () => {
      if (this.#loads.get(id) === pending) this.#loads.delete(id);
    });
    this.#loads.set(id, pending);
    return pending;
  }

  /** Keeps later callers from joining the pending load of `key`, or any if it is undefined. */
  invalidate(key: Key | undefined): void {
    if (this.#loads.size === 0) return;
    if (key === undefined) this.#loads.clear();
    else for (const format of this.#formats) this.#loads.delete(loadIdOf(format, key));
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
