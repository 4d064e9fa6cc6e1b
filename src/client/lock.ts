/// <reference lib="esnext.disposable" preserve="true" />
/**
 * A distributed lock: a strong key that holds a random owner id and has a TTL, the lease. The
 * version of the write that created it is the fencing token (Kleppmann, "How to do distributed
 * locking", 2016). Acquiring, renewing and releasing check the owner id, so each can be retried.
 *
 * A waiter is queued by the node, which holds its response until it is the waiter's turn, or for a
 * second. The waiter then asks again, which shows that it is still there, and takes the lock.
 */

import { onAbort } from '../base/abort.js';
import { backoffMs } from '../base/backoff.js';
import { memoize } from '../base/memoize.js';
import type { SlotTable } from '../base/slotTable.js';
import { sleep, type Timer, type Timers } from '../base/timers.js';
import type { Key, Ttl } from '../protocol/apiTypes.js';
import { checkOptions, optionNames, signalOf } from '../protocol/arguments.js';
import { toBase64Url } from '../protocol/base64Url.js';
import { copyBytes } from '../protocol/bytes.js';
import {
  BusyError,
  ClosedError,
  DisconnectedError,
  errorOfStatus,
  InvalidArgumentError,
  LockLostError,
  LockTimeoutError,
  OrlopError,
  OutcomeUnknownError,
  QueueFullError,
  RateLimitedError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
} from '../protocol/errors.js';
import {
  checkLockTtl,
  DEFAULT_LOCK_TTL_MS,
  LABEL_END,
  LOCK_GRACE_MS,
  type LockRequestOptions,
  lockRequest,
  MAX_HOLD_MS,
  MAX_OWNER_BYTES,
  unlockRequest,
} from '../protocol/lock.js';
import type { Request } from '../protocol/request.js';
import { checkKey, parseTtl } from '../protocol/requestBuilders.js';
import { FIRST_ERROR, STATUS } from '../protocol/status.js';
import { type CallPolicy, changePolicy, IDEMPOTENT, type LastContact } from './calls/call.js';
import type { ReadResult } from './calls/singleCall.js';
import type { ControlPath } from './connection/controlPath.js';
import type { Runtime } from './runtime.js';
import { type Tracer, traced } from './telemetry/tracing.js';

export interface LockOptions {
  /**
   * The lease: how long the lock stays taken if its holder dies or is cut off. Milliseconds or a
   * string such as `'30s'`, from 1 second to 1 day. It should outlast an election. Default: 15 s.
   */
  readonly ttl?: Ttl | undefined;
  /** How long to wait for the lock: a duration, 0 to try once, or by default `Infinity`. */
  readonly wait?: Ttl | undefined;
  /** Ends the wait, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface LockDeps extends Pick<Runtime, 'clock' | 'timers' | 'random'> {
  readonly control: Pick<ControlPath, 'submit'>;
  readonly tracer?: Tracer | undefined;
  /** For the timers of a held lock, which are nearly always cancelled. Default: `timers`. */
  readonly leaseTimers?: Timers;
  /** The client's default timeout. */
  readonly timeoutMs: number;
  /** The client's name, by which the list of locks shows it. */
  readonly name: string;
  /** The locks that the client holds or waits for, which it releases when it is closed. */
  readonly held: SlotTable<Pick<Lock, 'release'>>;
}

const OPTIONS = optionNames<LockOptions>({ ttl: true, wait: true, signal: true });
/** The rest of the lease allows for clock drift and for a late timer. */
const ABORT_SHARE = 0.9;
const RENEW_SHARE = 1 / 3;
const BACKOFF_MS = { min: 10, max: 250 };
const RETRY_MS = 50;
const SECRET_BYTES = 16;
/** The label of an owner id leaves this much room for the secret. */
const MAX_SECRET_LENGTH = 2 * SECRET_BYTES;

