/**
 * A serializer in the form that the client and the embedded cache use: it turns a value into the
 * argument of a request builder, and a response into a result.
 */
import { messageOf } from '../base/errors.js';
import type { DelResult, Meta, SetResult, Siblings } from './apiTypes.js';
import { toBase64Url } from './base64Url.js';
import { copyBytes, isBytes } from './bytes.js';
import {
  errorOfStatus,
  InvalidArgumentError,
  ProtocolError,
  SerializerMismatchError,
  ValueError,
  withUnknownOutcome,
} from './errors.js';
import type { ResponseReader } from './responseReader.js';
import { failedCondition, readExists } from './results.js';
import type { Serializer, SerializerOption } from './serializer.js';
import { splitRegister, storedValuesOf } from './siblings.js';
import { STATUS } from './status.js';
import { textBytes } from './text.js';
import {
  formatOf,
  type StoredValue,
  type TypedValue,
  toStoredValue,
  typedValueOf,
} from './typedValue.js';
import {
  type Decode,
  decodeJson,
  decodeValue,
  PackedValue,
  readTypedValue,
  requireUncompressed,
} from './value.js';
import { toJsonData } from './valueValidation.js';
import { ENCODING_JSON } from './wire.js';

/** Its readers are like those of `results.ts`, and can be passed on without the codec. */
export class Codec {
  /** Equal for codecs that read each other's values. It has no line feed. */
  readonly format: string;
  /** Returns the value to pass to a request builder. Throws `InvalidArgumentError`. */
  readonly encode: (value: unknown) => unknown;
  readonly decode: Decode;

  constructor(format: string, encode: Codec['encode'], decode: Decode) {
    this.format = format;
    this.encode = encode;
    this.decode = decode;
  }

  /** The value, or undefined for a miss. */
  readonly readGet = <T>(response: ResponseReader): T | undefined =>
    readExists(response) ? this.#value<T>(response) : undefined;

  /** The value with its version and remaining TTL, or undefined for a miss. */
  readonly readGetWithMeta = <T>(response: ResponseReader): Meta<T> | undefined => {
    if (!readExists(response)) return undefined;
    const value = this.#value(response) as T;
    return { value, version: response.version() ?? 0n, ttlMs: response.ttlMs() };
  };

  /** The result of `setWithMeta`. */
  readonly readSetWithMeta = <T>(response: ResponseReader): SetResult<T> => {
    const reason = failedCondition(response.status);
    const version = response.version();
    const ttlMs = response.ttlMs();
    return { stored: reason === undefined, reason, version, ttlMs, old: this.#oldValue(response) };
  };

  /** The result of `delWithMeta`. */
  readonly readDelWithMeta = <T>(response: ResponseReader): DelResult<T> => {
    const reason = failedCondition(response.status);
    if (reason === 'exists') throw errorOfStatus(response.status);
    const version = response.version();
    return { deleted: reason === undefined, reason, version, old: this.#oldValue(response) };
  };

  /** The result of `getSiblings`. */
  readonly readSiblings = <T>(response: ResponseReader): Siblings<T> => {
    if (!readExists(response)) return { values: [], context: '' };
    const parts = splitRegister(response.bytes.subarray(response.bodyAt, response.bodyEnd));
    if (parts === undefined) throw new ProtocolError('the siblings in the response are malformed');
    const values = storedValuesOf(parts.siblings).map((stored) => this.decodeStored<T>(stored));
    return { values, context: toBase64Url(parts.context) };
  };

  decodeStored<T>({ value, encoding }: StoredValue): T {
    return this.decode(value, 0, value.length, encoding) as T;
  }

  #value<T>(response: ResponseReader): T | undefined {
    if (!response.hasValue) return undefined;
    return this.decode(response.bytes, response.bodyAt, response.bodyEnd, response.encoding) as T;
  }

  /** The value that a write replaced, or left in place if its condition failed. */
  #oldValue<T>(response: ResponseReader): T | undefined {
    try {
      return this.#value(response);
    } catch (error) {
      throw response.status === STATUS.OK ? withUnknownOutcome(error) : error;
    }
  }
}

