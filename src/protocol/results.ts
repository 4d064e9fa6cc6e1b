/**
 * Answers as results: each function reads the current answer of a reader as the result of its verb,
 * or throws the error that the answer stands for.
 */
import type { ResponseReader } from './answerReader.js';
import { errorOfStatus, ProtocolError, UnsafeIntegerError } from './errors.js';
import { decodeRawScanPage, decodeScanPage } from './scanPage.js';
import { STATUS } from './status.js';
import { readText } from './text.js';
import { decodeValue } from './value.js';
import type { DelResult, Meta, Refusal, SetResult } from './verbs.js';

const { OK, NOT_FOUND, EXISTS, VERSION_MISMATCH } = STATUS;

function bodyValue(response: ResponseReader): unknown {
  if (!response.hasValue) return undefined;
  return decodeValue(response.bytes, response.bodyAt, response.bodyEnd, response.encoding);
}

/** The value, or undefined for a miss. */
export function readGet(response: ResponseReader): unknown {
  if (response.status === OK) return bodyValue(response);
  if (response.status === NOT_FOUND) return undefined;
  throw errorOfStatus(response.status);
}

/** The value with its version and remaining time to live, or undefined for a miss. */
export function readGetWithMeta(response: ResponseReader): Meta<unknown> | undefined {
  if (response.status === NOT_FOUND) return undefined;
  if (response.status !== OK) throw errorOfStatus(response.status);
  return { value: bodyValue(response), version: response.version() ?? 0n, ttlMs: response.ttlMs() };
}

function refusalOf(status: number): Refusal | undefined {
  if (status === OK) return undefined;
  if (status === EXISTS) return 'exists';
  if (status === NOT_FOUND) return 'absent';
  if (status === VERSION_MISMATCH) return 'version';
  throw errorOfStatus(status);
}

/** Whether a conditional change happened. */
export function readDone(response: ResponseReader): boolean {
  return refusalOf(response.status) === undefined;
}

/** What a set did. */
export function readSetWithMeta(response: ResponseReader): SetResult<unknown> {
  const refusal = refusalOf(response.status);
  return {
    stored: refusal === undefined,
    refusal,
    version: response.version(),
    ttlMs: response.ttlMs(),
    old: bodyValue(response),
  };
}

/** What a removal did. */
export function readDelWithMeta(response: ResponseReader): DelResult<unknown> {
  const refusal = refusalOf(response.status);
  if (refusal === 'exists') throw errorOfStatus(response.status);
  return {
    deleted: refusal === undefined,
    refusal,
    version: response.version(),
    old: bodyValue(response),
  };
}

/** A counter as a bigint, or undefined when it had to be present and was not. */
export function readBigCounter(response: ResponseReader): bigint | undefined {
  if (response.status === NOT_FOUND) return undefined;
  if (response.status !== OK) throw errorOfStatus(response.status);
  const text = readText(response.bytes, response.bodyAt, response.bodyEnd);
  if (!/^-?\d+$/.test(text)) throw new ProtocolError('the node answered a counter with no number');
  return BigInt(text);
}

/** Like `readBigCounter`, as a number. Throws `UnsafeIntegerError` when a number cannot hold it. */
export function readCounter(response: ResponseReader): number | undefined {
  const value = readBigCounter(response);
  if (value === undefined) return undefined;
  const number = Number(value);
  if (!Number.isSafeInteger(number)) throw new UnsafeIntegerError(value);
  return number;
}

/** A page of a scan, and where it goes on: 0 when it is done. */
export interface ScanPage<K> {
  readonly keys: K[];
  readonly cursor: bigint;
}

function scanPage<K>(
  response: ResponseReader,
  decode: (bytes: Uint8Array, at: number, end: number) => K[],
): ScanPage<K> {
  if (response.status !== OK) throw errorOfStatus(response.status);
  const keys = decode(response.bytes, response.bodyAt, response.bodyEnd);
  const cursor = response.cursor();
  // Without one, a scan would seem to be done.
  if (cursor === undefined) throw new ProtocolError('the node answered a scan without a cursor');
  return { keys, cursor };
}

/** A page of keys as text. */
export function readScanPage(response: ResponseReader): ScanPage<string> {
  return scanPage(response, decodeScanPage);
}

/** A page of keys as bytes. */
export function readRawScanPage(response: ResponseReader): ScanPage<Uint8Array> {
  return scanPage(response, decodeRawScanPage);
}

/** Nothing, or the error of an answer that is not OK. */
export function readNothing(response: ResponseReader): void {
  if (response.status !== OK) throw errorOfStatus(response.status);
}