/** The start of the owner ids of the client with that name. */
const labelOf = memoize((name) => {
  const length = MAX_OWNER_BYTES - MAX_SECRET_LENGTH - LABEL_END.length;
  return name.replace(/[^ -~]/gu, '?').slice(0, length) + LABEL_END;
});

const TRANSIENT_ERRORS = [
  UnavailableError,
  OutcomeUnknownError,
  TimeoutError,
  DisconnectedError,
  ShuttingDownError,
  BusyError,
  QueueFullError,
  RateLimitedError,
];
const isTransient = (error: unknown): boolean =>
  TRANSIENT_ERRORS.some((kind) => error instanceof kind);

/** The fencing token, if the owner has the lock. `absent`: it has no lease or place to renew. */
type LockResult = bigint | 'taken' | 'absent';

const readResult: ReadResult<LockResult> = (response) => {
  const { status } = response;
  if (status >= FIRST_ERROR) throw errorOfStatus(status);
  return response.version() ?? (status === STATUS.EXISTS ? 'taken' : 'absent');
};

/** A key, and the owner id and lease that one `lock` call stores there. */
class Lease {
  readonly deps: LockDeps;
  readonly name: Key;
  readonly ttlMs: number;
  readonly policy: CallPolicy;
  readonly #owner: string;

  constructor(deps: LockDeps, name: Key, ttlMs: number, contact: LastContact | undefined) {
    this.policy = changePolicy(IDEMPOTENT, { contact });
    this.deps = deps;
    this.name = name;
    this.ttlMs = ttlMs;
    this.#owner = labelOf(deps.name) + toBase64Url(deps.random.bytes(SECRET_BYTES));
  }

  /** Short enough that a node which does not respond leaves time to ask another. */
  get timeoutMs(): number {
    return Math.min(this.deps.timeoutMs, Math.ceil(this.ttlMs / 4));
  }

  #send(request: Request): Promise<LockResult> {
    return this.deps.control.submit(request, readResult, this.policy, this.timeoutMs);
  }

  request(options: LockRequestOptions): Promise<LockResult> {
    return this.#send(lockRequest(this.name, this.#owner, this.ttlMs, options));
  }

  /**
   * Frees the lock or leaves its queue. Never rejects: if the cluster cannot be reached within one
   * timeout, the lease runs out.
   */
  async release(): Promise<void> {
    const { clock, timers, timeoutMs } = this.deps;
    const deadlineMs = clock.monotonicMs() + Math.min(timeoutMs, this.ttlMs);
    while (clock.monotonicMs() < deadlineMs) {
      try {
        await this.#send(unlockRequest(this.name, this.#owner));
        return;
      } catch (error) {
        if (!isTransient(error)) return;
        await sleep(timers, RETRY_MS);
      }
    }
  }
}

/** A lock that has been acquired. It renews its lease until it is released or lost. */
export class Lock {
  /**
   * The fencing token, higher than that of every earlier holder. A holder can be paused for longer
   * than its lease without noticing, so only a resource that rejects lower tokens is safe from it.
   */
  readonly token: bigint;
  readonly #lease: Lease;
  /** In `LockDeps.held`. */
  readonly #slot: number;
  /** Most holders never ask for the signal, so it and its error are made on demand. */
  #controller: AbortController | undefined;
  #loss: { readonly message: string; readonly cause: unknown } | undefined;
  #abortAtMs = 0;
  #timers: Timer[] = [];
  #releasing: Promise<void> | undefined;

  /** `sentMs` is the monotonic time before the request that started the lease was sent. */
  constructor(lease: Lease, token: bigint, sentMs: number) {
    this.#lease = lease;
    this.token = token;
    this.#slot = lease.deps.held.add(this);
    this.#onRenewed(sentMs);
  }

