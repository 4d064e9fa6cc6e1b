/**
 * `getOrSet` of the in-process cache. A loader may be synchronous, and only calling it tells. So a
 * miss always starts synchronously: it takes the key's lease, and calls the loader. If that returns
 * a promise, the client's `ReadThrough` takes over the lease and the promise, and with them the
 * timeout, the callers that join, and the write. It also handles stale values.
 *
 * A thread cannot wait for another, so all that miss a key load it under the same lease.
 */
import { onAbort, untilAborted } from '../base/abort.js';
import { ChurnMap } from '../base/churnMap.js';
import { ignore } from '../base/ignore.js';
import { rejectOnThrow, withResolvers } from '../base/promises.js';
import type { Runtime } from '../base/runtime.js';
import { SharedTimers } from '../base/sharedTimers.js';
import { Counters } from '../loading/counters.js';
import type { BatchLoader } from '../loading/loadBatch.js';
import { type LoadContext, type Loader, LoaderRun, throwNoTags } from '../loading/loadContext.js';
import {
  expiryOf,
  type GetOrSetOptions,
  type LoadPolicy,
  loadPolicyOf,
} from '../loading/options.js';
import { Flights, ownKey, ReadThrough } from '../loading/readThrough.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf, toArray } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import {
  BusyError,
  InvalidArgumentError,
  NoSpaceError,
  TooLargeError,
} from '../protocol/errors.js';
import {
  fillRequest,
  type LeaseResult,
  leaseRequest,
  readLease,
  releaseRequest,
} from '../protocol/leaseRequests.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import type { Request } from '../protocol/request.js';
import { getRequest, setRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readApplied } from '../protocol/results.js';
import { MAX_LEASE_MS, OP_GET, OP_LEASE } from '../protocol/wire.js';

/** Converts a response to a command's result. */
export type Read<T> = (response: ResponseReader) => T;

/** The cache, or its view with another serializer. */
export interface LoadTarget {
  readonly codec: Codec;
  get(key: Key): unknown;
  execute<T>(request: Request, read: Read<T>): T;
  isClosed(): boolean;
}

type Lease = Exclude<LeaseResult<unknown>, { kind: 'value' }>;

/** A load that has begun before its attempt in `ReadThrough`. */
interface StartedLoad {
  /** Undefined if the store had no room for it. */
  readonly lease: Lease | undefined;
  readonly run: LoaderRun;
  readonly value: Promise<unknown>;
  /** The key has been written or deleted since. */
  isVoid: boolean;
}

/** The calls for one key that `ReadThrough` has not answered yet. */
interface PendingCalls {
  count: number;
  /** Until its attempt asks for the lease. */
  started: StartedLoad | undefined;
  /**
   * Resolves when the attempt has reached its loader. `ReadThrough` takes the load to begin then,
   * and would give an earlier caller its value, which may be older than that call.
   */
  readonly handedOver: Promise<void> | undefined;
}

type PendingEntry = readonly [id: string, pending: PendingCalls];
type ReadWith<T> = (options: GetOrSetOptions) => Promise<T>;

/** Threads do not tell each other of changes, so one that waits for another's refresh polls. */
const POLL_MS = 10;

const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof (value as PromiseLike<unknown> | undefined)?.then === 'function';

/** Whether the call returns a promise even on a hit. */
function isAsync(load: unknown, options: GetOrSetOptions | undefined): boolean {
  const tag = (load as { [Symbol.toStringTag]?: string } | undefined)?.[Symbol.toStringTag];
  if (tag === 'AsyncFunction') return true;
  const { staleWhileRevalidate, staleIfError, hardTimeout } = options ?? {};
  return (staleWhileRevalidate ?? staleIfError ?? hardTimeout) !== undefined;
}

/** The loads of one thread through one view. */
export class Loads {
  readonly #target: LoadTarget;
  readonly #runtime: Runtime;
  readonly #flights = new Flights();
  readonly #readThrough: ReadThrough;
  /** By `mapKeyOf`. */
  readonly #pending = new ChurnMap<string, PendingCalls>();

