/**
 * Builds the request for each API command, shared by the client and the embedded cache. Every
 * builder validates its arguments and throws `InvalidArgumentError`. The sender fills in the id and
 * the deadline.
 */

import { isDate } from '../base/clock.js';
import { clearTarget } from '../base/databases.js';
import { parseDurationWithUnit } from '../base/durations.js';
import { messageOf } from '../base/errors.js';
import { memoize } from '../base/memoize.js';
import type {
  ClearOptions,
  DelWithMetaOptions,
  Expiry,
  IncrOptions,
  Key,
  ScanOptions,
  SetWithMetaOptions,
  TouchOptions,
  Ttl,
} from './apiTypes.js';
import { checkOptions, optionNames } from './arguments.js';
import { isBytes } from './bytes.js';
import { InvalidArgumentError } from './errors.js';
import { type FullRequest, newRequest, type Request } from './request.js';
import { encodeSiblingWrite, parseContext } from './siblings.js';
import { encodeValue, encodingOf } from './value.js';
import {
  DEFAULT_SCAN_LIMIT,
  FLAG_CURSOR,
  FLAG_DELTA,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_INITIAL,
  FLAG_KEEP_TTL,
  FLAG_LIMIT,
  FLAG_NO_VALUE,
  FLAG_RETURN_OLD,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_META,
  MAX_KEY_BYTES,
  MAX_SCAN_LIMIT,
  MAX_TTL_MS,
  MAX_U64,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_PING,
  OP_PUT_SIBLING,
  OP_SCAN,
  OP_SET,
  OP_TOUCH,
  TYPE_SIBLINGS,
} from './wire.js';

function throwInvalidTtl(ttl: unknown, reason: string): never {
  const shown = typeof ttl === 'string' ? `"${ttl}"` : String(ttl);
  throw new InvalidArgumentError(
    `invalid TTL ${shown}: ${reason}; pass milliseconds, a string such as '10m', or 'never'`,
  );
}

const parseTtlString = memoize((text: string): number => {
  try {
    return parseDurationWithUnit(text);
  } catch (error) {
    throw new InvalidArgumentError(messageOf(error), { cause: error });
  }
});

/**
 * Converts a TTL to milliseconds, rounded up; undefined means no expiry. Throws
 * `InvalidArgumentError` unless it is a positive duration of at most 34 years.
 */
export function parseTtl(ttl: Ttl): number | undefined {
  if (ttl === 'never' || ttl === Number.POSITIVE_INFINITY) return undefined;
  const ttlMs = Math.ceil(typeof ttl === 'string' ? parseTtlString(ttl) : ttl);
  if (!(ttlMs >= 1)) throwInvalidTtl(ttl, 'it must be at least 1 ms');
  if (ttlMs > MAX_TTL_MS) throwInvalidTtl(ttl, 'it must be at most 34 years');
  return ttlMs;
}

/** Options accepted by every client call. The embedded cache ignores them. */
export const CALL_OPTIONS = ['timeoutMs', 'level', 'retryWrites', 'nearCache', 'signal'];
const NO_OPTIONS = optionNames<object>({}, CALL_OPTIONS);
/** The options of an unconditional write. */
export const EXPIRY_OPTIONS = optionNames<Expiry>({ ttl: true, expiresAt: true }, CALL_OPTIONS);
const CONDITIONS = { ifAbsent: true, ifPresent: true, ifVersion: true } as const;
const SET_OPTIONS = optionNames<SetWithMetaOptions>(
  { ttl: true, expiresAt: true, keepTtl: true, ...CONDITIONS, returnOld: true },
  CALL_OPTIONS,
);
const DEL_OPTIONS = optionNames<DelWithMetaOptions>(
  { ifVersion: true, returnOld: true },
  CALL_OPTIONS,
);
const TOUCH_OPTIONS = optionNames<TouchOptions>({ ifVersion: true }, CALL_OPTIONS);
const INCR_OPTIONS = optionNames<IncrOptions>(
  { ttl: true, expiresAt: true, initial: true, ifPresent: true },
  CALL_OPTIONS,
);
const CLEAR_OPTIONS = optionNames<ClearOptions>({ all: true }, CALL_OPTIONS);
const SCAN_OPTIONS = optionNames<ScanOptions>({ prefix: true, pageSize: true }, CALL_OPTIONS);