  /** Aborts with a `LockLostError` before the lease can run out, and when the lock is released. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (!this.#isHeld) this.#signalLoss();
    return this.#controller.signal;
  }

  get #isHeld(): boolean {
    // After a pause of the process, the caller can run before the timer.
    if (this.#lease.deps.clock.monotonicMs() >= this.#abortAtMs) this.#expire();
    return this.#loss === undefined;
  }

  #signalLoss(): void {
    if (this.#loss === undefined || this.#controller?.signal.aborted !== false) return;
    this.#controller.abort(new LockLostError(this.#loss.message, { cause: this.#loss.cause }));
  }

  /** The time until `signal` aborts unless a renewal succeeds; 0 once it has aborted. */
  get remainingMs(): number {
    return this.signal.aborted ? 0 : this.#abortAtMs - this.#lease.deps.clock.monotonicMs();
  }

  #onRenewed(sentMs: number): void {
    const { ttlMs, deps } = this.#lease;
    const { leaseTimers = deps.timers } = deps;
    const elapsedMs = deps.clock.monotonicMs() - sentMs;
    const after = (delayMs: number, task: () => void): Timer =>
      leaseTimers.after(Math.max(0, Math.floor(delayMs - elapsedMs)), task).unref();
    this.#abortAtMs = sentMs + ABORT_SHARE * ttlMs;
    for (const timer of this.#timers) timer.cancel();
    this.#timers = [
      after(ABORT_SHARE * ttlMs, () => this.#expire()),
      // The holder of a long lease must learn within the grace period that a node has forgotten it.
      after(RENEW_SHARE * Math.min(ttlMs, LOCK_GRACE_MS), () => void this.#renew()),
    ];
  }

  async #renew(): Promise<void> {
    const lease = this.#lease;
    const { clock, timers } = lease.deps;
    while (this.#isHeld) {
      const sentMs = clock.monotonicMs();
      try {
        const isOwned = typeof (await lease.request({ ifPresent: true })) === 'bigint';
        if (!isOwned) this.#abort('the lock has expired or was deleted');
        else if (this.#isHeld) this.#onRenewed(sentMs);
        return;
      } catch (cause) {
        if (!isTransient(cause)) this.#abort('the lease cannot be renewed', cause);
        await sleep(timers, RETRY_MS);
      }
    }
  }

  #expire(): void {
    this.#abort('the lease was not renewed in time');
  }

