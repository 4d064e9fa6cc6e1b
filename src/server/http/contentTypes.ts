/**
 * Converts between HTTP bodies and stored values. A body comes back byte for byte, with the content
 * type of its encoding. MessagePack is also served as JSON, if the request prefers that.
 */

import { toJsonText } from '../../base/json.js';
import { memoize } from '../../base/memoize.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { fitsBudget } from '../../pipeline/budgetedTask.js';
import { badRequest } from '../../protocol/badRequest.js';
import { InvalidArgumentError, StatusError } from '../../protocol/errors.js';
import { unpack } from '../../protocol/messagePack.js';
import { STATUS } from '../../protocol/status.js';
import {
  type StoredValue,
  type TypedValue,
  toStoredValue,
  typedValueOf,
  type ValueEncoding,
} from '../../protocol/typedValue.js';
import { decompress } from '../operations/decompression.js';
import { checkValue, MAX_JSON_BYTES } from '../operations/operations.js';
import type { RequestHeaders } from './exchange.js';
import { chargeConversion } from './messagePackCost.js';

const JSON_TYPE = 'application/json';
const MSGPACK_TYPE = 'application/vnd.msgpack';

/** The media type of each encoding, and the parameter that holds its type name. */
const MEDIA_TYPES: Readonly<Record<ValueEncoding, { type: string; parameter?: string }>> = {
  bytes: { type: 'application/octet-stream' },
  text: { type: 'text/plain' },
  msgpack: { type: MSGPACK_TYPE },
  json: { type: JSON_TYPE },
  protobuf: { type: 'application/protobuf', parameter: 'messageType' },
  custom: { type: 'application/vnd.orlop.custom', parameter: 'name' },
};

const ENCODINGS: ReadonlyMap<string, ValueEncoding> = new Map([
  ...Object.entries(MEDIA_TYPES).map(([name, { type }]) => [type, name as ValueEncoding] as const),
  // Not registered, but common.
  ['application/msgpack', 'msgpack'],
  ['application/x-msgpack', 'msgpack'],
  ['application/x-protobuf', 'protobuf'],
]);

const MAX_CONVERTED_BYTES = 4 * 1024 * 1024;
/** msgpackr's record extension lets one byte repeat a key of any length. */
const MAX_TEXT_PER_BYTE = 8;
const MIN_TEXT_LIMIT = 16 * 1024;

/** A value as it is served. */
export interface Representation {
  readonly type: string;
  readonly body: string | Uint8Array;
  readonly isGzipped?: boolean;
}

/** The value of a media type's parameter, without quotes. Names are case-insensitive. */
function parameterOf(parameters: readonly string[], name: string): string | undefined {
  const start = `${name.toLowerCase()}=`;
  const found = parameters.find((parameter) => parameter.toLowerCase().startsWith(start));
  return found?.slice(start.length).replace(/^"(.*)"$/, '$1');
}

const parseContentType = memoize((contentType) => {
  const [mediaType = '', ...parameters] = contentType.split(';').map((part) => part.trim());
  const encoding = ENCODINGS.get(mediaType.toLowerCase()) ?? 'bytes';
  const { type, parameter } = MEDIA_TYPES[encoding];
  return { encoding, type, parameter, typeName: parameter && parameterOf(parameters, parameter) };
});

/** The value to store for a body, or the error if the body is not of its content type. */
export function storedValueOf(contentType: string, body: Uint8Array): StoredValue | StatusError {
  const { encoding, type, parameter, typeName } = parseContentType(contentType);
  if (encoding === 'json' && body.length > MAX_JSON_BYTES) {
    const message = 'an application/json body is limited to 16 MiB; use another content type';
    return new StatusError(STATUS.TOO_LARGE, message);
  }
  if (parameter !== undefined && typeName === undefined)
    return badRequest(`${type} needs the parameter ${parameter}`);
  try {
    const value = { encoding, data: body, typeName };
    checkValue(value);
    return toStoredValue(value);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    return badRequest(`invalid ${type} body: ${error.message}`);
  }
}