/** Throws unless `options` has only those that every call accepts. */
export function checkCallOptions(options: object | undefined): void {
  checkOptions(options, NO_OPTIONS);
}

function isKey(key: unknown): key is Key {
  return typeof key === 'string' || isBytes(key);
}

/** Validates and returns a key. The UTF-8 length of a string is checked later, on encoding. */
export function checkKey(key: Key): Key {
  if (!isKey(key)) throw new InvalidArgumentError('a key must be a string or a Uint8Array');
  if (key.length === 0) throw new InvalidArgumentError('a key cannot be empty');
  if (key.length > MAX_KEY_BYTES) {
    throw new InvalidArgumentError(
      `the key is at least ${key.length} bytes long; the maximum is ${MAX_KEY_BYTES}`,
    );
  }
  return key;
}

const countOf = (option: unknown): number => (option === undefined || option === false ? 0 : 1);

function checkExclusive(names: string, first: unknown, second: unknown, third?: unknown): void {
  if (countOf(first) + countOf(second) + countOf(third) > 1) {
    throw new InvalidArgumentError(`only one of ${names} may be given`);
  }
}

function addExpiry(request: FullRequest, expiry: Expiry): void {
  checkExclusive('ttl and expiresAt', expiry.ttl, expiry.expiresAt);
  if (expiry.ttl !== undefined) addTtl(request, expiry.ttl);
  if (expiry.expiresAt === undefined) return;
  const expiryMs = Math.ceil(Number(expiry.expiresAt));
  if (!Number.isSafeInteger(expiryMs) || expiryMs < 1) {
    throw new InvalidArgumentError('expiresAt must be a valid date or Unix milliseconds');
  }
  request.flags |= FLAG_EXPIRY;
  request.expiryMs = expiryMs;
}

function addTtl(request: FullRequest, ttl: Ttl): void {
  const ttlMs = parseTtl(ttl);
  if (ttlMs === undefined) return;
  request.flags |= FLAG_TTL;
  request.ttlMs = ttlMs;
}

function addVersion(request: FullRequest, version: bigint | undefined): void {
  if (version === undefined) return;
  if (typeof version !== 'bigint' || version < 0n || version > MAX_U64) {
    throw new InvalidArgumentError(
      'ifVersion must be an unsigned 64-bit bigint, as from getWithMeta',
    );
  }
  request.flags |= FLAG_VERSION;
  request.version = version;
}

/** Builds a GET. With `withMeta`, the response also carries the version and remaining TTL. */
export function getRequest(key: Key, withMeta: boolean, options?: object): Request {
  checkOptions(options, NO_OPTIONS);
  const request = newRequest(OP_GET, checkKey(key));
  if (withMeta) request.flags = FLAG_WITH_META;
  return request;
}

/** Builds a GET whose response carries the version and remaining TTL instead of the value. */
export function metaRequest(key: Key, options?: object): Request {
  const request = getRequest(key, false, options);
  request.flags = FLAG_NO_VALUE;
  return request;
}

function addConditions(request: FullRequest, options: SetWithMetaOptions): void {
  checkExclusive('ttl, expiresAt and keepTtl', options.ttl, options.expiresAt, options.keepTtl);
  checkExclusive('ifAbsent and ifPresent', options.ifAbsent, options.ifPresent);
  checkExclusive('ifAbsent and ifVersion', options.ifAbsent, options.ifVersion);
  addExpiry(request, options);
  addVersion(request, options.ifVersion);
  if (options.keepTtl) request.flags |= FLAG_KEEP_TTL;
  if (options.ifAbsent) request.flags |= FLAG_IF_ABSENT;
  if (options.ifPresent) request.flags |= FLAG_IF_PRESENT;
  if (options.returnOld) request.flags |= FLAG_RETURN_OLD;
}

/** Builds a SET. */
export function setRequest(
  key: Key,
  value: unknown,
  options?: SetWithMetaOptions,
  withMeta = false,
): Request {
  checkOptions(options, SET_OPTIONS);
  const request = newRequest(OP_SET, checkKey(key));
  request.encoding = encodingOf(value);
  request.value = encodeValue(value, request.encoding);
  if (options !== undefined) addConditions(request, options);
  if (withMeta) request.flags |= FLAG_WITH_META;
  return request;
}

