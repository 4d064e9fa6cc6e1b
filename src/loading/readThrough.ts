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
import { ignore } from '../base/ignore.js';
import { withResolvers } from '../base/promises.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf, toArray } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { checkKey } from '../protocol/requestBuilders.js';
import {
  type AttemptListener,
  CacheAside,
  type CacheAsideDeps,
  type Load,
  type Outcome,
} from './cacheAside.js';
import type { Counters, Found } from './counters.js';
import { type BatchLoader, LoadBatch } from './loadBatch.js';
import { type Loader, throwNoTags } from './loadContext.js';
import { MissPredictor } from './missPredictor.js';
import { type GetOrSetOptions, type LoadPolicy, loadPolicyOf } from './options.js';

/** Each key has requests of its own, and with a few tags these must fit the call queue. */
const MAX_BATCH_KEYS = 10_000;

/** The call of `getOrSet` for one key. Neither it nor a flight is a literal (see `newRequest`). */
class Caller implements Load {
  readonly key: Key;
  readonly codec: Codec;
  policy: LoadPolicy;
  readonly load: Loader;
  onNoLoad: Load['onNoLoad'];
  /** Its number among the calls of the client. */
  call = 0;
  found: Found = 'hit';
  trace: { found?: Found } | undefined;
  /** The position of its key in a batch. */
  index = 0;
  resolve: (value: unknown, index: number) => void = ignore;
  reject: (error: unknown) => void = ignore;
  readonly #counters: Counters;

  constructor(key: Key, codec: Codec, policy: LoadPolicy, load: Loader, counters: Counters) {
    this.#counters = counters;
    this.key = key;
    this.codec = codec;
    this.policy = policy;
    this.load = load;
  }

  /** A caller that has waited for a load had no hit, even if its second attempt is one. */
  recordAttempt({ found }: CacheAside): void {
    if (this.found === 'hit') this.found = found;
  }

  settle(outcome: Outcome): void {
    if (this.trace) this.trace.found = this.found;
    this.#counters.countFound(this.found);
    try {
      if ('error' in outcome) throw outcome.error;
      const { value } = outcome;
      this.resolve(typeof value === 'object' ? this.codec.decodeStored(value) : value, this.index);
    } catch (error) {
      this.reject(error);
    }
  }
}

type End = Pick<Outcome, 'lastCall' | 'isHit'>;

/** An attempt in progress, shared by all callers for its key. */
class Flight implements AttemptListener {
  readonly attempt: CacheAside;
  readonly #flights: ChurnMap<string, Flight>;
  readonly #id: string;
  readonly #first: Caller;
  /** The other callers that will take its outcome. */
  #takers: Caller[] | undefined;
  #outcome: Outcome | undefined;
  #end: ReturnType<typeof withResolvers<End>> | undefined;

  constructor(deps: CacheAsideDeps, flights: ChurnMap<string, Flight>, id: string, first: Caller) {
    this.#flights = flights;
    this.#id = id;
    this.#first = first;
    this.attempt = new CacheAside(deps, first, this);
  }

  /** Resolves with the outcome, or earlier if the attempt's load is void. */
  get ended(): Promise<End> {
    this.#end ??= withResolvers<End>();
    return this.#end.promise;
  }

  /** Settles `caller` with the outcome, once there is one. */
  give(caller: Caller): void {
    if (this.#outcome === undefined) {
      this.#takers ??= [];
      this.#takers.push(caller);
      return;
    }
    caller.recordAttempt(this.attempt);
    caller.settle(this.#outcome);
  }

  onVoid(lastCall: number): void {
    this.#close({ lastCall });
  }

  onOutcome(outcome: Outcome): void {
    this.#outcome = outcome;
    this.#close(outcome);
    this.give(this.#first);
    if (this.#takers === undefined) return;
    for (const caller of this.#takers) this.give(caller);
  }

  #close(end: End): void {
    if (this.#flights.get(this.#id) === this) this.#flights.delete(this.#id);
    this.#end?.resolve(end);
  }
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

function bypassNearCache(policy: LoadPolicy): LoadPolicy {
  if (policy.call.nearCache === false) return policy;
  return { ...policy, call: { ...policy.call, nearCache: false } };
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
      const caller = new Caller(ownKey(key), codec, policy, load, this.#deps.counters);
      const { promise, resolve, reject } = withResolvers<unknown>();
      caller.trace = trace;
      caller.resolve = resolve;
      caller.reject = reject;
      this.#begin(caller);
      return untilAborted(promise, signal);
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
    const { promise, resolve, reject } = withResolvers<unknown[]>();
    const values = new Array<unknown>(keys.length).fill(undefined);
    let left = keys.length;
    const accept = (value: unknown, index: number): void => {
      values[index] = value;
      if (--left === 0) resolve(values);
    };
    if (left === 0) resolve(values);
    keys.forEach((key, index) => {
      const { load, onNoLoad } = batch.add(list[index] as K);
      const caller = new Caller(key, codec, policy, load, this.#deps.counters);
      caller.onNoLoad = onNoLoad;
      caller.index = index;
      caller.resolve = accept;
      caller.reject = reject;
      this.#begin(caller);
    });
    return untilAborted(promise, signal);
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

  #begin(caller: Caller): void {
    caller.call = ++this.#flights.lastCall;
    this.#join(this.#flightsOf(caller), mapKeyOf(caller.key), caller);
  }

  #join(flights: ChurnMap<string, Flight>, id: string, caller: Caller): void {
    const existing = flights.get(id);
    if (existing === undefined) {
      const flight = new Flight(this.#deps, flights, id, caller);
      flight.attempt.start();
      flights.set(id, flight);
      return;
    }
    caller.onNoLoad?.();
    if (caller.call <= existing.attempt.lastCall) existing.give(caller);
    else this.#joinLate(flights, id, caller, existing);
  }

  /** It waits through a promise, so that its own loader would run in its asynchronous context. */
  #joinLate(flights: ChurnMap<string, Flight>, id: string, caller: Caller, flight: Flight): void {
    void flight.ended.then(({ lastCall, isHit }) => {
      if (caller.call <= lastCall) {
        flight.give(caller);
        return;
      }
      caller.recordAttempt(flight.attempt);
      // A near cache may not know yet that a tag of the loaded value was invalidated.
      if (!isHit) caller.policy = bypassNearCache(caller.policy);
      this.#join(flights, id, caller);
    });
  }
}