/** How an `Accept` header rates a type (RFC 9110, section 12.5.1). */
interface Preference {
  /** From 0, not acceptable, to 1. */
  readonly quality: number;
  /** Higher for a more specific media range; -1 if none matches. */
  readonly specificity: number;
}

/** `matchingRanges` are in order of increasing specificity. */
function preferenceAmong(matchingRanges: readonly string[], header: string): Preference {
  let best = { quality: 0, specificity: -1 };
  for (const element of header.toLowerCase().split(',')) {
    const [range = '', ...parameters] = element.split(';').map((part) => part.trim());
    const specificity = matchingRanges.indexOf(range);
    if (specificity <= best.specificity) continue;
    const weight = parameters.find((parameter) => parameter.startsWith('q='))?.slice(2);
    best = { quality: Number(weight ?? 1) || 0, specificity };
  }
  return best;
}

function preferenceFor(type: string, accept: string): Preference {
  return preferenceAmong(['*/*', 'application/*', type], accept === '' ? '*/*' : accept);
}

/** False without the header. RFC 9110 would allow any coding then, but curl decodes none. */
export function acceptsGzip(acceptEncoding: string): boolean {
  return preferenceAmong(['*', 'gzip'], acceptEncoding).quality > 0;
}

/** MessagePack as JSON text; undefined if it is malformed, too large or over the budget. */
export function convertToJson(bytes: Uint8Array): string | undefined {
  if (bytes.length > MAX_CONVERTED_BYTES) return undefined;
  const maxLength = MIN_TEXT_LIMIT + MAX_TEXT_PER_BYTE * bytes.length;
  const isAffordable = fitsBudget(() => {
    chargeWork(maxLength * COST.byte);
    return chargeConversion(bytes);
  });
  if (!isAffordable) return undefined;
  try {
    return toJsonText(unpack(bytes, 0, bytes.length), 0, maxLength);
  } catch {
    return undefined;
  }
}

/** `read` gives the MessagePack to convert, and `asStored` the representation without that. */
function negotiate(
  accept: string,
  read: () => Uint8Array | undefined,
  asStored: () => Representation | undefined,
): Representation | undefined {
  const json = preferenceFor(JSON_TYPE, accept);
  const msgpack = preferenceFor(MSGPACK_TYPE, accept);
  const prefersMsgpack =
    (msgpack.quality - json.quality || msgpack.specificity - json.specificity) > 0;
  if (json.quality <= 0 || prefersMsgpack) return asStored();
  const bytes = read();
  const body = bytes && convertToJson(bytes);
  if (body !== undefined) return { type: JSON_TYPE, body };
  return msgpack.quality > 0 ? asStored() : undefined;
}

function contentTypeOf({ encoding, typeName }: TypedValue): string {
  const { type, parameter } = MEDIA_TYPES[encoding];
  if (parameter !== undefined) return `${type}; ${parameter}=${typeName}`;
  return encoding === 'text' ? `${type}; charset=utf-8` : type;
}

/**
 * The representation of a stored value for a request's `Accept` header. Undefined if the request
 * needs JSON and the value cannot be converted. The body may be a view of `stored.value`.
 */
export function representationOf(stored: StoredValue, accept: string): Representation | undefined {
  const value = typedValueOf(stored);
  const asStored = () => ({ type: contentTypeOf(value), body: value.data });
  return value.encoding === 'msgpack' ? negotiate(accept, () => value.data, asStored) : asStored();
}

/** Like `representationOf`. Undefined also if the value must be decompressed, and cannot be. */
export function compressedRepresentationOf(
  stored: StoredValue,
  { accept, acceptEncoding }: RequestHeaders,
  maxValueBytes: number,
): Representation | undefined {
  const value = typedValueOf(stored);
  let data: Uint8Array | undefined;
  const read = () => (data ??= decompress(value.data, maxValueBytes));
  const asStored = (): Representation | undefined => {
    const isGzipped = acceptsGzip(acceptEncoding);
    const body = isGzipped ? value.data : read();
    return body && { type: contentTypeOf(value), body, isGzipped };
  };
  return value.encoding === 'msgpack' ? negotiate(accept, read, asStored) : asStored();
}
