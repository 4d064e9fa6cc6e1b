/** The options of `getOrSet`, and their validation. */
import { MAX_TIMER_MS } from '../base/timers.js';
import type { CallOptions, Expiry } from '../protocol/apiTypes.js';
import { checkOptions } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { EXPIRY_OPTIONS, parseTtl, setRequest } from '../protocol/requestBuilders.js';
import { checkTags } from '../protocol/taggedEntry.js';
import { MAX_LEASE_MS, MAX_TTL_MS } from '../protocol/wire.js';

/** Options of `getOrSet`. Durations are milliseconds or strings such as `'10s'`. */
export interface GetOrSetOptions extends Expiry, CallOptions {
  /** The call fails with `TimeoutError` after this long, waiting included. Default: 1 min. */
  readonly hardTimeout?: number | string | undefined;
  /** How long other callers wait for a load whose process has died. Default: 10 s; at most 1 h. */
  readonly leaseTime?: number | string | undefined;
  /** For this long after `ttl`, return the old value and refresh it in the background. */
  readonly staleWhileRevalidate?: number | string | undefined;
  /** For this long after `ttl`, return the old value if the loader fails. */
  readonly staleIfError?: number | string | undefined;
  /** Within `staleIfError`, return the old value after this long, while the load goes on. */
  readonly softTimeout?: number | string | undefined;
  /** For this long after a failed refresh, return the old value without loading. Default: 5 s. */
  readonly retryDelay?: number | string | undefined;
  /** Shortens `ttl` by a random share of up to this fraction, from 0 to 1. Default: 0. */
  readonly jitter?: number | undefined;
  /** The tags of the value; see `invalidateTags`. A stored value that lacks one is loaded again. */
  readonly tags?: readonly string[] | undefined;
}

/** Validated `GetOrSetOptions`. */
export interface LoadPolicy {
  /** The options of its requests. The signal is not among them, since callers share these. */
  readonly call: CallOptions;
  /** Those of leases and of requests after the loader. The `hardTimeout` does not shorten them. */
  readonly writeCall: CallOptions;
  /** The time limit of a request with `call`. */
  readonly timeoutMs: number;
  readonly tags: readonly string[];
  readonly leaseMs: number;
  readonly hardMs: number;
  /** Infinity without `softTimeout`. */
  readonly softMs: number;
  readonly retryMs: number;
  readonly revalidateMs: number;
  /** How long a value is kept after its `ttl`. */
  readonly staleMs: number;
  /** Undefined for no expiry, and with `expiresAt`. */
  readonly ttlMs: number | undefined;
  readonly expiresAt: Expiry['expiresAt'];
  readonly jitter: number;
}

const DEFAULT_LEASE_MS = 10_000;
const DEFAULT_HARD_TIMEOUT_MS = 60_000;
const DEFAULT_RETRY_DELAY_MS = 5000;
const NO_NAMES: readonly string[] = [];
const NAMES = new Set([
  ...EXPIRY_OPTIONS,
  ...['leaseTime', 'staleWhileRevalidate', 'staleIfError', 'jitter', 'tags'],
  ...['hardTimeout', 'softTimeout', 'retryDelay'],
]);

function durationMs(name: string, duration: number | string, minMs: number, maxMs: number): number {
  if (Number.isInteger(duration) && (duration as number) >= minMs && (duration as number) <= maxMs)
    return duration as number;
  let cause: unknown;
  try {
    const isValidType = typeof duration === 'number' || typeof duration === 'string';
    const parsedMs = duration === 0 ? 0 : parseTtl(duration);
    if (isValidType && parsedMs !== undefined && parsedMs >= minMs && parsedMs <= maxMs)
      return parsedMs;
  } catch (error) {
    cause = error;
  }
  const message = `${name} must be a duration from ${minMs} to ${maxMs} ms, such as '10s'`;
  throw new InvalidArgumentError(message, { cause });
}

