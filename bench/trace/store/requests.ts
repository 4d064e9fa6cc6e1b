/**
 * Pre-encoded frames of GETs and SETs. Only the TTLs and the first four bytes of each key and
 * value, which hold the key number, change between frames. A request's id is its index in the
 * frame.
 *
 *     GET   | header 20 | key: number u32, padding … |
 *     SET   | header 20 | ttl u64 | key: number u32, padding … | value: number u32, padding … |
 */
import {
  FIELD_BYTES,
  FLAG_TTL,
  ID_AT,
  OP_GET,
  OP_SET,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../../../src/protocol/wire.js';
import type { Sizing } from './sizing.js';

const PADDING = 0x2e;

function writeHeaders(
  bytes: Buffer,
  size: number,
  fields: { readonly opcode: number; readonly flags: number; readonly keyBytes: number },
): void {
  for (let at = 0, id = 0; at < bytes.length; at += size, id++) {
    bytes.fill(0, at, at + REQUEST_HEADER_BYTES);
    bytes.writeUInt32LE(size, at + SIZE_AT);
    bytes.writeUInt32LE(id, at + ID_AT);
    bytes[at + REQUEST_OPCODE_AT] = fields.opcode;
    bytes.writeUInt16LE(fields.flags, at + REQUEST_FLAGS_AT);
    bytes.writeUInt16LE(fields.keyBytes, at + REQUEST_KEY_LENGTH_AT);
  }
}

export class GetFrame {
  readonly #bytes: Buffer;
  readonly #size: number;

  constructor({ keyBytes, frame }: Sizing) {
    this.#size = REQUEST_HEADER_BYTES + keyBytes;
    this.#bytes = Buffer.alloc(this.#size * frame, PADDING);
    writeHeaders(this.#bytes, this.#size, { opcode: OP_GET, flags: 0, keyBytes });
  }

  /** Sets the key of the request at `index`. */
  write(index: number, key: number): void {
    this.#bytes.writeUInt32LE(key, index * this.#size + REQUEST_HEADER_BYTES);
  }

  /** The first `count` requests. */
  frame(count: number): Uint8Array {
    return this.#bytes.subarray(0, count * this.#size);
  }
}

export class SetFrame {
  readonly #bytes: Buffer;
  readonly #size: number;
  readonly #keyBytes: number;

  constructor({ keyBytes, valueBytes, frame }: Sizing) {
    this.#keyBytes = keyBytes;
    this.#size = REQUEST_HEADER_BYTES + FIELD_BYTES + keyBytes + valueBytes;
    this.#bytes = Buffer.alloc(this.#size * frame, PADDING);
    writeHeaders(this.#bytes, this.#size, { opcode: OP_SET, flags: FLAG_TTL, keyBytes });
  }

  /** Sets the key and TTL of the request at `index`. `ttlMs` must be below 2^32. */
  write(index: number, key: number, ttlMs: number): void {
    const at = index * this.#size + REQUEST_HEADER_BYTES;
    this.#bytes.writeUInt32LE(ttlMs, at);
    this.#bytes.writeUInt32LE(0, at + 4);
    this.#bytes.writeUInt32LE(key, at + FIELD_BYTES);
    this.#bytes.writeUInt32LE(key, at + FIELD_BYTES + this.#keyBytes);
  }

  /** The first `count` requests. */
  frame(count: number): Uint8Array {
    return this.#bytes.subarray(0, count * this.#size);
  }
}
