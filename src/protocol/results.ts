/**
 * Converts responses to API results. Each function reads the current response of a reader and
 * returns the command's result, or throws the error for its status.
 */

import { prefixLength } from '../base/databases.js';
import type { DelResult, FailedCondition, Meta, SetResult, Siblings } from './apiTypes.js';
import { toBase64Url } from './base64Url.js';
import { copyBytes, u16At } from './bytes.js';
import { errorOfStatus, ProtocolError, UnsafeIntegerError, withUnknownOutcome } from './errors.js';
import type { ResponseReader } from './responseReader.js';
import { splitRegister, storedValuesOf } from './siblings.js';
import { STATUS } from './status.js';
import { readText } from './text.js';
import { type Decode, decodeValue } from './value.js';

const { OK, NOT_FOUND, EXISTS, VERSION_MISMATCH } = STATUS;

function bodyValue(response: ResponseReader, decode: Decode): unknown {
  if (!response.hasValue) return undefined;
  return decode(response.bytes, response.bodyAt, response.bodyEnd, response.encoding);
}

/** The value, or undefined for a miss. */
export function readGet(response: ResponseReader, decode = decodeValue): unknown {
  if (response.status === OK) return bodyValue(response, decode);
  if (response.status === NOT_FOUND) return undefined;
  throw errorOfStatus(response.status);
}

/** The value with its version and remaining TTL, or undefined for a miss. */
export function readGetWithMeta(
  response: ResponseReader,
  decode = decodeValue,
): Meta<unknown> | undefined {
  if (!readExists(response)) return undefined;
  return {
    value: bodyValue(response, decode),
    version: response.version() ?? 0n,
    ttlMs: response.ttlMs(),
  };
}

/** Whether the key of a GET exists. */
export function readExists(response: ResponseReader): boolean {
  if (response.status === OK || response.status === NOT_FOUND) return response.status === OK;
  throw errorOfStatus(response.status);
}

/** The remaining TTL in milliseconds: Infinity without expiry, and undefined for a miss. */
export function readTtl(response: ResponseReader): number | undefined {
  return readExists(response) ? (response.ttlMs() ?? Number.POSITIVE_INFINITY) : undefined;
}

function failedCondition(status: number): FailedCondition | undefined {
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

/** The value that a write replaced, or left in place if its condition failed. */
function oldValue(response: ResponseReader, decode: Decode): unknown {
  try {
    return bodyValue(response, decode);
  } catch (error) {
    throw response.status === OK ? withUnknownOutcome(error) : error;
  }
}

/** The result of `setWithMeta`. */
export function readSetWithMeta(
  response: ResponseReader,
  decode = decodeValue,
): SetResult<unknown> {
  const reason = failedCondition(response.status);
  return {
    stored: reason === undefined,
    reason,
    version: response.version(),
    ttlMs: response.ttlMs(),
    old: oldValue(response, decode),
  };
}

/** The result of `delWithMeta`. */
export function readDelWithMeta(
  response: ResponseReader,
  decode = decodeValue,
): DelResult<unknown> {
  const reason = failedCondition(response.status);
  if (reason === 'exists') throw errorOfStatus(response.status);
  return {
    deleted: reason === undefined,
    reason,
    version: response.version(),
    old: oldValue(response, decode),
  };
}

/** The counter as a bigint, or undefined if `ifPresent` was set and the key is absent. */
export function readBigCounter(response: ResponseReader): bigint | undefined {
  if (!readExists(response)) return undefined;
  const text = readText(response.bytes, response.bodyAt, response.bodyEnd);
  if (!/^-?\d+$/.test(text)) throw new ProtocolError('the INCR response is not an integer');
  return BigInt(text);
}

/** Like `readBigCounter`, as a number. Throws `UnsafeIntegerError` beyond the safe range. */
export function readCounter(response: ResponseReader): number | undefined {
  const value = readBigCounter(response);
  if (value === undefined) return undefined;
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new UnsafeIntegerError(value);
  return number;
}

/** The result of `getSiblings`. */
export function readSiblings(response: ResponseReader, decode = decodeValue): Siblings<unknown> {
  if (!readExists(response)) return { values: [], context: '' };
  const parts = splitRegister(response.bytes.subarray(response.bodyAt, response.bodyEnd));
  if (parts === undefined) throw new ProtocolError('the siblings in the response are malformed');
  const values = storedValuesOf(parts.siblings).map(({ value, encoding }) =>
    decode(value, 0, value.length, encoding),
  );
  return { values, context: toBase64Url(parts.context) };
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

/** Throws unless the status is OK. */
export function readOk(response: ResponseReader): void {
  if (response.status !== OK) throw errorOfStatus(response.status);
}
