/**
 * Converts responses to API results. Each function reads the current response of a reader and
 * returns the command's result, or throws the error for its status.
 */

import { consistsOf, DIGITS } from '../base/characters.js';
import { prefixLength } from '../base/databases.js';
import type { FailedCondition } from './apiTypes.js';
import { copyBytes, u16At } from './bytes.js';
import { errorOfStatus, ProtocolError, UnsafeIntegerError } from './errors.js';
import type { ResponseReader } from './responseReader.js';
import { STATUS } from './status.js';
import { readText } from './text.js';

const { OK, NOT_FOUND, EXISTS, VERSION_MISMATCH } = STATUS;

/** Whether the key of a GET exists. */
export function readExists(response: ResponseReader): boolean {
  if (response.status === OK || response.status === NOT_FOUND) return response.status === OK;
  throw errorOfStatus(response.status);
}

/** The remaining TTL in milliseconds: Infinity without expiry, and undefined for a miss. */
export function readTtl(response: ResponseReader): number | undefined {
  return readExists(response) ? (response.ttlMs() ?? Number.POSITIVE_INFINITY) : undefined;
}

/** The version in the response to a `metaRequest`, or undefined for a miss. */
export function readVersion(response: ResponseReader): bigint | undefined {
  return readExists(response) ? response.version() : undefined;
}

export function failedCondition(status: number): FailedCondition | undefined {
  if (status === OK) return undefined;
  if (status === EXISTS) return 'exists';
  if (status === NOT_FOUND) return 'absent';
  if (status === VERSION_MISMATCH) return 'version';
  throw errorOfStatus(status);
}

/** Whether a write was applied; false if its condition failed. */
export function readApplied(response: ResponseReader): boolean {
  return failedCondition(response.status) === undefined;
}

/** The counter as a bigint, or undefined if `ifPresent` was set and the key is absent. */
export function readBigCounter(response: ResponseReader): bigint | undefined {
  if (!readExists(response)) return undefined;
  const text = readText(response.bytes, response.bodyAt, response.bodyEnd);
  if (!consistsOf(text.startsWith('-') ? text.slice(1) : text, DIGITS))
    throw new ProtocolError('the INCR response is not an integer');
  return BigInt(text);
}

const MINUS = 0x2d;
const ZERO = 0x30;
/** Up to this many digits, an integer is safe. */
const SAFE_DIGITS = 15;

/** The decimal integer in `bytes[at, end)`; undefined if it is none, or may not be safe. */
export function readSmallInteger(bytes: Uint8Array, at: number, end: number): number | undefined {
  const digitsAt = bytes[at] === MINUS ? at + 1 : at;
  if (digitsAt >= end || end - digitsAt > SAFE_DIGITS) return undefined;
  let value = 0;
  for (let it = digitsAt; it < end; it++) {
    const digit = (bytes[it] as number) - ZERO;
    if (digit < 0 || digit > 9) return undefined;
    value = 10 * value + digit;
  }
  return digitsAt === at ? value : 0 - value;
}

/** Like `readBigCounter`, as a number. Throws `UnsafeIntegerError` beyond the safe range. */
export function readCounter(response: ResponseReader): number | undefined {
  const { bytes, bodyAt, bodyEnd } = response;
  const small = response.status === OK ? readSmallInteger(bytes, bodyAt, bodyEnd) : undefined;
  if (small !== undefined) return small;
  const value = readBigCounter(response);
  if (value === undefined) return undefined;
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new UnsafeIntegerError(value);
  return number;
}

/** One page of a scan and the next cursor, which is 0 when the scan is complete. */
export interface ScanPage<K> {
  readonly keys: K[];
  readonly cursor: bigint;
}

/** The body is a sequence of (u16 length, stored key). Throws `ProtocolError` if malformed. */
function scanPage<K>(
  response: ResponseReader,
  readName: (bytes: Uint8Array, at: number, end: number) => K,
): ScanPage<K> {
  readOk(response);
  const { bytes, bodyEnd } = response;
  const keys: K[] = [];
  for (let next = response.bodyAt; next < bodyEnd; ) {
    const keyAt = next + 2;
    next = keyAt + u16At(bytes, next);
    if (next > bodyEnd) throw new ProtocolError('the SCAN page ends in the middle of a key');
    keys.push(readName(bytes, keyAt + prefixLength(bytes, keyAt, next), next));
  }
  const cursor = response.cursor();
  // Defaulting to 0 would make the scan look complete.
  if (cursor === undefined) throw new ProtocolError('the SCAN response has no cursor');
  return { keys, cursor };
}

/** A page of keys as strings; invalid UTF-8 becomes U+FFFD. */
export function readScanPage(response: ResponseReader): ScanPage<string> {
  return scanPage(response, readText);
}

/** A page of keys as bytes. */
export function readRawScanPage(response: ResponseReader): ScanPage<Uint8Array> {
  return scanPage(response, copyBytes);
}

/** A page of keys as views of one copy of the response. */
export function readScanPageViews(response: ResponseReader): ScanPage<Uint8Array> {
  const copy = response.copy();
  const { buffer } = copy.view;
  return scanPage(copy, (_, at, end) => new Uint8Array(buffer, at, end - at));
}

/** Throws unless the status is OK. */
export function readOk(response: ResponseReader): void {
  if (response.status !== OK) throw errorOfStatus(response.status);
}