/** Throws `InvalidArgumentError` for an invalid option. `defaultTimeoutMs` is that of a request. */
export function loadPolicyOf(options: GetOrSetOptions, defaultTimeoutMs = 0): LoadPolicy {
  checkOptions(options, NAMES);
  const { ttl, expiresAt, timeoutMs, level, retryWrites, nearCache, jitter = 0 } = options;
  const { leaseTime = DEFAULT_LEASE_MS, staleWhileRevalidate = 0, staleIfError = 0 } = options;
  if (expiresAt !== undefined) setRequest('key', '', { ttl, expiresAt });
  const leaseMs = durationMs('leaseTime', leaseTime, 1, MAX_LEASE_MS);
  const ttlMs = ttl === undefined ? undefined : parseTtl(ttl);
  const maxStaleMs = MAX_TTL_MS - (ttlMs ?? 0);
  const revalidateMs = durationMs('staleWhileRevalidate', staleWhileRevalidate, 0, maxStaleMs);
  const staleMs = Math.max(revalidateMs, durationMs('staleIfError', staleIfError, 0, maxStaleMs));
  if (typeof jitter !== 'number' || !(jitter >= 0 && jitter <= 1))
    throw new InvalidArgumentError('jitter must be a number from 0 to 1');
  if (ttlMs === undefined && (staleMs > 0 || jitter > 0))
    throw new InvalidArgumentError('staleWhileRevalidate, staleIfError and jitter need a ttl');
  const { hardTimeout = DEFAULT_HARD_TIMEOUT_MS, softTimeout } = options;
  const { retryDelay = DEFAULT_RETRY_DELAY_MS } = options;
  const hardMs = durationMs('hardTimeout', hardTimeout, 1, MAX_TIMER_MS);
  const retryMs = durationMs('retryDelay', retryDelay, 0, MAX_LEASE_MS);
  const softMs =
    softTimeout === undefined ? Infinity : durationMs('softTimeout', softTimeout, 1, MAX_TIMER_MS);
  if (softTimeout !== undefined && staleMs === revalidateMs)
    throw new InvalidArgumentError('softTimeout needs a staleIfError above staleWhileRevalidate');
  const tags = options.tags === undefined ? NO_NAMES : checkTags(options.tags);
  const writeCall = { timeoutMs, level, retryWrites, nearCache, signal: undefined };
  // A cache that hangs must leave time for the loader.
  const limitMs = Math.ceil(hardMs / 2);
  const isLimited = limitMs < (timeoutMs ?? defaultTimeoutMs);
  return {
    call: isLimited ? { ...writeCall, timeoutMs: limitMs } : writeCall,
    writeCall,
    timeoutMs: isLimited ? limitMs : (timeoutMs ?? defaultTimeoutMs),
    tags,
    leaseMs,
    hardMs,
    softMs,
    retryMs,
    revalidateMs,
    staleMs,
    ttlMs,
    expiresAt,
    jitter,
  };
}

/** Remembers the last policy, because checking the same options again would slow down each hit. */
export class LastPolicy {
  readonly #defaultTimeoutMs: number | undefined;
  /** The name and then the value of each option that `#policy` was made from. */
  #given: unknown[] = [];
  #policy: LoadPolicy | undefined;

  constructor(defaultTimeoutMs: number | undefined) {
    this.#defaultTimeoutMs = defaultTimeoutMs;
  }

  /** Like `loadPolicyOf`. */
  of(options: GetOrSetOptions): LoadPolicy {
    const isLiteral = options?.constructor === Object;
    if (isLiteral && this.#policy !== undefined && this.#matches(options)) return this.#policy;
    const policy = loadPolicyOf(options, this.#defaultTimeoutMs);
    if (!isLiteral) return policy;
    this.#given = [];
    for (const name in options)
      if (name !== 'signal') this.#given.push(name, options[name as keyof GetOrSetOptions]);
    this.#policy = policy;
    return policy;
  }

  /** An object may have been modified, so tags are compared one by one, and no date matches. */
  #matches(options: GetOrSetOptions): boolean {
    const given = this.#given;
    let at = 0;
    for (const name in options) {
      if (name === 'signal') continue;
      const value = options[name as keyof GetOrSetOptions];
      if (given[at++] !== name) return false;
      const last = given[at++];
      const isSame =
        typeof value === 'object' ? name === 'tags' && this.#hasTags(value) : last === value;
      if (!isSame) return false;
    }
    return at === given.length;
  }

  #hasTags(tags: unknown): boolean {
    const last = this.#policy?.tags ?? NO_NAMES;
    return (
      Array.isArray(tags) && tags.length === last.length && last.every((it, n) => it === tags[n])
    );
  }
}