  constructor(target: LoadTarget, runtime: Runtime) {
    this.#target = target;
    this.#runtime = runtime;
    const store = (request: Request): Promise<boolean> => this.#submit(request, readApplied);
    const watchKey = (_: Key, wake: () => void): (() => void) => {
      const timer = runtime.timers.every(POLL_MS, wake);
      return () => timer.cancel();
    };
    this.#readThrough = new ReadThrough(
      {
        ...runtime,
        timers: new SharedTimers(runtime.clock, runtime.timers),
        counters: new Counters(),
        submit: (request, read) => this.#submit(request, read),
        store,
        renew: store,
        watchKey,
        onStoreFailed: ignore,
      },
      this.#flights,
    );
  }

  getOrSet(key: Key, load: Loader, options: GetOrSetOptions | undefined): unknown {
    if (!isAsync(load, options)) return this.#getOrSet(key, load, options);
    return rejectOnThrow(() => Promise.resolve(this.#getOrSet(key, load, options)));
  }

  /** Its keys count as pending, so that a `getOrSet` joins their load and starts none. */
  async getOrSetMany<K extends Key>(
    keys: Iterable<K>,
    load: BatchLoader<K>,
    options: GetOrSetOptions = {},
  ): Promise<unknown[]> {
    loadPolicyOf(options);
    signalOf(options);
    const names = toArray(keys);
    const own = new Map(names.map((name) => [name, ownKey(name)]));
    const keyOf = (name: K): Key => own.get(name) as Key;
    return this.#join([...own.values()], options, (shared) =>
      this.#readThrough.readMany(names, keyOf, load, this.#target.codec, shared),
    );
  }

  /** Spares later callers the wait for a load of `key`, or of any key, that a delete has voided. */
  invalidate(key: Key | undefined): void {
    this.#flights.invalidate(key);
  }

  #getOrSet(key: Key, load: Loader, options: GetOrSetOptions = {}): unknown {
    const policy = loadPolicyOf(options);
    if (policy.tags.length > 0) throwNoTags();
    if (typeof load !== 'function') throw new InvalidArgumentError('the loader must be a function');
    signalOf(options)?.throwIfAborted();
    const target = this.#target;
    if (policy.staleMs === 0) {
      const value = target.get(key);
      if (value !== undefined) return value;
    } else {
      const entry = target.execute(getRequest(key, true), target.codec.readGetWithMeta);
      if (entry !== undefined) {
        const isFresh = entry.ttlMs === undefined || entry.ttlMs > policy.staleMs;
        return isFresh ? entry.value : this.#read(key, load, options);
      }
    }
    if (this.#pending.has(mapKeyOf(key))) return this.#read(key, load, options);
    return this.#loadMissing(key, load, options, policy);
  }

  #loadMissing(key: Key, load: Loader, options: GetOrSetOptions, policy: LoadPolicy): unknown {
    const { codec } = this.#target;
    const lease = this.#executeIfPossible(leaseRequest(key, MAX_LEASE_MS), (response) =>
      readLease(response, codec.readGet),
    );
    if (lease?.kind === 'value') return lease.entry;
    let isSettled = false;
    try {
      const run = new LoaderRun(this.#runtime.clock, undefined);
      const value = load(run);
      if (value === undefined) return value;
      if (isThenable(value)) {
        const started = { lease, run, value: Promise.resolve(value), isVoid: false };
        const result = this.#handOver(key, started, load, options);
        isSettled = true;
        return result;
      }
      const expiry = expiryOf(policy, this.#runtime.random, run.ttlMs);
      const set = setRequest(key, codec.encode(value), expiry);
      if (lease !== undefined && !run.isSkipped)
        isSettled = this.#executeIfPossible(fillRequest(set, lease.version), readApplied) ?? false;
      // A miss gives what a hit would.
      const { value: data = '', encoding = 0 } = set;
      return typeof data === 'string' ? data : codec.decodeStored({ value: data, encoding });
    } finally {
      if (!isSettled && lease?.kind === 'granted' && !this.#target.isClosed())
        this.#executeIfPossible(releaseRequest(key, lease.version), readApplied);
    }
  }

  /** Lets an attempt continue a load, or start again if that is too old to be stored. */
  #handOver(
    key: Key,
    started: StartedLoad,
    load: Loader,
    options: GetOrSetOptions,
  ): Promise<unknown> {
    const { promise: handedOver, resolve } = withResolvers<void>();
    const pending = { count: 0, started, handedOver };
    // The value may never be awaited, and its rejection would then be unhandled.
    started.value.catch(ignore);
    let isFirst = true;
    const resume: Loader = (context) => {
      resolve();
      const isCurrent = isFirst && !started.isVoid;
      isFirst = false;
      return isCurrent ? follow(started, context) : load(context);
    };
    const id = mapKeyOf(key);
    this.#pending.set(id, pending);
    this.#flights.invalidate(key);
    return this.#track([[id, pending]], options, (shared) =>
      this.#readThrough.read(key, resume, this.#target.codec, shared).finally(resolve),
    );
  }

  #read(key: Key, load: Loader, options: GetOrSetOptions): Promise<unknown> {
    const own = ownKey(key);
    return this.#join([own], options, (shared) =>
      this.#readThrough.read(own, load, this.#target.codec, shared),
    );
  }

  /** Calls `read` once the loads that have started for `keys` are handed over. */
  #join<T>(keys: readonly Key[], options: GetOrSetOptions, read: ReadWith<T>): Promise<T> {
    const calls = [...new Set(keys.map(mapKeyOf))].map(
      (id): PendingEntry => [
        id,
        this.#pending.get(id) ?? { count: 0, started: undefined, handedOver: undefined },
      ],
    );
    return this.#track(calls, options, async (shared) => {
      for (const [, { handedOver }] of calls) if (handedOver !== undefined) await handedOver;
      return read(shared);
    });
  }

  /** An abort ends only its caller's wait, and the load goes on for those who join it. */
  #track<T>(
    calls: readonly PendingEntry[],
    { signal, ...shared }: GetOrSetOptions,
    read: ReadWith<T>,
  ): Promise<T> {
    const result = read(shared).finally(() => {
      for (const [id, pending] of calls)
        if (--pending.count === 0 && this.#pending.get(id) === pending) this.#pending.delete(id);
    });
    for (const [id, pending] of calls) {
      pending.count++;
      this.#pending.set(id, pending);
    }
    return untilAborted(result, signal);
  }

  async #submit<T>(request: Request, read: Read<T>): Promise<T> {
    const pending = this.#pending.get(mapKeyOf(request.key as Key));
    const started = pending?.started;
    // The miss has been read and counted already.
    if (started !== undefined && request.opcode === OP_GET) return undefined as T;
    if (pending === undefined || started === undefined || request.opcode !== OP_LEASE)
      return this.#target.execute(request, read);
    pending.started = undefined;
    const lease = this.#target.execute(request, read) as LeaseResult<unknown>;
    started.isVoid = lease.kind === 'value' || lease.version !== started.lease?.version;
    return (started.isVoid ? lease : { ...lease, kind: 'granted' }) as T;
  }

  /** Returns undefined if the store has no room for the write. */
  #executeIfPossible<T>(request: Request, read: Read<T>): T | undefined {
    try {
      return this.#target.execute(request, read);
    } catch (error) {
      if ([TooLargeError, NoSpaceError, BusyError].some((kind) => error instanceof kind))
        return undefined;
      throw error;
    }
  }
}

/** Passes the abort of an attempt on to a started load, and the load's decisions back. */
async function follow({ run, value }: StartedLoad, context: LoadContext): Promise<unknown> {
  const { signal } = context;
  onAbort(signal, () => run.abort(signal.reason));
  const loaded = await value;
  if (run.isSkipped) context.skip();
  if (run.ttlMs !== undefined) context.setTtl(run.ttlMs);
  return loaded;
}
