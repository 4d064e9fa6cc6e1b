/**
 * Allocation-free response decoder. One reader iterates over the responses of a message, and its
 * fields describe the current one. The message is not copied and may be a view on shared memory,
 * such as an outbox of the core.
 */
import { copyBytes, viewOf } from './bytes.js';
import { ProtocolError } from './errors.js';
import type { StoredValue } from './typedValue.js';
import {
  FIELD_BYTES,
  ID_AT,
  RESPONSE_CURSOR,
  RESPONSE_ENCODING_AT,
  RESPONSE_EXPIRY,
  RESPONSE_FIELD_FLAGS,
  RESPONSE_FLAGS_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_HEADER_BYTES,
  RESPONSE_OPCODE_AT,
  RESPONSE_STATUS_AT,
  RESPONSE_TTL,
  RESPONSE_VERSION,
} from './wire.js';

const TWO_32 = 2 ** 32;
const EMPTY = new Uint8Array(0);
const EMPTY_VIEW = new DataView(EMPTY.buffer);

function countFields(flags: number): number {
  return (flags & 1) + ((flags >> 1) & 1) + ((flags >> 2) & 1) + ((flags >> 3) & 1);
}

export function firstResponse(response: Uint8Array): ResponseReader {
  const reader = new ResponseReader();
  reader.reset(response);
  reader.next();
  return reader;
}

/** A reusable cursor over the responses of a message. */
export class ResponseReader {
  /** The buffer that `at`, `bodyAt` and `bodyEnd` are offsets into. */
  bytes: Uint8Array = EMPTY;
  id = 0;
  status = 0;
  flags = 0;
  /** The raw encoding byte: item type and value encoding. */
  encoding = 0;
  opcode = 0;
  /** Offset of the current response. */
  at = 0;
  bodyAt = 0;
  bodyEnd = 0;

  /** A view of `bytes`. */
  view: DataView = EMPTY_VIEW;
  #fieldsAt = 0;
  #next = 0;
  #end = 0;

  /** Positions the reader before the first response in `bytes[at, at + length)`. */
  reset(bytes: Uint8Array, at = 0, length = bytes.length - at): void {
    if (bytes !== this.bytes) {
      this.bytes = bytes;
      this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    this.#next = at;
    this.#end = at + length;
  }

  /** A reader on a copy of the current response, which outlives the message. */
  copy(): ResponseReader {
    return firstResponse(copyBytes(this.bytes, this.at, this.bodyEnd));
  }

  /** Like `copy`, with another value as the body. */
  withValue({ value, encoding }: StoredValue): ResponseReader {
    const head = this.bytes.subarray(this.at, this.bodyAt);
    const bytes = new Uint8Array(head.length + value.length);
    bytes.set(head);
    bytes.set(value, head.length);
    bytes[RESPONSE_ENCODING_AT] = encoding;
    viewOf(bytes).setUint32(0, bytes.length, true);
    return firstResponse(bytes);
  }

  /** Drops the reference to the message so that it can be garbage collected. */
  release(): void {
    this.bytes = EMPTY;
    this.view = EMPTY_VIEW;
    this.reset(EMPTY);
  }

  /** Advances to the next response; false at the end. Throws `ProtocolError` if malformed. */
  next(): boolean {
    const at = this.#next;
    if (at >= this.#end) return false;
    this.at = at;
    const view = this.view;
    const remaining = this.#end - at;
    const size = remaining >= RESPONSE_HEADER_BYTES ? view.getUint32(at, true) : 0;
    if (size < RESPONSE_HEADER_BYTES || size > remaining) this.#throwMalformed(size, remaining);
    this.id = view.getUint32(at + ID_AT, true);
    this.status = view.getUint8(at + RESPONSE_STATUS_AT);
    this.flags = view.getUint8(at + RESPONSE_FLAGS_AT);
    this.encoding = view.getUint8(at + RESPONSE_ENCODING_AT);
    this.opcode = view.getUint8(at + RESPONSE_OPCODE_AT);
    this.#fieldsAt = at + RESPONSE_HEADER_BYTES;
    this.bodyAt = this.#fieldsAt + FIELD_BYTES * countFields(this.flags & RESPONSE_FIELD_FLAGS);
    this.bodyEnd = at + size;
    if (this.bodyAt > this.bodyEnd) this.#throwMalformed(size, remaining);
    this.#next = this.bodyEnd;
    return true;
  }

  #throwMalformed(size: number, remaining: number): never {
    this.#next = this.#end;
    throw new ProtocolError(`malformed response: size ${size} with ${remaining} bytes left`);
  }

  /** Size of the current response in bytes. */
  get size(): number {
    return this.bodyEnd - this.at;
  }

  /** Whether the body is a value, possibly an empty one. */
  get hasValue(): boolean {
    return (this.flags & RESPONSE_HAS_VALUE) !== 0;
  }

  /** The item's version, if the response carries it. */
  version(): bigint | undefined {
    if ((this.flags & RESPONSE_VERSION) === 0) return undefined;
    return this.view.getBigUint64(this.#fieldsAt, true);
  }

  /** Whether it carries the version with these halves, without the cost of a bigint. */
  hasVersion(high: number, low: number): boolean {
    if ((this.flags & RESPONSE_VERSION) === 0) return false;
    const at = this.#fieldsAt;
    return this.view.getUint32(at, true) === low && this.view.getUint32(at + 4, true) === high;
  }

  /** Remaining TTL in milliseconds, or undefined if the response carries none. */
  ttlMs(): number | undefined {
    if ((this.flags & RESPONSE_TTL) === 0) return undefined;
    const at = this.#fieldsAt + FIELD_BYTES * (this.flags & RESPONSE_VERSION);
    return this.view.getUint32(at, true) + this.view.getUint32(at + 4, true) * TWO_32;
  }

  /** The next scan cursor (0 when the scan is complete); undefined for other commands. */
  cursor(): bigint | undefined {
    if ((this.flags & RESPONSE_CURSOR) === 0) return undefined;
    const before = countFields(this.flags & (RESPONSE_VERSION | RESPONSE_TTL));
    return this.view.getBigUint64(this.#fieldsAt + FIELD_BYTES * before, true);
  }

  /** Like `cursor`, for a duration, without the cost of a bigint. 0 if the response has none. */
  cursorNumber(): number {
    if ((this.flags & RESPONSE_CURSOR) === 0) return 0;
    const before = countFields(this.flags & (RESPONSE_VERSION | RESPONSE_TTL));
    const at = this.#fieldsAt + FIELD_BYTES * before;
    return this.view.getUint32(at, true) + this.view.getUint32(at + 4, true) * TWO_32;
  }

  /** The absolute expiry in Unix milliseconds, or 0 if the response carries none. */
  expiryMs(): number {
    if ((this.flags & RESPONSE_EXPIRY) === 0) return 0;
    const at = this.bodyAt - FIELD_BYTES;
    return this.view.getUint32(at, true) + this.view.getUint32(at + 4, true) * TWO_32;
  }

  /** A copy of the body. */
  body(): Uint8Array<ArrayBuffer> {
    return copyBytes(this.bytes, this.bodyAt, this.bodyEnd);
  }
}
