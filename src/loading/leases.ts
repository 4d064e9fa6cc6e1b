/**
 * Takes, awaits, renews, fills and releases the leases of missing keys.
 *
 * A lease is a tombstone, which every write replaces, so no write path has to know about leases. A
 * filled value gets the lease's version plus one, and a renewal keeps the version. A delete that
 * another owner accepted during the load therefore wins, even if it arrives after the fill. In
 * return, a lease deletes a value that another owner has not replicated yet, and a lost lease costs
 * one more load. A lock on a strong key would cost a Raft round for each miss, and a delete would
 * not void it.
 *
 * The holder renews at least once a second, and so learns that its load is void. Waiters watch the
 * key, and also ask once a second: holding their requests on the node would need a table that all
 * threads share. They wait out a failover, so that it does not start all loaders at once.
 */

import { ignore } from '../base/ignore.js';
import type { Runtime } from '../base/runtime.js';
import type { Timer } from '../base/timers.js';
import type { CallOptions, Key } from '../protocol/apiTypes.js';
import {
  BusyError,
  DisconnectedError,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
} from '../protocol/errors.js';
import {
  fillRequest,
  type LeaseResult,
  leaseRequest,
  readLease,
  releaseRequest,
  renewRequest,
  replaceByLeaseRequest,
} from '../protocol/leaseRequests.js';
import type { Request } from '../protocol/request.js';
import { metaRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readExists } from '../protocol/results.js';
import { TYPE_TAGGED } from '../protocol/wire.js';

type ReadResult<T> = (response: ResponseReader) => T;

/** A load starts and cancels several timers, so pass `SharedTimers`. */
export interface LeaseDeps extends Pick<Runtime, 'clock' | 'timers'> {
  /** Sends a request. It fails instead of waiting for a failed node, and `read` may run later. */
  submit<T>(request: Request, read: ReadResult<T>, options: CallOptions): Promise<T>;
  /** Sends a write. It ignores the circuit breaker, because other clients wait for this write. */
  store(request: Request, options: CallOptions): Promise<boolean>;
  /** Like `store`, for a renewal. It need not keep its order with other requests. */
  renew(request: Request, options: CallOptions): Promise<boolean>;
  /** Calls `wake` whenever `key` may have changed. Returns the function that ends the watch. */
  watchKey(key: Key, wake: () => void): () => void;
}

export interface LeaseRequest<T = unknown> {
  readonly key: Key;
  readonly leaseMs: number;
  readonly call: CallOptions;
  /** Reads the key's value, if the response has one. */
  readonly read: ReadResult<T>;
  /** The version of a stored value that the lease may replace. */
  readonly replaces?: bigint | undefined;
  /** Called before each wait for another holder. */
  readonly onWait?: (() => void) | undefined;
}

/**
 * A caller waits for a holder and for its successor. If loaders keep failing or finding nothing,
 * all callers would otherwise run them one after another.
 */
const MAX_HOLDERS = 2;
/** A waiter asks again after this long, because its watch may be refused or on a failed node. */
const POLL_MS = 1000;
/**
 * A waiter keeps asking while its requests fail, or the failure of the granting node would start
 * the loaders of all waiters at once. A failover takes as long as the nodes' settings say, so the
 * waiter gives up only when the lease ends, or no owner has served a read for this long.
 */
const OUTAGE_MS = 10_000;
/**
 * A waiter gives up after this long of NO_MASTER, because the nodes then seem to lack a majority.
 * They also send that status while they replace a crashed master, by default for half as long.
 */
const NO_MASTER_WAIT_MS = 6000;
/** A holder renews at least this often, which is also how soon it learns that its load is void. */
const MAX_RENEWAL_PERIOD_MS = 1000;
const NODE_FAILURES = [
  BusyError,
  DisconnectedError,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
] as const;

