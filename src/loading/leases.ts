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
import { withResolvers } from '../base/promises.js';
import type { Runtime } from '../base/runtime.js';
import { SlotTable } from '../base/slotTable.js';
import type { Timer } from '../base/timers.js';
import type { CallOptions, Key } from '../protocol/apiTypes.js';
import {
  BusyError,
  ClosedError,
  DisconnectedError,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
} from '../protocol/errors.js';
import {
  fillRequest,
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
import { type Entry, entryOf } from './entry.js';
import type { LoadPolicy } from './options.js';
import { PendingWork } from './pendingWork.js';

type ReadResult<T> = (response: ResponseReader) => T;
type Check = () => Promise<boolean>;

/** A load starts and cancels several timers, so pass `SharedTimers`. */
export interface LeaseDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly leases: Leases;
  /** Sends a request. It fails instead of waiting for a failed node, and `read` may run later. */
  submit<T>(
    request: Request,
    read: ReadResult<T>,
    options: CallOptions,
    nowMs?: number,
  ): Promise<T>;
  /** Sends a write. It ignores the circuit breaker, because other clients wait for this write. */
  store(request: Request, options: CallOptions): Promise<boolean>;
  /** Like `store`, for a renewal. It need not keep its order with other requests. */
  renew(request: Request, options: CallOptions): Promise<boolean>;
  /** Calls `wake` whenever `key` may have changed. Returns the function that ends the watch. */
  watchKey(key: Key, wake: () => void): () => void;
}

export interface LeaseRequest {
  readonly key: Key;
  readonly policy: LoadPolicy;
  /** The version of a stored value that the lease may replace. */
  readonly replaces: bigint | undefined;
}

type Held = { readonly kind: 'held'; readonly version: bigint; readonly remainingMs: number };

export type LeaseAnswer =
  | { readonly kind: 'granted'; readonly lease: HeldLease }
  | Held
  /** The key has a value. The entry is undefined if it is malformed. */
  | { readonly kind: 'value'; readonly version: bigint; readonly entry: Entry | undefined };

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
export const MAX_RENEWAL_PERIOD_MS = 1000;
const NODE_FAILURES = [
  BusyError,
  DisconnectedError,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
] as const;

/** The leases of one client, so that it can give them back when it closes. */
export class Leases {
  /** Counts each lease from its request to the response to its fill or release. */
  readonly work = new PendingWork();
  readonly held = new SlotTable<HeldLease>();
  isClosed = false;
  readonly endRequest = (): void => this.work.end();

  /** Releases all leases, also those that are granted later, and asks for no more. */
  close(): Promise<void> {
    this.isClosed = true;
    for (const lease of this.held) void lease.release();
    return this.work.whenIdle();
  }
}

/** Reads the value that a response to LEASE has. */
export function readLeaseValue(response: ResponseReader): LeaseAnswer & { kind: 'value' } {
  const version = response.version() ?? 0n;
  try {
    return { kind: 'value', version, entry: entryOf(response) };
  } catch {
    return { kind: 'value', version, entry: undefined };
  }
}

/** Sends a request for a lease. One that is granted after the call has failed is released. */
function requestLease(
  deps: LeaseDeps,
  lease: LeaseRequest,
  request: Request,
  nowMs?: number,
): Promise<LeaseAnswer> {
  const { leases } = deps;
  if (leases.isClosed) return Promise.reject(new ClosedError());
  let hasFailed = false;
  const read: ReadResult<LeaseAnswer> = (response) => {
    const result = readLease(response, readLeaseValue);
    if (result.kind === 'value') return result.entry;
    if (result.kind === 'held') return result as Held;
    const held = new HeldLease(deps, lease, result.version);
    if (hasFailed || leases.isClosed) void held.release();
    return { kind: 'granted', lease: held };
  };
  request.encoding = TYPE_TAGGED;
  leases.work.begin();
  const { call, writeCall, timeoutMs } = lease.policy;
  const answer = deps.submit(request, read, writeCall, nowMs);
  answer.then(leases.endRequest, () => {
    hasFailed = true;
    leases.work.end();
  });
  return call === writeCall ? answer : giveUpAfter(deps, timeoutMs, answer);
}

/**
 * Stops waiting for a request that goes on. If the request itself timed out, its response would be
 * dropped, and all other callers would wait for the end of a lease that nobody holds.
 */
function giveUpAfter({ timers }: LeaseDeps, timeoutMs: number, answer: Promise<LeaseAnswer>) {
  const { promise, resolve, reject } = withResolvers<LeaseAnswer>();
  const timer = timers.after(timeoutMs, () => {
    discardLease(answer);
    reject(new TimeoutError(`no response within ${timeoutMs} ms`));
  });
  const cancel = (): void => timer.cancel();
  answer.then(resolve, reject);
  promise.then(cancel, cancel);
  return promise;
}

