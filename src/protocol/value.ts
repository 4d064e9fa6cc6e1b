/**
 * The default serializer. A string is stored as UTF-8 and a `Uint8Array` as is. Everything else is
 * MessagePack, if `valueValidation.ts` accepts it. JSON values are read too.
 *
 * Decoded values never alias the source buffer: the buffer may be reused, and a small value must
 * not keep a large message alive.
 */
import { messageOf } from '../base/errors.js';
import { copyToBuffer, isBytes } from './bytes.js';
import { SerializerMismatchError, ValueError } from './errors.js';
import { unpack } from './messagePack.js';
import { readText } from './text.js';
import { formatOf, type TypedValue, toTypedValue } from './typedValue.js';
import { packValue, toPackable } from './valueValidation.js';
import {
  ENCODING_GZIP,
  ENCODING_JSON,
  ENCODING_MASK,
  ENCODING_MSGPACK,
  ENCODING_RAW,
  ENCODING_UTF8,
} from './wire.js';

/** A value that is encoded already, and is stored byte for byte. */
export class PackedValue {
  readonly bytes: Uint8Array;
  /** An `ENCODING_…` constant. */
  readonly encoding: number;

  constructor(bytes: Uint8Array, encoding = ENCODING_MSGPACK) {
    this.bytes = bytes;
    this.encoding = encoding;
  }
}

/** Chooses the `ENCODING_…` for a value. */
export function encodingOf(value: unknown): number {
  if (typeof value === 'string') return ENCODING_UTF8;
  if (isBytes(value)) return ENCODING_RAW;
  return value instanceof PackedValue ? value.encoding : ENCODING_MSGPACK;
}

/** Throws `InvalidArgumentError` if a structured value would be refused, without encoding it. */
export function checkValue(value: unknown): void {
  if (encodingOf(value) === ENCODING_MSGPACK && !(value instanceof PackedValue)) toPackable(value);
}

/**
 * Encodes a value for `Request.value`. Strings and bytes are returned as is, without a copy. Throws
 * `InvalidArgumentError`, naming the path, if a part of the value would not come back as it is.
 */
export function encodeValue(value: unknown, encoding = encodingOf(value)): string | Uint8Array {
  if (typeof value === 'string') return value;
  if (value instanceof PackedValue) return value.bytes;
  return encoding === ENCODING_MSGPACK ? packValue(value) : (value as Uint8Array);
}

function decodeStructured(bytes: Uint8Array, at: number, end: number): unknown {
  try {
    return unpack(bytes, at, end);
  } catch (cause) {
    throw new ValueError(`the stored value is not MessagePack: ${messageOf(cause)}`, { cause });
  }
}

/** Throws `ValueError`. The parser's message quotes the text, so it is only the cause. */
export function decodeJson(bytes: Uint8Array, at: number, end: number): unknown {
  try {
    return JSON.parse(readText(bytes, at, end));
  } catch (cause) {
    throw new ValueError('the stored value is not JSON', { cause });
  }
}

/** Throws `ValueError` for a value that the client could not decompress when it arrived. */
export function requireUncompressed(encoding: number): void {
  if (encoding & ENCODING_GZIP)
    throw new ValueError('the compressed value is malformed, or has more than 16 MiB of data');
}

/** Like `toTypedValue` for `bytes[at, end)`, but throws `ValueError`. */
export function readTypedValue(
  bytes: Uint8Array,
  at: number,
  end: number,
  encoding: number,
): TypedValue {
  requireUncompressed(encoding);
  try {
    return toTypedValue({ value: bytes.subarray(at, end), encoding });
  } catch (cause) {
    throw new ValueError(`the stored value is malformed: ${messageOf(cause)}`, { cause });
  }
}

/** The signature of `decodeValue`, which each serializer implements. */
export type Decode = (bytes: Uint8Array, at: number, end: number, encoding: number) => unknown;

/**
 * Decodes `bytes[at, end)` into newly allocated memory. `encoding` may be the raw header byte. Raw
 * bytes become a `Buffer` where that exists. Throws `ValueError` if the bytes do not match the
 * encoding, and `SerializerMismatchError` for a protobuf or custom value.
 */
export function decodeValue(bytes: Uint8Array, at: number, end: number, encoding: number): unknown {
  switch (encoding & ENCODING_MASK) {
    case ENCODING_RAW:
      return copyToBuffer(bytes, at, end);
    case ENCODING_UTF8:
      return readText(bytes, at, end);
    case ENCODING_MSGPACK:
      return decodeStructured(bytes, at, end);
    case ENCODING_JSON:
      return decodeJson(bytes, at, end);
    default:
      throw new SerializerMismatchError(
        formatOf(readTypedValue(bytes, at, end, encoding)),
        'msgpack',
      );
  }
}
