/**
 * Converts between HTTP bodies and stored values. A body comes back byte for byte, as text, JSON or
 * bytes. A structured value from a client library is served as JSON or as MessagePack, whichever
 * the request prefers.
 */
import { isUtf8 } from 'node:buffer';
import { toJsonText } from '../../base/json.js';
import { unpack, unwrapJson, wrapJson } from '../../protocol/messagePack.js';
import { readText } from '../../protocol/text.js';
import { MAX_VALUE_DEPTH } from '../../protocol/valueValidation.js';
import {
  ENCODING_MASK,
  ENCODING_MSGPACK,
  ENCODING_RAW,
  ENCODING_UTF8,
} from '../../protocol/wire.js';
import type { Rejection } from './preconditions.js';

const JSON_TYPE = 'application/json';
const MSGPACK_TYPE = 'application/vnd.msgpack';

const MIB = 1024 * 1024;

// Parsing builds the whole value on the heap of an I/O thread, at up to 20 times the size of JSON
// and 60 times the size of MessagePack.
const MAX_JSON_BODY_BYTES = 16 * MIB;
const MAX_CONVERTED_BYTES = 4 * MIB;
/** msgpackr's record extension lets one byte repeat a key of any length. */
const MAX_CONVERTED_TEXT_LENGTH = 8 * MAX_CONVERTED_BYTES;

/** A value as it is stored. */
export interface StoredValue {
  readonly value: Uint8Array;
  /** An `ENCODING_…` constant. */
  readonly encoding: number;
}

/** A value as it is served. */
export interface Representation {
  readonly type: string;
  readonly body: string | Uint8Array;
}

/** Recurses at most `levels` deep. */
function fitsDepth(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return true;
  return levels > 0 && Object.values(value).every((child) => fitsDepth(child, levels - 1));
}

/** Clients copy and print values recursively, so their depth limit applies here too. */
function isJson(body: Uint8Array): boolean {
  try {
    return fitsDepth(JSON.parse(readText(body)), MAX_VALUE_DEPTH) && isUtf8(body);
  } catch {
    return false;
  }
}

/** The value to store for a body, or a rejection if the body is not of its content type. */
export function storedValueOf(contentType: string, body: Uint8Array): StoredValue | Rejection {
  if (/^text\/plain\b/i.test(contentType)) {
    if (isUtf8(body)) return { value: body, encoding: ENCODING_UTF8 };
    return { status: 'BAD_REQUEST', message: 'a text/plain body must be UTF-8' };
  }
  if (!/^application\/json\s*(;|$)/i.test(contentType)) {
    return { value: body, encoding: ENCODING_RAW };
  }
  if (body.length > MAX_JSON_BODY_BYTES) {
    const message = 'an application/json body is limited to 16 MiB; use another content type';
    return { status: 'TOO_LARGE', message };
  }
  if (isJson(body)) return { value: wrapJson(body), encoding: ENCODING_MSGPACK };
  const rule = `must be JSON in UTF-8, nested at most ${MAX_VALUE_DEPTH} levels deep`;
  return { status: 'BAD_REQUEST', message: `an application/json body ${rule}` };
}

/** How an `Accept` header rates a type (RFC 9110, section 12.5.1). */
interface Preference {
  /** From 0, not acceptable, to 1. */
  readonly quality: number;
  /** Higher for a more specific media range; -1 if none matches. */
  readonly specificity: number;
}

function preferenceFor(type: string, accept: string): Preference {
  const matchingRanges = ['*/*', 'application/*', type];
  let best = { quality: 0, specificity: -1 };
  for (const element of (accept === '' ? '*/*' : accept.toLowerCase()).split(',')) {
    const [range = '', ...parameters] = element.split(';').map((part) => part.trim());
    const specificity = matchingRanges.indexOf(range);
    if (specificity <= best.specificity) continue;
    const weight = parameters.find((parameter) => parameter.startsWith('q='))?.slice(2);
    best = { quality: Number(weight ?? 1) || 0, specificity };
  }
  return best;
}

/** MessagePack as JSON text; undefined if it is too large or malformed. */
function convertToJson(bytes: Uint8Array): string | undefined {
  if (bytes.length > MAX_CONVERTED_BYTES) return undefined;
  try {
    return toJsonText(unpack(bytes, 0, bytes.length), 0, MAX_CONVERTED_TEXT_LENGTH);
  } catch {
    return undefined;
  }
}

function negotiate(bytes: Uint8Array, accept: string): Representation | undefined {
  const json = preferenceFor(JSON_TYPE, accept);
  const msgpack = preferenceFor(MSGPACK_TYPE, accept);
  const asStored = { type: MSGPACK_TYPE, body: bytes };
  const prefersMsgpack =
    (msgpack.quality - json.quality || msgpack.specificity - json.specificity) > 0;
  if (json.quality <= 0 || prefersMsgpack) return asStored;
  const body = convertToJson(bytes);
  if (body !== undefined) return { type: JSON_TYPE, body };
  return msgpack.quality > 0 ? asStored : undefined;
}

/**
 * The representation of a stored value for a request's `Accept` header. Undefined if the request
 * needs JSON and the value cannot be converted. The body may be a view of `stored.value`.
 */
export function representationOf(stored: StoredValue, accept: string): Representation | undefined {
  const { value } = stored;
  const encoding = stored.encoding & ENCODING_MASK;
  if (encoding === ENCODING_UTF8) return { type: 'text/plain; charset=utf-8', body: value };
  if (encoding !== ENCODING_MSGPACK) return { type: 'application/octet-stream', body: value };
  const document = unwrapJson(value);
  return document === undefined ? negotiate(value, accept) : { type: JSON_TYPE, body: document };
}
