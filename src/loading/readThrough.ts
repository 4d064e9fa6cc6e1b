/**
 * `getOrSet` and `getOrSetMany`. A `getOrSet` that expects a hit is a plain GET, and a hit ends
 * there. Any other call becomes a `LoadCall` with a `Caller` for each key, which joins or begins a
 * `Load` unless it finds a fresh value.
 */

import { untilAborted } from '../base/abort.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf, toArray } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { checkKey } from '../protocol/requestBuilders.js';
import { Caller, hasLoad, isKnownMiss } from './caller.js';
import { countFound, type LoadDeps, type Trace } from './deps.js';
import { FirstReads, type ReadDeps } from './firstReads.js';
import type { LoadTables } from './flights.js';
import { NoHit, type Reader } from './freshness.js';
import type { Load, StartedLoad } from './load.js';
import { BatchKey, type BatchLoader, LoadBatch } from './loadBatch.js';
import { CallStart, LoadCall } from './loadCall.js';
import { type Loader, throwNoTags } from './loadContext.js';
import { MissPredictor } from './missPredictor.js';
import { type GetOrSetOptions, LastPolicy, type LoadPolicy } from './options.js';

export interface ReadThroughDeps extends Omit<LoadDeps, 'misses' | 'leases'>, ReadDeps {
  /** The default time limit of a request. */
  readonly timeoutMs?: number | undefined;
  /** The value, if a near cache has it and it is fresh. */
  readonly nearHit?:
    | ((key: Key, codec: Codec, policy: LoadPolicy) => Promise<unknown> | undefined)
    | undefined;
  /** Reads the key of a batch at once, as a fresh value or a `NoHit`, instead of by `submit`. */
  readonly readNow?: ((key: Key, policy: LoadPolicy) => unknown) | undefined;
  /** Views share loads if they have the same scope, which names what makes their reads differ. */
  readonly scope?: string | undefined;
}

/** Each key has requests of its own, and with a few tags these must fit the call queue. */
const MAX_BATCH_KEYS = 10_000;
const NO_OPTIONS: GetOrSetOptions = {};

/** The caller may reuse its buffer while the load is pending. */
export const ownKey = (key: Key): Key =>
  typeof checkKey(key) === 'string' ? key : Uint8Array.from(key as Uint8Array);

/** The `getOrSet` and `getOrSetMany` of one view. Their promises reject; they never throw. */
export class ReadThrough {
  readonly #deps: LoadDeps & ReadThroughDeps;
  readonly #lastPolicy: LastPolicy;
  readonly #reads: FirstReads;
  /** The loads of the last way of reading, which saves most calls the making of its name. */
  #last: (Reader & { readonly tables: LoadTables<Load> }) | undefined;

  /** The writes of `deps` must not call `flights.invalidate`. */
  constructor(deps: ReadThroughDeps) {
    this.#deps = { ...deps, leases: deps.flights.leases, misses: new MissPredictor() };
    this.#reads = new FirstReads(this.#deps);
    this.#lastPolicy = new LastPolicy(deps.timeoutMs);
  }

