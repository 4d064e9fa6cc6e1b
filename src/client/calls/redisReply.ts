/** Converts the RESP3 replies in the response to a CALL. */
import { ignore } from '../../base/ignore.js';
import { copyToBuffer } from '../../protocol/bytes.js';
import { CommandError, ProtocolError, ValueError } from '../../protocol/errors.js';
import { BULK } from '../../protocol/resp/command.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readOk, readSmallInteger } from '../../protocol/results.js';
import { readText, textBytes } from '../../protocol/text.js';

/**
 * A bulk string is bytes if it is not UTF-8. An integer is a bigint only if it is not a safe
 * integer. A set is an array, and a map an object. An error within an array is a `CommandError`.
 */
export type CommandReply =
  | null
  | string
  | number
  | bigint
  | boolean
  | Uint8Array
  | CommandError
  | CommandReply[]
  | { [field: string]: CommandReply };

type ReadBulk = (bytes: Uint8Array, at: number, end: number) => unknown;

/** How the parts of a reply become values. */
export interface ReplyFormat {
  readonly bulk: ReadBulk;
  /** Reads a key of a map. */
  readonly field: ReadBulk;
  readonly absent: null | undefined;
}

/** The text of `bytes[at, end)`, or undefined if they are not UTF-8. */
export function readValidText(bytes: Uint8Array, at: number, end: number): string | undefined {
  const text = readText(bytes, at, end);
  if (!text.includes('\ufffd')) return text;
  const encoded = textBytes(text);
  const isValid = encoded.length === end - at && encoded.every((byte, n) => byte === bytes[at + n]);
  return isValid ? text : undefined;
}

export const readTextOrBytes: ReadBulk = (bytes, at, end) =>
  readValidText(bytes, at, end) ?? copyToBuffer(bytes, at, end);

/** Replacing the invalid bytes could give two fields the same name. */
export function throwBinaryField(): never {
  throw new ValueError("the name of a field is not UTF-8: read the hash with call('HSCAN', ...)");
}

export const readField: ReadBulk = (bytes, at, end) =>
  readValidText(bytes, at, end) ?? throwBinaryField();

export const AS_TEXT: ReplyFormat = { bulk: readTextOrBytes, field: readField, absent: null };
export const AS_BYTES: ReplyFormat = { bulk: copyToBuffer, field: readField, absent: null };
const SKIPPED: ReplyFormat = { bulk: ignore, field: ignore, absent: null };

const CARRIAGE_RETURN = 13;
const ZERO = 48;
/** The length of `txt:` in front of a verbatim string. */
const FORMAT_BYTES = 4;

/** A cursor over the replies of a response, one for each command. */
export class ReplyReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;

  /** Throws the error for the response's status. */
  constructor(response: ResponseReader) {
    readOk(response);
    this.#bytes = response.bytes;
    this.#at = response.bodyAt;
    this.#end = response.bodyEnd;
  }

  /** Throws `CommandError` for an error reply, or what `format` throws, and still advances. */
  next(format: ReplyFormat): unknown {
    const start = this.#at;
    let reply: unknown;
    try {
      reply = this.#value(format);
    } catch (error) {
      this.#at = start;
      this.#value(SKIPPED);
      throw error;
    }
    if (reply instanceof CommandError) throw reply;
    return reply;
  }

  #value(format: ReplyFormat, bulk = format.bulk): unknown {
    const bytes = this.#bytes;
    const at = this.#at + 1;
    let end = at;
    while (end < this.#end && bytes[end] !== CARRIAGE_RETURN) end++;
    if (end >= this.#end) throw new ProtocolError('the node sent a truncated reply');
    this.#at = end + 2;
    const type = bytes[at - 1] as number;
    if (type === BULK) return this.#bulk(0, this.#digits(at, end), bulk);
    switch (String.fromCharCode(type)) {
      case ':':
      case '(':
        return this.#integer(at, end);
      case '_':
        return format.absent;
      case '*':
      case '~':
        return this.#array(this.#digits(at, end), format);
      case '%':
        return this.#map(this.#digits(at, end), format);
      case ',':
        return this.#double(at, end);
      case '+':
        return readText(bytes, at, end);
      case '-':
        return new CommandError(readText(bytes, at, end));
      case '#':
        return readText(bytes, at, end) === 't';
      case '=':
        return this.#bulk(FORMAT_BYTES, this.#digits(at, end), bulk);
      default:
        throw new ProtocolError('the node sent a reply of an unknown type');
    }
  }

  #digits(at: number, end: number): number {
    let value = 0;
    for (let it = at; it < end; it++) value = 10 * value + (this.#bytes[it] as number) - ZERO;
    return value;
  }

  #integer(at: number, end: number): number | bigint {
    const small = readSmallInteger(this.#bytes, at, end);
    if (small !== undefined) return small;
    const text = readText(this.#bytes, at, end);
    return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text);
  }

  #double(at: number, end: number): number {
    // Zero may have a sign, which a double keeps.
    const small = readSmallInteger(this.#bytes, at, end);
    return small || Number(readText(this.#bytes, at, end).replace('inf', 'Infinity'));
  }

  #bulk(skip: number, length: number, read: ReadBulk): unknown {
    const at = this.#at;
    this.#at += length + 2;
    if (this.#at > this.#end) throw new ProtocolError('the node sent a truncated reply');
    return read(this.#bytes, at + skip, at + length);
  }

  #array(length: number, format: ReplyFormat): unknown[] {
    const values: unknown[] = [];
    while (values.length < length) values.push(this.#value(format));
    return values;
  }

  #map(size: number, format: ReplyFormat): Record<string, unknown> {
    const map: Record<string, unknown> = {};
    for (let n = 0; n < size; n++) {
      const name = String(this.#value(format, format.field));
      const value = this.#value(format);
      if (name !== '__proto__') map[name] = value;
      else Object.defineProperty(map, name, { ...OWN_PROPERTY, value });
    }
    return map;
  }
}

const OWN_PROPERTY = { enumerable: true, writable: true, configurable: true };
