/**
 * `getOrSet` and `getOrSetMany`. A call begins as a plain GET, and a hit ends there. Only a call
 * that has found no fresh value becomes a `Caller`, which joins or begins a `Load`.
 */

import { untilAborted } from '../base/abort.js';
import { ChurnMap } from '../base/churnMap.js';
import type { Clock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf, toArray } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { checkKey, getRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { Caller } from './caller.js';
import type { Found } from './counters.js';
import { isRefusal, type LoadDeps, type TagStore } from './deps.js';
import type { LoadTables } from './flights.js';
import {
  ABSENT,
  absentIfMalformed,
  NoHit,
  noHitOf,
  OUTAGE,
  type Reader,
  readableValue,
  readHit,
  staleForMs,
  UNREAD,
} from './freshness.js';
import { discardLease, type LeaseAnswer, tryLease } from './leases.js';
import type { Load, LoadCall, StartedLoad } from './load.js';
import { BatchKey, type BatchLoader, LoadBatch } from './loadBatch.js';
import { type Loader, throwNoTags } from './loadContext.js';
import { MissPredictor } from './missPredictor.js';
import { type GetOrSetOptions, LastPolicy, type LoadPolicy } from './options.js';

export interface ReadThroughDeps extends Omit<LoadDeps, 'misses' | 'leases'> {
  /** The default time limit of a request. */
  readonly timeoutMs?: number | undefined;
  /** Whether a needless lease would cost only its request. Without it, none is sent early. */
  readonly mayLeaseEarly?: (() => boolean) | undefined;
  /** The value, if a near cache has it and it is fresh. */
  readonly nearHit?:
    | ((key: Key, codec: Codec, policy: LoadPolicy) => Promise<unknown> | undefined)
    | undefined;
  /** Views share loads if they have the same scope, which names what makes their reads differ. */
  readonly scope?: string | undefined;
}

type Trace = { found?: Found } | undefined;
/** Starts the call for one key of a batch, and returns its value or a promise of it. */
type ReadKey = (key: Key, policy: LoadPolicy, batchKey: BatchKey) => unknown;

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
  /** The reader of the last call's response, which the next call can usually share. */
  #lastReader: (Reader & { readonly read: (response: ResponseReader) => unknown }) | undefined;
  /** Whether the last entry had tags. A plain GET of the next would then be wasted, too. */
  #expectsTags = false;
  /** The loads of the last way of reading, which saves most calls the making of its name. */
  #last: (Pick<LoadCall, 'codec' | 'policy'> & { readonly tables: LoadTables<Load> }) | undefined;
  /** By `mapKeyOf`, the keys whose read is on its way together with a request for the lease. */
  readonly #leasingEarly = new ChurnMap<string, true>();

  /** The writes of `deps` must not call `flights.invalidate`. */
  constructor(deps: ReadThroughDeps) {
    this.#deps = { ...deps, leases: deps.flights.leases, misses: new MissPredictor() };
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
        this.#count('hit', trace);
        return near;
      }
      return untilAborted(this.#read(ownKey(key), load, codec, policy, undefined, trace), signal);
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
    options?: GetOrSetOptions,
    readKey: ReadKey = (key, policy, part) => this.#read(key, undefined, codec, policy, part),
  ): Promise<unknown[]> {
    const policy = this.policyOf(load, options);
    const signal = signalOf(options);
    const list = toArray(names);
    if (list.length > MAX_BATCH_KEYS)
      throw new InvalidArgumentError(`getOrSetMany takes at most ${MAX_BATCH_KEYS} keys`);
    const keys = list.map((name) => ownKey(keyOf(name)));
    const batch = new LoadBatch(this.#deps, load, keys.length, policy.hardMs);
    const values = keys.map((key, index) => {
      const part = new BatchKey(batch, list[index]);
      try {
        return readKey(key, policy, part);
      } catch (error) {
        part.decline();
        return Promise.reject(error);
      }
    });
    return untilAborted(Promise.all(values), signal);
  }

  /** Goes on with a call whose first read the in-process cache has made. */
  resume(
    call: Pick<LoadCall, 'key' | 'codec' | 'policy' | 'loader' | 'batchKey'>,
    read: NoHit,
    started?: StartedLoad,
  ): Promise<unknown> {
    const { flights, clock } = this.#deps;
    const { key, codec, policy, loader, batchKey } = call;
    const deadlineMs = (started?.run.startMs ?? clock.monotonicMs()) + policy.hardMs;
    const { work } = flights;
    const number = ++flights.lastCall;
    work.begin();
    const whole = { key, codec, policy, loader, batchKey, number, deadlineMs, work };
    return this.#serve(whole, read, undefined, undefined, started);
  }

  /** Whether a load or a refresh of `key` is in progress. */
  isLoading(key: Key, codec: Codec, policy: LoadPolicy): boolean {
    const { misses, refreshes } = this.#tablesOf(codec, policy);
    const id = mapKeyOf(key);
    return (misses.size > 0 && misses.has(id)) || (refreshes.size > 0 && refreshes.has(id));
  }

  /** A miss goes on in a promise's callback, so its loader runs in the caller's async context. */
  #read(
    key: Key,
    loader: Loader | undefined,
    codec: Codec,
    policy: LoadPolicy,
    batchKey: BatchKey | undefined,
    trace?: Trace,
  ): Promise<unknown> {
    const { flights, clock, misses } = this.#deps;
    const { work } = flights;
    const number = ++flights.lastCall;
    const startMs = clock.monotonicMs();
    const reading = this.#lookUp(key, codec, policy, startMs);
    const early = misses.expectsMiss ? this.#leaseEarly(key, codec, policy) : undefined;
    work.begin();
    const onRead = (result: unknown, hasFailed?: boolean): unknown => {
      if (early !== undefined) this.#leasingEarly.delete(mapKeyOf(key));
      if (hasFailed || result instanceof NoHit) {
        if (result === UNREAD) this.#expectsTags = true;
        const deadlineMs = startMs + policy.hardMs;
        const call = { key, codec, policy, loader, batchKey, number, deadlineMs, work };
        return this.#serve(call, hasFailed ? outageOf(result) : (result as NoHit), early, trace);
      }
      if (early !== undefined) discardLease(early);
      batchKey?.decline();
      this.#count('hit', trace);
      work.end();
      return result;
    };
    return reading.then(onRead, (error) => onRead(error, true));
  }

  /** Resolves to a fresh value, or else to a `NoHit`. */
  #lookUp(key: Key, codec: Codec, policy: LoadPolicy, nowMs: number): Promise<unknown> {
    const { tags, clock } = this.#deps;
    if (tags !== undefined && (this.#expectsTags || policy.tags.length > 0))
      return this.#lookUpTagged(tags, key, codec, policy);
    let reader = this.#lastReader;
    if (reader?.codec !== codec || reader.policy !== policy) {
      reader = { codec, policy, read: hitReader(codec, policy, clock) };
      this.#lastReader = reader;
    }
    return this.#deps.submit(getRequest(key, true), reader.read, policy.call, nowMs);
  }

  async #lookUpTagged(tags: TagStore, key: Key, codec: Codec, policy: LoadPolicy) {
    const entry = await tags.find(key, policy.tags, policy.call).catch(absentIfMalformed);
    if (entry === undefined) return ABSENT;
    if (entry.value.tags.size === 0) this.#expectsTags = false;
    if (staleForMs(entry, policy, this.#deps.clock) > 0) return noHitOf(entry);
    const value = readableValue(entry, { codec, policy });
    return value === undefined ? ABSENT : value;
  }

  /** Of the concurrent calls for a key only the first asks, since the others will join its load. */
  #leaseEarly(key: Key, codec: Codec, policy: LoadPolicy): Promise<LeaseAnswer> | undefined {
    if (this.#deps.mayLeaseEarly?.() !== true) return undefined;
    const id = mapKeyOf(key);
    if (this.#leasingEarly.has(id) || this.isLoading(key, codec, policy)) return undefined;
    this.#leasingEarly.set(id, true);
    return tryLease(this.#deps, { key, policy, replaces: undefined, onWait: ignore });
  }

  async #serve(
    call: LoadCall,
    read: NoHit | { readonly refusal: unknown },
    early?: Promise<LeaseAnswer>,
    trace?: Trace,
    started?: StartedLoad,
  ): Promise<unknown> {
    const caller = new Caller(this.#deps, call, this.#tablesOf(call.codec, call.policy), early);
    try {
      if (read instanceof NoHit) return await caller.serve(read, started);
      throw read.refusal;
    } catch (error) {
      call.batchKey?.decline();
      throw error;
    } finally {
      caller.discardEarlyLease();
      this.#count(caller.found ?? 'miss', trace);
      call.work.end();
    }
  }

  #count(found: Found, trace: Trace): void {
    if (found !== 'miss') this.#deps.misses.recordHit();
    if (trace !== undefined) trace.found = found;
    this.#deps.counters.countFound(found);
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

const hitReader = (codec: Codec, policy: LoadPolicy, clock: Clock) => (response: ResponseReader) =>
  readHit(response, codec, policy, clock);

function outageOf(error: unknown): NoHit | { readonly refusal: unknown } {
  return isRefusal(error) ? { refusal: error } : OUTAGE;
}