/** Sends a request for a lease. One that is granted after the call has failed is released. */
function requestLease<T>(
  deps: LeaseDeps,
  lease: LeaseRequest,
  request: Request,
  read: ReadResult<T>,
): Promise<LeaseResult<T>> {
  let hasFailed = false;
  const readResult: ReadResult<LeaseResult<T>> = (response) => {
    const result = readLease(response, read);
    if (hasFailed && result.kind === 'granted') void release(deps, lease, result.version);
    return result;
  };
  request.encoding = TYPE_TAGGED;
  return deps.submit(request, readResult, lease.call).catch((error) => {
    hasFailed = true;
    throw error;
  });
}

/** Asks for a lease once. */
export function tryLease<T>(deps: LeaseDeps, lease: LeaseRequest<T>): Promise<LeaseResult<T>> {
  const { key, leaseMs, replaces, read } = lease;
  return requestLease(deps, lease, leaseRequest(key, leaseMs, replaces), read);
}

/** Gives up the result of a `tryLease` that turned out to be needless. */
export function discardLease(
  deps: LeaseDeps,
  lease: LeaseRequest,
  result: Promise<LeaseResult<unknown>>,
): void {
  result.then((it) => it.kind === 'granted' && release(deps, lease, it.version), ignore);
}

/** Never rejects, since the lease also ends by itself. */
function release(deps: LeaseDeps, { key, call }: LeaseRequest, version: bigint): Promise<unknown> {
  return deps.store(releaseRequest(key, version), call).catch(ignore);
}

/** Takes a lease in place of the value `version`. Undefined if that is gone, or on any failure. */
export async function replaceByLease(
  deps: LeaseDeps,
  lease: LeaseRequest,
  version: bigint,
  onVoid: () => void,
): Promise<HeldLease | undefined> {
  const request = replaceByLeaseRequest(lease.key, lease.leaseMs, version);
  const result = await requestLease(deps, lease, request, ignore).catch(ignore);
  if (result?.kind !== 'granted') return undefined;
  return new HeldLease(deps, lease, result.version, onVoid);
}

/** Decides how long a waiter tolerates failures after it has found the lease held. */
class WaitDeadline {
  readonly #deps: LeaseDeps;
  /** Both are on the monotonic clock. */
  #endMs: number;
  #respondedMs: number;

  constructor(deps: LeaseDeps, leaseMs: number) {
    this.#deps = deps;
    this.#respondedMs = deps.clock.monotonicMs();
    this.#endMs = this.#respondedMs + leaseMs;
  }

  get remainingMs(): number {
    return Math.min(this.#endMs, this.#respondedMs + OUTAGE_MS) - this.#deps.clock.monotonicMs();
  }

  /** Returns whether to keep waiting. */
  onFailure(error: unknown, { key, call }: LeaseRequest): boolean {
    const { clock } = this.#deps;
    if (this.remainingMs <= 0 || !NODE_FAILURES.some((kind) => error instanceof kind)) return false;
    if (error instanceof UnavailableError && error.code === 'NO_MASTER')
      this.#endMs = Math.min(this.#endMs, clock.monotonicMs() + NO_MASTER_WAIT_MS);
    const options = { ...call, level: 'one', nearCache: false } as const;
    this.#deps.submit(metaRequest(key), readExists, options).then(() => {
      this.#respondedMs = clock.monotonicMs();
    }, ignore);
    return true;
  }
}

/**
 * Asks until there is a value or the lease is granted. `held`: `MAX_HOLDERS` stored no value, or
 * the monotonic time `deadlineMs` has passed.
 */
export async function awaitLease<T>(
  deps: LeaseDeps,
  lease: LeaseRequest<T>,
  deadlineMs?: number,
): Promise<LeaseResult<T>> {
  const result = await tryLease(deps, lease);
  return result.kind === 'held' ? waitForHolder(deps, lease, result, deadlineMs) : result;
}