  #abort(message: string, cause?: unknown): void {
    if (this.#loss !== undefined) return;
    this.#loss = { message, cause };
    for (const timer of this.#timers) timer.cancel();
    this.#lease.deps.held.delete(this.#slot);
    this.#signalLoss();
  }

  /** Aborts `signal` and frees the lock, unless another owner has it by now. Never rejects. */
  release(): Promise<void> {
    this.#abort('the lock was released');
    const lease = this.#lease;
    const subject = { key: lease.name, contact: lease.policy.contact };
    this.#releasing ??= traced(lease.deps.tracer, 'unlock', subject, () => lease.release());
    return this.#releasing;
  }

  /** Supports `await using`: releases the lock at the end of the block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

function parseOptions(options: LockOptions | undefined): { ttlMs: number; waitMs: number } {
  checkOptions(options, OPTIONS);
  const { ttl = DEFAULT_LOCK_TTL_MS, wait = Number.POSITIVE_INFINITY } = options ?? {};
  const ttlMs = checkLockTtl(parseTtl(ttl) ?? Number.POSITIVE_INFINITY);
  try {
    return { ttlMs, waitMs: wait === 0 ? 0 : (parseTtl(wait) ?? Number.POSITIVE_INFINITY) };
  } catch (cause) {
    const message = "wait must be 0, milliseconds, a string such as '10s', or Infinity";
    throw new InvalidArgumentError(message, { cause });
  }
}

/** One `lock` call, until it has the lock or gives up. */
class Acquisition {
  readonly #lease: Lease;
  readonly #deadlineMs: number;
  #attempts = 0;
  #isQueued = false;
  #isGranted = false;
  /** Whether the owner may have the lock or a place in its queue. */
  #mustRelease = false;
  #cancelled: { readonly reason: unknown } | undefined;

  constructor(lease: Lease, waitMs: number) {
    this.#lease = lease;
    this.#deadlineMs = lease.deps.clock.monotonicMs() + waitMs;
  }

  get #remainingMs(): number {
    return this.#deadlineMs - this.#lease.deps.clock.monotonicMs();
  }

  /** Leaves the queue, which also makes the node respond to the request that it holds. */
  async cancel(reason: unknown): Promise<void> {
    if (this.#isGranted) return;
    this.#cancelled ??= { reason };
    await this.#lease.release();
  }

  /** Called when the client closes. */
  release(): Promise<void> {
    return this.cancel(new ClosedError());
  }

  async run(): Promise<Lock> {
    try {
      return await this.#acquire();
    } catch (error) {
      // Also after `cancel`, whose request may have overtaken the last attempt.
      if (this.#mustRelease) await this.#lease.release();
      throw this.#cancelled === undefined ? error : this.#cancelled.reason;
    }
  }

  async #acquire(): Promise<Lock> {
    const { clock, timers, random } = this.#lease.deps;
    for (let failures = 0; ; ) {
      let failure: unknown;
      try {
        // A grant is later than the request that it responds to, so the lease starts after this.
        const sentMs = clock.monotonicMs();
        const result = await this.#attempt();
        if (typeof result === 'bigint' && this.#cancelled === undefined) {
          // After a pause of this process, the lease may have ended and the lock have passed on.
          if (clock.monotonicMs() - sentMs >= ABORT_SHARE * this.#lease.ttlMs)
            throw new TimeoutError('the lock was granted too late to be used');
          this.#isGranted = true;
          return new Lock(this.#lease, result, sentMs);
        }
        failures = 0;
      } catch (error) {
        if (!isTransient(error)) throw error;
        failure = error;
        const delayMs = backoffMs(failures++, BACKOFF_MS.min, BACKOFF_MS.max);
        const sleepMs = Math.min(this.#remainingMs, delayMs * (0.5 + random.fraction()));
        if (sleepMs > 0) await sleep(timers, sleepMs);
      }
      if (this.#cancelled !== undefined || this.#remainingMs <= 0)
        throw failure ?? new LockTimeoutError('the lock is held by another owner');
    }
  }

  async #attempt(): Promise<LockResult> {
    const lease = this.#lease;
    const holdMs = Math.ceil(Math.min(this.#remainingMs, MAX_HOLD_MS, lease.timeoutMs / 2));
    const wait = holdMs > 0 ? { holdMs, attempt: ++this.#attempts } : undefined;
    try {
      // With the condition, a request that is delayed beyond the release cannot queue the owner.
      const result = await lease.request({ wait, ifPresent: this.#isQueued });
      this.#isQueued = result === 'taken' && wait !== undefined;
      this.#mustRelease ||= this.#isQueued || typeof result === 'bigint';
      return result;
    } catch (error) {
      this.#mustRelease ||= error instanceof OrlopError && error.outcome === 'unknown';
      throw error;
    }
  }
}

/** See `Client.lock`. */
export async function acquireLock(
  deps: LockDeps,
  name: Key,
  options?: LockOptions,
  contact?: LastContact,
): Promise<Lock> {
  const { ttlMs, waitMs } = parseOptions(options);
  const key = checkKey(name);
  const signal = signalOf(options);
  const lease = new Lease(deps, typeof key === 'string' ? key : copyBytes(key), ttlMs, contact);
  const acquisition = new Acquisition(lease, waitMs);
  const stop = signal && onAbort(signal, () => void acquisition.cancel(signal.reason));
  const slot = deps.held.add(acquisition);
  try {
    return await acquisition.run();
  } finally {
    stop?.();
    deps.held.delete(slot);
  }
}