/** The request builders encode strings, bytes and MessagePack themselves. */
export const DEFAULT_CODEC = new Codec('msgpack', (value) => value, decodeValue);

function pack(typed: TypedValue): PackedValue {
  const { value, encoding } = toStoredValue(typed);
  // A request may be sent again after its caller has reused the buffer.
  return new PackedValue(value === typed.data ? copyBytes(value) : value, encoding);
}

/**
 * Passes the data of values in `format` to `decode`. Plain bytes claim no format, and are all that
 * a Redis client can write, so they are passed too.
 */
function decoderOf(format: string, decode: (data: Uint8Array) => unknown): Decode {
  return (bytes, at, end, encoding) => {
    const typed = readTypedValue(bytes, at, end, encoding);
    if (typed.encoding !== 'bytes' && formatOf(typed) !== format)
      throw new SerializerMismatchError(formatOf(typed), format);
    return decode(typed.data);
  };
}

const JSON_CODEC = new Codec(
  'json',
  (value) => new PackedValue(textBytes(JSON.stringify(toJsonData(value))), ENCODING_JSON),
  decoderOf('json', (data) => decodeJson(data, 0, data.length)),
);

const RAW_CODEC = new Codec(
  'raw',
  (value) => {
    if (value instanceof PackedValue) return value;
    if (isBytes((value as TypedValue | undefined)?.data)) return pack(value as TypedValue);
    throw new InvalidArgumentError('a raw value must be { encoding, data }, with bytes as data');
  },
  (bytes, at, end, encoding) => {
    requireUncompressed(encoding);
    return typedValueOf({ value: copyBytes(bytes, at, end), encoding });
  },
);

function encodeWith(serializer: Serializer, format: string, value: unknown): Uint8Array {
  try {
    if (value === undefined) throw new TypeError('it is undefined, which stands for a miss');
    const data: unknown = serializer.encode(value);
    if (isBytes(data)) return data;
    throw new TypeError('encode did not return a Uint8Array');
  } catch (cause) {
    const message = `cannot store the value as ${format}: ${messageOf(cause)}`;
    throw new InvalidArgumentError(message, { cause });
  }
}

function decodeWith(serializer: Serializer, format: string, data: Uint8Array): unknown {
  try {
    const value = serializer.decode(copyBytes(data));
    if (value !== undefined) return value;
    throw new TypeError('decode returned undefined, which stands for a miss');
  } catch (cause) {
    // A decoder's message may quote the value, so it is only the cause.
    throw new ValueError(`the stored value cannot be decoded as ${format}`, { cause });
  }
}

function codecOfSerializer(serializer: Serializer): Codec {
  const { name: typeName, encoding = 'custom' } = serializer;
  if (encoding !== 'custom' && encoding !== 'protobuf')
    throw new InvalidArgumentError("the encoding of a serializer must be 'custom' or 'protobuf'");
  // Validates the name before the first write.
  toStoredValue({ encoding, typeName, data: new Uint8Array(0) });
  const format = formatOf({ encoding, typeName });
  return new Codec(
    format,
    (value) => pack({ encoding, typeName, data: encodeWith(serializer, format, value) }),
    decoderOf(format, (data) => decodeWith(serializer, format, data)),
  );
}

/** Throws `InvalidArgumentError` for anything but a serializer or the name of a built-in one. */
export function codecOf(option: SerializerOption | 'raw'): Codec {
  if (option === 'msgpack') return DEFAULT_CODEC;
  if (option === 'json') return JSON_CODEC;
  if (option === 'raw') return RAW_CODEC;
  const hasFunctions = typeof option?.encode === 'function' && typeof option.decode === 'function';
  if (hasFunctions && typeof option.name === 'string') return codecOfSerializer(option);
  throw new InvalidArgumentError(
    "a serializer must be 'msgpack', 'json', protobuf(schema) or { name, encode, decode }",
  );
}
