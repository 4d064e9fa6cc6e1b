/** A loader's argument: a signal, and the means to decide how its value is stored. */
import { type Clock, isDate } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { Expiry, Key, Ttl } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { parseTtl, setRequest } from '../protocol/requestBuilders.js';
import { checkTags } from '../protocol/taggedEntry.js';
import type { StoredValue } from '../protocol/typedValue.js';
import { encodeValue, encodingOf, PackedValue } from '../protocol/value.js';
import { MAX_TTL_MS } from '../protocol/wire.js';
import type { LoadPolicy } from './options.js';

/** Decides how one loaded value is stored. The functions throw `InvalidArgumentError`. */
export interface EntryControls {
  /** Replaces the call's expiry. A TTL of 0 or less, or a date in the past, is like `skip`. */
  readonly setTtl: (ttl: Ttl | Date) => void;
  /** Adds to the call's tags. An invalidation of one since the load began voids the value. */
  readonly addTags: (tags: readonly string[]) => void;
  /** The value goes only to this loader's caller. A stale one that it was to replace is deleted. */
  readonly skip: () => void;
}

/** The argument of a loader. It may be destructured. */
export interface LoadContext extends EntryControls {
  /** Aborts at the `hardTimeout`. */
  readonly signal: AbortSignal;
}

/** Computes the value of a `getOrSet`. */
export type Loader<T = unknown> = (context: LoadContext) => T | PromiseLike<T>;

export function throwNoTags(): never {
  throw new InvalidArgumentError('this cache has no tags');
}

/** A loader's value in the form in which it is stored. A string needs no encoding yet. */
export type Loaded = string | StoredValue;

/** A miss gives what a hit would. */
export const decodeLoaded = (loaded: Loaded | undefined, codec: Codec): unknown =>
  typeof loaded === 'object' ? codec.decodeStored(loaded) : loaded;

/** One run of a loader. Its signal and functions are created only if the loader asks for them. */
export class LoaderRun implements LoadContext {
  /** Those of the call, followed by those of the loader. Undefined if the cache has no tags. */
  tags: readonly string[] | undefined;
  isSkipped = false;
  /** When the run began, on the monotonic clock. */
  readonly startMs: number;
  readonly #clock: Clock;
  #controller: AbortController | undefined;
  /** The loader's choice, if it has made one: a TTL, which may be Infinity, or a Unix time. */
  #ttlMs: number | undefined;
  #dateMs: number | undefined;

  constructor(clock: Clock, tags: readonly string[] | undefined) {
    this.#clock = clock;
    this.tags = tags;
    this.startMs = clock.monotonicMs();
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    return this.#controller.signal;
  }

  abort(reason: Error): void {
    this.#controller ??= new AbortController();
    this.#controller.abort(reason);
  }

  get setTtl(): EntryControls['setTtl'] {
    return (ttl) => {
      const duration = isDate(ttl) ? ttl.getTime() - this.#clock.nowMs() : ttl;
      if (typeof duration === 'number' && duration <= 0) this.isSkipped = true;
      else this.#ttlMs = parseTtl(duration) ?? Number.POSITIVE_INFINITY;
      this.#dateMs = isDate(ttl) ? ttl.getTime() : undefined;
    };
  }

  get addTags(): EntryControls['addTags'] {
    return (tags) => {
      this.tags = checkTags([...(this.tags ?? throwNoTags()), ...checkTags(tags)]);
    };
  }

  get skip(): EntryControls['skip'] {
    return () => {
      this.isSkipped = true;
    };
  }

  /** Encodes the loader's value. Throws `InvalidArgumentError` if the codec refuses it. */
  finish(value: unknown, codec: Codec): Loaded | undefined {
    if (this.#dateMs !== undefined && this.#dateMs <= this.#clock.nowMs()) this.isSkipped = true;
    if (value === undefined) return undefined;
    const prepared = codec.encode(value);
    const encoding = encodingOf(prepared);
    const encoded = encodeValue(prepared, encoding);
    return typeof encoded === 'string' ? encoded : { value: encoded, encoding };
  }

  /** The stale period that the entry must record. */
  staleMs(policy: LoadPolicy): number {
    return this.#ttlMs === Number.POSITIVE_INFINITY ? 0 : policy.staleMs;
  }

  /** The write of the plain value, with the expiry that the call and the loader have chosen. */
  setRequest(key: Key, loaded: Loaded, policy: LoadPolicy, random: Random, ifVersion?: bigint) {
    const { ttl, expiresAt } = this.#expiry(policy, random);
    const value =
      typeof loaded === 'string' ? loaded : new PackedValue(loaded.value, loaded.encoding);
    return setRequest(key, value, { ttl, expiresAt, ifVersion });
  }

  #expiry(policy: LoadPolicy, random: Random): Expiry {
    if (this.#dateMs !== undefined) return { expiresAt: this.#dateMs + policy.staleMs };
    const ttlMs = this.#ttlMs ?? policy.ttlMs;
    if (ttlMs === undefined) return { expiresAt: policy.expiresAt };
    if (ttlMs === Number.POSITIVE_INFINITY) return {};
    const share = policy.jitter === 0 ? 1 : 1 - policy.jitter * random.fraction();
    return { ttl: Math.min(Math.ceil(ttlMs * share) + policy.staleMs, MAX_TTL_MS) };
  }
}