/** Builds a DELETE. */
export function delRequest(key: Key, options?: DelWithMetaOptions, withMeta = false): Request {
  checkOptions(options, DEL_OPTIONS);
  const request = newRequest(OP_DELETE, checkKey(key));
  addVersion(request, options?.ifVersion);
  if (options?.returnOld) request.flags |= FLAG_RETURN_OLD;
  if (withMeta) request.flags |= FLAG_WITH_META;
  return request;
}

/** Builds a TOUCH. A `Date` is an absolute expiry. */
export function touchRequest(key: Key, ttl: Ttl | Date, options?: TouchOptions): Request {
  checkOptions(options, TOUCH_OPTIONS);
  const request = newRequest(OP_TOUCH, checkKey(key));
  addExpiry(request, isDate(ttl) ? { expiresAt: ttl } : { ttl });
  addVersion(request, options?.ifVersion);
  return request;
}

function toInt64(name: string, value: number | bigint): bigint {
  if (Number.isSafeInteger(value)) return BigInt(value);
  if (typeof value === 'bigint' && BigInt.asIntN(64, value) === value) return value;
  throw new InvalidArgumentError(`${name} must be an integer of at most 64 bits`);
}

/** Negates a delta, without producing `-0`. */
export function negate(delta: number | bigint): number | bigint {
  return typeof delta === 'bigint' ? -delta : 0 - delta;
}

/** Builds an INCR. */
export function incrRequest(key: Key, delta: number | bigint, options?: IncrOptions): Request {
  checkOptions(options, INCR_OPTIONS);
  const request = newRequest(OP_INCR, checkKey(key));
  request.flags = FLAG_DELTA;
  request.delta = toInt64('the delta', delta);
  if (options === undefined) return request;
  addExpiry(request, options);
  if (options.initial !== undefined) {
    request.flags |= FLAG_INITIAL;
    request.initial = toInt64('initial', options.initial);
  }
  if (options.ifPresent) request.flags |= FLAG_IF_PRESENT;
  return request;
}

/** Builds the GET of a key's siblings. */
export function getSiblingsRequest(key: Key, options?: object): Request {
  const request = getRequest(key, false, options);
  request.encoding = TYPE_SIBLINGS;
  return request;
}

/** Builds a PUT_SIBLING. Also throws `BadContextError`. */
export function putSiblingRequest(
  key: Key,
  value: unknown,
  context: string,
  options?: Expiry,
): Request {
  checkOptions(options, EXPIRY_OPTIONS);
  if (typeof context !== 'string')
    throw new InvalidArgumentError("the context must be a string from getSiblings, or ''");
  const request = newRequest(OP_PUT_SIBLING, checkKey(key));
  if (value === undefined) request.flags = FLAG_NO_VALUE;
  else request.encoding = encodingOf(value);
  const encoded = value === undefined ? '' : encodeValue(value, request.encoding);
  request.value = encodeSiblingWrite(parseContext(context), encoded);
  if (options !== undefined) addExpiry(request, options);
  return request;
}

/** Builds the SCAN for one page; `cursor` is undefined for the first page. */
export function scanRequest(options: ScanOptions | undefined, cursor: bigint | undefined): Request {
  checkOptions(options, SCAN_OPTIONS);
  const pageSize = options?.pageSize ?? DEFAULT_SCAN_LIMIT;
  if (!Number.isInteger(pageSize) || pageSize < 1 || pageSize > MAX_SCAN_LIMIT) {
    throw new InvalidArgumentError(`pageSize must be an integer from 1 to ${MAX_SCAN_LIMIT}`);
  }
  const prefix = options?.prefix ?? '';
  const request = newRequest(OP_SCAN, prefix.length === 0 ? undefined : checkKey(prefix));
  request.flags = FLAG_LIMIT;
  request.limit = pageSize;
  if (cursor === undefined) return request;
  request.flags |= FLAG_CURSOR;
  request.cursor = cursor;
  return request;
}

/** Builds the CLEAR of `database`, or without one of all. */
export function clearRequest(options?: ClearOptions, database?: number): Request {
  checkOptions(options, CLEAR_OPTIONS);
  const request = newRequest(OP_CLEAR, undefined);
  if (database !== undefined && options?.all !== true) request.encoding = clearTarget(database);
  return request;
}

/** Builds a PING. */
export function pingRequest(options?: object): Request {
  checkOptions(options, NO_OPTIONS);
  return newRequest(OP_PING, undefined);
}