/** Asks for a lease once. */
export function tryLease(deps: LeaseDeps, lease: LeaseRequest, nowMs?: number) {
  const request = leaseRequest(lease.key, lease.policy.leaseMs, lease.replaces);
  return requestLease(deps, lease, request, nowMs);
}

/** Gives up the result of a `tryLease` that turned out to be needless. */
export function discardLease(answer: Promise<LeaseAnswer>): void {
  answer.then((it) => (it.kind === 'granted' ? it.lease.release() : undefined), ignore);
}

/** Takes a lease in place of the value `version`. Undefined if that is gone, or on any failure. */
export async function replaceByLease(deps: LeaseDeps, lease: LeaseRequest, version: bigint) {
  const request = replaceByLeaseRequest(lease.key, lease.policy.leaseMs, version);
  const answer = await requestLease(deps, lease, request).catch(ignore);
  return answer?.kind === 'granted' ? answer.lease : undefined;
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
  onFailure(error: unknown, { key, policy }: LeaseRequest): boolean {
    const { clock } = this.#deps;
    if (this.remainingMs <= 0 || !NODE_FAILURES.some((kind) => error instanceof kind)) return false;
    if (error instanceof UnavailableError && error.code === 'NO_MASTER')
      this.#endMs = Math.min(this.#endMs, clock.monotonicMs() + NO_MASTER_WAIT_MS);
    const options = { ...policy.call, level: 'one', nearCache: false } as const;
    this.#deps.submit(metaRequest(key), readExists, options).then(() => {
      this.#respondedMs = clock.monotonicMs();
    }, ignore);
    return true;
  }
}

/**
 * Goes on after the `first` request has found the lease held, until there is a value or the lease
 * is granted. `held`: `MAX_HOLDERS` stored no value, or the monotonic time `deadlineMs` has passed.
 * `onWait` is called before each wait.
 */
export async function waitForHolder(
  deps: LeaseDeps,
  lease: LeaseRequest,
  first: Held,
  deadlineMs: number,
  onWait: () => void,
): Promise<LeaseAnswer> {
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
      onWait();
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
function renewLease(deps: LeaseDeps, { key, policy }: LeaseRequest, version: bigint) {
  const { timeoutMs } = policy.writeCall;
  const options = { timeoutMs, level: 'one', retryWrites: true } as const;
  return deps.renew(renewRequest(key, version, policy.leaseMs), options);
}

/** A granted lease, which is renewed until it is filled or released. */
export class HeldLease {
  /** It is told if the lease turns out to be lost, or a check of `keepWhile` fails. */
  holder: { onVoid(): void } | undefined;
  readonly #deps: LeaseDeps;
  readonly #lease: LeaseRequest;
  readonly #version: bigint;
  readonly #timer: Timer;
  readonly #slot: number;
  /** The checks that are not in progress. Most leases end before any is due, and so make none. */
  #checks: Check[] | undefined;
  #isKept = true;

  constructor(deps: LeaseDeps, lease: LeaseRequest, version: bigint) {
    this.#deps = deps;
    this.#lease = lease;
    this.#version = version;
    this.#slot = deps.leases.held.add(this);
    deps.leases.work.begin();
    const periodMs = Math.min(Math.ceil(lease.policy.leaseMs / 3), MAX_RENEWAL_PERIOD_MS);
    this.#timer = deps.timers.every(periodMs, () => this.#runChecks()).unref();
  }

  get #idleChecks(): Check[] {
    this.#checks ??= [() => renewLease(this.#deps, this.#lease, this.#version)];
    return this.#checks;
  }

  /** Runs `check` with each renewal, and releases the lease once it resolves to false. */
  keepWhile(check: Check): void {
    this.#idleChecks.push(check);
  }

  #runChecks(): void {
    for (const check of this.#idleChecks.splice(0)) void this.#runCheck(check);
  }

  async #runCheck(check: Check): Promise<void> {
    // A failed request says nothing about the lease.
    if (await check().catch(() => true)) this.keepWhile(check);
    else if (this.#isKept) {
      void this.release();
      this.holder?.onVoid();
    }
  }

  /** Fills the lease with the value of `set`, unless it is lost. If that rejects, releases it. */
  fill(set: Request): Promise<void> {
    if (!this.#isKept) return Promise.resolve();
    return this.#deps.store(fillRequest(set, this.#version), this.#lease.policy.writeCall).then(
      () => {
        if (this.#stop()) this.#deps.leases.work.end();
      },
      (error) => this.release().then(() => Promise.reject(error)),
    );
  }

  /** Never rejects, since the lease also ends by itself. */
  async release(): Promise<void> {
    if (!this.#stop()) return;
    const { key, policy } = this.#lease;
    await this.#deps.store(releaseRequest(key, this.#version), policy.writeCall).catch(ignore);
    this.#deps.leases.work.end();
  }

  /** Returns whether the lease was still kept. */
  #stop(): boolean {
    if (!this.#isKept) return false;
    this.#isKept = false;
    this.#timer.cancel();
    this.#deps.leases.held.delete(this.#slot);
    return true;
  }
}
