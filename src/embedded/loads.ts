/**
 * `getOrSet` of the in-process cache. A loader may be synchronous, and only calling it tells. So a
 * miss always starts synchronously: it takes the key's lease, and calls the loader. If that returns
 * a promise, a `Load` like the client's takes over, already in the state `loading`. Stale values
 * and batches go the client's way after their first read.
 *
 * A thread cannot wait for another, so all that miss a key load it under the same lease.
 */
import { untilAborted } from '../base/abort.js';
import { ignore } from '../base/ignore.js';
import { rejectOnThrow } from '../base/promises.js';
import type { Runtime } from '../base/runtime.js';
import { SharedTimers } from '../base/sharedTimers.js';
import { Counters } from '../loading/counters.js';
import { NO_TAGS, withTags } from '../loading/entry.js';
import type { Flights } from '../loading/flights.js';
import { ABSENT, NoHit, readHit, UNREAD, usableValue } from '../loading/freshness.js';
import { readLeaseValue } from '../loading/leases.js';
import type { StartedLoad } from '../loading/load.js';
import type { BatchLoader } from '../loading/loadBatch.js';
import { decodeLoaded, type Loader, LoaderRun } from '../loading/loadContext.js';
import { nodeBatchScope } from '../loading/nodeBatchScope.js';
import type { GetOrSetOptions, LoadPolicy } from '../loading/options.js';
import { ownKey, ReadThrough } from '../loading/readThrough.js';
import type { Key } from '../protocol/apiTypes.js';
import { signalOf } from '../protocol/arguments.js';
import type { Codec } from '../protocol/codec.js';
import { BusyError, NoSpaceError, TooLargeError } from '../protocol/errors.js';
import { fillRequest, leaseRequest, readLease, releaseRequest } from '../protocol/leaseRequests.js';
import type { Request } from '../protocol/request.js';
import { getRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readApplied } from '../protocol/results.js';
import { MAX_LEASE_MS, TYPE_TAGGED } from '../protocol/wire.js';

/** Converts a response to a command's result. */
export type Read<T> = (response: ResponseReader) => T;

/** The cache, or its view with another serializer. */
export interface LoadTarget {
  readonly codec: Codec;
  /** Like `get`, but undefined if it cannot be decoded, and `UNREAD` if it may be stale. */
  getPlain(key: Key): unknown;
  execute<T>(request: Request, read: Read<T>): T;
  isClosed(): boolean;
}

/** Threads do not tell each other of changes, so one that waits for another's refresh polls. */
const POLL_MS = 10;

const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof (value as PromiseLike<unknown> | undefined)?.then === 'function';

/** Whether the call returns a promise even on a hit. */
function isAsync(load: unknown, options: GetOrSetOptions | undefined): boolean {
  const tag = (load as { [Symbol.toStringTag]?: string } | undefined)?.[Symbol.toStringTag];
  if (tag === 'AsyncFunction') return true;
  return (
    (options?.staleWhileRevalidate ?? options?.staleIfError ?? options?.hardTimeout) !== undefined
  );
}

/** The loads of one thread through one view. */
export class Loads {
  readonly #target: LoadTarget;
  readonly #runtime: Runtime;
  readonly #readThrough: ReadThrough;

  constructor(target: LoadTarget, runtime: Runtime, flights: Flights) {
    this.#target = target;
    this.#runtime = runtime;
    const submit = async <T>(request: Request, read: Read<T>) => target.execute(request, read);
    const store = (request: Request): Promise<boolean> => submit(request, readApplied);
    const watchKey = (_: Key, wake: () => void): (() => void) => {
      const timer = runtime.timers.every(POLL_MS, wake);
      return () => timer.cancel();
    };
    this.#readThrough = new ReadThrough({
      ...runtime,
      timers: new SharedTimers(runtime.clock, runtime.timers),
      counters: new Counters(),
      flights,
      batchScope: nodeBatchScope,
      submit,
      store,
      renew: store,
      watchKey,
      readNow: (key, policy) => this.#read(key, policy),
      onStoreFailed: ignore,
    });
  }

  getOrSet(key: Key, load: Loader, options: GetOrSetOptions | undefined): unknown {
    if (!isAsync(load, options)) return this.#getOrSet(key, load, options);
    return rejectOnThrow(() => Promise.resolve(this.#getOrSet(key, load, options)));
  }

  getOrSetMany<K extends Key>(
    keys: Iterable<K>,
    load: BatchLoader<K>,
    options: GetOrSetOptions | undefined,
  ): Promise<unknown[]> {
    return this.#readThrough.readMany(keys, (key) => key, load, this.#target.codec, options);
  }

  /** Returns a fresh value, or else a `NoHit`. */
  #read(key: Key, policy: LoadPolicy): unknown {
    const target = this.#target;
    if (policy.staleMs === 0) {
      const value = target.getPlain(key);
      if (value !== UNREAD) return value === undefined ? ABSENT : value;
    }
    return target.execute(getRequest(key, true), (response) =>
      readHit(response, target.codec, policy, this.#runtime.clock),
    );
  }

  #getOrSet(key: Key, loader: Loader, options: GetOrSetOptions | undefined): unknown {
    const policy = this.#readThrough.policyOf(loader, options);
    const signal = signalOf(options);
    const read = this.#read(key, policy);
    if (!(read instanceof NoHit)) return read;
    const { codec } = this.#target;
    const own = ownKey(key);
    // A call without a stale period may have to return at once, so it replaces a stale value.
    const isStale = read.kind === 'entry' && policy.staleMs > 0;
    const resume = (started?: StartedLoad): Promise<unknown> => {
      const first = started ? ABSENT : read;
      const result = this.#readThrough.resume(own, loader, { codec, policy }, first, started);
      return untilAborted(result, signal);
    };
    if (isStale || this.#readThrough.isLoading(own, codec, policy)) return resume();
    return this.#loadMissing(own, loader, policy, resume);
  }

  #loadMissing(
    key: Key,
    loader: Loader,
    policy: LoadPolicy,
    resume: (started: StartedLoad) => Promise<unknown>,
  ): unknown {
    const { codec } = this.#target;
    const { clock, random } = this.#runtime;
    let lease = this.#lease(key);
    while (lease?.kind === 'value') {
      const { entry, version } = lease.entry;
      const value = entry && usableValue(entry, { codec, policy }, clock);
      if (value !== undefined) return value;
      lease = this.#lease(key, version);
    }
    let isSettled = false;
    try {
      const run = new LoaderRun(clock, undefined);
      const value = loader(run);
      if (isThenable(value)) {
        const result = resume({ version: lease?.version, run, value });
        isSettled = true;
        return result;
      }
      const loaded = run.finish(value, codec);
      if (lease !== undefined && loaded !== undefined && !run.isSkipped) {
        const set = run.setRequest(key, loaded, policy, random);
        withTags(set, NO_TAGS, run.staleMs(policy));
        isSettled = this.#executeIfPossible(fillRequest(set, lease.version), readApplied) ?? false;
      }
      return decodeLoaded(loaded, codec);
    } finally {
      if (!isSettled && lease?.kind === 'granted' && !this.#target.isClosed())
        this.#executeIfPossible(releaseRequest(key, lease.version), readApplied);
    }
  }

  /** Nothing renews the lease of a synchronous loader, so it is as long as can be. */
  #lease(key: Key, replaces?: bigint) {
    const request = leaseRequest(key, MAX_LEASE_MS, replaces);
    request.encoding = TYPE_TAGGED;
    return this.#executeIfPossible(request, (response) => readLease(response, readLeaseValue));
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
