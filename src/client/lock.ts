/// <reference lib="esnext.disposable" preserve="true" />
/**
 * A distributed lock: a strong key that holds a random owner id and has a TTL, the lease. The
 * version of the write that created it is the fencing token (Kleppmann, "How to do distributed
 * locking", 2016). Acquiring, renewing and releasing check the owner id, so each can be retried.
 */

import { backoffMs } from '../base/backoff.js';
import { sleep, type Timer } from '../base/timers.js';
import type { Key, Ttl } from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { copyBytes } from '../protocol/bytes.js';
import {
  BusyError,
  DisconnectedError,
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
import { checkKey, parseTtl } from '../protocol/requestBuilders.js';
import type { TransactionOperation } from '../protocol/transactionBuilder.js';
import type { Runtime } from './runtime.js';
import type { StrongClient } from './strong.js';

declare global {
  /** Lets the client's types compile in a project that has neither the DOM's nor Node's. */
  interface AbortSignal {
    readonly aborted: boolean;
  }
}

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
  readonly strong: Pick<StrongClient, 'get' | 'txn'>;
  /** The client's default timeout. */
  readonly timeoutMs: number;
  /** The locks that the client holds, which it releases when it is closed. */
  readonly held: Set<Lock>;
}

const OPTIONS = optionNames<LockOptions>({ ttl: true, wait: true, signal: true });
const DEFAULT_TTL_MS = 15_000;
const MIN_TTL_MS = 1_000;
const MAX_TTL_MS = 86_400_000;
/** The rest of the lease allows for clock drift and for a late timer. */
const ABORT_SHARE = 0.9;
const RENEW_SHARE = 1 / 3;
const POLL_MS = { min: 10, max: 250 };
const RETRY_MS = 50;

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

/** A key, and the owner id and lease that one `lock` call stores there. */
class Lease {
  readonly deps: LockDeps;
  readonly name: Key;
  readonly ttlMs: number;
  readonly #owner: string;

  constructor(deps: LockDeps, name: Key, ttlMs: number) {
    this.deps = deps;
    this.name = name;
    this.ttlMs = ttlMs;
    const hex = (byte: number): string => byte.toString(16).padStart(2, '0');
    this.#owner = Array.from(deps.random.bytes(16), hex).join('');
  }

