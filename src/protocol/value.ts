/**
 * Value serialization. A string is stored as UTF-8 and a `Uint8Array` as is. Everything else is
 * MessagePack, if `valueValidation.ts` accepts it.
 *
 * Decoded values never alias the source buffer: the buffer may be reused, and a small value must
 * not keep a large message alive.
 */
import { messageOf } from '../base/errors.js';
import { copyToBuffer } from './bytes.js';
import { InvalidArgumentError, ValueError } from './errors.js';
import { pack, unpack } from './messagePack.js';
import { readText } from './text.js';
import { toPackable } from './valueValidation.js';
import {
  ENCODING_JSON,
  ENCODING_MASK,
  ENCODING_MSGPACK,
  ENCODING_RAW,
  ENCODING_UTF8,
} from './wire.js';

/** A structured value that is MessagePack already, and is stored byte for byte. */
export class PackedValue {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}

/** Chooses the `ENCODING_…` for a value. */
export function encodingOf(value: unknown): number {
  if (typeof value === 'string') return ENCODING_UTF8;
  return value instanceof Uint8Array ? ENCODING_RAW : ENCODING_MSGPACK;
}

/** Throws `InvalidArgumentError` if a structured value would be refused, without encoding it. */
export function checkValue(value: unknown): void {
  if (encodingOf(value) === ENCODING_MSGPACK) toPackable(value);
}

function encodeStructured(value: unknown): Uint8Array {
  if (value instanceof PackedValue) return value.bytes;
  const packable = toPackable(value);
  try {
    return pack(packable);
  } catch (cause) {
    throw new InvalidArgumentError(`the value cannot be encoded: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Encodes a value for `Request.value`. Strings and bytes are returned as is, without a copy. Throws
 * `InvalidArgumentError`, naming the path, if a part of the value would not come back as it is.
 */
export function encodeValue(value: unknown, encoding = encodingOf(value)): string | Uint8Array {
  return encoding === ENCODING_MSGPACK ? encodeStructured(value) : (value as string | Uint8Array);
}

function decodeStructured(bytes: Uint8Array, at: number, end: number): unknown {
  try {
    return unpack(bytes, at, end);
  } catch (cause) {
    throw new ValueError(`the stored value is not MessagePack: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Decodes `bytes[at, end)` into newly allocated memory. `encoding` may be the raw header byte. Raw
 * bytes become a `Buffer` where that exists. Throws `ValueError` if the bytes do not match the
 * encoding.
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
      return JSON.parse(readText(bytes, at, end));
    default:
      throw new ValueError(`the stored value has the unknown encoding ${encoding & ENCODING_MASK}`);
  }
}
