/**
 * Values as the elements of a collection. Unlike the value of a key, an element is only bytes, so
 * these must tell what it is:
 *
 *   a string   its UTF-8, which is what Redis clients read and write
 *   a number   its decimal text, which `HINCRBY` needs; so it is read as a string
 *   bytes      themselves, unless they would pass for text or for the last form
 *   the rest   MARK | the encoding u8 | the value as the serializer stores it
 *
 * No UTF-8 text contains the first byte of the mark, and the other three make it unlikely that
 * another client's binary element starts with it.
 */
import { toArray } from '../../protocol/arguments.js';
import { copyToBuffer, isBytes } from '../../protocol/bytes.js';
import type { Codec } from '../../protocol/codec.js';
import { InvalidArgumentError, withUnknownOutcome } from '../../protocol/errors.js';
import { encodeValue, encodingOf } from '../../protocol/value.js';
import { ENCODING_RAW } from '../../protocol/wire.js';
import type { CommandArgument } from '../calls/redisCall.js';
import {
  type ReplyFormat,
  readField,
  readTextOrBytes,
  readValidText,
} from '../calls/redisReply.js';

/** The name of a field. A number is stored in decimal, and is read as a string. */
export type ElementValue = string | number;

/** How an element of the type `T` is read, also if the caller names or the compiler infers `T`. */
export type AsRead<T> = T extends number | bigint ? string : T;

/** The elements of a client with the type `V`. Without a type, they are taken to be strings. */
export type ElementOf<V> = unknown extends V ? string : AsRead<V>;

/** One element, or an iterable of several. Bytes and a `Map` are one. */
export type Elements<V> =
  | Iterable<V>
  | (V extends readonly unknown[] | ReadonlySet<unknown> ? never : V);

/** A plain object, or pairs such as those of a `Map`. */
export type Entries<V, K = ElementValue> = Readonly<Record<string, V>> | Iterable<readonly [K, V]>;

const MARK = Uint8Array.of(0xc1, 0x6f, 0x72, 0x6c);
const HEADER_BYTES = MARK.length + 1;

function isMarked(bytes: Uint8Array, at: number, end: number): boolean {
  if (bytes[at] !== MARK[0] || end - at < HEADER_BYTES) return false;
  return MARK.every((byte, n) => bytes[at + n] === byte);
}

function isOnlyBytes(bytes: Uint8Array): boolean {
  return !isMarked(bytes, 0, bytes.length) && readValidText(bytes, 0, bytes.length) === undefined;
}

/** The elements of one serializer. */
export class ElementCodec {
  readonly #codec: Codec;
  /** For a reply with elements. */
  readonly read: ReplyFormat;
  /** For an element that the node has removed, which an error must not lose. */
  readonly taken: ReplyFormat;

  constructor(codec: Codec) {
    this.#codec = codec;
    const decode: ReplyFormat['bulk'] = (bytes, at, end) =>
      isMarked(bytes, at, end)
        ? codec.decode(bytes, at + HEADER_BYTES, end, bytes[at + MARK.length] as number)
        : readTextOrBytes(bytes, at, end);
    const take: ReplyFormat['bulk'] = (bytes, at, end) => {
      try {
        return decode(bytes, at, end);
      } catch (error) {
        // It is not enumerable, so that a log of the error does not show the value.
        const element = { value: copyToBuffer(bytes, at, end) };
        throw Object.defineProperty(withUnknownOutcome(error), 'element', element);
      }
    };
    this.read = { bulk: decode, field: readField, absent: undefined };
    this.taken = { ...this.read, bulk: take };
  }

  /** Throws `InvalidArgumentError` for a value that `set` would refuse. */
  encode(value: unknown): CommandArgument {
    if (typeof value === 'string' || typeof value === 'number' || typeof value === 'bigint')
      return value;
    const encodable = this.#codec.encode(value);
    const encoding = encodingOf(encodable);
    const data = encodeValue(encodable, encoding) as Uint8Array;
    if (encoding === ENCODING_RAW && isOnlyBytes(data)) return data;
    const element = new Uint8Array(HEADER_BYTES + data.length);
    element.set(MARK);
    element[MARK.length] = encoding;
    element.set(data, HEADER_BYTES);
    return element;
  }

  encodeAll(values: unknown): CommandArgument[] {
    return listOf(values).map((value) => this.encode(value));
  }
}

/** Takes `Elements` apart. */
export function listOf<T>(values: unknown): T[] {
  if (Array.isArray(values)) return Array.from(values);
  const isIterable = typeof values === 'object' && values !== null && Symbol.iterator in values;
  if (!isIterable || isBytes(values)) return [values as T];
  const isMap = Object.prototype.toString.call(values) === '[object Map]';
  return isMap ? [values as T] : [...(values as Iterable<T>)];
}

export function pairsOf<V, K>(entries: Entries<V, K>): (readonly [K | string, V])[] {
  if (typeof entries !== 'object' || entries === null)
    throw new InvalidArgumentError('expected an object or an iterable of pairs');
  if (!(Symbol.iterator in entries)) return Object.entries(entries);
  const pairs = toArray(entries);
  if (pairs.every((pair) => Array.isArray(pair) && pair.length === 2)) return pairs;
  throw new InvalidArgumentError('each entry must be a pair');
}