/** The rest of `awaitLease`, after the `first` request has found the lease held. */
export async function waitForHolder<T>(
  deps: LeaseDeps,
  lease: LeaseRequest<T>,
  first: LeaseResult<T> & { readonly version: bigint; readonly remainingMs: number },
  deadlineMs = Number.POSITIVE_INFINITY,
): Promise<LeaseResult<T>> {
  let held = first;
  const holders = new Set([first.version]);
  let unwatch: (() => void) | undefined;
  let wake = (): void => {};
  const nextChange = (): Promise<void> =>
    new Promise((resolve) => {
      wake = resolve;
    });
  let woken = nextChange();
  let deadline = new WaitDeadline(deps, first.remainingMs);
  try {
    while (true) {
      const allowedMs = deadlineMs - deps.clock.monotonicMs();
      if (allowedMs <= 0) return held;
      lease.onWait?.();
      unwatch ??= deps.watchKey(lease.key, () => wake());
      const delayMs = Math.ceil(Math.min(deadline.remainingMs, allowedMs, POLL_MS));
      const timer = deps.timers.after(delayMs, wake);
      await woken;
      timer.cancel();
      // Created first, so that a change during the request is not missed.
      woken = nextChange();
      try {
        const result = await tryLease(deps, lease);
        if (result.kind !== 'held' || holders.add(result.version).size > MAX_HOLDERS) return result;
        held = result;
        deadline = new WaitDeadline(deps, result.remainingMs);
      } catch (error) {
        if (!deadline.onFailure(error, lease)) throw error;
      }
    }
  } finally {
    unwatch?.();
  }
}

/** Resolves to whether the key still has the lease. Only the granting node needs the renewal. */
function renewLease(deps: LeaseDeps, lease: LeaseRequest, version: bigint): Promise<boolean> {
  const options = { timeoutMs: lease.call.timeoutMs, level: 'one', retryWrites: true } as const;
  return deps.renew(renewRequest(lease.key, version, lease.leaseMs), options);
}

/** A granted lease, which is renewed until `end`. */
export class HeldLease {
  readonly #deps: LeaseDeps;
  readonly #lease: LeaseRequest;
  readonly #version: bigint;
  readonly #onVoid: () => void;
  readonly #timers: Timer[] = [];
  #isKept = true;

  /** `onVoid` is called if the lease turns out to be lost, or a check of `keepWhile` fails. */
  constructor(deps: LeaseDeps, lease: LeaseRequest, version: bigint, onVoid: () => void) {
    this.#deps = deps;
    this.#lease = lease;
    this.#version = version;
    this.#onVoid = onVoid;
    this.keepWhile(() => renewLease(deps, lease, version));
  }

  /** Runs `check` periodically, and releases the lease once it resolves to false. */
  keepWhile(check: () => Promise<boolean>): void {
    if (!this.#isKept) return;
    let isPending = false;
    const run = async (): Promise<void> => {
      if (isPending) return;
      isPending = true;
      // A failed request says nothing about the lease.
      const isValid = await check().catch(() => true);
      isPending = false;
      if (isValid || !this.#isKept) return;
      this.#stop();
      void this.#release();
      this.#onVoid();
    };
    const periodMs = Math.min(Math.ceil(this.#lease.leaseMs / 3), MAX_RENEWAL_PERIOD_MS);
    this.#timers.push(this.#deps.timers.every(periodMs, run).unref());
  }

  /** Fills the lease with the value of `set`. Without one, or if that rejects, releases it. */
  async end(set?: Request): Promise<void> {
    let isSettled = false;
    try {
      if (set === undefined) return;
      await this.#deps.store(fillRequest(set, this.#version), this.#lease.call);
      isSettled = true;
    } finally {
      this.#stop();
      if (!isSettled) await this.#release();
    }
  }

  #stop(): void {
    this.#isKept = false;
    for (const timer of this.#timers) timer.cancel();
  }

  #release(): Promise<unknown> {
    return release(this.#deps, this.#lease, this.#version);
  }
}
