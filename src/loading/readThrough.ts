/**
 * Request coalescing for `getOrSet` (as in Go's singleflight): the concurrent calls of one client
 * for a key share one attempt (`cacheAside.ts`), which coordinates with other clients.
 *
 * A caller takes a result only if the read or load behind it began after the call did. An older one
 * may predate a write that the caller knows to be complete, through any client. Such a caller waits
 * for the attempt to end or to be voided, and then shares a second one, which is usually a hit.
 *
 * Each caller decodes the value for itself, so it gets its own copy, and the same on a miss as on a
 * hit.
 */

import { untilAborted } from '../base/abort.js';
import { ChurnMap } from '../base/churnMap.js';
import { withResolvers } from '../base/promises.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf, toArray } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { checkKey } from '../protocol/requestBuilders.js';
import { CacheAside, type CacheAsideDeps, type Load, type Outcome } from './cacheAside.js';
import type { Found } from './counters.js';
import { type BatchLoader, LoadBatch } from './loadBatch.js';
import { type Loader, throwNoTags } from './loadContext.js';
import { MissPredictor } from './missPredictor.js';
import { type GetOrSetOptions, type LoadPolicy, loadPolicyOf } from './options.js';

/** Each key has requests of its own, and with a few tags these must fit the call queue. */
const MAX_BATCH_KEYS = 10_000;

/** An attempt in progress, shared by all callers for its key. */
interface Flight {
  readonly attempt: CacheAside;
  readonly outcome: Promise<Outcome>;
  /** Resolves to the outcome, or earlier if the attempt's load is void. */
  readonly ended: Promise<Outcome | Pick<Outcome, 'lastCall' | 'isHit'>>;
}

/** The attempts in progress of one client, with all of its views. */
export class Flights {
  /** Calls are numbered in the order in which they begin. */
  lastCall = 0;
  /** By the way of reading, and then by `mapKeyOf`. Only equal reads share an attempt. */
  readonly #variants = new Map<string, ChurnMap<string, Flight>>();

  of(variant: string): ChurnMap<string, Flight> {
    const known = this.#variants.get(variant);
    if (known !== undefined) return known;
    const flights = new ChurnMap<string, Flight>();
    this.#variants.set(variant, flights);
    return flights;
  }

  /** Spares later callers the wait for the pending load of `key`, or of any if it is undefined. */
  invalidate(key: Key | undefined): void {
    if (this.#variants.size === 0) return;
    for (const flights of this.#variants.values()) {
      if (flights.size === 0) continue;
      if (key === undefined) flights.clear();
      else flights.delete(mapKeyOf(key));
    }
  }
}

/** The caller may reuse its buffer while the load is pending. */
export const ownKey = (key: Key): Key =>
  typeof checkKey(key) === 'string' ? key : Uint8Array.from(key as Uint8Array);

function bypassNearCache(load: Load): Load {
  const { policy } = load;
  if (policy.call.nearCache === false) return load;
  return { ...load, policy: { ...policy, call: { ...policy.call, nearCache: false } } };
}

/** The `getOrSet` and `getOrSetMany` of one view. They reject, and never throw. */
export class ReadThrough {
  readonly #deps: CacheAsideDeps;
  readonly #flights: Flights;
  readonly #scope: string;
  /** The flights of the last way of reading, which saves most calls the making of its name. */
  #last:
    | (Pick<Load, 'codec' | 'policy'> & { readonly flights: ChurnMap<string, Flight> })
    | undefined;

  /**
   * The writes of `deps` must not call `flights.invalidate`. Views share attempts if they have the
   * same `scope`, which names whatever else makes their reads differ, such as the database.
   */
  constructor(deps: Omit<CacheAsideDeps, 'lastCall' | 'misses'>, flights: Flights, scope = '') {
    this.#deps = { ...deps, lastCall: () => flights.lastCall, misses: new MissPredictor() };
    this.#flights = flights;
    this.#scope = scope;
  }

