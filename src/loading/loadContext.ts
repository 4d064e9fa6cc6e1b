/** A loader's argument: a signal, and the means to decide how its value is stored. */
import type { Clock } from '../base/clock.js';
import type { Ttl } from '../protocol/apiTypes.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { parseTtl } from '../protocol/requestBuilders.js';
import { checkTags } from '../protocol/taggedEntry.js';

/** Decides how one loaded value is stored. The functions throw `InvalidArgumentError`. */
export interface EntryControls {
  /** Replaces the call's expiry. A TTL of 0 or less, or a date in the past, is like `skip`. */
  readonly setTtl: (ttl: Ttl | Date) => void;
  /** Adds to the call's tags. An invalidation of one since the load began voids the value. */
  readonly addTags: (tags: readonly string[]) => void;
  /** The value is returned, but not stored. A stale value that it was to replace is deleted. */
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

/** One run of a loader. Its signal and functions are created only if the loader asks for them. */
export class LoaderRun implements LoadContext {
  /** Infinity for no expiry; undefined unless the loader has set one. */
  ttlMs: number | undefined;
  /** Those of the call, followed by those of the loader. Undefined if the cache has no tags. */
  tags: readonly string[] | undefined;
  isSkipped = false;
  /** When the run began, on the monotonic clock. */
  readonly startMs: number;
  readonly #clock: Clock;
  #controller: AbortController | undefined;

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
      const duration = ttl instanceof Date ? ttl.getTime() - this.#clock.nowMs() : ttl;
      if (typeof duration === 'number' && duration <= 0) this.isSkipped = true;
      else this.ttlMs = parseTtl(duration) ?? Number.POSITIVE_INFINITY;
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
}