  /** Validates the arguments of a call. Throws `InvalidArgumentError`. */
  policyOf(load: unknown, options = NO_OPTIONS): LoadPolicy {
    const policy = this.#lastPolicy.of(options);
    if (policy.tags.length > 0 && this.#deps.tags === undefined) throwNoTags();
    if (typeof load === 'function') return policy;
    throw new InvalidArgumentError('the loader must be a function');
  }

  /** Resolves to the cached value, or else to the result of `load`. Rejects if `load` fails. */
  read(
    key: Key,
    load: Loader,
    codec: Codec,
    options?: GetOrSetOptions,
    trace?: Trace,
  ): Promise<unknown> {
    try {
      const policy = this.policyOf(load, options);
      const signal = signalOf(options);
      const near = this.#deps.nearHit?.(key, codec, policy);
      if (near !== undefined) {
        countFound(this.#deps, 'hit', trace);
        return near;
      }
      return untilAborted(this.#read(ownKey(key), load, codec, policy, trace), signal);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Like `read` for each of `names`, with one loader. `keyOf` gives the key for a name. */
  readMany<K>(
    names: Iterable<K>,
    keyOf: (name: K) => Key,
    load: BatchLoader<K>,
    codec: Codec,
    options?: GetOrSetOptions,
  ): Promise<unknown[]> {
    try {
      const policy = this.policyOf(load, options);
      const signal = signalOf(options);
      const list = toArray(names);
      if (list.length > MAX_BATCH_KEYS)
        throw new InvalidArgumentError(`getOrSetMany takes at most ${MAX_BATCH_KEYS} keys`);
      if (list.length === 0) return Promise.resolve([]);
      const keys = list.map((name) => ownKey(keyOf(name)));
      const batch = new LoadBatch(this.#deps, load, keys.length, policy.hardMs);
      const start = new CallStart(this.#deps, codec, policy);
      const call = new LoadCall(this.#deps, start, keys.length);
      const tables = this.#tablesOf(codec, policy);
      keys.forEach((key, index) => {
        const batchKey = new BatchKey(batch, list[index]);
        this.#readKey(new Caller(this.#deps, tables, call, key, batchKey), start.startMs);
      });
      return untilAborted(call.result as Promise<unknown[]>, signal);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Goes on with a call whose first read the in-process cache has made. */
  resume(key: Key, loader: Loader, { codec, policy }: Reader, read: NoHit, started?: StartedLoad) {
    const start = new CallStart(this.#deps, codec, policy, loader, undefined, started?.run.startMs);
    const caller = this.#callerOf(key, start);
    caller.serve(read, started);
    return caller.call.result;
  }

  /** Whether a load or a refresh of `key` is in progress. */
  isLoading(key: Key, codec: Codec, policy: LoadPolicy): boolean {
    return hasLoad(this.#tablesOf(codec, policy), mapKeyOf(key));
  }

  #callerOf(key: Key, start: CallStart): Caller {
    const tables = this.#tablesOf(start.codec, start.policy);
    return new Caller(this.#deps, tables, new LoadCall(this.#deps, start, 1), key);
  }

  #readKey(caller: Caller, nowMs: number): void {
    const { readNow } = this.#deps;
    try {
      if (readNow === undefined) this.#reads.begin(caller, nowMs);
      else caller.serve(readNow(caller.key, caller.call.policy));
    } catch (error) {
      caller.fail(error);
    }
  }

  /** A miss goes on in a promise's callback, so its loader runs in the caller's async context. */
  #read(key: Key, loader: Loader, codec: Codec, policy: LoadPolicy, trace: Trace) {
    const reads = this.#reads;
    const start = new CallStart(this.#deps, codec, policy, loader, trace);
    if (reads.leasesEarly || isKnownMiss(this.#tablesOf(codec, policy), key, policy)) {
      const caller = this.#callerOf(key, start);
      this.#readKey(caller, start.startMs);
      return caller.call.result;
    }
    const onRead = (result: unknown, hasFailed?: boolean): unknown => {
      if (hasFailed || result instanceof NoHit) {
        const caller = this.#callerOf(key, start);
        if (hasFailed) caller.onReadFailed(result);
        else reads.serve(caller, result);
        return caller.call.result;
      }
      countFound(this.#deps, 'hit', trace);
      start.work.end();
      return result;
    };
    const reading = reads.readPlain(key, codec, policy, start.startMs);
    return reading.then(onRead, (error) => onRead(error, true));
  }

  #tablesOf(codec: Codec, policy: LoadPolicy): LoadTables<Load> {
    const { level, nearCache } = policy.call;
    const last = this.#last?.codec === codec ? this.#last : undefined;
    const call = last?.policy.call;
    if (last && call?.level === level && call?.nearCache === nearCache) return last.tables;
    const variant = `${codec.format}\n${this.#deps.scope} ${level} ${nearCache !== false}`;
    this.#last = { codec, policy, tables: this.#deps.flights.tablesOf(variant) };
    return this.#last.tables;
  }
}