  /** Resolves to the cached value, or else to the result of `load`. Rejects if `load` fails. */
  read(
    key: Key,
    load: Loader,
    codec: Codec,
    options: GetOrSetOptions = {},
    trace?: { found?: Found },
  ): Promise<unknown> {
    try {
      const policy = this.#policyOf(load, options);
      const signal = signalOf(options);
      const first = { key: ownKey(key), codec, policy, load, onNoLoad: undefined };
      return untilAborted(this.#read(first, trace), signal);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Like `read` for each of `names`, with one loader. `keyOf` gives the key for a name. */
  async readMany<K>(
    names: Iterable<K>,
    keyOf: (name: K) => Key,
    load: BatchLoader<K>,
    codec: Codec,
    options: GetOrSetOptions = {},
  ): Promise<unknown[]> {
    const policy = this.#policyOf(load, options);
    const signal = signalOf(options);
    const list = toArray(names);
    if (list.length > MAX_BATCH_KEYS)
      throw new InvalidArgumentError(`getOrSetMany takes at most ${MAX_BATCH_KEYS} keys`);
    const keys = list.map((name) => ownKey(keyOf(name)));
    const batch = new LoadBatch(this.#deps, load, keys.length);
    const reads = keys.map((key, at) => {
      const { load, onNoLoad } = batch.add(list[at] as K);
      return this.#read({ key, codec, policy, load, onNoLoad });
    });
    return untilAborted(Promise.all(reads), signal);
  }

  #policyOf(load: unknown, options: GetOrSetOptions): LoadPolicy {
    const policy = loadPolicyOf(options);
    if (policy.tags.length > 0 && this.#deps.tags === undefined) throwNoTags();
    if (typeof load === 'function') return policy;
    throw new InvalidArgumentError('the loader must be a function');
  }

  #flightsOf({ codec, policy }: Load): ChurnMap<string, Flight> {
    const { level, nearCache } = policy.call;
    const last = this.#last?.codec === codec ? this.#last : undefined;
    const call = last?.policy.call;
    if (last && call?.level === level && call?.nearCache === nearCache) return last.flights;
    const variant = `${codec.format}\n${this.#scope} ${level} ${nearCache !== false}`;
    this.#last = { codec, policy, flights: this.#flights.of(variant) };
    return this.#last.flights;
  }

  async #read(first: Load, trace?: { found?: Found }): Promise<unknown> {
    let load = first;
    const { codec } = first;
    const flights = this.#flightsOf(first);
    const id = mapKeyOf(load.key);
    const call = ++this.#flights.lastCall;
    let found: Found = 'hit';
    while (true) {
      const existing = flights.get(id);
      if (existing !== undefined) load.onNoLoad?.();
      const flight = existing ?? this.#start(flights, id, load);
      const ended = await flight.ended;
      // A caller that has waited for a load had no hit, even if its second attempt is one.
      if (found === 'hit') found = flight.attempt.found;
      if (call > ended.lastCall) {
        // A near cache may not know yet that a tag of the loaded value was invalidated.
        if (!ended.isHit) load = bypassNearCache(load);
        continue;
      }
      if (trace) trace.found = found;
      this.#deps.counters.countFound(found);
      const outcome = 'value' in ended ? ended : await flight.outcome;
      if ('error' in outcome) throw outcome.error;
      const { value } = outcome;
      return typeof value === 'object' ? codec.decodeStored(value) : value;
    }
  }

  #start(flights: ChurnMap<string, Flight>, id: string, load: Load): Flight {
    const { promise: ended, resolve } = withResolvers<Awaited<Flight['ended']>>();
    const end: typeof resolve = (result) => {
      if (flights.get(id) === flight) flights.delete(id);
      resolve(result);
    };
    const attempt = new CacheAside(this.#deps, load, (lastCall) => end({ lastCall }));
    const outcome = attempt.run();
    const flight = { attempt, outcome, ended };
    void outcome.then(end);
    flights.set(id, flight);
    return flight;
  }
}
