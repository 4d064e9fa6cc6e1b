/**
 * A fixed-window rate limiter. One INCR counts the call, starts the window if there is none, and
 * returns the time left, so there is no race between counting and setting the expiry.
 */
import type { Key, Ttl } from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import type { Request } from '../protocol/request.js';
import { incrRequest, parseTtl } from '../protocol/requestBuilders.js';
import { readCounter } from '../protocol/results.js';
import { FLAG_WITH_META } from '../protocol/wire.js';
import type { ReadResult } from './calls/singleCall.js';
import type { CallOptions } from './options.js';

/** Options of `rateLimit`. */
export interface RateLimitOptions extends Omit<CallOptions, 'nearCache'> {
  /** The number of calls allowed in one window: an integer, 0 or more. */
  readonly limit: number;
  /** The length of a window, counted from its first call: milliseconds, or a string like `'1m'`. */
  readonly window: Ttl;
}

/** The result of `rateLimit`. */
export interface RateLimitResult {
  readonly allowed: boolean;
  /** The calls in this window, including this one and the refused ones. */
  readonly count: number;
  /** How many more calls this window allows. */
  readonly remaining: number;
  /** Milliseconds until the window ends; `Infinity` if another write left the key without a TTL. */
  readonly resetMs: number;
}

const OPTIONS = optionNames<RateLimitOptions>({
  limit: true,
  window: true,
  timeoutMs: true,
  level: true,
  retryWrites: true,
  signal: true,
});

function windowMsOf(window: Ttl | undefined): number {
  try {
    const windowMs = window === undefined ? undefined : parseTtl(window);
    if (windowMs !== undefined) return windowMs;
  } catch {
    // The error for a TTL suggests 'never', which is no valid window.
  }
  throw new InvalidArgumentError(
    "window must be a duration from 1 ms to 34 years, such as 60000 or '1m'",
  );
}

/** Builds the INCR. Throws `InvalidArgumentError`. */
export function rateLimitRequest(key: Key, options: RateLimitOptions): Request {
  checkOptions(options, OPTIONS);
  if (!Number.isSafeInteger(options?.limit) || options.limit < 0) {
    throw new InvalidArgumentError('limit must be an integer, 0 or more');
  }
  const request = incrRequest(key, 1, { ttl: windowMsOf(options.window) });
  request.flags = (request.flags ?? 0) | FLAG_WITH_META;
  return request;
}

export function rateLimitReader(limit: number): ReadResult<RateLimitResult> {
  return (response) => {
    // Only an INCR with `ifPresent` can miss.
    const count = readCounter(response) as number;
    return {
      allowed: count <= limit,
      count,
      remaining: Math.max(0, limit - count),
      resetMs: response.ttlMs() ?? Number.POSITIVE_INFINITY,
    };
  };
}