  /** Short enough that a node which does not respond leaves time to ask another. */
  get #options(): { timeoutMs: number } {
    return { timeoutMs: Math.min(this.deps.timeoutMs, Math.ceil(this.ttlMs / 4)) };
  }

  /** Whether the key exists for another owner. A read costs the cluster no log entry. */
  async isTaken(): Promise<boolean> {
    const owner = await this.deps.strong.get(this.name, this.#options);
    return owner !== undefined && owner !== this.#owner;
  }

  /**
   * Resolves to the fencing token, or to undefined if another owner has the lock. After an attempt
   * with an unknown outcome the key may be this owner's already, and is then written again.
   */
  async acquire(mayOwn: boolean): Promise<bigint | undefined> {
    const { name: key, ttlMs: ttl } = this;
    const value = this.#owner;
    const onSuccess = [{ op: 'set', key, value, ttl }] as const;
    for (const compare of [{ key, absent: true }, ...(mayOwn ? [{ key, value }] : [])]) {
      const result = await this.deps.strong.txn({ compare: [compare], onSuccess }, this.#options);
      if (result.succeeded) return result.results[0]?.version;
    }
    return undefined;
  }

  /** Runs `operation` if this owner has the lock, and resolves to whether it does. */
  async ifOwned(operation: TransactionOperation): Promise<boolean> {
    const compare = [{ key: this.name, value: this.#owner }];
    return (await this.deps.strong.txn({ compare, onSuccess: [operation] }, this.#options))
      .succeeded;
  }

  /** Never rejects: if the cluster cannot be reached within one timeout, the lease runs out. */
  async release(): Promise<void> {
    const { clock, timers, timeoutMs } = this.deps;
    const deadlineMs = clock.monotonicMs() + Math.min(timeoutMs, this.ttlMs);
    while (clock.monotonicMs() < deadlineMs) {
      try {
        await this.ifOwned({ op: 'del', key: this.name });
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
  readonly #controller = new AbortController();
  #abortAtMs = 0;
  #timers: Timer[] = [];
  #releasing: Promise<void> | undefined;

  /** `sentMs` is the monotonic time before the request that started the lease was sent. */
  constructor(lease: Lease, token: bigint, sentMs: number) {
    this.#lease = lease;
    this.token = token;
    lease.deps.held.add(this);
    this.#onRenewed(sentMs);
  }

  /** Aborts with a `LockLostError` before the lease can run out, and when the lock is released. */
  get signal(): AbortSignal {
    // After a pause of the process, the caller can run before the timer.
    if (this.#lease.deps.clock.monotonicMs() >= this.#abortAtMs) this.#expire();
    return this.#controller.signal;
  }

  #onRenewed(sentMs: number): void {
    const { ttlMs, deps } = this.#lease;
    const after = (share: number, task: () => void): Timer =>
      deps.timers
        .after(Math.max(0, sentMs + share * ttlMs - deps.clock.monotonicMs()), task)
        .unref();
    this.#abortAtMs = sentMs + ABORT_SHARE * ttlMs;
    for (const timer of this.#timers) timer.cancel();
    this.#timers = [
      after(ABORT_SHARE, () => this.#expire()),
      after(RENEW_SHARE, () => void this.#renew()),
    ];
  }

  async #renew(): Promise<void> {
    const lease = this.#lease;
    const { clock, timers } = lease.deps;
    while (!this.signal.aborted) {
      const sentMs = clock.monotonicMs();
      try {
        const isOwned = await lease.ifOwned({ op: 'touch', key: lease.name, ttl: lease.ttlMs });
        if (!isOwned) this.#abort('the lock has expired or was deleted');
        else if (!this.signal.aborted) this.#onRenewed(sentMs);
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
    if (this.#controller.signal.aborted) return;
    for (const timer of this.#timers) timer.cancel();
    this.#lease.deps.held.delete(this);
    this.#controller.abort(new LockLostError(message, { cause }));
  }

  /** Aborts `signal` and frees the lock, unless another owner has it by now. Never rejects. */
  release(): Promise<void> {
    this.#abort('the lock was released');
    this.#releasing ??= this.#lease.release();
    return this.#releasing;
  }

  /** Supports `await using`: releases the lock at the end of the block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

function parseOptions(options: LockOptions | undefined): { ttlMs: number; waitMs: number } {
  checkOptions(options, OPTIONS);
  const { ttl = DEFAULT_TTL_MS, wait = Number.POSITIVE_INFINITY } = options ?? {};
  const ttlMs = parseTtl(ttl) ?? Number.POSITIVE_INFINITY;
  if (ttlMs < MIN_TTL_MS || ttlMs > MAX_TTL_MS)
    throw new InvalidArgumentError('the ttl of a lock must be between 1 second and 1 day');
  try {
    return { ttlMs, waitMs: wait === 0 ? 0 : (parseTtl(wait) ?? Number.POSITIVE_INFINITY) };
  } catch (cause) {
    const message = "wait must be 0, milliseconds, a string such as '10s', or Infinity";
    throw new InvalidArgumentError(message, { cause });
  }
}

/** See `Client.lock`. */
export async function acquireLock(deps: LockDeps, name: Key, options?: LockOptions): Promise<Lock> {
  const { clock, timers, random } = deps;
  const { ttlMs, waitMs } = parseOptions(options);
  const key = checkKey(name);
  const lease = new Lease(deps, typeof key === 'string' ? key : copyBytes(key), ttlMs);
  const deadlineMs = clock.monotonicMs() + waitMs;
  let mayOwn = false;
  try {
    for (let attempt = 0; ; attempt++) {
      options?.signal?.throwIfAborted();
      let failure: unknown = new LockTimeoutError(`the lock is held by another owner`);
      try {
        const isTaken = attempt > 0 && (await lease.isTaken());
        const sentMs = clock.monotonicMs();
        const token = isTaken ? undefined : await lease.acquire(mayOwn);
        if (token !== undefined) return new Lock(lease, token, sentMs);
      } catch (error) {
        mayOwn ||= error instanceof OrlopError && error.outcome === 'unknown';
        if (!isTransient(error)) throw error;
        failure = error;
      }
      const remainingMs = deadlineMs - clock.monotonicMs();
      if (remainingMs <= 0) throw failure;
      const pollMs = backoffMs(attempt, POLL_MS.min, POLL_MS.max);
      await sleep(timers, Math.min(remainingMs, pollMs * (0.5 + random.fraction())));
    }
  } catch (error) {
    if (mayOwn) await lease.release();
    throw error;
  }
}
