/**
 * Request coalescing for `getOrSet` (as in Go's singleflight): the concurrent calls of one client
 * for a key share one attempt (`cacheAside.ts`), which coordinates with other clients.
 *
 * A caller takes a result only if the read or load behind it began after the call did. An older one
 * may predate a write that the caller knows to be complete, through any client. Such a caller waits
 * for the attempt to end or to be voided, and then shares a second one, which is usually a hit.
 *
 * Each caller gets its own copy of the value, as it would from the cache.
 */

import { withResolvers } from '../base/promises.js';
import type { Key } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { encodeValue, encodingOf } from '../protocol/value.js';
import { CacheAside, type CacheAsideDeps, type Load, type Outcome } from './cacheAside.js';
import { type GetOrSetOptions, type Loader, loadPolicyOf } from './getOrSetOptions.js';
import { mapKeyOf } from './mapKey.js';
import type { TraceMessage } from './tracing.js';

const loadIdOf = (variant: string, key: Key): string => `${variant}\n${mapKeyOf(key)}`;

/** An attempt in progress, shared by all callers for its key. */
interface PendingLoad {
  readonly codec: Codec;
  readonly attempt: CacheAside;
  readonly outcome: Promise<Outcome>;
  /** Resolves when the attempt has ended or its load is void. */
  readonly ended: Promise<Pick<Outcome, 'lastCall' | 'isHit'>>;
  /** Copies the value for callers that joined the load. */
  copy?: (codec: Codec) => unknown;
}

/** The pending `getOrSet` loads of one client. */
export class ReadThrough {
  readonly #deps: CacheAsideDeps;
  /** By `loadIdOf`. */
  readonly #loads = new Map<string, PendingLoad>();
  /** The combinations of format and read options in use. Only equal ones share an attempt. */
  readonly #variants = new Set<string>();
  /** Calls are numbered in the order in which they begin. */
  #lastCall = 0;

  /** The writes of `deps` must not call `invalidate`. */
  constructor(deps: Omit<CacheAsideDeps, 'lastCall'>) {
    this.#deps = { ...deps, lastCall: () => this.#lastCall };
  }

  /** Resolves to the cached value, or else to the result of `load`. Rejects if `load` fails. */
  async read(
    key: Key,
    load: Loader,
    codec: Codec,
    options: GetOrSetOptions = {},
    trace?: TraceMessage,
  ): Promise<unknown> {
    let policy = loadPolicyOf(key, options);
    if (typeof load !== 'function') {
      throw new InvalidArgumentError('the loader must be a function');
    }
    const variant = `${codec.format}\n${options.level} ${options.nearCache !== false}`;
    this.#variants.add(variant);
    const id = loadIdOf(variant, key);
    // The caller may reuse its buffer while the load is pending.
    const ownKey = typeof key === 'string' ? key : Uint8Array.from(key);
    const call = ++this.#lastCall;
    while (true) {
      const existing = this.#loads.get(id);
      const pending = existing ?? this.#start(id, { key: ownKey, codec, policy, load });
      const { lastCall, isHit } = await pending.ended;
      // A caller that has waited for a load had no hit, even if its second attempt is one.
      if (trace && (trace.found ?? 'hit') === 'hit') trace.found = pending.attempt.found;
      if (call > lastCall) {
        // A near cache may not know yet that a tag of the loaded value was invalidated.
        if (!isHit) policy = { ...policy, call: { ...policy.call, nearCache: false } };
        continue;
      }
      const outcome = await pending.outcome;
      if ('error' in outcome) throw outcome.error;
      if (existing === undefined) return outcome.value;
      pending.copy ??= copierOf(outcome.value, pending.codec);
      return pending.copy(codec);
    }
  }

  #start(id: string, load: Load): PendingLoad {
    const { promise: ended, resolve } = withResolvers<Awaited<PendingLoad['ended']>>();
    const end: typeof resolve = (result) => {
      if (this.#loads.get(id) === pending) this.#loads.delete(id);
      resolve(result);
    };
    const attempt = new CacheAside(this.#deps, load, (lastCall) => end({ lastCall }));
    const outcome = attempt.run();
    const pending = { codec: load.codec, attempt, outcome, ended };
    void outcome.then(end);
    this.#loads.set(id, pending);
    return pending;
  }

  /** Spares later callers the wait for the pending load of `key`, or of any if it is undefined. */
  invalidate(key: Key | undefined): void {
    if (this.#loads.size === 0) return;
    if (key === undefined) this.#loads.clear();
    else for (const variant of this.#variants) this.#loads.delete(loadIdOf(variant, key));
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
