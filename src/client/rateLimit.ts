/**
 * The rate limiter. For a fixed window, one INCR counts the call, starts the window if there is
 * none, and returns the time left, so there is no race between counting and setting the expiry.
 */
import { ignore } from '../base/ignore.js';
import type { Key, Ttl } from '../protocol/apiTypes.js';
import { checkOptions, optionNames } from '../protocol/arguments.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { checkKey, incrRequest, parseTtl } from '../protocol/requestBuilders.js';
import { readCounter, readOk } from '../protocol/results.js';
import { FLAG_WITH_META } from '../protocol/wire.js';
import { callRequest } from './calls/redisCall.js';
import { AS_TEXT, ReplyReader } from './calls/redisReply.js';
import type { ReadResult } from './calls/singleCall.js';
import type { Submitter } from './calls/submitter.js';
import type { CallOptions } from './options.js';
import { slidingRequest } from './slidingWindow.js';

/** Options of `rateLimit`. */
export interface RateLimitOptions extends Omit<CallOptions, 'nearCache'> {
  /** The total cost allowed in one window: an integer, 0 or more. */
  readonly limit: number;
  /** The length of a window: milliseconds, or a string like `'1m'`. */
  readonly window: Ttl;
  /** How much of the limit this call uses: an integer, 0 or more. Default: 1. */
  readonly cost?: number | undefined;
  /**
   * Whether the limit holds for every span of that length, and refused calls use none of it.
   * Default: false, for a fixed window that starts at its first call.
   */
  readonly sliding?: boolean | undefined;
}

/** The result of `rateLimit`. */
export interface RateLimitResult {
  readonly allowed: boolean;
  /** The cost in this window, including this call's. A fixed window also counts refused calls. */
  readonly count: number;
  /** How much more cost the window allows. */
  readonly remaining: number;
  /**
   * Milliseconds until a fixed window ends. For a sliding one: until a refused call would be
   * allowed, or else until `remaining` next grows.
   */
  readonly resetMs: number;
}

const OPTIONS = optionNames<RateLimitOptions>({
  limit: true,
  window: true,
  cost: true,
  sliding: true,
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

function checkAmount(name: string, amount: number): number {
  if (Number.isSafeInteger(amount) && amount >= 0) return amount;
  throw new InvalidArgumentError(`${name} must be an integer, 0 or more`);
}

function resultOf(limit: number, count: number, used: number, resetMs: number): RateLimitResult {
  return { allowed: count <= limit, count, remaining: Math.max(0, limit - used), resetMs };
}

/** Throws `InvalidArgumentError`. */
export function rateLimit(
  submitter: Submitter,
  key: Key,
  options: RateLimitOptions,
): Promise<RateLimitResult> {
  checkOptions(options, OPTIONS);
  const limit = checkAmount('limit', options?.limit);
  const windowMs = windowMsOf(options.window);
  const { cost = 1, sliding = false } = options;
  checkAmount('cost', cost);
  if (typeof sliding !== 'boolean') throw new InvalidArgumentError('sliding must be true or false');
  if (sliding) {
    const read: ReadResult<RateLimitResult> = (response) => {
      const [used, resetMs] = new ReplyReader(response).next(AS_TEXT) as [number, number];
      const count = used + cost;
      return resultOf(limit, count, count <= limit ? count : used, resetMs);
    };
    const request = slidingRequest(checkKey(key), limit, windowMs, cost);
    return submitter.submitWrite(request, read, options);
  }
  const request = incrRequest(key, cost, { ttl: windowMs });
  request.flags = (request.flags ?? 0) | FLAG_WITH_META;
  const read: ReadResult<RateLimitResult> = (response) => {
    // Only an INCR with `ifPresent` can miss.
    const count = readCounter(response) as number;
    const ttlMs = response.ttlMs();
    if (ttlMs === undefined) startWindow(submitter, request.key as Key, windowMs).catch(ignore);
    return resultOf(limit, count, count, ttlMs ?? windowMs);
  };
  return submitter.submitWrite(request, read, options);
}

/** Another write has left the counter without a TTL. If this fails, the next call tries again. */
async function startWindow(submitter: Submitter, key: Key, windowMs: number): Promise<void> {
  await submitter.submitWrite(callRequest(key, [['PEXPIRE', key, windowMs, 'NX']]), readOk);
}
