/** Takes, awaits, fills and releases the leases of missing keys (`docs/internals/protocol.md`). */
import type { Clock } from '../base/clock.js';
import type { Timers } from '../base/timers.js';
import type { Key, Meta } from '../protocol/apiTypes.js';
import {
  BusyError,
  DisconnectedError,
  errorOfStatus,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
} from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { STATUS } from '../protocol/status.js';
import {
  FLAG_NO_VALUE,
  FLAG_TTL,
  FLAG_VERSION,
  OP_FILL,
  OP_LEASE,
  TYPE_TAGGED,
} from '../protocol/wire.js';
import type { CallOptions } from './options.js';
import type { ReadResult } from './singleCall.js';

export interface LeaseDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Sends a request. It fails instead of waiting for a node whose circuit breaker is open. */
  submit<T>(request: Request, read: ReadResult<T>, options: CallOptions): Promise<T>;
  /** Sends a write. It ignores the circuit breaker, because other clients wait for this write. */
  store(request: Request, options: CallOptions): Promise<unknown>;
  /** See `ChangeStreams.watchKey`. */
  watchKey(key: Key, wake: () => void): () => void;
}

export interface LeaseRequest {
  readonly key: Key;
  readonly leaseMs: number;
  readonly call: CallOptions;
  /** Reads the key's value, if the response has one. */
  readonly read: ReadResult<Meta<unknown> | undefined>;
  /** The version of a stored value that the lease may replace. */
  readonly replaces?: bigint | undefined;
}

export type LeaseResult =
  | { readonly kind: 'value'; readonly entry: Meta<unknown> | undefined }
  | { readonly kind: 'granted' | 'held'; readonly version: bigint; readonly remainingMs: number };

/**
 * A caller waits for a holder and for its successor. If loaders keep failing or finding nothing,
 * all callers would otherwise run them one after another.
 */
const MAX_HOLDERS = 2;
/** A waiter asks again after this long, because its watch may be refused or on a failed node. */
const POLL_MS = 1000;
/**
 * How long a waiter keeps asking while its requests fail, at most until the lease ends. Otherwise
 * the failure of the granting node would start the loaders of all waiters at once.
 */
const FAILOVER_MS = 10_000;
const NODE_FAILURES = [
  BusyError,
  DisconnectedError,
  OutcomeUnknownError,
  ShuttingDownError,
  TimeoutError,
  UnavailableError,
] as const;

/** Asks for a lease once. */
export function tryLease(deps: LeaseDeps, lease: LeaseRequest): Promise<LeaseResult> {
  const { key, leaseMs, replaces } = lease;
  const flags = FLAG_TTL | (replaces === undefined ? 0 : FLAG_VERSION);
  const request = { id: 0, opcode: OP_LEASE, flags, key, ttlMs: leaseMs, version: replaces ?? 0n };
  const read: ReadResult<LeaseResult> = (response) => {
    const { status } = response;
    if (status !== STATUS.OK && status !== STATUS.EXISTS) throw errorOfStatus(status);
    if (response.hasValue) return { kind: 'value', entry: lease.read(response) };
    const kind = status === STATUS.OK ? 'granted' : 'held';
    return { kind, version: response.version() ?? 0n, remainingMs: response.ttlMs() ?? 0 };
  };
  return deps.submit({ ...request, encoding: TYPE_TAGGED }, read, lease.call);
}

/** Asks until there is a value or the lease is granted. `held`: `MAX_HOLDERS` stored no value. */
export async function awaitLease(deps: LeaseDeps, lease: LeaseRequest): Promise<LeaseResult> {
  const holders = new Set<bigint>();
  let unwatch: (() => void) | undefined;
  let wake = (): void => {};
  let waitUntilMs = Number.NEGATIVE_INFINITY;
  const remainingMs = (): number => waitUntilMs - deps.clock.monotonicMs();
  try {
    while (true) {
      // Created first, so that a change during the request is not missed.
      const woken = new Promise<void>((resolve) => {
        wake = resolve;
      });
      try {
        const result = await tryLease(deps, lease);
        if (result.kind !== 'held' || holders.add(result.version).size > MAX_HOLDERS) return result;
        waitUntilMs = deps.clock.monotonicMs() + Math.min(result.remainingMs, FAILOVER_MS);
      } catch (error) {
        if (remainingMs() <= 0 || !NODE_FAILURES.some((kind) => error instanceof kind)) throw error;
      }
      unwatch ??= deps.watchKey(lease.key, () => wake());
      const timer = deps.timers.after(Math.min(Math.ceil(remainingMs()), POLL_MS), wake);
      await woken;
      timer.cancel();
    }
  } finally {
    unwatch?.();
  }
}

/** Converts an unconditional SET to the FILL of the lease `version`. */
export function fillRequest(set: Request, version: bigint): Request {
  return { ...set, opcode: OP_FILL, flags: (set.flags ?? 0) | FLAG_VERSION, version };
}

/** Lets the next caller have the lease. Never rejects, since the lease also ends by itself. */
export async function releaseLease(
  deps: LeaseDeps,
  { key, call }: Pick<LeaseRequest, 'key' | 'call'>,
  version: bigint,
): Promise<void> {
  const request = { id: 0, opcode: OP_FILL, flags: FLAG_VERSION | FLAG_NO_VALUE, key, version };
  await deps.store(request, call).catch(() => {});
}
