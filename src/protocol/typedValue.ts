/**
 * A value together with its encoding, as every protocol presents it. Protobuf and custom values
 * also have a type name, which is stored in front of the data:
 *
 *   name length u8 | name, printable ASCII | data
 */
import { consistsOf, WORD_CHARACTERS } from '../base/characters.js';
import { InvalidArgumentError, ProtocolError } from './errors.js';
import { readText, textBytes } from './text.js';
import { ENCODING_GZIP, ENCODING_MASK } from './wire.js';

/** Indexed by the `ENCODING_…` constants. */
export const VALUE_ENCODINGS = ['bytes', 'text', 'msgpack', 'json', 'protobuf', 'custom'] as const;
export type ValueEncoding = (typeof VALUE_ENCODINGS)[number];

export interface TypedValue {
  readonly encoding: ValueEncoding;
  readonly data: Uint8Array;
  /** The full name of a protobuf message or the name of a custom serializer; otherwise absent. */
  readonly typeName?: string | undefined;
}

/** A value as it is stored and as the binary protocol carries it. */
export interface StoredValue {
  readonly value: Uint8Array;
  /** An `ENCODING_…` constant. */
  readonly encoding: number;
}

/** Safe as a parameter of a media type, without quotes. */
const TYPE_NAME_CHARACTERS = `${WORD_CHARACTERS}.+-`;

const isTypeName = (name: string): boolean =>
  name.length <= 255 && consistsOf(name, TYPE_NAME_CHARACTERS);

function hasTypeName(encoding: ValueEncoding): boolean {
  return encoding === 'protobuf' || encoding === 'custom';
}

/** Throws `InvalidArgumentError` for a bad type name. The data is not validated. */
export function toStoredValue({ encoding, data, typeName = '' }: TypedValue): StoredValue {
  const code = VALUE_ENCODINGS.indexOf(encoding);
  if (code < 0)
    throw new InvalidArgumentError(`the encoding must be one of: ${VALUE_ENCODINGS.join(', ')}`);
  if (!hasTypeName(encoding)) {
    if (typeName === '') return { value: data, encoding: code };
    throw new InvalidArgumentError('only protobuf and custom values have a type name');
  }
  if (typeof typeName !== 'string' || !isTypeName(typeName)) {
    throw new InvalidArgumentError(
      `a ${encoding} value needs a type name of 1 to 255 letters, digits, "_", ".", "+" or "-"`,
    );
  }
  const value = new Uint8Array(1 + typeName.length + data.length);
  value[0] = typeName.length;
  value.set(textBytes(typeName), 1);
  value.set(data, 1 + typeName.length);
  return { value, encoding: code };
}

/**
 * The data is a view of `stored.value`, and compressed if that is. Throws `ProtocolError` if the
 * value is malformed.
 */
export function toTypedValue({ value, encoding: code }: StoredValue): TypedValue {
  const encoding = VALUE_ENCODINGS[code & ENCODING_MASK & ~ENCODING_GZIP];
  if (encoding === undefined) throw new ProtocolError(`unknown value encoding ${code}`);
  if (!hasTypeName(encoding)) return { encoding, data: value };
  const dataAt = 1 + (value[0] ?? 0);
  const typeName = dataAt <= value.length ? readText(value, 1, dataAt) : '';
  if (!isTypeName(typeName)) throw new ProtocolError(`the ${encoding} value has no type name`);
  return { encoding, typeName, data: value.subarray(dataAt) };
}

/** Like `toTypedValue`, but a malformed value, which any client can store, is taken as bytes. */
export function typedValueOf(stored: StoredValue): TypedValue {
  try {
    return toTypedValue(stored);
  } catch {
    return { encoding: 'bytes', data: stored.value };
  }
}

/** The encoding and the type name, as messages show them: `json`, or `protobuf shop.v1.User`. */
export function formatOf({ encoding, typeName }: Omit<TypedValue, 'data'>): string {
  return typeName === undefined ? encoding : `${encoding} ${typeName}`;
}
