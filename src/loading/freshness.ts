/**
 * Decides what a stored entry is worth to a call. An entry is fresh until its stale period begins,
 * which it records as the time before its expiry, so no two clocks are compared. The call's options
 * say for how long after that it may still be served.
 */
import type { Clock } from '../base/clock.js';
import type { Key } from '../protocol/apiTypes.js';
import type { Codec } from '../protocol/codec.js';
import { ValueError } from '../protocol/errors.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readExists } from '../protocol/results.js';
import { STATUS } from '../protocol/status.js';
import type { LoadDeps } from './deps.js';
import { type Entry, entryOf, entryRequest, readEntry, stalePeriodOf } from './entry.js';
import type { LoadPolicy } from './options.js';

/** The parts of a call that decide which entries it can use. */
export interface Reader {
  readonly codec: Codec;
  readonly policy: LoadPolicy;
}

/** The low bits of a version are a counter, and the others the Unix time of the write. */
const VERSION_COUNTER_BITS = 22n;

/**
 * An entry of release 0.2.0 records no stale period, although its TTL includes one. It differs from
 * a value that `set` has written by its whole lifetime, which is about the call's TTL plus period.
 */
function hasUnrecordedPeriod(policy: LoadPolicy, nowMs: number, leftMs: number, version: bigint) {
  const { ttlMs = 0, staleMs, jitter } = policy;
  const freshMs = nowMs - Number(version >> VERSION_COUNTER_BITS) + leftMs - staleMs;
  const toleranceMs = Math.min(ttlMs, staleMs) / 2;
  return freshMs > Math.max(0, ttlMs * (1 - jitter) - toleranceMs) && freshMs < ttlMs + toleranceMs;
}

/** For how long the entry has been stale. It is fresh unless that is positive. */
export function staleForMs({ value, version, ttlMs }: Entry, policy: LoadPolicy, clock: Clock) {
  if (ttlMs === undefined) return 0;
  if (value.staleMs > 0) return value.staleMs - ttlMs;
  const mayBeStale = ttlMs < policy.staleMs;
  return mayBeStale && hasUnrecordedPeriod(policy, clock.nowMs(), ttlMs, version)
    ? policy.staleMs - ttlMs
    : 0;
}

/** Undefined if the entry lacks one of the call's tags, or cannot be decoded. */
export function readableValue({ value }: Entry, { codec, policy }: Reader): unknown {
  if (!policy.tags.every((tag) => value.tags.has(tag))) return undefined;
  try {
    return codec.decodeStored(value);
  } catch {
    return undefined;
  }
}

/** Like `readableValue`, but also undefined if the entry is too stale for the call. */
export function usableValue(entry: Entry, reader: Reader, clock: Clock): unknown {
  const isTooStale = staleForMs(entry, reader.policy, clock) > reader.policy.staleMs;
  return isTooStale ? undefined : readableValue(entry, reader);
}

/** The result of a read that gave no fresh value at once. */
export class NoHit {
  readonly kind: 'absent' | 'entry' | 'unread' | 'outage';
  readonly entry: Entry | undefined;

  constructor(kind: NoHit['kind'], entry?: Entry) {
    this.kind = kind;
    this.entry = entry;
  }
}

export const ABSENT = new NoHit('absent');
/** The entry may have tags, and must be read again with them. */
export const UNREAD = new NoHit('unread');
export const OUTAGE = new NoHit('outage');

export const noHitOf = (entry: Entry | undefined): NoHit =>
  entry === undefined ? ABSENT : new NoHit('entry', entry);

/** Reads the response to a plain GET with metadata: a fresh value, or else a `NoHit`. */
export function readHit(response: ResponseReader, codec: Codec, policy: LoadPolicy, clock: Clock) {
  if (response.status === STATUS.WRONG_TYPE) return UNREAD;
  if (!readExists(response)) return ABSENT;
  const leftMs = response.ttlMs() ?? Number.POSITIVE_INFINITY;
  const periodMs = stalePeriodOf(response);
  const isStale =
    periodMs > 0
      ? leftMs < periodMs
      : leftMs < policy.staleMs &&
        hasUnrecordedPeriod(policy, clock.nowMs(), leftMs, response.version() ?? 0n);
  if (isStale) return noHitOf(entryOf(response));
  try {
    return codec.readGet(response);
  } catch {
    return ABSENT;
  }
}

/** A malformed entry counts as missing. */
export function absentIfMalformed(error: unknown): undefined {
  if (error instanceof ValueError) return undefined;
  throw error;
}

/** Reads a valid entry. A near cache may not know of another client's write yet. */
export function readFromNode(
  deps: LoadDeps,
  key: Key,
  policy: LoadPolicy,
  timeoutMs = policy.call.timeoutMs,
): Promise<Entry | undefined> {
  const call = { ...policy.call, timeoutMs, nearCache: false };
  const reading =
    deps.tags?.find(key, policy.tags, call) ?? deps.submit(entryRequest(key), readEntry, call);
  return reading.catch(absentIfMalformed);
}
