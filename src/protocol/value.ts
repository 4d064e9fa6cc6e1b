/**
 * Value serialization. A string is stored as UTF-8 and a `Uint8Array` as is. Everything else is
 * MessagePack, which preserves numbers, `null`, booleans, bigints, dates, arrays, plain objects,
 * sets and typed arrays. `undefined` cannot be stored because it represents a miss.
 *
 * Decoded values never alias the source buffer: the buffer may be reused, and a small value must
 * not keep a large message alive.
 */
import { Packr } from 'msgpackr';
import { messageOf } from '../base/errors.js';
import { copyBytes, isShared, isSharedMemory } from './bytes.js';
import { InvalidArgumentError, ValueError } from './errors.js';
import { readText } from './text.js';
import { ENCODING_MASK, ENCODING_MSGPACK, ENCODING_RAW, ENCODING_UTF8 } from './wire.js';

const packr = new Packr({
  useRecords: false,
  variableMapSize: true,
  moreTypes: true,
  structuredClone: false,
  copyBuffers: true,
});

const SUPPORTED_VALUES_HINT = 'pass a string, a Uint8Array, or a JSON-like value';

function throwUnsupported(kind: string, advice = SUPPORTED_VALUES_HINT): never {
  throw new InvalidArgumentError(`a value cannot be ${kind}: ${advice}`);
}

/** Rejects objects that MessagePack would silently encode as `{}`. */
function rejectOpaqueObject(value: object): void {
  const { then } = value as { readonly then?: unknown };
  if (typeof then === 'function') throwUnsupported('a promise', 'an await is missing');
  if (isSharedMemory(value)) throwUnsupported('a SharedArrayBuffer');
}

/** A Map is decoded as a plain object, so its keys must be primitives. */
function rejectObjectKeys(map: ReadonlyMap<unknown, unknown>): void {
  for (const key of map.keys()) {
    if (typeof key === 'object' && key !== null) throwUnsupported('a Map whose keys are objects');
  }
}

/** Chooses the `ENCODING_…` for a value. Throws `InvalidArgumentError` for an unsupported type. */
export function encodingOf(value: unknown): number {
  if (typeof value === 'string') return ENCODING_UTF8;
  if (value instanceof Uint8Array) return ENCODING_RAW;
  if (value === undefined || typeof value === 'function' || typeof value === 'symbol') {
    return throwUnsupported(typeof value);
  }
  if (typeof value === 'object' && value !== null) rejectOpaqueObject(value);
  if (value instanceof Map) rejectObjectKeys(value);
  return ENCODING_MSGPACK;
}

function pack(value: unknown): Uint8Array {
  try {
    return packr.pack(value);
  } catch (cause) {
    throw new InvalidArgumentError(`the value cannot be encoded: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Encodes a value for `Request.value`. Strings and bytes are returned as is, without a copy. Throws
 * `InvalidArgumentError` if the value cannot be encoded.
 */
export function encodeValue(value: unknown, encoding = encodingOf(value)): string | Uint8Array {
  return encoding === ENCODING_MSGPACK ? pack(value) : (value as string | Uint8Array);
}

function unpack(bytes: Uint8Array, start: number, end: number): unknown {
  try {
    if (isShared(bytes)) return packr.unpack(copyBytes(bytes, start, end));
    return packr.unpack(bytes, { start, end });
  } catch (cause) {
    throw new ValueError(`the stored value is not MessagePack: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Decodes `bytes[at, end)` into newly allocated memory. `encoding` may be the raw header byte.
 * Throws `ValueError` if the bytes do not match the encoding.
 */
export function decodeValue(bytes: Uint8Array, at: number, end: number, encoding: number): unknown {
  switch (encoding & ENCODING_MASK) {
    case ENCODING_RAW:
      return copyBytes(bytes, at, end);
    case ENCODING_UTF8:
      return readText(bytes, at, end);
    case ENCODING_MSGPACK:
      return unpack(bytes, at, end);
    default:
      throw new ValueError(`the stored value has the unknown encoding ${encoding & ENCODING_MASK}`);
  }
}
